//! What each host's callers experienced in each second, and the state in which their calls found the service.

use std::collections::BTreeMap;

use crate::world::roster::PathId;

#[derive(Default)]
pub(crate) struct Experience {
    /// The calls of each path and host, by second.
    pub(crate) calls: BTreeMap<(PathId, usize), Vec<Calls>>,
    /// Each service's calls a second, which take a pass over all hosts to compute.
    pub(crate) demands: BTreeMap<PathId, f64>,
}

/// Calls, counted in the second in which they began.
#[derive(Clone, Copy, Default)]
pub(crate) struct Calls {
    pub(crate) all: f32,
    /// How many the active faults would fail on average. Unlike a count of failures, this has no noise.
    pub(crate) doomed: f32,
    /// Those that found the service slowed, or with less capacity or quota than its demand.
    pub(crate) constrained: f32,
    pub(crate) succeeded: f32,
    /// Those that failed by an injected error.
    pub(crate) injected: f32,
    /// Those that were rejected, were slow, or failed in another way.
    pub(crate) suffered: f32,
    /// Those of them that succeeded slowly.
    pub(crate) slow: f32,
    /// Failed calls that ended in this second.
    pub(crate) failures: f32,
    /// Slow or timed-out calls that were in flight in this second, and began earlier. Failed health checks count too.
    pub(crate) lingering: f32,
}

/// One second on several hosts.
#[derive(Clone, Copy, Default)]
pub(super) struct Second {
    pub(super) calls: Calls,
    /// The harm on the host that had most.
    pub(super) worst_harm: f32,
    /// The same for the share of doomed calls.
    pub(super) worst_doomed: f32,
}

impl Experience {
    pub(super) fn seconds(&self, path: PathId, hosts: &[usize]) -> Vec<Second> {
        let mut seconds = Vec::new();
        for of_host in hosts.iter().filter_map(|host| self.calls.get(&(path, *host))) {
            seconds.resize(seconds.len().max(of_host.len()), Second::default());
            for (second, calls) in seconds.iter_mut().zip(of_host) {
                second.calls = second.calls.plus(*calls);
                second.worst_harm = second.worst_harm.max(calls.harm());
                second.worst_doomed = second.worst_doomed.max(calls.share(calls.doomed));
            }
        }
        seconds
    }
}

impl Calls {
    /// The share that was lost or slow.
    pub(super) fn harm(self) -> f32 {
        self.share(self.doomed.max(self.suffered))
    }

    /// The share that was lost.
    pub(super) fn loss(self) -> f32 {
        self.share(self.doomed.max(self.suffered - self.slow))
    }

    pub(super) fn share(self, part: f32) -> f32 {
        (part / self.all.max(1.0)).min(1.0)
    }

    pub(super) fn harmed(self) -> f32 {
        self.injected + self.suffered
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            all: self.all + other.all,
            doomed: self.doomed + other.doomed,
            constrained: self.constrained + other.constrained,
            succeeded: self.succeeded + other.succeeded,
            injected: self.injected + other.injected,
            suffered: self.suffered + other.suffered,
            slow: self.slow + other.slow,
            failures: self.failures + other.failures,
            lingering: self.lingering + other.lingering,
        }
    }
}
