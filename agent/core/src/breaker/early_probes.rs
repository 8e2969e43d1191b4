//! Decides when a service is probed before the wait in Open is over.
//!
//! A long wait is cheap for a service that is rarely called, but costs a busy one all its calls. So a service that had
//! steady traffic is probed on a timer. After a quick failure, probes are about as frequent as in a cluster trip. After
//! a slow one, their rate is in proportion to that traffic. A timer gives each rejection an accurate retry time, and
//! does not depend on how many calls the tiers above allow. For any service, ten rejected calls also earn a probe, and
//! so does a peer's success.
//!
//! Without steady traffic, the timer starts after three seconds of rejections, or three seconds after the trip if calls
//! ran in parallel. Those workers would otherwise all sleep through the full retry time, although their own rejections
//! shorten the wait.
//!
//! A failed early probe does not reopen the breaker, so that an outage is not a stream of transitions. Two kinds of
//! quick failure do not even start a pause, here or in a cluster trip: see [`Breaker::excuse`].
//!
//! One kind is a lost connection after steady traffic, up to 100 times for each host and outage. The other is any quick
//! error within 5 s of a sign that the service is back. Such a sign is a successful probe, or the first answer after
//! refused connections, unless that is a 429 or 503.

use std::time::Duration;

use rand_core::Rng;

use super::Breaker;
use super::backoff::with_equal_jitter;
use super::state::{Pace, State};
use super::traffic::SILENCE;
use crate::calls::counts::Sample;
use crate::outcome::Call;
use crate::policy::{DEFAULT_VERDICT, Recovery};
use crate::reason::Reason;
use crate::recovery::ramp::LONG_CALL;
use crate::time::MonoTime;

/// The probes since the breaker was last Closed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct EarlyProbes {
    not_before: MonoTime,
    /// The calls that have arrived since the last failure.
    asked: u32,
    /// Trips and failed probes.
    failures: u32,
    pub(super) is_timed: bool,
    /// Whether the success of a peer has earned the next probe.
    pub(super) follows_peers: bool,
    /// When a call last failed while others were in flight.
    parallel_at: Option<MonoTime>,
    /// The excused failures on connections that may have been dead.
    flushed: u32,
    /// The time of the latest successful probe, or else of the first answer after refused connections.
    answered_at: Option<MonoTime>,
    /// Whether a failure was excused because it came soon after `answered_at`.
    pub(super) are_mixed: bool,
}

impl EarlyProbes {
    /// Returns a state that allows no early probe before `until`.
    pub(super) fn not_before(until: MonoTime) -> Self {
        Self { not_before: until, ..Self::default() }
    }

    /// Counts calls that arrive during the wait. Returns when a probe may start, once one is earned.
    pub(super) fn ask(&mut self, calls: u32) -> Option<MonoTime> {
        self.asked = self.asked.saturating_add(calls);
        (self.asked > REJECTIONS).then_some(self.not_before)
    }

    /// Whether the next probe is an early one.
    pub(super) fn applies(&self) -> bool {
        self.is_timed || self.asked > REJECTIONS
    }
}

impl Breaker {
    /// Starts the pause after a trip or a failed probe. Returns when the next probe is due, at the latest after `wait`.
    pub(super) fn schedule_probe(
        &mut self,
        now: MonoTime,
        wait: Duration,
        reason: &Reason,
        rng: &mut dyn Rng,
    ) -> MonoTime {
        let is_busy = self.traffic.has_lasted() || self.is_in_demand(now);
        let is_quick = reason.follows_failure() && self.failures.is_latest_quick();
        let is_parallel = is_quick && self.early.parallel_at.is_some_and(|at| now.since(at) < PARALLEL_FOR);
        let (is_timed, is_quick) = (is_busy || is_parallel, is_busy && is_quick);
        let longest = if is_quick { QUICK_PAUSE_MAX } else { PAUSE_MAX };
        let pause = PAUSE_FIRST.saturating_mul(2_u32.saturating_pow(self.early.failures)).min(longest);
        let (pause, failures) = (with_equal_jitter(pause, rng), self.early.failures.saturating_add(1));
        self.early =
            EarlyProbes { not_before: now + pause, asked: 0, failures, is_timed, follows_peers: false, ..self.early };
        let least = match (is_quick, is_busy) {
            (true, _) => Some(pause),
            (false, true) => self.traffic.time_of(CALLS_PER_SLOW_PROBE),
            (false, false) => is_parallel.then_some(DEMAND_FOR + pause),
        };
        now + least.map_or(wait, |least| least.max(pause).min(wait))
    }

    /// The time since the breaker's latest failure, if a peer's success in that time would shorten its wait.
    pub fn awaits_peers_for(&self, now: MonoTime) -> Option<Duration> {
        let is_waiting = matches!(self.state, State::Open { until } | State::HalfOpen { pace: Pace::Paused(until), .. } if now < until);
        Some(now.since(self.failed_at))
            .filter(|waited| is_waiting && self.switches.peer_probes && *waited >= PEER_PAUSE)
    }

