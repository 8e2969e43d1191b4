//! Merges the incidents of several hosts: a service that failed three hosts at the same time had one incident.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use breaker_client::views::{Outage, ShadowCalls};
use breaker_client::wire::{self, Incident, IncidentReport};
use serde::{Deserialize, Serialize};

use crate::core::name::levels;
use crate::core::outage::{Cost, Relevance, Symptom, Trigger, by_relevance};
use crate::core::reason::Reason;

/// An incident on one host, at one moment. Gossip, the state file and the socket each have their own form of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostIncident {
    pub service: String,
    /// This and `lasted_ms` count from its trip, if it has one.
    pub ago_ms: u64,
    pub lasted_ms: Option<u64>,
    /// The host of the first failure, and the time from there to the trip.
    pub noticed_by: Option<String>,
    pub noticed_ms: Option<u64>,
    /// How long after its start the host recognized it. Zero from earlier releases.
    pub undetected_ms: u64,
    /// Whether it ended without an operator's help.
    pub recovered: bool,
    /// Whether it was brief, and ended because its instance retired.
    pub is_retired: bool,
    /// Whether its host departed before its end. After a merge, whether no other host saw the end either.
    pub is_end_unknown: bool,
    pub origin: Option<Origin>,
    /// The dependency at the root of it.
    pub first_cause: Option<String>,
    pub cost: Cost,
    /// Completed calls that a fully enforced policy would have rejected.
    pub unenforced: u64,
    pub shadow: Option<ShadowCalls>,
    /// Only the host itself and its state file have this.
    pub outage: Option<Outage>,
}

/// What began an incident: the breaker's reason, and the most frequent kind of failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub code: String,
    pub text: String,
    pub kind: Option<String>,
}

impl HostIncident {
    pub fn began_ago_ms(&self) -> u64 {
        self.ago_ms.saturating_add(self.noticed_ms.unwrap_or_default())
    }

    pub fn ended_ago_ms(&self) -> Option<u64> {
        Some(self.ago_ms.saturating_sub(self.lasted_ms?))
    }

    /// `age_ms` is the time since it was recorded.
    pub fn relevance(&self, age_ms: u64) -> Relevance {
        Relevance {
            age: Duration::from_millis(self.began_ago_ms().saturating_add(age_ms)),
            is_of_instance: levels(&self.service).nth(1).is_some(),
            is_ongoing: self.lasted_ms.is_none(),
            is_retired: self.is_retired,
            lost: self.cost.failed.saturating_add(self.cost.rejected),
        }
    }

    /// The fields that every release's protocols and files have.
    pub fn report(&self) -> IncidentReport {
        let Self {
            ago_ms, lasted_ms, noticed_ms, recovered, cost: Cost { failed, rejected: refused, spared_ppm }, ..
        } = *self;
        let (service, noticed_by) = (self.service.clone(), self.noticed_by.clone());
        IncidentReport {
            incident: Incident { service, ago_ms, noticed_by, noticed_ms, lasted_ms, recovered, hosts: 1 },
            first_cause: self.first_cause.clone(),
            cost: wire::Cost { failed, refused, spared_ppm },
        }
    }
}

impl From<IncidentReport> for HostIncident {
    fn from(IncidentReport { incident, first_cause, cost }: IncidentReport) -> Self {
        let Incident { service, ago_ms, noticed_by, noticed_ms, lasted_ms, recovered, .. } = incident;
        let cost = Cost { failed: cost.failed, rejected: cost.refused, spared_ppm: cost.spared_ppm };
        Self { service, ago_ms, lasted_ms, noticed_by, noticed_ms, recovered, first_cause, cost, ..Self::default() }
    }
}

impl From<Trigger> for Origin {
    fn from(Trigger { code, text, kind }: Trigger) -> Self {
        Self { code, text, kind }
    }
}

impl Origin {
    pub fn of(reason: &Reason) -> Self {
        Self { code: reason.code().to_owned(), text: reason.to_string(), kind: None }
    }

    /// Whether calls are limited without a trip.
    pub fn is_limit(&self) -> bool {
        matches!(self.code.as_str(), "calls_overdue" | "pool_full") || self.is_overload()
    }

    /// `None` for a trip or an override.
    pub fn symptom(&self) -> Option<Symptom> {
        Symptom::from_code(&self.code)
    }

    pub fn is_overload(&self) -> bool {
        self.code == "overloaded"
    }

