//! Ends an incident when this host has too few calls to observe its end.
//!
//! - An instance that nobody tries to call any more has *retired*, and its incident ends with its last call.
//! - A service's incident does not span a long pause in its calls, or a recovery that the peers have seen.
//!
//! A pause is long only if it is twice as long as the earlier ones, so a rare caller keeps its incident.
//!
//! An attempted call, a proxy's query and a failed health check each keep an instance from retiring, and so does an
//! override. Without calls, a host cannot tell one outage from two, so a job that sends bursts of calls into one outage
//! has an incident for each burst.
//!
//! A retired instance's breaker stays open, and the next attempted call makes it visible again. With few calls, two
//! outages less than a minute apart can be recorded as one incident.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Account, HostState, Ledger};
use crate::breaker::state::StateKind;
use crate::calls::spans::SPANS;
use crate::name::ServiceName;
use crate::outage::first_failure::is_failing;
use crate::outage::incident::Trigger;
use crate::outage::significance::CallCount;
use crate::services::{Elsewhere, Service};
use crate::time::MonoTime;

/// What is known of the calls to a service in trouble.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pauses {
    attempts: Attempts,
    /// When `attempts` last changed.
    active_at: MonoTime,
    longest: Duration,
    /// The successful calls of the whole top-level service at that time.
    served: u64,
    /// The service's completed calls when its incident began.
    ended_before: u64,
    /// Whether its trouble has no incident of its own, because that of an ancestor covers it.
    is_covered: bool,
    /// Set after a long pause, until the next attempt. An instance has then retired.
    idle: Option<CallCount>,
    peers: PeerTrend,
    /// No incident starts earlier, although the breaker may have opened earlier.
    pub(super) resumed_at: MonoTime,
}

/// Changes with each call, query of a proxy and failed health check.
type Attempts = (Option<MonoTime>, u64);

/// What the peers have reported during this host's incident.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum PeerTrend {
    #[default]
    Unknown,
    Failing,
    /// They have succeeded since then, and no call of this host has failed.
    Improving(MonoTime),
    Recovered,
}

impl Ledger {
    /// Whether it is an instance that had trouble, and that nobody has tried to call since.
    pub fn is_retired(&self, view: &Service) -> bool {
        let is_idle = |account: &Account| account.pauses.idle.is_some() && account.pauses.attempts == attempts(view);
        view.parent.is_some()
            && !view.state().is_overridden()
            && self.accounts.get(&view.name).is_some_and(|account| is_idle(account))
    }

    /// The services that need [`Self::review_pause`].
    pub fn watched(&self) -> &BTreeSet<ServiceName> {
        &self.watched
    }

    /// Applies the rules in this module's header. Returns whether the service's failures so far are over.
    pub fn review_pause(&mut self, host: HostState<'_>, now: MonoTime, service: &ServiceName) -> bool {
        if !self.watched.contains(service) {
            return false;
        }
        let Some(slot) = host.services.find(service.as_str()) else {
            self.watched.remove(service);
            return false;
        };
        let view = host.services.at(slot);
        self.resume(now, view);
        let (is_ongoing, is_closed) = (self.ongoing.contains(service), view.state() == StateKind::Closed);
        let Some(Account { pauses, incidents, .. }) = self.accounts.get_mut(service).map(Box::as_mut) else {
            return false;
        };
        let (count, served) = (host.failures.count(view), host.served(view));
        let is_waiting = view.in_flight_total > 0 || host.symptoms.at(now, slot, view).waiting > 0;
        if pauses.attempts != attempts(view) || pauses.idle.is_none() && (is_waiting || view.state().is_overridden()) {
            pauses.record(now, view);
            pauses.served = served;
        }
        // An instance that shuts down still answers the calls that it has accepted.
        let failed_at = host.failures.of_outage(view).map(|failures| failures.last);
        let is_asked_again = view.last_asked.is_none() || view.last_asked > failed_at;
        let has_succeeded = count.calls > pauses.ended_before && host.failures.streak(view) == 0 && is_asked_again;
        let pause = now.since(pauses.active_at);
        if !is_ongoing && is_closed && (view.parent.is_none() || has_succeeded || pause > PAUSE_MAX) {
            pauses.longest = Duration::ZERO;
            self.watched.remove(service);
            return false;
        }

        let is_replaced = served > pauses.served;
        let is_long = pause >= (if is_replaced { REPLACED_AFTER } else { IDLE_AFTER }).max(pauses.longest * 2);
        if view.parent.is_some() && is_long {
            let was_removed = is_replaced && !has_succeeded && !pauses.is_covered;
            pauses.idle = Some(count);
            incidents.end_by(pauses.active_at);
            self.end(now, service, true, count);
            if was_removed {
                self.account(host.services, service).incidents.mark_retired();
            }
            return true;
        }
        if !is_ongoing && view.state() == StateKind::HalfOpen {
            pauses.resumed_at = now;
        }
        if !is_ongoing || view.state().is_overridden() {
            return false;
        }

        let (elsewhere, had_recovered) =
            (host.cluster.health_elsewhere(now, view), pauses.peers == PeerTrend::Recovered);
        pauses.follow_peers(host, now, view, elsewhere);
        let is_unaffected = incidents.affected_at.is_some_and(|at| at.age(now) >= PROBED_AFTER.max(pauses.longest * 2));
        if elsewhere == Elsewhere::Failing {
            if !is_closed && (had_recovered || pauses.idle.is_some()) {
                self.restart(host, now, view);
            }
        } else if is_closed {
            // The incident ends with the next review, unless it has another symptom.
            return is_long || pauses.peers == PeerTrend::Recovered;
        } else if view.state() == StateKind::HalfOpen && has_succeeded && is_unaffected {
            pauses.resumed_at = now;
            self.end(now, service, true, count);
            self.note_last_failures(host, view);
            return true;
        } else if is_long {
            // The breaker is still open, so the incident is shown as ongoing until the next call.
            pauses.idle = Some(count);
            return true;
        }
        false
    }

