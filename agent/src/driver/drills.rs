//! Connects `core/src/drill` to operators' requests, acquires and gossip.

use std::time::Duration;

use breaker_client::wire::{Delayed, DrillReport, FRAME_MAX, Failure, FailureCode, Faults, Permit, Response};

use super::convert::{answers, drills as convert};
use super::engine::Engine;
use super::{Asker, Driver};
use crate::config::Drills as Allowed;
use crate::core::drill::{Drill, DrillCounts, DrillEffect, Injected, LocalHost, is_alias};
use crate::core::name::ServiceName;
use crate::core::reason::Reason;
use crate::core::registry::Ask;
use crate::core::services::Context;
use crate::core::services::permits::{Holder, PermitId};
use crate::core::services::users::Caller;
use crate::core::time::MonoTime;
use crate::encoding::{PAGE_RESERVE, micros, millis, page};
use crate::mail::{GossipNews, RaisedAlert};
use crate::workers::RefusedBy;

impl Driver {
    pub(super) fn start_drill(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        faults: Faults,
    ) -> Result<Response, Failure> {
        let uid = self.engine.operator(asker)?;
        let request = convert::request(answers::name(service)?, faults);
        let (host, mut context) = local_host(&mut self.engine, now);
        let started = self.drills.start(&mut context, &host, request, Some(uid));
        started.map_err(|error| {
            answers::failure(FailureCode::InvalidArgument, format!("cannot start the drill: {error}"))
        })?;
        self.flush_drill_effects();
        Ok(self.list_drills(now))
    }

    pub(super) fn end_drill(&mut self, now: MonoTime, asker: Asker<'_>) -> Result<Response, Failure> {
        let uid = self.engine.operator(asker)?;
        self.drills.abort(now, format!("stopped by user {uid} on {}", self.engine.identity.node));
        self.flush_drill_effects();
        Ok(self.list_drills(now))
    }

    pub(super) fn list_drills(&self, now: MonoTime) -> Response {
        let reports = self.drills.summaries(now).map(|summary| convert::report(now, summary));
        Response::Drills(page(reports, FRAME_MAX - PAGE_RESERVE, SHOWN_MAX).0)
    }

    pub(super) fn saved_drills(&self, now: MonoTime) -> Vec<DrillReport> {
        self.drills.snapshot(now, &self.engine.identity.node).map(|summary| convert::report(now, summary)).collect()
    }

    /// The periodic work: archives a finished drill, and starts a weekly one.
    pub(super) fn maintain_drills(&mut self, now: MonoTime) {
        self.drills.archive_if_due(now);
        if self.engine.config.drills.value != Allowed::Weekly {
            return;
        }
        let (config, unix_ms) = (self.engine.config.clone(), self.engine.unix_ms(now));
        let naming = config.naming(None);
        let services = config.names().filter_map(|name| naming.service(ServiceName::parse(name).ok()?));
        let recent_calls = |service: &ServiceName| self.recorder.recent_calls(unix_ms, service);
        let (host, mut context) = local_host(&mut self.engine, now);
        let Some(request) = self.weekly_drills.due(now, &host, &self.drills, services, recent_calls) else { return };
        let service = request.service.clone();
        if let Err(error) = self.drills.start(&mut context, &host, request, None) {
            tracing::warn!(%service, why = error.to_string(), "weekly drill skipped");
        }
        self.flush_drill_effects();
    }

    pub(super) fn advance_drill(&mut self, now: MonoTime) {
        if self.drills.current().is_some() {
            let Engine { registry, rng, config, identity, .. } = &mut self.engine;
            let mut context = Context { now, caller: Caller::Nobody, rng, policies: &**config };
            self.drills.advance(&mut context, registry.services(), &identity.node, config.drills.value != Allowed::Off);
            self.flush_drill_effects();
        }
    }

