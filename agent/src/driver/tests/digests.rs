//! This host's failure digests are published when they change, and gossip is not woken otherwise.

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::digest::{FailureDigest, HostStatus, Participation, Phase};
use crate::core::name::ServiceName;
use crate::core::recovery::probes::Probes;
use crate::driver::engine::PUBLISH_PAUSE;
use crate::driver::publish::is_equivalent;

/// What was published since the last look, if anything was.
fn news(fixture: &mut Fixture) -> Option<Published> {
    fixture.published.has_changed().unwrap().then(|| fixture.published.borrow_and_update().clone())
}

fn digest(service: &str, total: u64) -> FailureDigest {
    let service = ServiceName::parse(service).unwrap();
    FailureDigest { age: SECOND, total, failed: total, ..FailureDigest::of(service, StateKind::Open) }
}

#[test]
fn an_agent_says_nothing_of_services_that_are_well() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.pass(PUBLISH_EVERY);
    assert!(news(&mut fixture).expect("it says how it is set").digests.is_empty());
    for _ in 0..100 {
        let permit = fixture.granted(&mut client, S);
        fixture.report(&mut client, permit, CallReport::success());
        fixture.pass(SECOND / 10);
    }
    assert!(fixture.published.borrow().digests.is_empty());
}

#[test]
fn a_trip_is_published_at_once() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.pass(SECOND / 2);
    fixture.trip(&mut client, S);
    let published = news(&mut fixture).expect("it was published with the mail that brought it");
    let digest = published.digests.values().next().unwrap();
    assert_eq!((digest.service.as_str(), digest.state), (S, StateKind::Open));
    assert_eq!((digest.total, digest.failed, digest.age), (10, 10, Duration::ZERO));
}

/// Counts are published for just over a minute. After that only the age changes.
#[test]
fn at_rest_digests_grow_older_and_wake_nobody() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.pass(SECOND);
    fixture.trip(&mut client, S);
    let tripped = fixture.now;
    fixture.pass(SECOND * 90);
    fixture.published.borrow_and_update();
    fixture.pass(SECOND * 60);
    assert_eq!(news(&mut fixture), None);
    let age = fixture.published.borrow().digests.values().next().unwrap().age;
    assert!(
        age > fixture.now.since(tripped) - SECOND - PUBLISH_PAUSE,
        "who looks all the same sees the present: {age:?}"
    );
}

#[test]
fn new_counts_are_published_within_a_second() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    for failures in 1..4 {
        let permit = fixture.granted(&mut client, S);
        fixture.report(&mut client, permit, CallReport::failure("connect"));
        assert_eq!(news(&mut fixture), None);
        fixture.pass(PUBLISH_EVERY);
        let published = news(&mut fixture).expect("a count has changed");
        assert_eq!(published.digests.values().next().unwrap().failed, failures);
    }
    fixture.pass(SECOND * 90);
    let published = news(&mut fixture).expect("that it is well again is news too");
    assert!(published.digests.is_empty());
}

/// A hundred calls a second, promised; then all fail, and under a quarter of a second's are good after 0.8 s.
#[test]
fn a_withdrawn_call_rate_is_published_at_once() {
    let tripless = "defaults: {circuit_breaker: {failure_threshold: 1000}}";
    let mut fixture = Fixture::start(tripless, GossipHealth::Running);
    let mut client = fixture.connect(None);
    let call = |fixture: &mut Fixture, client: &mut Client, call| {
        fixture.pass(Duration::from_millis(10));
        let permit = fixture.granted(client, S);
        fixture.report(client, permit, call);
    };
    let rates = |fixture: &Fixture| fixture.published.borrow().host.rates.len();
    (0..470).for_each(|_| call(&mut fixture, &mut client, CallReport::success()));
    let failing_since = fixture.now;
    while fixture.driver.engine.registry.cluster().status().rates.len() == 1 {
        call(&mut fixture, &mut client, CallReport::failure("http_503"));
        assert!(fixture.now.since(failing_since) < SECOND);
    }
    let withdrawn = fixture.now;
    assert!(fixture.driver.engine.published_at > failing_since, "it was promised once more meanwhile");
    fixture.pass(PUBLISH_PAUSE);
    assert_eq!(rates(&fixture), 0);
    assert!(withdrawn.since(failing_since) > SECOND / 2 && fixture.now < failing_since + SECOND * 5 / 4);
}

#[test]
fn reentering_the_same_state_is_news() {
    let before = Published::from_iter([digest(S, 5)]);
    let with_age = |age| before.digests.values().map(move |digest| FailureDigest { age, ..digest.clone() });
    assert!(is_equivalent(&before, &with_age(SECOND * 2).collect()));
    assert!(!is_equivalent(&before, &with_age(SECOND / 2).collect()));
    assert!(!is_equivalent(&before, &Published::default()));
}

#[test]
fn a_digest_that_only_aged_or_was_renumbered_is_no_news() {
    let participation = |number, age| Participation { number, phase: Phase::Open, age, probes: Probes::default() };
    let of =
        |participation, sequence| Published::from_iter([FailureDigest { participation, sequence, ..digest(S, 5) }]);
    let before = of(Some(participation(3, SECOND)), 1);
    assert!(is_equivalent(&before, &of(Some(participation(3, SECOND * 2)), 2)));
    for other in [Some(participation(4, SECOND * 2)), Some(participation(3, SECOND / 2)), None] {
        assert!(!is_equivalent(&before, &of(other, 2)), "{other:?}");
    }
    assert!(!is_equivalent(&of(None, 1), &before));
    let probed = Participation { probes: Probes { claimed: 1, ..Probes::default() }, ..participation(3, SECOND) };
    assert!(!is_equivalent(&before, &of(Some(probed), 2)));
    let of_host = Published { host: HostStatus { outlier: true, ..HostStatus::default() }, ..before.clone() };
    assert!(!is_equivalent(&before, &of_host));
}

/// Making the digests of thousands of services for each of thousands of trips would be all an agent does.
#[test]
fn many_trips_in_a_moment_are_published_together() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.pass(SECOND * 3 / 2);
    let mut published = 0;
    for number in 0..500 {
        fixture.trip(&mut client, &format!("s{number}"));
        published += usize::from(news(&mut fixture).is_some());
        fixture.pass(Duration::from_micros(50));
    }
    assert_eq!(published, 1);
    fixture.pass(PUBLISH_PAUSE);
    assert_eq!(news(&mut fixture).unwrap().digests.len(), 500, "and none of them waits longer than the pause");
}
