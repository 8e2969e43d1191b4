//! The incidents of each service and their cost: how long calls were refused, how many, and how many failures that spared.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use super::first_failure::{Failures, FirstFailure};
use super::limited::LimitedCalls;
use super::stats::{OutageStats, RefusalCause, STATES};
use crate::core::breaker::notice::{ClusterNotice, Notice, Transition};
use crate::core::breaker::state::{LocalOverride, State, StateKind};
use crate::core::calls::counts::{Classified, Sample};
use crate::core::name::{ServiceName, levels};
use crate::core::outcome::{Call, Outcome};
use crate::core::reason::Reason;
use crate::core::registry::Registry;
use crate::core::services::{Service, Services};
use crate::core::time::{Moment, MonoTime};
use crate::core::warnings::Warnings;

/// The accounts of all services that have one.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    accounts: BTreeMap<ServiceName, Account>,
}

#[derive(Clone, Debug, Default)]
struct Account {
    limited: LimitedCalls,
    outage_stats: OutageStats,
    /// The start of the current incident, if there is one.
    since: Option<Moment>,
    /// When the breaker tripped in it. An incident that an overload or an override began may have no trip.
    tripped: Option<Moment>,
    /// How many calls had failed before it, or by the end of the previous one.
    failed_before: u64,
    /// Why calls were last refused, and when that ended.
    cause: Option<RefusalCause>,
    ended: Option<MonoTime>,
    /// The failure rate at the trip, if known.
    failed_ppm: u64,
    /// This host's counts of failed and ended calls when the outage began, or at the restart if that was later.
    before: Option<(u64, u64)>,
    /// Recent incidents, oldest first.
    incidents: VecDeque<Incident>,
    /// The calls that its breaker has refused, including those to descendants.
    refused: Cost,
    unconfirmed: UnconfirmedSpared,
}

/// How an incident began.
struct Origin {
    first: Option<FirstFailure>,
    first_cause: Option<String>,
    trigger: Trigger,
    /// How many calls had failed before its first failure.
    failed_before: u64,
}

/// Calls refused since the last sign that the service is failing. It may have recovered at any time since, so half of
/// them count as spared at once, and the other half at the next sign of failure.
#[derive(Clone, Copy, Debug, Default)]
struct UnconfirmedSpared {
    /// The half that does not count yet, in millionths of a call.
    ppm: u64,
    /// The number of failed calls and probes known at the last refusal.
    signs: u64,
    /// The start of the incident in which that refusal happened.
    since: Option<Moment>,
}

/// A period in which a trip, an overload or an override refused calls, or would have outside shadow mode.
#[derive(Clone, Debug)]
pub struct Incident {
    pub at: Moment,
    /// The host of the first failure, and how long before the trip it happened.
    pub noticed: Option<(String, Duration)>,
    pub lasted: Option<Duration>,
    /// Whether it ended without an operator's help.
    pub recovered: bool,
    /// A slow dependency that the service was waiting for at the time.
    pub first_cause: Option<String>,
    /// In an account, an incident in progress holds the account's totals at its start instead.
    pub cost: Cost,
    /// Unknown if an earlier release recorded it.
    pub trigger: Option<Trigger>,
    /// Completed calls that a fully enforced policy would have rejected.
    pub unenforced: u64,
}

/// What began an incident.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trigger {
    /// The code and the text of the breaker's reason.
    pub code: String,
    pub text: String,
    /// The most frequent kind of this host's failures until then.
    pub kind: Option<String>,
}

