//! A simulated service: a FIFO queue in exact virtual time, and the software that answers for it.
//!
//! Service time is uniform from 0.5 to 1.5 times the inverse of the capacity. A call is served even if its caller has
//! long given up, which makes overload self-sustaining. A log-normal latency is added that does not occupy the server.
//! A call that finds the queue full is refused at once. After being down the service starts empty and cold: its
//! capacity grows linearly with its successful calls.
//!
//! In a worker pool, the latency itself occupies a worker. Less capacity then makes every call slower.
//!
//! Service times are computed lazily, in nanoseconds ([`ServiceQueue::advance`]). Only sending a response waits for a
//! millisecond timer, so timer resolution does not limit the throughput.

use std::collections::{BTreeMap, VecDeque};
use std::f64::consts::TAU;
use std::net::SocketAddr;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::plan::{Down, Service, Shape};

/// A FIFO queue with one server or a pool of workers.
pub(crate) struct ServiceQueue {
    service: Service,
    condition: Condition,
    /// Good calls since it came back; `None` if it never was down.
    warmed: Option<f64>,
    waiting: VecDeque<Call>,
    /// The calls being served, by when they end and a serial number.
    served: BTreeMap<(Duration, u64), Call>,
    started: u64,
    quota: Quota,
    answers: BTreeMap<(Duration, u64), Answer>,
    answered: u64,
    rng: StdRng,
    /// If set, this and a call's number decide its latency and errors, whatever calls came before.
    call_seed: Option<u64>,
    /// How often each fault took effect.
    pub(crate) bites: FaultHits,
}

/// What is wrong with a service.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Condition {
    /// It is down.
    pub(crate) down: Option<Down>,
    /// This share of its calls fails.
    pub(crate) errors: f64,
    /// This share of its calls is never answered.
    pub(crate) hangs: f64,
    /// It answers every call with a 404, without any work.
    pub(crate) finds_nothing: bool,
    /// It throttles calls above this many a second.
    pub(crate) rate_limit: Option<f64>,
    /// How long it asks throttled callers to wait.
    pub(crate) retry_after: Option<Duration>,
    /// The extra latency of its calls.
    pub(crate) slow: Duration,
    /// It has this share of its capacity.
    pub(crate) capacity: f64,
}

/// How often each fault took effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FaultHits {
    /// Calls refused or swallowed because it was down.
    pub(crate) down: u64,
    /// Calls made to fail.
    pub(crate) errors: u64,
    pub(crate) not_found: u64,
    pub(crate) throttled: u64,
    /// Calls made to take longer.
    pub(crate) slow: u64,
    /// Calls served, held or refused at less than its capacity.
    pub(crate) capacity: u64,
}

/// A call that reached the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    /// What its caller knows it by.
    pub(crate) id: u64,
    /// Whom to answer.
    pub(crate) from: SocketAddr,
    /// When it came.
    pub(crate) at: Duration,
}

/// What a caller is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) id: u64,
    pub(crate) to: SocketAddr,
    /// What became of it.
    pub(crate) verdict: Verdict,
}

/// What became of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It went well.
    Good,
    /// It failed, as the scenario wants it.
    Error,
    /// The service is down.
    Refused,
    /// A queue is full, or no instance is running.
    Unavailable,
    /// A call that the service made for it has failed.
    DependencyFailed,
    /// It was above the rate limit.
    Throttled,
    /// It got a status that breakers ignore.
    NotFound,
}

/// A queue event for the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Note {
    /// A call reached the front of the queue.
    Waited {
        /// When it came.
        came: Duration,
        /// How long it waited.
        wait: Duration,
    },
    /// A call found the queue full.
    Full,
}

/// The calls that a rate limit has saved up.
#[derive(Default)]
pub(super) struct Quota {
    saved: f64,
    at: Duration,
}

impl Quota {
    /// Applies a limit of `rate` calls a second to a call.
    pub(super) fn throttles(&mut self, at: Duration, rate: f64) -> bool {
        let saved = (self.saved + at.saturating_sub(self.at).as_secs_f64() * rate).min((rate * QUOTA_BURST).max(1.0));
        *self = Self { saved: if saved < 1.0 { saved } else { saved - 1.0 }, at };
        saved < 1.0
    }
}

impl Condition {
    pub(crate) const WELL: Self = Self {
        down: None,
        errors: 0.0,
        hangs: 0.0,
        finds_nothing: false,
        rate_limit: None,
        retry_after: None,
        slow: Duration::ZERO,
        capacity: 1.0,
    };
}

impl ServiceQueue {
    pub(crate) fn new(service: Service, seed: u64) -> Self {
        Self {
            service,
            condition: Condition { errors: service.errors, ..Condition::WELL },
            warmed: None,
            waiting: VecDeque::new(),
            served: BTreeMap::new(),
            started: 0,
            quota: Quota::default(),
            answers: BTreeMap::new(),
            answered: 0,
            rng: StdRng::seed_from_u64(seed),
            call_seed: None,
            bites: FaultHits::default(),
        }
    }

