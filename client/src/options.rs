//! What an application can choose about its client, with defaults that suit a service under load.
//!
//! A value out of its range is taken as the nearest that is in it: an application must not fail to start because of its
//! breaker. The seed is here because randomness is always handed in; its default is different in every process, so that
//! a host's processes do not come back to a restarted agent in step.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

use crate::loss::OnAgentLoss;

/// Choices for a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// How long a question may take, connecting included, before the client goes on without an answer. 5 ms by default:
    /// a hundred times what an agent at rest needs, and nothing beside the call it guards. More than
    /// [`DEADLINE_MAX`] counts as that.
    pub deadline: Duration,
    /// How many questions and reports may wait for the connection, 1 to 65,536, 1,024 by default: what a busy process
    /// asks within one deadline. More costs memory and finds only stale answers; when it is full, calls go unguarded.
    pub queue_max: usize,
    /// Whether calls go by the agent's page where they can, on by default. Off, the agent is asked for every call, and every
    /// refusal comes with all its reasons.
    pub use_page: bool,
    /// What becomes of calls while no agent answers; by default they go ahead.
    pub on_agent_loss: OnAgentLoss,
    /// Seed of the jitter between attempts to connect; by default different in every process.
    pub seed: u64,
}

/// Choices for one call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AcquireOptions {
    /// How long the call may take at most, where the application knows better than the policy.
    pub timeout: Option<Duration>,
    /// How long to wait for the agent, instead of [`Options::deadline`].
    pub deadline: Option<Duration>,
    /// How long to wait for another call to end where the host has as many under way as it may (`max_concurrent`); nothing by
    /// default.
    pub wait: Duration,
    /// Who measures how long the call takes, where that is judged.
    pub measured_by: MeasuredBy,
}

/// Who measures how long a call takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MeasuredBy {
    /// The library, from the grant to the report.
    #[default]
    Library,
    /// The caller, who says it with the report.
    Caller,
}

impl Options {
    /// The defaults with another deadline.
    #[must_use]
    pub fn with_deadline(deadline: Duration) -> Self {
        Self { deadline, ..Self::default() }
    }

    pub(crate) fn queue_len(&self) -> usize {
        self.queue_max.clamp(1, QUEUE_CEILING)
    }

    /// How long a connection may stay silent while something is asked of it, hello included.
    pub(crate) fn silence_timeout(&self) -> Duration {
        self.deadline.clamp(SILENCE_TIMEOUT_MIN, DEADLINE_MAX)
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            deadline: Duration::from_millis(5),
            queue_max: 1_024,
            use_page: true,
            on_agent_loss: OnAgentLoss::Open,
            seed: RandomState::new().build_hasher().finish(),
        }
    }
}

/// Longest deadline: beyond an hour nobody waits for a breaker, and sums with it stay far from the clock's end.
pub const DEADLINE_MAX: Duration = Duration::from_secs(3_600);

/// Longest queue: 65,536 waiting questions are some 20 MB.
const QUEUE_CEILING: usize = 65_536;

/// An agent on this host that says nothing for a second is stopped or stuck; a new connection is worth more than
/// waiting on, and 200 calls that each waited their 5 ms are enough.
const SILENCE_TIMEOUT_MIN: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_beyond_their_limits_count_as_the_limits() {
        let of = |queue_max, deadline| Options { queue_max, deadline, ..Options::default() };
        let second = Duration::from_secs(1);
        assert_eq!(of(0, second).queue_len(), 1);
        assert_eq!(of(1, second).queue_len(), 1);
        assert_eq!(of(QUEUE_CEILING, second).queue_len(), QUEUE_CEILING);
        assert_eq!(of(QUEUE_CEILING + 1, second).queue_len(), QUEUE_CEILING);
        assert_eq!(of(1, Duration::ZERO).silence_timeout(), SILENCE_TIMEOUT_MIN);
        assert_eq!(of(1, DEADLINE_MAX).silence_timeout(), DEADLINE_MAX);
        assert_eq!(of(1, Duration::MAX).silence_timeout(), DEADLINE_MAX);
    }

    #[test]
    fn every_client_has_its_own_seed_by_default() {
        assert_ne!(Options::default().seed, Options::default().seed);
    }
}