impl Trigger {
    fn new(reason: &Reason, kind: Option<&str>) -> Self {
        Self { code: reason.code().to_owned(), text: reason.to_string(), kind: kind.map(str::to_owned) }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Calls that failed, from the first failure to the end.
    pub failed: u64,
    pub refused: u64,
    /// Refused calls that would have failed, estimated, in millionths of a call.
    pub spared_ppm: u64,
}

/// The services whose incidents are wanted.
#[derive(Clone, Copy, Debug)]
pub enum IncidentsOf<'a> {
    All,
    Service(&'a ServiceName),
    ServiceAndInstances(&'a ServiceName),
}

/// The state from which the origin of an incident is determined.
#[derive(Clone, Copy, Debug)]
pub struct HostState<'a> {
    pub registry: &'a Registry,
    pub failures: &'a Failures,
    pub warnings: &'a Warnings,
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

    /// A service's current or last incident. Its cost is valid only once it has ended.
    pub fn latest(&self, service: &ServiceName) -> Option<&Incident> {
        self.accounts.get(service)?.incidents.back()
    }

    /// At most `limit` recent incidents, newest first.
    pub fn incidents(&self, of: IncidentsOf<'_>, failures: &Failures, limit: usize) -> Vec<(&ServiceName, Incident)> {
        let accounts: Vec<(&ServiceName, &Account)> = match of {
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
            found.extend(account.incidents.iter().map(|incident| (name, account, incident)));
        }
        let newest = |(_, _, incident): &(&ServiceName, &Account, &Incident)| std::cmp::Reverse(incident.at);
        if found.len() > limit {
            found.select_nth_unstable_by_key(limit, newest);
            found.truncate(limit);
        }
        found.sort_by_key(newest);
        let found = found.into_iter().map(|(service, account, incident)| {
            let cost = match incident.lasted {
                Some(_) => incident.cost,
                None => account.cost_since(incident.cost, failures.ever(service)),
            };
            (service, Incident { cost, ..incident.clone() })
        });
        found.collect()
    }

    /// Restores a service's incidents, oldest first. `ended` is its count of ended calls when they were saved.
    pub fn restore_incidents(
        &mut self,
        services: &Services,
        service: &ServiceName,
        ended: u64,
        incidents: impl Iterator<Item = Incident>,
    ) {
        for mut incident in incidents {
            let account = self.account(services, service);
            account.since = incident.lasted.is_none().then_some(incident.at);
            account.tripped = account.since;
            if incident.lasted.is_none() {
                // An estimate until the next probe. If no call was refused yet, assume that all would fail.
                let Cost { refused, spared_ppm, .. } = incident.cost;
                account.failed_ppm = spared_ppm.checked_div(refused).unwrap_or(1_000_000).min(1_000_000);
                account.before = Some((0, ended));
                // An ongoing incident continues from its cost so far.
                std::mem::swap(&mut account.refused, &mut incident.cost);
            }
            account.open(incident);
        }
    }

    /// Records how often a client tried a fallback and how often that gave an answer. `kind` is an index into
    /// [`FALLBACKS`](super::FALLBACKS).
    pub fn fell_back(&mut self, services: &Services, service: &ServiceName, kind: usize, tried: u64, answered: u64) {
        let counts = &mut self.account(services, service).outage_stats.fallbacks[kind];
        *counts = [counts[0].saturating_add(tried), counts[1].saturating_add(answered)];
    }

    fn account(&mut self, services: &Services, service: &ServiceName) -> &mut Account {
        services.prune(&mut self.accounts);
        self.accounts.entry(service.clone()).or_default()
    }

    /// Updates a service's account from a notice.
    pub fn record(
        &mut self,
        HostState { registry, failures, warnings, node }: HostState<'_>,
        now: MonoTime,
        service: &ServiceName,
        notice: &Notice,
    ) {
        let services = registry.services();
        let view = services.view(service.as_str());
        let kind = || Some(failures.of_outage(view?)?.kinds.first()?.0);
        let origin = |at, reason| Origin {
            trigger: Trigger::new(reason, kind()),
            first: failures.first(registry, at, node, service),
            first_cause: warnings.cause(at, service.as_str()).map(str::to_owned),
            failed_before: view.map_or(0, |view| failures.before_outage(view)),
        };
        let failed = failures.ever(service);
        match notice {
            Notice::Changed(change) => {
                let account = self.account(services, service);
                if change.to == StateKind::Open {
                    if account.tripped.is_none() {
                        account.before = view.map(|view| failures.before_opening(change.at, view));
                    }
                    account.begin(change.at, origin(change.at, &change.reason), failed);
                } else if matches!(change.reason, Reason::Overloaded(_)) {
                    // The time from the first failure is shown as the time to the trip, and there is none.
                    let origin = origin(change.at, &change.reason);
                    let failed_before = if origin.first.is_some() { origin.failed_before } else { failed };
                    account.begin(change.at, Origin { first: None, failed_before, ..origin }, failed);
                }
                account.changed(change, failed);
            }
            Notice::Cluster(ClusterNotice::Entered { judged, .. }) => {
                self.account(services, service).failed_ppm = share(judged.failed, judged.calls);
            }
            Notice::Exceeded(reason) => self.account(services, service).begin(now, origin(now, reason), failed),
            Notice::Cluster(_) | Notice::Share { .. } => {}
        }
    }

    /// Adds failed calls that began at `began` to the incident that ended while they were in flight, if any.
    pub fn record_stragglers(&mut self, services: &Services, service: &str, call: &Call, began: MonoTime, calls: u32) {
        for view in levels(service).filter_map(|path| services.view(path)) {
            let is_failure =
                matches!(Sample::judge(view.breaker.policy(), call), Classified::Counts(of) if of.is_failure());
            let incident = self.accounts.get_mut(&view.name).and_then(|account| account.ended_after(began));
            if let Some(incident) = incident.filter(|_| is_failure) {
                incident.cost.failed += u64::from(calls);
            }
        }
    }

    /// Records identical completed calls that a fully enforced policy would have rejected. Each took `took`.
    pub fn record_unenforced(
        &mut self,
        services: &Services,
        now: MonoTime,
        service: &str,
        call: &Call,
        took: Duration,
        calls: u32,
    ) {
        let Some(view) = services.view(service) else { return };
        let is_failure = match view.breaker.policy().classify(call) {
            Outcome::Cancelled | Outcome::Abandoned => return,
            Outcome::Success | Outcome::Ignored => false,
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled => true,
        };
        let stats = &mut self.account(services, &view.name).outage_stats;
        stats.unenforced += u64::from(calls);
        if is_failure {
            let took_us = u64::try_from(took.saturating_mul(calls).as_micros()).unwrap_or(u64::MAX);
            stats.unenforced_failed += u64::from(calls);
            stats.unenforced_failed_us = stats.unenforced_failed_us.saturating_add(took_us);
        }
        // A call can outlast its incident.
        let began = now.before(took.saturating_add(REPORT_DELAY_MAX));
        let is_its = |incident: &Incident| incident.lasted.is_none_or(|lasted| incident.at.after(lasted) >= began);
        let mut path = levels(service).filter_map(|path| services.view(path));
        let by = path.find(|view| self.latest(&view.name).is_some_and(is_its));
        if let Some(incident) = by.and_then(|by| self.accounts.get_mut(&by.name)?.incidents.back_mut()) {
            incident.unenforced += u64::from(calls);
        }
    }

    /// Records a call that a drill rejected. That is an operator's doing, spares nothing, and is no incident.
    pub fn record_drilled(&mut self, services: &Services, service: &str) {
        if let Some(view) = services.view(service) {
            self.account(services, &view.name).outage_stats.refused[RefusalCause::Operator as usize] += 1;
        }
    }

    /// Ends the incident of a metrics-only service once no condition holds. No transition announces that.
    pub fn review(&mut self, now: MonoTime, view: &Service, failures: &Failures) {
        if matches!(view.breaker.state(), State::MetricsOnly { is_notified: false, .. })
            && let Some(account) = self.accounts.get_mut(&view.name)
        {
            account.over(now, true, failures.ever(&view.name));
        }
    }

    /// Adds rejections to the estimate for the limit on overdue calls. Returns the newly spared failures, in millionths.
    pub fn record_limited(&mut self, services: &Services, now: MonoTime, service: &str, calls: u32) -> u64 {
        let Some(asked) = services.view(service) else { return 0 };
        let share =
            asked.backlogs.overdue_share().filter(|_| !services.is_interrupted(now, service)).unwrap_or_default();
        let account = self.account(services, &asked.name);
        let spared_ppm =
            account.limited.record(now, u64::from(share.ppm()) * u64::from(calls), asked.totals.ended.timed_out);
        account.outage_stats.prevented_ppm += spared_ppm;
        account.outage_stats.estimated += spared_ppm / 1_000_000;
        spared_ppm
    }

    /// Records refused calls and estimates how many failures that spared, in millionths of a call.
    pub fn record_refused(
        &mut self,
        services: &Services,
        failures: &Failures,
        now: MonoTime,
        service: &str,
        calls: u32,
    ) -> u64 {
        let path = || levels(service).filter_map(|path| services.view(path));
        let refuses = |view: &&Service| view.state() != StateKind::Closed && !view.never_refuses();
        let by = path().find(|view| view.state() == StateKind::ForcedOpen).or_else(|| path().find(refuses));
        let Some(asked) = services.view(service) else { return 0 };
        let Some(by) = by else {
            self.record_refused_while_closed(services, now, asked, calls.into());
            return 0;
        };
        let opening = services.opening_view(now, by.name.as_str());
        let state = by.state();
        let cause = RefusalCause::of(state, opening.as_ref());
        let failed = failures.ever(&by.name);
        let failed_ppm = match state {
            StateKind::Open | StateKind::HalfOpen => {
                let ended = by.totals.ended.all();
                self.accounts.get(&by.name).map_or(0, |by| by.failing(failed, ended))
            }
            _ => 0,
        };
        let calls = u64::from(calls);
        let probes_failed = opening.map_or(0, |opening| u64::from(opening.stay.probes.failures));
        let since = self.accounts.get(&by.name).and_then(|by| by.since);
        let account = self.account(services, &asked.name);
        let spared_ppm = account.unconfirmed.spared(failed_ppm * calls, failed + probes_failed, since);
        account.outage_stats.refused[cause as usize] += calls;
        let stats = &mut account.outage_stats;
        stats.prevented_ppm += spared_ppm;
        stats.estimated += if failed_ppm > 0 { calls } else { 0 };
        if let Some(mean) = failures.mean_duration(by) {
            let saved_us = u64::try_from(mean.as_micros() * u128::from(spared_ppm) / 1_000_000).unwrap_or(u64::MAX);
            stats.timed_prevented_ppm += spared_ppm;
            stats.prevented_us = stats.prevented_us.saturating_add(saved_us);
        }
        let account = self.account(services, &by.name);
        account.cause = Some(cause);
        if state == StateKind::ForcedOpen {
            // An override is an incident only on the hosts where it refuses calls.
            account.tripped = None;
            if account.since.is_none() {
                let reason = Reason::Operator(by.breaker.state().local_override().map(LocalOverride::operator));
                let trigger = Trigger::new(&reason, None);
                let origin = Origin { first: None, first_cause: None, trigger, failed_before: failed };
                account.begin(by.breaker.since(), origin, failed);
            }
        }
        account.refused.refused = account.refused.refused.saturating_add(calls);
        account.refused.spared_ppm = account.refused.spared_ppm.saturating_add(spared_ppm);
        spared_ppm
    }

    /// Records refusals that no current state explains. Either a client reports them just after their cause has ended,
    /// or they exceeded this host's limit on calls in flight.
    fn record_refused_while_closed(&mut self, services: &Services, now: MonoTime, asked: &Service, calls: u64) {
        let (mut cause, earliest) = (RefusalCause::Own, now.before(REPORT_DELAY_MAX));
        for view in levels(asked.name.as_str()).filter_map(|path| services.view(path)) {
            let Some(account) = self.accounts.get_mut(&view.name) else { continue };
            if account.ended.is_some_and(|ended| ended >= earliest) {
                cause = account.cause.unwrap_or(cause);
                if let Some(incident) = account.ended_after(earliest) {
                    incident.cost.refused = incident.cost.refused.saturating_add(calls);
                }
                break;
            }
        }
        self.account(services, &asked.name).outage_stats.refused[cause as usize] += calls;
    }
}

impl UnconfirmedSpared {
    /// Adds refused calls that were expected to fail (`ppm`) during the incident that began at `since`. Returns how
    /// much now counts as spared in addition.
    fn spared(&mut self, ppm: u64, signs: u64, since: Option<Moment>) -> u64 {
        if ppm == 0 || since != self.since {
            // The service recovered in between.
            self.ppm = 0;
        }
        let confirmed = if signs > self.signs { std::mem::take(&mut self.ppm) } else { 0 };
        (self.signs, self.since) = (signs, since);
        self.ppm += ppm / 2;
        confirmed + ppm - ppm / 2
    }
}

impl Account {
    /// The failure rate of the calls that ended since the outage began. That includes probes, and calls that were in
    /// flight at the trip.
    fn failing(&self, failed: u64, ended: u64) -> u64 {
        let since = self.before.map(|before| (failed.saturating_sub(before.0), ended.saturating_sub(before.1)));
        // A call to an instance counts as ended only there, but as failed here too.
        let since = since.filter(|(failed, ended)| *ended > 0 && failed <= ended);
        since.map_or(self.failed_ppm, |(failed, ended)| share(failed, ended))
    }

