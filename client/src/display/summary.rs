//! Summarizes a service in a few words: its health, since when, on how many hosts, the cause, and its progress. Pure.
//!
//! This is one host's perspective, for `status` and `explain`; `views` has the cluster's. It branches on reason codes,
//! never on their texts.

use super::accounts::user;
use crate::text::{brief, percent, plural};
use crate::wire::{
    DrillReport, DrillState, Evidence, Faults, KindCount, OpeningStatus, PeerDigest, Phase, Recovery, ServiceDetails,
    ServiceStatus, State,
};

/// A service's status with the facts that accompany it.
#[derive(Clone, Copy, Debug)]
pub struct Summary<'a> {
    /// Its status. Other hosts are counted only if it has the peers' reports.
    pub status: &'a ServiceStatus,
    /// Its failures and its enforcement, if the agent has sent them.
    pub details: Option<&'a ServiceDetails>,
    /// The age of its ongoing incident. The status has only the time in the current state, which each probe resets.
    pub incident_ms: Option<u64>,
    /// The running drill that affects it.
    pub drill: Option<&'a DrillReport>,
    /// The contents of `/etc/passwd`, for the names of operators; may be empty.
    pub passwd: &'a str,
}

/// How a service is doing, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// This host's breaker is open or half-open.
    Down,
    /// This host has no recent calls, and the breakers of other hosts are open.
    DownElsewhere,
    /// Many calls fail, and all are allowed; or calls are limited without a trip.
    Degraded,
    /// Traffic is ramping up.
    Recovering,
    /// An operator has overridden the breaker.
    Overridden,
    /// The breaker is closed.
    Healthy,
}

impl<'a> Summary<'a> {
    /// Summarizes a status alone.
    #[must_use]
    pub fn of(status: &'a ServiceStatus) -> Self {
        Self { status, details: None, incident_ms: None, drill: None, passwd: "" }
    }

    /// Classifies the service.
    #[must_use]
    pub fn health(&self) -> Health {
        match self.status.state {
            State::Open | State::HalfOpen => Health::Down,
            State::ForcedOpen | State::Disabled | State::MetricsOnly => Health::Overridden,
            State::Closed | State::Ramping if self.status.is_degraded() || self.limit().is_some() => Health::Degraded,
            State::Ramping => Health::Recovering,
            State::Closed if self.status.window.total == 0 && self.open_peers().next().is_some() => {
                Health::DownElsewhere
            }
            State::Closed if self.status.window.failure_rate_ppm >= Some(DEGRADED_PPM) => Health::Degraded,
            State::Closed => Health::Healthy,
        }
    }

    /// The health with its duration, extent and cause, as in `down for 19s on 3 hosts (HTTP 503)`; `None` if healthy.
    #[must_use]
    pub fn verdict(&self) -> Option<String> {
        let (lasted, peers) = (brief(self.lasted_ms()), self.open_peers().count() as u64);
        let cause = self.cause().map(|kind| format!(" ({kind})")).unwrap_or_default();
        Some(match self.health() {
            Health::Down if peers == 0 => format!("down for {lasted}{cause}"),
            Health::Down => format!("down for {lasted} on {}{cause}", plural(peers + 1, "host")),
            Health::DownElsewhere => format!("down for at least {lasted} on {}", plural(peers, "other host")),
            Health::Degraded if self.degraded_ms().is_none() => format!("degraded{cause}"),
            Health::Degraded => format!("degraded for {lasted}{cause}"),
            Health::Recovering => format!("recovering, tripped {lasted} ago{cause}"),
            Health::Overridden => {
                let by = self.status.operator.as_ref().map(|operator| user(self.passwd, operator.uid));
                format!("overridden{} {lasted} ago", by.map(|by| format!(" by {by}")).unwrap_or_default())
            }
            Health::Healthy => return None,
        })
    }

