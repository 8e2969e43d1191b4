//! The world's state and its updates: agent notices, calls at services, faults and the end of each bin.
//!
//! The facts are updated first, so that invariants and metrics see the new state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use breaker_agent::core::breaker::notice::Notice;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::describe::Names;
use crate::fabric::host_name;
use crate::plan::{Down, FaultKind, Run};
use crate::series::BIN;
use crate::trace::Recorder;
use crate::world::invariants::Judge;

use super::agents::AgentStates;
use super::balancer::Balancer;
use super::caller_log::CallerLog;
use super::facts::{Facts, WorldEvent};
use super::ledger::Ledger;
use super::metrics::MetricsCollector;
use super::odds::{Odds, OddsCache};
use super::oracle::{CurrentCapacity, Oracle};
use super::overrides::OverrideRegister;
use super::permits::Permits;
use super::plots::HostStates;
use super::rejections::SpareCapacity;
use super::roster::{PathId, Roster};
use super::service::{Answer, Call, Note, Quota, ServiceQueue};
use super::timeline::Timeline;
use super::trips::Trips;
use super::truth::{Truth, Window};
use super::views::ViewLog;
use super::{Clock, trace_events};

/// Everything the world keeps.
pub(super) struct State {
    pub(super) facts: Facts,
    pub(super) queues: BTreeMap<PathId, ServiceQueue>,
    /// The balancers of the services that applications handle.
    pub(super) balancers: BTreeMap<PathId, Balancer>,
    pub(super) oracle: Oracle,
    odds: OddsCache,
    pub(super) spare: SpareCapacity,
    pub(super) timeline: Timeline,
    pub(super) caller_log: CallerLog,
    /// Calls of each host that failed because it was sick.
    pub(super) host_failures: BTreeMap<usize, u64>,
    /// Successes that were reported as failures.
    pub(super) lies: BTreeMap<(usize, PathId), u64>,
    /// The quotas of single hosts, by fault and host.
    pub(super) quotas: BTreeMap<(usize, usize), Quota>,
    /// Each fault's hit count when it began.
    pub(super) struck_before: BTreeMap<usize, u64>,
    pub(super) bit: Vec<u64>,
    pub(super) judge: Judge,
    pub(super) watch: MetricsCollector,
    pub(super) plots: HostStates,
    pub(super) trips: Trips,
    pub(super) views: ViewLog,
    pub(super) recorder: Recorder,
    pub(super) clock: Clock,
    pub(super) swept: usize,
}

impl State {
    pub(super) fn new(run: &Run, recorder: &Recorder) -> Self {
        let mut rng = StdRng::seed_from_u64(run.seed ^ WORLD_STREAM);
        let roster = Roster::of(run);
        let hosts = roster.hosts();
        let queue = if roster.has_fixed_requests { ServiceQueue::for_fixed_requests } else { ServiceQueue::new };
        // A chosen call may go to another instance than its twin, and must meet the same random errors there.
        let mut shared_seeds = BTreeMap::new();
        let mut seed_of = |path: PathId| {
            let own: u64 = rng.random();
            let chosen_from = roster.chosen_from(path).filter(|_| roster.has_fixed_requests);
            chosen_from.map_or(own, |service| *shared_seeds.entry(service).or_insert(own))
        };
        Self {
            queues: roster.services().map(|(path, service)| (path, queue(service, seed_of(path)))).collect(),
            balancers: roster
                .services()
                .filter_map(|(path, _)| roster.application(path).map(|_| (path, Balancer::default())))
                .collect(),
            oracle: Oracle::default(),
            odds: OddsCache::default(),
            spare: SpareCapacity::default(),
            timeline: Timeline::new(&run.scenario.faults, Names::of(&run.scenario)),
            caller_log: CallerLog::new(&run.scenario),
            host_failures: BTreeMap::new(),
            lies: BTreeMap::new(),
            quotas: BTreeMap::new(),
            struck_before: BTreeMap::new(),
            bit: vec![0; run.scenario.faults.len()],
            judge: Judge::new(),
            watch: MetricsCollector::new(&run.scenario.faults, &roster),
            plots: HostStates::new(&roster),
            trips: Trips::default(),
            views: ViewLog::default(),
            recorder: recorder.clone(),
            clock: Arc::new(|| Duration::ZERO),
            swept: 0,
            facts: Facts {
                truth: Truth::new(hosts, &run.scenario.faults),
                permits: Permits::of(run, &roster),
                roster,
                agents: AgentStates::default(),
                ledger: Ledger::default(),
                overrides: OverrideRegister::of(&run.scenario),
            },
        }
    }

