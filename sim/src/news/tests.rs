//! Which trip is tracked, which hosts count as informed, and when a spread is reported.

use breaker_agent::core::breaker::notice::Transition;
use breaker_agent::core::digest::FailureDigest;
use breaker_agent::core::name::HostId;
use breaker_agent::core::reason::Reason;
use breaker_agent::core::time::MonoTime;

use super::*;

fn millis(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn service(name: &str) -> ServiceName {
    ServiceName::parse(name).unwrap()
}

/// A breaker of this host changes its state.
fn changes(news: &News, host: usize, at: u64, to: StateKind) {
    let change =
        Transition { at: MonoTime::START, from: StateKind::Closed, to, reason: Reason::ProbeFailed, retry_after: None };
    news.observe(host, millis(at), Observed::Service(&service("db"), &Notice::Changed(change)));
}

/// An agent takes in a digest.
fn hears(news: &News, host: usize, at: u64, from: usize, digest: FailureDigest) {
    let peer_report = PeerReport { host: HostId::new(&node_name(from)), incarnation: 1, age: Duration::ZERO, digest };
    news.observe(host, millis(at), Observed::Report(&peer_report));
}

fn open() -> FailureDigest {
    FailureDigest::of(service("db"), StateKind::Open)
}

#[test]
fn host_is_informed_by_the_first_tripped_hosts_digest() {
    let news = News::default();
    assert!(!news.is_out());
    hears(&news, 1, 5, 0, open());
    changes(&news, 0, 10, StateKind::Open);
    changes(&news, 2, 11, StateKind::Open);
    assert!(news.is_out());
    assert_eq!(news.spread(2), None, "what was heard before is not this news");
    hears(&news, 1, 13, 0, open());
    hears(&news, 1, 500, 0, open());
    assert_eq!(news.spread(2), None);
    hears(&news, 2, 18, 0, open());
    let Spread { known_ms, hosts } = news.spread(2).unwrap();
    assert_eq!((known_ms.p50, known_ms.p99, known_ms.max, hosts), (3, 8, 8, 2));
}

#[test]
fn other_states_hosts_and_services_are_other_news() {
    let news = News::default();
    changes(&news, 0, 1, StateKind::HalfOpen);
    assert!(!news.is_out());
    changes(&news, 0, 10, StateKind::Open);
    hears(&news, 1, 11, 2, open());
    hears(&news, 1, 12, 0, FailureDigest::of(service("db"), StateKind::Closed));
    hears(&news, 1, 13, 0, FailureDigest::of(service("web"), StateKind::Open));
    assert_eq!(news.spread(1), None);
    let mut tripped = FailureDigest::of(service("db"), StateKind::HalfOpen);
    tripped.flags.tripped = true;
    hears(&news, 1, 14, 0, tripped);
    assert_eq!(news.spread(1).unwrap().known_ms.max, 4);
}

#[test]
fn ninety_nine_of_a_hundred_are_enough_and_one_less_is_not() {
    let news = News::default();
    changes(&news, 0, 0, StateKind::Open);
    (1..=98).for_each(|host| hears(&news, host, 5, 0, open()));
    assert_eq!(news.spread(100), None);
    hears(&news, 99, 7, 0, open());
    assert_eq!(news.spread(100).unwrap().hosts, 99);
    assert_eq!(news.spread(0), None, "alone there is nobody to know");
}
