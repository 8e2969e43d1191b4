//! The event log of this host's services.
//!
//! It keeps [`EVENTS_MAX`] events: the last [`RECENT`] without a gap, and those earlier ones that `retention` prefers.
//! Probe events are left out, because a service that stays down is probed several times a second.

mod retention;

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::ops::Bound;
use std::time::Duration;

use breaker_client::wire::{Event, EventId, EventsPage, FRAME_MAX, OUTLIER_OVER, OpeningStep, RecordedEvent};

use crate::core::name::ServiceName;
use crate::core::time::{Moment, MonoTime};
use crate::encoding::{PAGE_RESERVE, encoded_len, millis};
use crate::history::host_report::OutlierChange;
use retention::Retention;

#[derive(Debug, Default)]
pub(crate) struct Events {
    /// By number.
    kept: BTreeMap<u64, (Moment, Event)>,
    retention: Retention,
    /// No later event has been dropped, apart from ramp steps.
    dropped_until: Option<Moment>,
    /// The total number of events so far.
    pub(crate) total: u64,
    /// The incarnation in the events' ids.
    life: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct EventFilter<'a> {
    pub(crate) service: Option<&'a ServiceName>,
    pub(crate) after: Option<EventId>,
    pub(crate) within_ms: Option<u64>,
    pub(crate) limit: usize,
}

impl Events {
    pub(super) fn of(life: u64) -> Self {
        Self { life, ..Self::default() }
    }

    /// Returns the incarnation in the ids, the total number of events, and the retained events.
    pub(super) fn saved(&self, now: MonoTime) -> (u64, u64, Vec<RecordedEvent>) {
        let recorded = |(&number, (at, event)): (&u64, &(Moment, Event))| RecordedEvent {
            id: EventId { life: self.life, number },
            ago_ms: millis(at.age(now)),
            event: event.clone(),
        };
        (self.life, self.total, self.kept.iter().map(recorded).collect())
    }

    /// Restores events that were saved `away` ago, and continues their numbering.
    pub(super) fn restore(&mut self, life: u64, total: u64, events: Vec<RecordedEvent>, away: Duration) {
        if life == 0 || (events.len() as u64) > total {
            return;
        }
        *self = Self { life, total, ..Self::default() };
        let mut previous = 0;
        let surplus = events.len().saturating_sub(EVENTS_MAX);
        for RecordedEvent { id: EventId { number, .. }, ago_ms, event } in events.into_iter().skip(surplus) {
            if number <= previous || number > total {
                continue;
            }
            let at = Moment::before(MonoTime::START, away + Duration::from_millis(ago_ms));
            if number - previous > 1 {
                self.dropped_until = Some(at);
            }
            if total - number >= RECENT {
                self.retention.add(number, &event);
            }
            self.kept.insert(number, (at, event));
            previous = number;
        }
    }

    pub(super) fn keep(&mut self, now: MonoTime, event: &Event) {
        if let Event::Opening { step: OpeningStep::ProbeClaimed { .. } | OpeningStep::ProbeOver { .. }, .. } = event {
            return;
        }
        self.total += 1;
        self.kept.insert(self.total, (Moment::before(now, Duration::ZERO), event.clone()));
        if let Some((number, (_, aged))) = self.kept.get_key_value(&self.total.saturating_sub(RECENT)) {
            self.retention.add(*number, aged);
        }
        if self.kept.len() > EVENTS_MAX
            && let Some(number) = self.kept.values().next().and_then(|(_, oldest)| self.retention.evict(oldest))
            && let Some((at, dropped)) = self.kept.remove(&number)
            && !matches!(dropped, Event::Share { .. })
        {
            self.dropped_until = self.dropped_until.max(Some(at));
        }
    }

