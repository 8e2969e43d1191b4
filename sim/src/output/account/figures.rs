//! The metrics that an account shows, in words and with units.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::describe::{count, percent, thousands, time};

/// A metric as people read it.
#[derive(Clone, Copy, Debug)]
pub struct Figure {
    pub metric: &'static str,
    pub label: &'static str,
    form: Form,
    /// Whether a value of zero says something.
    shows_zero: bool,
}

/// How a value is written, with the words that follow it where there is room.
#[derive(Clone, Copy, Debug)]
enum Form {
    Count(&'static str),
    Millis,
    Seconds(&'static str),
    Share,
    Load,
    Decimal,
    BytesPerSecond,
}

const CALLS: Form = Form::Count("call");

/// The figures, under their headings.
pub const GROUPS: &[(&str, &[Figure])] = &[
    (
        "Calls of the whole run, including retries",
        &[
            always("succeeded_calls", "succeeded", CALLS),
            always("failed_calls", "failed", CALLS),
            unless_zero("timed_out_calls", "failed by timing out", CALLS),
            always("rejected_calls", "rejected", CALLS),
            unless_zero("needless_rejections", "rejected, but would have succeeded", CALLS),
            always("second_attempts", "second attempts", CALLS),
            always("saved_requests", "saved by a second attempt", Form::Count("request")),
        ],
    ),
    (
        "Protection",
        &[
            always("unrelated_served", "requests served that need nothing faulty", Form::Share),
            always("first_trip_ms", "time until the down service tripped", Form::Millis),
            always("all_protected_ms", "time until all were protected", Form::Millis),
            always("doomed_calls", "failed until protected or the fault ended", CALLS),
            always("alert_p99_ms", "time until 99 % knew of the first trip", Form::Millis),
            unless_zero("false_opens", "trips without a cause", Form::Count("trip")),
            unless_zero("probes", "probes", CALLS),
        ],
    ),
    (
        "Recovery",
        &[
            always("recovered_ms", "time to recover", Form::Millis),
            always("oracle_recovered_ms", "time that an oracle needs", Form::Millis),
            always("lost_demand_seconds", "demand lost beyond the oracle's", Form::Seconds(" of demand")),
            always("converged_within_ms", "time until all hosts agreed", Form::Millis),
            unless_zero("relapses", "relapses", Form::Count("relapse")),
        ],
    ),
    (
        "Load",
        &[
            always("overshoot", "peak load in recovery", Form::Load),
            unless_zero("overload_seconds", "time above capacity", Form::Seconds("")),
            unless_zero("queue_delay_max_ms", "longest wait in the queue", Form::Millis),
            unless_zero("collapse_seconds", "time with waits near the timeout", Form::Seconds("")),
            always("brownout_goodput", "served of what the brownout allowed", Form::Share),
        ],
    ),
    (
        "Overhead",
        &[
            always("pings_per_interval", "health checks per interval", Form::Decimal),
            always("ping_gap", "longest gap between checks, in intervals", Form::Decimal),
            unless_zero("gossip_bytes_per_host_s", "gossip per host", Form::BytesPerSecond),
        ],
    ),
];

/// The figures of all requests. The account of a single run has them in its table of requests.
pub const REQUESTS: (&str, &[Figure]) = (
    "Requests from the first fault on",
    &[
        always("lost_requests", "lost", Form::Count("request")),
        always("latency_p50_ms", "median latency", Form::Millis),
        always("latency_p99_ms", "99th percentile", Form::Millis),
    ],
);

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
        Some((figure.label, figure.in_words(value)))
    };
    let groups = GROUPS.iter().map(|(heading, figures)| (*heading, figures.iter().filter_map(row).collect::<Vec<_>>()));
    groups.filter(|(_, rows)| !rows.is_empty()).collect()
}

impl Figure {
    /// Returns whether this value is worth a row.
    pub fn shows(&self, value: f64) -> bool {
        self.shows_zero || value > 0.0
    }

    /// Returns a value for a narrow column.
    pub fn brief(&self, value: f64) -> String {
        match self.form {
            Form::Count(_) => thousands(value),
            Form::Millis => millis(value),
            Form::Seconds(_) => seconds(value),
            Form::Share => percent(value),
            Form::Load => format!("{:.0} %", value * 100.0),
            Form::Decimal => format!("{value:.1}"),
            Form::BytesPerSecond => format!("{:.1} kB/s", value / 1e3),
        }
    }

    pub fn in_words(&self, value: f64) -> String {
        match self.form {
            Form::Count(noun) => count(value, noun),
            Form::Seconds(words) => seconds(value) + words,
            Form::Load => of_capacity(value),
            Form::Millis | Form::Share | Form::Decimal | Form::BytesPerSecond => self.brief(value),
        }
    }
}

pub(super) fn calls(calls: f64) -> String {
    count(calls, "call")
}

pub fn millis(millis: f64) -> String {
    seconds(millis / 1e3)
}

fn seconds(seconds: f64) -> String {
    time(Duration::try_from_secs_f64(seconds).unwrap_or_default())
}

pub(super) fn of_capacity(load: f64) -> String {
    format!("{:.0} % of capacity", load * 100.0)
}

const fn always(metric: &'static str, label: &'static str, form: Form) -> Figure {
    Figure { metric, label, form, shows_zero: true }
}

const fn unless_zero(metric: &'static str, label: &'static str, form: Form) -> Figure {
    Figure { metric, label, form, shows_zero: false }
}
