//! The kinds of trouble that an incident can have without a trip.

use crate::time::MonoTime;

/// Trouble that needs no trip, the most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Symptom {
    Overloaded,
    Hanging,
    Failing,
    Saturated,
    Slow,
}

/// A symptom, and the period in which callers are known to have had it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Finding {
    pub symptom: Symptom,
    pub since: MonoTime,
    pub until: MonoTime,
}
