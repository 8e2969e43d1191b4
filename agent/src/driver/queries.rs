//! Answers to questions that change nothing. They see the driver's state through shared references only.

mod details;
mod instances;
mod mesh;
mod metrics;
mod rate_limits;
pub(super) mod status;
mod workers;

use std::collections::BTreeMap;

use super::checks::HealthChecks;
use super::engine::Engine;
use super::in_flight::InFlight;
use super::{Connection, Driver};
use crate::core::instances::Instances;
use crate::core::warnings::Warnings;
use crate::datagram::Datagrams;
use crate::history::reductions::Reductions;
use crate::mail::ConnectionId;
use crate::recorder::Recorder;
use crate::workers::WorkerPools;

pub(super) use metrics::Selection;

pub(super) struct Queries<'a> {
    engine: &'a Engine,
    in_flight: &'a InFlight,
    recorder: &'a Recorder,
    warnings: &'a Warnings,
    health_checks: &'a HealthChecks,
    datagrams: Option<&'a dyn Datagrams>,
    connections: usize,
    clients: &'a BTreeMap<ConnectionId, Connection>,
    workers: &'a WorkerPools,
    instances: &'a Instances,
    reductions: &'a Reductions,
}

impl Driver {
    pub(super) fn queries(&self) -> Queries<'_> {
        let Self { engine, in_flight, recorder, warnings, health_checks, workers, connections: clients, .. } = self;
        let Self { instances, reductions, .. } = self;
        let datagrams = self.datagrams.as_deref();
        let connections = self.connections.values().filter(|connection| connection.outbox.is_some()).count();
        Queries {
            engine,
            in_flight,
            recorder,
            warnings,
            health_checks,
            datagrams,
            connections,
            clients,
            workers,
            instances,
            reductions,
        }
    }
}
