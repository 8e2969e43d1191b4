//! The way from the last probe to all calls: recovery as congestion control.
//!
//! A recovering service has cold caches and no connections, and full load at once can keep it down. So a growing share
//! of the calls is admitted, and their outcomes control the growth. Failures signal overload too late: the queue is as
//! long as the callers' timeout before the first call fails. The timely signal is *delay*: latency above that of the
//! fastest early calls, as a fraction of the tolerable delay. A call in flight counts with its delay so far.
//!
//! The time at one share is a *stage*, and lasts at least one dwell. Each dwell changes the share by a tenth of the gap
//! between the predicted and the target delay, which keeps the service slightly busy. While there is no delay, a
//! growing *push* is added to find recovered capacity. The push starts at its maximum of 50 % (the *climb*). The first
//! delay undoes a little more than the last stage, and the push restarts small. With few calls, the largest step is
//! halved. If more calls fail than usual, local ones included, each stage cuts the share by a fifth. A host whose calls
//! are late sends no more until they return, because the share takes half a second to react to a queue. With no call in
//! flight the share grows, and no stage lasts longer than [`STAY_MAX`], whatever peers report. The ramp ends after
//! [`FULL_FOR`] at nearly full share.
//!
//! The input is the last quarter of a second of calls, local and from ramping peers. So hosts rise together without
//! comparing their shares.
//!
//! The numbers below were found with a model of 20 and 100 hosts that call a cold service, a warm one, and one that
//! loses half of its capacity, and hold in the simulator with whole agents. The exact values are not critical.

mod baseline;
mod delays;
mod outstanding;
mod signals;

use std::time::Duration;

use crate::core::calls::trailing::Trailing;
use crate::core::policy::Rate;
use crate::core::reason::Reason;
use crate::core::time::MonoTime;
use baseline::RampBaseline;
use delays::{BUCKET, BUCKETS, DELAY_NONE, DELAY_TARGET};
use outstanding::{Outstanding, tolerable_latency};
use signals::SHARE_COLD;

