//! Decides a service's verdict from the conditions on its hosts.
//!
//! - Down: the breaker is open or half-open on more hosts than still have successful calls, or all calls fail or hang.
//!   `summary` adds the case in which all instances are down.
//! - Degraded: the service has a symptom (`core/src/outage/ledger/findings.rs`), or is down for only some hosts.
//!   `summary` adds an instance with a reduced weight, and its service.
//! - Recovering: traffic is ramping up.
//! - Overridden: an override or a drill applies, and no host has a symptom. Failures under `disable` or `metrics-only`
//!   are a symptom. An expired `force-open` counts as an override until its probes have decided.
//!
//! Shadow mode does not change a verdict.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use breaker_client::views::Verdict;
use breaker_client::wire::{Recovery, State};

use super::reports::{ServiceOnHost, sum};
use super::traffic::{self, RECENT};
use crate::core::outcome::Kind;
use crate::history::host_report::{Condition, ServiceReport, Trouble, is_significant};
use crate::history::incidents::Origin;

pub(super) struct Judgement<'a> {
    pub(super) verdict: Verdict,
    /// The hosts that the verdict is about. The first one determines its cause.
    pub(super) affected: Vec<Affected<'a>>,
    /// The hosts with an override, if the verdict is about something else.
    pub(super) overridden: u64,
}

#[derive(Clone, Copy)]
pub(super) struct Affected<'a> {
    pub(super) on_host: ServiceOnHost<'a>,
    pub(super) trouble: &'a Trouble,
}

pub(super) fn judge<'a>(on_hosts: &[ServiceOnHost<'a>]) -> Judgement<'a> {
    let allow_all = |of: &&ServiceReport| matches!(of.state, State::Closed | State::MetricsOnly | State::Disabled);
    let closed = || on_hosts.iter().map(|of| of.report).filter(allow_all).filter(|of| !of.is_outlier);
    let pooled = (sum(closed().map(|of| of.window.0)), sum(closed().map(|of| of.window.1)));
    let troubled =
        on_hosts.iter().filter_map(|of| Some(Affected { on_host: *of, trouble: of.report.trouble.as_deref()? }));
    // Failure digests name no origin, and have not tested their failures against chance.
    let is_chance = |of: &Affected<'_>| {
        of.trouble.condition == Condition::Failing
            && of.trouble.origin.is_none()
            && !is_significant(pooled)
            && !is_significant(of.on_host.report.window)
    };
    let (overridden, failing): (Vec<_>, Vec<_>) =
        troubled.filter(|of| !is_chance(of)).partition(Affected::is_overridden);
    let has_override =
        |of: &&ServiceOnHost<'_>| matches!(of.report.state, State::ForcedOpen | State::MetricsOnly | State::Disabled);
    let (verdict, mut affected, overridden) = match (failing.is_empty(), overridden.is_empty()) {
        (true, true) => (Verdict::Healthy, failing, 0),
        (true, false) => (Verdict::Overridden, overridden, 0),
        (false, _) => (of_failing(on_hosts, &failing), failing, on_hosts.iter().filter(has_override).count() as u64),
    };
    let mut hosts_by_kind: BTreeMap<u8, usize> = BTreeMap::new();
    affected.iter().for_each(|host| *hosts_by_kind.entry(host.kind()).or_default() += 1);
    affected.sort_by_key(|host| {
        let report = host.on_host.report;
        let fits_verdict = (verdict == Verdict::Recovering) == host.is_ramping();
        let commonness = Reverse(hosts_by_kind[&host.kind()]);
        (
            !fits_verdict,
            report.is_outlier,
            report.buckets.is_none(),
            commonness,
            host.kind(),
            host.trouble.since.unix_ms,
        )
    });
    Judgement { verdict, affected, overridden }
}

fn of_failing(on_hosts: &[ServiceOnHost<'_>], failing: &[Affected<'_>]) -> Verdict {
    let serving = on_hosts.iter().filter(|on_host| is_serving(on_host)).count();
    // An unhealthy host, or one without calls to probe with, says nothing about a service that others reach.
    let counts = |of: &&Affected<'_>| serving == 0 || !of.on_host.report.is_outlier && !of.is_idle();
    let hangs = |trouble: &Trouble| {
        let least_ms = if trouble.limit().is_some() { LIMITED_HUNG_MS } else { HUNG_MS };
        matches!(trouble.condition, Condition::Hanging(_)) && trouble.since.ago_ms >= least_ms
    };
    let is_hanging = failing.iter().any(|host| hangs(host.trouble));
    // Hosts that have not called since the first failure say nothing against an outage.
    let windows = || failing.iter().map(|host| host.on_host.report.window);
    let (calls, failed) = (sum(windows().map(|window| window.0)), sum(windows().map(|window| window.1)));
    let ramping = failing.iter().filter(|host| host.is_ramping()).count();
    // Hosts that are only waiting to close do not outvote one that still loses calls.
    let is_rising = |host: &Affected<'_>| {
        host.is_ramping() && !matches!(host.trouble.recovery, Some(Recovery::Ramping { share_ppm: 1_000_000.., .. }))
    };
    let suffering = || failing.iter().filter(|host| !host.is_ramping() && !host.is_idle());
    let is_recovering = if failing.iter().any(is_rising) {
        ramping > suffering().filter(|host| !host.is_open() && counts(host)).count()
    } else {
        ramping > 0 && suffering().next().is_none()
    };
    // Quiet hosts that ramp up do not outweigh busy ones that stay open.
    let recent = |host: &ServiceOnHost<'_>| traffic::attempted(traffic::counts(&[*host], &RECENT));
    let blocked = sum(suffering().filter(|host| host.is_open()).map(|host| recent(&host.on_host)));
    let is_recovering = is_recovering && blocked <= sum(on_hosts.iter().map(recent)) / 2;
    let fails_untripped = serving == 0
        && !failing.iter().all(Affected::is_confined)
        && (is_hanging
            || is_significant((calls, failed)) && failed >= calls && !failing.iter().all(Affected::is_read_only));
    if fails_untripped || failing.iter().filter(|of| of.is_open()).filter(counts).count() > serving {
        Verdict::Down
    } else if is_recovering {
        Verdict::Recovering
    } else {
        Verdict::Degraded
    }
}

