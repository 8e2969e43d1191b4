//! When a repeatable call is late, and the credit that limits second attempts for that cause.

use std::collections::VecDeque;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Lateness {
    /// The durations of the latest successful attempts.
    answers: VecDeque<Duration>,
    since_update: usize,
    late: Option<Duration>,
    /// In fiftieths of an attempt.
    credit: u32,
}

impl Default for Lateness {
    fn default() -> Self {
        Self { answers: VecDeque::new(), since_update: 0, late: None, credit: CREDIT_MAX }
    }
}

impl Lateness {
    /// Returns `None` while there are too few answers.
    pub(crate) fn late_after(&self) -> Option<Duration> {
        self.late
    }

    pub(crate) fn record_success(&mut self, took: Duration) {
        self.earn(EARNED_BY_SUCCESS);
        self.answers.truncate(ANSWERS_MAX - 1);
        self.answers.push_front(took);
        self.since_update = (self.since_update + 1) % ANSWERS_PER_UPDATE;
        if self.since_update == 0 {
            let mut answers = Vec::from(self.answers.clone());
            let (_, usual, _) = answers.select_nth_unstable((self.answers.len() - 1) * PERCENTILE / 100);
            self.late = Some(usual.mul_f64(LATE_FACTOR).max(LATE_MIN));
        }
    }

    pub(crate) fn has_credit(&self) -> bool {
        self.credit >= ATTEMPT
    }

    /// Takes the credit for an attempt, if there is enough and `spend_budget` succeeds too.
    pub(crate) fn spend(&mut self, spend_budget: impl FnOnce() -> bool) -> bool {
        let is_covered = self.has_credit() && spend_budget();
        if is_covered {
            self.credit -= ATTEMPT;
        }
        is_covered
    }

    pub(crate) fn record_win(&mut self) {
        self.earn(EARNED_BY_WIN);
    }

    fn earn(&mut self, credit: u32) {
        self.credit = (self.credit + credit).min(CREDIT_MAX);
    }
}

const ANSWERS_MAX: usize = 100;
const ANSWERS_PER_UPDATE: usize = 10;
const PERCENTILE: usize = 90;
const LATE_FACTOR: f64 = 1.5;
const LATE_MIN: Duration = Duration::from_millis(10);

const ATTEMPT: u32 = 50;
const CREDIT_MAX: u32 = 5 * ATTEMPT;
const EARNED_BY_WIN: u32 = 3 * ATTEMPT;
const EARNED_BY_SUCCESS: u32 = 1;
