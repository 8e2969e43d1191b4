//! Whether the delays that peers report affect this host.
//!
//! A queue at the service delays the calls of every host. If this host's calls are prompt while the pooled ones are
//! late, the peers have trouble of their own, and their reports must not hold this host back.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct OwnDelays {
    /// Whether the pooled calls were late at the last check, or failing while none had failed here.
    pub(super) is_pool_delayed: bool,
    /// Whether a local call of this ramp has been late or has failed.
    pub(super) was_affected: bool,
    /// The prompt local successes since the last late or failed call that contradict the peers' reports.
    contradictions: u32,
    /// Whether peer reports have pushed this host down to the lowest share that an unaffected host gets. It then has
    /// too few calls for one to coincide with the peers' delays.
    pub(super) was_held_back: bool,
}

impl OwnDelays {
    pub(super) fn record(&mut self, is_prompt_success: bool) {
        self.was_affected |= !is_prompt_success;
        let contradicts = self.is_pool_delayed || self.was_held_back && !self.was_affected;
        self.contradictions =
            if is_prompt_success { self.contradictions.saturating_add(contradicts.into()) } else { 0 };
    }

    /// Takes the evidence from before the ramp as a first prompt call.
    pub(super) fn presume_unaffected(&mut self) {
        self.contradictions = 1;
    }

    pub(super) fn contradict_peers(self) -> bool {
        self.contradictions >= if self.was_affected { AFTER_TROUBLE } else { 1 }
    }
}

/// The prompt calls in a row that an affected host needs before it ignores its peers. Fewer may be cache hits, or may
/// have found the queue empty.
const AFTER_TROUBLE: u32 = 5;
