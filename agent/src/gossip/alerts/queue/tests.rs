//! Order, priority and overflow of the queue.

use std::time::Duration;

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::digest::{FailureDigest, PeerReport};

fn waiting(name: &str, sequence: u64) -> QueuedAlert {
    let service = ServiceName::parse(name).unwrap();
    let digest = FailureDigest { sequence, ..FailureDigest::of(service, StateKind::Open) };
    let peer_report = PeerReport { host: HostId::new("h"), incarnation: 1, age: Duration::ZERO, digest };
    QueuedAlert { peer_report, since: MonoTime::START, from: None }
}

fn order(queue: &AlertQueue) -> Vec<(String, u64)> {
    let digest = |waiting: &QueuedAlert| waiting.peer_report.digest.clone();
    queue.iter().map(|(_, waiting)| (digest(waiting).service.to_string(), digest(waiting).sequence)).collect()
}

fn named(name: &str, sequence: u64) -> (String, u64) {
    (name.to_owned(), sequence)
}

#[test]
fn trip_updates_go_first_and_equal_kinds_in_order() {
    let mut queue = AlertQueue::default();
    queue.add(AlertKind::Lone, waiting("lone", 1));
    queue.add(AlertKind::Failing, waiting("failing", 2));
    queue.add(AlertKind::Failing, waiting("too", 3));
    queue.add(AlertKind::Trip, waiting("place", 4));
    assert_eq!(order(&queue), [named("place", 4), named("failing", 2), named("too", 3), named("lone", 1)]);
}

#[test]
fn a_replaced_alert_keeps_its_turn_and_the_higher_urgency() {
    let mut queue = AlertQueue::default();
    queue.add(AlertKind::Trip, waiting("a", 1));
    queue.add(AlertKind::Trip, waiting("b", 2));
    queue.add(AlertKind::Lone, waiting("a", 3));
    queue.add(AlertKind::Lone, waiting("c", 4));
    queue.add(AlertKind::Failing, waiting("c", 5));
    assert_eq!(order(&queue), [named("a", 3), named("b", 2), named("c", 5)]);
    let turns: Vec<_> = queue.iter().map(|(turn, _)| turn).collect();
    turns.into_iter().for_each(|turn| queue.remove(turn));
    assert!(queue.waiting.is_empty() && queue.turns.is_empty());
}

#[test]
fn a_full_queue_drops_the_oldest_of_the_least_urgent() {
    let mut queue = AlertQueue::default();
    queue.add(AlertKind::Lone, waiting("lone", 0));
    queue.add(AlertKind::Lone, waiting("lone-too", 0));
    for number in 2..QUEUE_MAX as u64 {
        assert_eq!(queue.add(AlertKind::Failing, waiting(&number.to_string(), number)), None);
    }
    for dropped in ["lone", "lone-too", "2", "3"] {
        assert!(order(&queue).iter().any(|(name, _)| name == dropped));
        assert_eq!(queue.add(AlertKind::Trip, waiting(&format!("for-{dropped}"), 1)), Some(Dropped));
        assert!(order(&queue).iter().all(|(name, _)| name != dropped));
        assert_eq!(order(&queue).len(), QUEUE_MAX);
    }
    assert_eq!(queue.turns.len(), QUEUE_MAX);
}
