//! The rule that keeps a slow service from taking the last workers of a pool.
//!
//! This header is the specification for all five libraries, so change their ports together with this file. The rule is
//! pure: times are durations since any fixed moment. The agent uses it for pools of several processes.
//! Every library checks its copy with `tests/data/reserve_vectors.json`.
//!
//! A *service* is the first segment of a name, and includes all names below it. A request with calls in flight holds
//! one worker, and a background thread none. Where a library cannot tell, each call holds one. The *spare* workers are
//! those that the calls to all services would leave after one more.
//!
//! 1. **A service may hold three workers for each spare one.** Alone, its *share* is 2 of 3 workers, 24 of 32, or 150
//!    of 200. Each further service gets its part of the rest. Only a service without a call in flight gets the last
//!    worker, unless it has just been slow. Likewise, a name leaves the last worker of the share to another that has
//!    answered in time within a minute.
//! 2. **Beyond that, a call waits** for another to end. A name that keeps answering in time, or has no call in flight,
//!    may use a *larger share*: seven workers for each spare one, while two are spare. That is 28 of 32.
//! 3. **If no answer comes in time for 0.75 s**, or four times the usual latency if that is longer, the waiting calls
//!    are rejected with the code `pool_full`. So are later calls without room, at once, until one does. Probes use the
//!    larger share, at doubling intervals.
//!
//! An answer is *in time* if it and the mean of its name's latest calls are within 100 ms, or three times the service's
//! usual mean. The pool learns that over five minutes or more, and not while it rejects calls. A new process starts
//! from what the agent knows.
//!
//! A single worker has no reserve. A service may also fill the pool in these cases, unless its latest call failed slowly:
//!
//! - It usually does so, as in a batch job, or has not answered yet.
//! - Before that wait ends, it has more calls than there are workers, and they are a *fan-out* rather than a queue.
//!   A waiting call counts for that if another call of its request scope waits too. A name that has been rejected
//!   takes no part in a fan-out until it answers in time.
//! - The pool serves a task queue, and the service answers at any speed. Calls wait 10 s for that.
//!
//! Calls without a scope are a fan-out once their number *settles*, because a queue keeps growing at any rate. That
//! takes 20 of their mean gaps, and three of the shortest mean gap for each call that arrives meanwhile. If no other
//! name is in use, it is enough that they arrive before a call is slow.
//!
//! While a queue exceeds the pool, with or without scopes, a name that answers in time is not held back. When its wait
//! ends, that queue becomes a fan-out if most of it arrived in the first 100 ms. It also does if rejecting it would
//! protect no other name: there is none, or they have calls in flight and have stopped answering too.
//!
//! If all services together have more calls than there are workers, each gets its share as if it were alone.
//!
//! A service may have a pool of its own too. Its rule is in `reserve/service_pool.rs`, and comes first.
//!
//! `adaptive_concurrency: off` and the overrides `disable` and `metrics-only` turn the rule off. Shadow mode only
//! counts its rejections, and any other value of `enforce` applies them all. `failure_criteria.sustained` does not
//! delay them. A change of this mode reaches a process that makes calls in about a second.
//!
//! A process applies the rule by itself, so a stalled or absent agent does not lift it. It keeps each name's last mode
//! and `max_concurrent`. A process that has never reached an agent applies the rule only with an explicit size or an
//! in-process breaker. An agent of 0.1.1 or earlier cannot state its mode, so the libraries leave the protection to it.

mod service_pool;
mod usage;

use std::time::Duration;

pub(crate) use self::service_pool::{PooledName, ServicePool};
pub use self::usage::Usage;
use crate::wire::micros;
use crate::wire::workers::Learned;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Allow,
    /// Ask again when a call of the pool arrives or ends, and at the latest at this time.
    WaitUntil(Duration),
    Reject,
}

/// How a call ended. A cancelled one says nothing about its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// A success or an ignored answer.
    Answer,
    /// A failure, a timeout, a throttled or an abandoned call.
    Error,
}

/// What one pool knows about one service, with all names below it.
#[derive(Clone, Debug, Default)]
pub struct Reserve {
    pub is_task_queue: bool,
    /// The number of answers in the two means: of the latency, and of the share that ended during a shortage.
    samples: u32,
    usual: Duration,
    usual_shortage: f64,
    next_sample_at: Duration,
    /// When the latest of the first samples ended. Calls that began earlier count too, because fast ones end first.
    first_until: Duration,
    /// Until when calls wait for the agent's first reply; zero once it has come.
    agent_due: Option<Duration>,
    /// Whether the latest call was slow and got no answer.
    has_hung: bool,
    is_fan_out: bool,
    queue: Option<Queue>,
    /// The `prompt_at` of the last two names that answered in time, the latest first.
    prompt_at: [Option<Duration>; 2],
    shortage: Option<Shortage>,
}

