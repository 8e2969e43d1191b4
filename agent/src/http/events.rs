//! Events, as a page or as a resumable stream.
//!
//! Clients that accept `text/event-stream` get the stream. Each event has an id, and a client that reconnects with
//! `Last-Event-ID`, as browsers do, misses no event that is still retained.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Extension, Query, State};
use axum::http::HeaderMap;
use axum::response::sse::{Event as Line, KeepAlive, Sse};
use axum::response::{IntoResponse, Response as Answer};
use breaker_client::documents::{EventDocument, EventsDocument};
use breaker_client::text::visible_json;
use breaker_client::wire::{Event, EventId, RecordedEvent};
use futures_util::{Stream, stream};

use super::admission::Class;
use super::context::ApiContext;
use super::documents::{Since, wall_clock};
use super::payload::{json, query};
use super::problem::Problem;
use super::rights::Asker;

pub(super) async fn events(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    headers: HeaderMap,
    since: Result<Query<Since>, QueryRejection>,
) -> Result<Answer, Problem> {
    let Since { service, after, since, limit } = query(since)?;
    let streams = asker.class == Class::EventStream;
    let seen = headers.get("last-event-id").map(|id| id.to_str().unwrap_or("?").to_owned());
    let after = seen.filter(|_| streams).or(after);
    let after = after.map(|id| id.parse::<EventId>()).transpose().map_err(Problem::invalid)?;
    let since = since.map(|text| breaker_client::duration::parse(&text)).transpose();
    let within = since.map_err(|wrong| Problem::invalid(format!("since: {wrong}")))?;
    let within_ms = within.map(|within| u64::try_from(within.as_millis()).unwrap_or(u64::MAX));
    // A new stream starts with future events by default.
    let within_ms = if streams && after.is_none() { Some(within_ms.unwrap_or(0)) } else { within_ms };
    let limit = limit.unwrap_or(LIMIT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(Problem::invalid(format!("limit is {limit}, expected 1 to {LIMIT_MAX}")));
    }
    let page = context.events(asker, service.as_deref(), after, within_ms, limit).await?;
    if !streams {
        return json(&EventsDocument::new(&page, wall_clock()));
    }
    let missed = if after.is_some() { page.missed } else { 0 };
    let reader = EventStream { context, asker, service, upto: page.upto, waiting: page.events.into(), missed };
    let stream = Sse::new(reader.lines()).keep_alive(KeepAlive::new().interval(KEEP_ALIVE));
    // Without this header, nginx holds events back until its buffer is full.
    Ok(([("x-accel-buffering", "no")], stream).into_response())
}

/// The state of one event stream.
struct EventStream {
    context: ApiContext,
    asker: Asker,
    service: Option<String>,
    /// The last event fetched, including those in `waiting`.
    upto: EventId,
    waiting: VecDeque<RecordedEvent>,
    /// Missed events not yet reported to the client.
    missed: u64,
}

impl EventStream {
    fn lines(self) -> impl Stream<Item = Result<Line, Infallible>> {
        stream::unfold(self, |mut reader| async move {
            let recorded = reader.next().await?;
            let document = serde_json::to_string(&EventDocument::past(&recorded, wall_clock())).unwrap_or_default();
            Some((Ok(Line::default().id(recorded.id.to_string()).data(visible_json(&document))), reader))
        })
    }

    /// The next event; none when the agent stops.
    async fn next(&mut self) -> Option<RecordedEvent> {
        loop {
            if self.missed > 0 {
                let events = std::mem::take(&mut self.missed);
                let id =
                    self.waiting.front().map_or(self.upto, |next| EventId { number: next.id.number - 1, ..next.id });
                return Some(RecordedEvent { id, ago_ms: 0, event: Event::Missed { events } });
            }
            if let Some(event) = self.waiting.pop_front() {
                return Some(event);
            }
            if self.context.happened.borrow_and_update().to_owned() <= self.upto.number {
                tokio::select! {
                    () = self.context.stop.cancelled() => return None,
                    changed = self.context.happened.changed() => changed.ok()?,
                }
            }
            let asked = self.context.events(self.asker, self.service.as_deref(), Some(self.upto), None, LIMIT);
            let page = asked.await.ok()?;
            (self.upto, self.missed) = (page.upto, page.missed);
            self.waiting.extend(page.events);
        }
    }
}

/// The default page size.
const LIMIT: u32 = 100;

/// Most events in a page.
const LIMIT_MAX: u32 = 1_000;

/// The keep-alive interval, so that proxies do not close an idle stream.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
