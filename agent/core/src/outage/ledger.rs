//! Starts and ends the incidents of all services. An incident lasts while a breaker is not closed, or the service has a
//! symptom (`findings`), unless its calls stop (`pauses`). `cost` counts the calls that it affects.

mod abandoned;
mod cost;
mod findings;
mod pauses;
mod stalls;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use super::avoided::UnconfirmedRejections;
use super::beginning::{Beginning, LASTING_OVERLOAD};
use super::error_rate::Episode;
use super::failing_period::FailingPeriod;
use super::first_failure::Failures;
use super::incident::{Cost, Finding, Incident, Incidents, Symptom, Trigger};
use super::ramp_progress::RampProgress;
use super::selection::{Relevance, by_relevance};
use super::significance::CallCount;
use super::stats::{OutageStats, RejectionSource, STATES};
use super::symptoms::Symptoms;
use crate::breaker::notice::{ClusterNotice, Notice, Transition};
use crate::breaker::state::{State, StateKind};
use crate::cluster::Cluster;
use crate::cluster::peers::Peers;
use crate::name::ServiceName;
use crate::reason::Reason;
use crate::recovery::ramp::{Ramp, StepCause};
use crate::services::{Service, Services};
use crate::time::{Moment, MonoTime};
use crate::warnings::Warnings;
use cost::share;
use pauses::Pauses;

/// The incidents and outage totals of all services. Each service that has any has an account.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    accounts: BTreeMap<ServiceName, Box<Account>>,
    /// The services that are in an incident.
    ongoing: BTreeSet<ServiceName>,
    /// The services in `ongoing`, and those that have not been seen healthy since their last trouble.
    watched: BTreeSet<ServiceName>,
}

#[derive(Clone, Debug, Default)]
struct Account {
    outage_stats: OutageStats,
    incidents: Incidents,
    pauses: Pauses,
    /// When the breaker tripped, until it closes.
    tripped: Option<Moment>,
    ramp: Option<RampProgress>,
    /// The service's failed calls at the end of the last incident.
    failed_before: u64,
    /// The latest rejections outside an incident: the time of the last, and their number.
    rejected_before: (MonoTime, u64),
    /// Why calls were last rejected, and when that ended.
    cause: Option<RejectionSource>,
    ended: Option<MonoTime>,
    /// The failure rate at the trip, if known.
    failed_ppm: u64,
    /// The service's counts when the outage began, or at the restart if that was later.
    before: CallCount,
    /// The rejections of a limit, and those of the trip at `unconfirmed_trip`.
    limited: UnconfirmedRejections,
    unconfirmed: UnconfirmedRejections,
    unconfirmed_trip: Option<Moment>,
    last_failure_took: Duration,
    /// In shadow mode: when the first of the latest stalled calls ended, and their number.
    stalled: (MonoTime, u64),
}

/// The services whose incidents are wanted.
#[derive(Clone, Copy, Debug)]
pub enum IncidentsOf<'a> {
    All,
    Service(&'a ServiceName),
    ServiceAndInstances(&'a ServiceName),
}

/// What a host knows about its services.
#[derive(Clone, Copy, Debug)]
pub struct HostState<'a> {
    pub services: &'a Services,
    pub failures: &'a Failures,
    pub warnings: &'a Warnings,
    pub symptoms: &'a Symptoms,
    pub peers: &'a Peers,
    pub cluster: &'a Cluster,
    /// This host.
    pub node: &'a str,
}

impl Ledger {
    pub fn outage_stats_of(&self, service: &ServiceName) -> Option<OutageStats> {
        self.accounts.get(service).map(|account| account.outage_stats)
    }

    pub fn restore(&mut self, services: &Services, service: &ServiceName, outage_stats: OutageStats) {
        self.account(services, service).outage_stats = outage_stats;
    }

    /// A service's current or last incident.
    pub fn latest(&self, service: &ServiceName) -> Option<&Incident> {
        self.accounts.get(service)?.incidents.list.back()
    }

    pub fn last_ended(&self, service: &ServiceName) -> Option<&Incident> {
        self.accounts.get(service)?.incidents.list.iter().rfind(|incident| incident.lasted.is_some())
    }

