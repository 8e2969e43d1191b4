//! Words a service's status and this host's verdict for `status` and `explain`. The agent decides the verdict. Pure.

use super::accounts::user;
use crate::operators::text::{brief, percent, plural};
use crate::operators::views::{HostVerdict, ReducedInstance, Verdict};
use crate::wire::{
    DrillReport, DrillState, Evidence, Faults, KindCount, Known, OpeningStatus, PeerDigest, Phase, Recovery,
    ServiceDetails, ServiceStatus, State,
};

/// A service's status with the facts that accompany it.
#[derive(Clone, Debug)]
pub struct Summary<'a> {
    /// Its status. Other hosts are counted only if it has the peers' reports.
    pub status: &'a ServiceStatus,
    /// Its failures and its enforcement, if the agent has sent them.
    pub details: Option<&'a ServiceDetails>,
    /// This host's verdict, if it has one.
    pub health: Option<HostVerdict>,
    /// The running drill that affects it.
    pub drill: Option<&'a DrillReport>,
    /// The contents of `/etc/passwd`, for the names of operators; may be empty.
    pub passwd: &'a str,
}

impl<'a> Summary<'a> {
    /// This host's verdict, if it has one.
    #[must_use]
    pub fn verdict(&self) -> Option<Verdict> {
        self.health.as_ref().map(|health| health.verdict)
    }

    /// Whether it is an endpoint that this host no longer calls.
    #[must_use]
    pub fn is_retired(&self) -> bool {
        self.health.as_ref().is_some_and(|health| health.is_retired)
    }

    /// Its instances with a reduced weight on this host, or itself if it is one.
    #[must_use]
    pub fn reduced_instances(&self) -> &[ReducedInstance] {
        self.health.as_ref().map_or(&[], |health| &health.reduced_instances)
    }

    /// Its recent failed calls and all that have ended, if the breaker's window leaves out those of a sick instance.
    #[must_use]
    pub fn all_calls(&self) -> Option<(u64, u64)> {
        self.health.as_ref()?.all_calls.map(|calls| (calls.failed, calls.failed.saturating_add(calls.succeeded)))
    }

    /// The share of its recent calls that have failed, in parts per million, and the number of those calls.
    #[must_use]
    pub fn failure_rate(&self) -> (Option<u32>, u64) {
        match self.all_calls() {
            Some((failed, calls)) => (failed.saturating_mul(1_000_000).checked_div(calls).map(|ppm| ppm as u32), calls),
            None => (self.status.window.failure_rate_ppm, self.status.window.total),
        }
    }

