//! The way from the last probe to all calls: recovery as congestion control.
//!
//! A service that comes back is rarely what it was: caches are cold, connections gone, and whoever sends it everything
//! at once keeps it down for good. So a growing share of the calls goes, and what they meet says how fast it may grow.
//! Failures say so too late: a queue is as long as callers are patient before the first of them gives up. The sign that
//! comes in time is *delay*: how much longer calls take than the fastest of the first ones, as a part of what can be borne.
//! A call that is under way counts with the delay that it has so far.
//!
//! A share is a *stage*, and each stage lasts a dwell at least. Each dwell changes the share by a tenth of what the delay is
//! about to be short of the one sought, so that the service always has a little to do, and by a push that grows while there
//! is no delay at all, so that capacity that has come back is found. The push begins at its largest, a half. A delay met then
//! takes the last stage back, and a little more, and the push begins anew, small. A few calls say little: on their word a step
//! is half as large at most. Where more calls fail than usual, own ones too, a stage takes a fifth of the share. A host whose
//! own calls are late sends no other until they are back, because a share follows a queue only after half a second.
//! Where no call is under way there is nothing to wait for, and the share grows; and no stage lasts longer than [`STAY_MAX`],
//! whatever peers meet. Nearly full for [`FULL_FOR`], it is over.
//!
//! It is judged by own calls and by those of peers that ramp too, over the last quarter of a second. So hosts rise together
//! without a look at each other's shares.
//!
//! The numbers below were found with a model of 20 and 100 hosts that call a cold service, a warm one, and one that loses
//! half of its capacity, and hold in the simulator with whole agents. They are not sharp.

mod delays;
mod normal;
mod outstanding;
mod signals;

use std::time::Duration;

use crate::core::calls::trailing::Trailing;
use crate::core::policy::Rate;
use crate::core::reason::Reason;
use crate::core::time::MonoTime;
use delays::{BUCKET, BUCKETS, DELAY_NONE, DELAY_SOUGHT};
use normal::Normal;
use outstanding::{Outstanding, bearable};
use signals::SHARE_COLD;

