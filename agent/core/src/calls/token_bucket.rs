//! A token bucket, which spaces calls at a rate that may change. Calls with priority may overdraw it, which delays the
//! others.

use std::time::Duration;

use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TokenBucket {
    /// The balance and the allowed overdraft are in billionths of a call.
    balance: i64,
    overdraft: i64,
    filled_at: MonoTime,
    /// For how long unused tokens are kept, if that is more than usual.
    pub saves_for: Duration,
}

impl TokenBucket {
    /// Adds the tokens up to `now`, at a `rate` in calls per 1,000 s.
    pub fn fill(&mut self, now: MonoTime, rate: u32) {
        let earned = |time: Duration| i64::from(rate) * time.min(FILL_MAX).as_micros() as i64;
        let elapsed = now.since(std::mem::replace(&mut self.filled_at, now));
        self.overdraft = earned(OVERDRAFT).max(OVERDRAFT_MIN);
        self.balance = (self.balance + earned(elapsed)).clamp(-2 * self.overdraft, earned(SAVED.max(self.saves_for)));
    }

    pub fn allows(&self, may_overdraw: bool) -> bool {
        self.balance >= if may_overdraw { -self.overdraft } else { 0 }
    }

    pub fn take(&mut self) {
        self.balance = self.balance.saturating_sub(CALL);
    }
}

const CALL: i64 = 1_000_000_000;

/// How long unused tokens are kept. A waiting call asks at least this often, so it loses no token.
const SAVED: Duration = Duration::from_millis(100);

/// The overdraft is the tokens of this time, which is enough for calls that arrive at random.
const OVERDRAFT: Duration = Duration::from_millis(250);
const OVERDRAFT_MIN: i64 = 4 * CALL;

const FILL_MAX: Duration = Duration::from_secs(1_000);