pub use delays::{DELAY_CLASSES, Delays, SPAN};
pub use outstanding::CallLimits;
pub use signals::{CallEnd, PeerRamp, RampStart, RampStep, StepCause};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ramp {
    start: RampStart,
    share: Rate,
    /// The share to fall back to: that of the previous stage if it was lower, because the service tolerated it.
    before: Rate,
    stage: RampStage,
    /// When the share became nearly full, if it is.
    full_since: Option<MonoTime>,
    /// Which of [`PUSHES`] is next.
    pace: usize,
    /// The delay at the last decision.
    delay: u32,
    /// When the share was last decided on.
    decided: MonoTime,
    looked: MonoTime,
    /// Credit towards the next call, in millionths of a call.
    credit: u32,
    out: Outstanding,
    baseline: RampBaseline,
    /// The delays and failures of recently completed calls.
    recent: Trailing<Delays, BUCKETS>,
    /// Whether an ignored answer has arrived since the last decision.
    is_answered: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RampStage {
    /// Its number: the first is 1.
    number: u32,
    since: MonoTime,
}

impl Ramp {
    pub fn begin(now: MonoTime, start: RampStart) -> Self {
        Self {
            share: start.share,
            before: times(start.share, HALF).max(start.share.min(SHARE_COLD)),
            stage: RampStage { number: 1, since: now },
            full_since: None,
            pace: CLIMBING,
            delay: 0,
            decided: now,
            // Hosts start their ramps together, so their checks are staggered.
            looked: MonoTime::from_nanos(now.as_nanos().saturating_sub(u64::from(start.credit) % LOOKS_NANOS)),
            credit: start.credit % Rate::ALL.ppm(),
            out: Outstanding::default(),
            baseline: RampBaseline::of(start.usual, start.before),
            recent: Trailing::default(),
            is_answered: false,
            start,
        }
    }

    /// Adds the share to the credit for one acquire. A call that the client has already picked earns full credit.
    pub fn asked(&mut self, is_picked: bool) {
        let part = if is_picked { Rate::ALL } else { self.share };
        self.credit = self.credit.min(Rate::ALL.ppm()) + part.ppm();
    }

    /// Checks whether a call is admitted, given the local `demand` in calls per 1,000 s. Changes nothing.
    pub fn admits(&self, demand: u32) -> Result<(), Reason> {
        if self.share == Rate::ALL {
            return Ok(());
        }
        if self.credit < Rate::ALL.ppm() {
            return Err(Reason::Ramping { share: self.share });
        }
        if !self.start.guards.outstanding {
            return Ok(());
        }
        let busy = Err(Reason::RampBusy { share: self.share });
        if self.out.is_late {
            return busy;
        }
        // The limit is the number in flight if every call took the longest tolerable time, plus one.
        let wanted = u128::from(demand) * u128::from(self.share.ppm()) * self.out.limit.as_micros();
        let most = wanted.div_ceil(1_000 * 1_000_000 * 1_000_000) + 1;
        if (self.out.len() as u128) < most { Ok(()) } else { busy }
    }

    /// Records a granted call. `number` must be unique in this ramp.
    pub fn granted(&mut self, now: MonoTime, number: u64, limits: CallLimits) {
        self.credit = self.credit.saturating_sub(Rate::ALL.ppm());
        self.out.begin(now, number, self.baseline.time(), limits);
    }

    /// Records the end of a call. Returns whether it belonged to this ramp.
    pub fn ended(&mut self, now: MonoTime, number: u64, met: CallEnd) -> bool {
        let Some(call) = self.out.end(now, number) else { return false };
        let delay = call.delay(now, self.baseline.time());
        if met == CallEnd::Success {
            self.baseline.took(now.since(call.at), self.is_quiet());
        }
        let newest = self.recent.at(now.count_of(BUCKET));
        // A cancelled or ignored call counts only if it was already too late.
        if matches!(met, CallEnd::Success | CallEnd::Failure) || delay >= delays::TOLERABLE {
            *newest = *newest + Delays::delayed_by(delay);
        }
        newest.failed = newest.failed.saturating_add(u32::from(met == CallEnd::Failure));
        self.is_answered |= met == CallEnd::Answer;
        true
    }

    /// Returns the tolerable latency of a call with this timeout.
    pub fn slow_limit(&self, timeout: Option<Duration>) -> Duration {
        tolerable_latency(self.baseline.time(), timeout)
    }

    /// Returns the recent local delays and failures, including calls in flight.
    pub fn seen(&self, now: MonoTime) -> Delays {
        let ended = self.recent.left(now.count_of(BUCKET)).iter().fold(Delays::default(), |sum, seen| sum + *seen);
        if self.start.guards.early_signal { ended + self.out.so_far(now, self.baseline.time()) } else { ended }
    }

    /// The estimated latency without a queue.
    pub fn usual(&self) -> Duration {
        self.baseline.time()
    }

    pub fn share(&self) -> Rate {
        self.share
    }

    /// When the next decision is due; at nearly full share, when the ramp ends.
    pub fn next_step(&self) -> MonoTime {
        self.full_since.map_or(self.decided + self.start.dwell, |since| since + FULL_FOR)
    }

    pub fn next_look(&self) -> MonoTime {
        self.looked + self.start.dwell / LOOKS
    }

    /// Evaluates local and peer delays. Returns the resulting step, if any.
    pub fn look(&mut self, now: MonoTime, heard: &[PeerRamp]) -> Option<RampStep> {
        self.looked = now;
        self.out.look(now);
        heard.iter().for_each(|peer| self.baseline.lower_to(peer.usual));
        let own = self.seen(now);
        let fresh = heard.iter().filter(|peer| peer.age < SPAN);
        let all = fresh.fold(own, |all, peer| all + peer.seen.at_most(OF_ONE_PEER));
        self.baseline.see(all, self.is_quiet());
        let is_proven = self.share == Rate::ALL && now.since(self.stage.since) >= PROVEN_AFTER;
        if self.pace == CLIMBING && if is_proven { all.is_a_queue() } else { all.ends_a_climb() } {
            self.pace = 0;
            let back = self.start.lower(self.share, times(self.before, BACK));
            if back < self.share {
                return Some(self.go_to(now, back, StepCause::Delay));
            }
        }
        if self.full_since.is_some_and(|since| now.since(since) >= FULL_FOR) {
            return Some(RampStep::Done);
        }
        self.decide(now, own, all)
    }

    /// Adjusts the share once per dwell. Without any outcome yet, it waits for the calls in flight.
    fn decide(&mut self, now: MonoTime, own: Delays, all: Delays) -> Option<RampStep> {
        let has_stayed = now.since(self.stage.since) >= STAY_MAX;
        let is_told = all.calls() > 0 || self.is_answered || self.out.len() == 0;
        if now < self.decided + self.start.dwell || !is_told && !has_stayed {
            return None;
        }
        let fails = self.baseline.is_exceeded_by(all);
        let share = if has_stayed {
            self.start.above(self.share)
        } else {
            let most = match fails {
                false => Rate::ALL,
                true if own.failed == 0 => self.share,
                true => self.start.lower(self.share, times(self.share, FAILING)),
            };
            self.next_share(all.delay(), all.calls()).min(most)
        };
        (self.decided, self.is_answered) = (now, false);
        if self.start.steps.is_none() && share < self.share.min(SHARE_LEAST) {
            return Some(RampStep::Failed);
        }
        let why = match share < self.share {
            false => StepCause::Borne,
            true if fails => StepCause::Failures,
            true => StepCause::Delay,
        };
        (share != self.share).then(|| self.go_to(now, share, why))
    }

    /// Whether the ramp is in its first stages, before any overload.
    fn is_quiet(&self) -> bool {
        self.pace == CLIMBING && self.stage.number <= QUIET_STAGES
    }

    /// Returns the next share for a `delay` measured over `calls` calls.
    fn next_share(&mut self, delay: u32, calls: u32) -> Rate {
        if self.start.steps.is_some() {
            return if delay < DELAY_TARGET {
                self.start.above(self.share)
            } else {
                self.start.lower(self.share, self.share)
            };
        }
        // Even a slight overload keeps a queue growing, so steering by length alone would oscillate.
        let ahead = 2 * i64::from(delay) - i64::from(std::mem::replace(&mut self.delay, delay));
        let steer = (i64::from(DELAY_TARGET) - ahead) * STEERING;
        if delay >= DELAY_NONE {
            // The delay may be noise, so the push drops by only two steps.
            self.pace = self.pace.saturating_sub(2);
            return times(self.share, steer.min(STEP_MAX));
        }
        let push = PUSHES[self.pace];
        // Having no calls does not slow the ramp, and in the first stage peers have had no time to report.
        let says_enough = calls == 0 || calls >= ENOUGH || self.stage.number == 1;
        // It never climbs again, which would overrun a cold service.
        if says_enough && self.pace + 1 < CLIMBING {
            self.pace += 1;
        }
        times(self.share, (steer + push).min(if says_enough { STEP_MAX } else { STEP_MAX / 2 }))
    }

    fn go_to(&mut self, now: MonoTime, share: Rate, why: StepCause) -> RampStep {
        self.before = self.share.min(share);
        self.share = share;
        self.full_since = (share >= NEARLY_ALL).then(|| self.full_since.unwrap_or(now));
        self.decided = now;
        self.stage = RampStage { number: self.stage.number.saturating_add(1), since: now };
        RampStep::To { share, why }
    }
}

/// Applies a relative change, in parts per million, to a share.
fn times(share: Rate, change: i64) -> Rate {
    let all = i64::from(Rate::ALL.ppm());
    let changed = i64::from(share.ppm()) * (all + change) / all;
    u32::try_from(changed.max(0)).ok().and_then(Rate::from_ppm).unwrap_or(Rate::ALL)
}

/// Below this share the ramp fails, and the service is probed again.
const SHARE_LEAST: Rate = Rate::percent(2);

/// The shortest stage, before jitter: long enough that the last quarter of a second reflects only this stage.
pub const DWELL: Duration = Duration::from_millis(300);

/// The longest stage, so that peers with problems of their own cannot stall a ramp.
pub const STAY_MAX: Duration = Duration::from_secs(10);

/// The breaker closes after this long at nearly full share.
pub const FULL_FOR: Duration = Duration::from_secs(10);

/// Counts as full, because a service whose normal latency is close to its callers' timeout always shows some delay.
const NEARLY_ALL: Rate = Rate::percent(95);

/// Checks per dwell: one every 50 ms, a fifth of the observed span.
const LOOKS: u32 = 6;
const LOOKS_NANOS: u64 = DWELL.as_nanos() as u64 / LOOKS as u64;

/// The first stages have no queue yet, so their latency is the baseline.
const QUIET_STAGES: u32 = 2;

/// After this long at full share without delay, the climb has not overshot. Only a real queue then reverses it, not
/// occasional slow calls.
const PROVEN_AFTER: Duration = Duration::from_secs(1);

/// The largest step, as a part of the share in parts per million. Doubling overshoots a cold service by a third.
pub const STEP_MAX: i64 = 500_000;

/// The controller's gain of one tenth: parts per million of the share for each thousandth by which the delay,
/// extrapolated one dwell ahead, is below the target.
const STEERING: i64 = 100;

/// What is added in a stage without a delay, in parts per million of the share: 3 %, and half more each time; from one half to full
/// takes six stages. The last is the climb at the beginning. It ends with the first delay, which takes the last stage back.
const PUSHES: [i64; 6] = [30_000, 45_000, 67_500, 101_300, 151_900, STEP_MAX];
const CLIMBING: usize = PUSHES.len() - 1;

/// Most calls counted per peer, enough for a host with a thousand a second. One bad report must not outweigh all
/// others.
const OF_ONE_PEER: u32 = 500;

/// Fewer calls may miss a delay by chance. Without this a service that can serve 30 calls a second is sent 1.5 times
/// that.
const ENOUGH: u32 = 6;

/// The extra cut below the previous stage when a climb ends, because a queue has already formed.
const BACK: i64 = -150_000;

/// The cut per stage while more calls fail than usual, in parts per million of the share. Without this a service that
/// refuses what it cannot serve is sent 1.5 times its capacity instead of 1.4.
const FAILING: i64 = -200_000;

/// The cut to a first share that was too large. That share is large after a short outage, which is typical of a service
/// that has lost half its capacity. Without this cut its calls wait in vain for 3 s.
const HALF: i64 = -500_000;

#[cfg(test)]
mod tests;
