//! Executes one run, from its plan to its outcome.
//!
//! The engine builds the cluster, advances time, and applies the scenario's faults to hosts and network. Services,
//! callers and all checks belong to the world, which is notified of every step and fault. The engine reads the agents'
//! counters every second, before a crash and at the end, and sums the network's traffic.
//!
//! The order within a step is fixed: what is due, then all machines, then the world.
//!
//! **Invariant:** the engine decides nothing about a breaker and reads nothing from an agent but what operators can.

mod viewing;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::describe::{Names, time};
use crate::fabric::{STEP, Traffic};
use crate::faults::{self, Act, HostAct, Timeline};
use crate::host::{EndedIncarnation, Task};
use crate::outcome::{FaultOutcome, InvariantOutcome, Outcome};
use crate::plan::{Command, Fault, FaultKind, Run, Scenario};
use crate::scenario::{Broken, Failure};
use crate::trace::Recorder;
use crate::world::{FaultEdge, Findings, HostChange, NetworkFacts, REST, World};
use viewing::Viewing;

/// Executes a run. `progress` gets the simulated time after every step.
///
/// A run is reproducible only on a thread with seeded entropy, and with one run per process, because tokio counts its
/// runtimes.
///
/// # Errors
/// [`Failure`] if the run cannot start, or a task ends unexpectedly.
pub fn run(run: &Run, recorder: &Recorder, progress: &mut dyn FnMut(Duration)) -> Result<Outcome, Failure> {
    let mut engine = Engine::new(run, recorder, progress)?;
    engine.go_on()?;
    engine.ask_all()?;
    let (facts, counters) = engine.facts();
    let findings = engine.world.finish(engine.ended, &facts);
    let trace_hash = recorder.summary().map_err(Failure::Trace)?.hash;
    Ok(engine.outcome(findings, &facts, counters, trace_hash))
}

/// A run in progress.
struct Engine<'a> {
    run: &'a Run,
    cluster: Cluster,
    world: World,
    timeline: Timeline,
    /// How often each host fault took effect.
    struck: Vec<u64>,
    meter: Meter,
    viewing: Viewing,
    /// When the run ended, before the final read of the counters.
    ended: Duration,
    progress: &'a mut dyn FnMut(Duration),
}

/// Snapshots of the gossip traffic.
#[derive(Clone, Copy, Debug, Default)]
struct Meter {
    rest_ends: Duration,
    /// The time and the traffic when the cluster had settled.
    settled: Option<(Duration, Traffic)>,
    /// The same when the first fault was about to begin.
    rested: Option<(Duration, Traffic)>,
    /// The traffic at the first trip, and once it had spread.
    reported: Option<Traffic>,
    known: Option<Traffic>,
}

impl<'a> Engine<'a> {
    fn new(run: &'a Run, recorder: &Recorder, progress: &'a mut dyn FnMut(Duration)) -> Result<Self, Failure> {
        let impossible = |what: String| Failure::Broken(Broken { what, at: Duration::ZERO });
        faults::check(run).map_err(|error| impossible(error.to_string()))?;
        let world = World::new(run, recorder);
        let cluster = Cluster::new(run, recorder, &world).map_err(|error| impossible(error.to_string()))?;
        let timeline = Timeline::of(&run.scenario.faults, run.scenario.hosts());
        let rest_ends = timeline.begins().unwrap_or(run.scenario.duration);
        Ok(Self {
            run,
            cluster,
            world,
            viewing: Viewing::new(run, timeline.begins()),
            timeline,
            struck: vec![0; run.scenario.faults.len()],
            meter: Meter { rest_ends, ..Meter::default() },
            ended: Duration::ZERO,
            progress,
        })
    }

    /// Steps until the run is over.
    fn go_on(&mut self) -> Result<(), Failure> {
        while self.cluster.fabric.elapsed() < self.run.scenario.duration {
            let now = self.cluster.fabric.elapsed();
            self.read_meter(now);
            while let Some(act) = self.timeline.next(now) {
                self.act(now, act);
            }
            self.viewing.step(now, &self.cluster, &self.world);
            // Budgets apply to every second, not just to a whole incarnation.
            if now.as_nanos().is_multiple_of(ASKED_EVERY.as_nanos()) {
                self.cluster.hosts.iter().for_each(|host| host.ask_counters());
            }
            self.step()?;
            if self.run.scenario.may_end_early && self.world.is_over(self.cluster.fabric.elapsed()) {
                break;
            }
        }
        self.ended = self.cluster.fabric.elapsed();
        Ok(())
    }

