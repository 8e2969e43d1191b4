//! The ramp, which raises a recovering service's traffic from the last probe to all calls. It works like congestion
//! control.
//!
//! A recovering service has cold caches and no connections, and full load at once can keep it down. So a growing share
//! of the calls is admitted, and their outcomes control the growth. Failures signal overload too late: the queue is as
//! long as the callers' timeout before the first call fails. The timely signal is *delay*: latency above that of the
//! fastest early calls, as a fraction of the tolerable delay. A call in flight counts with its delay so far.
//! Only calls beyond the usual 90th percentile have a delay, so a healthy service shows none, whatever its latencies.
//! Cache hits are left out, because they may bypass the queue.
//!
//! The ramp controls a *level*, which sets both the share and a limit on calls in flight. The limit is self-clocking: a
//! call starts when another ends, so an overloaded service gets what it can serve and the queue cannot grow. The share
//! does that job for proxies, and for hosts with less than one call in flight. See `admission`.
//!
//! The time at one level is a *stage*, and lasts at least a minimum time, the *dwell*. The level first *climbs* by half
//! in each stage. The first delay undoes a little more than the last stage. From then on, each stage steers towards a
//! target delay, which keeps the service busy. If more calls fail than the baseline explains, local ones included, each
//! stage cuts the share by a fifth. With no call in flight the level grows, and no stage lasts longer than
//! [`STAGE_MAX`], whatever peers report. An `experiment` tests whether the cuts help. The ramp ends after [`FULL_FOR`]
//! at nearly full share, once the limit refuses nothing.
//!
//! The input is the last quarter of a second of calls, local and from ramping peers. So hosts rise together without
//! comparing their shares.
//!
//! The numbers below were found with a model of 20 and 100 hosts that call a cold service, a warm one, and one that
//! loses half of its capacity, and hold in the simulator with whole agents. The exact values are not critical.
//! `breaker-sim compare rivals` and the scenarios `recovery-*` exercise them.
//!
//! Each stage needs answers, so a ramp with few calls takes up to 6 s, or 12 s if it began while the service still
//! failed. On a busy host, the caller's own scheduling delays can keep the level low for over a minute.

mod admission;
mod belief;
mod delays;
mod drain;
mod experiment;
mod late_returns;
mod level;
mod outstanding;
mod overload;
mod own_delays;
mod refusals;
mod sample;
mod signals;
mod unloaded;

use std::time::Duration;

use super::quota_test::{Finding, QuotaTest};
use crate::baseline::{ANSWERS_MIN, Misses, UsualLatency};
use crate::calls::trailing::Trailing;
use crate::policy::Rate;
use crate::time::MonoTime;
use admission::Admissions;
use belief::Belief;
use delays::{BUCKET, BUCKETS, DELAY_NONE, DELAY_TARGET};
use drain::Drain;
use experiment::LateCall;
use level::Level;
use outstanding::{Outstanding, tolerable_latency};
use own_delays::OwnDelays;
use refusals::Refusals;
use sample::Sample;
use signals::SHARE_COLD;
use unloaded::Unloaded;