    /// Creates a queue that treats a call alike in every run with this seed.
    pub(crate) fn for_fixed_requests(service: Service, seed: u64) -> Self {
        Self { call_seed: Some(seed), ..Self::new(service, seed) }
    }

    pub(crate) fn condition(&self) -> Condition {
        self.condition
    }

    /// Returns its condition without faults.
    pub(crate) fn usual_condition(&self) -> Condition {
        Condition { errors: self.service.errors, ..Condition::WELL }
    }

    /// Whether it answers at all.
    pub(crate) fn is_up(&self) -> bool {
        self.condition.down.is_none()
    }

    /// Calls a second it can serve now.
    pub(crate) fn capacity(&self) -> f64 {
        let full = self.service.capacity;
        let now = match (self.condition.down, self.service.warmup, self.warmed) {
            (Some(_), _, _) => return 0.0,
            (None, Some(warmup), Some(done)) if done < warmup.work => {
                warmup.from + (full - warmup.from) * done / warmup.work
            }
            (None, _, _) => full,
        };
        now * self.condition.capacity
    }

    /// What is wrong with it from now on. A service that goes down loses what waits in it.
    pub(crate) fn set(&mut self, at: Duration, condition: Condition) -> Vec<Note> {
        let mut notes = self.advance(at);
        let was_up = self.is_up();
        self.condition = condition;
        match condition.down {
            Some(mode) if was_up => {
                let lost: Vec<Call> =
                    std::mem::take(&mut self.served).into_values().chain(self.waiting.drain(..)).collect();
                self.bites.down += std::mem::take(&mut self.answers).len() as u64;
                for call in lost {
                    self.strike_down(at, mode, call);
                }
            }
            None if !was_up => self.warmed = Some(0.0),
            Some(_) | None => {}
        }
        self.bites.capacity += u64::from(self.is_stalled() && !self.waiting.is_empty());
        notes.extend(std::iter::from_fn(|| self.serve_next(at)));
        notes
    }

    /// A call reached it.
    pub(crate) fn arrive(&mut self, call: Call) -> Vec<Note> {
        let mut notes = self.advance(call.at);
        let is_full = self.waiting.len() >= self.service.queue && (self.is_busy() || self.is_stalled());
        self.bites.capacity += u64::from(self.is_stalled() || is_full && self.condition.capacity < 1.0);
        if let Some(mode) = self.condition.down {
            self.strike_down(call.at, mode, call);
        } else if self.condition.finds_nothing {
            self.bites.not_found += 1;
            self.answer(call.at, call, Verdict::NotFound);
        } else if self.condition.rate_limit.is_some_and(|rate| self.quota.throttles(call.at, rate)) {
            self.bites.throttled += 1;
            self.answer(call.at, call, Verdict::Throttled);
        } else if is_full {
            self.answer(call.at, call, Verdict::Unavailable);
            notes.push(Note::Full);
        } else {
            self.waiting.push_back(call);
            notes.extend(self.serve_next(call.at));
        }
        notes
    }

    /// Advances to `now`, finishing each call at its exact time.
    pub(crate) fn advance(&mut self, now: Duration) -> Vec<Note> {
        let mut notes = Vec::new();
        while let Some(first) = self.served.first_entry().filter(|first| first.key().0 <= now) {
            let ((ends, _), call) = first.remove_entry();
            self.finish(ends, call);
            notes.extend(self.serve_next(ends));
        }
        notes
    }

    /// The answers that are due.
    pub(crate) fn due(&mut self, now: Duration) -> Vec<Answer> {
        let later = self.answers.split_off(&(now, u64::MAX));
        std::mem::replace(&mut self.answers, later).into_values().collect()
    }

    /// When to look again.
    pub(crate) fn next(&self) -> Option<Duration> {
        let answer = self.answers.keys().next().map(|(at, _)| *at);
        [answer, self.served.keys().next().map(|(ends, _)| *ends)].into_iter().flatten().min()
    }

    /// Returns whether a fault has taken all of its capacity.
    fn is_stalled(&self) -> bool {
        self.is_up() && self.condition.capacity <= 0.0
    }

    fn is_busy(&self) -> bool {
        self.served.len() >= self.service.shape.workers.unwrap_or(1)
    }

    fn serve_next(&mut self, at: Duration) -> Option<Note> {
        let capacity = self.capacity();
        if self.is_busy() || capacity <= 0.0 {
            return None;
        }
        let call = self.waiting.pop_front()?;
        self.reseed(call.id);
        let takes = match self.service.shape.workers {
            Some(_) => self.latency().as_secs_f64() * self.service.capacity / capacity,
            None => self.rng.random_range(TURN_MIN..TURN_MAX) / capacity,
        };
        let takes = Duration::try_from_secs_f64(takes).unwrap_or(TURN_LONGEST).min(TURN_LONGEST);
        self.bites.capacity += u64::from(self.condition.capacity < 1.0);
        self.served.insert((at + takes, self.started), call);
        self.started += 1;
        Some(Note::Waited { came: call.at, wait: at.saturating_sub(call.at) })
    }

