//! The owner of everything that the agent records for people. No call depends on it.
//!
//! The registry decides, and the driver passes the results here: an outcome, a rejection, a notice, or the passing of time.
//! The recorder reads the registry, does no I/O, and returns the events to announce. Views only read it.

mod convert;
pub(crate) mod events;
mod histories;
mod incidents;
mod rejections;
mod saved;

use breaker_client::wire::Event;

use crate::core::name::ServiceName;
use crate::core::outage::{Failures, HostState, Ledger, Symptoms};
use crate::core::registry::Registry;
use crate::core::services::Services;
use crate::core::time::MonoTime;
use crate::core::warnings::Warnings;
use crate::history::activity::Activity;
use crate::history::copies::Copies;
use crate::history::rejections::RejectionLog;
use events::Events;
use histories::Histories;

pub(crate) use incidents::EndedCalls;

#[derive(Debug)]
pub(crate) struct Recorder {
    failures: Failures,
    symptoms: Symptoms,
    ledger: Ledger,
    rejections: RejectionLog,
    events: Events,
    histories: Histories,
    activity: Activity,
    copies: Copies,
}

/// The deciding state of this host at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Host<'a> {
    pub(crate) now: MonoTime,
    pub(crate) unix_ms: u64,
    pub(crate) node: &'a str,
    pub(crate) registry: &'a Registry,
    pub(crate) warnings: &'a Warnings,
}

impl Recorder {
    pub(crate) fn new(incarnation: u64, born_ms: u64) -> Self {
        Self {
            failures: Failures::default(),
            symptoms: Symptoms::default(),
            ledger: Ledger::default(),
            rejections: RejectionLog::since(born_ms),
            events: Events::of(incarnation),
            histories: Histories::default(),
            activity: Activity::new(born_ms),
            copies: Copies::default(),
        }
    }

    /// Ends the current bucket of calls, if its time is over.
    #[inline]
    pub(crate) fn advance(&mut self, now: MonoTime, services: &Services) {
        if self.activity.is_due(now) {
            self.activity.advance(now, services);
        }
    }

    /// Returns whether any of the events was kept.
    pub(crate) fn record_events(&mut self, now: MonoTime, events: &[Event]) -> bool {
        let before = self.events.total;
        events.iter().for_each(|event| self.events.keep(now, event));
        self.events.total > before
    }

    /// `kind` is an index into [`FALLBACKS`](crate::core::outage::FALLBACKS).
    pub(crate) fn record_fallbacks(
        &mut self,
        services: &Services,
        service: &ServiceName,
        kind: usize,
        tried: u64,
        answered: u64,
    ) {
        self.ledger.fell_back(services, service, kind, tried, answered.min(tried));
    }

    pub(crate) fn record_second_attempt(
        &mut self,
        services: &Services,
        service: &ServiceName,
        is_late: bool,
        has_saved: bool,
    ) {
        self.ledger.record_second_attempt(services, service, is_late, has_saved);
    }

    pub(crate) fn failures(&self) -> &Failures {
        &self.failures
    }

    pub(crate) fn symptoms(&self) -> &Symptoms {
        &self.symptoms
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    pub(crate) fn rejections(&self) -> &RejectionLog {
        &self.rejections
    }

    pub(crate) fn events(&self) -> &Events {
        &self.events
    }

    pub(crate) fn activity(&self) -> &Activity {
        &self.activity
    }

    pub(crate) fn copies(&self) -> &Copies {
        &self.copies
    }

    /// The driver exchanges the copies with its peers, on its own schedule.
    pub(crate) fn copies_mut(&mut self) -> &mut Copies {
        &mut self.copies
    }
}

impl<'a> Host<'a> {
    fn services(self) -> &'a Services {
        self.registry.services()
    }

    fn state(self, failures: &'a Failures, symptoms: &'a Symptoms) -> HostState<'a> {
        let Self { node, registry, warnings, .. } = self;
        let (services, peers, cluster) = (registry.services(), registry.peers(), registry.cluster());
        HostState { services, failures, warnings, symptoms, peers, cluster, node }
    }
}