pub use admission::{BURST_MAX, Priority};
pub use delays::{DELAY_CLASSES, Delays, SPAN};
pub use outstanding::CallLimits;
pub use signals::{CallEnd, OverloadEntry, PeerRamp, RampStart, RampStep, StepCause};
pub use unloaded::with_margin;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ramp {
    start: RampStart,
    began: MonoTime,
    /// Set if the ramp began because of an overload, without a trip.
    overload: Option<OverloadEntry>,
    quota_test: Option<QuotaTest>,
    drain: Option<Drain>,
    /// When the old queue finished draining. The delay of calls that began earlier does not count.
    drained_at: MonoTime,
    level: Level,
    /// The level to fall back to: that of the previous stage if it was lower, because the service tolerated it.
    before: Level,
    stage: RampStage,
    /// When the share became nearly full, if it is.
    full_since: Option<MonoTime>,
    /// The time already spent at a nearly full share. Failures only pause this clock, or bursts of errors would keep a
    /// ramp going forever.
    was_full_for: Duration,
    /// Whether there is no sign of overload, so that the level rises by the largest step.
    is_climbing: bool,
    /// Consecutive stages without delay or failures.
    calm: u32,
    /// The delay at the last decision.
    delay: u32,
    /// When the level was last decided on.
    decided: MonoTime,
    looked: MonoTime,
    admissions: Admissions,
    /// The local demand at the latest acquire.
    demand: u32,
    out: Outstanding,
    refusals: Refusals,
    /// When the limit last rejected a call, or a share below 100 % last ended.
    limited_at: Option<MonoTime>,
    unloaded: Unloaded,
    own_delays: OwnDelays,
    /// The delays and failures of recently completed calls.
    recent: Trailing<Delays, BUCKETS>,
    /// Local successes since the last local failure.
    successes: u32,
    /// Whether more calls fail than the baseline explains, and this host is affected.
    is_failing: bool,
    /// Whether the latest local failure was a throttled call.
    is_throttled: bool,
    belief: Belief,
    /// Whether a call has ended with an ignored answer or without a verdict since the last decision.
    is_answered: bool,
    /// Whether even the faster calls have been delayed, among enough calls for a baseline.
    has_queued: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RampStage {
    /// The stage's number, starting at 1.
    number: u32,
    since: MonoTime,
}

impl Ramp {
    pub fn begin(now: MonoTime, start: RampStart) -> Self {
        let level = Level::of(start.share);
        Self {
            level,
            // A first share is large after a short outage, which is typical of a service with half its capacity.
            before: level.halved().max(level.min(Level::of(SHARE_COLD))),
            stage: RampStage { number: 1, since: now },
            full_since: (start.share >= NEARLY_ALL).then_some(now),
            was_full_for: Duration::ZERO,
            is_climbing: true,
            calm: 0,
            demand: 0,
            delay: 0,
            decided: now,
            // Hosts start their ramps together, so their checks are staggered.
            looked: MonoTime::from_nanos(now.as_nanos().saturating_sub(u64::from(start.credit) % LOOKS_NANOS)),
            admissions: Admissions::new(start.credit),
            out: Outstanding::new(start.usual.p90),
            refusals: Refusals::default(),
            limited_at: None,
            own_delays: OwnDelays::default(),
            unloaded: Unloaded::of(&start),
            recent: Trailing::default(),
            successes: 0,
            is_failing: false,
            is_throttled: false,
            is_answered: false,
            has_queued: false,
            overload: None,
            quota_test: None,
            drain: None,
            belief: Belief::default(),
            drained_at: now,
            began: now,
            start,
        }
    }

    /// Whether calls may have been rejected since `then`.
    pub fn has_limited_since(&self, then: MonoTime) -> bool {
        self.share() < Rate::ALL || self.limited_at >= Some(then)
    }

    /// Records a granted call. `number` must be unique in this ramp.
    pub fn granted(&mut self, now: MonoTime, number: u64, limits: CallLimits) {
        self.charge_grant(now);
        self.quota_test.iter_mut().for_each(QuotaTest::record_grant);
        let timeout = limits.timeout.into_iter().chain(self.assumed_timeout()).min();
        self.out.begin(now, number, self.unloaded.time(), CallLimits { timeout, ..limits });
    }

    /// Records the end of a call. Returns whether its outcome belongs to this ramp.
    pub fn ended(&mut self, now: MonoTime, number: u64, met: CallEnd) -> bool {
        let Some(call) = self.out.end(number) else { return false };
        let (delay, took) = (call.delay(now, self.unloaded.time()), now.since(call.at));
        let is_hit = took < self.start.hits.faster_than;
        if met == CallEnd::Success && !is_hit {
            self.out.record_success(number);
        }
        if met == CallEnd::Success {
            self.admissions.served.asked(now, 1);
            self.admissions.served_late_at = self.admissions.served_late_at.max((delay >= DELAY_TARGET).then_some(now));
        }
        let is_timeout = met == CallEnd::Failure && delay >= DELAY_TARGET;
        if met == CallEnd::Failure && self.unloaded.times_out {
            self.successes = 0;
            self.disregard(now, took);
            return true;
        }
        self.out.late_returns.record_end();
        if self.drain.is_some() || call.at < self.drained_at {
            return self.end_queued(now, took, met);
        }
        let has_failed = matches!(met, CallEnd::Failure | CallEnd::Throttled);
        if has_failed {
            self.is_throttled = met == CallEnd::Throttled || self.began_throttled() && !is_timeout;
        }
        if met == CallEnd::Throttled {
            // The usual failures may have been throttled calls too, which depend on load.
            self.unloaded.usually_failing = Rate::default();
        }
        if met == CallEnd::Success && delay >= DELAY_NONE || is_timeout {
            self.belief.record_late_call(now, if is_timeout { LateCall::Timeout } else { LateCall::Answer(took) });
        }
        if met == CallEnd::Success && !is_hit {
            self.unloaded.took(took, self.is_quiet() || self.has_just_drained());
        }
        self.admissions.completed += u32::from(matches!(met, CallEnd::Success | CallEnd::Answer));
        let newest = self.recent.at(now.count_of(BUCKET));
        // A cancelled or ignored call counts only if it was already too late.
        if met == CallEnd::Success || has_failed || delay >= delays::TOLERABLE {
            *newest = *newest + Delays::delayed_by(delay);
            self.own_delays.record(met == CallEnd::Success && delay < DELAY_NONE);
        }
        newest.failed = newest.failed.saturating_add(u32::from(has_failed));
        self.successes = if has_failed { 0 } else { self.successes.saturating_add(u32::from(met == CallEnd::Success)) };
        if self.successes == UNAFFECTED {
            // The failures have stopped, so any that return may depend on load.
            (self.unloaded.failing, self.unloaded.times_out) = Default::default();
        }
        self.is_answered |= met == CallEnd::Answer || met == CallEnd::Nothing && delay < DELAY_NONE;
        true
    }

    /// Records a permit that was returned unused. If it was mistaken for a delayed call, the climb resumes.
    pub fn returned(&mut self, now: MonoTime, number: u64) {
        let Some(call) = self.out.end(number) else { return };
        self.is_answered = true;
        if call.delay(now, self.unloaded.time()) >= DELAY_NONE {
            self.disregard(now, now.since(call.at));
        }
    }

    /// Records a call that was late for a reason other than a queue.
    fn disregard(&mut self, now: MonoTime, held: Duration) {
        if !self.start.switches.late_returns {
            return;
        }
        let was_counted = self.out.late_returns.grace(now).is_zero();
        self.out.late_returns.record_return(now, held);
        self.is_climbing |= was_counted && !self.out.late_returns.grace(now).is_zero();
    }

    /// Returns the tolerable latency of a call with this timeout.
    pub fn slow_limit(&self, timeout: Option<Duration>) -> Duration {
        tolerable_latency(self.unloaded.time(), timeout)
    }

    /// Returns the recent local delays and failures, including calls in flight.
    pub fn seen(&self, now: MonoTime) -> Delays {
        let ended = self.recent.left(now.count_of(BUCKET)).iter().fold(Delays::default(), |sum, seen| sum + *seen);
        if self.start.switches.early_signal && self.drain.is_none() {
            ended + self.out.so_far(now, self.unloaded.time(), self.drained_at)
        } else {
            ended
        }
    }

    /// The latency without a queue that peers may adopt. All calls since an overload began may have queued.
    pub fn shared_baseline(&self) -> Duration {
        if self.follows_trip() { self.unloaded.time() } else { self.unloaded.estimate() }
    }

    /// The estimated latency without a queue.
    pub fn baseline(&self) -> Duration {
        self.unloaded.time()
    }

    pub fn share(&self) -> Rate {
        self.level.share()
    }

    /// Whether it allows all calls, and any number in flight.
    pub fn is_unlimited(&self) -> bool {
        self.level == self.start.highest()
    }

    /// When the next decision is due; at nearly full share, when the ramp ends.
    pub fn next_step(&self) -> MonoTime {
        let full_since = self.full_since.filter(|_| self.refusals.share(self.looked) == Rate::default());
        full_since.map_or(self.decided + self.start.dwell, |since| since + FULL_FOR)
    }

    pub fn next_look(&self) -> MonoTime {
        self.looked + self.start.dwell / LOOKS
    }

    /// Evaluates local and peer delays. Returns the resulting step, if any.
    pub fn look(&mut self, now: MonoTime, peer_ramps: &[PeerRamp]) -> Option<RampStep> {
        self.looked = now;
        self.out.look(now);
        if self.is_draining(now) {
            return None;
        }
        peer_ramps.iter().for_each(|peer| self.unloaded.lower_to(peer.baseline));
        let own = self.seen(now);
        let fresh = peer_ramps.iter().filter(|peer| peer.age < SPAN);
        let all = fresh.fold(own, |all, peer| all + peer.seen.at_most(OF_ONE_PEER));
        self.own_delays.is_pool_delayed = all.without_hits(self.hit_share()).delay() >= DELAY_TARGET
            || self.is_failing && !self.own_delays.was_affected;
        let (all, peer_ramps) = if self.is_apart() { (own, &[][..]) } else { (all, peer_ramps) };
        let hosts = 1 + peer_ramps.iter().filter(|peer| peer.age < SPAN).count() as u64;
        if let Some(test) = &mut self.quota_test {
            match test.check(now, 0, Sample::of(all, hosts).throttled())? {
                Finding::Unrelated(failing) => return Some(RampStep::Needless { failing }),
                Finding::DependsOnLoad => self.quota_test = None,
            }
        }
        self.belief.record_check(
            now,
            self.level,
            Sample::of(all, hosts),
            self.unloaded.newest.max(self.out.tolerable / 2),
        );
        let all = all.without_hits(self.hit_share());
        self.has_queued |= u64::from(all.calls()) >= ANSWERS_MIN && all.delay() >= DELAY_TARGET;
        let is_delayed =
            if self.is_unlimited() { all.calls() >= ENOUGH && all.is_a_queue() } else { all.ends_a_climb() };
        // Half of the calls may be slow outer guards, so the fastest third must be delayed too.
        let is_delayed = is_delayed && (self.out.late_returns.grace(now).is_zero() || all.delay() >= DELAY_NONE);
        if self.is_climbing && is_delayed {
            (self.is_climbing, self.calm) = (false, 0);
            let back = self.start.lower(self.level, self.before.changed_by(BACK));
            if back < self.level {
                return self.go_to(now, back, StepCause::Delay);
            }
        }
        // An overload is held by the limit alone, at the full share.
        if let Some(since) = self.full_since.as_mut().filter(|_| self.overload.is_some()) {
            *since = self.limited_at.unwrap_or_default().max(*since);
        }
        let is_full = self.full_since.is_some_and(|since| now.since(since) >= FULL_FOR);
        let is_relieved = self.is_unlimited() || !self.belief.is_queued();
        if is_full && is_relieved && self.refusals.share(now) == Rate::default() && !self.delays_waiters() {
            return Some(RampStep::Done);
        }
        self.decide(now, own, all, peer_ramps)
    }

    /// Adjusts the level once per dwell. Without any outcome yet, it waits for the calls in flight.
    fn decide(&mut self, now: MonoTime, own: Delays, all: Delays, peer_ramps: &[PeerRamp]) -> Option<RampStep> {
        let has_stayed = now.since(self.stage.since) >= STAGE_MAX;
        // Under a small quota, most stages have no call, so that must not count as being idle.
        let is_idle = self.out.is_empty() && !(self.is_failing && self.may_be_quota());
        // The load of long calls builds up gradually at any share. Their limit in flight still waits for outcomes.
        let is_gradual = self.start.usual.median >= LONG_CALL && self.is_climbing && self.start.steps.is_none();
        let is_reported = all.calls() > 0 || self.is_answered || is_idle || is_gradual && self.share() < Rate::ALL;
        if now < self.decided + self.dwell() + self.first_stage_extension() || !is_reported && !has_stayed {
            return None;
        }
        let unloaded = self.unloaded.time();
        let is_refuted = self.test_belief(now, peer_ramps);
        // Delays are relative to the unloaded latency.
        let all = if self.unloaded.time() == unloaded { all } else { Delays::default() };
        let fails = self.is_failing;
        let is_calm = !fails && all.delay() < DELAY_NONE && !self.is_interrupted();
        self.calm = if is_calm { self.calm.saturating_add(1) } else { 0 };
        // The climb resumes when the trouble turns out not to depend on load, or when capacity is clearly back.
        let calm_stages = CALM_STAGES << u8::from(self.belief.was_saturated);
        self.is_climbing = !fails && (self.is_climbing || is_refuted || self.calm > calm_stages);
        let level = if has_stayed {
            self.start.above(self.level)
        } else {
            let most = match fails {
                false => Level::UNLIMITED,
                // Under a small quota, a host has few calls in a stage.
                true if own.failed == 0 && (!self.may_be_quota() || all.failed == 0 || self.successes > 2) => {
                    self.level
                }
                true => self.start.lower(self.level, Level::of(self.share()).changed_by(FAILING)),
            };
            let steered = self.next_level(all.delay(), all.calls()).min(most);
            self.tested_level(steered, all.delay())
        };
        // A host needs calls of its own to find out whether it is affected.
        let is_untested = self.start.steps.is_none() && !self.own_delays.was_affected && self.out.is_empty();
        self.own_delays.was_held_back |= is_untested && level < self.level.min(Level::of(SHARE_COLD));
        let level = if is_untested { level.max(self.level.min(Level::of(SHARE_COLD))) } else { level };
        let level = self.follow_completed(now, level);
        (self.decided, self.is_answered) = (now, false);
        let is_held = fails && self.may_be_quota() || self.belief.has_prompt_calls();
        if self.start.steps.is_none() && !is_held && level < self.level.min(Level::of(SHARE_LEAST)) {
            return Some(RampStep::Failed);
        }
        let why = match level < self.level {
            false => StepCause::Borne,
            true if fails => StepCause::Failures,
            true => StepCause::Delay,
        };
        if level == self.level { None } else { self.go_to(now, level, why) }
    }

    /// A high first share may already be too much, and no call shows that before it exceeds the usual latency.
    fn first_stage_extension(&self) -> Duration {
        let is_untested = self.stage.number == 1 && self.is_climbing && self.is_adaptive() && self.share() > SHARE_COLD;
        if is_untested && self.start.usual.median < LONG_CALL {
            self.start.usual.p90.min(self.start.dwell)
        } else {
            Duration::ZERO
        }
    }

    /// Adopts the host's first answers as the usual latency, if there was no baseline before the outage. Once there has
    /// been a queue, they are adopted only if the current estimate came from cache hits, or is so low that the ramp
    /// could not rise otherwise.
    pub fn adopt_baseline(&mut self, misses: Misses) {
        let is_plausible = !self.has_queued || self.unloaded.time() < misses.hits.faster_than;
        // A job fills the queue, and the calls that found it empty then resemble hits.
        let is_trusted =
            self.is_quiet() || is_plausible && !self.has_endless_demand() || self.unloaded.is_far_below(misses.latency);
        if self.start.usual.p90.is_zero() && self.overload.is_none() && is_trusted {
            self.start.hits = misses.hits;
            self.accept_latency(misses.latency);
        }
    }

    /// The share of the calls to leave out as cache hits. While the others time out at any load, only they can show a
    /// queue.
    fn hit_share(&self) -> Rate {
        if self.unloaded.times_out { Rate::default() } else { self.start.hits.share }
    }

    /// Stops counting such latencies as a delay.
    fn accept_latency(&mut self, usual: UsualLatency) {
        self.unloaded.raise_to(usual);
        self.out.rebase(self.unloaded.time(), usual.p90);
    }

    /// Ignores the reports of peers until a local call is late or fails.
    pub fn presume_unaffected(&mut self) {
        self.own_delays.presume_unaffected();
    }

    /// Whether the reports of peers are ignored.
    fn is_apart(&self) -> bool {
        self.start.switches.own_probes && self.own_delays.contradict_peers()
    }

    /// Whether the ramp is in its first stages, before any overload.
    fn is_quiet(&self) -> bool {
        self.is_climbing && self.stage.number <= QUIET_STAGES
    }

    /// Whether too few calls have succeeded for the ramp's load to explain a failure.
    pub fn has_just_begun(&self) -> bool {
        self.is_quiet() && self.unloaded.calls < FIRST_CALLS
    }

    /// Returns the next level for a `delay` measured over `calls` calls.
    fn next_level(&mut self, delay: u32, calls: u32) -> Level {
        if self.start.steps.is_some() {
            return if delay < DELAY_TARGET {
                self.start.above(self.level)
            } else {
                self.start.lower(self.level, self.level)
            };
        }
        // Even a slight overload keeps a queue growing, so steering by length alone would oscillate.
        let growth = i64::from(delay) - i64::from(std::mem::replace(&mut self.delay, delay));
        if self.is_climbing && (delay < DELAY_NONE || self.level == Level::UNLIMITED) {
            // Having no calls does not slow the ramp, and in the first stage peers have had no time to report.
            let says_enough = calls == 0 || calls >= ENOUGH || self.stage.number == 1;
            return self.level.changed_by(if says_enough { STEP_MAX } else { STEP_MAX / 2 });
        }
        let gap = i64::from(DELAY_TARGET) - i64::from(delay);
        self.level.changed_by(gap * if gap > 0 { GAIN_UP } else { GAIN_DOWN } - growth * DAMPING)
    }

    /// Begins a stage. Returns the step if the share has changed.
    fn go_to(&mut self, now: MonoTime, level: Level, why: StepCause) -> Option<RampStep> {
        let (before, share) = (self.share(), level.share());
        if before < Rate::ALL {
            self.limited_at = Some(now);
        }
        self.before = self.level.min(level);
        self.level = level;
        let full_for = self.full_since.map_or(self.was_full_for, |since| now.since(since));
        self.full_since = (share >= NEARLY_ALL).then(|| now.before(full_for));
        self.was_full_for = if why == StepCause::Delay { Duration::ZERO } else { full_for };
        self.decided = now;
        self.stage = RampStage { number: self.stage.number.saturating_add(1), since: now };
        (share != before).then_some(RampStep::To { share, why })
    }
}

/// Below this share the ramp fails, and the service is probed again.
const SHARE_LEAST: Rate = Rate::percent(2);

/// The shortest stage, before jitter: long enough that the last quarter of a second reflects only this stage.
pub const DWELL: Duration = Duration::from_millis(300);

/// The longest stage, so that peers with problems of their own cannot stall a ramp.
pub const STAGE_MAX: Duration = Duration::from_secs(10);

/// The breaker closes after this long at nearly full share.
pub const FULL_FOR: Duration = Duration::from_secs(10);

/// A share from here up counts as full, because a service whose normal latency is close to its callers' timeout always
/// shows some delay.
const NEARLY_ALL: Rate = Rate::percent(95);

/// Checks per dwell: one every 50 ms, a fifth of the observed span.
const LOOKS: u32 = 6;
const LOOKS_NANOS: u64 = DWELL.as_nanos() as u64 / LOOKS as u64;

/// The first stages have no queue yet, so their latency is the baseline.
const QUIET_STAGES: u32 = 2;

/// The successes after which a ramp is no longer new. If a tier below rejects half of the calls, one of this many
/// nearly always fails.
const FIRST_CALLS: u32 = 8;

/// Calls that usually take this long outlast the whole climb of the share.
pub const LONG_CALL: Duration = Duration::from_secs(2);

/// The largest step, as a part of the share in parts per million. Doubling overshoots a cold service by a third.
pub const STEP_MAX: i64 = 500_000;

/// The controller's gains: the change of the level, in parts per million, for each thousandth of the tolerable delay.
/// `GAIN_UP` applies below the target, `GAIN_DOWN` above it, and `DAMPING` to the delay's growth since the last stage.
/// Without any delay, the level rises by a tenth per stage.
const GAIN_UP: i64 = 300;
const GAIN_DOWN: i64 = 150;
const DAMPING: i64 = 100;

/// Most calls counted per peer, enough for a host with a thousand a second. One bad report must not outweigh all
/// others.
const OF_ONE_PEER: u32 = 500;

/// The fewest calls for a full step, because fewer may miss a delay by chance. Without this, a service that can serve
/// 30 calls a second is sent 1.5 times that.
const ENOUGH: u32 = 6;

/// The extra cut below the previous stage when a climb ends, because a queue has already formed.
const BACK: i64 = -150_000;

/// After this many stages without a sign of overload, the level has risen by half, and climbs again. After a queue that
/// delayed every call, it waits twice as long, because that rise may only have undone the last cut.
const CALM_STAGES: u32 = 4;

/// A host with this many successes in a row ignores the failures of its peers, which may be outliers.
const UNAFFECTED: u32 = 20;

/// The cut per stage while more calls fail than without load, in parts per million of the share.
const FAILING: i64 = -200_000;

#[cfg(test)]
mod tests;
