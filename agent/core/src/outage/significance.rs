//! Tests whether failures exceed a service's usual rate by more than chance. Evidence is a log-likelihood ratio.

/// Completed calls, and those of them that failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallCount {
    pub calls: u64,
    pub failed: u64,
}

/// A [`CallCount`] whose calls can have fractional weights.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) calls: f64,
    pub(super) failed: f64,
}

impl CallCount {
    pub(super) fn since(self, earlier: Self) -> Sample {
        Self { calls: self.calls.saturating_sub(earlier.calls), failed: self.failed.saturating_sub(earlier.failed) }
            .into()
    }
}

impl From<CallCount> for Sample {
    fn from(count: CallCount) -> Self {
        Self { calls: count.calls.max(count.failed) as f64, failed: count.failed as f64 }
    }
}

impl Sample {
    pub(super) fn rate(self) -> f64 {
        self.failed / self.calls.max(1.0)
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self { calls: self.calls + other.calls, failed: self.failed + other.failed }
    }

    /// The same rate with the weight of at most `calls` calls.
    pub(super) fn at_most(self, calls: f64) -> Self {
        if self.calls > calls { Self { calls, failed: self.rate() * calls } } else { self }
    }

    pub(super) fn is_clean(self) -> bool {
        self.calls >= CLEAN_CALLS_MIN && self.rate() < USUAL_MIN
    }

    pub(super) fn may_be_usual(self) -> bool {
        self.rate() <= USUAL_MAX
    }

    /// The rate below which a service with these usual calls is healthy.
    pub(super) fn healthy_below(self) -> f64 {
        self.rate().min(USUAL_MAX) + MARGIN
    }

    /// The evidence that these calls fail more often than the usual ones, or than any healthy service.
    pub(super) fn excess_over(self, usual: Self) -> f64 {
        let usual = Self { failed: usual.failed.max(usual.calls * USUAL_MIN), ..usual };
        let common = self.and(usual).rate();
        let change = if self.rate() > common { self.divergence(common) + usual.divergence(common) } else { 0.0 };
        if self.may_be_usual() { change } else { change.max(self.divergence(USUAL_MAX)) }
    }

    /// The evidence that these calls are an episode, as a multiple of what it takes to confirm one.
    pub(super) fn surprise(self, usual: Self) -> f64 {
        if self.failed < FAILURES_MIN || self.rate() < usual.healthy_below() {
            return 0.0;
        }
        // A short run has had many more opportunities to occur by chance.
        let needed = (EVIDENCE_MIN + 1.4 * (usual.calls / self.calls).ln_1p()).min(EVIDENCE_MAX);
        let lowness = ((0.5 - self.rate()) / (0.5 - USUAL_MAX)).clamp(0.0, 1.0);
        let needed = needed.max(EVIDENCE_MIN + lowness * (EVIDENCE_OF_LOW_RATE - EVIDENCE_MIN));
        let surprise = self.excess_over(usual) / needed;
        // A rate close to the threshold keeps an episode, but starts none.
        if self.rate() < usual.healthy_below() + HYSTERESIS { surprise.min(0.9) } else { surprise }
    }

    /// Whether these calls fit the usual ones much better than the rate `rate` of an episode with `failed` failures.
    /// More failures require more evidence, because each was an opportunity for a lucky run of successes.
    pub(super) fn refutes(self, rate: f64, failed: f64, usual: Self) -> bool {
        // A dead service may come back only in part.
        let rate = rate.min(0.6).max(usual.healthy_below() + HYSTERESIS);
        self.divergence(rate) - self.divergence(usual.rate().clamp(USUAL_MIN, USUAL_MAX))
            >= (EVIDENCE_OF_END + failed.ln_1p()).min(EVIDENCE_MAX)
    }

    /// The evidence that the true rate is not `rate`.
    fn divergence(self, rate: f64) -> f64 {
        let term = |seen: f64, share: f64| if seen > 0.0 { seen * (seen / (self.calls * share)).ln() } else { 0.0 };
        term(self.failed, rate) + term(self.calls - self.failed, 1.0 - rate)
    }
}

/// Any service may fail this share of its calls.
const USUAL_MIN: f64 = 0.01;

/// No higher rate counts as usual.
const USUAL_MAX: f64 = 0.17;

/// An episode lasts while the rate is this far above the usual one. To start, it must be higher by [`HYSTERESIS`].
const MARGIN: f64 = 0.055;
const HYSTERESIS: f64 = 0.025;

const CLEAN_CALLS_MIN: f64 = 25.0;

const FAILURES_MIN: f64 = 3.0;

/// The least evidence that confirms an episode. It is just reached if a service's first three calls fail.
const EVIDENCE_MIN: f64 = 5.3;

/// The evidence needed at a low failure rate, which may be the usual one after a lucky start.
const EVIDENCE_OF_LOW_RATE: f64 = 9.5;

/// The most evidence needed. It is just reached by three consecutive failures of a service that never fails.
const EVIDENCE_MAX: f64 = 13.0;

/// The base of the evidence that ends an episode. Eight successes end an outage of ten failures.
const EVIDENCE_OF_END: f64 = 4.5;
