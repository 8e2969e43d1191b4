//! The policy of one service: when its breaker trips, how long it stays open, how it comes back.
//!
//! A policy is plain data, complete and consistent. The configuration merges its layers, validates them and builds it,
//! so the core does not check it again. The defaults follow common practice (resilience4j's rate and 10-call half-open,
//! Hystrix's 10 s window and 20 calls, Envoy's 30 s). Leases and jitter are on, because their absence is what users of
//! other breakers report most.

mod rate_limit;

use std::sync::Arc;
use std::time::Duration;

use super::name::ServiceName;
use super::outcome::{Call, Kind, Outcome};
pub use rate_limit::{RateLimit, Scope};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The window of calls over which the rates are computed.
    pub window: WindowShape,
    /// Below this many calls in the window every rate and the average are undefined. At least 1.
    pub minimum_throughput: u64,
    pub conditions: Conditions,
    /// Adaptive detection. Without it, or until a baseline is learned, the fixed conditions apply.
    pub detection: Option<Sensitivity>,
    /// How long calls may take before there is a warning.
    pub latency_warn: Option<LatencyLimit>,
    /// As `latency_warn`, and while it is exceeded each longer call counts as a timeout.
    pub latency_critical: Option<LatencyLimit>,
    /// Kinds that count as failures; empty means all. A failure of another kind counts as a success.
    pub exceptions: Vec<Kind>,
    /// Kinds that are not counted.
    pub ignore: Vec<Kind>,
    pub recovery: Recovery,
    /// Whether calls are allowed while only some of them fail.
    pub degraded_mode: bool,
    /// How long Open lasts the first time.
    pub recovery_timeout: Duration,
    pub backoff: BackoffPlan,
    pub half_open: HalfOpen,
    pub ramp: RampPlan,
    /// How long a call may take at most where the client does not say; `None` for no limit.
    pub timeout: Option<Duration>,
    /// How many calls may be in flight at a time on this host; `None` for any number.
    pub max_concurrent: Option<u64>,
    /// The rate limit, and the number of segments of the names that have it. Deeper names share their ancestor's.
    pub rate_limit: Option<(RateLimit, usize)>,
    /// Whether overdue calls and overload limit calls without a trip.
    pub adaptive_concurrency: bool,
    /// Whether unhealthy instances get fewer calls than their siblings.
    pub instance_weights: bool,
    /// Whether Envoy also ejects an instance that only answers slowly.
    pub eject_slow_instances: bool,
    /// The share of refusals that is enforced, so that the call is rejected.
    pub enforce: Rate,
    /// Whether all pools of a fleet call the same service, so that its trip in one is evidence in the others.
    pub is_global: bool,
    /// What peer reports may do to this service; `None` for the agent's setting. It does not affect overrides.
    pub authority: Option<Authority>,
    /// How long a cluster trip stays Open; `None` for the agent's setting.
    pub cluster_recovery_timeout: Option<Duration>,
}

/// What peer reports may do on this host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Authority {
    /// They may open a service's breaker.
    #[default]
    Authoritative,
    /// They only make this host's own breaker trip sooner.
    Accelerate,
    /// They have no effect: this host sends and displays evidence, but never joins a cluster trip.
    Advisory,
}

