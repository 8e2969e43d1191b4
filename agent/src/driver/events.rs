//! What has happened to this host's services, kept for whoever asks afterwards.
//!
//! The last [`EVENTS_MAX`] events of all services. Claimed probes are not among them: a service that stays down is probed
//! several times a second, and would push out how its trouble began.

use std::collections::VecDeque;
use std::time::Duration;

use breaker_client::wire::{Event, EventId, EventsPage, FRAME_MAX, Failure, OpeningStep, PastEvent, Response};

use super::answers;
use super::words::{PAGE_RESERVE, encoded_len, millis};
use crate::core::time::{Moment, MonoTime};

/// The last events, the oldest first, without a gap in their numbers.
#[derive(Debug, Default)]
pub(super) struct Events {
    last: VecDeque<(Moment, Event)>,
    /// Events so far.
    pub(super) told: u64,
    /// The life of the agent that they are numbered by.
    life: u64,
}

/// Which events are wanted.
#[derive(Clone, Copy, Debug)]
pub(super) struct EventFilter<'a> {
    pub(super) service: Option<&'a str>,
    pub(super) after: Option<EventId>,
    pub(super) within_ms: Option<u64>,
    pub(super) limit: u32,
}

impl Events {
    /// Of a life that begins.
    pub(super) fn of(life: u64) -> Self {
        Self { life, ..Self::default() }
    }

    /// By which life events are numbered, how many there were, and those that are kept.
    pub(super) fn saved(&self, now: MonoTime) -> (u64, u64, Vec<PastEvent>) {
        let first = self.told + 1 - self.last.len() as u64;
        let past = |(number, (at, event)): (u64, &(Moment, Event))| PastEvent {
            id: EventId { life: self.life, number },
            ago_ms: millis(at.age(now)),
            event: event.clone(),
        };
        (self.life, self.told, (first..).zip(&self.last).map(past).collect())
    }

    /// Goes on numbering where the last life stopped, so long ago.
    pub(super) fn restore(&mut self, life: u64, told: u64, events: Vec<PastEvent>, away: Duration) {
        if life == 0 || (events.len() as u64) > told {
            return;
        }
        let past =
            |past: PastEvent| (Moment::before(MonoTime::START, away + Duration::from_millis(past.ago_ms)), past.event);
        (self.life, self.told) = (life, told);
        self.last = events.into_iter().map(past).collect();
    }

    pub(super) fn keep(&mut self, now: MonoTime, event: &Event) {
        if let Event::Opening { step: OpeningStep::ProbeClaimed { .. } | OpeningStep::ProbeOver { .. }, .. } = event {
            return;
        }
        if self.last.len() == EVENTS_MAX {
            self.last.pop_front();
        }
        self.last.push_back((Moment::before(now, Duration::ZERO), event.clone()));
        self.told += 1;
    }

    pub(super) fn page(&self, now: MonoTime, wanted: EventFilter<'_>) -> Result<Response, Failure> {
        let service = wanted.service.map(answers::name).transpose()?;
        let limit = answers::page_limit(wanted.limit)?;
        let (life, known) = (self.life, self);
        // What comes after an event of another life is all that happened in this one.
        let after = wanted.after.filter(|after| after.life == life).map_or(0, |after| after.number.min(known.told));
        let oldest = known.told - known.last.len() as u64;
        let is_wanted = |at: &Moment| wanted.within_ms.is_none_or(|within| millis(at.age(now)) < within);
        // What is gone is missed if even the oldest that is left was wanted.
        let missed =
            if known.last.front().is_some_and(|(at, _)| is_wanted(at)) { oldest.saturating_sub(after) } else { 0 };
        let mut page =
            EventsPage { events: Vec::new(), missed, upto: EventId { life, number: known.told }, more: false };
        let mut room = FRAME_MAX - PAGE_RESERVE;
        let skipped = usize::try_from(after.saturating_sub(oldest)).unwrap_or(usize::MAX);
        for (number, (at, event)) in (after.max(oldest) + 1..).zip(known.last.iter().skip(skipped)) {
            let is_of_it = service.as_ref().is_none_or(|service| service_of(event) == Some(service.as_str()));
            if !is_of_it || !is_wanted(at) {
                continue;
            }
            let event = PastEvent { id: EventId { life, number }, ago_ms: millis(at.age(now)), event: event.clone() };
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
