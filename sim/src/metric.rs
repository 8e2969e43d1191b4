//! What a run can measure: each metric's name, its unit, and which way is better.
//!
//! One table serves a scenario's `expect`, the reports and the summaries, so that they cannot disagree. A scenario
//! names a metric without its `_ms` and writes times as durations. A bound is an upper one unless higher is better. A
//! bound on a metric that the run did not measure counts as unmet.
//!
//! All times are simulated. A metric without data is a dash in the table, and `null` in JSON. The outage is the first
//! `service_down`, or else the first partition that cuts callers off from a service.

use std::collections::BTreeMap;

/// Something a run can measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// Its name in results.
    pub name: &'static str,
    /// What its values count.
    pub unit: Unit,
    /// Which way is better.
    pub better: Better,
}

/// What values of a metric count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Milliseconds; a scenario writes a duration.
    Millis,
    /// Calls, seconds, bytes: a plain number.
    Number,
    /// A share from 0 to 1; a scenario may write a percentage.
    Share,
}

/// Which way is better, and so what a bound of `expect` means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Better {
    /// Bounds are the largest good value.
    Lower,
    /// Bounds are the smallest good value.
    Higher,
}

/// All of them, in the order in which they are shown.
pub const METRICS: &[Metric] = &[
    // Requests from the first fault on without a good response in time. One includes its retries, failover and fan-out.
    number("lost_requests"),
    // How long their callers waited, whatever the result.
    millis("latency_p50_ms"),
    millis("latency_p99_ms"),
    // Failed calls from the start of the outage until 99 % of the live callers reject calls.
    number("doomed_calls"),
    // From the outage until the first trip, and until 99 % of the callers have tripped or limited their calls.
    millis("first_trip_ms"),
    millis("all_protected_ms"),
    // From the first trip until 99 % of the other hosts have heard of it.
    millis("alert_p99_ms"),
    // Trips that rejected calls for over 1 s, though the service had been healthy and reachable for 3 s.
    number("false_opens"),
    // From the end of the last fault until all live callers are in the same cluster-wide trip, or in none, for good.
    millis("converged_within_ms"),
    // Calls allowed in HalfOpen.
    number("probes"),
    // Load relative to capacity since the last outage ended: the peak in any second, and the time above 1.
    number("overshoot"),
    number("overload_seconds"),
    // The longest wait in a service's queue.
    millis("queue_delay_max_ms"),
    // How long calls, other than probes, waited for over 0.8 of their callers' timeout.
    number("collapse_seconds"),
    // Timely responses as a share of those possible while capacity was reduced.
    Metric { name: "brownout_goodput", unit: Unit::Share, better: Better::Higher },
    // From the end of the last fault that affects the callers until the first 5 s with 98.5 % of the demand served.
    millis("recovered_ms"),
    // The same for the oracle, and how much longer the agents took.
    millis("oracle_recovered_ms"),
    millis("recovered_excess_ms"),
    // Demand lost until then beyond what the oracle lost, in seconds of demand.
    number("lost_demand_seconds"),
    // How often half of one second's demand was lost again after that.
    number("relapses"),
    // Calls, including retries. Those that timed out are among the failed ones.
    Metric { name: "succeeded_calls", unit: Unit::Number, better: Better::Higher },
    number("failed_calls"),
    number("timed_out_calls"),
    number("rejected_calls"),
    // The second attempts of repeatable calls, and those whose success the caller got.
    number("second_attempts"),
    Metric { name: "saved_requests", unit: Unit::Number, better: Better::Higher },
    // Rejected calls that would have succeeded. A call with an even chance counts as half.
    number("needless_rejections"),
    // Requested calls without a successful response, for any reason.
    number("unserved_calls"),
    // The share of the demand that was served, from the first fault to the planned end.
    Metric { name: "served_share", unit: Unit::Share, better: Better::Higher },
    // The share served of users' requests that arrive during a fault and, at any depth, need no call that it affects.
    Metric { name: "unrelated_served", unit: Unit::Share, better: Better::Higher },
    // Per 100 requested calls: 1 for a call without a good answer, plus 0.1 for a failed attempt or 1 for a timeout.
    number("cost"),
    // Only with a `rate_limit`: the permits in a span of its `per`, relative to its `calls`. These are the highest and the
    // lowest span after the first 5 s, and the last one.
    number("rate_limit_peak"),
    Metric { name: "rate_limit_trough", unit: Unit::Share, better: Better::Higher },
    Metric { name: "rate_limit_final", unit: Unit::Share, better: Better::Higher },
    // The share of the calls, other than those of jobs, that it allowed.
    Metric { name: "rate_limit_users", unit: Unit::Share, better: Better::Higher },
    // The longest time in which a job on a live host got no permit.
    millis("rate_limit_job_gap_ms"),
    // The agents' estimate of the rejected calls that would have failed.
    number("spared_calls"),
    // The views' verdicts during real incidents, and the share that was right. `world/views` defines the truth.
    Metric { name: "verdicts_in_trouble", unit: Unit::Number, better: Better::Higher },
    Metric { name: "right_verdicts", unit: Unit::Share, better: Better::Higher },
    // Their verdicts on healthy services, and the share that showed an incident.
    Metric { name: "verdicts_in_health", unit: Unit::Number, better: Better::Higher },
    share("false_alarms"),
    // The largest errors of a start and an end, in a view or an incident.
    millis("start_error_ms"),
    millis("end_error_ms"),
    // How often an incident's start moved by over 2 s.
    number("moved_starts"),
    // The share of trends that the calls contradict.
    share("wrong_trends"),
    // The share of the real incidents' failed calls that no recorded incident has.
    share("missing_failures"),
    // How often a view was wrong about whether an instance is an outlier.
    number("wrong_outliers"),
    // Health checks per service and interval in each connected group of hosts, and the longest gap in intervals.
    number("pings_per_interval"),
    number("ping_gap"),
    // Idle gossip traffic, without that between gateways, and the largest failure digest.
    number("gossip_bytes_per_host_s"),
    number("datagrams_per_host_s"),
    number("digest_bytes_max"),
    // From the first trip until the other hosts have heard of it.
    millis("spread_p50_ms"),
    millis("spread_p99_ms"),
    millis("spread_max_ms"),
    // From the first trip of a global service until all hosts of the other regions know of it.
    millis("fleet_spread_ms"),
    // The gossip traffic that spreading the first trip took.
    number("spread_datagrams_per_host"),
    number("spread_bytes_per_host"),
];

