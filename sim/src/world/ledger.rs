//! Records the outcome of every call: per service in bins of 100 ms, and per host where an invariant needs it.
//!
//! Bins match the plots and are short enough for sliding seconds. A demand (what an application wants) is counted apart
//! from its attempts (the first call and its retries). Both go in the bin where the demand arrived, so that a bin's
//! demand and its served part refer to the same calls, however long they took.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::outcome::twin::Fraction;
use crate::series::BIN;

use super::roster::PathId;

/// The call records of a run.
#[derive(Default)]
pub(crate) struct Ledger {
    services: BTreeMap<PathId, ServiceLedger>,
    /// What each host last saw of each service.
    last: BTreeMap<(usize, PathId), LastCalls>,
    /// When the newest good calls of each host to each service were reported, the newest last.
    good: BTreeMap<(usize, PathId), VecDeque<Duration>>,
    /// Calls let through because no agent answered.
    pub(crate) unguarded: u64,
    /// Set by the first repeatable call.
    pub(crate) second_attempts: Option<SecondAttempts>,
    /// Rejected calls that would have succeeded.
    pub(crate) needless: f64,
    /// Users' requests, by the bin in which they arrived.
    pub(crate) requests: BTreeMap<usize, Requests>,
    /// Those that arrived during a fault, and needed no call that it affects.
    pub(crate) unrelated: Requests,
    /// Those of them that the twin's comparison covers, by the services that they call.
    pub(crate) unrelated_by_services: BTreeMap<BTreeSet<String>, Fraction>,
}

/// A count of users' requests.
#[derive(Clone, Copy, Default)]
pub(crate) struct Requests {
    pub(crate) all: u64,
    pub(crate) served: u64,
    /// Those that were lost to errors that the scenario injects.
    pub(crate) excused: u64,
}

impl Requests {
    pub(crate) fn served_share(self) -> Option<f64> {
        (self.all > 0).then(|| self.served as f64 / self.all as f64)
    }
}

/// The call records of one service.
#[derive(Default)]
pub(crate) struct ServiceLedger {
    bins: Vec<Bin>,
    /// Calls that failed.
    pub(crate) failed: Vec<FailedCall>,
    /// Calls on their way.
    pub(crate) in_flight: usize,
}

/// A service in one bin.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Bin {
    /// Demands that came.
    pub(crate) demand: u32,
    /// Those of them that were served in the end.
    pub(crate) served: u32,
    /// Those of them that were lost to errors the scenario injects.
    pub(crate) excused: u32,
    /// Those of them that left their host, but could not have succeeded.
    pub(crate) futile: u32,
    /// Attempts that a breaker rejected.
    pub(crate) rejected: u32,
    /// Attempts that were let through.
    pub(crate) granted: u32,
    /// Those of them that a breaker let through while it was HalfOpen.
    pub(crate) probes: u32,
    /// Attempts that failed.
    pub(crate) failed: u32,
    /// Those of them that timed out.
    pub(crate) timed_out: u32,
    /// Calls that reached the service.
    pub(crate) offered: u32,
    /// Calls whose good answer came in time, by the moment it came.
    pub(crate) good: u32,
    /// Calls a second the service could serve.
    pub(crate) capacity: f64,
    /// The share of its capacity that faults took.
    pub(crate) brownout: f64,
    /// Longest wait of a call that came.
    pub(crate) delay: Duration,
}

/// A call that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FailedCall {
    /// When it was made.
    pub(crate) from: Duration,
    /// When it was known to have failed.
    pub(crate) to: Duration,
    /// Whether the scenario injected this failure.
    pub(crate) is_made: bool,
}

/// What a host last saw of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LastCalls {
    /// When it asked.
    pub(crate) asked: Option<Duration>,
    /// How often it has.
    pub(crate) asks: u64,
    /// When a call was reported as good.
    pub(crate) good: Option<Duration>,
    /// When a call was reported as failed.
    pub(crate) failed: Option<Duration>,
    /// How many of its probes succeeded, or may have had no verdict.
    pub(crate) unrefuted_probes: u64,
    /// How often a request with a success on this path has asked while it was HalfOpen.
    pub(crate) continued_probes: u64,
    pub(crate) rejected: Option<Duration>,
    /// When a call was rejected because earlier ones were overdue.
    pub(crate) limited: Option<Duration>,
    /// When a `rate_limit` last rejected a call.
    pub(crate) rate_limited: Option<Duration>,
    /// When a request began that waits for its responses.
    pub(crate) patient_request: Option<Duration>,
    /// When the longest `Retry-After` ends, with the agent's cap and jitter.
    pub(crate) waits_until: Option<Duration>,
}