    /// Ends the current incident, if any, on recovery or an override. `failed` calls have failed so far, here and below.
    fn over(&mut self, now: MonoTime, recovered: bool, failed: u64) {
        self.tripped = None;
        let Some(since) = self.since.take() else { return };
        if let Some(mut opened) = self.incidents.pop_back() {
            opened.cost = self.cost_since(opened.cost, failed);
            (opened.lasted, opened.recovered) = (Some(since.age(now)), recovered);
            self.incidents.push_back(opened);
        }
        self.failed_before = failed;
    }

    /// The latest incident, if it has ended, and not before `time`.
    fn ended_after(&mut self, time: MonoTime) -> Option<&mut Incident> {
        self.incidents.back_mut().filter(|last| last.lasted.is_some_and(|lasted| last.at.after(lasted) >= time))
    }

    /// The cost of an incident so far, given the totals at its start.
    fn cost_since(&self, before: Cost, failed: u64) -> Cost {
        Cost {
            // `self.refused.failed` holds the failures from before a restart.
            failed: failed.saturating_sub(self.failed_before) + self.refused.failed,
            refused: self.refused.refused.saturating_sub(before.refused),
            spared_ppm: self.refused.spared_ppm.saturating_sub(before.spared_ppm),
        }
    }

    /// Starts an incident, unless one is in progress.
    fn begin(&mut self, now: MonoTime, Origin { first, first_cause, trigger, failed_before }: Origin, failed: u64) {
        if self.since.is_some() {
            return;
        }
        let at = Moment::before(now, Duration::ZERO);
        self.since = Some(at);
        // No failure belongs to two incidents. The count restarts if the service was evicted.
        self.failed_before = failed_before.max(self.failed_before).min(failed);
        let noticed = first.map(|first| (first.node, first.ago));
        self.refused.failed = 0;
        let (cost, trigger) = (self.refused, Some(trigger));
        self.open(Incident { at, noticed, lasted: None, recovered: false, first_cause, cost, trigger, unenforced: 0 });
    }

