//! What the command line and the agent's HTTP interface print as JSON, where that is more than one message of the protocol.
//!
//! Permits are strings: they use all 64 bits, which many readers of JSON do not have for numbers.

use std::collections::BTreeSet;
use std::time::SystemTime;

use serde::Serialize;

use super::summary::drill_of;
use crate::namespace::namespace_of;
use crate::operators::views::{
    CalledInstances, HostVerdict, LatencyBaseline, RateLimitUse, Rejections, SecondAttempts, ServiceSummary, WorkerUse,
};
use crate::wire::{
    Action, AgentStatus, CheckedService, Deploy, DetailsPage, DrillReport, Event, EventsPage, FirstFailure, HostProxy,
    KeysPage, KindCount, Known, LimitExceeded, Member, Mesh, PeerDigest, Permit, Presence, Quantiles, Reason,
    RecordedEvent, Rejection, Retry, ServiceBaseline, ServiceDetails, ServiceLatency, ServiceStatus, Standing,
    StatusPage, WarningStatus,
};

pub use super::incidents::{HistoryDocument, IncidentsDocument};

/// The status of an agent and its services.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct StatusDocument<'a> {
    /// The status of the agent.
    pub agent: &'a AgentStatus,
    /// The services, sorted by name.
    pub services: Vec<ServiceDocument<'a>>,
    /// The value of `after` for the next page; `null` on the last page.
    pub next: Option<&'a str>,
    /// Problems of the agent itself.
    pub notices: &'a [Reason],
    /// The proxies of all hosts.
    pub proxies: &'a [HostProxy],
    /// Health check results: of the requested service, or else of the unhealthy services.
    pub checks: &'a [CheckedService],
}

/// The status and details of a service.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ServiceDocument<'a> {
    #[serde(flatten)]
    status: &'a ServiceStatus,
    /// The service's namespace, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<&'a str>,
    #[serde(flatten)]
    beside: Option<BesideDocument<'a>>,
    /// This host's verdict; `null` if the host has no calls to judge by.
    health: Option<&'a HostVerdict>,
    /// Latency percentiles of the last one to two minutes.
    latency: Option<Quantiles>,
    /// The active warning, if the latency or failure rate is too high.
    warning: Option<&'a WarningStatus>,
    /// The baseline failure rate, in parts per million, if the policy uses adaptive detection.
    usually_failing_ppm: Option<u32>,
    /// The latency limit that its calls exceed, if any.
    exceeded: Option<LimitExceeded>,
    /// The deploy in progress, if any.
    deploy: Option<&'a Deploy>,
    /// The worker pools of its callers. In a list, only the fullest with a call in flight.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    workers: Vec<&'a WorkerUse>,
    /// The rate limits of its ancestors and its own, with this host's shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    rate_limits: Vec<&'a RateLimitUse>,
    /// The instances that this host calls, if any; only for a single service.
    #[serde(skip_serializing_if = "Option::is_none")]
    instances: Option<&'a CalledInstances>,
    /// The running drill that affects the service, if any.
    drill: Option<&'a DrillReport>,
    /// The rejection that a call would get now; only for a single service.
    #[serde(skip_serializing_if = "Option::is_none")]
    refusal: Option<&'a Rejection>,
}

/// The details of a service that accompany its status.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
struct BesideDocument<'a> {
    known: Known,
    similar: &'a [String],
    enforced_ppm: u32,
    failures: &'a [KindCount],
    first_failure: &'a Option<FirstFailure>,
    unseen: &'a [String],
}

/// The full status of one service, with an explanation.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ExplainedDocument<'a> {
    #[serde(flatten)]
    service: ServiceDocument<'a>,
    /// Sentences that explain its state and what happens next.
    explanation: &'a [String],
    /// The report of each host that has seen it fail, including this one.
    hosts: &'a [PeerDigest],
    /// The service's recent events, oldest first.
    events: Vec<EventDocument<'a>>,
    /// The service's cluster-wide verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<&'a ServiceSummary>,
    /// Its usual latency on this host, once that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    latency_baseline: Option<LatencyBaseline>,
    /// When and why this host has rejected its calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    rejections: Option<&'a Rejections>,
    /// The second attempts of this host's repeatable calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    second_attempts: Option<SecondAttempts>,
}

/// Whether a call is allowed.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum AnswerDocument<'a> {
    /// The call is allowed.
    Granted(GrantedDocument<'a>),
    /// The call is rejected.
    Refused(RefusedDocument<'a>),
}

/// A permit for an allowed call.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct GrantedDocument<'a> {
    service: &'a str,
    allowed: bool,
    /// The ID with which to report the outcome; `null` if the agent does not track this call.
    permit: Option<String>,
    standing: Standing,
    lease_ms: u64,
    timeout_us: Option<u64>,
    slow_us: Option<u64>,
    retry: Retry,
    #[serde(flatten)]
    name: Option<NameDocument<'a>>,
}