pub(super) fn is_read_only(kind: &str) -> bool {
    Kind::parse(kind).is_ok_and(|kind| kind.is_read_only())
}

/// Whether calls from this host currently succeed.
fn is_serving(on_host: &ServiceOnHost<'_>) -> bool {
    let report = on_host.report;
    let has = |is_so: fn(&Condition) -> bool| report.trouble.as_ref().is_some_and(|trouble| is_so(&trouble.condition));
    let is_below_open = has(|condition| matches!(condition, Condition::AncestorOpen(_)));
    let has_successes = report.buckets.is_none() || traffic::counts(&[*on_host], &RECENT).succeeded > 0;
    match report.state {
        State::Ramping => {
            report.window.0 > report.window.1 || !has(|condition| matches!(condition, Condition::Hanging(_)))
        }
        State::Closed | State::MetricsOnly | State::Disabled => {
            report.window.0 > report.window.1 && has_successes && !is_below_open
        }
        State::Open | State::HalfOpen | State::ForcedOpen => false,
    }
}

impl Affected<'_> {
    pub(super) fn is_open(&self) -> bool {
        matches!(self.trouble.condition, Condition::Open | Condition::AncestorOpen(_))
    }

    pub(super) fn is_ramping(&self) -> bool {
        self.trouble.condition == Condition::Ramping
    }

    /// Groups hosts with the same kind of trouble, the most serious first.
    fn kind(&self) -> u8 {
        match self.trouble.condition {
            Condition::Open | Condition::AncestorOpen(_) => 0,
            _ if self.is_overloaded() => 1,
            Condition::Hanging(_) => 2,
            Condition::Failing | Condition::Tolerated => 3,
            Condition::Saturated => 4,
            Condition::Slow => 5,
            Condition::Ramping | Condition::Overridden(_) | Condition::Drill(_) => 6,
        }
    }

    pub(super) fn is_overloaded(&self) -> bool {
        self.trouble.limit().is_some_and(Origin::is_overload) && !self.is_ramping()
    }

    fn is_confined(&self) -> bool {
        self.on_host.report.balance.is_some_and(|balance| balance.is_confined)
    }

    fn is_read_only(&self) -> bool {
        self.trouble.failures.first().is_some_and(|(kind, _)| is_read_only(kind))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.trouble.idle_ms >= IDLE_MS
    }

    fn is_overridden(&self) -> bool {
        matches!(self.trouble.condition, Condition::Overridden(_) | Condition::Drill(_)) || self.is_after_override()
    }

    /// Whether the breaker is half-open only because a `force-open` has expired. No call has failed.
    fn is_after_override(&self) -> bool {
        let is_by_operator = self.trouble.origin.as_ref().is_some_and(Origin::is_override_or_expiry);
        self.on_host.report.state == State::HalfOpen && is_by_operator && self.trouble.failures.is_empty()
    }
}

impl Judgement<'_> {
    /// Whether it only repeats the trouble of an ancestor.
    pub(super) fn is_inherited(&self) -> bool {
        self.is_so(|trouble| matches!(trouble.condition, Condition::AncestorOpen(_)))
    }

    /// Whether it is open and has had no calls for a while, on hosts that do not say whether an instance has retired.
    pub(super) fn is_abandoned(&self) -> bool {
        self.affected.iter().all(|of| of.on_host.report.is_retired.is_none())
            && self.is_so(|trouble| trouble.condition == Condition::Open && trouble.idle_ms >= ABANDONED_MS)
    }

    fn is_so(&self, holds: fn(&Trouble) -> bool) -> bool {
        !self.affected.is_empty() && self.affected.iter().all(|of| holds(of.trouble))
    }
}

/// Until then, calls that seem to hang may only be the first long ones.
const HUNG_MS: u64 = 30_000;

/// The same for calls that are overdue by their baseline.
const LIMITED_HUNG_MS: u64 = 4_000;

const IDLE_MS: u64 = 10_000;

const ABANDONED_MS: u64 = 60_000;
