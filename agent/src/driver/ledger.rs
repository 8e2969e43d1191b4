//! What became of services that were in trouble: how often they entered a state, on whose evidence their calls were refused, how
//! long they took to come back, and how many failed calls that spared.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use breaker_client::wire::{Cost, Evidence, FallbackKind, FirstFailure, Incident, IncidentReport};

use super::engine::Engine;
use super::evidence;
use super::failures::{Failures, levels};
use super::words::millis;
use crate::core::breaker::notice::{ClusterNotice, Notice, Transition};
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::reason::Reason;
use crate::core::services::Service;
use crate::core::time::{Moment, MonoTime};
use crate::core::warnings::Warnings;
use crate::history::incidents::INCIDENTS_MAX;
use crate::history::measures::{STATES, Troubles};

/// The accounts of all services that have one.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    accounts: BTreeMap<ServiceName, Account>,
}

#[derive(Debug, Default)]
struct Account {
    troubles: Troubles,
    /// Since when its calls do not all go, if it is to come back by itself.
    since: Option<Moment>,
    /// The share of its calls that failed when it was opened, as far as that was judged.
    failed_ppm: u64,
    /// How many of this host's calls had failed, and how many had ended, before that began in this life.
    before: Option<(u64, u64)>,
    /// When it was opened, the last time at the end.
    incidents: VecDeque<IncidentRecord>,
    /// What it has refused, of calls to itself and to all below it.
    refused: Cost,
    unsure: Unsure,
}

/// Calls that were refused since the last sign that the service fails. It may be back since then, and nobody knows for how long: half
/// of them count as spared, and the other half once there is another sign.
#[derive(Clone, Copy, Debug, Default)]
struct Unsure {
    /// The half that does not count yet, in millionths of a call.
    ppm: u64,
    /// Failed calls and probes that were known of when the last one was refused.
    signs: u64,
    /// Since when the service was away then.
    since: Option<Moment>,
}

/// A time in which calls were refused.
#[derive(Debug)]
struct IncidentRecord {
    at: Moment,
    /// Where its first call failed, and how long before.
    noticed: Option<(String, Duration)>,
    lasted: Option<Duration>,
    /// Whether it came back by itself.
    recovered: bool,
    /// Another service that was slow then, and that it waited for.
    first_cause: Option<String>,
    /// What it has cost; while it is not over, what had been refused before.
    cost: Cost,
}

impl Ledger {
    /// What a service has been through, if anything.
    pub(super) fn troubles_of(&self, service: &ServiceName) -> Option<Troubles> {
        self.accounts.get(service).map(|account| account.troubles)
    }

    /// Goes on from what it had been through.
    pub(super) fn restore(&mut self, service: &ServiceName, troubles: Troubles) {
        self.account(service).troubles = troubles;
    }

    /// The last times a service, or any, was opened, the newest first.
    pub(super) fn incidents(
        &self,
        now: MonoTime,
        service: Option<&ServiceName>,
        failures: &Failures,
    ) -> Vec<IncidentReport> {
        let accounts: Vec<(&ServiceName, &Account)> = match service {
            Some(service) => self.accounts.get(service).map(|account| (service, account)).into_iter().collect(),
            None => self.accounts.iter().collect(),
        };
        let mut opened = Vec::new();
        for (name, account) in accounts {
            opened.extend(account.incidents.iter().map(|opened| (name, account, opened)));
        }
        let newest = |(_, _, opened): &(&ServiceName, &Account, &IncidentRecord)| std::cmp::Reverse(opened.at);
        if opened.len() > INCIDENTS_MAX {
            opened.select_nth_unstable_by_key(INCIDENTS_MAX, newest);
            opened.truncate(INCIDENTS_MAX);
        }
        opened.sort_by_key(newest);
        let report = |(service, account, opened): (&ServiceName, &Account, &IncidentRecord)| IncidentReport {
            incident: Incident {
                service: service.to_string(),
                ago_ms: millis(opened.at.age(now)),
                noticed_by: opened.noticed.as_ref().map(|(node, _)| node.clone()),
                noticed_ms: opened.noticed.as_ref().map(|(_, before)| millis(*before)),
                lasted_ms: opened.lasted.map(millis),
                recovered: opened.recovered,
                hosts: 1,
            },
            first_cause: opened.first_cause.clone(),
            cost: match opened.lasted {
                Some(_) => opened.cost,
                None => account.cost_since(opened.cost, failures.in_trouble(service)),
            },
        };
        opened.into_iter().map(report).collect()
    }

