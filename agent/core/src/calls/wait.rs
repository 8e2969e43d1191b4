//! How long a call can wait for its permit.

use std::time::Duration;

use crate::time::MonoTime;

/// In the order of priority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitClass {
    #[default]
    Immediate,
    /// A request that waits through a pause.
    Brief,
    Job,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wait {
    pub class: WaitClass,
    /// Since when the calls of its queue have been refused.
    pub since: MonoTime,
}

impl Wait {
    /// Whether the client asks again after a refusal, which is then no rejection.
    #[inline]
    pub fn is_attempt(self) -> bool {
        self.class != WaitClass::Immediate
    }
}

/// A waiting call asks again within this time, even on a busy host.
pub const ASKS_WITHIN: Duration = Duration::from_millis(250);
