//! Since when each condition has held, for policies that ask that a condition hold for a while before it trips.
//!
//! A condition is looked at after every outcome, just before one (the window may have rolled), and at the moment its
//! time would be up; if it does not hold at any of these it starts anew.

use super::conditions::{self, Subset};
use crate::core::calls::counts::Tally;
use crate::core::policy::Policy;
use crate::core::reason::Reason;
use crate::core::time::MonoTime;

/// Since when each condition has held without a break.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sustained {
    since: Vec<Option<MonoTime>>,
}

impl Sustained {
    /// Looks at every condition now; the first that has held for as long as asked, with why. Where nothing is asked, it is
    /// answered at once and leaves nothing behind.
    #[inline]
    pub fn look(&mut self, now: MonoTime, policy: &Policy, tally: &Tally, run: u64) -> Option<Reason> {
        let Some(asked) = policy.conditions.sustained else { return conditions::first(policy, tally, run) };
        let mut tripped = None;
        for (index, reason) in conditions::reasons(policy, Subset::All, tally, run).enumerate() {
            self.since.resize(self.since.len().max(index + 1), None);
            let since = &mut self.since[index];
            *since = reason.as_ref().map(|_| since.unwrap_or(now));
            if since.is_some_and(|since| now.since(since) >= asked) {
                tripped = tripped.or(reason);
            }
        }
        tripped
    }

    /// When the first of the conditions that hold now will have held long enough.
    pub fn deadline(&self, policy: &Policy) -> Option<MonoTime> {
        let asked = policy.conditions.sustained?;
        self.since.iter().flatten().min().map(|since| *since + asked)
    }

    pub fn is_idle(&self) -> bool {
        self.since.iter().all(Option::is_none)
    }

    pub fn clear(&mut self) {
        self.since.clear();
    }
}
