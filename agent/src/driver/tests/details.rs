//! The `Details` query: whether a name is known, similar names, shadow mode, and the agent's notices.

use breaker_client::wire::{DetailsPage, Known, Reason, ServiceDetails};

use super::*;

fn details(fixture: &mut Fixture, client: &mut Client, request: Request) -> DetailsPage {
    match fixture.ask(client, request) {
        Response::Details(page) => page,
        other => panic!("{other:?}"),
    }
}

fn of(fixture: &mut Fixture, client: &mut Client, service: &str) -> ServiceDetails {
    let request = Request::Details { service: Some(service.to_owned()), after: None, limit: 1 };
    details(fixture, client, request).services.remove(0)
}

#[test]
fn an_unknown_service_is_reported_with_similar_names() {
    let mut fixture = Fixture::with("services: {search: {circuit_breaker: {enforce: 0%}}, orders/*: {}}");
    let mut client = fixture.connect(Some(AGENT));
    fixture.acquire(&mut client, "payments");
    let known = |fixture: &mut Fixture, client: &mut Client, service: &str| of(fixture, client, service).known;
    assert_eq!(known(&mut fixture, &mut client, "payments"), Known::Called);
    assert_eq!(known(&mut fixture, &mut client, "search"), Known::Configured);
    assert_eq!(known(&mut fixture, &mut client, "orders/eu"), Known::Configured);

    let unknown = of(&mut fixture, &mut client, "Paymnets");
    assert_eq!((unknown.known, unknown.similar), (Known::Unknown, vec!["payments".to_owned()]));
    assert!(of(&mut fixture, &mut client, "xyz").similar.is_empty());
    // A report without an acquire also marks the service and its ancestors as called.
    fixture.ask(&mut client, Request::ReportBatch { entries: vec![entry("jobs/nightly", CallReport::success(), 1)] });
    assert_eq!(known(&mut fixture, &mut client, "jobs/nightly"), Known::Called);
    assert_eq!(known(&mut fixture, &mut client, "jobs"), Known::Called);
    assert_eq!(known(&mut fixture, &mut client, "job"), Known::Unknown);
    // An override does not make a name known.
    fixture.ask(&mut client, operate("paymnets", WireAction::Disable));
    assert_eq!(known(&mut fixture, &mut client, "paymnets"), Known::Unknown);
}

#[test]
fn shadow_mode_is_told() {
    let mut fixture = Fixture::with("services: {search: {circuit_breaker: {enforce: 0%}}}");
    let mut client = fixture.connect(None);
    assert_eq!(of(&mut fixture, &mut client, "search").enforced_ppm, 0);
    assert_eq!(of(&mut fixture, &mut client, "payments").enforced_ppm, 1_000_000);
}

#[test]
fn pages_show_each_service_once_and_every_notice() {
    let mut fixture = Fixture::new();
    let amiss = Reason { code: "wrong_key".to_owned(), text: "no peer has our key".to_owned() };
    fixture.driver.engine.notices.update(crate::notices::Source::Gossip, vec![amiss.clone()], MonoTime::START);
    let mut client = fixture.connect(None);
    let names = ["a", "b", "c", "d", "e"];
    for name in names {
        fixture.acquire(&mut client, name);
    }
    let (mut seen, mut after) = (Vec::new(), None);
    loop {
        let page = details(&mut fixture, &mut client, Request::Details { service: None, after, limit: 2 });
        assert_eq!(page.notices, std::slice::from_ref(&amiss));
        seen.extend(page.services.into_iter().map(|service| service.service));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    assert_eq!(seen, names);
    let none = Request::Details { service: None, after: None, limit: 0 };
    assert_eq!(refused(&fixture.ask(&mut client, none)), FailureCode::InvalidArgument);
}