    /// The cause to show while a service's ramp is held. After an outage it is that outage, until the overload has
    /// lasted.
    pub fn cause_of_hold(&self, now: MonoTime, view: &Service) -> Trigger {
        let is_throttled = view.breaker.ramp().is_some_and(Ramp::is_throttled);
        let account = self.accounts.get(&view.name).filter(|_| !is_throttled && self.ongoing.contains(&view.name));
        let outage = account.filter(|account| account.incidents.beginning.explains_hold(now));
        let outage = outage.and_then(|account| account.incidents.list.back()?.trigger.clone());
        outage.unwrap_or_else(|| Symptom::Overloaded.trigger(account.and_then(|account| account.outage_kind())))
    }

    /// The `limit` most relevant incidents, newest first.
    pub fn incidents(&self, now: MonoTime, of: IncidentsOf<'_>, limit: usize) -> Vec<(&ServiceName, Incident)> {
        let accounts: Vec<(&ServiceName, _)> = match of {
            IncidentsOf::All => self.accounts.iter().collect(),
            IncidentsOf::Service(service) => self.accounts.get_key_value(service).into_iter().collect(),
            IncidentsOf::ServiceAndInstances(service) => {
                let from = self.accounts.range::<ServiceName, _>((Bound::Included(service), Bound::Unbounded));
                let alike = from.take_while(|(name, _)| name.as_str().starts_with(service.as_str()));
                alike.filter(|(name, _)| *name == service || service.is_above(name)).collect()
            }
        };
        let mut found = Vec::new();
        for (name, account) in accounts {
            found.extend(account.incidents.list.iter().map(|incident| (name, incident)));
        }
        let mut found = by_relevance(found, |(name, incident)| Relevance {
            age: incident.at.age(now),
            is_of_instance: name.top() != name.as_str(),
            is_ongoing: incident.lasted.is_none(),
            is_retired: incident.is_retired,
            lost: incident.cost.failed.saturating_add(incident.cost.rejected),
        });
        found.truncate(limit);
        found.sort_by_key(|(_, incident)| std::cmp::Reverse(incident.at));
        found.into_iter().map(|(service, incident)| (service, incident.clone())).collect()
    }

    /// Restores a service's incidents, oldest first, which were saved `away` before the agent's start.
    pub fn restore_incidents(
        &mut self,
        services: &Services,
        service: &ServiceName,
        away: Duration,
        incidents: Vec<Incident>,
    ) {
        let is_open = services.view(service.as_str()).is_some_and(|view| view.state() != StateKind::Closed);
        if let Some(last) = incidents.last().filter(|last| is_open || last.lasted.is_none()) {
            self.watched.insert(service.clone());
            if last.lasted.is_some() && service.top() != service.as_str() {
                self.account(services, service).pauses = Pauses::retired();
            }
        }
        for incident in incidents {
            if incident.lasted.is_none() {
                self.ongoing.insert(service.clone());
                let account = self.account(services, service);
                let to_trip = incident.noticed.as_ref().map(|(_, after)| *after).unwrap_or_default();
                let tripped = Moment::before(MonoTime::START, incident.at.age(MonoTime::START).saturating_sub(to_trip));
                let is_closed = services.view(service.as_str()).is_none_or(|view| view.state() == StateKind::Closed);
                account.tripped = (incident.symptom().is_none() && !is_closed).then_some(tripped);
                // An estimate until the next probe. If no call was rejected yet, assume that all would fail.
                let Cost { rejected, spared_ppm, .. } = incident.cost;
                account.failed_ppm = spared_ppm.checked_div(rejected).unwrap_or(1_000_000).min(1_000_000);
                account.incidents.affected_at = Some(Moment::before(MonoTime::START, away));
            }
            self.account(services, service).incidents.push(incident);
        }
    }

    /// Records how often a client tried a fallback and how often that gave an answer. `kind` is an index into
    /// [`FALLBACKS`](super::FALLBACKS).
    pub fn fell_back(&mut self, services: &Services, service: &ServiceName, kind: usize, tried: u64, answered: u64) {
        let counts = &mut self.account(services, service).outage_stats.fallbacks[kind];
        *counts = [counts[0].saturating_add(tried), counts[1].saturating_add(answered)];
    }

    pub fn record_second_attempt(
        &mut self,
        services: &Services,
        service: &ServiceName,
        is_late: bool,
        has_saved: bool,
    ) {
        let [made, saved] = &mut self.account(services, service).outage_stats.second_attempts[usize::from(is_late)];
        *made += 1;
        *saved += u64::from(has_saved);
    }

    fn account(&mut self, services: &Services, service: &ServiceName) -> &mut Account {
        services.prune(&mut self.accounts);
        self.accounts.entry(service.clone()).or_default()
    }

