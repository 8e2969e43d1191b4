//! The state that an agent keeps across restarts.
//!
//! The types here define what both formats of the state file contain (`first_format`, `records`). The core's types may
//! change freely, but these may only gain optional fields. All ages and remaining times refer to [`Saved::at_ms`].

mod outage_stats;

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{Action, Cost, DrillReport, Incident, IncidentReport, RecordedEvent};
use serde::{Deserialize, Serialize};

use self::outage_stats::SavedOutageStats;
use crate::core::breaker::adaptive::{BaselineSnapshot, Hour};
use crate::core::breaker::snapshot::{Snapshot, SnapshotState};
use crate::core::breaker::state::StateKind;
use crate::core::calls::counts::Counts;
use crate::core::calls::durations::Durations;
use crate::core::calls::totals::{OutcomeCounts, Totals};
use crate::core::cluster::overrides::{ClusterOverride, ShardSnapshot, ShardState, Subject};
use crate::core::name::{HostId, ServiceName};
use crate::core::outage::OutageStats;
use crate::history::incidents::HostIncident;
use crate::history::rejections::SavedRejections;
use crate::history::series::Series;
use crate::override_wire;

/// The saved state, or a page of it.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Saved {
    /// When it was written, by the wall clock, in milliseconds since 1970.
    pub at_ms: u64,
    /// Whether it was written at shutdown. If not, later changes were lost.
    pub ended: bool,
    pub node: String,
    /// Unknown if an earlier release saved the state.
    pub cluster: Option<SavedCluster>,
    pub services: Vec<SavedService>,
    /// Services that have no state to save any more.
    #[serde(skip)]
    pub removed: Vec<ServiceName>,
    /// The override register.
    #[serde(rename = "orders", deserialize_with = "overrides_of_first_format")]
    pub shards: Vec<SavedShard>,
    /// The incarnation in the events' ids.
    pub life: u64,
    /// The total number of events so far.
    pub told: u64,
    pub events: Vec<RecordedEvent>,
    /// The last drills, the newest first.
    pub drills: Vec<DrillReport>,
    /// Unknown if an earlier release saved the state.
    pub rejections: Option<SavedRejections>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedService {
    pub(super) name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    away_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) held: Option<SavedOverride>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    openings: u32,
    row: u64,
    window: [u64; 7],
    calls: [u64; 10],
    /// The number of timed calls, and their total duration in microseconds.
    took: [u64; 2],
    /// The baseline latency: durations in microseconds, each with its number of calls.
    latency: Option<Vec<(u64, u32)>>,
    /// Its history over the last weeks.
    #[serde(skip_serializing)]
    pub past: Option<Box<Series>>,
    /// The history of its impact.
    #[serde(skip)]
    pub impact: Option<Box<Series>>,
    #[serde(skip)]
    recorded: Vec<HostIncident>,
    /// The incidents of format 1.
    #[serde(skip_serializing)]
    incidents: Vec<Incident>,
    /// The first cause and the cost of each incident.
    #[serde(skip_serializing)]
    costs: Vec<(Option<String>, Cost)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    troubles: Option<SavedOutageStats>,
    #[serde(skip_serializing_if = "Option::is_none")]
    usual: Option<SavedBaseline>,
}

/// What identifies the cluster in which the state was saved. A host has moved to another cluster if the name differs,
/// or if it has other seeds and none of its previous keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedCluster {
    pub name: String,
    /// Many clusters have the default name, so their keys and seeds tell them apart.
    pub key_ids: Vec<u32>,
    pub seeds: Vec<String>,
}

/// A service's baseline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct SavedBaseline {
    /// For each hour of the last day, newest first: calls, failures, and the highest score that caused no trip.
    hours: Vec<[u64; 3]>,
    known_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct SavedOverride {
    pub(super) state: SavedState,
    uid: u32,
    said: Option<String>,
    pub(super) left_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum SavedState {
    #[default]
    ForcedOpen,
    Disabled,
    MetricsOnly,
}

/// A shard of the override register.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedShard {
    pub(super) index: usize,
    horizon: u64,
    orders: Vec<SavedClusterOverride>,
    /// Services, each with whether the subject is its deploy.
    pending: Vec<(String, bool)>,
    local: Vec<SavedClusterOverride>,
}

/// An override.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct SavedClusterOverride {
    service: String,
    number: u64,
    host: String,
    uid: u32,
    command: Action,
    reason: Option<String>,
    age_ms: u64,
    lasting_ms: Option<u64>,
    #[serde(default)]
    is_expired: bool,
    #[serde(default)]
    issued_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_recursive: bool,
}

