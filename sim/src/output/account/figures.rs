//! The metrics that an account shows, in words and with units.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::describe::{count, percent, time};

/// A metric as people read it.
#[derive(Clone, Copy, Debug)]
pub struct Figure {
    pub metric: &'static str,
    pub label: &'static str,
    pub format: fn(f64) -> String,
    /// Whether a value of zero says something.
    shows_zero: bool,
}

/// The figures, under their headings.
pub const GROUPS: &[(&str, &[Figure])] = &[
    (
        "Calls, including retries",
        &[
            always("succeeded_calls", "succeeded", calls),
            always("failed_calls", "failed", calls),
            always("rejected_calls", "rejected", calls),
            unless_zero("needless_rejections", "rejected, but would have succeeded", calls),
        ],
    ),
    (
        "Protection",
        &[
            always("unrelated_served", "requests served that need nothing faulty", |share| {
                format!("{:.1} %", share * 100.0)
            }),
            always("first_trip_ms", "time to the first trip", millis),
            always("all_protected_ms", "time until all were protected", millis),
            always("doomed_calls", "failed until protected or the fault ended", calls),
            always("alert_p99_ms", "time until 99 % knew of the first trip", millis),
            unless_zero("false_opens", "trips without a cause", |trips| count(trips, "trip")),
            unless_zero("probes", "probes", calls),
        ],
    ),
    (
        "Recovery",
        &[
            always("recovered_ms", "time to recover", millis),
            always("oracle_recovered_ms", "time that an oracle needs", millis),
            always("lost_demand_seconds", "demand lost beyond the oracle's", |lost| {
                format!("{} of demand", seconds(lost))
            }),
            always("converged_within_ms", "time until all hosts agreed", millis),
            unless_zero("relapses", "relapses", |relapses| count(relapses, "relapse")),
        ],
    ),
    (
        "Load",
        &[
            always("overshoot", "peak load in recovery", of_capacity),
            unless_zero("overload_seconds", "time above capacity", seconds),
            unless_zero("queue_delay_max_ms", "longest wait in the queue", millis),
            unless_zero("collapse_seconds", "time with waits near the timeout", seconds),
            always("brownout_goodput", "served in the brownout", |share| format!("{} of the possible", percent(share))),
        ],
    ),
    (
        "Overhead",
        &[
            always("pings_per_interval", "health checks", |checks| format!("{checks:.1} per interval")),
            always("ping_gap", "longest gap between health checks", |gap| format!("{gap:.1} intervals")),
            unless_zero("gossip_bytes_per_host_s", "gossip", |bytes| format!("{:.1} kB/s per host", bytes / 1e3)),
        ],
    ),
];

/// A heading with its labels and values.
pub type Group = (&'static str, Vec<(&'static str, String)>);

/// Returns the figures that a run has.
pub fn of(metrics: &BTreeMap<String, Option<f64>>) -> Vec<Group> {
    let row = |figure: &Figure| {
        let measured = |name: &str| metrics.get(name).copied().flatten();
        let value = measured(figure.metric).filter(|value| figure.shows(*value))?;
        // Agreement says nothing if there was nothing to recover from.
        if figure.metric == "converged_within_ms" && measured("recovered_ms").is_none_or(|took| took == 0.0) {
            return None;
        }
        Some((figure.label, (figure.format)(value)))
    };
    let groups = GROUPS.iter().map(|(heading, figures)| (*heading, figures.iter().filter_map(row).collect::<Vec<_>>()));
    groups.filter(|(_, rows)| !rows.is_empty()).collect()
}

impl Figure {
    /// Returns whether this value is worth a row.
    pub fn shows(&self, value: f64) -> bool {
        self.shows_zero || value > 0.0
    }
}

pub(super) fn calls(calls: f64) -> String {
    count(calls, "call")
}

pub(super) fn millis(millis: f64) -> String {
    seconds(millis / 1e3)
}

fn seconds(seconds: f64) -> String {
    time(Duration::try_from_secs_f64(seconds).unwrap_or_default())
}

pub(super) fn of_capacity(load: f64) -> String {
    format!("{:.0} % of capacity", load * 100.0)
}

const fn always(metric: &'static str, label: &'static str, format: fn(f64) -> String) -> Figure {
    Figure { metric, label, format, shows_zero: true }
}

const fn unless_zero(metric: &'static str, label: &'static str, format: fn(f64) -> String) -> Figure {
    Figure { metric, label, format, shows_zero: false }
}