/// What one pool knows about one name.
#[derive(Clone, Debug, Default)]
pub struct Endpoint {
    /// The moving average of the latest durations.
    recent: Duration,
    /// When it last answered in time.
    prompt_at: Option<Duration>,
    /// Until when it counts as having a call in flight, because it has been slow.
    suspect_until: Duration,
    /// Whether the larger share applies, because it answers in time during a shortage.
    is_extended: bool,
    /// Whether a call has been rejected since it last answered in time.
    is_rejected: bool,
    shortage: Option<Shortage>,
}

#[derive(Clone, Copy, Debug)]
struct Shortage {
    since: Duration,
    last_sent: Duration,
}

/// How the queue of calls without a scope has grown.
#[derive(Clone, Copy, Debug, Default)]
struct Queue {
    since: Duration,
    /// The most calls, with those in flight, and when that number settles. Both are zero until they exceed the workers.
    peak: u32,
    settles_at: Duration,
    /// The shortest mean gap so far. Other traffic that joins a fan-out lengthens the mean.
    gap_min: Duration,
    /// Set once all calls, also those with a scope, exceed the workers: how many waited, if that was in the first 100 ms.
    early: Option<u32>,
}

/// Returns the service of a name.
#[must_use]
pub fn service_of(name: &str) -> &str {
    name.split_once('/').map_or(name, |(service, _)| service)
}

impl Learned {
    /// Limits a client's values to those that a pool can learn.
    #[must_use]
    pub fn bounded(self) -> Self {
        Self {
            samples: self.samples.min(SAMPLES_MAX),
            latency_us: self.latency_us.min(u32::MAX.into()),
            shortage_ppm: self.shortage_ppm.min(MILLION as u32),
        }
    }
}

impl Shortage {
    fn probe_due(self, patience: Duration) -> Duration {
        self.last_sent + self.last_sent.saturating_sub(self.since).max(patience * 2)
    }
}

impl Reserve {
    /// Returns what the agent keeps for later processes.
    #[must_use]
    pub fn learned(&self) -> Learned {
        let shortage_ppm = (self.usual_shortage * MILLION).round() as u32;
        Learned { samples: self.samples, latency_us: micros(self.usual), shortage_ppm }
    }

    /// Takes what the agent knows, if this is its first reply and it knows more.
    pub fn adopt(&mut self, learned: Learned) {
        if self.agent_due.replace(Duration::ZERO) != Some(Duration::ZERO) && learned.samples > self.samples {
            (self.samples, self.usual) = (learned.samples.min(SAMPLES_MAX), Duration::from_micros(learned.latency_us));
            self.usual_shortage = f64::from(learned.shortage_ppm) / MILLION;
            self.first_until = Duration::ZERO;
        }
    }

    /// Returns until when a call waits for that reply. This comes before [`Reserve::admit`], in any mode. A new process
    /// would otherwise give all its workers to the requests that have queued up for it.
    pub fn awaits_agent(&mut self, now: Duration, usage: Usage) -> Option<Duration> {
        let is_needed = self.samples == 0 && !usage.has_room();
        is_needed.then(|| *self.agent_due.get_or_insert(now + AGENT_WAIT)).filter(|due| now < *due)
    }

