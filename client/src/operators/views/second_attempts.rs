//! The second attempts of repeatable calls.

use serde::{Deserialize, Serialize};

use crate::operators::text::plural;

/// Those of one host to a service, since its agent started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct SecondAttempts {
    /// Those that followed a failure.
    pub after_failure: u64,
    /// Those of them that succeeded.
    pub saved_after_failure: u64,
    /// Those that were made because the first attempt was late.
    pub when_late: u64,
    /// Those of them whose success the caller got.
    pub saved_when_late: u64,
}

impl SecondAttempts {
    pub(crate) fn sentence(self) -> String {
        let Self { after_failure, saved_after_failure, when_late, saved_when_late } = self;
        format!(
            "Since this agent started, {} saved {}: {saved_after_failure} of {after_failure} after a failure, and \
             {saved_when_late} of {when_late} for late calls.",
            plural(after_failure.saturating_add(when_late), "second attempt"),
            plural(saved_after_failure.saturating_add(saved_when_late), "request"),
        )
    }
}
