//! Finds each service's usual traffic. Intervals with an incident are left out, because a what-if brings its own.
//!
//! Intervals are numbered by their age, so that views from different moments line up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use breaker_agent::core::calls::durations::Durations;
use breaker_client::views::{CallsView, Traffic};

/// A service outside of incidents.
#[derive(Clone, Debug)]
pub(super) struct Usual {
    pub(super) name: String,
    pub(super) streams: Vec<Stream>,
    pub(super) errors: f64,
    /// In seconds; `None` if no call has reported one.
    pub(super) mean_latency: Option<f64>,
    /// The standard deviation of the latency's logarithm.
    pub(super) spread: Option<f64>,
    pub(super) instances: Vec<String>,
    /// The seconds that the figures are from. With none, it was in trouble all the time.
    pub(super) calm_s: u64,
    /// The seconds that were left out.
    pub(super) troubled_s: u64,
    /// Whether every host has counted the calls of each of its callers.
    pub(super) are_callers_counted: bool,
}

/// The calls of one program on one host.
#[derive(Clone, Debug)]
pub(super) struct Stream {
    pub(super) node: String,
    /// Empty if the program has no name.
    pub(super) caller: String,
    /// Its workers on that host, if it knows them.
    pub(super) workers: Option<u64>,
    pub(super) rate: f64,
}

#[derive(Clone, Copy, Default)]
struct Calls {
    succeeded: f64,
    failed: f64,
    rejected: f64,
}

type Series = BTreeMap<u64, Calls>;
type Ages = BTreeSet<u64>;

impl Usual {
    pub(super) fn rate(&self) -> f64 {
        self.streams.iter().map(|stream| stream.rate).sum()
    }
}

impl Calls {
    fn all(self) -> f64 {
        self.succeeded + self.failed + self.rejected
    }

    fn error_rate(self) -> f64 {
        self.failed / (self.succeeded + self.failed).max(1.0)
    }

    fn plus(self, other: Self) -> Self {
        Self {
            succeeded: self.succeeded + other.succeeded,
            failed: self.failed + other.failed,
            rejected: self.rejected + other.rejected,
        }
    }
}

/// Returns the services that have calls in a complete interval.
pub(super) fn of(views: &[CallsView]) -> Vec<Usual> {
    let now_ms = traffic_of(views).map(|traffic| traffic.until_ms).max().unwrap_or(0);
    let overall = since_start(&merged(traffic_of(views), now_ms));
    let series: Vec<_> = views.iter().map(|view| merged(view.hosts.iter().map(|host| &host.traffic), now_ms)).collect();
    let troubles: Vec<_> = series.iter().map(troubled).collect();
    // One service's incident changes the demand for others, so prefer the times at which all were well.
    let anywhere: Ages = troubles.iter().flatten().copied().collect();
    let usual = |((view, series), own): ((&CallsView, &Series), &Ages)| {
        let window = Some(active(series)).filter(|window| is_steady(series, window));
        let window = window.unwrap_or_else(|| overall.iter().copied().filter(|age| series.contains_key(age)).collect());
        let is_enough = |calm: &Ages| calm.len() * 3 >= window.len() && total(series, calm).all() > 0.0;
        let calm = Some(&window - &anywhere).filter(is_enough).unwrap_or_else(|| &window - own);
        let calm = if total(series, &calm).all() > 0.0 { calm } else { Ages::new() };
        measure(view, series, now_ms, &window, &calm)
    };
    views.iter().zip(&series).zip(&troubles).filter_map(usual).collect()
}

fn traffic_of(views: &[CallsView]) -> impl Iterator<Item = &Traffic> {
    views.iter().flat_map(|view| &view.hosts).map(|host| &host.traffic)
}

fn measure(view: &CallsView, series: &Series, now_ms: u64, window: &Ages, calm: &Ages) -> Option<Usual> {
    let first = &view.hosts.first()?.traffic;
    let (used, step_s) = (if calm.is_empty() { window } else { calm }, first.step_ms / 1_000);
    let mut streams = Vec::new();
    for host in &view.hosts {
        let rate = total(&merged([&host.traffic], now_ms), used).all() / (used.len() as u64 * step_s).max(1) as f64;
        let unnamed = [(String::new(), 1)];
        let callers = if host.callers.iter().any(|(_, weight)| *weight > 0) { &host.callers[..] } else { &unnamed };
        let weights: f64 = callers.iter().map(|(_, weight)| *weight as f64).sum();
        let stream = |(caller, weight): &(String, u64)| Stream {
            node: host.node.clone(),
            caller: caller.clone(),
            workers: host
                .workers
                .iter()
                .filter(|pool| pool.caller.as_ref() == Some(caller) && !pool.is_service_pool)
                .max_by_key(|pool| (pool.source, pool.pools))
                .map(|pool| u64::from(pool.workers) * u64::from(pool.pools)),
            rate: rate * *weight as f64 / weights,
        };
        streams.extend(callers.iter().map(stream).filter(|stream| stream.rate > 0.0));
    }
    let means = ages(first, now_ms).zip(view.mean_latency_us.iter().rev()).filter(|(age, _)| calm.contains(age));
    let mut means: Vec<_> = means.filter_map(|(_, mean_us)| *mean_us).collect();
    means.sort_unstable();
    (!streams.is_empty()).then(|| Usual {
        name: view.service.clone(),
        streams,
        errors: total(series, calm).error_rate(),
        mean_latency: means.get(means.len() / 2).map(|mean_us| *mean_us as f64 / 1e6),
        spread: spread(&view.latency, calm.len() < window.len()),
        instances: view.instances.clone(),
        calm_s: calm.len() as u64 * step_s,
        troubled_s: (window.len() - calm.len()) as u64 * step_s,
        are_callers_counted: view.hosts.iter().all(|host| host.is_counted || host.callers.is_empty()),
    })
}