    /// Applies the drill to the answer to an acquire: the call may be delayed, failed or rejected.
    pub(super) fn intercept(&mut self, now: MonoTime, asker: Asker<'_>, service: &str, response: Response) -> Response {
        let Response::Granted(granted @ Permit { id: Some(id), timeout_us, .. }) = response else { return response };
        let source = self.drills.current().map(|_| self.call_source(now, asker, service)).unwrap_or_default();
        let Some(drill) = self.drills.current_mut().filter(|drill| drill.asks(service)) else {
            return Response::Granted(granted);
        };
        let holder = match asker.connection {
            Some(connection) => Holder::Connection(connection.0),
            None => Holder::User(asker.uid.unwrap_or_default()),
        };
        // A client that picks its own calls has used the real share, not the drill's.
        let ask = Ask { service, holder, timeout: timeout_us.map(Duration::from_micros), is_picked: false, source };
        let can_wait = asker.connection.is_some();
        let permit = PermitId::from_u64(id);
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        let (wait, answer) = match drill.meet(&mut context, ask, can_wait, permit) {
            Injected::Goes(wait) => (wait, Ok(granted)),
            Injected::Fails(wait) => (wait, Err(convert::failed(service))),
            Injected::Rejected(rejected) if rejected.refusal.reason == Reason::PoolWait => {
                registry.withdraw(&mut context, permit);
                return Response::Rejected(answers::rejection(now, drill.registry.services(), &rejected));
            }
            Injected::Rejected(rejected) => {
                (Duration::ZERO, Err(convert::rejected(answers::rejection(now, drill.registry.services(), &rejected))))
            }
        };
        if answer.is_err() {
            if source.wait.is_attempt() {
                registry.withdraw(&mut context, permit);
            } else {
                registry.revoke(&mut context, permit);
            }
            self.record_refusal(now, asker, service, RefusedBy::Drill);
        } else if !wait.is_zero() {
            registry.exclude_from_limits(now, permit);
        }
        if wait.is_zero() || !can_wait {
            answer.map_or_else(Response::Rejected, Response::Granted)
        } else {
            Response::Delayed(Delayed { wait_us: micros(wait), answer })
        }
    }

    /// Passes gossip news to the drill. Returns the news unless it concerns only drills.
    pub(super) fn receive_for_drill(&mut self, now: MonoTime, news: GossipNews) -> Option<GossipNews> {
        if let GossipNews::Drill { host: peer, status } = news {
            let (host, mut context) = local_host(&mut self.engine, now);
            self.drills.receive(&mut context, &host, peer, status.map(|status| *status));
            self.flush_drill_effects();
            return None;
        }
        if let Some(drill) = self.drills.current_mut() {
            let context = &mut self.engine.context(now).1;
            match &news {
                GossipNews::Report { peer_report, way } => drill.receive(context, peer_report, *way),
                GossipNews::Withdrawn { host, service } => drill.withdrawn(context, host, service),
                GossipNews::Status { host, incarnation, status } => {
                    drill.registry.receive_status(context, host, *incarnation, status.clone());
                }
                GossipNews::Members(members) => self.drills.update_members(context, members),
                _ => {}
            }
            self.flush_drill_effects();
        }
        match &news {
            GossipNews::Report { peer_report, .. } if is_alias(&peer_report.digest.service) => None,
            GossipNews::Withdrawn { service, .. } if is_alias(service) => None,
            _ => Some(news),
        }
    }

    pub(super) fn join_announced_drill(&mut self, now: MonoTime) {
        let (host, mut context) = local_host(&mut self.engine, now);
        self.drills.join_announced(&mut context, &host);
        self.flush_drill_effects();
    }

    /// Hands the drill's alerts to gossip. The state plane repairs those that find no room.
    pub(super) fn push_drill_alerts(&mut self, at: MonoTime) {
        for alert in self.drills.current_mut().map(Drill::alerts).unwrap_or_default() {
            self.engine.outlets.alerts.try_send(RaisedAlert { alert, at }).ok();
        }
    }

    fn flush_drill_effects(&mut self) {
        for effect in self.drills.effects.drain(..) {
            let service = match effect {
                DrillEffect::Began { service, by, hosts } => {
                    tracing::warn!(%service, %by, hosts, "drill started");
                    service
                }
                DrillEffect::Ended { service, seen, aborted } => {
                    if let Some(why) = aborted {
                        tracing::warn!(%service, why, "drill aborted");
                    }
                    let DrillCounts { calls, failed, rejected, opened, back } = seen;
                    let (opened_ms, recovered_ms) = (opened.map(millis), back.map(millis));
                    tracing::info!(%service, calls, failed, rejected, opened_ms, recovered_ms, "drill finished");
                    service
                }
            };
            self.engine.registry.invalidate_decision(service.as_str());
            self.engine.publish_soon();
        }
    }
}

fn local_host(engine: &mut Engine, now: MonoTime) -> (LocalHost<'_>, Context<'_>) {
    let settings = engine.cluster_settings();
    let Engine { registry, rng, config, members, .. } = engine;
    let allows_drills = config.drills.value != Allowed::Off;
    let host = LocalHost { allows_drills, members: members.peers(), registry, settings };
    (host, Context { now, caller: Caller::Nobody, rng, policies: &**config })
}

/// Most drills shown.
const SHOWN_MAX: usize = 20;