pub use delays::{DELAY_CLASSES, Delays, SPAN};
pub use outstanding::CallLimits;
pub use signals::{CallEnd, PeerRamp, RampStart, RampStep, StepCause};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ramp {
    start: RampStart,
    share: Rate,
    /// What is to go if this share is too much: the one of the stage before, if that was lower, for it was borne.
    before: Rate,
    stage: Stage,
    /// Since when nearly all calls go, if they do.
    full_since: Option<MonoTime>,
    /// Which of [`PUSHES`] is next.
    pace: usize,
    /// The delay it was last steered by.
    delay: u32,
    /// When the share was last decided on.
    decided: MonoTime,
    looked: MonoTime,
    /// What the share has saved up for the next call, in parts per million of one.
    credit: u32,
    out: Outstanding,
    normal: Normal,
    /// What calls that have ended met.
    recent: Trailing<Delays, BUCKETS>,
    /// Whether a call was answered since the share was last decided on, with what says no more than that.
    is_answered: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stage {
    /// Its number: the first is 1.
    number: u32,
    since: MonoTime,
}

impl Ramp {
    pub fn begin(now: MonoTime, start: RampStart) -> Self {
        Self {
            share: start.share,
            before: times(start.share, HALF).max(start.share.min(SHARE_COLD)),
            stage: Stage { number: 1, since: now },
            full_since: None,
            pace: CLIMBING,
            delay: 0,
            decided: now,
            // Hosts that ramp began together, and need not look together.
            looked: MonoTime::from_nanos(now.as_nanos().saturating_sub(u64::from(start.credit) % LOOKS_NANOS)),
            credit: start.credit % Rate::ALL.ppm(),
            out: Outstanding::default(),
            normal: Normal::of(start.usual, start.before),
            recent: Trailing::default(),
            is_answered: false,
            start,
        }
    }

    /// Somebody asks: the share saves up for it. One that is picked is among the share already.
    pub fn asked(&mut self, is_picked: bool) {
        let part = if is_picked { Rate::ALL } else { self.share };
        self.credit = self.credit.min(Rate::ALL.ppm()) + part.ppm();
    }

    /// Whether a call may go, where so many per 1,000 s are wanted here; else why not. Changes nothing.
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
        // As many as are under way if each takes as long as it may, and one.
        let wanted = u128::from(demand) * u128::from(self.share.ppm()) * self.out.limit.as_micros();
        let most = wanted.div_ceil(1_000 * 1_000_000 * 1_000_000) + 1;
        if (self.out.len() as u128) < most { Ok(()) } else { busy }
    }

    /// A call goes, under a number that no other of this ramp has.
    pub fn granted(&mut self, now: MonoTime, number: u64, limits: CallLimits) {
        self.credit = self.credit.saturating_sub(Rate::ALL.ppm());
        self.out.begin(now, number, self.normal.time(), limits);
    }

    /// A call of that number has ended. Whether it was one of this ramp.
    pub fn ended(&mut self, now: MonoTime, number: u64, met: CallEnd) -> bool {
        let Some(call) = self.out.end(now, number) else { return false };
        let delay = call.delay(now, self.normal.time());
        if met == CallEnd::Success {
            self.normal.took(now.since(call.at), self.is_quiet());
        }
        let newest = self.recent.at(now.count_of(BUCKET));
        // Whoever gave it up early says nothing, but late is late.
        if matches!(met, CallEnd::Success | CallEnd::Failure) || delay >= delays::BORNE {
            *newest = *newest + Delays::delayed_by(delay);
        }
        newest.failed = newest.failed.saturating_add(u32::from(met == CallEnd::Failure));
        self.is_answered |= met == CallEnd::Answer;
        true
    }

    /// How long a call with this patience may take before it counts as too late.
    pub fn slow_limit(&self, timeout: Option<Duration>) -> Duration {
        bearable(self.normal.time(), timeout)
    }

    /// What own calls have met lately, those under way too.
    pub fn seen(&self, now: MonoTime) -> Delays {
        let ended = self.recent.left(now.count_of(BUCKET)).iter().fold(Delays::default(), |sum, seen| sum + *seen);
        if self.start.guards.early_signal { ended + self.out.so_far(now, self.normal.time()) } else { ended }
    }

    /// How long a call takes when there is no queue, as far as is known.
    pub fn usual(&self) -> Duration {
        self.normal.time()
    }

    pub fn share(&self) -> Rate {
        self.share
    }

    /// When the share is decided on next, if calls say something; at full share, when it is over.
    pub fn next_step(&self) -> MonoTime {
        self.full_since.map_or(self.decided + self.start.dwell, |since| since + FULL_FOR)
    }

    pub fn next_look(&self) -> MonoTime {
        self.looked + self.start.dwell / LOOKS
    }

    /// Looks at what was met, here and where peers ramp, and does what follows.
    pub fn look(&mut self, now: MonoTime, heard: &[PeerRamp]) -> Option<RampStep> {
        self.looked = now;
        self.out.look(now);
        heard.iter().for_each(|peer| self.normal.is_said_to_take(peer.usual));
        let own = self.seen(now);
        let fresh = heard.iter().filter(|peer| peer.age < SPAN);
        let all = fresh.fold(own, |all, peer| all + peer.seen.at_most(OF_ONE_PEER));
        self.normal.see(all, self.is_quiet());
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

    /// Once a dwell: another share, if it should be another. Calls that are under way are waited for.
    fn decide(&mut self, now: MonoTime, own: Delays, all: Delays) -> Option<RampStep> {
        let has_stayed = now.since(self.stage.since) >= STAY_MAX;
        let is_told = all.calls() > 0 || self.is_answered || self.out.len() == 0;
        if now < self.decided + self.start.dwell || !is_told && !has_stayed {
            return None;
        }
        let fails = self.normal.is_exceeded_by(all);
        let share = if has_stayed {
            self.start.above(self.share)
        } else {
            let most = match fails {
                false => Rate::ALL,
                true if own.failed == 0 => self.share,
                true => self.start.lower(self.share, times(self.share, FAILING)),
            };
            self.sought(all.delay(), all.calls()).min(most)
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

    /// Whether nothing is overloaded yet.
    fn is_quiet(&self) -> bool {
        self.pace == CLIMBING && self.stage.number <= QUIET_STAGES
    }

    /// The share that this delay of so many calls asks for.
    fn sought(&mut self, delay: u32, calls: u32) -> Rate {
        if self.start.steps.is_some() {
            return if delay < DELAY_SOUGHT {
                self.start.above(self.share)
            } else {
                self.start.lower(self.share, self.share)
            };
        }
        // A queue goes on growing while a share is too large, however little: who goes by its length alone swings.
        let ahead = 2 * i64::from(delay) - i64::from(std::mem::replace(&mut self.delay, delay));
        let steer = (i64::from(DELAY_SOUGHT) - ahead) * STEERING;
        if delay >= DELAY_NONE {
            // It may be chance: two back.
            self.pace = self.pace.saturating_sub(2);
            return times(self.share, steer.min(STEP_MAX));
        }
        let push = PUSHES[self.pace];
        // Silence holds nothing back, and in the first stage others have had no time to tell.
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
        self.stage = Stage { number: self.stage.number.saturating_add(1), since: now };
        RampStep::To { share, why }
    }
}

/// A share changed by a part of itself, in parts per million.
fn times(share: Rate, change: i64) -> Rate {
    let all = i64::from(Rate::ALL.ppm());
    let changed = i64::from(share.ppm()) * (all + change) / all;
    u32::try_from(changed.max(0)).ok().and_then(Rate::from_ppm).unwrap_or(Rate::ALL)
}

/// A share below this is none: the service is to be probed again.
const SHARE_LEAST: Rate = Rate::percent(2);

/// How long a stage lasts at least, before jitter: what calls met in the last quarter of a second is then its own doing.
pub const DWELL: Duration = Duration::from_millis(300);

/// How long a stage lasts at most: peers that are in trouble themselves hold nobody back for good.
pub const STAY_MAX: Duration = Duration::from_secs(10);

/// So long at nearly full share, and the breaker is Closed.
pub const FULL_FOR: Duration = Duration::from_secs(10);

/// A service whose calls take a large part of their callers' patience on good days is never quite without a delay.
const NEARLY_ALL: Rate = Rate::percent(95);

/// It looks so often in a dwell: every twentieth of a second, a fifth of what it looks at.
const LOOKS: u32 = 6;
const LOOKS_NANOS: u64 = DWELL.as_nanos() as u64 / LOOKS as u64;

/// In the first stages there is no queue yet: what is fast there is what is usual.
const QUIET_STAGES: u32 = 2;

/// Full for so long without a delay, it has not climbed too far: only a queue is a reason to go back, and not what delays some
/// calls now and then.
const PROVEN_AFTER: Duration = Duration::from_secs(1);

/// The largest step, as a part of the share in parts per million. Doubling overshoots a cold service by a third.
pub const STEP_MAX: i64 = 500_000;

/// A dwell changes the share by a tenth of what the delay will be short of the one sought a dwell later, if it goes on
/// changing as it did: parts per million by a thousandth.
const STEERING: i64 = 100;

/// What is added in a stage without a delay, in parts per million of the share: 3 %, and half more each time; from one half to full
/// takes six stages. The last is the climb at the beginning. It ends with the first delay, which takes the last stage back.
const PUSHES: [i64; 6] = [30_000, 45_000, 67_500, 101_300, 151_900, STEP_MAX];
const CLIMBING: usize = PUSHES.len() - 1;

/// So many calls of one peer count, as of a host that makes a thousand a second: a wrong word must not drown all others.
const OF_ONE_PEER: u32 = 500;

/// Fewer calls may miss a delay by chance. Without this a service that bears 30 calls a second is sent 1.5 times that.
const ENOUGH: u32 = 6;

/// What is taken back beyond the last stage at the end of a climb, because a queue is there already …
const BACK: i64 = -150_000;

/// … and what a stage takes while more calls fail than usual, in parts per million of the share. Without this a service that
/// refuses what it cannot serve is sent 1.5 times that instead of 1.4.
const FAILING: i64 = -200_000;

/// What is taken from a first share that was too much. It is large after a short trouble, and a service that has lost half of its
/// capacity has short ones. Without this its calls wait in vain for 3 s.
const HALF: i64 = -500_000;

#[cfg(test)]
mod tests;
