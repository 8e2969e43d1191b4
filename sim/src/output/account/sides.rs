//! The figures of a partition, with a column for each side.

use super::figures::{calls, millis, of_capacity};
use crate::describe::list;
use crate::outcome::{Outcome, PartitionOutcome, SideOutcome};

/// Returns the labels and cells. The first row names the sides.
pub fn rows(outcome: &Outcome, partition: &PartitionOutcome) -> Vec<(&'static str, Vec<String>)> {
    let row = |label, cell: &dyn Fn(&SideOutcome) -> String| (label, partition.sides.iter().map(cell).collect());
    let or = |value: Option<String>, side: &SideOutcome, missing: &str| {
        value.unwrap_or_else(|| if side.has_callers { missing } else { "no callers" }.to_owned())
    };
    let mut rows = vec![
        row("side", &|side| side.name.clone()),
        row(if partition.overlaps { "this cut leaves it" } else { "reaches" }, &reach),
    ];
    if outcome.has_agents() {
        rows.push(row("time to trip", &|side| match side.first_trip_ms {
            Some(0.0) => "already open".to_owned(),
            trip => or(trip.map(millis), side, "no trip"),
        }));
    }
    rows.push(row("failed", &|side| calls(side.failed_calls as f64)));
    rows.push(row("rejected", &|side| calls(side.rejected_calls as f64)));
    rows.push(row("rejected needlessly", &|side| calls(side.needless_rejections as f64)));
    if let Some(measured) = partition.healed_s.map(|healed| partition.until_s - healed).filter(|time| *time > 0.0) {
        let missing = if measured < MEASURED_MIN_S { "not measured" } else { "not reached" };
        if outcome.has_agents() {
            rows.push(row("heal to agreement", &|side| or(side.agreed_ms.map(millis), side, missing)));
        }
        rows.push(row("heal to recovery", &|side| or(side.recovered_ms.map(millis), side, missing)));
        rows.push(row("peak load after heal", &|side| or(side.peak_load.map(of_capacity), side, "not measured")));
    }
    rows
}

fn reach(side: &SideOutcome) -> String {
    match (side.reaches.len(), side.cut_from.len()) {
        (0, _) => "no service".to_owned(),
        (2.., 0) => "all services".to_owned(),
        (3.., 1) => format!("all but {}", list(&side.cut_from)),
        (reached @ 3.., cut) => format!("{reached} of {} services", reached + cut),
        _ => side.reaches.join(", "),
    }
}

/// A shorter time after the heal may be too short to see a recovery.
const MEASURED_MIN_S: f64 = 10.0;