    fn step(&mut self) -> Result<(), Failure> {
        let at = self.cluster.fabric.elapsed();
        self.cluster.fabric.step().map_err(|error| Failure::Broken(Broken { what: error.to_string(), at }))?;
        let now = self.cluster.fabric.elapsed();
        self.world.tick(now);
        (self.progress)(now);
        Ok(())
    }

    fn act(&mut self, now: Duration, act: Act) {
        match act {
            Act::Begin(index) => {
                if let Some(fault) = self.run.scenario.faults.get(index) {
                    self.cluster.fabric.begin_fault(index, &fault.what);
                }
                self.world.fault(now, index, FaultEdge::Begins);
            }
            Act::End(index) => {
                self.cluster.fabric.end_fault(index);
                self.world.fault(now, index, FaultEdge::Ends);
            }
            Act::Ask(host) => {
                if let Some(host) = self.cluster.hosts.get(host) {
                    host.ask_counters();
                }
            }
            Act::Host { fault, host, act } => {
                if self.act_on_host(now, fault, host, act)
                    && let Some(struck) = self.struck.get_mut(fault)
                {
                    *struck += 1;
                }
            }
        }
    }

    /// Applies an act and returns whether it counts as a hit. Recoveries and acts with no effect do not.
    fn act_on_host(&mut self, now: Duration, fault: usize, number: usize, act: HostAct) -> bool {
        let Some(host) = self.cluster.hosts.get(number) else { return false };
        let (fabric, world) = (&mut self.cluster.fabric, &self.world);
        match act {
            HostAct::Crash => {
                let was_up = fabric.is_up(number);
                fabric.crash(number);
                host.end_incarnation();
                world.host_changed(number, now, HostChange::Crashed);
                was_up
            }
            HostAct::Start => {
                if !fabric.is_up(number) {
                    fabric.restart(number);
                }
                false
            }
            HostAct::Pause => {
                // That the fabric supports pauses was checked before the run.
                let is_paused = fabric.is_up(number) && host.has_started() && fabric.pause(number).is_ok();
                if is_paused {
                    world.host_changed(number, now, HostChange::Paused);
                }
                is_paused
            }
            HostAct::Resume => {
                if fabric.resume(number) {
                    world.host_changed(number, now, HostChange::Resumed);
                }
                false
            }
            HostAct::Restart => {
                let was_alive = host.is_alive();
                if was_alive {
                    host.restart_agent();
                }
                was_alive
            }
            HostAct::Stop => {
                host.stop_agent();
                false
            }
            HostAct::Operate => {
                if let Some(Fault { what: FaultKind::Operator { command, .. }, lasts, .. }) =
                    self.run.scenario.faults.get(fault)
                {
                    host.operate(Task { fault, command: command.clone(), lasting: *lasts });
                }
                // The world counts a hit when the agent accepts the command.
                false
            }
        }
    }

    fn read_meter(&mut self, now: Duration) {
        let others = self.tripped_cluster().len().saturating_sub(1);
        let Self { meter, cluster, viewing, .. } = self;
        if meter.settled.is_none() && now >= SETTLES {
            meter.settled = Some(viewing.undisturbed(now, cluster));
        }
        if meter.rested.is_none() && now >= meter.rest_ends {
            meter.rested = Some(viewing.undisturbed(now, cluster));
        }
        if meter.reported.is_none() && cluster.news.is_out() {
            meter.reported = Some(cluster.traffic());
            viewing.postpone(now);
        }
        if meter.reported.is_some() && meter.known.is_none() && cluster.news.spread(others).is_some() {
            meter.known = Some(cluster.traffic());
        }
    }