    /// Passes an event to the metrics and invariants.
    pub(super) fn happened(&mut self, at: Duration, what: &WorldEvent<'_>) {
        self.watch.see(&self.facts, at, what);
        self.judge.see(&self.facts, at, what);
        self.plots.see(&self.facts, at, what);
        self.trips.see(at, what);
        self.timeline.see(&self.facts, at, what);
    }

    /// Returns what would become of a host's call to a service.
    pub(super) fn odds(&mut self, at: Duration, host: usize, service: PathId) -> Odds {
        self.odds.get(&self.facts, at, (host, service), &self.queues)
    }

    pub(super) fn capacity(&self, at: Duration, service: PathId) -> CurrentCapacity {
        let allowed = |queue: &ServiceQueue| queue.capacity().min(queue.condition().rate_limit.unwrap_or(f64::MAX));
        CurrentCapacity { at, capacity: self.queues.get(&service).map_or(0.0, allowed) }
    }

    pub(super) fn noticed(&mut self, at: Duration, host: usize, name: &str, notice: &Notice) {
        trace_events::notice(&self.recorder, at, &host_name(host), name, notice);
        let Some(path) = self.facts.roster.find(name) else { return };
        let before = self.facts.agents.of(host, path);
        self.facts.agents.notice(at, host, path, notice);
        self.happened(at, &WorldEvent::Notice { host, path, notice, before: &before });
    }

    /// The answers that are due, and when to look again.
    pub(super) fn answers(&mut self, now: Duration, service: PathId) -> (Vec<Answer>, Option<Duration>) {
        let Some(queue) = self.queues.get_mut(&service) else { return (Vec::new(), None) };
        let notes = queue.advance(now);
        let (answers, next) = (queue.due(now), queue.next());
        self.enter(now, service, &notes);
        (answers, next)
    }

    pub(super) fn arrived(&mut self, service: PathId, call: Call) {
        self.facts.ledger.bin(service, call.at).offered += 1;
        let room = self.facts.roster.service(service).map_or(0, |service| service.queue);
        self.spare.arrived(service, self.capacity(call.at, service), room);
        let Some(queue) = self.queues.get_mut(&service) else { return };
        let notes = queue.arrive(call);
        self.enter(call.at, service, &notes);
    }

    /// Records a queue's events in the ledger.
    pub(super) fn enter(&mut self, at: Duration, service: PathId, notes: &[Note]) {
        let long = self.facts.roster.timeout(service).mul_f64(STRAINED);
        for note in notes {
            if let Note::Waited { came, wait } = note {
                let delay = &mut self.facts.ledger.bin(service, *came).delay;
                *delay = (*delay).max(*wait);
            }
            match note {
                Note::Waited { wait, .. } if *wait < long => {}
                Note::Waited { .. } | Note::Full => self.facts.truth.strain(at, service),
            }
        }
    }

    /// Applies the active faults to each service.
    pub(super) fn condition(&mut self, at: Duration) {
        self.odds = OddsCache::default();
        let mut said = Vec::new();
        for (path, queue) in &mut self.queues {
            let name = self.facts.roster.name(*path);
            let condition =
                self.facts.truth.in_force(Window::moment(at)).fold(queue.usual_condition(), |mut condition, what| {
                    match what {
                        FaultKind::ServiceDown { service, mode } if service == name => condition.down = Some(*mode),
                        FaultKind::ServiceErrors { service, rate, mode } if service == name => {
                            let share = if *mode == Down::Hang { &mut condition.hangs } else { &mut condition.errors };
                            *share = 1.0 - (1.0 - *share) * (1.0 - rate);
                        }
                        FaultKind::NotFound { service } if service == name => condition.finds_nothing = true,
                        FaultKind::RateLimit { service, to, retry_after } if service == name => {
                            condition.rate_limit = Some(condition.rate_limit.map_or(*to, |other| other.min(*to)));
                            condition.retry_after = condition.retry_after.max(*retry_after);
                        }
                        FaultKind::ServiceSlow { service, by } if service == name => condition.slow += *by,
                        FaultKind::Capacity { service, to } if service == name => condition.capacity *= to,
                        _ => {}
                    }
                    condition
                });
            said.push((*path, queue.set(at, condition)));
        }
        for (path, notes) in said {
            self.enter(at, path, &notes);
        }
    }

