//! Distinguishes abandoned calls from hedged ones.
//!
//! A dropped call may mean that the service hangs. It means nothing if the call had barely started or was *hedged*: the
//! caller sent the request twice, took the first response and dropped the other call. The library cannot see which
//! calls belong together, but the loser started earlier and is dropped right after the later call is answered. Each
//! response excuses only one dropped call, so that a busy service cannot hide calls that hang.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Remembers a service's latest timed response.
#[derive(Debug, Default)]
pub(crate) struct HedgeDetector(Mutex<Option<TimedResponse>>);

#[derive(Clone, Copy, Debug)]
struct TimedResponse {
    began: Instant,
    came: Instant,
}

impl HedgeDetector {
    /// Records a response and its latency.
    pub(crate) fn note(&self, now: Instant, took: Duration) {
        let answer = now.checked_sub(took).map(|began| TimedResponse { began, came: now });
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = answer;
    }

    /// Returns whether a call dropped after `took` was abandoned. If not, it says nothing about the service.
    pub(crate) fn was_abandoned(&self, now: Instant, took: Duration) -> bool {
        if took < ABANDONED_MIN {
            return false;
        }
        let began = now.checked_sub(took);
        let stands_for_it = |answer: &mut TimedResponse| {
            let is_later = began.is_some_and(|began| answer.began > began);
            is_later && now.saturating_duration_since(answer.came) < HEDGE_WINDOW
        };
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take_if(stands_for_it).is_none()
    }
}

/// A call dropped sooner than this counts as cancelled: no real timeout is this short.
const ABANDONED_MIN: Duration = Duration::from_millis(5);

/// How soon after a response the hedged call must be dropped. Much longer than dropping a future or aborting a task
/// takes, but short compared with the gap between calls.
const HEDGE_WINDOW: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn call_dropped_at_once_is_not_abandoned() {
        let (answered, now) = (HedgeDetector::default(), Instant::now());
        assert!(!answered.was_abandoned(now, Duration::ZERO));
        assert!(!answered.was_abandoned(now, ABANDONED_MIN - Duration::from_nanos(1)));
        assert!(answered.was_abandoned(now, ABANDONED_MIN));
    }

    #[test]
    fn an_answer_stands_for_one_earlier_call_that_is_dropped_at_once() {
        let start = Instant::now() + 1_000 * MS;
        let dropped_after = |later: Duration, began: Duration| {
            let answered = HedgeDetector::default();
            // It began at 100 ms and came at 150 ms.
            answered.note(start + 150 * MS, 50 * MS);
            let now = start + 150 * MS + later;
            let took = now.saturating_duration_since(start + began);
            [answered.was_abandoned(now, took), answered.was_abandoned(now, took)]
        };
        assert_eq!(dropped_after(Duration::ZERO, Duration::ZERO), [false, true], "hedged, and one more");
        assert_eq!(dropped_after(HEDGE_WINDOW, Duration::ZERO), [true, true], "too late to have been dropped for it");
        assert_eq!(dropped_after(Duration::ZERO, 101 * MS), [true, true], "it began after the one that was answered");
    }
}