    pub fn is_override(&self) -> bool {
        self.code == "operator"
    }

    pub fn is_override_or_expiry(&self) -> bool {
        matches!(self.code.as_str(), "operator" | "operator_hold_over")
    }
}

/// Merges a service's overlapping incidents from different hosts. Returns the newest first, each with its
/// parts, the earliest first. The parts are timed from their trips, and the results from their starts.
/// If `listed` names any services, only their incidents are returned.
pub fn merge_hosts(
    hosts: impl Iterator<Item = Vec<HostIncident>>,
    listed: &[String],
) -> Vec<(IncidentReport, Vec<HostIncident>)> {
    let parts = hosts
        .enumerate()
        .flat_map(|(host, incidents)| incidents.into_iter().rev().map(move |incident| Part { host, incident }));
    let mut parts: Vec<Part> = parts.collect();
    parts.sort_by_key(|part| Reverse(part.incident.began_ago_ms()));
    let mut services: BTreeMap<String, Vec<Vec<Part>>> = BTreeMap::new();
    for part in parts {
        let groups = services.entry(part.incident.service.clone()).or_default();
        match groups.iter_mut().rfind(|group| part.belongs_to(group)) {
            Some(group) => group.push(part),
            None => groups.push(vec![part]),
        }
    }
    let wanted = services.iter().filter(|(service, _)| listed.is_empty() || listed.contains(service));
    let groups = wanted.flat_map(|(_, groups)| groups.iter().rev());
    let incidents = groups.filter_map(|group| Some((group, merge(group.clone())?))).collect();
    let mut incidents = by_relevance(incidents, |(_, (report, parts))| {
        // A host that departed during a deploy could not see the instance retire.
        let is_retired =
            parts.iter().any(|part| part.is_retired) && parts.iter().all(|part| part.is_retired || part.is_end_unknown);
        // The result counts from its start.
        HostIncident { noticed_ms: None, is_retired, ..report.clone().into() }.relevance(0)
    });
    incidents.truncate(INCIDENTS_MAX);
    incidents.sort_by_key(|(_, (report, _))| report.incident.ago_ms);
    for (group, (report, _)) in &mut incidents {
        add_instances(report, group, services.values().flatten().flatten());
    }
    incidents.into_iter().map(|(_, incident)| incident).collect()
}

/// Adds the hosts that recorded a service's incident only for its instances. `all` has ancestors before descendants.
fn add_instances<'a>(report: &mut IncidentReport, own: &[Part], all: impl Iterator<Item = &'a Part>) {
    let IncidentReport { incident, cost, .. } = report;
    let ended_ms = incident.ago_ms.saturating_sub(incident.lasted_ms.unwrap_or(u64::MAX));
    let period = ended_ms..=incident.ago_ms.saturating_add(SLACK_MS);
    let is_outage = |part: &Part| part.is_override() != Some(true);
    let is_within = |part: &&Part| {
        is_outage(part) && part.is_below(&incident.service) && period.contains(&part.incident.began_ago_ms())
    };
    let mut counted: Vec<&Part> = own.iter().collect();
    for part in all.filter(is_within).filter(|_| own.iter().all(is_outage)) {
        // The failures of an ancestor include those of its instances.
        if counted.iter().any(|above| above.host == part.host && part.is_below(&above.incident.service)) {
            continue;
        }
        counted.push(part);
        // Most failures of an instance that stayed down are later than this incident.
        if part.incident.ended_ago_ms().unwrap_or(0) >= ended_ms.saturating_sub(END_LAG_MS) {
            cost.failed = cost.failed.saturating_add(part.incident.cost.failed);
        }
    }
    incident.hosts = count_hosts(counted);
}

fn count_hosts<'a>(parts: impl IntoIterator<Item = &'a Part>) -> u64 {
    parts.into_iter().map(|part| part.host).collect::<BTreeSet<_>>().len() as u64
}

/// The parts that may date an incident: those that were recognized first, or a moment later. So a host that needs
/// longer to be sure does not move the start. `recognized_ago_ms` returns how long ago a part was recognized.
pub fn first_recognized<T>(parts: &[T], recognized_ago_ms: impl Fn(&T) -> u64) -> impl Iterator<Item = &T> {
    let first = parts.iter().map(&recognized_ago_ms).max().unwrap_or(0);
    parts.iter().filter(move |part| first - recognized_ago_ms(part) <= SLACK_MS)
}

