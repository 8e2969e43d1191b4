//! Format 2 of the state file: the keys and values in its one table.
//!
//! ```text
//! agent            the node id, the numbering of events, and whether the agent stopped cleanly
//! cluster          the cluster's name, key ids and seeds
//! drills           the finished drills
//! events/N         64 events, from number 64 N on
//! history/P/NAME   a part of a service's history, in the socket protocol's encoding
//! impact/P/NAME    the same for what its breaker saved, or would have in shadow mode
//! incidents/NAME   a service's incidents
//! overrides/N      a shard of the override register
//! rejections       the time from which the log of rejections is complete, and its gaps
//! rejections/N     16 periods of rejections, from number 16 N on
//! saved_at         the wall-clock time of the last write
//! service/NAME     a service's breaker and counts
//! ```
//! Values are JSON unless noted. Parts that change at different rates have their own records, so a save writes little
//! more than what changed. For the same reason a record has points in time instead of ages: each `ago_ms`, `age_ms`,
//! `away_ms` and `left_ms` holds milliseconds since 1970.

use std::collections::BTreeMap;

use breaker_client::views::{Outage, ShadowCalls};
use breaker_client::wire::{DrillReport, IncidentReport, RecordedEvent};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::saved::{Saved, SavedService, SavedShard};
use crate::core::fnv::Fnv;
use crate::history::incidents::{HostIncident, Origin};
use crate::history::rejections::SavedRejections;
use crate::history::series::PARTS;

/// A record to write.
pub(super) struct Record {
    pub(super) key: String,
    /// `None` deletes it.
    pub(super) value: Option<Vec<u8>>,
    /// The record is written only if this has changed.
    pub(super) fingerprint: u64,
}

/// The records of a service. They are written together, because its history continues from its counts.
pub(super) struct ServiceRecords {
    pub(super) records: Vec<Record>,
    /// The fingerprint of the key `service/NAME`.
    pub(super) id: u64,
    /// The fingerprint of its breaker's state and its incidents, which ordinary calls do not change.
    pub(super) state: u64,
}

#[derive(Serialize, Deserialize)]
struct AgentRecord {
    node: String,
    ended: bool,
    life: u64,
    told: u64,
}

