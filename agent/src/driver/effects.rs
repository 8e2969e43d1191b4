//! Sends the registry's effects and notices to watchers, peers, the log and the observer.
//!
//! Nothing here blocks. Whatever finds its queue full is dropped and counted: the state plane repairs a lost alert, and
//! a watcher is told how many events it missed.

use breaker_client::wire::{Event, Response, ResponseFrame, ShareChange};

use super::convert::evidence;
use super::engine::{Engine, PUBLISH_PAUSE};
use super::{Connection, Driver};
use crate::core::breaker::notice::{ClusterNotice, HostNotice, Notice, WayIn};
use crate::core::cluster::peers::PeerTimeouts;
use crate::core::name::ServiceName;
use crate::core::reason::Reason;
use crate::core::recovery::ramp::StepCause;
use crate::core::time::MonoTime;
use crate::encoding;
use crate::mail::{IN_FLIGHT_MAX, RaisedAlert};
use crate::observe::Observed;

impl Driver {
    /// Carries out pending effects, and schedules an early publish if a state has changed.
    pub(super) fn flush_effects(&mut self, now: MonoTime) {
        // Update the page first, because clients keep making calls meanwhile.
        self.write_decisions(now);
        self.engine.push_alerts(now);
        self.push_drill_alerts(now);
        self.push_shares();
        for notice in std::mem::take(&mut self.engine.registry.effects().host) {
            self.engine.observe(now, Observed::Host(&notice));
            self.engine.log_host_notice(now, notice);
        }
        for (service, reason) in std::mem::take(&mut self.engine.registry.effects().limits) {
            self.engine.log_limit(&service, reason.as_ref());
            // A limit is no event, but proxies must follow it at once.
            self.proxies.expire_gates();
            self.engine.outlets.happened.send_replace(self.recorder.events().total);
        }
        if self.engine.registry.effects().notices.is_empty() {
            return;
        }
        let notices = std::mem::take(&mut self.engine.registry.effects().notices);
        for (service, notice) in &notices {
            self.engine.observe(now, Observed::Service(service, notice));
            self.recorder.record_notice(self.engine.host(now, &self.warnings), service, notice);
            self.protect_incidents(service);
            self.engine.log_service_notice(service, notice);
        }
        let events: Vec<Event> = notices.iter().filter_map(|(service, notice)| event(service, notice)).collect();
        self.announce(now, &events);
    }

    /// Stores events for later queries and sends them to watchers.
    pub(super) fn announce(&mut self, now: MonoTime, events: &[Event]) {
        if self.recorder.record_events(now, events) {
            self.engine.outlets.happened.send_replace(self.recorder.events().total);
        }
        self.notify_watchers(events);
    }

    pub(super) fn notify_watchers(&mut self, events: &[Event]) {
        for connection in self.connections.values_mut() {
            self.engine.counters.events_missed.add(connection.notify(events));
        }
    }
}

impl Engine {
    fn push_alerts(&mut self, at: MonoTime) {
        if !self.registry.effects().alerts.is_empty() {
            self.publish_withdrawn_rates();
        }
        for alert in self.registry.effects().alerts.drain(..) {
            match self.outlets.alerts.try_send(RaisedAlert { alert, at }) {
                Ok(()) => self.counters.alerts_raised.one(),
                Err(_no_room) => self.counters.alerts_lost.one(),
            }
        }
    }

    fn log_host_notice(&mut self, now: MonoTime, notice: HostNotice) {
        self.publish_soon();
        match notice {
            HostNotice::Isolated(true) => {
                self.counters.became_deaf.one();
                tracing::warn!("host isolated: fewer than half of the peers are reachable");
            }
            HostNotice::Isolated(false) => tracing::warn!("{}", self.end_of_isolation(now)),
            HostNotice::Outlier(true) => {
                self.counters.became_sick.one();
                tracing::warn!("host unhealthy: calls fail here but succeed elsewhere; the cluster ignores this host");
            }
            // This also happens when its calls stop, or when no peer is left to compare them with.
            HostNotice::Outlier(false) => tracing::warn!("host no longer counts as unhealthy"),
        }
    }

    /// Isolation ends when the peers return, but also when they have been silent for too long to count.
    pub(super) fn end_of_isolation(&self, now: MonoTime) -> String {
        let within = PeerTimeouts::of_gossip_every(self.config.gossip.interval.value).reachable_for;
        let (reachable, silent): (Vec<_>, Vec<_>) =
            self.members.expected(now).partition(|peer| self.members.silence(now, peer) <= within);
        if reachable.len() + 1 >= silent.len() {
            return "host no longer isolated".to_owned();
        }
        let (silent, all) = (silent.len(), silent.len() + reachable.len());
        format!(
            "{silent} of {all} peers are still unreachable: this host stops counting those that have long been silent"
        )
    }