    /// Decides a call. A caller may skip this while the pool, with that call, is at most half full.
    pub fn admit(&mut self, endpoint: &mut Endpoint, now: Duration, mut usage: Usage) -> Admission {
        let is_overdue = self.shortage.is_some_and(|shortage| now >= shortage.since + self.patience());
        let queue = self.track_queue(endpoint, now, usage);
        let is_wide = usage.width() >= usage.workers;
        let begins = is_wide && !is_overdue && self.is_burst(endpoint, now, usage, queue);
        self.is_fan_out = begins || self.is_fan_out && !usage.alone().has_room();
        let has_answered = self.is_answering(endpoint, now) && endpoint.prompt_at > Some(queue.since + self.slow());
        if (queue.peak > 0 || usage.scoped > 0) && usage.own + usage.own_waiting >= usage.workers && has_answered {
            return Admission::Allow;
        }
        if usage.total + usage.waiting >= usage.workers {
            usage = usage.alone();
        }
        let is_suspect = now < endpoint.suspect_until;
        let is_busy = usage.endpoint > 0 || usage.own > 0 && is_suspect;
        usage.own = usage.own.max(is_suspect.into());
        let strict = if is_busy && self.leaves_one(endpoint, now) { usage.with_one_more() } else { usage };
        let may_extend = endpoint.is_extended || !is_busy;
        if strict.has_room() || self.may_fill(endpoint) || may_extend && strict.has_extended_room() {
            return Admission::Allow;
        }
        let new = Shortage { since: now, last_sent: now };
        let own = *endpoint.shortage.get_or_insert(new);
        let shared = if usage.has_room() { own } else { *self.shortage.get_or_insert(new) };
        let patience = self.patience();
        let since = own.since.min(shared.since);
        let deadline = since + patience;
        if now < deadline {
            if usage.own + usage.own_waiting >= usage.workers {
                let early = if now < queue.since + SLOW_MIN { usage.own_waiting } else { queue.early.unwrap_or(0) };
                self.queue = Some(Queue { early: Some(early), ..queue });
            }
            return Admission::WaitUntil(if now < queue.settles_at {
                queue.settles_at.min(deadline)
            } else {
                deadline
            });
        }
        self.queue = Some(Queue { early: None, ..queue });
        let protects_sibling = self.protects_sibling(endpoint, now, usage, since);
        if queue.early.is_some_and(|early| early * 2 > usage.own_waiting || !protects_sibling) {
            self.is_fan_out = true;
            if self.may_fill(endpoint) {
                return Admission::Allow;
            }
        }
        endpoint.is_extended = false;
        if strict.has_extended_room() && now >= own.probe_due(patience).max(shared.probe_due(patience)) {
            return Admission::Allow;
        }
        self.next_sample_at = now + LEARNING_PAUSE;
        endpoint.is_rejected = true;
        Admission::Reject
    }

    /// Records that the breaker has allowed the call too. It matters only during a shortage.
    pub fn record_sent(&mut self, endpoint: &mut Endpoint, now: Duration) {
        self.shortage.iter_mut().chain(&mut endpoint.shortage).for_each(|shortage| shortage.last_sent = now);
    }

    /// Records the end of a call.
    pub fn record_end(&mut self, endpoint: &mut Endpoint, now: Duration, usage: Usage, ending: Ending, took: Duration) {
        self.is_fan_out &= !usage.alone().has_room();
        let (is_answer, is_short) = (ending == Ending::Answer, self.shortage.is_some() || !usage.has_room());
        let fills_pool = is_short && !self.is_fan_out && self.queue.is_none_or(|queue| queue.peak == 0);
        let is_first = is_answer && self.samples < FIRST_SAMPLES && self.next_sample_at <= now + SAMPLE_EVERY;
        if is_first {
            self.first_until = now;
        }
        if is_first || is_answer && now.saturating_sub(took) < self.first_until {
            self.learn(now, took, fills_pool);
        }
        let slow = self.slow();
        endpoint.recent = (endpoint.recent * 7 + took.min(slow * 4)) / 8;
        self.has_hung = !is_answer && took > slow;
        let is_excused = self.is_task_queue && is_answer;
        let is_slow = !is_excused && (self.has_hung || endpoint.recent > slow);
        if is_answer && now >= self.next_sample_at && !(is_slow && is_short) {
            self.learn(now, took.min(slow), fills_pool);
        }
        endpoint.suspect_until = if is_slow { now + took } else { Duration::ZERO };
        if is_excused || !is_slow && took <= slow {
            endpoint.is_extended = is_short || endpoint.shortage.is_some();
            (self.shortage, endpoint.shortage, endpoint.is_rejected) = (None, None, false);
            (self.prompt_at, endpoint.prompt_at) = ([Some(now), self.sibling_prompt_at(endpoint)], Some(now));
        } else if is_slow && self.prompt_at.contains(&endpoint.prompt_at) {
            self.prompt_at = [self.sibling_prompt_at(endpoint), None];
        }
    }

    /// Whether the rule is lifted for a name.
    #[must_use]
    pub fn may_fill(&self, endpoint: &Endpoint) -> bool {
        let has_backlog = self.is_task_queue && endpoint.is_extended;
        let fans_out = self.is_fan_out && !endpoint.is_rejected;
        !self.has_hung && (self.samples == 0 || self.usual_shortage > USUALLY || fans_out || has_backlog)
    }

    /// Whether calls to a name have just been rejected, and it has not answered in time since.
    #[must_use]
    pub fn is_rejecting(&self, endpoint: &Endpoint, now: Duration) -> bool {
        endpoint.shortage.is_some() && self.next_sample_at > now + SAMPLE_EVERY
    }

    /// How long calls wait for an answer in time.
    #[must_use]
    pub fn patience(&self) -> Duration {
        (self.usual * PATIENCE_FACTOR).max(if self.is_task_queue { TASK_PATIENCE } else { PATIENCE_MIN })
    }

    pub(crate) fn slow(&self) -> Duration {
        (self.usual * SLOW_FACTOR).max(SLOW_MIN)
    }