/// A rejected call.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct RefusedDocument<'a> {
    service: &'a str,
    allowed: bool,
    rejection: &'a Rejection,
    #[serde(flatten)]
    name: Option<NameDocument<'a>>,
}

/// The effect of an operator's action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Applied {
    /// The number of hosts that the action targets: this one, or all members that have not left.
    pub hosts: u64,
    /// The number of hosts that are known to have applied it.
    pub applied: u64,
    /// The hosts that have not confirmed it. An unreachable host applies the action when it reconnects.
    pub unconfirmed: Vec<String>,
    /// Why the action could not be saved to this host's disk; `null` if it was saved.
    pub unsaved: Option<String>,
    /// Why `hosts` may be too low: the agent expects peers, but knows none, or hosts are missing. Otherwise `null`.
    pub isolated: Option<String>,
    /// The service's endpoints and parents that still reject calls on those hosts. Each host reports about a hundred at
    /// most. Absent if the agent did not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejecting: Option<Vec<String>>,
}

impl Applied {
    /// Summarizes an action from the member list before it, the members in its answer, and the agent's notices after it.
    #[must_use]
    pub fn new(members: &[Member], unconfirmed: &[Member], notices: &[Reason]) -> Self {
        let peers = |members: &[Member]| -> BTreeSet<String> {
            let is_peer = |member: &&Member| matches!(member.presence, Presence::Live | Presence::Silent);
            members.iter().filter(is_peer).map(|member| member.node.clone()).collect()
        };
        let (known, unconfirmed) = (peers(members), peers(unconfirmed));
        let isolation =
            notices.iter().find(|notice| ["seeds_unreached", "peers_missing"].contains(&notice.code.as_str()));
        let isolation = isolation.filter(|_| known.is_empty());
        let isolation = isolation.or_else(|| notices.iter().find(|notice| notice.code == "hosts_missing"));
        let applied = known.difference(&unconfirmed).count() as u64 + 1;
        Self {
            isolated: isolation.filter(|_| !members.is_empty()).map(|notice| notice.text.clone()),
            hosts: applied + unconfirmed.len() as u64,
            applied,
            unconfirmed: unconfirmed.into_iter().collect(),
            unsaved: unsaved(notices).map(str::to_owned),
            rejecting: None,
        }
    }
}

/// Why an agent with these notices has not saved its state, if it has not.
#[must_use]
pub fn unsaved(notices: &[Reason]) -> Option<&str> {
    notices.iter().find(|notice| notice.code == "state_unsaved").map(|notice| notice.text.as_str())
}

/// An operator's action and its effect, including that on other regions.
#[cfg(feature = "_internal")]
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "AppliedDocument"))]
pub struct OverrideDocument<'a> {
    /// The effect on this region.
    #[serde(flatten)]
    pub in_pool: AppliedDocument<'a>,
    /// Whether it also applies to all names below the service. Absent if it does not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub recursive: bool,
    /// For an action on the fleet, why some pools will apply it only later. Otherwise absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delayed: Option<&'a str>,
}

/// An operator's action and its effect.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct AppliedDocument<'a> {
    /// The action.
    #[serde(flatten)]
    pub operated: OperatedDocument<'a>,
    /// Its effect.
    #[serde(flatten)]
    pub applied: &'a Applied,
}

/// The gossip keys after a change.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ChangedKeysDocument<'a> {
    /// The keys, and the hosts that have them.
    #[serde(flatten)]
    pub page: &'a KeysPage,
    /// Why the keys could not be saved to this host's disk; `null` if they were saved.
    pub unsaved: Option<&'a str>,
}

/// An operator's action.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct OperatedDocument<'a> {
    /// The name of the service.
    pub service: &'a str,
    /// The action.
    pub action: Action,
    /// How long the action applies, in milliseconds; `null` if it has no expiry.
    pub for_ms: Option<u64>,
    /// The operator's reason.
    pub reason: Option<&'a str>,
    /// How the agent knows the name of the service.
    #[serde(flatten)]
    pub name: Option<NameDocument<'a>>,
}

/// How the agent knows the name of a service, and similar names.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct NameDocument<'a> {
    /// The service's namespace, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<&'a str>,
    known: Known,
    similar: &'a [String],
}

/// A page of past events.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct EventsDocument<'a> {
    /// The events, oldest first.
    events: Vec<EventDocument<'a>>,
    /// The number of requested events that are no longer stored.
    missed: u64,
    /// The value of `after` for the next page.
    next: String,
}