    /// Its service, if it is an instance that is called without a breaker of its own.
    #[must_use]
    pub fn counted_under(&self) -> Option<&'a str> {
        let ServiceStatus { service, state, since_ms, granted, in_flight, window, .. } = self.status;
        let is_untracked = *state == State::Closed && [*since_ms, *granted, *in_flight, window.total] == [0; 4];
        let (parent, _) = service.rsplit_once('/')?;
        (is_untracked && self.details?.known == Known::Called).then_some(parent)
    }

    /// The verdict with its duration, extent and cause, as in `down for 19s on 3 hosts (HTTP 503)`.
    #[must_use]
    pub fn headline(&self) -> Option<String> {
        let peers = self.open_peers().count() as u64;
        if let Some(ms) = self.open_elsewhere_ms() {
            return Some(format!("down for at least {} on {}", brief(ms), plural(peers, "other host")));
        }
        let HostVerdict { verdict, lasted_ms, cause, .. } = self.health.as_ref()?;
        if self.is_retired() {
            return None;
        }
        let extent = match (verdict, lasted_ms.map(brief)) {
            (Verdict::Overridden, _) if self.status.operator.is_some() => return self.overridden(),
            (Verdict::Healthy, _) | (_, None) => String::new(),
            (Verdict::Recovering, Some(lasted)) => format!(", incident began {lasted} ago"),
            (Verdict::Down, Some(lasted)) if peers > 0 => format!(" for {lasted} on {}", plural(peers + 1, "host")),
            (_, Some(lasted)) => format!(" for {lasted}"),
        };
        let cause = cause.as_ref().map(|cause| format!(" ({cause})")).unwrap_or_default();
        Some(format!("{}{extent}{cause}", verdict.as_str()))
    }

    /// Whether it is getting better, and what happens next.
    #[must_use]
    pub fn progress(&self) -> Option<String> {
        match self.open_elsewhere_ms() {
            Some(_) => Some("no recent calls from this host".to_owned()),
            None => self.health.as_ref()?.progress.clone(),
        }
    }

    /// Who has overridden the breaker, and when.
    #[must_use]
    pub fn overridden(&self) -> Option<String> {
        let by = user(self.passwd, self.status.operator.as_ref()?.uid);
        let health = self.health.as_ref().filter(|health| health.verdict == Verdict::Overridden);
        let ago_ms = health.and_then(|health| health.lasted_ms).unwrap_or(0).max(self.status.since_ms);
        Some(format!("overridden by {by} {} ago", brief(ago_ms)))
    }

    /// When the override ends.
    #[must_use]
    pub fn expiry(&self) -> Option<String> {
        let ends_in_ms = self.status.operator.as_ref()?.ends_in_ms;
        Some(ends_in_ms.map_or("no expiry".to_owned(), |ms| format!("expires in {}", brief(ms))))
    }

    /// For how long the breakers of other hosts have been open at least, if this host has no calls to judge by.
    #[must_use]
    pub fn open_elsewhere_ms(&self) -> Option<u64> {
        let is_idle = self.status.window.total == 0 && self.verdict().unwrap_or_default() == Verdict::Healthy;
        // An instance that a peer no longer tries to call may have been removed.
        let peers = self.open_peers().filter(|peer| peer.flags.wanted || !self.status.service.contains('/'));
        peers.map(|peer| peer.since_ms).max().filter(|_| is_idle && self.status.state == State::Closed)
    }

    /// Whether the policy calls for rejections. The progress then says how far they are enforced.
    #[must_use]
    pub fn is_restricting(&self) -> bool {
        matches!(self.status.state, State::Open | State::HalfOpen | State::Ramping) || self.is_limited()
    }

    /// Describes shadow mode or partial enforcement; `None` if the policy is fully enforced.
    #[must_use]
    pub fn enforcement(&self) -> Option<String> {
        let calls = self.status.would_refuse;
        match self.details?.enforced_ppm {
            // The application's own breaker may reject the calls before the agent sees them.
            0 if calls == 0 => Some("shadow mode".to_owned()),
            0 => Some(format!("shadow mode: would have rejected {}", plural(calls, "call"))),
            1_000_000.. => None,
            ppm => Some(format!("{} enforced: would have rejected {}", percent(Some(ppm)), plural(calls, "more call"))),
        }
    }

    /// Whether the policy rejects nothing.
    #[must_use]
    pub fn is_shadow(&self) -> bool {
        self.details.is_some_and(|details| details.enforced_ppm == 0)
    }

    /// Whether the breaker is open on peers' reports alone.
    #[must_use]
    pub fn is_on_peer_reports(&self) -> bool {
        self.cluster_trip().is_some_and(|trip| trip.evidence == Evidence::Hearsay)
    }

    /// The code of the reason for the current state.
    #[must_use]
    pub fn reason_code(&self) -> Option<&'a str> {
        self.status.reason.as_ref().map(|reason| reason.code.as_str())
    }

    /// Whether calls are limited without a trip.
    pub(crate) fn is_limited(&self) -> bool {
        self.is_overdue() || self.reason_code() == Some("overloaded")
    }

    pub(super) fn is_overdue(&self) -> bool {
        matches!(self.reason_code(), Some("calls_overdue" | "pool_full"))
    }

    /// The cluster trip that this host takes part in.
    pub(super) fn cluster_trip(&self) -> Option<&'a OpeningStatus> {
        self.status.cluster.as_ref()?.opening.as_ref().filter(|trip| trip.phase != Phase::Closed)
    }

    /// The age of the last failure, if it came during the probes and none has succeeded since.
    pub(crate) fn still_failing(&self) -> Option<u64> {
        let last_ms = self.last_failure()?.last_ms;
        let is_probing = matches!(self.status.recovery, Some(Recovery::Probing { good: 0, .. }));
        (is_probing && last_ms < self.status.since_ms.min(RECENT_MS)).then_some(last_ms)
    }

    fn last_failure(&self) -> Option<&'a KindCount> {
        self.details?.failures.iter().filter(|kind| kind.counts).min_by_key(|kind| kind.last_ms)
    }

    /// The peers whose breaker is open. The cluster ignores unhealthy hosts, and so does this.
    fn open_peers(&self) -> impl Iterator<Item = &'a PeerDigest> {
        self.status.peers.iter().filter(|peer| matches!(peer.state, State::Open | State::HalfOpen) && !peer.flags.sick)
    }
}

/// Finds the drill of a service, or of one of its ancestors.
#[must_use]
pub fn drill_of<'a>(drills: &'a [DrillReport], service: &str) -> Option<&'a DrillReport> {
    let is_below = |rest: &str| rest.is_empty() || rest.starts_with('/');
    drills.iter().find(|drill| service.strip_prefix(drill.service.as_str()).is_some_and(is_below))
}

/// Describes what a drill injects, as in `30% of calls fail on 2 hosts for 60s`.
#[must_use]
pub fn drill_faults(DrillReport { faults, drilled, .. }: &DrillReport) -> String {
    let Faults { fail_ppm, delay_ms, for_ms, .. } = *faults;
    let fail = (fail_ppm > 0).then(|| format!("{} of calls fail", percent(Some(fail_ppm))));
    let delay = (delay_ms > 0).then(|| format!("calls are delayed by {}", brief(delay_ms)));
    let faults: Vec<String> = [fail, delay].into_iter().flatten().collect();
    format!("{} on {} for {}", faults.join(" and "), plural(*drilled, "host"), brief(for_ms))
}

/// Describes a running drill in sentences: what it injects, who started it, and how to stop it.
#[must_use]
pub fn drill_notice(drill: &DrillReport, passwd: &str) -> String {
    let by = drill.uid.map_or("the weekly schedule".to_owned(), |uid| user(passwd, uid));
    let phase =
        if drill.state == DrillState::Recovering { " The faults have ended; breakers are recovering." } else { "" };
    format!(
        "A drill is running on {}: {}.{phase} Started by {by} on {} {} ago; `breakerctl drill --end` stops it.",
        drill.service,
        drill_faults(drill),
        drill.started_on,
        brief(drill.ago_ms)
    )
}

/// A kind of failure for people: `http_503` is `HTTP 503`.
#[must_use]
pub fn kind(kind: &str) -> String {
    let status = kind.strip_prefix("http_").filter(|status| status.parse::<u16>().is_ok());
    status.map_or_else(|| kind.to_owned(), |status| format!("HTTP {status}"))
}

/// How old a failure may be and still describe the present: the longest span of the cluster's judgement.
const RECENT_MS: u64 = 65_536;
