//! Measures the ramp alone: how well a service recovers under ramping hosts.
//!
//! `cargo run --release -p breaker-agent --features benchmarks --example recovery -- --seeds 10`
//!
//! It drives `core::recovery::ramp` directly: one ramp per host, random calls (Poisson), a service that is a queue with
//! one server, and lossless reports: five times a second each host sends its delays to five others. There are no
//! probes, no openings and no gossip; a second of simulated time takes about a millisecond. The simulator
//! (`breaker-sim compare cold-recovery`) is the judge of whole agents; this is where the ramp's numbers are from.
//!
//! *excess* is how much later nearly all of the demand is served than by an oracle that knows the capacity.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::io::{Result, Write, stdout};
use std::time::Duration;

use breaker_agent::core::guards::Guards;
use breaker_agent::core::policy::Rate;
use breaker_agent::core::recovery::ramp::{CallEnd, CallLimits, DWELL, Delays, PeerRamp, Ramp, RampStart};
use breaker_agent::core::time::MonoTime;
use clap::Parser;
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};

/// How a service fares that comes back to hosts which ramp
#[derive(Clone, Debug, Parser)]
struct Cli {
    /// Seeds of each row, from 1
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    seeds: u64,
    /// Only rows whose name begins so
    #[arg(long, default_value = "")]
    only: String,
}

/// A service and who calls it.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    hosts: usize,
    /// Calls a second of each host.
    rate: f64,
    patience: f64,
    /// Capacity at first and in the end, as parts of the demand, and how many seconds of demand served lie between.
    capacity: (f64, f64),
    warmth: f64,
    /// Calls that fit in the queue, in seconds of the full capacity.
    queue: f64,
    /// The latency on top of queueing and service time.
    latency: f64,
    /// The length of the outage.
    away: f64,
    /// The background failure rate.
    errors: f64,
    /// The share of heavy calls, and how much longer they take.
    heavy: (f64, f64),
    /// The number of partitions. A host hears only its own.
    groups: usize,
    seconds: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Arrives(usize),
    Served,
    Answers(usize),
    GivesUp(usize),
    Looks(usize),
    Tells(usize),
}

struct Call {
    host: usize,
    at: f64,
    fails: bool,
    over: bool,
}

struct Host {
    ramp: Ramp,
    peer_ramps: Vec<Option<(f64, Rate, Delays, Duration)>>,
}

struct World {
    case: Case,
    rng: StdRng,
    now: f64,
    events: BinaryHeap<Reverse<(u64, u64, Event)>>,
    planned: u64,
    hosts: Vec<Host>,
    calls: Vec<Call>,
    queue: VecDeque<usize>,
    in_turn: Option<usize>,
    served: f64,
    bins: Vec<Bin>,
}

/// A tenth of a second.
#[derive(Clone, Copy, Default)]
struct Bin {
    wanted: f64,
    offered: f64,
    good: f64,
    capacity: f64,
    delay: f64,
}

/// The results of a run, in the order of [`HEAD`].
type Outcome = [f64; 5];

const HEAD: &str = "                   overshoot     queue ms   collapse s      excess s     lost s";

fn main() -> Result<()> {
    let cli = Cli::parse();
    writeln!(stdout(), "{} seeds, medians and 95th percentiles", cli.seeds)?;
    writeln!(stdout(), "{HEAD}")?;
    for case in CASES.iter().filter(|case| case.name.starts_with(&cli.only)) {
        let outcomes: Vec<Outcome> = (1..=cli.seeds).map(|seed| World::new(*case, seed).run()).collect();
        let cells = [0, 1, 2, 3, 4].map(|column| {
            let mut values: Vec<f64> = outcomes.iter().map(|outcome| outcome[column]).collect();
            values.sort_by(f64::total_cmp);
            (values[values.len() / 2], values[(values.len() * 95).div_ceil(100) - 1])
        });
        let [(a, b), (c, d), (e, f), (g, h), (i, j)] = cells;
        writeln!(stdout(), "{:16}{a:6.2}{b:6.2}{c:7.0}{d:6.0}{e:7.1}{f:6.1}{g:8.1}{h:6.1}{i:6.1}{j:5.1}", case.name)?;
    }
    Ok(())
}

