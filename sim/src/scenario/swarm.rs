//! Draws a random scenario from the seed: its faults, their times and strengths, and its services and call rates.
//!
//! It is written as the text of a scenario and read like any other, so that it can be seen, changed with `--set`, and
//! cannot do what a file cannot. Only a few kinds of faults are drawn for each run (each with a probability of its own,
//! drawn too): runs that have everything always all look alike. All faults are over by 35 s of 60, which leaves the time
//! in which liveness must show. Half of the seeds add `operations`, and run longer.
//!
//! **Invariant:** the same seed, number of hosts and fabric give the same text.

mod callers;
mod operations;

use std::collections::BTreeSet;
use std::fmt::Write as _;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::callers::Callers;
use self::operations::Operations;
use crate::plan::FabricKind;

/// What `list` says of it.
pub const ABOUT: &str = "The seed draws services, callers, faults, operators, restarts and the length of the run.";

/// How many hosts unless told otherwise.
const HOSTS: usize = 10;

/// The same in a long run, where autoscaling keeps about five of them running.
const HOSTS_LONG: usize = 8;

/// What a drawn scenario depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Draw {
    /// The seed of all randomness.
    pub seed: u64,
    /// `None` lets the seed decide.
    pub hosts: Option<usize>,
    /// On which network: not all do everything.
    pub fabric: FabricKind,
}

/// The scenario of a draw.
pub fn text(draw: Draw) -> String {
    let operations = Operations::draw(draw.seed);
    let is_long = operations.as_ref().is_some_and(Operations::is_long);
    let hosts = draw.hosts.unwrap_or(if is_long { HOSTS_LONG } else { HOSTS });
    let mut swarm = Swarm {
        rng: StdRng::seed_from_u64(draw.seed ^ STREAM),
        callers: Callers::new(draw.seed, hosts),
        hosts,
        is_long,
        disturbed: BTreeSet::new(),
        can_pause: draw.fabric == FabricKind::Memory,
        liars: 0,
        services: 1,
        text: String::new(),
    };
    swarm.write(operations);
    swarm.text
}

struct Swarm {
    rng: StdRng,
    callers: Callers,
    hosts: usize,
    can_pause: bool,
    /// A long run has few calls, to keep it cheap.
    is_long: bool,
    /// The hosts that a fault names.
    disturbed: BTreeSet<usize>,
    /// How many of the last hosts may report falsely.
    liars: usize,
    services: usize,
    text: String,
}

/// When a fault is.
#[derive(Clone, Copy)]
struct When {
    at_ms: u64,
    for_ms: u64,
}

impl Swarm {
    fn write(&mut self, mut operations: Option<Operations>) {
        let loss = *self.one_of(&[0, 0, 1, 5]);
        self.line("name: swarm");
        self.line(&format!("duration: {}s", operations.as_ref().map_or(60, Operations::seconds)));
        match self.rng.random_range(0..3) {
            0 if self.hosts >= 6 => {
                let (west, north) = (self.hosts / 3, self.hosts / 3);
                self.line(&format!("zones: {{east: {}, west: {west}, north: {north}}}", self.hosts - west - north));
            }
            _ => self.line(&format!("hosts: {}", self.hosts)),
        }
        let slowest = *self.one_of(&[3, 3, 10, 40]);
        self.line(&format!("link: {{latency: 1ms..{slowest}ms, loss: {loss}%}}"));
        self.write_services(operations.as_mut());
        self.write_faults();
        for line in operations.map(|operations| operations.faults(self.hosts, &self.disturbed)).unwrap_or_default() {
            self.line(&line);
        }
    }

    fn write_services(&mut self, operations: Option<&mut Operations>) {
        let services: &[usize] = if self.is_long { &[1] } else { &[1, 1, 2, 4] };
        self.services = *self.one_of(services);
        self.line("services:");
        let patterns: Vec<_> = (0..self.services).map(|_| self.callers.pattern()).collect();
        for (service, pattern) in patterns.iter().enumerate() {
            // The calls of a fan-out arrive together.
            let capacity = *self.one_of(&[150, 200, 400]) * pattern.fan_out;
            let latency = *self.one_of(&[5, 20, 60]);
            self.line(&format!("  s{service}: {{capacity: {capacity}%, latency: {latency}ms, queue: 1s}}"));
        }
        if operations.is_some() {
            self.line(operations::SERVICE);
        }
        self.line("callers:");
        if let Some(operations) = operations {
            self.line(&operations.callers(self.hosts));
        }
        let rates: &[u32] = if self.is_long { &[2, 5] } else { &[1, 5, 10, 20] };
        for (service, pattern) in patterns.iter().enumerate() {
            let rate = *self.one_of(rates);
            let retries = *self.one_of(&[0, 0, 1, 2]);
            let keys = format!("service: s{service}, timeout: 500ms, retries: {retries}");
            for line in self.callers.lines(&keys, rate, pattern) {
                self.line(&line);
            }
        }
    }

    fn write_faults(&mut self) {
        self.line("faults:");
        let of_calls = self.rng.random_range(0..=OF_CALLS.len());
        let mut any = false;
        if let Some(kind) = OF_CALLS.get(of_calls) {
            any |= self.write_fault(*kind, OF_CALLS_LENGTH_MIN_MS);
        }
        let of_a_host = (OF_HOSTS_CALLS..OF_CALLS.len()).contains(&of_calls);
        for kind in if of_a_host { &OTHERS[CUTS..] } else { OTHERS } {
            let strikes = self.rng.random_bool(KIND_CHANCE);
            any |= strikes && self.write_fault(*kind, LENGTH_MIN_MS);
        }
        if !of_a_host && let Some(line) = self.callers.fault() {
            self.line(&line);
            any = true;
        }
        if !any {
            self.line("  - {at: 10s, for: 10s, service_down: s0}");
        }
    }

