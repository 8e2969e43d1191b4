//! The event log: events are kept, numbered, and read from a cursor.

use breaker_client::wire::{EventId, EventsPage, ShareChange};

use super::*;

fn events(fixture: &mut Fixture, client: &mut Client, after: Option<EventId>, limit: u32) -> EventsPage {
    match fixture.ask(client, Request::Events { service: None, after, within_ms: None, limit }) {
        Response::Events(page) => page,
        other => panic!("{other:?}"),
    }
}

#[test]
fn paging_through_events_misses_and_repeats_none() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    assert_eq!(events(&mut fixture, &mut root, None, 10).upto, EventId { life: 3, number: 0 });
    for action in [WireAction::ForceOpen, WireAction::Disable, WireAction::ForceClose] {
        fixture.ask(&mut root, operate(S, action));
        fixture.pass(SECOND);
    }
    let (first, mut read) = (events(&mut fixture, &mut root, None, 2), Vec::new());
    assert!(first.more);
    read.extend(first.events);
    let second = events(&mut fixture, &mut root, Some(first.upto), 2);
    read.extend(second.events);
    assert_eq!(
        read.iter().map(|past| (past.id.number, past.ago_ms)).collect::<Vec<_>>(),
        [(1, 3_000), (2, 2_000), (3, 1_000)]
    );
    assert_eq!((second.more, second.missed, second.upto.number), (false, 0, 3));
    assert!(events(&mut fixture, &mut root, Some(second.upto), 2).events.is_empty());

    let former_life = EventId { life: 2, number: 99 };
    assert_eq!(events(&mut fixture, &mut root, Some(former_life), 9).events.len(), 3, "all of this life came after it");
    let ahead = EventId { life: 3, number: 99 };
    assert_eq!(events(&mut fixture, &mut root, Some(ahead), 9).events, []);
}

#[test]
fn events_can_be_asked_of_one_service_and_of_the_last_while() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    fixture.ask(&mut root, operate("a", WireAction::ForceOpen));
    fixture.pass(10 * SECOND);
    fixture.ask(&mut root, operate("b", WireAction::ForceOpen));
    fixture.pass(SECOND);
    let mut numbers = |service: Option<&str>, within_ms| {
        let service = service.map(str::to_owned);
        match fixture.ask(&mut root, Request::Events { service, after: None, within_ms, limit: 9 }) {
            Response::Events(page) => page.events.iter().map(|past| past.id.number).collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(numbers(None, None), [1, 2]);
    assert_eq!(numbers(Some("a"), None), [1]);
    assert_eq!(numbers(None, Some(5_000)), [2]);
    assert_eq!(numbers(Some("a"), Some(5_000)), [0; 0]);
}

#[test]
fn of_more_events_than_are_kept_it_is_said_how_many_are_gone() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    for _ in 0..2_100 {
        fixture.ask(&mut root, operate(S, WireAction::ForceOpen));
        fixture.ask(&mut root, operate(S, WireAction::ForceClose));
    }
    let page = events(&mut fixture, &mut root, None, 1);
    assert_eq!((page.missed, page.events[0].id.number), (104, 105));
    let seen = EventId { life: 3, number: 100 };
    assert_eq!(events(&mut fixture, &mut root, Some(seen), 1).missed, 4);
}

#[test]
fn a_single_question_is_answered_and_cannot_hold_what_ends_with_a_connection() {
    let mut fixture = Fixture::new();
    let mut ask = |uid, request| fixture.question(uid, None, request);
    let granted = permit(ask(Some(USER), acquire(S, WireHold::Detached)));
    let report = |permit| Request::Report { permit, call: CallReport::success() };
    assert_eq!(refused(&ask(Some(USER + 1), report(granted))), FailureCode::UnknownPermit);
    assert!(matches!(ask(Some(USER), report(granted)), Response::Reported(_)));
    for request in [acquire(S, WireHold::Connection), Request::Watch, Request::TellUsed { services: Vec::new() }] {
        assert_eq!(refused(&ask(Some(0), request)), FailureCode::InvalidArgument);
    }
}

fn ramp_step() -> Event {
    Event::Share { service: S.into(), share_ppm: 500_000, why: ShareChange::Delay }
}

fn warning(service: String) -> Event {
    Event::Warning { first_cause: service.clone(), service, failing: true, over: false }
}

/// The numbers of all retained events, read page by page, and how many were missed.
fn read_all(fixture: &mut Fixture) -> (Vec<u64>, u64) {
    let mut root = fixture.connect(Some(0));
    let (mut numbers, mut missed, mut after) = (Vec::new(), 0, None);
    loop {
        let page = events(fixture, &mut root, after, 100);
        numbers.extend(page.events.iter().map(|recorded| recorded.id.number));
        missed += page.missed;
        after = Some(page.upto);
        if !page.more {
            return (numbers, missed);
        }
    }
}

#[test]
fn floods_displace_only_their_own_events_also_after_a_restart() {
    let floods: [fn(u32) -> Event; 2] = [|_| ramp_step(), |instance| warning(format!("flapping/{instance}"))];
    for flood in floods {
        let flood: Vec<Event> = (0..5_000).map(flood).collect();
        let mut fixture = Fixture::new();
        fixture.driver.announce(fixture.now, &vec![warning(S.into()); 100]);
        fixture.driver.announce(fixture.now, &flood);
        let mut restarted = Fixture::new();
        restarted.driver = restarted.driver.restored(fixture.saved(), SECOND);
        assert_eq!(read_all(&mut restarted), read_all(&mut fixture));
        restarted.driver.announce(restarted.now, &flood);
        assert_eq!(read_all(&mut restarted), ((1..=100).chain(6_105..=10_100).collect(), 6_004));
    }
}

#[test]
fn oldest_event_is_dropped_if_no_service_has_many() {
    let mut fixture = Fixture::new();
    let events: Vec<Event> = (0..4_097).map(|number| warning(format!("s{number}"))).collect();
    fixture.driver.announce(fixture.now, &events);
    assert_eq!(read_all(&mut fixture), ((2..=4_097).collect(), 1));
}

#[test]
fn view_keeps_rare_events_beside_transitions_and_ramp_steps() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    fixture.driver.announce(fixture.now, &[warning(S.into())]);
    for _ in 0..20 {
        fixture.ask(&mut root, operate(S, WireAction::ForceOpen));
        fixture.ask(&mut root, operate(S, WireAction::ForceClose));
    }
    fixture.driver.announce(fixture.now, &vec![ramp_step(); 50]);
    let shown: Vec<_> = fixture.driver.recorder.events().highlights(S, 4).into_iter().map(|(_, event)| event).collect();
    assert!(
        matches!(
            shown[..],
            [Event::Share { .. }, Event::Transition { .. }, Event::Transition { .. }, Event::Warning { .. }]
        ),
        "{shown:?}"
    );
}