impl Authority {
    /// Whether overrides from other hosts take effect on this one.
    pub fn follows_overrides(self) -> bool {
        self == Self::Authoritative
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedPolicy {
    /// The service's policy, whether it is admitted or not: the ancestors of an admitted service have breakers too.
    pub policy: Arc<Policy>,
    /// Whether clients may call it directly. Otherwise it exists only as the ancestor of admitted services.
    pub is_admitted: bool,
}

/// Looks up a service's configuration, when it is first tracked and on a reload.
pub trait PolicyResolver {
    fn resolve_policy(&self, service: &ServiceName) -> ResolvedPolicy;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowShape {
    /// The last `size` outcomes.
    Count {
        /// At least 1, at most [`COUNT_SIZE_MAX`].
        size: usize,
    },
    /// The current bucket and the `buckets - 1` before it.
    Time {
        /// How long one bucket is; at least 1 ms.
        bucket: Duration,
        /// How many; at least 1, at most [`BUCKETS_MAX`].
        buckets: usize,
    },
}

/// An upper limit on a latency quantile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LatencyLimit {
    pub quantile: Quantile,
    pub at_most: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantile {
    P50,
    P95,
    P99,
}

impl Quantile {
    pub fn per_mille(self) -> u32 {
        match self {
            Self::P50 => 500,
            Self::P95 => 950,
            Self::P99 => 990,
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::P50 => "p50",
            Self::P95 => "p95",
            Self::P99 => "p99",
        }
    }
}

/// The sensitivity of adaptive detection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sensitivity {
    /// The period in which one false trip is acceptable.
    pub false_trip_every: Duration,
    /// Fewest failures that may trip during a deploy.
    pub deploy_failures: u32,
}

impl Default for Sensitivity {
    fn default() -> Self {
        Self { false_trip_every: Duration::from_secs(30 * 24 * 60 * 60), deploy_failures: 2 }
    }
}

/// What trips a breaker: any of these that is not `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conditions {
    /// Consecutive failures. Throttled calls neither extend nor end the streak.
    pub failure_threshold: Option<u64>,
    /// Failed share of the calls.
    pub error_rate: Option<Rate>,
    /// Slow share of the calls.
    pub slow_call_rate: Option<Rate>,
    /// A call that took longer is slow.
    pub slow_call_duration: Duration,
    /// Share of the calls that timed out.
    pub timeout_rate: Option<Rate>,
    /// The number of failed calls in the window.
    pub failure_count: Option<u64>,
    /// Mean duration of the calls whose duration is known.
    pub average_response_time: Option<Duration>,
    /// Conditions for single kinds of failure. At most [`KINDS_MAX`].
    pub kinds: Vec<KindCondition>,
    /// How long a condition must hold before it trips; `None` for at once.
    pub sustained: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KindCondition {
    pub kind: Kind,
    /// Its share of the calls.
    pub rate: Option<Rate>,
    /// Its count in the window.
    pub count: Option<u64>,
}

/// How the time in Open grows with consecutive trips.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackoffPlan {
    /// Each trip's time in Open is the previous one's times this, in thousandths. At least 1,000.
    pub multiplier_milli: u32,
    /// Never longer than this, before jitter; at least `recovery_timeout`.
    pub max: Duration,
    pub jitter: Jitter,
}

/// How a wait d is randomly shortened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Jitter {
    /// d/2 + uniform(0, d/2).
    Equal,
    /// uniform(0, d).
    Full,
    /// d.
    None,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HalfOpen {
    pub verdict: Verdict,
    /// How long a permit is good for, in every state.
    pub permit_lease: Duration,
    /// How long the breaker may stay half-open without a verdict.
    pub max_wait: Duration,
    pub after_max_wait: AfterMaxWait,
}

/// When a breaker that opened on this host probes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// At the time that the service has asked for, early if it has much traffic, or else after the wait.
    Adaptive,
    /// Only after the wait.
    Fixed,
}

/// How calls come back after HalfOpen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RampPlan {
    /// All at once: HalfOpen ends in Closed.
    Off,
    /// As fast as the service's latency allows.
    #[default]
    Adaptive,
    /// In these shares, one after the other, each larger than the one before; all after the last. At least one, at most
    /// [`STEPS_MAX`].
    Steps(Arc<[Rate]>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// This many outcomes, judged by the rates.
    Permits(u64),
    /// This many successes; one failure reopens.
    Successes(u64),
}

impl Verdict {
    pub fn probes(self) -> u64 {
        let (Self::Permits(wanted) | Self::Successes(wanted)) = self;
        wanted
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterMaxWait {
    /// Back to Open, for as long as the last time.
    Open,
    Closed,
}

/// A share in parts per million, at most all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rate(u32);

impl Rate {
    pub const ALL: Self = Self(1_000_000);

    /// Returns `None` above a million.
    pub const fn from_ppm(ppm: u32) -> Option<Self> {
        if ppm <= Self::ALL.0 { Some(Self(ppm)) } else { None }
    }

    /// For constants only, because it panics above 100.
    pub const fn percent(percent: u32) -> Self {
        Self::from_ppm(percent.saturating_mul(10_000)).expect("invariant: a constant rate is at most 100 %")
    }

    pub const fn ppm(self) -> u32 {
        self.0
    }

    /// Returns 100 % minus this rate.
    pub const fn rest(self) -> Self {
        Self(Self::ALL.0 - self.0)
    }

    /// The product of two rates, rounded down.
    pub const fn times(self, other: Self) -> Self {
        Self((self.0 as u64 * other.0 as u64 / Self::ALL.0 as u64) as u32)
    }

    /// Whether `part` of `whole` is at least this rate, in integers.
    pub fn is_reached_by(self, part: u64, whole: u64) -> bool {
        u128::from(part) * 1_000_000 >= u128::from(self.0) * u128::from(whole)
    }

    /// Returns `part / whole`, rounded down; `None` if `whole` is zero.
    pub fn of(part: u64, whole: u64) -> Option<Self> {
        let ppm = (u128::from(part.min(whole)) * 1_000_000).checked_div(u128::from(whole))?;
        u32::try_from(ppm).ok().map(Self)
    }
}

impl std::fmt::Display for Rate {
    /// As people write it: `50 %`, `12.5 %`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (whole, rest) = (self.0 / 10_000, self.0 % 10_000);
        match format!("{rest:04}").trim_end_matches('0') {
            "" => write!(f, "{whole} %"),
            decimals => write!(f, "{whole}.{decimals} %"),
        }
    }
}

impl Policy {
    /// The rate limit of `service` itself; `None` if it has none, or shares that of an ancestor.
    #[inline]
    pub fn rate_limit_of(&self, service: &ServiceName) -> Option<RateLimit> {
        let (limit, segments) = self.rate_limit?;
        (service.as_str().split('/').count() == segments).then_some(limit)
    }

