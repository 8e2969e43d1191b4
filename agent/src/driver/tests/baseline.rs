//! Latency limits and deploys: their events and their effects.

use breaker_client::wire::{EventId, Quantile, Retry, ServiceBaseline};

use super::*;

impl Fixture {
    fn baseline(&mut self, client: &mut Client, service: Option<&str>) -> Vec<ServiceBaseline> {
        let request = Request::Usual { service: service.map(str::to_owned), after: None, limit: 100 };
        match self.ask(client, request) {
            Response::Usual(page) => page.services,
            other => panic!("{other:?}"),
        }
    }

    /// Makes ten calls a second for `seconds`, each taking `ms`.
    fn takes(&mut self, client: &mut Client, seconds: u64, ms: u64) {
        for _ in 0..seconds * 10 {
            self.pass(SECOND / 10);
            let call = CallReport::success().took(Duration::from_millis(ms));
            self.ask(client, Request::ReportBatch { entries: vec![entry(S, call, 1)] });
        }
    }

    /// What has happened to the service, in order, but for transitions.
    fn told(&mut self, client: &mut Client) -> Vec<Event> {
        let after = Some(EventId { life: 0, number: 0 });
        let request = Request::Events { service: Some(S.into()), after, within_ms: None, limit: 100 };
        let Response::Events(page) = self.ask(client, request) else { panic!("events are answered") };
        let events = page.events.into_iter().map(|past| past.event);
        events.filter(|event| !matches!(event, Event::Transition { .. })).collect()
    }
}

#[test]
fn latency_warning_lasts_while_the_policy_limit_is_exceeded() {
    let mut fixture = Fixture::with("circuit_breaker: {latency: {warn: {p50: 100ms}, critical: {p99: 2s}}}");
    let mut client = fixture.connect(Some(1));
    // It has always been so slow, and is no worse than usual.
    fixture.takes(&mut client, 20, 150);
    let exceeded = fixture.baseline(&mut client, Some(S))[0].exceeded.expect("it is too slow");
    assert_eq!((exceeded.quantile, exceeded.limit_us, exceeded.is_critical), (Quantile::P50, 100_000, false));
    assert!(exceeded.took_us.abs_diff(150_000) < 3_000);
    let Response::Granted(permit) = fixture.acquire(&mut client, S) else { panic!("it is not critical") };
    assert_eq!(permit.retry, Retry::No);
    fixture.takes(&mut client, 130, 50);
    assert_eq!(fixture.baseline(&mut client, Some(S)), []);
    let told = fixture.told(&mut client);
    assert!(matches!(&told[..], [Event::TooSlow { .. }, Event::Warning { over: true, .. }]), "{told:?}");
}

#[test]
fn calls_that_take_longer_than_critical_are_timeouts_while_one_in_a_hundred_does() {
    let yaml = "circuit_breaker: {failure_threshold: 5, latency: {critical: {p99: 500ms}}}";
    let mut fixture = Fixture::with(yaml);
    let mut client = fixture.connect(Some(1));
    fixture.takes(&mut client, 30, 50);
    fixture.takes(&mut client, 1, 700);
    let status = fixture.service(&mut client, S);
    assert_eq!(status.state, State::Open, "{status:?}");
    assert!(
        fixture
            .told(&mut client)
            .iter()
            .any(|event| matches!(event, Event::TooSlow { exceeded, .. } if exceeded.is_critical))
    );

    let mut fixture = Fixture::with(yaml);
    let mut client = fixture.connect(Some(1));
    for _ in 0..30 {
        fixture.takes(&mut client, 20, 50);
        fixture.takes(&mut client, 0, 700);
        let call = CallReport::success().took(Duration::from_millis(700));
        fixture.ask(&mut client, Request::ReportBatch { entries: vec![entry(S, call, 1)] });
    }
    let status = fixture.service(&mut client, S);
    assert_eq!((status.state, status.window.failed), (State::Closed, 0), "one call in two hundred may be long");
}