/// An incident on one host. All times are milliseconds ago.
#[derive(Clone)]
struct Part {
    host: usize,
    incident: HostIncident,
}

impl Part {
    fn is_below(&self, service: &str) -> bool {
        levels(&self.incident.service).skip(1).any(|ancestor| ancestor == service)
    }

    fn latest_end_ms(&self) -> Option<u64> {
        Some(self.incident.ended_ago_ms()?.saturating_sub(if self.incident.is_end_unknown { HANDOVER_MS } else { 0 }))
    }

    /// Earlier releases may not say.
    fn is_override(&self) -> Option<bool> {
        self.incident.origin.as_ref().map(Origin::is_override)
    }

    /// Whether it continues earlier parts. A host's own incidents stay apart, unless another host's clearly spans both.
    fn belongs_to(&self, group: &[Self]) -> bool {
        let ended_ms = group.iter().map(Self::latest_end_ms).min().flatten();
        let overlaps = if group.iter().any(|part| part.host == self.host) {
            ended_ms.is_none_or(|ended_ms| self.incident.began_ago_ms() > ended_ms.saturating_add(SLACK_MS))
        } else {
            ended_ms.is_none_or(|ended_ms| self.incident.began_ago_ms().saturating_add(SLACK_MS) >= ended_ms)
        };
        overlaps
            && self
                .is_override()
                .zip(group.iter().find_map(Self::is_override))
                .is_none_or(|(own, theirs)| own == theirs)
    }
}

fn merge(mut parts: Vec<Part>) -> Option<(IncidentReport, Vec<HostIncident>)> {
    // A departed host's part ends with those of the others, unless it is known to have outlasted them.
    let seen_ms =
        parts.iter().filter(|part| !part.incident.is_end_unknown).map(|part| part.incident.ended_ago_ms()).min();
    for Part { incident, .. } in parts.iter_mut().filter(|part| part.incident.is_end_unknown) {
        let Some(seen_ms) = seen_ms.map(Option::unwrap_or_default) else { break };
        if incident.ended_ago_ms() >= Some(seen_ms.saturating_sub(END_LAG_MS)) {
            incident.is_end_unknown = false;
            incident.recovered = true;
            incident.lasted_ms = Some(incident.ago_ms.saturating_sub(seen_ms));
        }
    }
    let first =
        first_recognized(&parts, |part| part.incident.began_ago_ms().saturating_sub(part.incident.undetected_ms))
            .next()?;
    let began_ms = first.incident.began_ago_ms();
    // An incident that only earlier releases recorded keeps the times that they showed, which count from the trip.
    let is_older = parts.iter().all(|part| part.incident.undetected_ms == 0);
    let ago_ms = if is_older { parts.iter().map(|part| part.incident.ago_ms).max()? } else { began_ms };
    let tripped = || parts.iter().map(|part| &part.incident).filter(|incident| incident.noticed_ms.is_some());
    let incident = Incident {
        service: first.incident.service.clone(),
        ago_ms,
        noticed_by: tripped().find_map(|incident| incident.noticed_by.clone()),
        noticed_ms: tripped().map(|incident| began_ms.saturating_sub(incident.ago_ms)).min(),
        lasted_ms: parts
            .iter()
            .map(|part| part.incident.ended_ago_ms())
            .min()
            .flatten()
            .map(|ended_ms| ago_ms.saturating_sub(ended_ms)),
        recovered: parts.iter().all(|part| part.incident.recovered),
        hosts: count_hosts(&parts),
    };
    let first_cause = parts.iter().find_map(|part| part.incident.first_cause.clone());
    let cost = parts.iter().map(|part| part.incident.report().cost).fold(wire::Cost::default(), wire::Cost::and);
    Some((IncidentReport { incident, first_cause, cost }, parts.into_iter().map(|part| part.incident).collect()))
}

/// Most incidents in an answer.
pub const INCIDENTS_MAX: usize = breaker_client::views::INCIDENTS_LISTED;

/// The largest gap that still counts as overlap. Hosts see trouble within moments of each other.
const SLACK_MS: u64 = 2_000;

/// Trouble that begins this soon after the last record of a departed host continues that host's incident.
pub const HANDOVER_MS: u64 = 20_000;

/// A host may need this long to be sure that an incident has ended.
const END_LAG_MS: u64 = 20_000;

#[cfg(test)]
mod tests;
