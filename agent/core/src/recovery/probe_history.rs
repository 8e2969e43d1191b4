//! The outcomes of the latest probes, by which a service that fails only some of its calls can recover.

/// The last sixteen probes. Three successes among them are about the lowest success rate that is worth calling for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeHistory {
    /// One bit for each probe, set for a success. The latest probe is the lowest bit.
    successes: u16,
}

impl ProbeHistory {
    pub fn record(&mut self, is_success: bool) {
        self.successes = self.successes << 1 | u16::from(is_success);
    }

    pub fn successes(self) -> u64 {
        self.successes.count_ones().into()
    }

    /// Whether a probe has failed after one that succeeded.
    pub fn is_mixed(self) -> bool {
        self.successes.trailing_ones() != self.successes.count_ones()
    }
}