impl SavedCluster {
    /// Says how the current cluster differs, if it is another one. Replacing a stolen key keeps the seeds.
    pub fn difference(&self, current: &Self) -> Option<String> {
        if self.name != current.name {
            return Some(format!("gossip.cluster has changed from {} to {}", self.name.escape_debug(), current.name));
        }
        let is_rekeyed = !self.key_ids.is_empty()
            && !current.key_ids.is_empty()
            && !self.key_ids.iter().any(|id| current.key_ids.contains(id));
        (is_rekeyed && self.seeds != current.seeds).then(|| "the seeds and all gossip keys have changed".to_owned())
    }
}

impl SavedService {
    pub fn of(kept: &Snapshot, outage_stats: Option<OutageStats>) -> Self {
        let Snapshot { service, state, reason, trips, row, window, totals, latency, baseline } = kept;
        let (mut away_ms, mut held) = (None, None);
        match state {
            SnapshotState::Closed => {}
            SnapshotState::Away { left } => away_ms = Some(millis(*left)),
            SnapshotState::Overridden { state, uid, comment, left } => {
                let state = match state {
                    StateKind::Disabled => SavedState::Disabled,
                    StateKind::MetricsOnly => SavedState::MetricsOnly,
                    _ => SavedState::ForcedOpen,
                };
                let comment = comment.as_deref().map(str::to_owned);
                held = Some(SavedOverride { state, uid: *uid, said: comment, left_ms: left.map(millis) });
            }
        }
        let Counts { total, failed, slow, timeouts, host_faults, timed, duration_us } = *window;
        let Totals { granted, rejected, would_reject, dropped, unasked, ended, timed: known, took_us } = *totals;
        let OutcomeCounts { succeeded, failed: failures, timed_out, throttled, ignored } = ended;
        Self {
            name: service.for_peers().into_owned(),
            away_ms,
            held,
            reason: reason.as_deref().map(str::to_owned),
            openings: *trips,
            row: *row,
            window: [total, failed, slow, timeouts, host_faults, timed, duration_us],
            calls: [
                granted,
                rejected,
                would_reject,
                dropped,
                unasked,
                succeeded,
                failures,
                timed_out,
                throttled,
                ignored,
            ],
            took: [known, took_us],
            latency: Some(latency.buckets().map(|(took, calls)| (took.as_micros() as u64, calls)).collect()),
            past: None,
            impact: None,
            recorded: Vec::new(),
            incidents: Vec::new(),
            costs: Vec::new(),
            troubles: outage_stats.map(SavedOutageStats::of),
            usual: baseline.as_ref().map(SavedBaseline::of),
        }
    }

    /// The time for which it stays Open or overridden, if that is limited.
    pub(super) fn remaining_ms(&mut self) -> Option<&mut u64> {
        self.held.as_mut().and_then(|held| held.left_ms.as_mut()).or(self.away_ms.as_mut())
    }

    /// What a restart must not take from an outdated record. A single failure in a row is ordinary traffic.
    pub(super) fn breaker_state(&self) -> impl Serialize {
        (self.away_ms, &self.held, &self.reason, self.openings, self.row / 2)
    }

    /// The length of its baseline's history, if it has one.
    pub(super) fn known_ms(&mut self) -> Option<&mut u64> {
        self.usual.as_mut().map(|baseline| &mut baseline.known_ms)
    }

    pub fn with_incidents(self, recorded: Vec<HostIncident>) -> Self {
        Self { recorded, incidents: Vec::new(), ..self }
    }

    pub fn take_incidents(&mut self) -> Vec<HostIncident> {
        // Older files have no costs.
        let costs = std::mem::take(&mut self.costs).into_iter().chain(std::iter::repeat_with(Default::default));
        let incidents = std::mem::take(&mut self.incidents).into_iter().zip(costs);
        let reports = incidents.map(|(incident, (first_cause, cost))| IncidentReport { incident, first_cause, cost });
        reports.map(HostIncident::from).chain(std::mem::take(&mut self.recorded)).collect()
    }

    /// Converts to a snapshot and outage statistics; `None` if the name is invalid.
    pub fn kept(self) -> Option<(Snapshot, Option<OutageStats>)> {
        let state = match (self.held, self.away_ms) {
            (Some(held), _) => SnapshotState::Overridden {
                state: match held.state {
                    SavedState::ForcedOpen => StateKind::ForcedOpen,
                    SavedState::Disabled => StateKind::Disabled,
                    SavedState::MetricsOnly => StateKind::MetricsOnly,
                },
                uid: held.uid,
                comment: held.said.map(Arc::from),
                left: held.left_ms.map(Duration::from_millis),
            },
            (None, Some(left)) => SnapshotState::Away { left: Duration::from_millis(left) },
            (None, None) => SnapshotState::Closed,
        };
        let [total, failed, slow, timeouts, host_faults, timed, duration_us] = self.window;
        let [granted, rejected, would_reject, dropped, unasked, succeeded, failures, timed_out, throttled, ignored] =
            self.calls.map(|calls| calls.min(CALLS_MAX));
        let ended = OutcomeCounts { succeeded, failed: failures, timed_out, throttled, ignored };
        let [known, took_us] = self.took;
        // Earlier releases saved only the mean. It counts as one call, so the first answers replace it.
        let buckets = self.latency.unwrap_or_else(|| Vec::from_iter(took_us.checked_div(known).map(|mean| (mean, 1))));
        let mut latency = Durations::default();
        buckets.into_iter().for_each(|(micros, calls)| latency.note(Duration::from_micros(micros), calls));
        let kept = Snapshot {
            latency,
            service: ServiceName::parse(ServiceName::from_peer(&self.name).ok()?.as_str()).ok()?,
            state,
            reason: self.reason.map(Arc::from),
            trips: self.openings,
            row: self.row,
            window: Counts { total, failed, slow, timeouts, host_faults, timed, duration_us },
            totals: Totals {
                granted,
                rejected,
                would_reject,
                dropped,
                unasked,
                ended,
                timed: known.min(CALLS_MAX),
                took_us,
            },
            baseline: self.usual.map(SavedBaseline::kept),
        };
        Some((kept, self.troubles.map(SavedOutageStats::restored)))
    }
}