    /// Reads all agents' counters. This takes one step but none of the agents' time.
    fn ask_all(&mut self) -> Result<(), Failure> {
        if let Some((host, caller)) = self.cluster.hosts.first().zip(self.run.scenario.callers.first()) {
            host.ask_what_it_remembers(&caller.service);
        }
        self.cluster.hosts.iter().for_each(|host| host.ask_counters());
        self.step()?;
        self.cluster.hosts.iter().for_each(|host| host.end_incarnation());
        Ok(())
    }

    /// What the network saw, and what all agents counted, summed.
    fn facts(&self) -> (NetworkFacts, BTreeMap<String, u64>) {
        let hosts = self.run.scenario.hosts().max(1);
        let (elapsed, traffic) = self.viewing.undisturbed(self.cluster.fabric.elapsed(), &self.cluster);
        let (cost, seconds) = self.meter.rest(elapsed, traffic);
        let per_host_s = |count: u64| count as f64 / hosts as f64 / seconds;
        let lives: Vec<EndedIncarnation> =
            self.cluster.hosts.iter().flat_map(|host| host.ended_incarnations()).collect();
        let mut counters: BTreeMap<String, u64> = BTreeMap::new();
        for (name, count) in lives.iter().flat_map(|life| &life.counters) {
            let sum = counters.entry(name.clone()).or_default();
            *sum = if name == DIGEST_BYTES_MAX { (*sum).max(*count) } else { *sum + count };
        }
        let facts = NetworkFacts {
            gossip_bytes_per_host_s: per_host_s(cost.sent_bytes),
            datagrams_per_host_s: per_host_s(cost.sent),
            digest_bytes_max: counters.get(DIGEST_BYTES_MAX).copied().unwrap_or_default(),
            lives: lives.into_iter().map(|life| life.facts).collect(),
        };
        (facts, counters)
    }

    fn outcome(
        &self,
        findings: Findings,
        facts: &NetworkFacts,
        mut counters: BTreeMap<String, u64>,
        trace_hash: u64,
    ) -> Outcome {
        let scenario = &self.run.scenario;
        let bit = |index: usize| {
            let of_world = findings.bit.get(index).copied().unwrap_or_default();
            let of_hosts = self.struck.get(index).copied().unwrap_or_default();
            of_world + of_hosts + self.cluster.fabric.struck(index)
        };
        let faults = scenario.faults.iter().enumerate();
        let names = Names::of(scenario);
        let faults = faults.map(|(index, fault)| FaultOutcome {
            fault: faults::in_words(fault),
            description: names.fault(&fault.what, fault.what.service().unwrap_or_default()).line(),
            bit: bit(index),
            is_avoidable: scenario.judges_choice && fault.what.service().is_some_and(|name| scenario.is_chosen(name)),
        });
        let faults = faults.collect();
        let mut invariants = findings.invariants;
        invariants.push(no_bugs(&counters, scenario));
        let mut metrics = self.spread();
        metrics.insert("datagrams_per_host_s".to_owned(), Some(facts.datagrams_per_host_s));
        metrics.extend(findings.metrics);
        metrics.insert("spared_calls".to_owned(), counters.get("failures_spared").map(|spared| *spared as f64));
        counters.extend(self.network_counters());
        Outcome {
            scenario: scenario.name.clone(),
            mode: self.run.mode.as_str().to_owned(),
            hosts: scenario.hosts(),
            seed: self.run.seed,
            trace_hash: format!("{trace_hash:016x}"),
            sim_seconds: self.ended.as_secs_f64(),
            ended_early: (self.ended < scenario.duration).then(|| {
                let (planned, rest) = (time(scenario.duration), time(REST));
                format!(
                    "the scenario allows {planned}, but all faults were over and no breaker had been open or half-open for {rest}"
                )
            }),
            summary: findings.summary,
            callers: findings.callers,
            twin_figures: findings.twin_figures,
            twin: None,
            warnings: findings.warnings,
            wrong_views: findings.wrong_views,
            timeline: findings.timeline,
            partitions: findings.partitions,
            faults,
            invariants,
            openings: findings.trips,
            metrics,
            unexpected: Vec::new(),
            counters,
            advised: None,
            remembered: self.cluster.hosts.first().and_then(|host| host.remembered()),
            series: findings.series,
        }
    }

