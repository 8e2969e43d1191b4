//! Health checks decide while there are no real calls, and real calls take precedence.

use breaker_client::wire::Outcome;

use super::*;
use crate::core::checks::{Mark, Pings};
use crate::core::digest::Liveness;
use crate::core::members::MemberView;
use crate::core::name::HostId;
use crate::mail::{GossipNews, PingError};

const CHECKED: &str = "services: {payments: {circuit_breaker: {
    health_check: {tcp: \"10.0.0.5:1\", interval: 10s}, recovery_timeout: 30s, ramp: off, backoff: {jitter: none}}}}";

impl Fixture {
    /// Advances time, answering every ping with `is_good`.
    fn pinged(&mut self, time: Duration, is_good: bool) -> usize {
        self.pings_end(time, &if is_good { Ok(()) } else { Err(PingError::Failed("refused".to_owned())) })
    }

    /// Advances time, and ends every ping with this result. Returns the number of pings.
    fn pings_end(&mut self, time: Duration, ended: &Result<(), PingError>) -> usize {
        let (end, mut pings) = (self.now + time, 0);
        while self.now < end {
            self.pass(SECOND);
            while let Ok(request) = self.pings.try_recv() {
                self.driver.apply(self.now, Mail::Pinged { service: request.service, ended: ended.clone() });
                pings += 1;
            }
        }
        pings
    }

    fn state(&mut self, client: &mut Client) -> State {
        self.service(client, S).state
    }
}

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn an_idle_dead_service_rejects_its_first_call() {
    let mut fixture = Fixture::with(CHECKED);
    let mut client = fixture.connect(None);
    assert_eq!(fixture.pinged(SECOND * 60, true), 6);
    assert_eq!(fixture.state(&mut client), State::Closed);
    let pings = fixture.pinged(SECOND * 25, false);
    assert_eq!(fixture.state(&mut client), State::Closed, "after {pings}");
    fixture.pinged(SECOND * 15, false);
    assert_eq!(fixture.state(&mut client), State::Open);
    let reason = fixture.service(&mut client, S).reason.unwrap();
    assert_eq!(
        (reason.code.as_str(), reason.text.as_str()),
        ("health_check", "3 failed health checks in a row from 1 host")
    );
    // It stays open however long it goes without calls.
    fixture.pinged(SECOND * 300, false);
    assert!(matches!(fixture.acquire(&mut client, S), Response::Rejected(_)));
    // The check may be wrong: real calls find out.
    fixture.pinged(SECOND * 31, false);
    let permit = fixture.granted(&mut client, S);
    assert_eq!(fixture.state(&mut client), State::HalfOpen);
    fixture.report(&mut client, permit, CallReport::of(Outcome::Failure));
    assert_eq!(fixture.state(&mut client), State::Open);
}

#[test]
fn a_good_ping_lets_real_calls_probe_at_once_and_closes_nothing() {
    let mut fixture = Fixture::with(CHECKED);
    let mut client = fixture.connect(None);
    fixture.pinged(SECOND * 10, true);
    for _ in 0..10 {
        let permit = fixture.granted(&mut client, S);
        fixture.report(&mut client, permit, CallReport::of(Outcome::Failure));
    }
    assert!(matches!(fixture.acquire(&mut client, S), Response::Rejected(_)));
    fixture.pinged(SECOND * 11, true);
    assert_ne!(fixture.state(&mut client), State::Closed);
    for _ in 0..3 {
        let permit = fixture.granted(&mut client, S);
        fixture.report(&mut client, permit, CallReport::success());
    }
    assert_eq!(fixture.state(&mut client), State::Closed, "twenty seconds before the time in Open is over");
}

#[test]
fn failed_checks_reject_nothing_while_real_calls_succeed() {
    let mut fixture = Fixture::with(CHECKED);
    let mut client = fixture.connect(None);
    for _ in 0..30 {
        let permit = fixture.granted(&mut client, S);
        fixture.report(&mut client, permit, CallReport::success());
        fixture.pinged(SECOND * 10, false);
    }
    assert_eq!(fixture.state(&mut client), State::Closed);
    // After the calls stop, the earlier successes still keep it closed.
    fixture.pinged(SECOND * 60, false);
    assert_eq!(fixture.state(&mut client), State::Closed);
}

#[test]
fn a_check_that_cannot_start_is_reported_and_retried_and_opens_nothing() {
    let mut fixture = Fixture::with(CHECKED);
    let mut client = fixture.connect(None);
    let reported =
        |fixture: &Fixture| (fixture.driver.engine.notices.list(), fixture.driver.health_checks.checks.marks().len());
    assert_eq!(fixture.pinged(SECOND * 22, false), 2);
    assert_eq!(fixture.pings_end(SECOND * 60, &Err(PingError::CannotStart("no curl".to_owned()))), 6);
    assert_eq!(fixture.state(&mut client), State::Closed);
    let (notices, marks) = reported(&fixture);
    assert_eq!((notices[0].code.as_str(), marks), ("health_check_cannot_start", 0));
    assert!(notices[0].text.contains("payments") && notices[0].text.ends_with("no curl"), "{notices:?}");

    // The two earlier failures are forgotten.
    assert_eq!(fixture.pinged(SECOND * 20, false), 2);
    assert_eq!((fixture.state(&mut client), reported(&fixture)), (State::Closed, (Vec::new(), 1)));
    fixture.pinged(SECOND * 10, false);
    assert_eq!(fixture.state(&mut client), State::Open);
}

/// Two peers ping; this host has no check of the service and has never called it.
#[test]
fn peer_health_checks_reach_a_host_without_the_check() {
    let mut fixture = Fixture::start("", GossipHealth::Running);
    let mut client = fixture.connect(None);
    let hosts = ["a", "b"].map(HostId::new);
    let member = |node: &HostId| MemberView {
        node: node.clone(),
        zone: None,
        address: ([127, 0, 0, 1], 1).into(),
        incarnation: 1,
        liveness: Liveness::Live,
        last_contact: Duration::ZERO,
        digests: 0,
        agent: Default::default(),
    };
    fixture.receive(GossipNews::Members(hosts.iter().map(member).collect()));
    let service = ServiceName::parse(S).unwrap();
    for host in &hosts {
        fixture.receive(GossipNews::Checks { host: host.clone(), marks: BTreeSet::from([Mark::of(&service)]) });
    }
    let tell = |fixture: &mut Fixture, host: &HostId, failed| {
        let pings = Some(Pings { failed, needed: 3, interval: SECOND, number: 1 });
        fixture.receive(GossipNews::Pings { host: host.clone(), service: service.clone(), pings });
    };
    tell(&mut fixture, &hosts[0], 3);
    assert_eq!(fixture.state(&mut client), State::Closed, "one host may be sick");
    tell(&mut fixture, &hosts[1], 1);
    assert_eq!(fixture.state(&mut client), State::Closed, "a ping may be lost");
    tell(&mut fixture, &hosts[1], 2);
    assert_eq!(fixture.state(&mut client), State::Open);
    assert!(matches!(fixture.acquire(&mut client, S), Response::Rejected(_)));
}
