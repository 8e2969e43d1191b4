//! The event log of this host's services.
//!
//! It keeps the last [`EVENTS_MAX`] events. Probe events are left out: a service that stays down is probed several
//! times a second, which would push out the start of its outage.

use std::collections::VecDeque;
use std::time::Duration;

use breaker_client::wire::{Event, EventId, EventsPage, FRAME_MAX, Failure, OpeningStep, RecordedEvent, Response};

use super::convert::answers;
use super::convert::encoding::{PAGE_RESERVE, encoded_len, millis};
use crate::core::time::{Moment, MonoTime};

/// The last events, the oldest first, without a gap in their numbers.
#[derive(Debug, Default)]
pub(super) struct Events {
    last: VecDeque<(Moment, Event)>,
    /// The total number of events so far.
    pub(super) total: u64,
    /// The incarnation in the events' ids.
    life: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct EventFilter<'a> {
    pub(super) service: Option<&'a str>,
    pub(super) after: Option<EventId>,
    pub(super) within_ms: Option<u64>,
    pub(super) limit: u32,
}

impl Events {
    pub(super) fn of(life: u64) -> Self {
        Self { life, ..Self::default() }
    }

    /// Returns the incarnation in the ids, the total number of events, and the retained events.
    pub(super) fn saved(&self, now: MonoTime) -> (u64, u64, Vec<RecordedEvent>) {
        let first = self.total + 1 - self.last.len() as u64;
        let recorded = |(number, (at, event)): (u64, &(Moment, Event))| RecordedEvent {
            id: EventId { life: self.life, number },
            ago_ms: millis(at.age(now)),
            event: event.clone(),
        };
        (self.life, self.total, (first..).zip(&self.last).map(recorded).collect())
    }

    /// Restores events that were saved `away` ago, and continues their numbering.
    pub(super) fn restore(&mut self, life: u64, total: u64, events: Vec<RecordedEvent>, away: Duration) {
        if life == 0 || (events.len() as u64) > total {
            return;
        }
        let recorded = |recorded: RecordedEvent| {
            (Moment::before(MonoTime::START, away + Duration::from_millis(recorded.ago_ms)), recorded.event)
        };
        (self.life, self.total) = (life, total);
        self.last = events.into_iter().map(recorded).collect();
    }

    pub(super) fn keep(&mut self, now: MonoTime, event: &Event) {
        if let Event::Opening { step: OpeningStep::ProbeClaimed { .. } | OpeningStep::ProbeOver { .. }, .. } = event {
            return;
        }
        if self.last.len() == EVENTS_MAX {
            self.last.pop_front();
        }
        self.last.push_back((Moment::before(now, Duration::ZERO), event.clone()));
        self.total += 1;
    }

    /// The age of the oldest event, if earlier ones have been dropped.
    pub(super) fn complete_for(&self, now: MonoTime) -> Option<Duration> {
        self.last.front().filter(|_| self.total > self.last.len() as u64).map(|(at, _)| at.age(now))
    }

    /// The events of one service, newest first.
    pub(super) fn of_service<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a (Moment, Event)> {
        self.last.iter().rev().filter(move |(_, event)| service_of(event) == Some(name))
    }

    pub(super) fn page(&self, now: MonoTime, wanted: EventFilter<'_>) -> Result<Response, Failure> {
        let service = wanted.service.map(answers::name).transpose()?;
        let limit = answers::page_limit(wanted.limit)?;
        let (life, known) = (self.life, self);
        // A cursor from another incarnation starts at the beginning.
        let after = wanted.after.filter(|after| after.life == life).map_or(0, |after| after.number.min(known.total));
        let oldest = known.total - known.last.len() as u64;
        let is_wanted = |at: &Moment| wanted.within_ms.is_none_or(|within| millis(at.age(now)) < within);
        // Evicted events count as missed only if the oldest retained one is within the requested time.
        let missed =
            if known.last.front().is_some_and(|(at, _)| is_wanted(at)) { oldest.saturating_sub(after) } else { 0 };
        let mut page =
            EventsPage { events: Vec::new(), missed, upto: EventId { life, number: known.total }, more: false };
        let mut room = FRAME_MAX - PAGE_RESERVE;
        let skipped = usize::try_from(after.saturating_sub(oldest)).unwrap_or(usize::MAX);
        for (number, (at, event)) in (after.max(oldest) + 1..).zip(known.last.iter().skip(skipped)) {
            let is_of_it = service.as_ref().is_none_or(|service| service_of(event) == Some(service.as_str()));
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
        Ok(Response::Events(page))
    }
}

fn service_of(event: &Event) -> Option<&str> {
    match event {
        Event::Transition { service, .. }
        | Event::Exceeded { service, .. }
        | Event::Opening { service, .. }
        | Event::Share { service, .. }
        | Event::Warning { service, .. }
        | Event::TooSlow { service, .. }
        | Event::Deploy { service, .. } => Some(service),
        Event::Missed { .. } => None,
    }
}

/// Most events kept: about 1 MB with usual names, and an outage of 400 services with ten events each.
const EVENTS_MAX: usize = 4_096;