    fn finish(&mut self, at: Duration, call: Call) {
        // The complement keeps these draws independent of those at the call's start.
        self.reseed(!call.id);
        let (fails, hangs) = (self.happens(self.condition.errors), self.happens(self.condition.hangs));
        self.bites.errors += u64::from(fails || hangs);
        if hangs {
            return;
        }
        self.bites.slow += u64::from(!self.condition.slow.is_zero());
        if let (Some(done), false) = (&mut self.warmed, fails) {
            *done += 1.0;
        }
        let latency = if self.service.shape.workers.is_some() { Duration::ZERO } else { self.latency() };
        self.answer(at + latency + self.condition.slow, call, if fails { Verdict::Error } else { Verdict::Good });
    }

    fn reseed(&mut self, key: u64) {
        if let Some(seed) = self.call_seed {
            self.rng = StdRng::seed_from_u64(seed ^ key);
        }
    }

    fn happens(&mut self, chance: f64) -> bool {
        chance > 0.0 && self.rng.random::<f64>() < chance
    }

    /// Log-normal by the method of Box and Muller, unless the cache answers.
    fn latency(&mut self) -> Duration {
        if self.happens(self.service.shape.cache_hits) {
            return Shape::CACHE_HIT;
        }
        let (radius, angle) = (1.0 - self.rng.random::<f64>(), TAU * self.rng.random::<f64>());
        let normal = (-2.0 * radius.ln()).sqrt() * angle.cos();
        self.service.latency.mul_f64((self.service.shape.spread * normal).exp())
    }

    fn strike_down(&mut self, at: Duration, mode: Down, call: Call) {
        self.bites.down += 1;
        match mode {
            Down::Refuse => self.answer(at, call, Verdict::Refused),
            Down::Hang => {}
        }
    }

    fn answer(&mut self, at: Duration, call: Call, verdict: Verdict) {
        let at = at + self.service.shape.distance;
        self.answers.insert((at, self.answered), Answer { id: call.id, to: call.from, verdict });
        self.answered += 1;
    }
}

/// Returns the share of a service's latencies that are below `limit`.
pub(crate) fn share_faster_than(service: &Service, limit: Duration) -> f64 {
    if limit.is_zero() {
        return 0.0;
    }
    let Shape { spread, cache_hits, .. } = service.shape;
    // A logistic curve is within 0.01 of the normal distribution (Haley 1952).
    let deviations = limit.div_duration_f64(service.latency).ln() / spread.max(f64::EPSILON);
    cache_hits * f64::from(Shape::CACHE_HIT < limit) + (1.0 - cache_hits) / (1.0 + (-1.702 * deviations).exp())
}

/// A call as it travels to a service.
pub(crate) fn question(id: u64) -> [u8; QUESTION_BYTES] {
    id.to_le_bytes()
}

/// What a datagram asks, if it is a call.
pub(crate) fn asked(datagram: &[u8]) -> Option<u64> {
    datagram.try_into().ok().map(u64::from_le_bytes)
}

impl Answer {
    /// The answer as it travels.
    pub(crate) fn bytes(&self) -> [u8; ANSWER_BYTES] {
        let verdict = match self.verdict {
            Verdict::Good => 0,
            Verdict::Error => 1,
            Verdict::Refused => 2,
            Verdict::Throttled => 3,
            Verdict::Unavailable => 4,
            Verdict::DependencyFailed => 5,
            Verdict::NotFound => 6,
        };
        let [a, b, c, d, e, f, g, h] = self.id.to_le_bytes();
        [a, b, c, d, e, f, g, h, verdict]
    }

    /// What a datagram answers, if it is an answer.
    pub(crate) fn read(datagram: &[u8]) -> Option<(u64, Verdict)> {
        let (id, verdict) = datagram.split_at_checked(QUESTION_BYTES)?;
        let verdict = match verdict {
            [0] => Verdict::Good,
            [1] => Verdict::Error,
            [2] => Verdict::Refused,
            [3] => Verdict::Throttled,
            [4] => Verdict::Unavailable,
            [5] => Verdict::DependencyFailed,
            [6] => Verdict::NotFound,
            _ => return None,
        };
        Some((asked(id)?, verdict))
    }
}

/// A question is the caller's number for the call.
const QUESTION_BYTES: usize = 8;

/// An answer is that number and a verdict.
pub(crate) const ANSWER_BYTES: usize = QUESTION_BYTES + 1;

/// A turn takes between these parts of the capacity's inverse.
const TURN_MIN: f64 = 0.5;
const TURN_MAX: f64 = 1.5;

/// A turn at next to no capacity: longer than any run.
const TURN_LONGEST: Duration = Duration::from_secs(48 * 3_600);

/// The seconds of its rate that a rate limit saves up.
const QUOTA_BURST: f64 = 0.5;

#[cfg(test)]
mod tests;