    fn track_queue(&mut self, endpoint: &Endpoint, now: Duration, usage: Usage) -> Queue {
        if usage.own < usage.workers && usage.own_waiting == 0 && self.shortage.or(endpoint.shortage).is_none() {
            self.queue = None;
        }
        let (queue, width) = (self.queue.get_or_insert(Queue { since: now, ..Queue::default() }), usage.width());
        if usage.unscoped() > 0 && width >= usage.workers && width > queue.peak {
            let gap = (now.saturating_sub(queue.since) + BURST_MIN) / usage.unscoped();
            let quiet_at = now + gap * QUIET_GAPS;
            queue.gap_min = if queue.peak > 0 { queue.gap_min.min(gap) } else { gap };
            let delayed = queue.settles_at + queue.gap_min * GAPS_PER_CALL * (width - queue.peak);
            queue.settles_at = if queue.peak > 0 { quiet_at.min(delayed) } else { quiet_at };
            queue.peak = width;
        }
        *queue
    }

    fn is_burst(&self, endpoint: &Endpoint, now: Duration, usage: Usage, queue: Queue) -> bool {
        let is_only_name = usage.own == usage.endpoint && !self.has_sibling(endpoint, now);
        let has_settled =
            if queue.peak > 0 { queue.settles_at <= now.min(queue.since + self.patience()) } else { usage.scoped == 0 };
        let is_parallel = usage.parallel > 0 && usage.width() - usage.unscoped() >= usage.workers;
        is_only_name && now < queue.since + self.slow() || has_settled || is_parallel
    }

    fn protects_sibling(&self, endpoint: &Endpoint, now: Duration, usage: Usage, since: Duration) -> bool {
        let has_answered = self.sibling_prompt_at(endpoint) > Some(since + self.slow());
        self.has_sibling(endpoint, now) && (has_answered || usage.own == usage.endpoint)
    }

    fn leaves_one(&self, endpoint: &Endpoint, now: Duration) -> bool {
        !self.is_answering(endpoint, now) && self.has_sibling(endpoint, now)
    }

    fn is_answering(&self, endpoint: &Endpoint, now: Duration) -> bool {
        endpoint.is_extended && endpoint.prompt_at.is_some_and(|at| now < at + self.slow())
    }

    fn has_sibling(&self, endpoint: &Endpoint, now: Duration) -> bool {
        self.sibling_prompt_at(endpoint).is_some_and(|at| now < at + PROMPT_FOR)
    }

    fn sibling_prompt_at(&self, endpoint: &Endpoint) -> Option<Duration> {
        self.prompt_at[usize::from(self.prompt_at[0] == endpoint.prompt_at)]
    }

    fn learn(&mut self, now: Duration, took: Duration, is_short: bool) {
        self.samples = (self.samples + 1).min(SAMPLES_MAX);
        self.usual = (self.usual * (self.samples - 1) + took) / self.samples;
        self.usual_shortage += (f64::from(u8::from(is_short)) - self.usual_shortage) / f64::from(self.samples);
        self.next_sample_at = now + SAMPLE_EVERY;
    }
}

/// A service usually fills the pool if this share of its answers ends during a shortage.
const USUALLY: f64 = 1.0 / 3.0;

/// Waiting calls hold workers too, so for a fast service the wait stays below a second.
const PATIENCE_MIN: Duration = Duration::from_millis(750);
const PATIENCE_FACTOR: u32 = 4;

/// This is added to a queue's age, because a few calls can arrive together by chance.
const BURST_MIN: Duration = Duration::from_millis(20);

/// Random arrivals rarely fall this far behind their own pace.
const QUIET_GAPS: u32 = 20;
const GAPS_PER_CALL: u32 = 3;

/// A rejected task is often lost, and nobody waits for the others.
const TASK_PATIENCE: Duration = Duration::from_secs(10);

/// As long as a call waits for a silent agent.
const AGENT_WAIT: Duration = Duration::from_millis(250);

const PROMPT_FOR: Duration = Duration::from_secs(60);

/// A busy caller adds tens of milliseconds by itself.
const SLOW_MIN: Duration = Duration::from_millis(100);
const SLOW_FACTOR: u32 = 3;

/// The means cover at least five minutes at any rate of calls.
const SAMPLE_EVERY: Duration = Duration::from_millis(100);
const SAMPLES_MAX: u32 = 3_000;
pub const FIRST_SAMPLES: u32 = 20;

/// A slowdown that causes rejections never becomes usual.
const LEARNING_PAUSE: Duration = Duration::from_secs(10);

const MILLION: f64 = 1e6;

#[cfg(test)]
mod tests;