impl World {
    fn new(case: Case, seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let demand = (case.rate * case.hosts as f64 * 1_000.0) as u64;
        let mut world = Self {
            case,
            now: 0.0,
            events: BinaryHeap::new(),
            planned: 0,
            hosts: Vec::new(),
            calls: Vec::new(),
            queue: VecDeque::new(),
            in_turn: None,
            served: 0.0,
            bins: vec![Bin::default(); case.seconds * 10 + 1],
            rng: StdRng::seed_from_u64(rng.next_u64()),
        };
        // As the agents do: three tenths more than the fastest of three probes.
        let probes: Vec<f64> = (0..3).map(|_| world.takes() + world.latency()).collect();
        let baseline = Duration::from_secs_f64(probes.into_iter().fold(f64::MAX, f64::min) * 1.3);
        for host in 0..case.hosts {
            let start = RampStart {
                is_shared: false,
                share: RampStart::first_share(Duration::from_secs_f64(case.away), demand, None),
                steps: None,
                baseline,
                before: Duration::ZERO,
                failing: Rate::default(),
                usually_failing: Rate::default(),
                harmless: RampStart::harmless_share(demand),
                dwell: DWELL.mul_f64(world.rng.random_range(0.9..1.1)),
                credit: world.rng.next_u32(),
                guards: Guards::ON,
            };
            world.hosts.push(Host { ramp: Ramp::begin(MonoTime::START, start), peer_ramps: vec![None; case.hosts] });
            let (first, look, tell) = (world.gap(), 0.0, world.rng.random::<f64>() * TELL_EVERY);
            world.plan(first, Event::Arrives(host));
            world.plan(look, Event::Looks(host));
            world.plan(tell, Event::Tells(host));
        }
        world
    }

    fn run(mut self) -> Outcome {
        while let Some(Reverse((at, _, event))) = self.events.pop() {
            self.now = at as f64 / 1e9;
            if self.now >= self.case.seconds as f64 {
                break;
            }
            let capacity = self.capacity();
            self.bin().capacity = capacity;
            match event {
                Event::Arrives(host) => self.arrives(host),
                Event::Served => self.serve_next(),
                Event::Answers(call) => {
                    self.ends(call, if self.calls[call].fails { CallEnd::Failure } else { CallEnd::Success });
                }
                Event::GivesUp(call) => self.ends(call, CallEnd::Failure),
                Event::Looks(host) => self.looks(host),
                Event::Tells(host) => self.tells(host),
            }
        }
        self.outcome()
    }

    fn arrives(&mut self, host: usize) {
        let gap = self.gap();
        self.plan(gap, Event::Arrives(host));
        self.bin().wanted += 1.0;
        let (now, demand) = (time(self.now), (self.case.rate * 1_000.0) as u32);
        let ramp = &mut self.hosts[host].ramp;
        ramp.asked(now, false, demand);
        if ramp.admits(demand).is_err() {
            return;
        }
        let limits =
            CallLimits { timeout: Some(Duration::from_secs_f64(self.case.patience)), lease: Duration::from_secs(30) };
        ramp.granted(now, self.calls.len() as u64, limits);
        self.bin().offered += 1.0;
        let call = self.calls.len();
        let is_full = self.queue.len() as f64 >= self.case.queue * self.case.capacity.1 * self.demand();
        let fails = is_full || self.rng.random_bool(self.case.errors);
        self.calls.push(Call { host, at: self.now, fails, over: false });
        if is_full {
            return self.plan(TRAVEL, Event::Answers(call));
        }
        self.plan(self.case.patience, Event::GivesUp(call));
        self.queue.push_back(call);
        if self.in_turn.is_none() {
            self.serve_next();
        }
    }

