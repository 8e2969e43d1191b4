//! The state that an agent keeps across restarts, and its file format.
//!
//! The file has a line `breakerd-state 1 CHECKSUM` and then one JSON document. The checksum is FNV-1a of the document,
//! in hexadecimal. The types here define the format: the core's types may change freely, but these may only gain
//! optional fields.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{Action, Cost, DrillReport, Incident, IncidentReport, PastEvent};
use serde::{Deserialize, Serialize};

use super::replace::{PRIVATE, replace};
use crate::commands;
use crate::core::breaker::adaptive::{Hour, UsualSnapshot};
use crate::core::breaker::snapshot::{Snapshot, SnapshotState};
use crate::core::breaker::state::StateKind;
use crate::core::calls::counts::Counts;
use crate::core::calls::totals::{OutcomeCounts, Totals};
use crate::core::cluster::overrides::Order;
use crate::core::fnv::Fnv;
use crate::core::name::{HostId, ServiceName};
use crate::history::measures::Troubles;
use crate::history::past::SavedPast;

/// The whole saved state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Saved {
    /// When it was written, by the wall clock, in milliseconds since 1970.
    pub at_ms: u64,
    /// Whether it was written at shutdown. If not, later changes were lost.
    pub ended: bool,
    pub node: String,
    pub services: Vec<SavedService>,
    /// Cluster-wide overrides.
    pub orders: Vec<SavedOrder>,
    /// The incarnation in the events' ids.
    pub life: u64,
    /// The total number of events so far.
    pub told: u64,
    pub events: Vec<PastEvent>,
    /// The last drills, the newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub drills: Vec<DrillReport>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedService {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    away_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    held: Option<SavedHold>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    openings: u32,
    row: u64,
    window: [u64; 7],
    calls: [u64; 10],
    /// The number of timed calls, and their total duration in microseconds.
    took: [u64; 2],
    /// Its history over the last weeks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub past: Option<SavedPast>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    incidents: Vec<Incident>,
    /// The first cause and the cost of each incident.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    costs: Vec<(Option<String>, Cost)>,
    troubles: Option<Troubles>,
    #[serde(skip_serializing_if = "Option::is_none")]
    usual: Option<SavedUsual>,
}

/// A service's baseline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct SavedUsual {
    /// For each hour of the last day, newest first: calls, failures, and the highest score that caused no trip.
    hours: Vec<[u64; 3]>,
    known_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct SavedHold {
    state: SavedState,
    uid: u32,
    said: Option<String>,
    left_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SavedState {
    #[default]
    ForcedOpen,
    Disabled,
    MetricsOnly,
}

/// A cluster-wide override.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedOrder {
    service: String,
    number: u64,
    host: String,
    uid: u32,
    command: Action,
    reason: Option<String>,
    age_ms: u64,
    lasting_ms: Option<u64>,
}

impl SavedService {
    pub fn of(kept: &Snapshot, troubles: Option<Troubles>) -> Self {
        let Snapshot { service, place, reason, openings, row, window, totals, usual } = kept;
        let (mut away_ms, mut held) = (None, None);
        match place {
            SnapshotState::Closed => {}
            SnapshotState::Away { left } => away_ms = Some(millis(*left)),
            SnapshotState::Held { state, uid, said, left } => {
                let state = match state {
                    StateKind::Disabled => SavedState::Disabled,
                    StateKind::MetricsOnly => SavedState::MetricsOnly,
                    _ => SavedState::ForcedOpen,
                };
                let said = said.as_deref().map(str::to_owned);
                held = Some(SavedHold { state, uid: *uid, said, left_ms: left.map(millis) });
            }
        }
        let Counts { total, failed, slow, timeouts, host_faults, timed, duration_us } = *window;
        let Totals { granted, rejected, would_refuse, dropped, unasked, ended, timed: known, took_us } = *totals;
        let OutcomeCounts { succeeded, failed: failures, timed_out, throttled, ignored } = ended;
        Self {
            name: service.to_string(),
            away_ms,
            held,
            reason: reason.as_deref().map(str::to_owned),
            openings: *openings,
            row: *row,
            window: [total, failed, slow, timeouts, host_faults, timed, duration_us],
            calls: [
                granted,
                rejected,
                would_refuse,
                dropped,
                unasked,
                succeeded,
                failures,
                timed_out,
                throttled,
                ignored,
            ],
            took: [known, took_us],
            past: None,
            incidents: Vec::new(),
            costs: Vec::new(),
            troubles,
            usual: usual.as_ref().map(SavedUsual::of),
        }
    }

    pub fn with_incidents(self, reports: Vec<IncidentReport>) -> Self {
        let parts = reports.into_iter().map(|report| (report.incident, (report.first_cause, report.cost)));
        let (incidents, costs) = parts.unzip();
        Self { incidents, costs, ..self }
    }

