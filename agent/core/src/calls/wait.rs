//! How long a call can wait for its permit.

use std::time::Duration;

use crate::time::MonoTime;

/// How long a call can wait. The variants are in the order of their priority, the highest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitClass {
    #[default]
    Immediate,
    /// The call can wait through a short pause.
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
    /// Whether the client asks again after a refusal, so that the refusal is not a rejection.
    #[inline]
    pub fn is_attempt(self) -> bool {
        self.class != WaitClass::Immediate
    }
}

/// A waiting call asks again within this time, even on a busy host.
pub const ASKS_WITHIN: Duration = Duration::from_millis(250);
