//! Lists the instances of a service that this host calls.
//!
//! An outlier has the figures of its reduction, so that the list agrees with the sentences beside it. The other instances
//! share the remaining calls.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use breaker_client::views::{CalledInstance, CalledInstances, ReducedInstance};

use super::reductions::{ppm, rates, shown_weight};
use crate::core::instances::{Siblings, Usage};
use crate::core::time::MonoTime;
use crate::encoding::{micros, millis};

/// Only the instances for which `is_applied` holds show a weight below the full one.
pub fn list(
    now: MonoTime,
    siblings: &Siblings,
    outliers: &[ReducedInstance],
    is_applied: impl Fn(&str) -> bool,
    is_forced_open: impl Fn(&str) -> bool,
) -> CalledInstances {
    let outliers: BTreeMap<_, _> = outliers.iter().map(|of| (of.instance.as_str(), of)).collect();
    let names: BTreeSet<_> = siblings.called().map(|name| &**name).chain(outliers.keys().copied()).collect();
    let usage = |name| (name, siblings.outliers.usage(now, name, siblings.weights().get(name)));
    let mut all: Vec<_> = names.into_iter().map(usage).collect();
    let others: f64 = all.iter().filter(|(name, _)| !outliers.contains_key(name)).map(|(_, of)| of.calls).sum();
    let remaining = 1.0 - outliers.values().map(|of| f64::from(of.share_ppm) / 1e6).sum::<f64>();

    let omitted = all.len().saturating_sub(LISTED) as u64;
    let interest = |name: &str, of: &Usage| (outliers.contains_key(name), of.counts.bad(), of.calls);
    all.sort_by(|a, b| interest(b.0, &b.1).partial_cmp(&interest(a.0, &a.1)).unwrap_or(Ordering::Equal));
    all.truncate(LISTED);
    all.sort_by_key(|(name, _)| (!outliers.contains_key(name), *name));

    let listed = all.into_iter().map(|(name, usage)| {
        let (outlier, weight) = (outliers.get(name), siblings.weights().get(name).filter(|_| is_applied(name)));
        let mut row = CalledInstance::default();
        row.instance = name.to_owned();
        row.is_outlier = outlier.is_some();
        row.share_ppm = outlier.map_or_else(|| ppm(remaining * usage.calls / others), |of| of.share_ppm);
        row.weight_ppm = weight.map_or(1_000_000, |of| shown_weight(now, siblings, of));
        row.calls = outlier.map(|of| of.calls).or_else(|| rates(usage.counts)).unwrap_or_default();
        row.mean_latency_us = usage.latency.map(micros);
        if let Some((calls, at)) = siblings.latest_failures(name) {
            (row.failures_in_a_row, row.failed_ago_ms) = (calls, Some(millis(now.since(at))));
        }
        row.overtaken_ago_ms = siblings.overtaken_at(name).map(|at| millis(now.since(at)));
        if is_forced_open(name) {
            (row.is_forced_open, row.weight_ppm) = (true, 0);
        }
        row
    });
    CalledInstances::new(listed.collect(), omitted)
}

/// Of more instances, the list has the outliers, then those with the most bad calls, then the busiest.
pub const LISTED: usize = 100;