    fn open(&mut self, opened: Incident) {
        if self.incidents.len() == INCIDENTS_KEPT {
            self.incidents.pop_front();
        }
        self.incidents.push_back(opened);
    }

    fn changed(&mut self, change: &Transition, failed: u64) {
        if let Some(index) = STATES.iter().position(|state| *state == change.to) {
            self.outage_stats.entered[index] += 1;
        }
        self.cause = match change.to {
            StateKind::ForcedOpen => Some(RefusalCause::Operator),
            StateKind::Open => None,
            _ => self.cause,
        };
        if matches!(change.to, StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly) {
            self.ended = Some(change.at);
        }
        match change.to {
            StateKind::Open => {
                self.outage_stats.trips += u64::from(self.tripped.is_none());
                self.tripped.get_or_insert(Moment::before(change.at, Duration::ZERO));
                match &change.reason {
                    Reason::Rate { part, total, .. } => self.failed_ppm = share(*part, *total),
                    Reason::ConsecutiveFailures { .. } => self.failed_ppm = 1_000_000,
                    // The cluster's rate comes with its own notice, and a failed probe adds nothing.
                    _ => {}
                }
            }
            StateKind::HalfOpen | StateKind::Ramping => {}
            StateKind::Closed => {
                let by_itself = change.from != StateKind::MetricsOnly && !matches!(change.reason, Reason::Operator(_));
                if let Some(tripped) = self.tripped.filter(|_| by_itself && change.reason != Reason::Unused) {
                    self.outage_stats.recovered += 1;
                    self.outage_stats.recovering += tripped.age(change.at);
                }
                self.over(change.at, by_itself, failed);
            }
            // An override does not count as a recovery.
            StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => {
                self.over(change.at, false, failed);
            }
        }
    }
}

/// `part / of` in millionths.
fn share(part: u64, of: u64) -> u64 {
    (part.min(of) * 1_000_000).checked_div(of).unwrap_or_default()
}

/// Clients report the calls that the page refused within a tenth of a second. The rest allows for a busy host.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(1);

/// Most incidents kept for a service: 1 KB.
const INCIDENTS_KEPT: usize = 8;