    fn serve_next(&mut self) {
        if let Some(call) = self.in_turn.take() {
            self.served += f64::from(u8::from(!self.calls[call].fails));
            let latency = self.latency();
            self.plan(latency, Event::Answers(call));
        }
        if let Some(call) = self.queue.pop_front() {
            let (came, takes) = (self.calls[call].at, self.takes());
            let delay = &mut self.bins[(came * 10.0) as usize].delay;
            *delay = delay.max(self.now - came);
            self.in_turn = Some(call);
            self.plan(takes, Event::Served);
        }
    }

    fn ends(&mut self, call: usize, met: CallEnd) {
        let Call { host, at, over, .. } = self.calls[call];
        if over {
            return;
        }
        self.calls[call].over = true;
        if met == CallEnd::Success || self.calls[call].fails && self.case.errors > 0.0 {
            self.bins[(at * 10.0) as usize].good += 1.0;
        }
        self.hosts[host].ramp.ended(time(self.now), call as u64, met);
    }

    fn looks(&mut self, host: usize) {
        let now = self.now;
        let Host { ramp, peer_ramps } = &mut self.hosts[host];
        let peer_ramps: Vec<PeerRamp> = peer_ramps
            .iter()
            .flatten()
            .map(|&(at, share, seen, baseline)| PeerRamp {
                share,
                seen,
                baseline,
                age: Duration::from_secs_f64(now - at),
            })
            .collect();
        // The step is ignored, because no case here makes a ramp fail.
        ramp.look(time(now), &peer_ramps);
        let next = ramp.next_look().since(time(now));
        self.plan(next.as_secs_f64(), Event::Looks(host));
    }

    fn tells(&mut self, host: usize) {
        self.plan(TELL_EVERY, Event::Tells(host));
        let (ramp, now) = (&self.hosts[host].ramp, self.now);
        let told = Some((now, ramp.share(), ramp.seen(time(now)), ramp.baseline()));
        for _ in 0..5 {
            let to = self.rng.random_range(0..self.hosts.len());
            if to != host && to % self.case.groups == host % self.case.groups {
                self.hosts[to].peer_ramps[host] = told;
            }
        }
    }

    /// Calls a second that can be served now.
    fn capacity(&self) -> f64 {
        let ((from, to), warmth) = (self.case.capacity, self.case.warmth * self.demand());
        let done = if warmth > 0.0 { (self.served / warmth).min(1.0) } else { 1.0 };
        (from + (to - from) * done) * self.demand()
    }

    fn demand(&self) -> f64 {
        self.case.rate * self.case.hosts as f64
    }

    /// The service time of one call.
    fn takes(&mut self) -> f64 {
        self.rng.random_range(0.5..1.5) / self.capacity()
    }

    /// The latency on top of queueing and service time: log-normal, and longer for heavy calls.
    fn latency(&mut self) -> f64 {
        let (heavy, by) = self.case.heavy;
        let normal = (0..12).map(|_| self.rng.random::<f64>()).sum::<f64>() - 6.0;
        let more = if self.rng.random_bool(heavy) { by } else { 0.0 };
        TRAVEL + (self.case.latency + more) * (0.3 * normal).exp()
    }

    fn gap(&mut self) -> f64 {
        -(1.0 - self.rng.random::<f64>()).ln() / self.case.rate
    }

    fn bin(&mut self) -> &mut Bin {
        &mut self.bins[(self.now * 10.0) as usize]
    }

    fn plan(&mut self, after: f64, event: Event) {
        self.planned += 1;
        self.events.push(Reverse((time(self.now + after).as_nanos(), self.planned, event)));
    }

