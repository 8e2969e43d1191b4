//! The rule that keeps a slow service from taking the last workers of a pool.
//!
//! This header is the specification for all five libraries, so change their ports together with this file. The rule is
//! pure: times are durations since any fixed moment. The agent uses it for pools of several processes.
//!
//! Each call in flight counts as one worker, probes included. The *spare* workers are those that the calls to all
//! services would leave after one more.
//!
//! 1. **A service may hold three workers for each spare one.** Alone, its *share* is 2 of 3 workers, 24 of 32, or 150
//!    of 200. Each further service gets its part of the rest. Only a service without a call in flight gets the last
//!    worker, unless it has just been slow.
//! 2. **Beyond that, a call waits** for another to end. If the service keeps answering in time, it gets a *larger
//!    share*: seven workers for each spare one, while two are spare. That is 28 of 32, or 175 of 200.
//! 3. **If it does not answer in time for 0.75 s**, or four times its usual latency if that is longer, the waiting
//!    calls are rejected with the code `pool_full`. So are later calls without room, at once, until it does. Probes use
//!    the larger share, at doubling intervals.
//!
//! A service answers *in time* while the mean of its latest calls is within 100 ms, or three times its usual mean. The
//! pool learns that mean over five minutes or more, and not while it rejects calls.
//!
//! The rule does not apply in these cases:
//!
//! - The pool has a single worker.
//! - The service usually fills the pool, as in a batch job, or has not answered yet. Protection then begins when one of
//!   its calls fails slowly, and lasts until its next answer.
//! - More calls are waiting or in flight than there are workers, as in a fan-out. An answer in time then releases all
//!   that wait.
//!
//! `adaptive_concurrency: off` and the overrides `disable` and `metrics-only` turn the rule off. Shadow mode only
//! counts its rejections, and any other value of `enforce` applies them all. `failure_criteria.sustained` does not
//! delay them. A change of this mode reaches a process that makes calls in about a second.
//!
//! A process applies the rule by itself, so a stalled or absent agent does not lift it. It keeps each service's last
//! mode and `max_concurrent`. A process that has never reached an agent applies the rule only with an explicit size or
//! an in-process breaker. An agent of 0.1.1 or earlier cannot state its mode, so the libraries leave the protection to
//! it.

use std::time::Duration;

/// The use of a pool, without the call that asks or has just ended.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub workers: u32,
    /// The calls in flight to all services, and to this one.
    pub total: u32,
    pub own: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Allow,
    /// Ask again when a call of the pool ends, and at the latest at this time.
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

/// What one pool knows about one service.
#[derive(Clone, Debug, Default)]
pub struct Reserve {
    /// The number of answers in the two means: of the latency, and of the share that ended during a shortage.
    samples: u32,
    usual: Duration,
    usual_shortage: f64,
    next_sample_at: Duration,
    /// The moving average of the latest durations.
    recent: Duration,
    /// Whether the latest call was slow and got no answer.
    has_hung: bool,
    /// Until when even the service's only call does not get the last worker.
    suspect_until: Duration,
    /// Whether the larger share applies, because the service answers in time during a shortage.
    is_extended: bool,
    shortage: Option<Shortage>,
}

#[derive(Clone, Copy, Debug)]
struct Shortage {
    since: Duration,
    last_sent: Duration,
}

impl Usage {
    /// The workers that would remain after one more call.
    fn spare(self) -> u32 {
        self.workers.saturating_sub(self.total).saturating_sub(1)
    }

    fn has_room(self) -> bool {
        self.workers <= 1 || self.own <= SHARE * self.spare()
    }

    fn has_extended_room(self) -> bool {
        self.spare() >= 2 && self.own <= EXTENDED_SHARE * self.spare()
    }
}

impl Reserve {
    /// Decides a call. While `max(own, 1) <= 3 * spare`, it allows the call and changes nothing, so a caller may skip it.
    pub fn admit(&mut self, now: Duration, mut usage: Usage) -> Admission {
        usage.own = usage.own.max((now < self.suspect_until).into());
        let may_fill = !self.has_hung && (self.samples == 0 || self.usual_shortage > USUALLY);
        if usage.has_room() || may_fill || self.is_extended && usage.has_extended_room() {
            return Admission::Allow;
        }
        let patience = (self.usual * PATIENCE_FACTOR).max(PATIENCE_MIN);
        let Shortage { since, last_sent } = *self.shortage.get_or_insert(Shortage { since: now, last_sent: now });
        if now < since + patience {
            return Admission::WaitUntil(since + patience);
        }
        self.is_extended = false;
        if usage.has_extended_room() && now >= last_sent + last_sent.saturating_sub(since).max(patience * 2) {
            return Admission::Allow;
        }
        self.next_sample_at = now + LEARNING_PAUSE;
        Admission::Reject
    }

    /// Records that the breaker has allowed the call too. It matters only during a shortage.
    pub fn record_sent(&mut self, now: Duration) {
        if let Some(shortage) = &mut self.shortage {
            shortage.last_sent = now;
        }
    }

    /// Records the end of a call. Returns whether the service responds in time.
    pub fn record_end(&mut self, now: Duration, usage: Usage, ending: Ending, took: Duration) -> bool {
        let is_short = self.shortage.is_some() || !usage.has_room();
        let is_new = self.samples < FIRST_SAMPLES && self.next_sample_at <= now + SAMPLE_EVERY;
        if ending == Ending::Answer && is_new {
            self.learn(now, took, is_short);
        }
        let slow = (self.usual * SLOW_FACTOR).max(SLOW_MIN);
        self.recent = (self.recent * 7 + took.min(slow * 4)) / 8;
        self.has_hung = ending == Ending::Error && took > slow;
        let is_in_time = !self.has_hung && self.recent <= slow;
        if ending == Ending::Answer && now >= self.next_sample_at && (is_in_time || !is_short) {
            self.learn(now, took.min(slow), is_short);
        }
        self.suspect_until = if is_in_time { Duration::ZERO } else { now + took };
        if is_in_time {
            (self.shortage, self.is_extended) = (None, is_short);
        }
        is_in_time
    }

    fn learn(&mut self, now: Duration, took: Duration, is_short: bool) {
        self.samples = (self.samples + 1).min(SAMPLES_MAX);
        self.usual = (self.usual * (self.samples - 1) + took) / self.samples;
        self.usual_shortage += (f64::from(u8::from(is_short)) - self.usual_shortage) / f64::from(self.samples);
        self.next_sample_at = now + SAMPLE_EVERY;
    }
}

/// A service may hold this many workers for each spare one: alone, three quarters and seven eighths of the pool.
const SHARE: u32 = 3;
const EXTENDED_SHARE: u32 = 7;

/// A service usually fills the pool if this share of its answers ends during a shortage.
const USUALLY: f64 = 1.0 / 3.0;

/// Waiting calls hold workers too, so for a fast service the wait stays below a second.
const PATIENCE_MIN: Duration = Duration::from_millis(750);
const PATIENCE_FACTOR: u32 = 4;

/// A busy caller adds tens of milliseconds by itself.
const SLOW_MIN: Duration = Duration::from_millis(100);
const SLOW_FACTOR: u32 = 3;

/// The means cover at least five minutes at any rate of calls.
const SAMPLE_EVERY: Duration = Duration::from_millis(100);
const SAMPLES_MAX: u32 = 3_000;
const FIRST_SAMPLES: u32 = 20;

/// A slowdown that causes rejections never becomes usual.
const LEARNING_PAUSE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests;