    fn log_limit(&mut self, service: &ServiceName, reason: Option<&Reason>) {
        self.publish_soon();
        let enforce = self.config.policy_of(service).enforce;
        if let Some(reason) = reason {
            tracing::info!(%service, %reason, %enforce, "concurrency limit started");
        } else {
            tracing::info!(%service, "concurrency limit ended");
        }
    }

    fn log_service_notice(&mut self, service: &ServiceName, notice: &Notice) {
        match notice {
            Notice::Changed(change) => {
                self.publish_soon();
                self.counters.transitions.one();
                let (from, to) = (change.from.as_str(), change.to.as_str());
                tracing::info!(%service, from, to, reason = %change.reason, "transition");
            }
            Notice::Share { share, why } => {
                self.counters.shares_changed.one();
                let what = match why {
                    StepCause::Borne => "ramp increased",
                    StepCause::Delay => "ramp reduced because of latency",
                    StepCause::Failures => "ramp reduced because of failures",
                };
                tracing::info!(%service, share = %format_args!("{}%", share.ppm().div_ceil(10_000)), "{what}");
            }
            Notice::Exceeded(reason) => {
                self.counters.conditions_exceeded.one();
                tracing::info!(%service, %reason, "would have tripped");
            }
            Notice::Cluster(step) => self.log_cluster_trip_step(service, step),
        }
    }

    fn log_cluster_trip_step(&mut self, service: &ServiceName, step: &ClusterNotice) {
        if !matches!(step, ClusterNotice::ExtraProbe { .. }) {
            self.publish_soon();
        }
        match step {
            ClusterNotice::Entered { number, from, how, on_peer_reports, .. } => {
                let counter = match how {
                    WayIn::Started => &self.counters.openings_started,
                    WayIn::Joined => &self.counters.openings_joined,
                    WayIn::Adopted => &self.counters.openings_adopted,
                };
                counter.one();
                tracing::info!(%service, number, from, ?how, on_hearsay = on_peer_reports, "cluster trip entered");
            }
            ClusterNotice::HalfOpen { number } => tracing::info!(%service, number, "cluster trip half-open"),
            ClusterNotice::Probe { number, probe } => {
                self.counters.probes_claimed.one();
                tracing::debug!(%service, number, probe, "probe claimed");
            }
            ClusterNotice::ExtraProbe { number } => tracing::debug!(%service, number, "extra probe granted"),
            ClusterNotice::Probed { number, probe, good } => {
                tracing::debug!(%service, number, probe, good, "probe finished");
            }
            ClusterNotice::Left { number, reason } => tracing::info!(%service, number, %reason, "cluster trip left"),
        }
    }

    /// Publishes early if a failed call has invalidated a published call rate, which peers count as successful calls.
    fn publish_withdrawn_rates(&mut self) {
        if self.publish_at <= self.published_at + PUBLISH_PAUSE {
            return;
        }
        let kept = self.registry.cluster().status().rates;
        let is_kept = |service: &ServiceName| kept.binary_search_by(|(kept, _)| kept.cmp(service)).is_ok();
        let all_are_kept = self.outlets.published.borrow().host.rates.iter().all(|(service, _)| is_kept(service));
        if !all_are_kept {
            self.publish_soon();
        }
    }
}

impl Connection {
    /// Sends events to a watcher, preceded by the count of those it missed. Returns how many were dropped.
    fn notify(&mut self, events: &[Event]) -> u64 {
        let Some(watcher) = self.watch.as_mut().filter(|watcher| watcher.missed > 0 || !events.is_empty()) else {
            return 0;
        };
        let Some(outbox) = &self.outbox else { return 0 };
        let frame = |event| ResponseFrame { id: watcher.id, response: Response::Event(event) };
        let missed = (watcher.missed > 0).then_some(Event::Missed { events: watcher.missed });
        let batch = missed.into_iter().chain(events.iter().cloned()).map(frame).collect();
        // The rest of the outbox is for answers.
        if outbox.capacity() > IN_FLIGHT_MAX && outbox.try_send(batch).is_ok() {
            watcher.missed = 0;
            return 0;
        }
        watcher.missed += events.len() as u64;
        events.len() as u64
    }
}

fn event(service: &ServiceName, notice: &Notice) -> Option<Event> {
    let service = service.to_string();
    Some(match notice {
        Notice::Changed(change) => Event::Transition {
            service,
            from: encoding::state(change.from),
            to: encoding::state(change.to),
            reason: encoding::reason(&change.reason),
            retry_after_ms: change.retry_after.map(encoding::millis_up),
        },
        Notice::Share { share, why } => Event::Share {
            service,
            share_ppm: share.ppm(),
            why: match why {
                StepCause::Borne => ShareChange::Borne,
                StepCause::Delay => ShareChange::Delay,
                StepCause::Failures => ShareChange::Failures,
            },
        },
        Notice::Exceeded(reason) => Event::Exceeded { service, reason: encoding::reason(reason) },
        Notice::Cluster(step) => evidence::event(service, step)?,
    })
}
