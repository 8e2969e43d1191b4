//! The incidents of each service and their cost: how long calls were refused, how many, and how many failures that spared.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::first_failure::{Failures, FirstFailure};
use super::stats::{OutageStats, RefusalCause, STATES};
use crate::core::breaker::notice::{ClusterNotice, Notice, Transition};
use crate::core::breaker::state::{State, StateKind};
use crate::core::name::{ServiceName, levels};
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
    outage_stats: OutageStats,
    /// The start of the current incident, if there is one.
    since: Option<Moment>,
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

/// A period in which calls were refused, or would have been outside shadow mode.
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
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Calls that failed, from the first failure to the end.
    pub failed: u64,
    pub refused: u64,
    /// Refused calls that would have failed, estimated, in millionths of a call.
    pub spared_ppm: u64,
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

    /// At most `limit` recent incidents of one service or of all, newest first.
    pub fn incidents(
        &self,
        service: Option<&ServiceName>,
        failures: &Failures,
        limit: usize,
    ) -> Vec<(&ServiceName, Incident)> {
        let accounts: Vec<(&ServiceName, &Account)> = match service {
            Some(service) => self.accounts.get_key_value(service).into_iter().collect(),
            None => self.accounts.iter().collect(),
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
                None => account.cost_since(incident.cost, failures.in_outage(service)),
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
        let origin =
            |at| (failures.first(registry, at, node, service), warnings.cause(at, service.as_str()).map(str::to_owned));
        match notice {
            Notice::Changed(change) => {
                let (first, first_cause) = if change.to == StateKind::Open { origin(change.at) } else { (None, None) };
                let account = self.account(services, service);
                if change.to == StateKind::Open && account.since.is_none() {
                    let ended = services.view(service.as_str()).map_or(0, |view| view.totals.ended.all());
                    account.before = Some(failures.before_opening(change.at, service, ended));
                }
                account.changed(change, first, first_cause, failures.in_outage(service));
            }
            Notice::Cluster(ClusterNotice::Entered { judged, .. }) => {
                self.account(services, service).failed_ppm = share(judged.failed, judged.calls);
            }
            Notice::Exceeded(_) => {
                let (first, first_cause) = origin(now);
                self.account(services, service).begin(now, first, first_cause);
            }
            Notice::Cluster(_) | Notice::Share { .. } => {}
        }
    }

    /// Ends the incident of a metrics-only service once no condition holds. No transition announces that.
    pub fn review(&mut self, now: MonoTime, view: &Service, failures: &Failures) {
        if matches!(view.breaker.state(), State::MetricsOnly { is_notified: false, .. })
            && let Some(account) = self.accounts.get_mut(&view.name)
        {
            account.over(now, true, failures.in_outage(&view.name));
        }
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
        let refuses = |view: &&Service| !matches!(view.state(), StateKind::Closed | StateKind::Disabled);
        let by = levels(service).filter_map(|path| services.view(path)).find(refuses);
        let (Some(asked), Some(by)) = (services.view(service), by) else { return 0 };
        let opening = services.opening_view(now, by.name.as_str());
        let state = by.state();
        let cause = RefusalCause::of(state, opening.as_ref()) as usize;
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
        account.outage_stats.refused[cause] += calls;
        account.outage_stats.prevented_ppm += spared_ppm;
        let account = self.account(services, &by.name);
        account.refused.refused = account.refused.refused.saturating_add(calls);
        account.refused.spared_ppm = account.refused.spared_ppm.saturating_add(spared_ppm);
        spared_ppm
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

    /// Ends the current incident, if any, on recovery or an override. Returns its duration.
    fn over(&mut self, now: MonoTime, recovered: bool, failed: u64) -> Option<Duration> {
        let lasted = self.since.take()?.age(now);
        if let Some(mut opened) = self.incidents.pop_back() {
            opened.cost = self.cost_since(opened.cost, failed);
            (opened.lasted, opened.recovered) = (Some(lasted), recovered);
            self.incidents.push_back(opened);
        }
        Some(lasted)
    }

    /// The cost of an incident so far, given the totals at its start and the calls that failed in it.
    fn cost_since(&self, before: Cost, failed: u64) -> Cost {
        Cost {
            // `self.refused.failed` holds the failures from before a restart.
            failed: failed + self.refused.failed,
            refused: self.refused.refused.saturating_sub(before.refused),
            spared_ppm: self.refused.spared_ppm.saturating_sub(before.spared_ppm),
        }
    }

    /// Starts an incident, unless one is in progress.
    fn begin(&mut self, now: MonoTime, first: Option<FirstFailure>, first_cause: Option<String>) {
        if self.since.is_some() {
            return;
        }
        let at = Moment::before(now, Duration::ZERO);
        self.since = Some(at);
        let noticed = first.map(|first| (first.node, first.ago));
        self.refused.failed = 0;
        self.open(Incident { at, noticed, lasted: None, recovered: false, first_cause, cost: self.refused });
    }

    fn open(&mut self, opened: Incident) {
        if self.incidents.len() == INCIDENTS_KEPT {
            self.incidents.pop_front();
        }
        self.incidents.push_back(opened);
    }

    fn changed(&mut self, change: &Transition, first: Option<FirstFailure>, first_cause: Option<String>, failed: u64) {
        if let Some(index) = STATES.iter().position(|state| *state == change.to) {
            self.outage_stats.entered[index] += 1;
        }
        match change.to {
            StateKind::Open => {
                self.outage_stats.trips += u64::from(self.since.is_none());
                self.begin(change.at, first, first_cause);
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
                if let Some(lasted) = self.over(change.at, by_itself, failed)
                    && by_itself
                {
                    self.outage_stats.recovered += 1;
                    self.outage_stats.recovering += lasted;
                }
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

/// Most incidents kept for a service: 1 KB.
const INCIDENTS_KEPT: usize = 8;