impl Metric {
    /// The one that a key of `expect` names.
    pub fn expected_by(key: &str) -> Option<&'static Self> {
        METRICS.iter().find(|metric| metric.key() == key)
    }

    /// Its name in a scenario: without the unit.
    pub fn key(&self) -> &'static str {
        self.name.strip_suffix("_ms").unwrap_or(self.name)
    }

    /// A bound of a scenario in the unit of results: scenarios keep times in seconds.
    fn in_results(&self, bound: f64) -> f64 {
        match self.unit {
            Unit::Millis => bound * 1_000.0,
            Unit::Number | Unit::Share => bound,
        }
    }
}

/// Describes each bound that was not met.
pub fn unmet(expect: &BTreeMap<String, f64>, measured: &BTreeMap<String, Option<f64>>) -> Vec<String> {
    let bounds = expect.iter().filter_map(|(key, bound)| Some((Metric::expected_by(key)?, *bound)));
    let complaint = |(metric, bound): (&Metric, f64)| {
        let bound = metric.in_results(bound);
        let word = match metric.better {
            Better::Lower => "at most",
            Better::Higher => "at least",
        };
        let got = match measured.get(metric.name).copied().flatten() {
            None => "was not measured".to_owned(),
            Some(value) if metric.better == Better::Lower && value <= bound => return None,
            Some(value) if metric.better == Better::Higher && value >= bound => return None,
            Some(value) => format!("was {}", plain(value)),
        };
        Some(format!("{} {got}, expected {word} {}", metric.name, plain(bound)))
    };
    bounds.filter_map(complaint).collect()
}

/// The order of the table; metrics it does not know come last, by name.
pub fn in_order<V>(by_name: &BTreeMap<String, V>) -> Vec<(&str, &V)> {
    let rank = |name: &str| METRICS.iter().position(|metric| metric.name == name).unwrap_or(METRICS.len());
    let mut all: Vec<_> = by_name.iter().map(|(name, value)| (name.as_str(), value)).collect();
    all.sort_by_key(|(name, _)| rank(name));
    all
}

/// A number with as many digits as mean something: whole from 100 on, three places at most.
pub fn plain(value: f64) -> String {
    if value.abs() >= 100.0 {
        return format!("{value:.0}");
    }
    let text = format!("{value:.3}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

const fn number(name: &'static str) -> Metric {
    Metric { name, unit: Unit::Number, better: Better::Lower }
}

const fn share(name: &'static str) -> Metric {
    Metric { name, unit: Unit::Share, better: Better::Lower }
}

const fn millis(name: &'static str) -> Metric {
    Metric { name, unit: Unit::Millis, better: Better::Lower }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unmet_of(key: &str, bound: f64, name: &str, value: Option<f64>) -> Vec<String> {
        unmet(&BTreeMap::from([(key.to_owned(), bound)]), &BTreeMap::from([(name.to_owned(), value)]))
    }

    #[test]
    fn a_bound_itself_is_kept_and_what_is_past_it_is_not() {
        assert!(unmet_of("overshoot", 1.4, "overshoot", Some(1.4)).is_empty());
        let said = unmet_of("overshoot", 1.4, "overshoot", Some(1.41));
        assert_eq!(said, ["overshoot was 1.41, expected at most 1.4"]);
        assert!(unmet_of("brownout_goodput", 0.8, "brownout_goodput", Some(0.8)).is_empty());
        let said = unmet_of("brownout_goodput", 0.8, "brownout_goodput", Some(0.79));
        assert_eq!(said, ["brownout_goodput was 0.79, expected at least 0.8"]);
    }

    #[test]
    fn times_are_seconds_in_scenarios_and_milliseconds_in_results() {
        assert!(unmet_of("recovered", 25.0, "recovered_ms", Some(25_000.0)).is_empty());
        let said = unmet_of("recovered", 25.0, "recovered_ms", Some(25_001.0));
        assert_eq!(said, ["recovered_ms was 25001, expected at most 25000"]);
    }

    #[test]
    fn missing_or_nan_metric_fails_its_bound() {
        let said = ["false_opens was not measured, expected at most 0"];
        assert_eq!(unmet_of("false_opens", 0.0, "false_opens", None), said);
        assert_eq!(unmet_of("false_opens", 0.0, "probes", Some(0.0)), said);
        assert_eq!(unmet_of("false_opens", 0.0, "false_opens", Some(f64::NAN)).len(), 1);
    }

    #[test]
    fn each_key_of_expect_names_one_metric() {
        for metric in METRICS {
            assert_eq!(Metric::expected_by(metric.key()), Some(metric), "{}", metric.name);
        }
        assert_eq!(Metric::expected_by("recovered_ms"), None);
    }

    #[test]
    fn numbers_are_as_long_as_they_mean_something() {
        for (value, text) in [(0.0, "0"), (0.9996, "1"), (1.4, "1.4"), (99.5, "99.5"), (123.4, "123"), (20.0, "20")] {
            assert_eq!(plain(value), text);
        }
    }
}