#[derive(Serialize, Deserialize)]
struct IncidentRecord {
    #[serde(flatten)]
    report: IncidentReport,
    #[serde(default)]
    note: NoteRecord,
    #[serde(default)]
    undetected_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shadow: Option<ShadowCalls>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    outage: Option<Outage>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_retired: bool,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct NoteRecord {
    origin: Option<Origin>,
    unenforced: u64,
}

impl From<HostIncident> for IncidentRecord {
    fn from(incident: HostIncident) -> Self {
        let report = incident.report();
        let HostIncident { origin, unenforced, undetected_ms, shadow, outage, is_retired, .. } = incident;
        Self { report, note: NoteRecord { origin, unenforced }, undetected_ms, shadow, outage, is_retired }
    }
}

impl From<IncidentRecord> for HostIncident {
    fn from(IncidentRecord { report, note, undetected_ms, shadow, outage, is_retired }: IncidentRecord) -> Self {
        let NoteRecord { origin, unenforced } = note;
        Self { origin, unenforced, undetected_ms, shadow, outage, is_retired, ..report.into() }
    }
}

/// Rebuilds the state from records in order of key.
pub struct Decoder {
    saved: Saved,
    /// The index of each service in `saved`.
    indices: BTreeMap<String, usize>,
}

/// The records of a page's overrides, if `has_agent` of all else that belongs to no service, and of its services.
pub(super) fn encode(mut page: Saved, has_agent: bool) -> (Vec<Record>, Vec<ServiceRecords>) {
    let at_ms = page.at_ms;
    let mut records = Vec::new();
    if has_agent {
        let Saved { ended, life, told, .. } = page;
        records.push(Record::json("agent".to_owned(), &AgentRecord { node: page.node, ended, life, told }));
        records.extend(page.cluster.iter().map(|cluster| Record::json("cluster".to_owned(), cluster)));
        page.drills.iter_mut().for_each(|drill| to_time(&mut drill.ago_ms, at_ms));
        records.push(Record::json("drills".to_owned(), &page.drills));
        if let Some(SavedRejections { complete_since_ms, gaps, periods }) = &page.rejections {
            records.push(Record::json("rejections".to_owned(), &(complete_since_ms, gaps)));
            for chunk in periods.chunk_by(|one, other| one.0 / PERIODS_PER_RECORD == other.0 / PERIODS_PER_RECORD) {
                records.push(Record::json(format!("rejections/{:020}", chunk[0].0 / PERIODS_PER_RECORD), &chunk));
            }
        }
        page.events.iter_mut().for_each(|event| to_time(&mut event.ago_ms, at_ms));
        let chunk_of = |event: &RecordedEvent| event.id.number / EVENTS_PER_RECORD;
        for chunk in page.events.chunk_by(|one, other| chunk_of(one) == chunk_of(other)) {
            records.push(Record::json(format!("events/{:020}", chunk_of(&chunk[0])), &chunk));
        }
    }
    for mut shard in page.shards {
        shard.ages_ms().for_each(|age| to_time(age, at_ms));
        let key = format!("overrides/{:02}", shard.index);
        records.push(if shard.is_empty() { Record::deletion(key) } else { Record::json(key, &shard) });
    }
    records.extend(page.removed.iter().map(|name| Record::deletion(format!("service/{}", name.for_peers()))));
    (records, page.services.into_iter().map(|service| encode_service(service, at_ms)).collect())
}

fn encode_service(mut service: SavedService, at_ms: u64) -> ServiceRecords {
    let (name, mut records) = (service.name.clone(), Vec::new());
    for (prefix, series) in [("history", service.past.take()), ("impact", service.impact.take())] {
        let parts = series.map(|series| series.parts()).into_iter().flatten().enumerate();
        let parts = parts.filter(|(_, bytes)| !bytes.is_empty());
        records.extend(parts.map(|(part, bytes)| Record::bytes(format!("{prefix}/{part}/{name}"), bytes.to_vec())));
    }
    let mut incidents: Vec<_> = service.take_incidents().into_iter().map(IncidentRecord::from).collect();
    let mut of_incidents = None;
    if !incidents.is_empty() {
        incidents.iter_mut().for_each(|record| to_time(&mut record.report.incident.ago_ms, at_ms));
        records.push(Record::json(format!("incidents/{name}"), &incidents));
        of_incidents = records.last().map(|record| record.fingerprint);
    }
    // A time that is over stays zero, so that the record does not change.
    if let Some(remaining) = service.remaining_ms().filter(|remaining| **remaining > 0) {
        *remaining = remaining.saturating_add(at_ms);
    }
    let mut record = Record::json(format!("service/{name}"), &service);
    // This grows while nothing happens, so it alone causes one write an hour at most.
    if let Some(known_ms) = service.known_ms() {
        *known_ms /= 3_600_000;
        record.fingerprint = fingerprint(&to_json(&service));
    }
    let id = fingerprint(record.key.as_bytes());
    records.push(record);
    let state = fingerprint(&to_json(&(service.breaker_state(), of_incidents)));
    ServiceRecords { records, id, state }
}

impl Record {
    pub(super) fn json(key: String, value: &impl Serialize) -> Self {
        Self::bytes(key, to_json(value))
    }

    fn bytes(key: String, value: Vec<u8>) -> Self {
        Self { key, fingerprint: fingerprint(&value), value: Some(value) }
    }

    fn deletion(key: String) -> Self {
        Self { key, value: None, fingerprint: 0 }
    }
}

impl Decoder {
    /// Begins with the value of the `saved_at` record.
    pub fn new(saved_at: &[u8]) -> Result<Self, String> {
        Ok(Self { saved: Saved { at_ms: from_json(saved_at)?, ..Saved::default() }, indices: BTreeMap::new() })
    }