    pub fn take_incidents(&mut self) -> Vec<IncidentReport> {
        // Older files have no costs.
        let costs = std::mem::take(&mut self.costs).into_iter().chain(std::iter::repeat_with(Default::default));
        let incidents = std::mem::take(&mut self.incidents).into_iter().zip(costs);
        incidents.map(|(incident, (first_cause, cost))| IncidentReport { incident, first_cause, cost }).collect()
    }

    /// Converts to a snapshot and outage statistics; `None` if the name is invalid.
    pub fn kept(self) -> Option<(Snapshot, Option<Troubles>)> {
        let place = match (self.held, self.away_ms) {
            (Some(held), _) => SnapshotState::Held {
                state: match held.state {
                    SavedState::ForcedOpen => StateKind::ForcedOpen,
                    SavedState::Disabled => StateKind::Disabled,
                    SavedState::MetricsOnly => StateKind::MetricsOnly,
                },
                uid: held.uid,
                said: held.said.map(Arc::from),
                left: held.left_ms.map(Duration::from_millis),
            },
            (None, Some(left)) => SnapshotState::Away { left: Duration::from_millis(left) },
            (None, None) => SnapshotState::Closed,
        };
        let [total, failed, slow, timeouts, host_faults, timed, duration_us] = self.window;
        let [granted, rejected, would_refuse, dropped, unasked, succeeded, failures, timed_out, throttled, ignored] =
            self.calls;
        let ended = OutcomeCounts { succeeded, failed: failures, timed_out, throttled, ignored };
        let [known, took_us] = self.took;
        let kept = Snapshot {
            service: ServiceName::parse(&self.name).ok()?,
            place,
            reason: self.reason.map(Arc::from),
            openings: self.openings,
            row: self.row,
            window: Counts { total, failed, slow, timeouts, host_faults, timed, duration_us },
            totals: Totals { granted, rejected, would_refuse, dropped, unasked, ended, timed: known, took_us },
            usual: self.usual.map(SavedUsual::kept),
        };
        Some((kept, self.troubles))
    }
}

impl SavedUsual {
    fn of(usual: &UsualSnapshot) -> Self {
        let hour = |hour: &Hour| [hour.calls, hour.failures, hour.highest.into()];
        Self { hours: usual.hours.iter().map(hour).collect(), known_ms: millis(usual.known_for) }
    }

    fn kept(self) -> UsualSnapshot {
        let hour = |[calls, failures, highest]: [u64; 3]| Hour {
            calls,
            failures,
            highest: u32::try_from(highest).unwrap_or(u32::MAX),
        };
        UsualSnapshot {
            hours: self.hours.into_iter().map(hour).collect(),
            known_for: Duration::from_millis(self.known_ms),
        }
    }
}

impl SavedOrder {
    pub fn of(order: &Order) -> Self {
        Self {
            service: order.service.to_string(),
            number: order.number,
            host: order.host.to_string(),
            uid: order.uid,
            command: commands::written(order.command),
            reason: order.reason.as_deref().map(str::to_owned),
            age_ms: millis(order.age),
            lasting_ms: order.lasting.map(millis),
        }
    }

    /// Converts to an override that has aged by `away`; `None` if the service name is invalid.
    pub fn order(self, away: Duration) -> Option<Order> {
        Some(Order {
            service: ServiceName::parse(&self.service).ok()?,
            number: self.number,
            host: HostId::new(&self.host),
            uid: self.uid,
            command: commands::read(self.command),
            reason: self.reason.map(Arc::from),
            age: Duration::from_millis(self.age_ms) + away,
            lasting: self.lasting_ms.map(Duration::from_millis),
        })
    }
}

/// Replaces the state file.
///
/// # Errors
/// Any I/O error. The file is then unchanged.
pub fn write(path: &Path, saved: &Saved) -> io::Result<()> {
    let document = serde_json::to_string(saved)?;
    replace(path, &format!("{HEAD}{:016x}\n{document}\n", Fnv::of(document.as_bytes()).value()), PRIVATE)
}

/// Reads the file; `None` if there is none.
///
/// # Errors
/// Any I/O error; [`io::ErrorKind::InvalidData`] if the file is damaged.
pub fn read(path: &Path) -> io::Result<Option<Saved>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut text = String::new();
    file.take(BYTES_MAX).read_to_string(&mut text)?;
    let invalid = || io::Error::from(io::ErrorKind::InvalidData);
    let (head, document) = text.trim_end().split_once('\n').ok_or_else(invalid)?;
    let checksum = head.strip_prefix(HEAD).and_then(|sum| u64::from_str_radix(sum.trim_end(), 16).ok());
    if checksum != Some(Fnv::of(document.as_bytes()).value()) {
        return Err(invalid());
    }
    Ok(Some(serde_json::from_str(document)?))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

const HEAD: &str = "breakerd-state 1 ";

/// Largest file that is read: ten times what 10,000 services with long names take.
const BYTES_MAX: u64 = 64 << 20;

#[cfg(test)]
mod tests;