    fn outcome(mut self) -> Outcome {
        self.bins.truncate(self.case.seconds * 10 - 20);
        for bin in 1..self.bins.len() {
            if self.bins[bin].capacity == 0.0 {
                self.bins[bin].capacity = self.bins[bin - 1].capacity;
            }
        }
        let demand = self.demand();
        // An oracle that knows the capacity, and may save up a fifth of a second of it.
        self.served = 0.0;
        let wanted: Vec<f64> = self.bins.iter().map(|bin| bin.wanted).collect();
        let mut saved = 0.0_f64;
        let ideal: Vec<f64> = wanted
            .iter()
            .map(|wanted| {
                saved += self.capacity() / 10.0;
                let served = wanted.min(saved);
                saved = (saved - served).min(self.capacity() / 5.0);
                self.served += served;
                served
            })
            .collect();
        let good: Vec<f64> = self.bins.iter().map(|bin| bin.good).collect();
        let full = |served: &[f64]| {
            let windows = served.windows(50).zip(wanted.windows(50));
            let sum = |window: &[f64]| window.iter().sum::<f64>();
            let first = windows.map(|(served, wanted)| sum(served) >= 0.985 * sum(wanted)).position(|full| full);
            first.map_or(f64::INFINITY, |bin| bin as f64 / 10.0)
        };
        let until = ((full(&good) * 10.0).min(good.len() as f64)) as usize;
        let loads = self.bins.windows(10).map(|second| {
            second.iter().map(|bin| bin.offered).sum::<f64>() * 10.0
                / second.iter().map(|bin| bin.capacity).sum::<f64>()
        });
        [
            loads.fold(0.0, f64::max),
            self.bins.iter().map(|bin| bin.delay).fold(0.0, f64::max) * 1_000.0,
            self.bins.iter().filter(|bin| bin.delay > 0.8 * self.case.patience).count() as f64 / 10.0,
            full(&good) - full(&ideal),
            (ideal[..until].iter().sum::<f64>() - good[..until].iter().sum::<f64>()) / demand,
        ]
    }
}

fn time(seconds: f64) -> MonoTime {
    MonoTime::START + Duration::from_secs_f64(seconds)
}

/// The interval between a host's reports, in seconds.
const TELL_EVERY: f64 = 0.2;

/// One way between a host and the service.
const TRAVEL: f64 = 0.002;

/// A cold service, called by 20 hosts.
const COLD: Case = Case {
    name: "cold 200",
    hosts: 20,
    rate: 10.0,
    patience: 0.5,
    capacity: (0.3, 1.2),
    warmth: 60.0,
    queue: 0.8,
    latency: 0.02,
    away: 30.0,
    errors: 0.0,
    heavy: (0.0, 0.0),
    groups: 1,
    seconds: 150,
};

const CASES: [Case; 20] = [
    COLD,
    Case { name: "cold 1000", hosts: 100, ..COLD },
    Case { name: "warm 200", capacity: (1.2, 1.2), warmth: 0.0, seconds: 60, ..COLD },
    Case { name: "warm 1000", hosts: 100, capacity: (1.2, 1.2), warmth: 0.0, seconds: 60, ..COLD },
    Case { name: "half 200", capacity: (0.5, 0.5), warmth: 0.0, seconds: 60, ..COLD },
    Case { name: "half 1000", hosts: 100, capacity: (0.5, 0.5), warmth: 0.0, seconds: 60, ..COLD },
    Case { name: "halves 200", groups: 2, ..COLD },
    Case { name: "halves 1000", hosts: 100, groups: 2, ..COLD },
    Case { name: "deaf 200", groups: 20, ..COLD },
    Case { name: "deaf 1000", hosts: 100, groups: 100, ..COLD },
    Case { name: "refuses", queue: 0.04, ..COLD },
    Case { name: "errors 5 %", errors: 0.05, ..COLD },
    Case { name: "errors 20 %", errors: 0.2, ..COLD },
    Case { name: "a third heavy", heavy: (0.3, 0.13), ..COLD },
    Case { name: "patience 0.1 s", hosts: 100, patience: 0.1, ..COLD },
    Case { name: "patience 10 s", patience: 10.0, ..COLD },
    Case { name: "cold 100", rate: 5.0, patience: 1.0, latency: 0.05, ..COLD },
    Case { name: "lost 200", capacity: (0.42, 0.42), warmth: 0.0, away: 1.25, seconds: 60, ..COLD },
    Case { name: "lost 1000", hosts: 100, capacity: (0.42, 0.42), warmth: 0.0, away: 1.25, seconds: 60, ..COLD },
    Case { name: "one host", hosts: 1, rate: 100.0, ..COLD },
];