    /// Returns the slow-call threshold of each active rule that depends on latency.
    pub fn slow_limits(&self) -> impl Iterator<Item = Duration> + use<> {
        let Conditions { slow_call_rate, average_response_time, slow_call_duration, .. } = &self.conditions;
        let is_judged = slow_call_rate.is_some() || average_response_time.is_some();
        is_judged.then_some(*slow_call_duration).into_iter().chain(self.latency_critical.map(|limit| limit.at_most))
    }

    /// Whether quick errors are tolerated without a first trip. That needs the default thresholds, because any others
    /// are applied exactly as configured.
    pub fn tolerates_before_trip(&self) -> bool {
        let thresholds = |of: &Conditions| (of.failure_threshold, of.error_rate, of.sustained);
        self.degraded_mode && thresholds(&self.conditions) == thresholds(&Conditions::default())
    }

    /// Whether a duration is above the warning or the critical latency limit.
    pub fn is_long(&self, took: Duration) -> bool {
        [self.latency_warn, self.latency_critical].into_iter().flatten().any(|limit| took > limit.at_most)
    }

    /// What a reported outcome counts as under this policy's `exceptions` and `ignore`.
    ///
    /// A failure without a kind is always a failure.
    pub fn classify(&self, call: &Call) -> Outcome {
        if self.exceptions.is_empty() && self.ignore.is_empty() && self.conditions.kinds.is_empty() {
            return call.outcome;
        }
        let named = |kinds: &[Kind]| kinds.iter().any(|kind| call.is_of(kind));
        match call.cause() {
            _ if named(&self.ignore) => Outcome::Ignored,
            // The policy overrules a library that ignores this error by default.
            _ if call.outcome == Outcome::Ignored => {
                let has_condition = self.conditions.kinds.iter().any(|condition| call.is_of(&condition.kind));
                if has_condition || named(&self.exceptions) { Outcome::Failure } else { Outcome::Ignored }
            }
            Some(_) if !self.exceptions.is_empty() && !named(&self.exceptions) => Outcome::Success,
            Some(_) | None => call.outcome,
        }
    }

    /// Like [`Self::classify`], for totals and incidents. A write that a read-only database refuses is a failure there,
    /// but it trips nothing, because reads still work.
    #[inline]
    pub fn classify_for_views(&self, call: &Call) -> Outcome {
        let is_refused_write = call.outcome == Outcome::Ignored
            && call.kind.as_ref().is_some_and(Kind::is_read_only)
            && !self.ignore.iter().any(|kind| call.is_of(kind));
        if is_refused_write { Outcome::Failure } else { self.classify(call) }
    }
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            window: WindowShape::Time { bucket: Duration::from_secs(1), buckets: 10 },
            minimum_throughput: 20,
            conditions: Conditions::default(),
            detection: None,
            latency_warn: None,
            latency_critical: None,
            exceptions: Vec::new(),
            ignore: Vec::new(),
            recovery: Recovery::Adaptive,
            degraded_mode: true,
            recovery_timeout: RECOVERY_TIMEOUT,
            backoff: BackoffPlan { multiplier_milli: 2_000, max: RECOVERY_TIMEOUT * 4, jitter: Jitter::Equal },
            half_open: HalfOpen {
                verdict: DEFAULT_VERDICT,
                permit_lease: Duration::from_secs(30),
                max_wait: Duration::from_secs(60),
                after_max_wait: AfterMaxWait::Open,
            },
            ramp: RampPlan::Adaptive,
            timeout: None,
            max_concurrent: None,
            rate_limit: None,
            adaptive_concurrency: true,
            instance_weights: true,
            eject_slow_instances: false,
            enforce: Rate::ALL,
            is_global: false,
            authority: None,
            cluster_recovery_timeout: None,
        }
    }
}

impl Default for Conditions {
    fn default() -> Self {
        Self {
            failure_threshold: Some(10),
            error_rate: Some(DEFAULT_ERROR_RATE),
            slow_call_rate: None,
            slow_call_duration: Duration::from_secs(5),
            timeout_rate: None,
            failure_count: None,
            average_response_time: None,
            kinds: Vec::new(),
            sustained: None,
        }
    }
}

/// The default `error_rate`. It also applies where a policy turns its own off but one is needed, as for the verdict of
/// HalfOpen by permits.
pub const DEFAULT_ERROR_RATE: Rate = Rate::percent(50);

pub const DEFAULT_VERDICT: Verdict = Verdict::Successes(3);

/// Largest count window: 10,000 services with windows of this size are the agent's worst case (about 1.6 GB), and a
/// breaker that needs more outcomes than this would react too late to be useful.
pub const COUNT_SIZE_MAX: usize = 10_000;

/// Most buckets of a time window: finer than a thousandth of the window changes no decision.
pub const BUCKETS_MAX: usize = 1_000;

/// Most kinds of failure with conditions of their own: each costs a counter in every bucket.
pub const KINDS_MAX: usize = 16;

/// Most steps of a ramp: one percent each.
pub const STEPS_MAX: usize = 100;

/// Most levels below a service ([`super::name::SEGMENTS_MAX`] less one).
pub const SEGMENTS_BELOW_MAX: usize = super::name::SEGMENTS_MAX - 1;

const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests;
