//! Counts the requests from outside and the calls to each service, with the time that their callers waited.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::core::calls::durations::Durations;

use super::World;
use super::facts::Facts;
use super::ledger::{Bin, bin_of};
use super::roster::PathId;
use crate::outcome::{CallerFigures, Latency, RequestFigures, ServiceFigures};
use crate::plan::Scenario;

pub(super) struct CallerLog {
    from: Duration,
    pools: Vec<String>,
    started: u64,
    /// The requests since `from`, including those that are still waiting.
    pub(super) arrived: u64,
    pending: BTreeMap<u64, Pending>,
    tallies: BTreeMap<(Entry, usize), Tally>,
    calls: BTreeMap<PathId, Durations>,
}

/// Where a request from outside arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Entry {
    /// At the application with this index.
    Users(usize),
    Callers(PathId),
}

/// How long the caller of a request waits.
#[derive(Clone, Copy)]
pub(super) struct Patience {
    /// The time in which a healthy system responds.
    pub(super) usual: Duration,
    /// The time after which a user leaves, although the request continues.
    pub(super) limit: Duration,
}

#[derive(Clone, Copy)]
struct Pending {
    entry: Entry,
    host: usize,
    came: Duration,
    patience: Patience,
}

#[derive(Clone, Default)]
struct Tally {
    requests: u64,
    lost: u64,
    waits: Durations,
}

/// A request in progress. It is lost if it is dropped without a response, as when its host crashes.
pub(super) struct OpenRequest {
    world: World,
    number: u64,
    is_served: bool,
}

impl World {
    pub(super) fn open_request(&self, entry: Entry, host: usize, patience: Patience) -> OpenRequest {
        let came = self.now();
        let log = &mut self.lock().caller_log;
        log.started += 1;
        if came >= log.from {
            log.arrived += 1;
            log.pending.insert(log.started, Pending { entry, host, came, patience });
        }
        OpenRequest { world: self.clone(), number: log.started, is_served: false }
    }
}

impl OpenRequest {
    pub(super) fn end(mut self, is_served: bool) {
        self.is_served = is_served;
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let at = self.world.now();
        let log = &mut self.world.lock().caller_log;
        if let Some(request) = log.pending.remove(&self.number) {
            log.count(at, request, self.is_served);
        }
    }
}

impl CallerLog {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let pools = scenario.topology.pools.iter().map(|pool| pool.name.clone()).collect();
        let (pending, tallies, calls) = Default::default();
        Self { from: scenario.measured_from, pools, started: 0, arrived: 0, pending, tallies, calls }
    }

    /// Records a call that was sent, and has succeeded or failed.
    pub(super) fn call_ended(&mut self, at: Duration, service: PathId, took: Duration) {
        if at >= self.from {
            self.calls.entry(service).or_default().note(took, 1);
        }
    }

    fn count(&mut self, at: Duration, Pending { entry, host, came, patience }: Pending, is_served: bool) {
        let (tally, waited) = (self.tallies.entry((entry, host)).or_default(), at.saturating_sub(came));
        tally.requests += 1;
        tally.lost += u64::from(!is_served || waited > patience.limit);
        tally.waits.note(waited.min(patience.limit), 1);
    }

    /// Returns the figures at the end of a run. A request that is still waiting is lost if it is overdue, and is left out
    /// otherwise.
    pub(super) fn finish(&mut self, facts: &Facts, at: Duration) -> CallerFigures {
        for request in std::mem::take(&mut self.pending).into_values() {
            let Patience { usual, limit } = request.patience;
            if at.saturating_sub(request.came) >= (usual * OVERDUE_FACTOR).max(OVERDUE_MIN).min(limit) {
                self.count(at, request, false);
            }
        }
        let roster = &facts.roster;
        let entry_name = |entry| match entry {
            Entry::Users(index) => format!("users of {}", roster.applications[index].name),
            Entry::Callers(service) => format!("callers of {}", roster.name(service)),
        };
        let several = |groups: Vec<RequestFigures>| if groups.len() > 1 { groups } else { Vec::new() };
        CallerFigures {
            from_s: self.from.as_secs_f64(),
            total: self.grouped(|_, _| Some("all".to_owned())).pop().unwrap_or_default(),
            entries: self.grouped(|entry, _| Some(entry_name(entry))),
            pools: several(self.grouped(|_, host| self.pools.get(roster.pool(host)?).cloned())),
            zones: several(self.grouped(|_, host| roster.zone(host).map(str::to_owned))),
            services: roster.services().map(|(service, _)| self.service(facts, service)).collect(),
        }
    }

    fn grouped(&self, name_of: impl Fn(Entry, usize) -> Option<String>) -> Vec<RequestFigures> {
        let mut groups: BTreeMap<String, Tally> = BTreeMap::new();
        for ((entry, host), tally) in &self.tallies {
            let Some(name) = name_of(*entry, *host) else { continue };
            let sum = groups.entry(name).or_default();
            sum.requests += tally.requests;
            sum.lost += tally.lost;
            sum.waits.merge(&tally.waits);
        }
        let figures =
            |(name, Tally { requests, lost, waits })| RequestFigures { name, requests, lost, latency: latency(&waits) };
        groups.into_iter().map(figures).collect()
    }

    fn service(&self, facts: &Facts, service: PathId) -> ServiceFigures {
        let bins = facts.ledger.bins(service).iter().skip(bin_of(self.from));
        let sum = |count: fn(&Bin) -> u32| bins.clone().map(|bin| u64::from(count(bin))).sum();
        ServiceFigures {
            service: facts.roster.name(service).to_owned(),
            succeeded: sum(|bin| bin.good),
            failed: sum(|bin| bin.failed),
            rejected: sum(|bin| bin.rejected),
            latency: self.calls.get(&service).map(latency).unwrap_or_default(),
        }
    }
}

/// Returns the metrics of all requests.
pub(super) fn metrics(total: &RequestFigures) -> [(String, Option<f64>); 3] {
    [
        ("lost_requests", (total.requests > 0).then_some(total.lost as f64)),
        ("latency_p50_ms", total.latency.p50_ms),
        ("latency_p99_ms", total.latency.p99_ms),
    ]
    .map(|(name, value)| (name.to_owned(), value))
}

/// Rounds to two digits, which is the histogram's precision.
fn latency(waits: &Durations) -> Latency {
    let millis = |per_mille| {
        let micros = waits.quantile(per_mille)?.as_micros();
        let unit = 10_u128.pow(micros.checked_ilog10().unwrap_or(0).saturating_sub(1));
        Some(((micros + unit / 2) / unit * unit) as f64 / 1e3)
    };
    Latency { p50_ms: millis(500), p99_ms: millis(990) }
}

/// A request is overdue after this multiple of its usual time, but not before the minimum.
const OVERDUE_FACTOR: u32 = 6;
const OVERDUE_MIN: Duration = Duration::from_secs(2);