    /// For how long the log has all transitions of a service, if earlier ones may have been dropped.
    pub(crate) fn complete_for(&self, now: MonoTime, name: &str) -> Option<Duration> {
        let dropped_until = self.dropped_until?;
        // A service's events are dropped in order.
        Some(self.of_service(name).map(|(at, _)| *at).fold(dropped_until, Moment::min).age(now))
    }

    /// The events of one service, newest first.
    pub(crate) fn of_service<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a (Moment, Event)> {
        self.kept.values().rev().filter(move |(_, event)| event.service() == Some(name))
    }

    /// Up to `limit` events for a service's view, newest first. The kinds of events share the room, and of the ramp
    /// steps only the last is included.
    pub(crate) fn highlights<'a>(&'a self, name: &'a str, limit: usize) -> Vec<&'a (Moment, Event)> {
        let mut chosen: Vec<(usize, usize, &(Moment, Event))> = Vec::new();
        for (position, recorded @ (_, event)) in self.of_service(name).enumerate() {
            let room = match event {
                Event::Opening { .. } => 0,
                // A view has the periods of rejections and `outlier_changes` instead of these.
                _ if event.is_of_limit() || event.is_of_outlier() => 0,
                Event::Share { .. } => 1,
                _ => limit,
            };
            let rank = chosen.iter().filter(|(.., (_, newer))| discriminant(newer) == discriminant(event)).count();
            if rank < room {
                chosen.push((rank, position, recorded));
            }
        }
        chosen.sort_by_key(|(rank, ..)| *rank);
        chosen.truncate(limit);
        chosen.sort_by_key(|(_, position, _)| *position);
        chosen.into_iter().map(|(.., recorded)| recorded).collect()
    }

    /// When the instances of a service became outliers and were cleared, newest first.
    pub(crate) fn outlier_changes(&self, now: MonoTime, name: &str) -> impl Iterator<Item = OutlierChange> {
        self.kept.values().rev().filter_map(move |(at, event)| match event {
            Event::Exceeded { service, reason } if event.is_of_outlier() && event.concerns(name) => {
                Some(OutlierChange {
                    ago_ms: millis(at.age(now)),
                    instance: service.clone(),
                    is_over: reason.code == OUTLIER_OVER,
                    text: reason.text.clone(),
                })
            }
            _ => None,
        })
    }

    pub(crate) fn page(&self, now: MonoTime, wanted: EventFilter<'_>) -> EventsPage {
        let EventFilter { service, limit, .. } = wanted;
        let life = self.life;
        // A cursor from another incarnation starts at the beginning.
        let after = wanted.after.filter(|after| after.life == life).map_or(0, |after| after.number.min(self.total));
        let is_wanted = |at: &Moment| wanted.within_ms.is_none_or(|within| millis(at.age(now)) < within);
        let mut page =
            EventsPage { events: Vec::new(), missed: 0, upto: EventId { life, number: self.total }, more: false };
        let mut room = FRAME_MAX - PAGE_RESERVE;
        let mut previous = after;
        for (&number, (at, event)) in self.kept.range((Bound::Excluded(after), Bound::Unbounded)) {
            // Dropped events count as missed only if the next retained one is within the requested time.
            if is_wanted(at) {
                page.missed += number - previous - 1;
            }
            previous = number;
            let is_of_it = service.is_none_or(|service| event.concerns(service.as_str()));
            if !is_of_it || !is_wanted(at) {
                continue;
            }
            let event =
                RecordedEvent { id: EventId { life, number }, ago_ms: millis(at.age(now)), event: event.clone() };
            let len = encoded_len(&event);
            if len > room || page.events.len() == limit {
                page.more = true;
                page.upto.number = number - 1;
                break;
            }
            room -= len;
            page.events.push(event);
        }
        page
    }
}

/// Most events kept: about 1 MB with usual names, and an outage of 400 services with ten events each.
const EVENTS_MAX: usize = 4_096;

/// The latest events are never dropped, so that a reader who follows the log misses none.
const RECENT: u64 = 1_024;
