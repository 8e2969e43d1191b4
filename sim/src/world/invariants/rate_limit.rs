//! Checks that the permits in any span of a `rate_limit`'s period exceed its calls by at most the hosts' bursts (S17).
//!
//! The same bound holds through lost messages, crashes and clean stops. It is higher in three cases:
//!
//! - Each side of a partition may have the whole limit, once the shares of silent hosts are no longer reserved.
//! - A new agent may give the whole limit to calls without a wait, until it has found its peers.
//! - During a reload, the higher limit applies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use breaker_agent::core::calls::wait::WaitClass;

use super::Invariant;
use crate::world::facts::{Facts, WorldEvent};
use crate::world::permits::Span;
use crate::world::truth::Window;

pub(super) struct WithinLimit;

impl Invariant for WithinLimit {
    fn name(&self) -> &'static str {
        "S17"
    }

    fn description(&self) -> &'static str {
        "the permits in any period of a rate limit exceed it by at most the hosts' bursts"
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        matches!(what, WorldEvent::Charged { .. })
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let WorldEvent::Charged { host, path } = what else { return None };
        let span = facts.permits.0.get(path)?.span(*host, at).filter(|it| it.permits.len() as f64 > it.calls())?;
        let shared = span.calls() + saved(&span);
        let (permits, bound) =
            (span.permits.len(), sides(facts, &span) as f64 * shared + bursts(&span) + at_starts(&span));
        (permits as f64 > bound).then(|| {
            let (name, from, limit) = (facts.roster.name(*path), span.window.from.as_secs_f64(), span.limit);
            format!("{name} got {permits} permits since {from:.3} s; its limit of {limit} allows {}", bound.floor())
        })
    }
}

/// The calls by which each agent may run ahead of its share, for each class that has called.
fn bursts(span: &Span) -> f64 {
    let classes: BTreeSet<_> = span.permits.iter().map(|permit| (permit.host, permit.started, permit.class)).collect();
    let burst = |class| if class == WaitClass::Immediate { span.limit.burst() } else { WAITING_BURST };
    classes.into_iter().map(|(.., class)| f64::from(burst(class))).sum()
}

/// The tokens that waiting calls may have saved: from their shares, which add up to the limit, and from those of users.
fn saved(span: &Span) -> f64 {
    let waits = span.permits.iter().any(|permit| permit.class != WaitClass::Immediate);
    if waits { span.calls_in(SAVED + HANDED_OVER) } else { 0.0 }
}

/// The calls without a wait that new agents have allowed before they knew their peers, each up to the whole limit.
fn at_starts(span: &Span) -> f64 {
    let mut agents = BTreeMap::<_, f64>::new();
    for permit in span.permits.iter().filter(|it| it.class == WaitClass::Immediate && it.at < it.started + DISCOVERY) {
        *agents.entry((permit.host, permit.started)).or_default() += 1.0;
    }
    agents.into_values().map(|calls| calls.min(span.calls_in(DISCOVERY))).sum()
}

/// The number of groups of hosts that may each have had the whole limit.
fn sides(facts: &Facts, span: &Span) -> usize {
    let window = Window { from: span.window.from.saturating_sub(DISCOVERY), ..span.window };
    let groups = |window| span.hosts.iter().map(|host| facts.truth.group(*host, window)).collect::<BTreeSet<_>>().len();
    // An agent that starts during a partition has never heard the other side's claims.
    let is_cut_at_start = |started| groups(Window { from: started, to: started + DISCOVERY }) > 1;
    let starts: BTreeSet<_> = span.permits.iter().map(|permit| permit.started).collect();
    let earlier = |time: Duration| time.saturating_sub(RESERVED);
    let has_lasted = groups(Window { from: earlier(window.from), to: earlier(window.to) }) > 1;
    if has_lasted || starts.into_iter().any(is_cut_at_start) { groups(window) } else { 1 }
}

/// A waiting call may save one token, and borrow the next.
const WAITING_BURST: u32 = 2;

/// For how long waiting calls save the tokens of their share, and take those that users have left.
const SAVED: Duration = Duration::from_millis(200);
const HANDED_OVER: Duration = Duration::from_millis(200);

/// How long an agent needs to find its peers, after its start or a partition.
const DISCOVERY: Duration = Duration::from_secs(2);

/// How long the share of a silent host stays reserved.
const RESERVED: Duration = Duration::from_secs(30);