    /// Notes the first attempt after a long pause. It must precede whatever that call adds to an incident.
    pub(super) fn resume(&mut self, now: MonoTime, view: &Service) {
        let Some(Account { pauses, incidents, .. }) = self.accounts.get_mut(&view.name).map(Box::as_mut) else {
            return;
        };
        let Some(count) = pauses.idle.filter(|_| pauses.attempts != attempts(view)) else { return };
        incidents.end_by(pauses.active_at);
        pauses.record(now, view);
        if view.state() != StateKind::Closed {
            pauses.resumed_at = now;
        }
        // After a burst of calls, the pause may lie between two outages. After only a few calls, it is this caller's
        // usual interval.
        let lost = incidents.current().map_or(0, |last| last.cost.failed.saturating_add(last.cost.rejected));
        if view.parent.is_none() && lost >= BURST_CALLS {
            pauses.longest = Duration::ZERO;
        }
        self.watched.insert(view.name.clone());
        self.end(now, &view.name, true, count);
    }

    /// Starts another incident, because a new outage has begun while the breaker was still open from the last one.
    fn restart(&mut self, host: HostState<'_>, now: MonoTime, view: &Service) {
        let Some(reason) = view.breaker.reason() else { return };
        self.end(now, &view.name, true, host.failures.count(view));
        let account = self.account(host.services, &view.name);
        account.pauses.resumed_at = now;
        account.incidents.seal();
        self.begin(host, now, view, now, Trigger::new(reason, None));
    }
}

impl Pauses {
    /// An instance that had retired when the agent stopped.
    pub(super) fn retired() -> Self {
        Self { idle: Some(CallCount::default()), ..Self::default() }
    }

    /// Starts to follow new trouble. Its first failures show the usual interval between this caller's calls.
    pub(super) fn begin(&mut self, host: HostState<'_>, now: MonoTime, view: &Service, is_covered: bool) {
        let between_failures = host.failures.onset(view).and_then(|onset| {
            let gaps = host.failures.count(view).failed.saturating_sub(onset.before.failed + 1);
            now.since(onset.at.max(self.resumed_at)).checked_div(u32::try_from(gaps).ok()?)
        });
        *self = Self {
            attempts: attempts(view),
            active_at: now,
            longest: self.longest.max(between_failures.unwrap_or_default() * 2).min(PAUSE_MAX),
            served: host.served(view),
            ended_before: view.ended_total,
            is_covered,
            resumed_at: self.resumed_at,
            ..Self::default()
        };
    }

    fn record(&mut self, now: MonoTime, view: &Service) {
        let pause = Some(now.since(self.active_at)).filter(|pause| *pause <= PAUSE_MAX);
        self.longest = self.longest.max(pause.unwrap_or_default());
        self.attempts = attempts(view);
        self.active_at = now;
        self.idle = None;
    }

    fn follow_peers(&mut self, host: HostState<'_>, now: MonoTime, view: &Service, elsewhere: Elsewhere) {
        let has_failed_since = |time| host.failures.of_outage(view).is_some_and(|failures| failures.last >= time);
        let recent = host.cluster.calls_of_peers(now, &view.name).map(|spans| spans[SPANS - 3]).unwrap_or_default();
        self.peers = match (elsewhere, self.peers) {
            (Elsewhere::Failing, _) => PeerTrend::Failing,
            (_, PeerTrend::Improving(_)) if is_failing(recent.failed.into(), recent.calls.into()) => PeerTrend::Failing,
            (Elsewhere::Healthy, PeerTrend::Failing) => PeerTrend::Improving(now),
            // Failures that continue after the peers have recovered are this host's own problem.
            (_, PeerTrend::Recovered) if has_failed_since(now.before(RECOVERED_AFTER)) => PeerTrend::Unknown,
            (_, PeerTrend::Improving(since)) if has_failed_since(since) => PeerTrend::Unknown,
            (Elsewhere::Healthy, PeerTrend::Improving(since))
                if now.since(since) >= RECOVERED_AFTER
                    && host.successes_of_peers(now, view, now.since(since)) >= RECOVERED_CALLS =>
            {
                PeerTrend::Recovered
            }
            (_, known) => known,
        };
    }
}

impl HostState<'_> {
    /// The successful calls to the top-level service, with all its instances.
    fn served(self, view: &Service) -> u64 {
        let count = self.services.view(view.name.top()).map(|top| self.failures.count(top)).unwrap_or_default();
        count.calls.saturating_sub(count.failed)
    }
}

fn attempts(view: &Service) -> Attempts {
    (view.last_asked.max(view.check_failed), view.ended_total)
}

/// A pause is long after this time if other instances have answered meanwhile, and otherwise after [`IDLE_AFTER`].
const REPLACED_AFTER: Duration = Duration::from_secs(30);
const IDLE_AFTER: Duration = Duration::from_secs(60);

/// A longer pause says nothing about the next one.
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// A successful probe ends an incident if no call is lost for this long, although the breaker needs more probes.
const PROBED_AFTER: Duration = Duration::from_secs(30);

/// The service has recovered for the peers once they have succeeded for this long, with this many calls.
const RECOVERED_AFTER: Duration = Duration::from_secs(5);
const RECOVERED_CALLS: u64 = 20;

const BURST_CALLS: u64 = 10;
