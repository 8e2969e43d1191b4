//! The policy of one service: when its breaker trips, how long it stays open, how it comes back.
//!
//! Plain data, complete and consistent: the configuration merges layers, checks them, and builds this; nothing below
//! re-checks. Defaults are those of the field's practice (resilience4j's rate and 10-call half-open, Hystrix's 10 s
//! window and 20 calls, Envoy's 30 s), with leases and jitter on, because their absence is what the peers' users
//! report most.

use std::sync::Arc;
use std::time::Duration;

use super::latency::LatencyLimit;
use super::name::ServiceName;
use super::outcome::{Call, Kind, Outcome};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Over which calls the rates are taken.
    pub window: WindowShape,
    /// Below so many calls in the window every rate and the average are undefined. At least 1.
    pub minimum_throughput: u64,
    pub conditions: Conditions,
    /// How much more than usual must fail; until that is known, and without it, the conditions hold.
    pub detection: Option<Sensitivity>,
    /// How long calls may take before there is a warning.
    pub latency_warn: Option<LatencyLimit>,
    /// How long they may take before there is one and each longer call is a timeout.
    pub latency_critical: Option<LatencyLimit>,
    /// Kinds that count as failures; empty means all. A failure of another kind counts as a success.
    pub exceptions: Vec<Kind>,
    /// Kinds that count nowhere.
    pub ignore: Vec<Kind>,
    /// How long Open lasts the first time.
    pub recovery_timeout: Duration,
    pub backoff: BackoffPlan,
    pub half_open: HalfOpen,
    pub ramp: RampPlan,
    /// How long a call may take at most where the client does not say; `None` for no limit.
    pub timeout: Option<Duration>,
    /// How many calls may be under way at a time on this host; `None` for any number.
    pub max_concurrent: Option<u64>,
    /// For which part of the calls a refusal is enforced.
    pub enforce: Rate,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ruling {
    /// Its policy, admitted or not: the ancestors of an admitted service have breakers too.
    pub policy: Arc<Policy>,
    /// Whether it may be asked for itself; else only services below it may, and have its breaker above them.
    pub is_admitted: bool,
}

/// What the configuration says of services. Each is asked for once, when it is first tracked.
pub trait Rulings {
    fn ruling(&self, service: &ServiceName) -> Ruling;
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

/// How much more than usual.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sensitivity {
    /// In so long a time it may trip once for nothing.
    pub false_trip_every: Duration,
    /// So few failures may trip while the service is being deployed.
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
    /// So many failures in a row. Throttled calls neither count nor end the row.
    pub failure_threshold: Option<u64>,
    /// Failed share of the calls.
    pub error_rate: Option<Rate>,
    /// Slow share of the calls.
    pub slow_call_rate: Option<Rate>,
    /// A call that took longer is slow.
    pub slow_call_duration: Duration,
    /// Share of the calls that timed out.
    pub timeout_rate: Option<Rate>,
    /// So many failed calls in the window.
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
    /// So many of it in the window.
    pub count: Option<u64>,
}

/// How the time in Open grows with consecutive openings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackoffPlan {
    /// Each opening's time is the last one's times this, in thousandths. At least 1,000.
    pub multiplier_milli: u32,
    /// Never longer than this, before jitter; at least `recovery_timeout`.
    pub max: Duration,
    pub jitter: Jitter,
}

/// What chance takes off a time d.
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
    /// How long it may go on without a verdict, from its entry.
    pub max_wait: Duration,
    pub after_max_wait: AfterMaxWait,
}

/// How calls come back after HalfOpen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RampPlan {
    /// All at once: HalfOpen ends in Closed.
    Off,
    /// As fast as the service bears them.
    #[default]
    Adaptive,
    /// In these shares, one after the other, each larger than the one before; all after the last. At least one, at most
    /// [`STEPS_MAX`].
    Steps(Arc<[Rate]>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// So many outcomes, judged by the rates.
    Permits(u64),
    /// So many successes; one failure reopens.
    Successes(u64),
}

impl Verdict {
    pub fn probes(self) -> u64 {
        let (Self::Permits(wanted) | Self::Successes(wanted)) = self;
        wanted
    }

    /// How many probes in a row must succeed where all hosts probe together: the rates need outcomes of one host. What comes
    /// after a few good ones is for the ramp.
    pub fn in_a_row(self) -> u64 {
        match self {
            Self::Successes(wanted) => wanted,
            Self::Permits(wanted) => wanted.min(3),
        }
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

    /// So many parts per million; `None` above a million.
    pub const fn from_ppm(ppm: u32) -> Option<Self> {
        if ppm <= Self::ALL.0 { Some(Self(ppm)) } else { None }
    }

    /// So many percent; for constants only, because it panics above 100.
    pub const fn percent(percent: u32) -> Self {
        Self::from_ppm(percent.saturating_mul(10_000)).expect("invariant: a constant rate is at most 100 %")
    }

    pub const fn ppm(self) -> u32 {
        self.0
    }

    /// What is missing to 100 %.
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

    /// The rate that `part` of `whole` is, rounded down; `None` of nothing.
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
    /// Longer calls are slow, for what judges how long they take; more than one if several limits do.
    pub fn slow_limits(&self) -> impl Iterator<Item = Duration> + use<> {
        let Conditions { slow_call_rate, average_response_time, slow_call_duration, .. } = &self.conditions;
        let is_judged = slow_call_rate.is_some() || average_response_time.is_some();
        is_judged.then_some(*slow_call_duration).into_iter().chain(self.latency_critical.map(|limit| limit.at_most))
    }

    /// Whether a call took longer than nearly all may.
    pub fn is_long(&self, took: Duration) -> bool {
        [self.latency_warn, self.latency_critical].into_iter().flatten().any(|limit| took > limit.at_most)
    }

    /// What a reported outcome counts as under this policy's `exceptions` and `ignore`.
    ///
    /// A failure without a kind is always a failure.
    pub fn classify(&self, call: &Call) -> Outcome {
        if self.exceptions.is_empty() && self.ignore.is_empty() {
            return call.outcome;
        }
        let named = |kinds: &[Kind], met| kinds.iter().any(|kind| kind.covers(met));
        match call.cause() {
            Some(met) if named(&self.ignore, met) => Outcome::Ignored,
            Some(met) if !self.exceptions.is_empty() && !named(&self.exceptions, met) => Outcome::Success,
            Some(_) | None => call.outcome,
        }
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
            recovery_timeout: RECOVERY_TIMEOUT,
            backoff: BackoffPlan { multiplier_milli: 2_000, max: RECOVERY_TIMEOUT * 4, jitter: Jitter::Equal },
            half_open: HalfOpen {
                verdict: Verdict::Successes(3),
                permit_lease: Duration::from_secs(30),
                max_wait: Duration::from_secs(60),
                after_max_wait: AfterMaxWait::Open,
            },
            ramp: RampPlan::Adaptive,
            timeout: None,
            max_concurrent: None,
            enforce: Rate::ALL,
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

/// The rate that judges where a policy's own is off and one is needed (the verdict of HalfOpen by permits).
pub const DEFAULT_ERROR_RATE: Rate = Rate::percent(50);

/// Largest count window: 10,000 services with windows of this size are the agent's worst case (about 1.6 GB), and a
/// breaker that needs more outcomes than this to judge is no breaker.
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