    /// Writes a fault of this kind, and returns whether that was possible.
    fn write_fault(&mut self, kind: FaultGenerator, length_min_ms: u64) -> bool {
        let when = self.when(length_min_ms);
        let fault = kind(self, when);
        let lines = fault.map(|fault| self.line(&format!("  - {{at: {}ms, {fault}}}", when.at_ms)));
        lines.is_some()
    }

    /// Between 5 s, when gossip has settled, and 35 s.
    fn when(&mut self, length_min_ms: u64) -> When {
        let at_ms = self.rng.random_range(BEGIN_MS..END_MS - length_min_ms);
        let for_ms = self.rng.random_range(length_min_ms..=END_MS - at_ms);
        When { at_ms, for_ms }
    }

    fn service(&mut self) -> String {
        format!("s{}", self.rng.random_range(0..self.services))
    }

    /// Any but the first, which may be the sick one, and the liars. Those must go on calling.
    fn host(&mut self) -> String {
        let host = self.rng.random_range(1..self.hosts.max(2)).min(self.hosts.saturating_sub(1 + self.liars));
        self.disturbed.insert(host);
        format!("h{host}")
    }

    fn one_of<'t, T>(&mut self, all: &'t [T]) -> &'t T {
        &all[self.rng.random_range(0..all.len())]
    }

    fn line(&mut self, text: &str) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "{text}");
    }
}

/// Draws a fault of a kind; nothing where it cannot be.
type FaultGenerator = fn(&mut Swarm, When) -> Option<String>;

/// Faults that need calls to take effect. A run has at most one, because the breaker it opens would hide the others.
/// The last two affect single hosts.
const OF_CALLS: &[FaultGenerator] = &[
    |swarm, when| {
        let mode = *swarm.one_of(&["refuse", "hang"]);
        Some(format!("for: {}ms, service_down: {}, mode: {mode}", when.for_ms, swarm.service()))
    },
    |swarm, when| {
        let rate = swarm.rng.random_range(30..100);
        Some(format!("for: {}ms, service_errors: {{service: {}, rate: {rate}%}}", when.for_ms, swarm.service()))
    },
    |swarm, when| {
        let by = swarm.rng.random_range(50..1_000);
        Some(format!("for: {}ms, service_slow: {{service: {}, by: {by}ms}}", when.for_ms, swarm.service()))
    },
    |swarm, when| {
        let to = swarm.rng.random_range(10..90);
        Some(format!("for: {}ms, capacity: {{service: {}, to: {to}%}}", when.for_ms, swarm.service()))
    },
    |swarm, when| {
        let fails = swarm.rng.random_range(50..=100);
        Some(format!("for: {}ms, sick_host: h0, fails: {fails}%", when.for_ms))
    },
    |swarm, when| {
        let service = swarm.service();
        swarm.liars = swarm.hosts.div_ceil(4);
        (swarm.hosts >= 4).then(|| format!("for: {}ms, liar: 25%, service: {service}", when.for_ms))
    },
];

/// The index of the first single-host fault, whose calls must get through.
const OF_HOSTS_CALLS: usize = 4;

/// All others; the first two cut hosts off from services.
const OTHERS: &[FaultGenerator] = &[
    |swarm, when| {
        let share = swarm.rng.random_range(20..60);
        let service = swarm.service();
        let groups = format!("[[{share}%, {service}], [rest]]");
        (swarm.hosts >= 5).then(|| format!("for: {}ms, partition: {groups}", when.for_ms))
    },
    |swarm, when| {
        let share = swarm.rng.random_range(20..60);
        (swarm.hosts >= 5).then(|| format!("for: {}ms, one_way: {{from: {share}%, to: rest}}", when.for_ms))
    },
    |swarm, when| Some(format!("for: {}ms, loss: {}%", when.for_ms, swarm.rng.random_range(5..50))),
    |swarm, when| Some(format!("for: {}ms, duplicate: {}%", when.for_ms, swarm.rng.random_range(5..50))),
    |swarm, when| Some(format!("for: {}ms, reorder: {}%", when.for_ms, swarm.rng.random_range(5..50))),
    |swarm, when| Some(format!("for: {}ms, delay: {{by: {}ms}}", when.for_ms, swarm.rng.random_range(20..300))),
    |swarm, when| Some(format!("crash: {}, restart_after: {}ms", swarm.host(), when.for_ms)),
    |swarm, when| {
        let host = swarm.host();
        swarm.can_pause.then(|| format!("for: {}ms, pause: {host}", when.for_ms))
    },
    |swarm, when| {
        let every = when.for_ms / swarm.hosts as u64;
        (every >= ROLLING_MIN_MS).then(|| format!("rolling_restart: {{every: {every}ms}}"))
    },
    |swarm, when| Some(format!("for: {}ms, gossip_dead: {}", when.for_ms, swarm.host())),
];

/// Of [`OTHERS`], those that cut hosts off.
const CUTS: usize = 2;

/// About two of ten kinds in a run.
const KIND_CHANCE: f64 = 0.2;

const BEGIN_MS: u64 = 5_000;
const END_MS: u64 = 35_000;

/// Shorter faults rarely take effect.
const LENGTH_MIN_MS: u64 = 1_000;

/// The minimum for faults that need calls, which may be as rare as one a second per host.
const OF_CALLS_LENGTH_MIN_MS: u64 = 4_000;

/// An agent needs some time to be back before the next one goes.
const ROLLING_MIN_MS: u64 = 300;

/// Sets these draws apart from all others of the same seed; any number but zero does.
const STREAM: u64 = 0x5_3A12_4400;