    /// Adds a record. One with an unknown key is ignored.
    pub fn add(&mut self, key: &str, value: &[u8]) -> Result<(), String> {
        let at_ms = self.saved.at_ms;
        match key.split_once('/').unwrap_or((key, "")) {
            ("agent", _) => {
                let AgentRecord { node, ended, life, told } = from_json(value)?;
                (self.saved.node, self.saved.ended, self.saved.life, self.saved.told) = (node, ended, life, told);
            }
            ("cluster", _) => self.saved.cluster = Some(from_json(value)?),
            ("drills", _) => {
                self.saved.drills = from_json::<Vec<DrillReport>>(value)?;
                self.saved.drills.iter_mut().for_each(|drill| to_age(&mut drill.ago_ms, at_ms));
            }
            ("events", _) => {
                let mut events: Vec<RecordedEvent> = from_json(value)?;
                events.iter_mut().for_each(|event| to_age(&mut event.ago_ms, at_ms));
                self.saved.events.append(&mut events);
            }
            (prefix @ ("history" | "impact"), rest) => {
                let part = rest.split_once('/').and_then(|(part, name)| Some((part.parse().ok()?, name)));
                let Some((part, name)) = part.filter(|(part, _)| *part < PARTS) else { return Ok(()) };
                let service = self.service(name);
                let series = if prefix == "history" { &mut service.past } else { &mut service.impact };
                series.get_or_insert_default().restore_part(part, value).ok_or("invalid history record")?;
            }
            ("incidents", name) => {
                let mut records: Vec<IncidentRecord> = from_json(value)?;
                records.iter_mut().for_each(|record| to_age(&mut record.report.incident.ago_ms, at_ms));
                let incidents = records.into_iter().map(HostIncident::from).collect();
                let service = self.service(name);
                *service = std::mem::take(service).with_incidents(incidents);
            }
            ("overrides", _) => {
                let mut shard: SavedShard = from_json(value)?;
                shard.ages_ms().for_each(|time| to_age(time, at_ms));
                self.saved.shards.push(shard);
            }
            ("rejections", "") => {
                let log = self.saved.rejections.get_or_insert_default();
                (log.complete_since_ms, log.gaps) = from_json(value)?;
            }
            ("rejections", _) => self.saved.rejections.get_or_insert_default().periods.append(&mut from_json(value)?),
            ("service", name) => {
                let mut read: SavedService = from_json(value)?;
                if let Some(end) = read.remaining_ms() {
                    *end = end.saturating_sub(at_ms);
                }
                let service = self.service(name);
                (read.past, read.impact) = (service.past.take(), service.impact.take());
                *service = read.with_incidents(service.take_incidents());
            }
            _ => {}
        }
        Ok(())
    }

    pub fn finish(mut self) -> Saved {
        // A service gets its name from its own record.
        self.saved.services.retain(|service| !service.name.is_empty());
        self.saved
    }

    fn service(&mut self, name: &str) -> &mut SavedService {
        let services = &mut self.saved.services;
        let index = self.indices.get(name).copied().unwrap_or_else(|| {
            self.indices.insert(name.to_owned(), services.len());
            services.push(SavedService::default());
            services.len() - 1
        });
        &mut services[index]
    }
}

pub(super) fn fingerprint(bytes: &[u8]) -> u64 {
    Fnv::of(bytes).value()
}

/// Turns an age into a point in time. It wraps, because a clock that says 1970 puts older events before that.
fn to_time(age_ms: &mut u64, at_ms: u64) {
    *age_ms = at_ms.wrapping_sub(*age_ms);
}

fn to_age(time_ms: &mut u64, at_ms: u64) {
    *time_ms = at_ms.wrapping_sub(*time_ms).cast_signed().max(0).cast_unsigned();
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("invariant: the saved types have a JSON form")
}

fn from_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| error.to_string())
}

pub(super) const SAVED_AT: &str = "saved_at";

const EVENTS_PER_RECORD: u64 = 64;

const PERIODS_PER_RECORD: u64 = 16;