/// An event and its time.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct EventDocument<'a> {
    /// The event's ID, if it has one. Pass it as `after` to read the events that follow.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    /// The time of the event, by the clock of the host that reports it.
    at: String,
    #[serde(flatten)]
    event: &'a Event,
}

impl<'a> StatusDocument<'a> {
    /// Combines a status with its details and, if requested, the rejection that a call would get now.
    #[must_use]
    pub fn new(page: &'a StatusPage, details: &'a DetailsPage, refusal: Option<&'a Rejection>) -> Self {
        let of = |status: &'a ServiceStatus| ServiceDocument {
            status,
            namespace: namespace_of(&status.service),
            beside: details_of(details, &status.service).map(BesideDocument::of),
            health: None,
            latency: None,
            warning: None,
            usually_failing_ppm: None,
            exceeded: None,
            deploy: None,
            drill: None,
            workers: Vec::new(),
            rate_limits: Vec::new(),
            instances: None,
            refusal,
        };
        Self {
            agent: &page.agent,
            services: page.services.iter().map(of).collect(),
            next: page.next.as_deref(),
            notices: &details.notices,
            proxies: &[],
            checks: &[],
        }
    }

    /// Adds proxies and health checks.
    #[must_use]
    pub fn beside(self, mesh: &'a Mesh) -> Self {
        Self { proxies: &mesh.proxies, checks: &mesh.checks, ..self }
    }

    /// Adds latencies and warnings.
    #[must_use]
    pub fn with_latency(self, latency: &'a [ServiceLatency]) -> Self {
        let services = self.services.into_iter().map(|service| service.with_latency(latency)).collect();
        Self { services, ..self }
    }

    /// Adds running drills.
    #[must_use]
    pub fn with_drills(mut self, drills: &'a [DrillReport]) -> Self {
        for service in &mut self.services {
            service.drill = drill_of(drills, &service.status.service);
        }
        self
    }

    pub(crate) fn with_verdicts(mut self, verdicts: &'a [HostVerdict]) -> Self {
        for service in &mut self.services {
            service.health = verdict_of(verdicts, &service.status.service);
        }
        self
    }

    pub(crate) fn with_workers(mut self, pools: &'a [WorkerUse]) -> Self {
        for service in &mut self.services {
            service.workers = pools.iter().filter(|pool| pool.service == service.status.service).collect();
        }
        self
    }

    pub(crate) fn with_rate_limits(mut self, limits: &'a [RateLimitUse]) -> Self {
        for service in &mut self.services {
            service.rate_limits = rate_limits_of(limits, &service.status.service);
        }
        self
    }

    pub(crate) fn with_instances(mut self, instances: &'a CalledInstances) -> Self {
        for service in &mut self.services {
            service.instances = Some(instances).filter(|of| !of.listed.is_empty());
        }
        self
    }

    /// Adds baselines.
    #[must_use]
    pub fn with_baselines(self, baseline: &'a [ServiceBaseline]) -> Self {
        let services = self.services.into_iter().map(|service| service.with_baselines(baseline)).collect();
        Self { services, ..self }
    }
}

impl<'a> ServiceDocument<'a> {
    fn with_baselines(self, baseline: &'a [ServiceBaseline]) -> Self {
        let Some(found) = baseline_of(baseline, &self.status.service) else { return self };
        let ServiceBaseline { service: _, failing_ppm, exceeded, deploy } = found;
        Self { usually_failing_ppm: *failing_ppm, exceeded: *exceeded, deploy: deploy.as_ref(), ..self }
    }

    fn with_latency(self, latency: &'a [ServiceLatency]) -> Self {
        let found = latency_of(latency, &self.status.service);
        let quantiles = found.and_then(|found| found.quantiles);
        Self { latency: quantiles, warning: found.and_then(|found| found.warning.as_ref()), ..self }
    }
}

impl<'a> ExplainedDocument<'a> {
    /// Explains the only service in `status`. `now` is the wall-clock time.
    #[must_use]
    pub fn new(
        status: StatusDocument<'a>,
        explanation: &'a [String],
        hosts: &'a [PeerDigest],
        events: &'a [RecordedEvent],
        now: SystemTime,
    ) -> Option<Self> {
        let service = status.services.into_iter().next()?;
        let last = &events[events.len().saturating_sub(EVENTS_SHOWN)..];
        let events = last.iter().map(|recorded| EventDocument::past(recorded, now)).collect();
        Some(Self {
            service,
            explanation,
            hosts,
            events,
            summary: None,
            latency_baseline: None,
            rejections: None,
            second_attempts: None,
        })
    }

