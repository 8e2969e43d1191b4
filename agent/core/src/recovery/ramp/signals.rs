//! The inputs and outputs of a ramp.

use std::sync::Arc;
use std::time::Duration;

use super::{Delays, Level, STEP_MAX};
use crate::baseline::{Hits, UsualLatency};
use crate::policy::Rate;
use crate::reason::Overload;
use crate::switches::RuleSwitches;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RampStart {
    pub share: Rate,
    /// Fixed shares to step through: up while calls are not delayed, down while they are. `None` for an adaptive ramp.
    pub steps: Option<Arc<[Rate]>>,
    /// The most demand that counts, in calls per 1,000 s. `None` if the share must be exact.
    pub reference: Option<u32>,
    /// The latency without load, estimated from the fastest successful probe.
    pub baseline: Duration,
    /// The service's baseline without its cache hits; zero if unknown.
    pub usual: UsualLatency,
    pub hits: Hits,
    /// Whether other pools ramp too. They may have built a queue before the first probe from here.
    pub is_shared: bool,
    /// The failure rate that Closed tolerated at full traffic.
    pub usually_failing: Rate,
    /// The share that allows five calls a second on all hosts together.
    pub harmless: Rate,
    /// The shortest stage on this host: [`super::DWELL`], give or take a tenth, so that hosts do not step together.
    pub dwell: Duration,
    /// The initial credit, in millionths of a call. It is random, so that hosts do not send their first calls together.
    pub credit: u32,
    pub switches: RuleSwitches,
}

/// The starting point of a ramp that begins in an overload, without a trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OverloadEntry {
    pub cause: Overload,
    /// An estimate of the capacity, as a share of the demand.
    pub share: Rate,
    /// The estimated latency without a queue.
    pub baseline: Duration,
    /// The longest timeout to assume, so that the ramp does not aim for a latency at which calls are overdue.
    pub timeout: Option<Duration>,
    /// The latency before the overload.
    pub usual: Duration,
    /// The longest wait for the existing queue to drain; zero if there is none.
    pub drain: Duration,
    /// How long calls have been throttled, if that is the cause.
    pub throttled_for: Duration,
}

impl OverloadEntry {
    /// The share of the demand that the service completes, if the rest queues.
    pub fn share_of_completed(&self) -> Option<Rate> {
        (!self.drain.is_zero()).then_some(self.share)
    }

    /// Whether the ramp would allow at least two calls in flight at this rate, in calls per 1,000 s.
    pub fn has_parallel_calls(&self, rate: u32) -> bool {
        u128::from(rate) * self.baseline.as_millis() >= 1_000_000
    }
}

impl RampStart {
    /// Limits the local `demand` that counts to a little more than the `completed` calls. Both are per 1,000 s.
    #[must_use]
    pub fn with_reference(self, completed: u32, demand: u32) -> Self {
        let reference = completed.saturating_add(completed / 4).max(REFERENCE_MIN);
        let counted = Rate::of(reference.into(), demand.into()).unwrap_or(Rate::ALL);
        let harmless = Rate::of(self.harmless.ppm().into(), counted.ppm().into()).unwrap_or(Rate::ALL);
        Self { reference: self.switches.reference.then_some(reference), harmless, ..self }
    }

    /// Returns the first share after an outage of length `away`, for a total `demand` in calls per 1,000 s. It is 100 %
    /// if that demand is harmless: a service that is called a few times a second needs no ramp.
    pub fn first_share(away: Duration, demand: u64, steps: Option<&[Rate]>) -> Rate {
        let least = steps.and_then(<[Rate]>::first).copied().unwrap_or_else(|| after(away));
        least.max(Self::harmless_share(demand))
    }

    /// Returns the share of a total `demand`, in calls per 1,000 s, that cannot overload a service.
    pub fn harmless_share(demand: u64) -> Rate {
        Rate::of(HARMLESS, demand).unwrap_or(Rate::ALL)
    }

    /// Whether an outage of length `away` was too short to lower the first share, at a total `demand` that can overload
    /// a service.
    pub fn may_be_overload(away: Duration, demand: u64) -> bool {
        away <= WARM_FOR && demand > HARMLESS
    }

    /// Returns the next higher fixed step, or 1.5 times `level` in an adaptive ramp.
    pub(super) fn above(&self, level: Level) -> Level {
        match &self.steps {
            Some(steps) => Level::of(steps.iter().find(|step| **step > level.share()).copied().unwrap_or(Rate::ALL)),
            None => level.changed_by(STEP_MAX),
        }
    }

    /// Returns the next lower fixed step, or `free` in an adaptive ramp.
    pub(super) fn lower(&self, level: Level, free: Level) -> Level {
        match &self.steps {
            Some(steps) => steps.iter().rev().find(|step| **step < level.share()).copied().map_or(level, Level::of),
            None => free,
        }
    }

    /// Returns the level at which calls in flight are not limited.
    pub(super) fn highest(&self) -> Level {
        if self.steps.is_some() { Level::of(Rate::ALL) } else { Level::UNLIMITED }
    }

    /// Returns the share up to which failures are taken not to depend on load.
    pub(super) fn lightest(&self) -> Rate {
        let first_step = self.steps.as_deref().and_then(<[Rate]>::first).copied().unwrap_or_default();
        first_step.max(self.harmless).max(SHARE_LIGHT)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallEnd {
    Success,
    Failure,
    Throttled,
    /// An ignored answer. It shows that the service is up, but may have bypassed the queue.
    Answer,
    /// The call gives no evidence.
    Nothing,
}

/// The report of a ramping peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerRamp {
    pub share: Rate,
    pub seen: Delays,
    /// Its estimate of the latency without a queue.
    pub baseline: Duration,
    pub age: Duration,
    /// How long it has been ramping.
    pub lasted: Duration,
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RampStep {
    /// The share changed.
    To { share: Rate, why: StepCause },
    /// The share has been nearly full for long enough, and the ramp ends.
    Done,
    /// This share of the calls is throttled at any load.
    Needless { failing: Rate },
    /// The share fell below the minimum.
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepCause {
    /// The service tolerated the calls, or there were none for too long.
    Borne,
    Delay,
    /// Calls failed, or never ended.
    Failures,
}

impl StepCause {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Borne => "borne",
            Self::Delay => "delay",
            Self::Failures => "failures",
        }
    }
}

/// Returns the first share after an outage. A service stays warm for a second, and a cold one has a few tenths of its
/// capacity. Starting at 30 % adds 30 ms to a cold one's queue; at 20 % a warm one is full 0.3 s later.
fn after(away: Duration) -> Rate {
    let warm = Rate::of(WARM_FOR.as_millis() as u64, away.max(WARM_FOR).as_millis() as u64);
    warm.unwrap_or_default().max(SHARE_COLD)
}

const WARM_FOR: Duration = Duration::from_secs(1);
pub(super) const SHARE_COLD: Rate = Rate::percent(23);

/// Just above the first share of a cold service.
const SHARE_LIGHT: Rate = Rate::percent(25);

/// Calls per 1,000 s that are safe for a service that has just answered probes at a higher rate.
const HARMLESS: u64 = 5_000;

/// The reference of a host that has completed few calls or none.
const REFERENCE_MIN: u32 = 10_000;
