//! Client options, with defaults that suit a service under load.
//!
//! Out-of-range values are clamped, because an application must not fail to start over its breaker. The seed is an
//! option because randomness is always injected. Its default differs per process, so that a host's processes do not all
//! reconnect to a restarted agent at once.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

use crate::agent_loss::OnAgentLoss;

/// Options for a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// How long to wait for the agent, including connecting. The default of 5 ms is a hundred times what an idle agent
    /// needs, and small next to the guarded call. Capped at [`DEADLINE_MAX`].
    ///
    /// A call that the agent may reject waits longer, because a busy host delays responses too. It waits until the
    /// agent has been silent for another 250 ms, or for up to 2 s while the agent answers other requests. After such a
    /// silence, later calls wait only for the deadline, until the agent answers again.
    ///
    /// If the agent does not answer in time:
    ///
    /// - A call that needs a permit for a ramp, a limit or a probe is rejected, for as long as the agent's published
    ///   decisions are valid.
    /// - A call that the agent only tracks, in a drill or with `enforce` below 100%, is allowed after the deadline.
    /// - A process's first call to a service is allowed too: after up to a second if the agent restricts any service,
    ///   and after 250 ms if the process has never been connected.
    pub deadline: Duration,
    /// The length of the request queue, 1 to 65,536. The default of 1,024 is what a busy process sends within one
    /// deadline. A longer queue costs memory, and its further requests are answered too late. While the agent answers,
    /// calls that wait for a permit may exceed this length.
    pub queue_max: usize,
    /// Whether to read decisions from the page, the agent's shared memory; on by default. If it is off, every call asks
    /// the agent, and every rejection carries its full reasons. The client then sees no heartbeat, so every call that
    /// the agent does not answer in time goes unguarded.
    pub use_page: bool,
    /// What happens to calls while no agent answers; by default they go ahead.
    pub on_agent_loss: OnAgentLoss,
    /// Seed of the jitter between attempts to connect; by default different in every process.
    pub seed: u64,
}

/// Options for one call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AcquireOptions {
    /// The call's timeout, which overrides the policy's.
    pub timeout: Option<Duration>,
    /// How long to wait for the agent, instead of [`Options::deadline`]. This wait is never extended.
    pub deadline: Option<Duration>,
    /// How long to wait for another call to end when the host is at `max_concurrent`; zero by default. The wait of
    /// [`crate::Client::with_wait`] covers every cause of rejection, including `rate_limit`. If both are set, the
    /// longer one applies to every cause.
    pub wait: Duration,
    /// Which side measures the latency, if the policy judges it.
    pub measured_by: MeasuredBy,
}

/// Which side measures a call's latency.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MeasuredBy {
    /// The library measures the time from the permit to the report.
    #[default]
    Library,
    /// The caller measures the latency, and includes it in the report.
    Caller,
}

impl Options {
    /// Returns the default options with this deadline.
    #[must_use]
    pub fn with_deadline(deadline: Duration) -> Self {
        Self { deadline, ..Self::default() }
    }

    pub(crate) fn queue_len(&self) -> usize {
        self.queue_max.clamp(1, QUEUE_CEILING)
    }

    /// Returns how long a connection may stay silent while a request or the hello is pending.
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

/// The longest deadline. An hour is more than any caller waits for a breaker, and cannot overflow the clock.
pub const DEADLINE_MAX: Duration = Duration::from_secs(3_600);

/// The longest queue: 65,536 requests take about 20 MB.
const QUEUE_CEILING: usize = 65_536;

/// A local agent that is silent for a second is stopped or stuck, so reconnecting is better than waiting. By then 200
/// calls in a row may each have waited 5 ms.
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