/// How an attempt was reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reported {
    /// As good.
    Good,
    /// As an error, a timeout or throttled.
    Failed,
    /// Given up when a response was due. The agent decides whether that is a failure.
    Abandoned,
    /// Without a verdict.
    Cancelled,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SecondAttempts {
    pub(crate) made: u64,
    /// Those whose success the caller got.
    pub(crate) saved: u64,
}

impl Ledger {
    /// The bin of a service at a time.
    pub(crate) fn bin(&mut self, service: PathId, at: Duration) -> &mut Bin {
        let index = bin_of(at);
        let bins = &mut self.services.entry(service).or_default().bins;
        if bins.len() <= index {
            bins.resize(index + 1, Bin::default());
        }
        bins.get_mut(index).expect("invariant: the bins reach as far as this one")
    }

    pub(crate) fn requests_at(&mut self, at: Duration) -> &mut Requests {
        self.requests.entry(bin_of(at)).or_default()
    }

    pub(crate) fn books(&mut self, service: PathId) -> &mut ServiceLedger {
        self.services.entry(service).or_default()
    }

    pub(crate) fn bins(&self, service: PathId) -> &[Bin] {
        self.services.get(&service).map_or(&[], |books| &books.bins)
    }

    pub(crate) fn failed(&self, service: PathId) -> &[FailedCall] {
        self.services.get(&service).map_or(&[], |books| &books.failed)
    }

    /// Calls to all services that failed.
    pub(crate) fn failed_calls(&self) -> usize {
        self.services.values().map(|books| books.failed.len()).sum()
    }

    /// Sums a count over all services and bins.
    pub(crate) fn total(&self, count: fn(&Bin) -> u32) -> f64 {
        self.services.values().flat_map(|books| &books.bins).map(|bin| u64::from(count(bin))).sum::<u64>() as f64
    }

    pub(crate) fn in_flight(&self, service: PathId) -> usize {
        self.services.get(&service).map_or(0, |books| books.in_flight)
    }

    /// A host asks for a service.
    pub(crate) fn asked(&mut self, at: Duration, host: usize, service: PathId) {
        let last = self.last_mut(host, service);
        last.asked = Some(at);
        last.asks += 1;
    }

    /// A host reports a call.
    pub(crate) fn reported(&mut self, at: Duration, host: usize, service: PathId, how: Reported) {
        let last = self.last.entry((host, service)).or_default();
        match how {
            Reported::Good => {
                last.good = Some(at);
                let good = self.good.entry((host, service)).or_default();
                if good.len() >= GOOD_KEPT {
                    good.pop_front();
                }
                good.push_back(at);
            }
            Reported::Failed | Reported::Abandoned => last.failed = Some(at),
            Reported::Cancelled => {}
        }
    }

    pub(crate) fn last_mut(&mut self, host: usize, service: PathId) -> &mut LastCalls {
        self.last.entry((host, service)).or_default()
    }

    pub(crate) fn last(&self, host: usize, service: PathId) -> LastCalls {
        self.last.get(&(host, service)).copied().unwrap_or_default()
    }

    /// When the newest good calls of a host to a service were reported.
    pub(crate) fn good(&self, host: usize, service: PathId) -> impl Iterator<Item = Duration> {
        self.good.get(&(host, service)).into_iter().flatten().copied()
    }

    /// Whether any call of the run was reported as failed.
    pub(crate) fn has_failures(&self) -> bool {
        self.last.values().any(|last| last.failed.is_some())
    }
}

/// The bin a time is in.
pub(crate) fn bin_of(at: Duration) -> usize {
    usize::try_from(at.as_millis() / BIN.as_millis()).unwrap_or(usize::MAX)
}

/// Successes remembered per host and service: more than enough to tell three from none.
const GOOD_KEPT: usize = 16;