#[test]
fn a_million_calls_that_took_too_long_hold_up_nobody() {
    let mut fixture = Fixture::with("circuit_breaker: {latency: {critical: {p99: 500ms}}}");
    let mut client = fixture.connect(Some(1));
    let call = CallReport::success().took(SECOND);
    fixture.ask(&mut client, Request::ReportBatch { entries: vec![entry(S, call.clone(), 100)] });
    let entries = vec![entry(S, call, breaker_client::wire::SUCCESSES_MAX)];
    let Response::Reported(receipt) = fixture.ask(&mut client, Request::ReportBatch { entries }) else { panic!() };
    assert_eq!(receipt.counted, 10, "{receipt:?}");
    let status = fixture.service(&mut client, S);
    assert_eq!(status.state, State::Open);
    assert_eq!(status.dropped, receipt.dropped);
}

#[test]
fn a_deploy_is_shown_until_it_is_over_and_two_failures_trip_meanwhile() {
    let mut fixture = Fixture::with("circuit_breaker: {detection: adaptive}");
    let mut root = fixture.connect(Some(0));
    fixture.takes(&mut root, 200, 5);
    let deploy =
        |for_ms| Request::Order { service: S.into(), action: WireAction::Deploy, for_ms, reason: Some("1.2".into()) };
    for wrong in [None, Some(0), Some(24 * 60 * 60 * 1_000 + 1)] {
        assert_eq!(refused(&fixture.ask(&mut root, deploy(wrong))), FailureCode::InvalidArgument, "{wrong:?}");
    }
    assert_eq!(fixture.ask(&mut root, deploy(Some(60_000))), Response::Done);
    let baseline = fixture.baseline(&mut root, None).remove(0);
    let shown = baseline.deploy.expect("it is being deployed");
    assert_eq!((baseline.failing_ppm, shown.uid, shown.ends_in_ms), (Some(1_000), 0, 60_000));
    assert!(matches!(&fixture.told(&mut root)[..], [Event::Deploy { .. }]));

    let fail = entry(S, CallReport::failure("http_500"), 1);
    fixture.ask(&mut root, Request::ReportBatch { entries: vec![fail.clone()] });
    assert_eq!(fixture.service(&mut root, S).state, State::Closed);
    fixture.ask(&mut root, Request::ReportBatch { entries: vec![fail] });
    assert_eq!(fixture.service(&mut root, S).state, State::Open);
    fixture.pass(61 * SECOND);
    assert_eq!(fixture.baseline(&mut root, Some(S))[0].deploy, None);
}

#[test]
fn a_peer_s_deploy_is_one_here_too() {
    use crate::core::cluster::overrides::{ClusterOverride, Command, Replication};
    use crate::core::name::HostId;
    let mut fixture = Fixture::start("", GossipHealth::Running);
    let mut client = fixture.connect(Some(1));
    let cluster_override = |command| ClusterOverride {
        service: ServiceName::parse(S).unwrap(),
        number: 1,
        host: HostId::new("peer"),
        uid: 7,
        command,
        reason: None,
        age: SECOND,
        lasting: Some(60 * SECOND),
        is_expired: false,
        issued_ms: None,
        is_estimated: false,
        is_recursive: false,
    };
    for command in [Command::MetricsOnly, Command::Deploy] {
        let message = Box::new(Replication::Push { cluster_override: cluster_override(command), cluster_ms: 1 });
        fixture.receive(crate::mail::GossipNews::Replication { from: ([127, 0, 0, 1], 1).into(), message });
    }
    let deploy = fixture.baseline(&mut client, Some(S)).remove(0).deploy.expect("it is being deployed");
    assert_eq!((deploy.uid, deploy.ends_in_ms), (7, 59_000));
    assert_eq!(fixture.service(&mut client, S).state, State::MetricsOnly, "that holds as well");
}