    pub fn ongoing(&self) -> &BTreeSet<ServiceName> {
        &self.ongoing
    }

    /// Updates a service's account from a notice.
    pub fn record(&mut self, host: HostState<'_>, now: MonoTime, view: &Service, notice: &Notice) {
        self.resume(now, view);
        let account = self.account(host.services, &view.name);
        match notice {
            Notice::Changed(change) => {
                if change.to == StateKind::Open && account.tripped.is_none() {
                    account.before = host.failures.before_trip(change.at, view);
                }
                let has_recovered = account.has_recovered_before(change);
                let is_recent = |episode: &Episode| now.since(episode.last_at) < QUIET_RAMP;
                account.changed(change, host.failures.episode(view).is_some_and(is_recent));
                // An idle breaker that reopens is no new incident.
                if change.to == StateKind::Open && change.reason != Reason::MaxWaitOver {
                    self.trip(host, now, view, change.at, &change.reason);
                } else if matches!(change.reason, Reason::Overloaded(_)) {
                    self.begin(
                        host,
                        now,
                        view,
                        change.at,
                        Trigger::new(&change.reason, host.kind_for(view, Symptom::Overloaded)),
                    );
                } else if change.to.is_overridden() || change.to == StateKind::Closed && !is_by_itself(change) {
                    self.end(now, &view.name, has_recovered, host.failures.count(view));
                } else if change.to == StateKind::Closed {
                    self.review(host, now, &view.name);
                }
            }
            Notice::Cluster(ClusterNotice::Entered { judged, .. }) => {
                account.failed_ppm = share(judged.failed, judged.calls);
            }
            Notice::Exceeded(reason) => self.trip(host, now, view, now, reason),
            Notice::Share { why, .. } => {
                account.ramp.iter_mut().for_each(|ramp| ramp.was_cut |= *why != StepCause::Borne);
            }
            Notice::Cluster(_) => {}
        }
    }

    /// Starts, continues or ends a service's incident.
    pub fn review(&mut self, host: HostState<'_>, now: MonoTime, service: &ServiceName) {
        let Some(slot) = host.services.find(service.as_str()) else {
            return self.end(now, service, true, CallCount::default());
        };
        let (view, findings) = (host.services.at(slot), self.findings(host, now, slot));
        let first = findings.iter().min_by_key(|finding| finding.since).filter(|_| !self.ongoing.contains(service));
        if let Some(first) = first.filter(|first| !self.is_recorded_nearby(host, now, slot, first)) {
            self.begin(host, now, view, first.since, first.symptom.trigger(host.kind_for(view, first.symptom)));
        } else if first.is_some() && view.parent.is_some() && self.watched.insert(service.clone()) {
            // Its service has the incident, but the instance must retire too.
            self.account(host.services, service).pauses.begin(host, now, view, true);
        }
        let Some(account) = self.accounts.get_mut(service) else { return };
        account.incidents.beginning.record(now, view, findings.first().map(|finding| finding.symptom));
        let is_after_outage = account.incidents.beginning.explains_hold(now);
        let outage_kind = account.outage_kind().map(str::to_owned);
        let Some(incident) = account.incidents.current() else { return };
        if let Some(cause) = host.warnings.cause(now, service.as_str()) {
            incident.first_cause = Some(cause.to_owned());
        }
        if let Some(finding) = findings.first().filter(|finding| finding.describes(now, incident)) {
            let kind = host.kind_for(view, finding.symptom).or(outage_kind.as_deref());
            if finding.symptom != Symptom::Overloaded || !is_after_outage {
                incident.trigger = Some(finding.symptom.trigger(kind));
            }
        }
        findings.iter().for_each(|finding| account.incidents.extend_to(finding.until));
        account.follow_breaker(now, view);
        let is_at_rest = matches!(
            view.breaker.state(),
            State::Closed | State::Disabled(_) | State::MetricsOnly { is_notified: false, .. }
        );
        if is_at_rest && findings.is_empty() {
            self.end(now, service, true, host.failures.count(view));
            self.note_last_failures(host, view);
        }
    }

    /// Records the final run of failures on the incident that has just ended.
    fn note_last_failures(&mut self, host: HostState<'_>, view: &Service) {
        if let Some((account, (streak, count))) = self.accounts.get_mut(&view.name).zip(host.failures.last_streak(view))
        {
            account.incidents.ended_with(streak, count.calls.saturating_sub(count.failed));
        }
    }

