//! What a ramp begins with, what it is told by peers, and what it answers.

use std::sync::Arc;
use std::time::Duration;

use super::{Delays, STEP_MAX, times};
use crate::core::guards::Guards;
use crate::core::policy::Rate;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RampStart {
    pub share: Rate,
    /// Shares to take one after the other, up while calls are not delayed and down while they are; `None` to be steered.
    pub steps: Option<Arc<[Rate]>>,
    /// How long a call takes when nobody else calls: what the fastest good probe took.
    pub usual: Duration,
    /// How long the faster ones of its calls took before the trouble. That is no queue, or one that was borne.
    pub before: Duration,
    /// How long a stage lasts at least on this host: [`super::DWELL`], give or take a tenth, so that hosts do not step together.
    pub dwell: Duration,
    /// What the share has saved up, in parts per million of a call: chance, so that hosts do not send their first calls
    /// together.
    pub credit: u32,
    pub guards: Guards,
}

impl RampStart {
    /// The first share after a service was away for so long, where all who ramp want so many calls per 1,000 s. All, if that
    /// is no more than a service bears that has just answered probes: one that is called a few times a second needs no ramp.
    pub fn first_share(away: Duration, demand: u64, steps: Option<&[Rate]>) -> Rate {
        let least = steps.and_then(<[Rate]>::first).copied().unwrap_or_else(|| after(away));
        let harmless = u32::try_from(HARMLESS * 1_000_000 / demand.max(1)).ok().and_then(Rate::from_ppm);
        least.max(harmless.unwrap_or(Rate::ALL))
    }

    /// The share a step above this one: the next that is given, or half as much again.
    pub(super) fn above(&self, share: Rate) -> Rate {
        match &self.steps {
            Some(steps) => steps.iter().find(|step| **step > share).copied().unwrap_or(Rate::ALL),
            None => times(share, STEP_MAX),
        }
    }

    /// A share below this one: the next that is given, or `free` where none are.
    pub(super) fn lower(&self, share: Rate, free: Rate) -> Rate {
        match &self.steps {
            Some(steps) => steps.iter().rev().find(|step| **step < share).copied().unwrap_or(share),
            None => free,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallEnd {
    Success,
    Failure,
    /// An answer that says nothing but that the service is there: it may come from somewhere before any queue.
    Answer,
    /// Nothing that says anything.
    Nothing,
}

/// What a peer that ramps too has told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerRamp {
    pub seen: Delays,
    /// How long a call takes when there is no queue, as far as it knows.
    pub usual: Duration,
    /// How long ago it said so.
    pub age: Duration,
}

/// What follows from a look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RampStep {
    /// It has another share.
    To { share: Rate, why: StepCause },
    /// It has been full for long enough.
    Done,
    /// So little is borne that it is none.
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepCause {
    /// Its calls were borne, or there were none for too long.
    Borne,
    Delay,
    /// Its calls failed, or never came back.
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

/// What goes first after so long: a service has not become cold within a second, and a cold one serves some tenths of what it
/// did. With 30 % of its calls at once the queue of a cold one is 30 ms longer; with 20 % a warm one is full 0.3 s later.
fn after(away: Duration) -> Rate {
    let warm = Rate::of(WARM_FOR.as_millis() as u64, away.max(WARM_FOR).as_millis() as u64);
    warm.unwrap_or_default().max(SHARE_COLD)
}

const WARM_FOR: Duration = Duration::from_secs(1);
pub(super) const SHARE_COLD: Rate = Rate::percent(23);

/// So many calls in 1,000 s harm nobody who has just answered probes faster than that.
const HARMLESS: u64 = 5_000;
