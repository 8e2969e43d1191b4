//! An application on each host of a [`World`], whose requests take time and may need several permits.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::Policy;
use breaker_core::registry::Answer;
use breaker_core::services::permits::PermitId;

use super::load::{failure, lasting};
use super::world::World;
use crate::support::S;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Shape {
    /// Concurrent calls. A rejection cancels the others.
    FanOut(usize),
    /// An outer guard, and after `delay_ms` an inner one. With `wraps`, a rejection becomes the application's own error.
    Nested { delay_ms: u64, wraps: bool },
    /// This many requests in ten are abandoned after `after_ms`.
    Impatient { in_ten: u64, after_ms: u64 },
    /// This many requests in ten are silent streams, whose permit is returned after a second.
    Streams { in_ten: u64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Backend {
    Healthy,
    /// Calls succeed after this many milliseconds.
    Slow(u64),
    /// Refuses connections.
    Dead,
    /// Calls time out after this many milliseconds.
    Hanging(u64),
    /// Answers 429 with `Retry-After: 30`.
    Throttling,
}

/// One host's requests, and the calls of them that reached the service.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) requests: u64,
    pub(crate) rejected: u64,
    pub(crate) arrived: u64,
}

enum Pending {
    End(PermitId, Call),
    InnerCall { outer: PermitId, delay_ms: u64, wraps: bool },
}

pub(crate) struct Application {
    pub(crate) world: World,
    pub(crate) shape: Shape,
    /// The time between the requests of each host.
    every_ms: Vec<u64>,
    pending: BTreeMap<u64, Vec<(usize, Pending)>>,
    counts: Vec<Counts>,
    now_ms: u64,
}

impl Application {
    pub(crate) fn new(shape: Shape, every_ms: &[u64]) -> Self {
        let mut world = World::with(every_ms.len(), &Policy::default(), |cluster| {
            (cluster.shortest_span, cluster.recovery_timeout) = (1, Duration::from_millis(100));
        });
        world.step_ms = STEP_MS;
        Self { world, shape, every_ms: every_ms.to_vec(), pending: BTreeMap::new(), counts: Vec::new(), now_ms: 0 }
    }

    /// Runs with the same backend for all hosts, and returns the sum of their counts.
    pub(crate) fn run(&mut self, seconds: u64, backend: Backend) -> Counts {
        total(&self.run_by_host(seconds, |_| backend))
    }

    pub(crate) fn run_by_host(&mut self, seconds: u64, backend: impl Fn(usize) -> Backend) -> Vec<Counts> {
        self.counts = vec![Counts::default(); self.every_ms.len()];
        for _ in 0..seconds * 1_000 / STEP_MS {
            self.world.step();
            self.now_ms += STEP_MS;
            for host in self.world.ids() {
                if (self.now_ms + 70 * host as u64).is_multiple_of(self.every_ms[host]) {
                    self.request(host, backend(host));
                }
            }
            while let Some(due) = self.pending.remove(&self.now_ms) {
                due.into_iter().for_each(|(host, step)| self.resume(host, step, backend(host)));
            }
        }
        self.counts.clone()
    }

    fn request(&mut self, host: usize, backend: Backend) {
        self.counts[host].requests += 1;
        let calls = if let Shape::FanOut(calls) = self.shape { calls } else { 1 };
        let permits: Vec<PermitId> = (0..calls).filter_map(|_| self.acquire(host)).collect();
        let (is_whole, tenth) = (permits.len() == calls, self.counts[host].requests * 7 % 10);
        self.counts[host].rejected += u64::from(!is_whole);
        for permit in permits {
            if let Shape::Nested { delay_ms, wraps } = self.shape {
                self.schedule(host, delay_ms, Pending::InnerCall { outer: permit, delay_ms, wraps });
                continue;
            }
            let answer = backend.answer();
            let (ms, call) = match self.shape {
                _ if !is_whole => (STEP_MS, Call::of(Outcome::Abandoned)),
                Shape::Impatient { in_ten, after_ms } if tenth < in_ten && after_ms < answer.0 => {
                    (after_ms, Call::of(Outcome::Abandoned))
                }
                Shape::Streams { in_ten } if tenth < in_ten && backend != Backend::Dead => {
                    (1_000, Call::of(Outcome::Cancelled))
                }
                _ => answer,
            };
            self.counts[host].arrived += u64::from(is_whole);
            self.schedule(host, ms, Pending::End(permit, lasting(ms, call)));
        }
    }

    fn resume(&mut self, host: usize, step: Pending, backend: Backend) {
        let (outer, delay_ms, wraps) = match step {
            Pending::End(permit, call) => {
                self.world.hosts[host].report_call(permit, &call).expect("the permit is outstanding");
                return;
            }
            Pending::InnerCall { outer, delay_ms, wraps } => (outer, delay_ms, wraps),
        };
        let (ms, mut call) = if let Some(inner) = self.acquire(host) {
            let (ms, call) = backend.answer();
            self.counts[host].arrived += 1;
            self.schedule(host, ms, Pending::End(inner, lasting(ms, call.clone())));
            (ms, call)
        } else {
            self.counts[host].rejected += 1;
            (0, Call::of(Outcome::Cancelled))
        };
        if wraps && call.outcome != Outcome::Success {
            call = failure("StockError");
        }
        self.schedule(host, ms, Pending::End(outer, lasting(delay_ms + ms, call)));
    }

    fn acquire(&mut self, host: usize) -> Option<PermitId> {
        match self.world.hosts[host].ask(S) {
            Answer::Granted(granted) => Some(granted.permit),
            Answer::Rejected(_) => None,
            Answer::Untracked => panic!("the permit table is full"),
        }
    }

    fn schedule(&mut self, host: usize, after_ms: u64, step: Pending) {
        self.pending.entry(self.now_ms + after_ms).or_default().push((host, step));
    }
}

impl Backend {
    fn answer(self) -> (u64, Call) {
        match self {
            Self::Healthy => (LATENCY_MS, Call::of(Outcome::Success)),
            Self::Slow(ms) => (ms, Call::of(Outcome::Success)),
            Self::Dead => (STEP_MS, failure("connection_refused")),
            Self::Hanging(ms) => (ms, Call::of(Outcome::Timeout)),
            Self::Throttling => {
                (STEP_MS, Call { retry_after: Some(Duration::from_secs(30)), ..Call::of(Outcome::Throttled) })
            }
        }
    }
}

pub(crate) fn total(counts: &[Counts]) -> Counts {
    let sum = |of: fn(&Counts) -> u64| counts.iter().map(of).sum();
    Counts { requests: sum(|of| of.requests), rejected: sum(|of| of.rejected), arrived: sum(|of| of.arrived) }
}

const STEP_MS: u64 = 10;
const LATENCY_MS: u64 = 40;