    pub(crate) fn with_latency_baseline(self, latency_baseline: Option<LatencyBaseline>) -> Self {
        Self { latency_baseline, ..self }
    }

    pub(crate) fn with_second_attempts(self, second_attempts: Option<SecondAttempts>) -> Self {
        Self { second_attempts, ..self }
    }

    pub(crate) fn with_rejections(self, rejections: Option<&'a Rejections>) -> Self {
        Self { rejections, ..self }
    }

    pub(crate) fn with_summary(self, summary: Option<&'a ServiceSummary>) -> Self {
        Self { summary, ..self }
    }
}

impl<'a> EventsDocument<'a> {
    /// Converts a page of past events. `now` is the wall-clock time.
    #[must_use]
    pub fn new(page: &'a EventsPage, now: SystemTime) -> Self {
        let events = page.events.iter().map(|recorded| EventDocument::past(recorded, now)).collect();
        Self { events, missed: page.missed, next: page.upto.to_string() }
    }
}

impl<'a> EventDocument<'a> {
    /// Something that has just happened.
    #[must_use]
    pub fn now(event: &'a Event, now: SystemTime) -> Self {
        Self { id: None, at: humantime::format_rfc3339_millis(now).to_string(), event }
    }

    /// Something that has happened a while ago.
    #[must_use]
    pub fn past(recorded: &'a RecordedEvent, now: SystemTime) -> Self {
        Self { id: Some(recorded.id.to_string()), ..Self::now(&recorded.event, recorded.at(now)) }
    }
}

impl<'a> BesideDocument<'a> {
    fn of(details: &'a ServiceDetails) -> Self {
        let ServiceDetails { service: _, known, similar, enforced_ppm, failures, first_failure, unseen } = details;
        Self { known: *known, similar, enforced_ppm: *enforced_ppm, failures, first_failure, unseen }
    }
}

impl<'a> AnswerDocument<'a> {
    /// The call may go ahead.
    #[must_use]
    pub fn granted(service: &'a str, permit: &Permit, details: Option<&'a ServiceDetails>) -> Self {
        let Permit { id, standing, lease_ms, timeout_us, slow_us, retry } = *permit;
        Self::Granted(GrantedDocument {
            service,
            allowed: true,
            permit: id.map(|id| id.to_string()),
            standing,
            lease_ms,
            timeout_us,
            slow_us,
            retry,
            name: details.map(NameDocument::of),
        })
    }

    /// The call may not go ahead.
    #[must_use]
    pub fn rejected(service: &'a str, rejection: &'a Rejection, details: Option<&'a ServiceDetails>) -> Self {
        Self::Refused(RefusedDocument { service, allowed: false, rejection, name: details.map(NameDocument::of) })
    }
}

impl<'a> NameDocument<'a> {
    /// Extracts how the name is known, and similar names.
    #[must_use]
    pub fn of(details: &'a ServiceDetails) -> Self {
        Self { namespace: namespace_of(&details.service), known: details.known, similar: &details.similar }
    }
}

/// Events of a service that are shown with it.
const EVENTS_SHOWN: usize = 20;

/// Finds the details of a service.
#[must_use]
pub fn details_of<'a>(details: &'a DetailsPage, service: &str) -> Option<&'a ServiceDetails> {
    let index = details.services.binary_search_by(|details| details.service.as_str().cmp(service));
    index.ok().and_then(|index| details.services.get(index))
}

pub(crate) fn verdict_of<'a>(verdicts: &'a [HostVerdict], service: &str) -> Option<&'a HostVerdict> {
    verdicts.get(verdicts.binary_search_by(|verdict| verdict.service.as_str().cmp(service)).ok()?)
}

/// Finds the limits of a service's ancestors, and then its own.
pub(crate) fn rate_limits_of<'a>(limits: &'a [RateLimitUse], service: &str) -> Vec<&'a RateLimitUse> {
    let levels = service.match_indices('/').map(|(end, _)| &service[..end]).chain([service]);
    levels.filter_map(|name| limits.get(limits.binary_search_by(|of| of.service.as_str().cmp(name)).ok()?)).collect()
}

/// Finds the latency of a service.
#[must_use]
pub fn latency_of<'a>(latency: &'a [ServiceLatency], service: &str) -> Option<&'a ServiceLatency> {
    let index = latency.binary_search_by(|latency| latency.service.as_str().cmp(service));
    index.ok().and_then(|index| latency.get(index))
}

/// Finds the baseline of a service.
#[must_use]
pub fn baseline_of<'a>(baseline: &'a [ServiceBaseline], service: &str) -> Option<&'a ServiceBaseline> {
    let index = baseline.binary_search_by(|baseline| baseline.service.as_str().cmp(service));
    index.ok().and_then(|index| baseline.get(index))
}
