//! How long a service takes to answer, as far as that is needed to tell a service that hangs from a caller in a hurry.
//!
//! A caller who gives up says nothing by itself: a user may leave, and of two hedged calls one is always dropped. It speaks
//! against the service if the call had been out for several times what calls usually take. The last sixteen answers are kept, and
//! the third longest of them is what is usual: two slow ones change nothing, and where one call in five is a long one that is
//! usual too. While nearly nothing is known, a tenth of a second is what a caller must have waited: whom nobody ever
//! answered for so long has waited for a service that is not there.
//!
//! Clients report how long a call took with its permit, and for other calls once in a while.

use std::time::Duration;

use crate::core::outcome::{Call, Outcome};

/// How long the last answers of a service took.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AnswerTimes {
    /// In microseconds, the newest in place of the oldest.
    latest: [u32; KEPT],
    /// How many there have been, as far as that matters: from `KEPT` to twice as many it goes round.
    seen: u8,
}

impl AnswerTimes {
    /// The service has answered after so long.
    #[inline]
    pub fn note(&mut self, took: Duration) {
        self.latest[usize::from(self.seen) % KEPT] = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
        self.seen = if self.seen + 1 == 2 * KEPT as u8 { KEPT as u8 } else { self.seen + 1 };
    }

    /// What a call was whose caller gave up after so long: a timeout, or nothing.
    pub fn given_up_after(&self, waited: Duration) -> Outcome {
        if waited >= self.patience() { Outcome::Timeout } else { Outcome::Cancelled }
    }

    /// What an abandoned call was. `out` is how long it was out, where the report does not say.
    #[cold]
    pub fn interpret(&self, call: &Call, out: Duration) -> Call {
        let waited = call.duration.unwrap_or(out);
        Call { outcome: self.given_up_after(waited), duration: Some(waited), ..call.clone() }
    }

    /// How long a caller must have waited to say something.
    pub fn patience(&self) -> Duration {
        let known = usize::from(self.seen).min(KEPT);
        let mut sorted = self.latest;
        let sorted = &mut sorted[..known];
        sorted.sort_unstable();
        // Of few the longest is as good as any.
        let (slow, least) = if known < KEPT / 2 { (0, UNKNOWN) } else { (SLOW_ONES, SOON) };
        let usual = sorted.iter().rev().nth(slow).map_or(Duration::ZERO, |us| Duration::from_micros((*us).into()));
        (usual * SEVERAL).max(least)
    }
}

/// So many answers are kept: clients tell how long one took about once a second, so they are of the last minute or less.
const KEPT: usize = 16;

/// So many of them may be slower than usual.
const SLOW_ONES: usize = 2;

/// Of two hedged calls the slower one is dropped after twice the usual time or so, and three times is more than that.
const SEVERAL: u32 = 3;

/// What a caller must have waited where next to nothing is known: people take what is faster for immediate.
const UNKNOWN: Duration = Duration::from_millis(100);

/// Who gives up sooner says nothing of any service: clients may measure with a coarse clock.
const SOON: Duration = Duration::from_millis(25);

#[cfg(test)]
mod tests;