    /// Returns how often a fault's effect has occurred so far.
    pub(super) fn struck(&self, index: usize) -> u64 {
        let queue = |service: &String| self.facts.roster.find(service).and_then(|path| self.queues.get(&path));
        let bites = |service| queue(service).map(|queue| queue.bites).unwrap_or_default();
        let Some((fault, ..)) = self.facts.truth.faults().nth(index) else { return 0 };
        match &fault.what {
            FaultKind::ServiceDown { service, .. } => bites(service).down,
            FaultKind::ServiceErrors { service, .. } => bites(service).errors,
            FaultKind::NotFound { service } => bites(service).not_found,
            FaultKind::RateLimit { service, .. } => bites(service).throttled,
            FaultKind::ServiceSlow { service, .. } => bites(service).slow,
            FaultKind::Capacity { service, .. } => bites(service).capacity,
            FaultKind::SickHost { hosts, .. } => hosts.iter().filter_map(|host| self.host_failures.get(host)).sum(),
            FaultKind::Liar { hosts, service } => {
                let service = self.facts.roster.find(service);
                let lies = |host: &usize| self.lies.get(&(*host, service?)).copied();
                hosts.iter().filter_map(lies).sum()
            }
            _ => 0,
        }
    }

    pub(super) fn count_bites(&mut self, index: usize) {
        let Some(before) = self.struck_before.remove(&index) else { return };
        let struck = self.struck(index).saturating_sub(before);
        if let Some(bit) = self.bit.get_mut(index) {
            *bit += struck;
        }
    }

    /// Counts the start of a change in demand as its hit. The scenario has been checked for requests to change.
    pub(super) fn count_demand_change(&mut self, index: usize) {
        if self
            .facts
            .truth
            .faults()
            .nth(index)
            .is_some_and(|(fault, ..)| matches!(fault.what, FaultKind::Demand { .. }))
        {
            self.bit[index] += 1;
        }
    }

    /// Counts a host's start as a hit of the faults that delay it or skew its clock.
    pub(super) fn count_start(&mut self, host: usize) {
        for ((fault, ..), bit) in self.facts.truth.faults().zip(&mut self.bit) {
            if let FaultKind::Join { hosts } | FaultKind::ClockSkew { hosts, .. } = &fault.what {
                *bit += u64::from(hosts.contains(&host));
            }
        }
    }

    /// Closes a bin.
    pub(super) fn sweep(&mut self, at: Duration) {
        let begins = BIN * u32::try_from(self.swept).unwrap_or(u32::MAX);
        for (path, queue) in &self.queues {
            let bin = self.facts.ledger.bin(*path, begins);
            (bin.capacity, bin.brownout) = (queue.capacity(), 1.0 - queue.condition().capacity);
        }
        for (path, balancer) in &mut self.balancers {
            let roster = &self.facts.roster;
            if balancer.sweep(at, roster.timeout(*path).mul_f64(STRAINED), roster.longest_call(*path)) {
                self.facts.truth.strain(at, *path);
            }
        }
        self.swept += 1;
        self.happened(at, &WorldEvent::Sweep);
    }
}

/// Separates the world's random stream from the cluster's, which uses the seed itself.
const WORLD_STREAM: u64 = 0x7765_6c74_0000_0001;

/// A service is overloaded when calls queue for this share of their timeout: with its latency added, some time out.
const STRAINED: f64 = 0.4;
