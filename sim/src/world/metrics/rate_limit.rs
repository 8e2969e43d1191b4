//! Measures how much of each `rate_limit` is used, and by whom. With several limits, each metric shows the worst.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::core::calls::wait::WaitClass;

use crate::series::BIN;
use crate::world::facts::Facts;
use crate::world::permits::{LimitedName, class_of};
use crate::world::roster::PathId;

/// Returns no metric for a run without a limit.
pub(super) fn metrics(facts: &Facts, end: Duration) -> Vec<(&'static str, Option<f64>)> {
    let names = &facts.permits.0;
    if names.is_empty() {
        return Vec::new();
    }
    let uses: Vec<_> = names.iter().flat_map(|(path, name)| uses(facts, *path, name, end)).collect();
    let gap = names.iter().filter_map(|(path, name)| job_gap(facts, *path, name, end)).max();
    vec![
        ("rate_limit_peak", uses.iter().flatten().copied().reduce(f64::max)),
        ("rate_limit_trough", uses.iter().flatten().copied().reduce(f64::min)),
        ("rate_limit_final", uses.iter().filter_map(|uses| uses.last().copied()).reduce(f64::min)),
        ("rate_limit_users", names.values().filter_map(users).reduce(f64::min)),
        ("rate_limit_job_gap_ms", gap.map(|gap| gap.as_secs_f64() * 1_000.0)),
    ]
}

/// For each group of callers that shares a limit, the part of it that was used in the span up to each bin.
fn uses(facts: &Facts, path: PathId, name: &LimitedName, end: Duration) -> Vec<Vec<f64>> {
    let group = |host: &usize| Some((name.span(*host, end)?.hosts[0], *host));
    let groups: BTreeMap<_, _> = facts.roster.callers(path).keys().filter_map(group).collect();
    let of = |host| {
        let spans = (0..).map(|bin| BIN * bin).take_while(|at| *at <= end).filter_map(|at| name.span(host, at));
        spans.filter(|span| span.window.from >= SETTLED).map(|span| span.permits.len() as f64 / span.calls()).collect()
    };
    groups.into_values().map(of).collect()
}

fn users(name: &LimitedName) -> Option<f64> {
    let allowed = name.permits.iter().filter(|permit| permit.class != WaitClass::Job).count();
    let all = allowed + name.rejected_users;
    (all > 0).then(|| allowed as f64 / all as f64)
}

fn job_gap(facts: &Facts, path: PathId, name: &LimitedName, end: Duration) -> Option<Duration> {
    let has_job = |host: &usize| facts.roster.lines_to(*host, path).any(|line| class_of(line) == WaitClass::Job);
    let longest = |host| {
        let permits = name.permits.iter().filter(|permit| permit.host == host && permit.class == WaitClass::Job);
        let until_end = facts.truth.is_live(host).then(|| (facts.truth.host(host).since, end));
        let mut previous = SETTLED;
        let gap = |(started, at): (Duration, Duration)| {
            at.saturating_sub(std::mem::replace(&mut previous, at.max(SETTLED)).max(started))
        };
        permits.map(|permit| (permit.started, permit.at)).chain(until_end).map(gap).max()
    };
    (0..facts.roster.hosts()).filter(has_job).filter_map(longest).max()
}

/// By this time, the first agents have found each other and divided the limit.
const SETTLED: Duration = Duration::from_secs(5);