    /// Records a trip, or one that `metrics-only` has withheld.
    fn trip(&mut self, host: HostState<'_>, now: MonoTime, view: &Service, at: MonoTime, reason: &Reason) {
        let trigger = Trigger::new(reason, host.kind(view));
        self.begin(host, now, view, at, trigger.clone());
        let incidents = &mut self.account(host.services, &view.name).incidents;
        incidents.beginning.record_outage();
        let Some(incident) = incidents.current() else { return };
        let has_symptom = incident.symptom().is_some();
        let is_first =
            has_symptom || incident.at.after(incident.undetected) >= now && host.failures.onset(view).is_some();
        if is_first && incident.noticed.is_none() {
            incident.noticed = Some((host.node.to_owned(), incident.at.age(at)));
            incident.trigger = Some(trigger);
        }
    }

    /// Starts an incident at `since`, or at the first failure if that was earlier, unless one is in progress.
    fn begin(&mut self, host: HostState<'_>, now: MonoTime, view: &Service, since: MonoTime, trigger: Trigger) {
        self.resume(now, view);
        if self.is_retired(view) || !self.ongoing.insert(view.name.clone()) {
            return;
        }
        self.watched.insert(view.name.clone());
        let is_related =
            |began: MonoTime| host.failures.episode(view).is_some() || since.since(began) <= RELATED_WITHIN;
        let onset = host.failures.onset(view).filter(|onset| is_related(onset.began));
        let count = host.failures.count(view);
        let before = onset.map_or(count, |onset| onset.before);
        let account = self.account(host.services, &view.name);
        let began = onset.map_or(since, |onset| onset.began.min(since)).max(account.pauses.resumed_at);
        let mut incident = Incident::new(now, began, trigger);
        incident.first_cause = host.warnings.cause(now, view.name.as_str()).map(str::to_owned);
        account.pauses.begin(host, now, view, false);
        // No failure belongs to two incidents. The count restarts if the service was evicted.
        let counted = if account.failed_before <= count.failed { account.failed_before } else { 0 };
        incident.cost.failed = count.failed - before.failed.max(counted);
        incident.failing = Some(FailingPeriod { calls_before: Some(before.calls), ..FailingPeriod::default() });
        let (rejected_at, rejected) = std::mem::take(&mut account.rejected_before);
        incident.cost.rejected = if rejected_at >= since { rejected } else { 0 };
        let of_peers = |period| host.successes_of_peers(now, view, period);
        account.incidents.begin(now, incident, before.calls.saturating_sub(before.failed), of_peers);
        account.incidents.extend_to(since.max(rejected_at));
        self.extend_failing_period(host.failures, now, view);
    }

    fn end(&mut self, now: MonoTime, service: &ServiceName, recovered: bool, count: CallCount) {
        if self.ongoing.remove(service)
            && let Some(account) = self.accounts.get_mut(service)
        {
            account.incidents.end(now, recovered, count.calls.saturating_sub(count.failed));
            account.failed_before = count.failed;
            account.tripped = None;
            account.ramp = None;
        }
    }
}

impl<'a> HostState<'a> {
    /// Estimates the peers' successful calls in a trailing period. Calls to an instance whose breaker has tripped are
    /// only in the reports on that instance.
    fn successes_of_peers(self, now: MonoTime, view: &Service, period: Duration) -> u64 {
        let below = self.services.find(view.name.as_str()).into_iter().flat_map(|slot| self.services.below(slot));
        let of = |name| self.peers.callers(now, name).map(|caller| caller.succeeded_within(period)).sum();
        below.map(|slot| of(self.services.name_at(slot))).fold(of(&view.name), u64::max)
    }

    /// The kind that describes a symptom. Stray failures do not describe an overload.
    fn kind_for(self, view: &Service, symptom: Symptom) -> Option<&'a str> {
        self.kind(view)
            .filter(|_| symptom != Symptom::Overloaded || view.breaker.ramp().is_some_and(Ramp::is_throttled))
    }

    /// The most frequent kind of a service's recent failures.
    fn kind(self, view: &Service) -> Option<&'a str> {
        self.failures.onset(view)?;
        Some(self.failures.of_outage(view)?.kinds.first()?.0)
    }
}

