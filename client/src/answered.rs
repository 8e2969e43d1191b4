//! Telling a caller who gave up from one who had his answer.
//!
//! A call that its caller drops may say that the service hangs. It says nothing where the caller had hardly begun, or had
//! *hedged*: sent the same question again, taken the answer that came first, and dropped the other. Nobody tells us which
//! calls belong together. But the one that is dropped began earlier, and is dropped at once when the later one is answered.
//! Each answer stands for one dropped call, so that a busy service does not excuse all that hang.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The last answer of a service that was timed.
#[derive(Debug, Default)]
pub(crate) struct HedgeDetector(Mutex<Option<TimedResponse>>);

#[derive(Clone, Copy, Debug)]
struct TimedResponse {
    began: Instant,
    came: Instant,
}

impl HedgeDetector {
    /// A call was answered that took so long.
    pub(crate) fn note(&self, now: Instant, took: Duration) {
        let answer = now.checked_sub(took).map(|began| TimedResponse { began, came: now });
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = answer;
    }

    /// Whether a call that is dropped after so long was given up. Otherwise it says nothing about the service.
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

/// A call that is dropped so soon did not happen: nobody gives a service less time.
const ABANDONED_MIN: Duration = Duration::from_millis(5);

/// From an answer to the end of the call it stands for: many times what dropping a future or aborting a task takes, and
/// little beside the pause between calls.
const HEDGE_WINDOW: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn who_leaves_at_once_has_not_called() {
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