    /// Goes on from when a service was opened, in a life that ended so long ago and in which so many of its calls had ended.
    pub(super) fn restore_incidents(
        &mut self,
        service: &ServiceName,
        ended: u64,
        incidents: Vec<IncidentReport>,
        away: Duration,
    ) {
        for IncidentReport { incident, first_cause, cost } in incidents.into_iter().rev() {
            let at = Moment::before(MonoTime::START, away + Duration::from_millis(incident.ago_ms));
            let noticed = incident.noticed_by.zip(incident.noticed_ms.map(Duration::from_millis));
            let lasted = incident.lasted_ms.map(Duration::from_millis);
            let account = self.account(service);
            account.since = lasted.is_none().then_some(at);
            if lasted.is_none() {
                // Until a probe of this life tells more. Where none was refused yet, nothing says that some go well.
                account.failed_ppm = cost.spared_ppm.checked_div(cost.refused).unwrap_or(1_000_000).min(1_000_000);
                account.before = Some((0, ended));
            }
            // One that is not over goes on from what it has cost until now.
            let cost = if lasted.is_none() { std::mem::replace(&mut account.refused, cost) } else { cost };
            account.open(IncidentRecord { at, noticed, lasted, recovered: incident.recovered, first_cause, cost });
        }
    }

    /// A client has tried a fallback so often, and had so many answers.
    pub(super) fn fell_back(&mut self, service: &ServiceName, kind: FallbackKind, tried: u64, answered: u64) {
        let counts = &mut self.account(service).troubles.fallbacks[kind as usize];
        *counts = [counts[0].saturating_add(tried), counts[1].saturating_add(answered)];
    }

    fn account(&mut self, service: &ServiceName) -> &mut Account {
        self.accounts.entry(service.clone()).or_default()
    }

    /// Takes down what has happened to a service.
    pub(super) fn record(
        &mut self,
        engine: &Engine,
        failures: &Failures,
        warnings: &Warnings,
        service: &ServiceName,
        notice: &Notice,
    ) {
        let (first, first_cause) = match notice {
            Notice::Changed(change) if change.to == StateKind::Open => {
                let first_cause = warnings.cause(change.at, service.as_str()).map(str::to_owned);
                (failures.first(engine, change.at, service), first_cause)
            }
            _ => (None, None),
        };
        engine.prune(&mut self.accounts);
        match notice {
            Notice::Changed(change) => {
                let account = self.account(service);
                if change.to == StateKind::Open && account.since.is_none() {
                    let ended = engine.services().view(service.as_str()).map_or(0, |view| view.totals.ended.all());
                    account.before = Some(failures.before_opening(change.at, service, ended));
                }
                account.changed(change, first, first_cause, failures.in_trouble(service));
            }
            Notice::Cluster(ClusterNotice::Entered { judged, .. }) => {
                self.account(service).failed_ppm = share(judged.failed, judged.calls);
            }
            Notice::Cluster(_) | Notice::Share { .. } | Notice::Exceeded(_) => {}
        }
    }

    /// Takes down calls to a service that were refused.
    pub(super) fn record_refused(
        &mut self,
        engine: &Engine,
        failures: &Failures,
        now: MonoTime,
        service: &str,
        calls: u32,
    ) {
        let refuses = |view: &&Service| !matches!(view.state(), StateKind::Closed | StateKind::Disabled);
        let by = levels(service).filter_map(|path| engine.services().view(path)).find(refuses);
        let (Some(asked), Some(by)) = (engine.services().view(service), by) else { return };
        let place = engine.services().opening_view(now, by.name.as_str());
        let state = by.state();
        let cause = match evidence::whose(state, place.as_ref()) {
            Evidence::Own => 0,
            Evidence::Cluster => 1,
            Evidence::Hearsay => 2,
            Evidence::Operator => 3,
        };
        let failed = failures.ever(&by.name);
        let failed_ppm = match state {
            StateKind::Open | StateKind::HalfOpen => {
                let ended = by.totals.ended.all();
                self.accounts.get(&by.name).map_or(0, |by| by.failing(failed, ended))
            }
            _ => 0,
        };
        let calls = u64::from(calls);
        let probes_failed = place.map_or(0, |place| u64::from(place.stay.probes.failures));
        let since = self.accounts.get(&by.name).and_then(|by| by.since);
        let account = self.account(&asked.name);
        let spared_ppm = account.unsure.spared(failed_ppm * calls, failed + probes_failed, since);
        account.troubles.refused[cause] += calls;
        account.troubles.prevented_ppm += spared_ppm;
        engine.counters.failures_spared_ppm.add(spared_ppm);
        let account = self.account(&by.name);
        account.refused = account.refused.and(Cost { failed: 0, refused: calls, spared_ppm });
    }
}

