//! Which warnings the agent would have given for recorded calls, and which first causes it would have named.

use std::collections::BTreeMap;

use serde::Serialize;

use super::calls::Calls;
use crate::core::baseline::Baseline;
use crate::core::calls::durations::Durations;
use crate::core::time::MonoTime;
use crate::core::warnings::{Observation, WarningChange, Warnings};

/// A warning that begins or ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Warned {
    /// When the call began that decided, in milliseconds since 1970.
    at_ms: u64,
    service: Box<str>,
    /// `warning` or `end`.
    event: &'static str,
    /// The service that began it.
    first_cause: Box<str>,
}

/// Plays calls, and gives what changes as it changes.
pub fn warned(calls: &Calls) -> impl Iterator<Item = Warned> {
    let (mut warnings, mut baselines) = (Warnings::default(), BTreeMap::new());
    calls.iter().flat_map(move |call| {
        let (caller, service) = calls.parties(call);
        let now = MonoTime::from_nanos(call.ended_us().saturating_mul(1_000));
        let baseline =
            baselines.entry(service).or_insert_with(|| Baseline::new(now.before(call.took()), &Durations::default()));
        if call.failed {
            baseline.record_failures(1);
        } else {
            baseline.record_answers(now, call.took(), 1, false);
        }
        let usual = baseline.usual().unwrap_or_default().p90;
        let ended = Observation { caller, service, took: Some(call.took()), usual, failed: call.failed, calls: 1 };
        let mut changes = warnings.silenced(now);
        changes.extend(warnings.ended(now, &ended));
        changes.into_iter().map(|change| Warned::of(call.began_ms, change))
    })
}

impl Warned {
    fn of(at_ms: u64, change: WarningChange) -> Self {
        let event = if change.over { "end" } else { "warning" };
        Self { at_ms, service: change.service, event, first_cause: change.warning.first_cause }
    }
}
