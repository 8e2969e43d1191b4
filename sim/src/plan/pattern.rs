//! How an application turns one request into guarded calls.

use std::time::Duration;

/// The default is one call, whose caller waits for the response or the timeout.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Pattern {
    /// The number of concurrent calls in a request.
    pub fan_out: u32,
    /// How often a request makes those calls, one after the other. An error ends it.
    pub in_turn: u32,
    /// Whether the calls run in a request scope.
    pub has_scope: bool,
    /// Whether the first call that fails or is rejected cancels the others.
    pub cancels_siblings: bool,
    /// Set if the request has a guard of its own, which the calls do not know of. They start after this delay.
    pub nested: Option<Duration>,
    /// The share of requests whose calls are streams that receive no message.
    pub quiet_streams: f64,
    pub impatient: Option<Impatience>,
    /// How long each call may wait for the agent's permit.
    pub wait: Duration,
    /// Set if the requests are the items of a job: so many workers on each host take the next when they are free.
    pub workers: Option<usize>,
}

/// Callers that cancel before their timeout.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Impatience {
    /// Their share of the requests that are not streams.
    pub share: f64,
    pub after: Duration,
}

impl Pattern {
    /// Libraries return the permit of a quiet stream after this time.
    pub const STREAM_HOLD: Duration = Duration::from_secs(1);

    /// Returns how many permits a request needs at once.
    pub fn permits(&self) -> u32 {
        self.fan_out + u32::from(self.nested.is_some())
    }

    /// Returns the share of requests that wait for a response or a timeout.
    pub fn patient_share(&self) -> f64 {
        (1.0 - self.quiet_streams) * (1.0 - self.impatient.map_or(0.0, |impatient| impatient.share))
    }

    /// Returns how long a request can hold a permit without waiting for the service.
    pub fn hold(&self) -> Duration {
        self.nested.unwrap_or_default() + if self.quiet_streams > 0.0 { Self::STREAM_HOLD } else { Duration::ZERO }
    }
}

impl Default for Pattern {
    fn default() -> Self {
        Self {
            fan_out: 1,
            in_turn: 1,
            has_scope: false,
            cancels_siblings: false,
            nested: None,
            quiet_streams: 0.0,
            impatient: None,
            wait: Duration::ZERO,
            workers: None,
        }
    }
}