/// The histogram has no intervals. After an incident, its upper half may consist of the incident's calls.
fn spread(latency: &[(u64, u32)], had_trouble: bool) -> Option<f64> {
    let mut durations = Durations::default();
    latency.iter().for_each(|(us, calls)| durations.note(Duration::from_micros((*us).max(1)), *calls));
    // Each pair of quantiles is one standard deviation apart.
    let (lower, upper) = if had_trouble { (160, 500) } else { (500, 840) };
    Some(durations.quantile(upper)?.div_duration_f64(durations.quantile(lower)?).ln().clamp(0.0, SPREAD_MAX))
}

/// Returns the ages of a traffic's intervals, newest first.
fn ages(traffic: &Traffic, now_ms: u64) -> impl Iterator<Item = u64> + use<> {
    let newest = (now_ms.saturating_sub(traffic.until_ms) + traffic.step_ms / 2) / traffic.step_ms.max(1);
    (newest..).take(traffic.succeeded.len())
}

fn merged<'t>(traffics: impl IntoIterator<Item = &'t Traffic>, now_ms: u64) -> Series {
    let mut series = Series::new();
    for traffic in traffics {
        let intervals = traffic.succeeded.iter().zip(&traffic.failed).zip(&traffic.rejected).rev();
        for (age, ((succeeded, failed), rejected)) in ages(traffic, now_ms).zip(intervals) {
            let calls = series.entry(age).or_default();
            *calls =
                calls.plus(Calls { succeeded: *succeeded as f64, failed: *failed as f64, rejected: *rejected as f64 });
        }
    }
    series
}

fn total(series: &Series, ages: &Ages) -> Calls {
    ages.iter().filter_map(|age| series.get(age)).fold(Calls::default(), |sum, calls| sum.plus(*calls))
}

/// Returns the intervals in which calls arrived throughout. Those in which traffic began or ended are incomplete.
fn active(series: &Series) -> Ages {
    let called: Ages = series.iter().filter(|(_, calls)| calls.all() > 0.0).map(|(age, _)| *age).collect();
    let is_inside =
        |age: &u64| called.contains(&(age + 1)) && (series.keys().next() == Some(age) || called.contains(&(age - 1)));
    called.iter().copied().filter(is_inside).collect()
}

/// Returns the intervals since the first complete one. They give the mean of traffic that is sparse or comes in bursts.
fn since_start(series: &Series) -> Ages {
    let oldest = series.iter().rev().find(|(_, calls)| calls.all() > 0.0).map_or(0, |(age, _)| *age);
    let after: Ages = series.keys().copied().filter(|age| *age < oldest).collect();
    // A single burst has no complete interval.
    if !after.is_empty() && total(series, &after).all() == 0.0 { series.keys().copied().collect() } else { after }
}

/// Whether a service has enough calls to tell when its traffic began and ended.
fn is_steady(series: &Series, window: &Ages) -> bool {
    let calls = total(series, window).all();
    // Otherwise most calls come in bursts.
    let has_most = 4.0 * calls >= total(series, &series.keys().copied().collect()).all();
    !window.is_empty() && has_most && calls >= STEADY_CALLS * window.len() as f64
}

/// Returns the intervals with rejections or unusually many failures, and their neighbours, in which calls hang or catch up.
fn troubled(series: &Series) -> Ages {
    let mut rates: Vec<_> = series.values().filter(|calls| calls.all() > 0.0).map(|calls| calls.error_rate()).collect();
    rates.sort_by(f64::total_cmp);
    let unusual = (2.0 * rates.get(rates.len() / 4).unwrap_or(&0.0) + ERRORS_MARGIN).min(0.5);
    let is_troubled = |calls: &Calls| calls.rejected > 0.0 || calls.failed > FAILURES_BY_CHANCE + unusual * calls.all();
    let ages = series.iter().filter(|(_, calls)| is_troubled(calls)).map(|(age, _)| *age);
    ages.flat_map(|age| age.saturating_sub(1)..=age + 1).collect()
}

/// Calls per interval.
const STEADY_CALLS: f64 = 5.0;

/// An interval has an incident if its failures exceed twice the usual error rate by this number and this share.
const FAILURES_BY_CHANCE: f64 = 2.0;
const ERRORS_MARGIN: f64 = 0.1;

/// A wider spread is a mix of different calls, and would give a lognormal latency an unrealistic tail.
const SPREAD_MAX: f64 = 1.0;
