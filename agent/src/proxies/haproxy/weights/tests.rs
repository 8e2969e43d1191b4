//! A service whose calls are rejected gets no weight, and a recovering one never more than its share.

use super::*;
use crate::core::proxy::ProxyRejection;

/// HAProxy, asking every two seconds.
struct Asking {
    weights: Weights,
    now: Instant,
}

impl Asking {
    fn new() -> Self {
        Self { weights: Weights::default(), now: Instant::now() }
    }

    fn sent(&mut self, guidance: &Guidance) -> u32 {
        self.now += Duration::from_secs(2);
        self.weights.next(self.now, "payments", Some(guidance))
    }
}

fn goes(state: StateKind, percent: u32) -> Guidance {
    Guidance {
        state,
        own_state: state,
        share: Rate::percent(percent),
        weight: Rate::ALL,
        spread: Rate::percent(0),
        enforced: Rate::ALL,
        is_limited: false,
        rejection: None,
    }
}

fn rejected(state: StateKind, percent: u32) -> Guidance {
    let rejection = Some(ProxyRejection { reason: "because".to_owned(), retry_after: None });
    Guidance { rejection, ..goes(state, percent) }
}

#[test]
fn a_service_that_rejects_calls_has_no_weight() {
    let mut haproxy = Asking::new();
    assert_eq!(haproxy.sent(&rejected(StateKind::Open, 0)), 0);
    assert_eq!(haproxy.sent(&rejected(StateKind::ForcedOpen, 0)), 0);
    assert_eq!(haproxy.sent(&rejected(StateKind::HalfOpen, 100)), 0, "it is another host's turn");
    for state in [StateKind::Closed, StateKind::Disabled, StateKind::MetricsOnly] {
        assert_eq!(haproxy.sent(&goes(state, 100)), 100, "{state:?}");
    }
}

#[test]
fn a_weight_lasts_for_two_checks_and_never_passes_the_share() {
    let mut haproxy = Asking::new();
    let probed = goes(StateKind::HalfOpen, 100);
    assert_eq!([(); 3].map(|()| haproxy.sent(&probed)), [10, 10, 20]);
    assert_eq!(haproxy.sent(&rejected(StateKind::Ramping, 15)), 15, "a ramp that falls is followed at once");
    assert_eq!([(); 3].map(|()| haproxy.sent(&rejected(StateKind::Ramping, 60))), [15, 30, 30]);
    // Over already: the rest goes in the same steps.
    let closed = goes(StateKind::Closed, 100);
    assert_eq!([(); 5].map(|()| haproxy.sent(&closed)), [60, 60, 100, 100, 100]);
}

#[test]
fn each_way_back_begins_small() {
    let mut haproxy = Asking::new();
    let probed = goes(StateKind::HalfOpen, 100);
    assert_eq!([(); 3].map(|()| haproxy.sent(&probed)), [10, 10, 20]);
    assert_eq!(haproxy.sent(&rejected(StateKind::Open, 0)), 0);
    assert_eq!(haproxy.sent(&goes(StateKind::Open, 100)), 10, "the wait is over");
    haproxy.now += Duration::from_secs(60);
    assert_eq!(haproxy.sent(&probed), 10, "HAProxy has not asked for long, and may have been restarted");
}

#[test]
fn rejections_that_are_not_enforced_take_no_weight() {
    let mut haproxy = Asking::new();
    for (enforced, sent) in [(0, [100, 100, 100, 100]), (10, [90, 91, 91, 92])] {
        let partly = |guidance| Guidance { enforced: Rate::percent(enforced), ..guidance };
        let open = partly(goes(StateKind::Open, 100 - enforced));
        let mut guided = vec![open];
        guided.extend([(); 3].map(|()| partly(goes(StateKind::HalfOpen, 100))));
        assert_eq!(guided.iter().map(|guidance| haproxy.sent(guidance)).collect::<Vec<_>>(), sent, "{enforced} %");
    }
    let open = Guidance { enforced: Rate::percent(10), ..rejected(StateKind::Open, 90) };
    assert_eq!(haproxy.sent(&open), 90);
}

#[test]
fn a_service_has_no_more_weight_than_its_best_instance() {
    let (mut weights, mut now) = (Weights::default(), Instant::now());
    let closed = goes(StateKind::Closed, 100);
    let mut sent = |web1: &Guidance, web2: Option<&Guidance>| {
        now += Duration::from_secs(4);
        let instances = [("payments/web1", Some(web1)), ("payments/web2", web2)];
        let instances = instances.map(|(name, guidance)| weights.next(now, name, guidance));
        weights.next(now, "payments-eu/web1", Some(&closed));
        (instances, weights.next(now, "payments", Some(&closed)))
    };
    let (open, probed) = (rejected(StateKind::Open, 0), goes(StateKind::HalfOpen, 100));
    assert_eq!(sent(&open, Some(&closed)), ([0, 100], 100), "the other takes all calls");
    assert_eq!(sent(&open, None), ([0, 100], 100), "also one that nobody has called yet");
    assert_eq!(sent(&open, Some(&open)), ([0, 0], 10), "held down before the first is back");
    assert_eq!(sent(&probed, Some(&open)), ([10, 0], 10));
    assert_eq!(sent(&probed, Some(&probed)), ([20, 10], 20));
    assert_eq!(sent(&closed, Some(&closed)), ([40, 20], 40));
}

#[test]
fn a_service_that_an_operator_closes_is_back_at_once() {
    let (mut weights, now) = (Weights::default(), Instant::now());
    let (forced, closed) = (rejected(StateKind::ForcedOpen, 0), goes(StateKind::Closed, 100));
    assert_eq!(["payments/web1", "payments"].map(|name| weights.next(now, name, Some(&forced))), [0, 0]);
    assert_eq!(["payments", "payments/web1"].map(|name| weights.next(now, name, Some(&closed))), [100, 100]);
}

#[test]
fn remembered_weights_are_limited_and_expire() {
    let (mut weights, now) = (Weights::default(), Instant::now());
    for number in 0..SERVICES_MAX + 5 {
        assert_eq!(weights.next(now, &number.to_string(), Some(&goes(StateKind::HalfOpen, 100))), 10);
    }
    assert_eq!(weights.sent.len(), SERVICES_MAX);
    weights.next(now + FORGOTTEN_AFTER, "payments", None);
    assert_eq!(weights.sent.len(), 1, "what nobody asks for any more makes room");
}

#[test]
fn a_limit_without_a_trip_is_followed_without_steps() {
    let mut haproxy = Asking::new();
    for (state, share) in [(StateKind::Ramping, 80), (StateKind::Closed, 0), (StateKind::Closed, 2)] {
        assert_eq!(haproxy.sent(&Guidance { is_limited: true, ..goes(state, share) }), share);
        assert_eq!(haproxy.sent(&goes(StateKind::Closed, 100)), 100);
    }
}