    /// The hosts of the cluster in which the first breaker tripped.
    fn tripped_cluster(&self) -> std::ops::Range<usize> {
        self.run.scenario.cluster_of(self.cluster.news.origin().unwrap_or(0))
    }

    /// How the first news of the run spread, if it did.
    fn spread(&self) -> BTreeMap<String, Option<f64>> {
        let (hosts, cluster) = (self.run.scenario.hosts(), self.tripped_cluster());
        let spread = self.cluster.news.spread(cluster.len().saturating_sub(1));
        let in_fleet = self.cluster.news.spread_to((0..hosts).filter(|host| !cluster.contains(host)));
        let cost = self.meter.reported.zip(self.meter.known).map(|(reported, known)| known.since(reported));
        let per_host = |count: u64| count as f64 / hosts.max(1) as f64;
        [
            ("spread_p50_ms", spread.map(|spread| spread.known_ms.p50 as f64)),
            ("spread_p99_ms", spread.map(|spread| spread.known_ms.p99 as f64)),
            ("spread_max_ms", spread.map(|spread| spread.known_ms.max as f64)),
            ("fleet_spread_ms", in_fleet.map(|took| took.as_millis() as f64)),
            ("spread_datagrams_per_host", cost.map(|cost| per_host(cost.sent))),
            ("spread_bytes_per_host", cost.map(|cost| per_host(cost.sent_bytes))),
        ]
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
    }

    fn network_counters(&self) -> impl Iterator<Item = (String, u64)> {
        let Traffic { sent, sent_bytes, lost, received, replayed, overflowed } = self.cluster.traffic();
        [
            ("network_sent", sent),
            ("network_sent_bytes", sent_bytes),
            ("network_lost", lost),
            ("network_received", received),
            ("network_replayed", replayed),
            ("network_overflowed", overflowed),
        ]
        .into_iter()
        .map(|(name, count)| (name.to_owned(), count))
    }
}

impl Meter {
    /// Returns the idle gossip traffic and the seconds it covers: from settling to the first fault, or the whole run if
    /// that is too short.
    fn rest(&self, now: Duration, total: Traffic) -> (Traffic, f64) {
        let settled = self.settled.unwrap_or((now, total));
        let rested = self.rested.unwrap_or((now, total));
        let rest = rested.0.saturating_sub(settled.0);
        if rest >= REST_MIN {
            return (rested.1.since(settled.1), rest.as_secs_f64());
        }
        (total, now.max(STEP).as_secs_f64())
    }
}

/// Checks that the counters that only a bug can raise are zero.
fn no_bugs(counters: &BTreeMap<String, u64>, scenario: &Scenario) -> InvariantOutcome {
    let count = |name: &&str| counters.get(*name).copied().unwrap_or_default();
    let rotates = |fault: &Fault| matches!(fault.what, FaultKind::Operator { command: Command::RotateKeys, .. });
    // Replayed datagrams may be sealed with a key that has been removed.
    let is_expected = |name: &&str| *name == "seal_wrong_key" && scenario.faults.iter().any(rotates);
    let counted = NEVER.iter().find(|name| count(name) > 0 && !is_expected(name));
    let violation = counted.map(|name| format!("{name}: {}", count(name)));
    InvariantOutcome::new(
        "counters",
        "no agent increments a counter that indicates a bug",
        !counters.is_empty(),
        violation,
    )
}

/// Counters that must stay zero, because the simulator forges no datagrams and sends no invalid requests.
const NEVER: &[&str] = &[
    "answers_lost",
    "gossip_alerts_malformed",
    "gossip_malformed_values",
    "gossip_unreadable",
    "seal_forged",
    "seal_malformed",
    "seal_wrong_key",
    "server_sessions_panicked",
];

/// How an agent counts the longest failure digest it wrote: a maximum, not a sum.
const DIGEST_BYTES_MAX: &str = "gossip_digest_bytes_max";

/// How often the agents' counters are read.
const ASKED_EVERY: Duration = Duration::from_secs(1);

/// By this time the agents know each other and gossip traffic is at its idle level.
const SETTLES: Duration = Duration::from_secs(5);

/// Several gossip rounds, so that the measured cost is stable.
const REST_MIN: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests;
