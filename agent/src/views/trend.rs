//! Decides whether trouble is getting better or worse.
//!
//! A sudden change shows in a short period, and a gradual one only in a long period. So a line is fitted to the last
//! 20 s, then to longer periods, until its slope is more than noise. The start of the trouble is left out, or every
//! incident would be worsening for minutes.

use breaker_client::views::CallCounts;

use super::reports::ServiceOnHost;
use super::traffic;
use crate::history::host_report::{BUCKET_MS, LISTED_BUCKETS};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trend {
    Improving,
    Steady,
    Worsening,
}

/// A bucket's figure, and the calls that it is based on.
#[derive(Clone, Copy)]
struct Point {
    value: f64,
    calls: f64,
}

/// The increase per bucket, and its standard error.
#[derive(Clone, Copy)]
struct Slope {
    increase: f64,
    error: f64,
    /// The variance of one call that explains how the buckets fluctuate.
    fluctuation: f64,
}

/// The trend of the share of `bad` calls in the last `lasted_ms`. It is `None` if there are too few calls to tell.
pub(super) fn of_share(on_hosts: &[ServiceOnHost<'_>], lasted_ms: u64, bad: fn(CallCounts) -> u64) -> Option<Trend> {
    let point = |index| {
        let counts = traffic::counts(on_hosts, &(index..index + 1));
        let calls = traffic::attempted(counts) as f64;
        Point { value: bad(counts) as f64 / calls.max(1.0), calls }
    };
    let points: Vec<Point> = (0..buckets_within(on_hosts, lasted_ms)).map(point).collect();
    decide(&points, SHARE_CHANGE_MIN, |share| share * (1.0 - share))
}

/// The same for the mean latency.
pub(super) fn of_latency(on_hosts: &[ServiceOnHost<'_>], lasted_ms: u64) -> Option<Trend> {
    let point = |index| {
        let (counts, mean_us) =
            (traffic::counts(on_hosts, &(index..index + 1)), traffic::mean_us(on_hosts, &(index..index + 1)));
        let calls = mean_us.map_or(0, |_| counts.succeeded.saturating_add(counts.failed));
        Point { value: (mean_us.unwrap_or(0) as f64).ln_1p(), calls: calls as f64 }
    };
    let points: Vec<Point> = (0..buckets_within(on_hosts, lasted_ms)).map(point).collect();
    decide(&points, LATENCY_CHANGE_MIN, |_| LATENCY_VARIANCE)
}

/// The number of buckets that began well after the start of the trouble.
fn buckets_within(on_hosts: &[ServiceOnHost<'_>], lasted_ms: u64) -> usize {
    let current_ms = on_hosts.iter().map(|host| host.elapsed_ms + host.age_ms).max().unwrap_or(0);
    let finished = lasted_ms.checked_sub(current_ms + ONSET_MS).map(|ms| (ms / BUCKET_MS).min(LISTED_BUCKETS as u64));
    finished.map_or(0, |finished| finished as usize + 1)
}

/// `points` has the newest first. `variance` returns that of one call, given the mean.
fn decide(points: &[Point], least_change: f64, variance: fn(f64) -> f64) -> Option<Trend> {
    let mut shorter: Vec<Slope> = Vec::new();
    let usual_fluctuation = fit(points, variance, 0.0)?.fluctuation;
    for length in PERIODS.map(|length| length.min(points.len())) {
        let Some(slope) = fit(&points[..length], variance, usual_fluctuation) else { continue };
        let (sign, size) = (slope.increase.signum(), slope.increase.abs());
        let has_stopped = |recent: &Slope| recent.increase * sign < (size - 2.0 * recent.error).min(size / 3.0);
        if size > 3.0 * slope.error && size * length as f64 >= least_change && !shorter.iter().any(has_stopped) {
            return Some(if sign > 0.0 { Trend::Worsening } else { Trend::Improving });
        }
        shorter.push(slope);
    }
    // Steady is a claim too: it needs enough calls to have shown a change.
    let longest = shorter.last()?;
    let is_precise = longest.error * points.len() as f64 <= least_change * 1.25;
    let is_flat =
        longest.increase.abs() < 2.0 * longest.error || longest.increase.abs() * (points.len() as f64) < least_change;
    let has_levelled = longest.increase.abs() > 3.0 * longest.error;
    (is_precise && is_flat || has_levelled).then_some(Trend::Steady)
}

/// Fits a line by weighted least squares. The error is that of independent calls, or more if the buckets fluctuate.
fn fit(points: &[Point], variance: fn(f64) -> f64, least_fluctuation: f64) -> Option<Slope> {
    let used: Vec<(f64, Point)> =
        (0..).map(f64::from).zip(points.iter().copied()).filter(|(_, point)| point.calls > 0.0).collect();
    let total = |term: &dyn Fn(f64, f64) -> f64| {
        used.iter().map(|(age, point)| point.calls * term(*age, point.value)).sum::<f64>()
    };
    let calls = total(&|_, _| 1.0);
    if used.len() < 3 || calls < CALLS_MIN {
        return None;
    }
    let (mean_age, mean) = (total(&|age, _| age) / calls, total(&|_, value| value) / calls);
    let spread = total(&|age, _| (age - mean_age).powi(2));
    let increase = total(&|age, value| (mean_age - age) * (value - mean)) / spread;
    // The median is not raised by a single step, which is a change and no fluctuation.
    let jump = |pair: &[(f64, Point)]| {
        (pair[0].1.value - pair[1].1.value).powi(2) / (1.0 / pair[0].1.calls + 1.0 / pair[1].1.calls)
    };
    let mut jumps: Vec<f64> = used.windows(2).map(jump).collect();
    jumps.sort_by(f64::total_cmp);
    let residual = total(&|age, value| (value - mean - increase * (mean_age - age)).powi(2)) / (used.len() - 2) as f64;
    let fluctuation = residual.min(4.0 * jumps[(jumps.len() - 1) / 2]).max(least_fluctuation);
    Some(Slope { increase, error: (variance(mean).max(fluctuation) / spread).sqrt(), fluctuation })
}

/// The periods, in buckets, of which the newest is unfinished.
const PERIODS: [usize; 4] = [5, 9, 15, LISTED_BUCKETS + 1];

/// Trouble takes a moment to reach all calls.
const ONSET_MS: u64 = 2_000;

const CALLS_MIN: f64 = 20.0;

/// Smaller changes within a period are steady: five points of the share, or a fifth of the latency.
const SHARE_CHANGE_MIN: f64 = 0.05;
const LATENCY_CHANGE_MIN: f64 = 0.2;

/// Latencies are assumed to scatter by at least half of their mean.
const LATENCY_VARIANCE: f64 = 0.25;

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// In how many of 100 runs the trend is `expected`, given the failure rate by the age of a bucket.
    fn runs_with(expected: Option<Trend>, calls: u32, share: fn(f64) -> f64) -> usize {
        let mut rng = StdRng::seed_from_u64(1);
        let mut point = |age: u32| {
            let failed = (0..calls).filter(|_| rng.random_bool(share(age.into()))).count();
            Point { value: failed as f64 / f64::from(calls), calls: calls.into() }
        };
        let run =
            |_| decide(&(0..25).map(&mut point).collect::<Vec<_>>(), SHARE_CHANGE_MIN, |share| share * (1.0 - share));
        (0..100).map(run).filter(|trend| *trend == expected).count()
    }

    #[test]
    fn slow_and_sudden_changes_are_trends_while_they_last() {
        let runs = [
            runs_with(Some(Trend::Worsening), 200, |age| 0.4 - age * 0.011),
            runs_with(Some(Trend::Improving), 200, |age| 0.1 + age * 0.011),
            runs_with(Some(Trend::Worsening), 200, |age| if age < 2.0 { 0.5 } else { 0.2 }),
            runs_with(Some(Trend::Steady), 200, |age| if age < 16.0 { 0.5 } else { 0.2 }),
            runs_with(Some(Trend::Steady), 200, |_| 0.3),
            runs_with(None, 2, |_| 0.3),
        ];
        assert!(runs.iter().all(|runs| *runs >= 88), "{runs:?}");
    }
}