    /// Records that a peer's call has succeeded. Returns whether that has shortened the wait.
    pub fn follow_peers(&mut self, now: MonoTime) -> bool {
        let is_earned = now >= self.early.not_before && self.earn_probe(now, REJECTIONS + 1);
        self.early.follows_peers |= is_earned;
        is_earned
    }

    /// Records that a call has failed while others were in flight.
    pub fn note_parallel_failure(&mut self, now: MonoTime) {
        self.early.parallel_at = self.switches.parallel_probes.then_some(now);
    }

    /// Whether calls have kept coming since the trip, as when a caller starts during an outage.
    fn is_in_demand(&self, now: MonoTime) -> bool {
        self.early.is_timed || self.demand.lasted(now) >= DEMAND_FOR && self.demand.rate(now) >= DEMAND_MIN
    }

    /// The number of successful early probes that a recovery needs. If calls are long and the failures were quick, one
    /// is enough, because the slowest of several probes can take many times as long.
    pub(super) fn successes_needed(&self) -> u64 {
        let verdict = self.policy.half_open.verdict;
        let is_long =
            self.early.is_timed && self.before.misses.latency.median >= LONG_CALL && !self.failures.are_slow();
        if is_long && verdict == DEFAULT_VERDICT { 1 } else { verdict.probes() }
    }

    /// Records the outcome of a probe, after a local trip or in a cluster trip.
    pub fn note_probe(&mut self, now: MonoTime, sample: Sample) {
        if sample.is_failure() {
            self.failed_at = now;
            self.failures.record(sample, self.is_slow(sample));
        } else {
            (self.early.answered_at, self.traffic.succeeded_at) = (Some(now), now);
        }
    }

    /// Returns whether a quick failure after a trip is disregarded, so that the next call follows at once.
    ///
    /// - A lost connection may have died in its pool during the outage, and only a call removes it. That is bounded,
    ///   because a TCP proxy in front of a dead service resets every connection.
    /// - Once a probe succeeds or connections are accepted again, the service may work in part. Paced probes would take
    ///   long to find its successes.
    pub fn excuse(&mut self, now: MonoTime, call: &Call, sample: Sample) -> bool {
        let is_probe = match &self.state {
            State::HalfOpen { pace: Pace::Early | Pace::Paused(_), .. } | State::ClusterTrip { open_until: None } => {
                true
            }
            State::Ramping(ramp) if ramp.follows_trip() && self.policy.tolerates_before_trip() => false,
            _ => return false,
        };
        let is_quick = sample.is_failure() && !self.is_slow(sample);
        if !is_quick || self.policy.recovery == Recovery::Fixed || self.retry_at(now).is_some() {
            return false;
        }
        let is_answer = call.cause().is_some_and(|cause| cause.is_answer() && !cause.may_be_overload());
        if is_probe && is_answer && !sample.is_throttled() && self.traffic.has_lasted() && self.failures.was_refused {
            self.early.answered_at.get_or_insert(now);
        }
        let is_back = self.early.answered_at.is_some_and(|at| at >= self.since && now.since(at) < SILENCE);
        let is_partial = self.switches.partial_probes && is_probe && is_back && self.may_work_in_part();
        let is_flushed = self.switches.dead_connections
            && call.may_have_lost_connection()
            && self.traffic.has_lasted()
            && self.early.flushed < FLUSHED_MAX;
        self.early.flushed += u32::from(is_flushed);
        self.early.are_mixed |= is_partial;
        is_partial || is_flushed
    }
}

/// This many rejected calls earn a probe. It is high enough that a script that checks for a rejection after a trip
/// still sees one.
pub const REJECTIONS: u32 = 10;

/// After a slow failure, the timer waits for as long as this many calls usually take. That is more than [`REJECTIONS`],
/// so the timer adds few probes that hang. It is meant for callers that sleep instead of asking again.
const CALLS_PER_SLOW_PROBE: u32 = 15;

/// The pause between probes starts as in a cluster trip, and doubles up to one of the maximums below.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
const QUICK_PAUSE_MAX: Duration = Duration::from_millis(600);

/// The time after a failure before a peer's success earns a probe. Peers may keep succeeding while this host alone
/// cannot reach the service.
const PEER_PAUSE: Duration = Duration::from_secs(5);

/// Rejected calls count as steady traffic once they have lasted this long, at a rate of at least [`DEMAND_MIN`] calls
/// per 1,000 s.
const DEMAND_FOR: Duration = Duration::from_secs(3);
const DEMAND_MIN: u32 = 2_000;

/// How long a failure among parallel calls is remembered. Workers that back off may take this long to cause a trip.
const PARALLEL_FOR: Duration = Duration::from_secs(15);

/// The lost connections that a host excuses in one outage: PostgreSQL's default limit for all clients.
const FLUSHED_MAX: u32 = 100;