impl Unsure {
    /// What more is spared, now that so many more calls are refused that would fail, of a service that has been away since then.
    fn spared(&mut self, ppm: u64, signs: u64, since: Option<Moment>) -> u64 {
        if ppm == 0 || since != self.since {
            // It was back meanwhile.
            self.ppm = 0;
        }
        let confirmed = if signs > self.signs { std::mem::take(&mut self.ppm) } else { 0 };
        (self.signs, self.since) = (signs, since);
        self.ppm += ppm / 2;
        confirmed + ppm - ppm / 2
    }
}

impl Account {
    /// The share of the calls that fail now: of those that ended since the trouble began. Calls that were under way when the service
    /// was opened are among them, and probes.
    fn failing(&self, failed: u64, ended: u64) -> u64 {
        let since = self.before.map(|before| (failed.saturating_sub(before.0), ended.saturating_sub(before.1)));
        // Calls to instances end there, and fail here too.
        let since = since.filter(|(failed, ended)| *ended > 0 && failed <= ended);
        since.map_or(self.failed_ppm, |(failed, ended)| share(failed, ended))
    }

    /// All calls go again, or an operator has stepped in; how long that took, if they did not.
    fn over(&mut self, now: MonoTime, recovered: bool, failed: u64) -> Option<Duration> {
        let lasted = self.since.take()?.age(now);
        if let Some(mut opened) = self.incidents.pop_back() {
            opened.cost = self.cost_since(opened.cost, failed);
            (opened.lasted, opened.recovered) = (Some(lasted), recovered);
            self.incidents.push_back(opened);
        }
        Some(lasted)
    }

    /// What an incident has cost until now in which so many calls have failed, and before which so much had been refused.
    fn cost_since(&self, before: Cost, failed: u64) -> Cost {
        Cost {
            // Those of the life before.
            failed: failed + self.refused.failed,
            refused: self.refused.refused.saturating_sub(before.refused),
            spared_ppm: self.refused.spared_ppm.saturating_sub(before.spared_ppm),
        }
    }

    fn open(&mut self, opened: IncidentRecord) {
        if self.incidents.len() == INCIDENTS_KEPT {
            self.incidents.pop_front();
        }
        self.incidents.push_back(opened);
    }

    fn changed(&mut self, change: &Transition, first: Option<FirstFailure>, first_cause: Option<String>, failed: u64) {
        if let Some(place) = STATES.iter().position(|state| *state == change.to) {
            self.troubles.entered[place] += 1;
        }
        match change.to {
            StateKind::Open => {
                if self.since.is_none() {
                    let at = Moment::before(change.at, Duration::ZERO);
                    self.since = Some(at);
                    self.troubles.trips += 1;
                    let noticed = first.map(|first| (first.node, Duration::from_millis(first.ago_ms)));
                    self.refused.failed = 0;
                    let cost = self.refused;
                    self.open(IncidentRecord { at, noticed, lasted: None, recovered: false, first_cause, cost });
                }
                match &change.reason {
                    Reason::Rate { part, total, .. } => self.failed_ppm = share(*part, *total),
                    Reason::ConsecutiveFailures { .. } => self.failed_ppm = 1_000_000,
                    // The cluster has told what it judged; a probe that failed says nothing new.
                    _ => {}
                }
            }
            StateKind::HalfOpen | StateKind::Ramping => {}
            StateKind::Closed => {
                let by_itself = !matches!(change.reason, Reason::Operator(_));
                if let Some(lasted) = self.over(change.at, by_itself, failed)
                    && by_itself
                {
                    self.troubles.recovered += 1;
                    self.troubles.recovering += lasted;
                }
            }
            // An operator's word is no recovery.
            StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => {
                self.over(change.at, false, failed);
            }
        }
    }
}

/// A part of calls in millionths.
fn share(part: u64, of: u64) -> u64 {
    (part.min(of) * 1_000_000).checked_div(of).unwrap_or_default()
}

/// Most openings kept for a service: 1 KB.
const INCIDENTS_KEPT: usize = 8;
