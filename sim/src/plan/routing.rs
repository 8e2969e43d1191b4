//! Where a call goes after a rejection or a failure, and how long it waits first.

use std::ops::Range;
use std::time::Duration;

use breaker_client::instances::Order;

/// The default is one service, whose calls are retried at once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Routing {
    /// The other instances behind the same balancer.
    pub other_instances: Vec<String>,
    /// The index of the stream's own instance among all of them.
    pub position: usize,
    /// Set if the library chooses the instance.
    pub choice: Option<Order>,
    /// Whether the library may make a second attempt on another instance.
    pub is_repeatable: bool,
    /// The services to try next, in order, each as its instances.
    pub failover: Vec<Vec<String>>,
    pub backoff: Option<Backoff>,
    /// Set if the choice is that of an HTTP adapter with `balance`.
    pub connections: Option<Connections>,
    /// The numbers of its processes on each host. Without any, it shares the host's first client with other callers.
    pub processes: Range<usize>,
    /// Faults can single it out by this name.
    pub caller: Option<String>,
}

/// How a process connects to the instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Connections {
    /// Whether the instances keep a connection open after a call.
    pub are_kept: bool,
    /// Whether it makes one call at a time.
    pub is_serial: bool,
    /// The most addresses that a lookup returns. It draws them anew each time.
    pub addresses: usize,
}

/// A random wait before each retry, up to a limit that doubles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    pub first: Duration,
    pub longest: Duration,
}

impl Routing {
    /// Returns the services and instances that get calls only after a rejection or a failure.
    pub fn alternatives(&self) -> impl Iterator<Item = &String> {
        self.other_instances.iter().chain(self.failover.iter().flatten())
    }
}

impl Backoff {
    /// Returns the longest wait after this many earlier retries.
    pub fn limit(self, retries: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(retries)).min(self.longest)
    }
}

/// Returns whether a service is at a path or below it.
pub fn is_at_or_below(service: &str, path: &str) -> bool {
    service.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