impl SavedBaseline {
    fn of(baseline: &BaselineSnapshot) -> Self {
        let hour = |hour: &Hour| [hour.calls, hour.failures, hour.highest.into()];
        Self { hours: baseline.hours.iter().map(hour).collect(), known_ms: millis(baseline.known_for) }
    }

    fn kept(self) -> BaselineSnapshot {
        let hour = |[calls, failures, highest]: [u64; 3]| Hour {
            calls,
            failures,
            highest: u32::try_from(highest).unwrap_or(u32::MAX),
        };
        BaselineSnapshot {
            hours: self.hours.into_iter().map(hour).collect(),
            known_for: Duration::from_millis(self.known_ms),
        }
    }
}

impl SavedShard {
    pub fn of(ShardSnapshot { state, pending, local }: &ShardSnapshot) -> Self {
        Self {
            index: state.index,
            horizon: state.horizon,
            orders: state.overrides.iter().map(SavedClusterOverride::of).collect(),
            pending: pending
                .iter()
                .map(|subject| (subject.service.for_peers().into_owned(), subject.is_deploy))
                .collect(),
            local: local.iter().map(SavedClusterOverride::of).collect(),
        }
    }

    /// Converts to a snapshot that has aged by `away`. Entries with an invalid service name are left out.
    pub fn snapshot(self, away: Duration) -> ShardSnapshot {
        let aged = |overrides: Vec<SavedClusterOverride>| {
            overrides.into_iter().filter_map(|cluster_override| cluster_override.cluster_override(away)).collect()
        };
        let subject = |(service, is_deploy): &(String, bool)| {
            Some(Subject { service: ServiceName::from_peer(service).ok()?, is_deploy: *is_deploy })
        };
        ShardSnapshot {
            state: ShardState { index: self.index, horizon: self.horizon, overrides: aged(self.orders) },
            pending: self.pending.iter().filter_map(subject).collect(),
            local: aged(self.local),
        }
    }

    pub(super) fn ages_ms(&mut self) -> impl Iterator<Item = &mut u64> {
        self.orders.iter_mut().chain(&mut self.local).map(|cluster_override| &mut cluster_override.age_ms)
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self { index: self.index, ..Self::default() }
    }
}

/// Format 1 has one list of overrides. They are sorted into their shards when they are restored.
fn overrides_of_first_format<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Vec<SavedShard>, D::Error> {
    Ok(vec![SavedShard { orders: Vec::deserialize(input)?, ..SavedShard::default() }])
}

impl SavedClusterOverride {
    fn of(cluster_override: &ClusterOverride) -> Self {
        Self {
            service: cluster_override.service.for_peers().into_owned(),
            number: cluster_override.number,
            host: cluster_override.host.to_string(),
            uid: cluster_override.uid,
            command: override_wire::written(cluster_override.command),
            reason: cluster_override.reason.as_deref().map(str::to_owned),
            age_ms: millis(cluster_override.age),
            lasting_ms: cluster_override.lasting.map(millis),
            is_expired: cluster_override.is_expired,
            issued_ms: cluster_override.issued_ms,
            is_recursive: cluster_override.is_recursive,
        }
    }

    fn cluster_override(self, away: Duration) -> Option<ClusterOverride> {
        Some(ClusterOverride {
            service: ServiceName::from_peer(&self.service).ok()?,
            number: self.number,
            host: HostId::new(&self.host),
            uid: self.uid,
            command: override_wire::read(self.command),
            reason: self.reason.map(Arc::from),
            age: Duration::from_millis(self.age_ms) + away,
            lasting: self.lasting_ms.map(Duration::from_millis),
            is_expired: self.is_expired,
            issued_ms: self.issued_ms,
            is_estimated: true,
            is_recursive: self.is_recursive,
        })
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// No host makes this many calls. A larger total is damaged, and would overflow a sum.
const CALLS_MAX: u64 = 1 << 56;
