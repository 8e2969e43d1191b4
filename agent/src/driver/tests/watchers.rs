//! Watchers get every later event or a count of those they missed, and events never displace an answer.

use super::*;
use crate::mail::{EVENTS_MAX, IN_FLIGHT_MAX};

/// Another transition of the service.
fn flip(fixture: &mut Fixture, operator: &mut Client) {
    let action = match fixture.service(operator, S).state {
        State::ForcedOpen => WireAction::ForceClose,
        _ => WireAction::ForceOpen,
    };
    assert_eq!(fixture.ask(operator, operate(S, action)), Response::Done);
}

fn states(events: &[(u32, Event)]) -> Vec<(State, State)> {
    let states = |event: &Event| match event {
        Event::Transition { from, to, .. } => (*from, *to),
        other => panic!("{other:?}"),
    };
    events.iter().map(|(_, event)| states(event)).collect()
}

#[test]
fn a_watcher_is_told_what_happens_to_any_service_and_why() {
    let mut fixture = Fixture::new();
    let (mut client, mut watcher) = (fixture.connect(None), fixture.connect(None));
    fixture.ask(&mut watcher, Request::Query { service: S.into() });
    assert_eq!(fixture.ask(&mut watcher, Request::Watch), Response::Watching);
    fixture.trip(&mut client, "a/b");
    let events = watcher.events();
    let [(1, Event::Transition { service, from, to, reason, retry_after_ms })] = &events[..] else {
        panic!("{events:?}")
    };
    assert_eq!((service.as_str(), *from, *to), ("a/b", State::Closed, State::Open));
    assert_eq!(reason.code, "consecutive_failures");
    assert!((15_000..=30_000).contains(&retry_after_ms.unwrap()));
    assert!(client.read().is_empty(), "who does not watch is told nothing");
}

#[test]
fn a_breaker_that_only_measures_tells_what_it_would_have_done() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    fixture.ask(&mut root, operate(S, WireAction::MetricsOnly));
    let mut watcher = fixture.connect(None);
    fixture.ask(&mut watcher, Request::Watch);
    let entries = vec![entry(S, CallReport::failure("connect"), 30)];
    fixture.ask(&mut root, Request::ReportBatch { entries });
    let events = watcher.events();
    assert!(matches!(&events[..], [(0, Event::Exceeded { service, .. })] if service == S), "{events:?}");
    assert_eq!(fixture.counter(&mut root, "conditions_exceeded"), 1);
}

#[test]
fn events_before_a_watch_in_the_same_mail_are_not_sent() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    let [close, open] = [WireAction::ForceClose, WireAction::ForceOpen].map(|action| operate(S, action));
    fixture.send(&mut root, [open, Request::Watch, close]);
    let frames = root.read();
    let kinds: Vec<bool> = frames.iter().map(|frame| matches!(frame.response, Response::Event(_))).collect();
    assert_eq!(kinds, [false, false, false, true], "answers first, then the event: {frames:?}");
    let Response::Event(Event::Transition { to: State::Closed, .. }) = frames[3].response else { panic!("{frames:?}") };
}

#[test]
fn a_second_watch_of_a_connection_replaces_the_first() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    let mut watcher = fixture.connect(None);
    fixture.ask(&mut watcher, Request::Watch);
    fixture.ask(&mut watcher, Request::Watch);
    flip(&mut fixture, &mut root);
    assert_eq!(watcher.events().iter().map(|(id, _)| *id).collect::<Vec<_>>(), [1]);
}

#[test]
fn a_watcher_that_does_not_read_misses_events_and_is_told_how_many() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    let mut watcher = fixture.connect(None);
    fixture.ask(&mut watcher, Request::Watch);
    for _ in 0..EVENTS_MAX + 3 {
        flip(&mut fixture, &mut root);
    }
    assert_eq!(fixture.counter(&mut root, "events_missed"), 3);
    assert_eq!(states(&watcher.events()).len(), EVENTS_MAX);
    // The count is sent even if no further event happens.
    fixture.pass(SECOND);
    assert_eq!(watcher.events(), [(0, Event::Missed { events: 3 })]);
    fixture.pass(SECOND);
    assert_eq!(watcher.events(), [], "it is told once");
}

#[test]
fn missed_events_are_reported_before_the_next_event() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    let mut watcher = fixture.connect(None);
    fixture.ask(&mut watcher, Request::Watch);
    for _ in 0..EVENTS_MAX + 1 {
        flip(&mut fixture, &mut root);
    }
    watcher.read();
    flip(&mut fixture, &mut root);
    let events = watcher.events();
    assert_eq!(events[0], (0, Event::Missed { events: 1 }));
    assert_eq!(states(&events[1..]), [(State::ForcedOpen, State::Closed)]);
}

#[test]
fn events_never_crowd_out_the_answers_of_a_client_within_its_limits() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    let mut watcher = fixture.connect(None);
    fixture.ask(&mut watcher, Request::Watch);
    for _ in 0..EVENTS_MAX * 2 {
        flip(&mut fixture, &mut root);
    }
    // As many requests as may wait for an answer, each in a mail of its own.
    for _ in 0..IN_FLIGHT_MAX {
        fixture.send(&mut watcher, [Request::Query { service: S.into() }]);
    }
    assert_eq!(fixture.counter(&mut root, "answers_lost"), 0);
    let frames = watcher.read();
    let answers = frames.iter().filter(|frame| matches!(frame.response, Response::Verdict(_)));
    assert_eq!(answers.count(), IN_FLIGHT_MAX);
    fixture.send(&mut watcher, [Request::Query { service: S.into() }]);
    assert_eq!(watcher.read().len(), 1);
}

#[test]
fn a_connection_whose_answers_find_no_room_is_given_up_and_nobody_else_notices() {
    let mut fixture = Fixture::new();
    let (mut full, mut other) = (fixture.connect(None), fixture.connect(None));
    for _ in 0..OUTBOX_MAX {
        fixture.send(&mut full, [Request::Query { service: S.into() }]);
    }
    assert_eq!(fixture.counter(&mut other, "answers_lost"), 0);
    fixture.send(&mut full, [Request::Query { service: S.into() }]);
    assert_eq!(fixture.counter(&mut other, "answers_lost"), 1);
    assert_eq!(fixture.page(&mut other, None, 1, WithPeers::No).agent.connections, 1);
    assert_eq!(full.read().len(), OUTBOX_MAX);
    assert_eq!(full.outbox.try_recv(), Err(mpsc::error::TryRecvError::Disconnected));
    // Its session still sends `Gone`.
    fixture.disconnect(&full);
}