    /// Whether it is getting better, and what happens next.
    #[must_use]
    pub fn progress(&self) -> Option<String> {
        if let Some(operator) = &self.status.operator {
            return Some(operator.ends_in_ms.map_or("no expiry".to_owned(), |ms| format!("expires in {}", brief(ms))));
        }
        match self.health() {
            Health::Degraded if self.is_overdue() => {
                return Some(format!("new calls {} limited", if self.is_shadow() { "would be" } else { "are" }));
            }
            Health::Degraded if self.limit().is_some() => {}
            Health::DownElsewhere => return Some("no recent calls from this host".to_owned()),
            Health::Degraded if self.status.is_degraded() => {
                return Some("calls are allowed, retries are not".to_owned());
            }
            Health::Degraded => return Some("not tripped".to_owned()),
            Health::Down | Health::Recovering | Health::Overridden | Health::Healthy => {}
        }
        let failed = if self.reason_code() == Some("probe_failed") { "last probe failed, " } else { "" };
        Some(match self.status.recovery? {
            Recovery::Waiting { ms: 0 } => "the next call is a probe".to_owned(),
            Recovery::Waiting { .. } if self.status.is_refused_for_its_checks() => {
                "next probe when a health check passes".to_owned()
            }
            Recovery::Waiting { ms } => format!("{failed}next probe in {}", brief(ms)),
            Recovery::Probing { .. } if self.still_failing().is_some() => match self.still_failing() {
                // Later probes may have ended without a verdict.
                Some(ms @ 10_000..) => format!("last failure here {} ago, probing", brief(ms)),
                _ => "probes are failing".to_owned(),
            },
            Recovery::Probing { good, needed } => format!("{good} of {needed} probes succeeded"),
            Recovery::Ramping { share_ppm: 1_000_000, next_ms } => {
                format!("all calls allowed, closes in {}", brief(next_ms))
            }
            Recovery::Ramping { share_ppm, .. } => format!("{} of calls allowed", percent(Some(share_ppm))),
        })
    }

    /// Describes shadow mode or partial enforcement; `None` if the policy is fully enforced.
    #[must_use]
    pub fn enforcement(&self) -> Option<String> {
        let calls = self.status.would_refuse;
        match self.details?.enforced_ppm {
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
    pub fn is_hearsay(&self) -> bool {
        self.opening().is_some_and(|opening| opening.evidence == Evidence::Hearsay)
    }

    /// The code of the reason for the current state.
    #[must_use]
    pub fn reason_code(&self) -> Option<&'a str> {
        self.status.reason.as_ref().map(|reason| reason.code.as_str())
    }

    /// Why calls are limited without a trip, if they are.
    pub(super) fn limit(&self) -> Option<&'static str> {
        match self.reason_code()? {
            "calls_overdue" => Some("overdue calls"),
            "overloaded" => Some("overload"),
            _ => None,
        }
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.reason_code() == Some("calls_overdue")
    }

    /// The cluster-wide opening that this host is in.
    pub(super) fn opening(&self) -> Option<&'a OpeningStatus> {
        self.status.cluster.as_ref()?.opening.as_ref().filter(|opening| opening.phase != Phase::Closed)
    }

    /// For how long the service has had its health. Of other hosts, only the time in their current state is known.
    pub(super) fn lasted_ms(&self) -> u64 {
        let since_ms = self.status.since_ms;
        match self.health() {
            Health::Down | Health::Recovering => self.incident_ms.unwrap_or(0).max(since_ms),
            Health::Degraded => self.degraded_ms().unwrap_or(0),
            Health::DownElsewhere => self.open_peers().map(|peer| peer.since_ms).max().unwrap_or(0),
            Health::Overridden | Health::Healthy => since_ms,
        }
    }

    /// A breaker may have been closed for much longer than its calls have been failing.
    fn degraded_ms(&self) -> Option<u64> {
        if self.limit().is_some() {
            // An overload begins with a transition, but overdue calls do not.
            return (!self.is_overdue()).then_some(self.status.since_ms);
        }
        self.incident_ms.or_else(|| Some(self.details?.first_failure.as_ref()?.ago_ms))
    }

    /// The age of the last failure, if it came during the probes and none has succeeded since.
    pub(super) fn still_failing(&self) -> Option<u64> {
        let last_ms = self.last_failure()?.last_ms;
        let is_probing = matches!(self.status.recovery, Some(Recovery::Probing { good: 0, .. }));
        (is_probing && last_ms < self.status.since_ms.min(RECENT_MS)).then_some(last_ms)
    }

    /// The cause of a limit, or the kind of this host's last failure if it belongs to the current outage.
    fn cause(&self) -> Option<String> {
        let is_current = |last: &&KindCount| last.last_ms <= self.lasted_ms().saturating_add(RECENT_MS);
        self.limit().map(str::to_owned).or_else(|| self.last_failure().filter(is_current).map(|last| kind(&last.kind)))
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

/// The failure rate from which a closed service is shown as degraded. Chosen by feel: nobody calls a tenth healthy.
const DEGRADED_PPM: u32 = 100_000;

/// How old a failure may be and still describe the present: the longest span of the cluster's judgement.
const RECENT_MS: u64 = 65_536;