impl Finding {
    /// Whether this finding describes an incident better than its trigger does: it is more serious, and has lasted for
    /// most of the incident. Only a lasting overload replaces the reason of a trip. Calls that seemed to hang, but were
    /// all answered, were slow.
    fn describes(self, now: MonoTime, incident: &Incident) -> bool {
        let lasted = now.since(self.since);
        let is_overload = self.symptom == Symptom::Overloaded && lasted >= LASTING_OVERLOAD;
        let was_only_slow = self.symptom == Symptom::Slow
            && incident.cost.failed == 0
            && self.until.since(self.since) >= LASTING_SLOWNESS;
        let replaces = |known| self.symptom < known || known == Symptom::Hanging && was_only_slow;
        incident.symptom().map_or(is_overload, replaces) && lasted * 2 >= incident.at.age(now)
    }
}

impl Account {
    /// The kind of the failures with which the last incident began, if that was an outage.
    fn outage_kind(&self) -> Option<&str> {
        let incident =
            self.incidents.list.back().filter(|_| matches!(self.incidents.beginning, Beginning::Outage { .. }))?;
        incident.trigger.as_ref()?.kind.as_deref()
    }

    fn follow_breaker(&mut self, now: MonoTime, view: &Service) {
        if let Some(failing) = self.incidents.current().and_then(|incident| incident.failing.as_mut()) {
            failing.is_shared |= view.cluster_trip().is_some();
        }
        let ramp = view.breaker.ramp();
        let allowed = ramp.map(Ramp::allowed_share);
        if let Some(progress) = &mut self.ramp {
            progress.was_cut |= allowed < ramp.map(Ramp::share);
            progress.record(now, allowed);
        }
        if matches!(view.breaker.state(), State::MetricsOnly { is_notified: true, .. }) {
            self.incidents.extend_to(now);
        }
    }

    /// Whether an operator has only cut short a ramp that no longer affected callers.
    fn has_recovered_before(&self, change: &Transition) -> bool {
        let is_quiet = self.incidents.affected_at.is_some_and(|at| at.age(change.at) >= QUIET_RAMP);
        is_quiet && change.from == StateKind::Ramping && matches!(change.reason, Reason::Operator(_))
    }

    fn changed(&mut self, change: &Transition, still_fails: bool) {
        if let Some(index) = STATES.iter().position(|state| *state == change.to) {
            self.outage_stats.entered[index] += 1;
        }
        self.cause = match change.to {
            StateKind::ForcedOpen => Some(RejectionSource::Operator),
            StateKind::Open => None,
            _ => self.cause,
        };
        if matches!(change.to, StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly) {
            self.ended = Some(change.at);
        }
        // A ramp ends well after its last rejection, and an unused breaker closes long after its last call.
        if !matches!(change.reason, Reason::RampOver | Reason::Unused | Reason::RecoveredElsewhere)
            && !self.has_recovered_before(change)
        {
            self.incidents.extend_to(change.at);
        }
        match change.to {
            StateKind::Open => {
                self.outage_stats.trips += u64::from(self.tripped.is_none());
                self.tripped.get_or_insert(Moment::before(change.at, Duration::ZERO));
                match change.reason.condition() {
                    Reason::Rate { part, total, .. } => self.failed_ppm = share(*part, *total),
                    Reason::ConsecutiveFailures { .. } => self.failed_ppm = 1_000_000,
                    // The cluster's rate comes with its own notice, and a failed probe adds nothing.
                    _ => {}
                }
            }
            StateKind::HalfOpen => {}
            StateKind::Ramping if matches!(change.reason, Reason::Overloaded(_)) => {
                self.ramp = Some(RampProgress::new(change.at, true));
            }
            StateKind::Ramping => self.ramp = self.ramp.or(Some(RampProgress::new(change.at, false))),
            StateKind::Closed => {
                if let Some(tripped) = self
                    .tripped
                    .take()
                    .filter(|_| is_by_itself(change) && change.reason != Reason::Unused && !still_fails)
                {
                    self.outage_stats.recovered += 1;
                    self.outage_stats.recovering += tripped.age(change.at);
                }
            }
            // An override does not count as a recovery.
            StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => self.tripped = None,
        }
    }
}

/// Whether a breaker has closed without an operator's help.
fn is_by_itself(change: &Transition) -> bool {
    change.from != StateKind::MetricsOnly && !matches!(change.reason, Reason::Operator(_))
}

/// Unconfirmed failures this shortly before another symptom are a part of its incident.
const RELATED_WITHIN: Duration = Duration::from_secs(2);

/// Rejections and symptoms extend an incident every second.
const QUIET_RAMP: Duration = Duration::from_secs(2);

const LASTING_SLOWNESS: Duration = Duration::from_secs(10);
