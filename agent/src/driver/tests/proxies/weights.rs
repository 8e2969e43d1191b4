//! HAProxy and Envoy give evidence on instances, and follow their weights.

use super::*;
use crate::core::proxy::Timing;

const ENVOY: ProxyId = ProxyId { kind: ProxyKind::Envoy, ..HAPROXY };
const EJECTS_SLOW: &str = "eject_slow_instances: on";

/// A proxy before `N` instances, which have numbers as names.
struct Balancer<const N: usize> {
    fixture: Fixture,
    proxy: ProxyId,
}

fn attempts(instance: usize, outcome: Outcome, ms: u64, calls: u32) -> ProxiedCalls {
    let call = CallReport::of(outcome).took(Duration::from_millis(ms));
    ProxiedCalls { call, calls, ..call_to(&format!("{S}/{instance}"), outcome) }
}

impl<const N: usize> Balancer<N> {
    fn healthy(proxy: ProxyId, policy: &str) -> Self {
        let mut balancer = Self { fixture: Fixture::with(&format!("circuit_breaker: {{{policy}}}")), proxy };
        for _ in 0..5 {
            assert_eq!(balancer.after_answers([5; N]), [100; N]);
        }
        balancer
    }

    /// Returns the weights in percent, a second after a report.
    fn after(&mut self, mail: ProxyMail) -> [u32; N] {
        self.fixture.mail_from(self.proxy, mail);
        self.fixture.pass(SECOND);
        std::array::from_fn(|instance| {
            let (answer, mut guidance) = oneshot::channel();
            let service = ServiceName::parse(&format!("{S}/{instance}")).unwrap();
            self.fixture.mail_from(self.proxy, ProxyMail::Guide { service, answer });
            guidance.try_recv().unwrap().unwrap().weight.ppm() / 10_000
        })
    }

    /// Each instance answers ten calls in so many milliseconds, or gets none for 0.
    fn after_answers(&mut self, ms: [u64; N]) -> [u32; N] {
        let called = ms.into_iter().enumerate().filter(|(_, ms)| *ms > 0);
        self.after(ProxyMail::Calls(
            called.map(|(instance, ms)| attempts(instance, Outcome::Success, ms, 10)).collect(),
        ))
    }

    /// Reports a second of HAProxy's counters: the first instance fails, and the others have this mean and backlog.
    fn after_means(&mut self, mean_ms: u64, backlog_ms: u64) -> [u32; N] {
        let [mean, backlog] = [mean_ms, backlog_ms].map(|ms| Some(Duration::from_millis(ms)));
        let answers = (1..N).map(|instance| ProxiedCalls {
            calls: 14,
            timing: Timing { mean, backlog, was_delayed: false },
            ..call_to(&format!("{S}/{instance}"), Outcome::Success)
        });
        self.after(ProxyMail::Calls([attempts(0, Outcome::Failure, 1, 12)].into_iter().chain(answers).collect()))
    }

    fn operate(&mut self, name: &str, action: WireAction) {
        let mut operator = self.fixture.connect(Some(OPERATOR));
        self.fixture.ask(&mut operator, operate(name, action));
    }
}

#[test]
fn an_instance_with_errors_loses_its_share_and_regains_it_without_calls() {
    for (proxy, least) in [(HAPROXY, 1), (ENVOY, 0), (NGINX, 100)] {
        let mut balancer = Balancer::healthy(proxy, "");
        assert_eq!(balancer.after(ProxyMail::Calls(vec![attempts(0, Outcome::Failure, 1, 8)])), [least, 100, 100]);
        let service = balancer.fixture.guide(S).unwrap();
        assert_eq!((service.share, service.weight, service.rejection), (Rate::ALL, Rate::ALL, None));
        assert!((0..31).any(|_| balancer.after_answers([0, 5, 5]) == [100; 3]), "{proxy:?}");
    }
}

#[test]
fn weights_stay_equal_in_shadow_mode_when_turned_off_and_under_disable() {
    for proxy in [HAPROXY, ENVOY] {
        for (policy, disabled) in
            [("enforce: 0%", None), ("instance_weights: off", None), ("", Some(S)), ("", Some("payments/0"))]
        {
            let mut balancer = Balancer::healthy(proxy, &format!("{EJECTS_SLOW}, {policy}"));
            if let Some(name) = disabled {
                balancer.operate(name, WireAction::Disable);
            }
            assert_eq!(balancer.after_answers([325, 5, 5]), [100; 3], "{policy} {disabled:?}");
        }
    }
}

#[test]
fn only_a_mean_that_stays_slow_lowers_a_weight() {
    let mut balancer = Balancer::<3>::healthy(HAPROXY, "");
    let timing = Timing { mean: Some(Duration::from_millis(325)), ..Timing::default() };
    let slow = ProxiedCalls { calls: 50, timing, ..call_to("payments/0", Outcome::Success) };
    let weights = [(); 7].map(|()| balancer.after(ProxyMail::Calls(vec![slow.clone()]))[0]);
    assert_eq!((weights[0], weights[6]), (100, 1), "{weights:?}");
}

#[test]
fn a_call_that_hangs_counts_once_and_before_it_ends() {
    for outcome in [Outcome::Success, Outcome::Timeout, Outcome::Abandoned] {
        let mut balancer = Balancer::<3>::healthy(HAPROXY, "");
        let waiting = balancer.after(ProxyMail::Delayed([(ServiceName::parse("payments/0").unwrap(), 3)].into()))[0];
        let ended = ProxiedCalls {
            timing: Timing { was_delayed: true, ..Timing::default() },
            ..attempts(0, outcome, 2_000, 3)
        };
        assert!((2..50).contains(&waiting), "{waiting}");
        assert!(balancer.after(ProxyMail::Calls(vec![ended]))[0] >= waiting, "{outcome:?}");
    }
}

#[test]
fn haproxys_last_instance_in_service_has_the_full_weight() {
    let mut balancer = Balancer::healthy(HAPROXY, "");
    assert_eq!(balancer.after_answers([5, 325]), [100, 1]);
    balancer.operate("payments/0", WireAction::ForceOpen);
    assert_eq!(balancer.after_answers([0, 325])[1], 100);
}

#[test]
fn leastconn_drains_one_of_two_only_for_failures_and_never_the_last() {
    let of_two = || {
        let mut balancer = Balancer::<2>::healthy(HAPROXY, "");
        balancer.after(ProxyMail::Drainable(
            ["payments/0", "payments/1"].map(|name| ServiceName::parse(name).unwrap()).into(),
        ));
        balancer
    };
    assert_eq!(of_two().after_answers([325, 5]), [1, 100]);
    let mut balancer = of_two();
    assert_eq!(balancer.after(ProxyMail::Calls(vec![attempts(0, Outcome::Failure, 1, 8)])), [0, 100]);
    balancer.operate("payments/1", WireAction::ForceOpen);
    balancer.after_answers([0, 0]);
    assert_eq!(balancer.after_answers([0, 0])[0], 100);
}

#[test]
fn envoy_keeps_a_slow_instance_that_fails_no_more_than_its_siblings() {
    for failing_one_in in [u32::MAX, 20, 8] {
        let (mut balancer, mut number) = (Balancer::<3>::healthy(ENVOY, ""), 0);
        for second in 0..90 {
            let calls = (0..30).map(|call| {
                number += u32::from(call % 3 == 0);
                let outcome = if number.is_multiple_of(failing_one_in) { Outcome::Failure } else { Outcome::Success };
                attempts(call % 3, outcome, if call % 3 == 0 { 325 } else { 5 }, 1)
            });
            assert_eq!(balancer.after(ProxyMail::Calls(calls.collect())), [100; 3], "{failing_one_in}: {second} s");
        }
    }
}

#[test]
fn envoy_ejects_a_failing_instance_whose_breaker_has_tripped_first() {
    let mut balancer = Balancer::<3>::healthy(ENVOY, "");
    let mut is_in_service = true;
    let seconds_in_service = (0..60).filter(|_| {
        let failed = is_in_service.then(|| attempts(0, Outcome::Failure, 1, 30));
        let calls = [1, 2].map(|instance| attempts(instance, Outcome::Success, 5, 30)).into_iter().chain(failed);
        is_in_service = balancer.after(ProxyMail::Calls(calls.collect()))[0] > 0
            && balancer.fixture.guide("payments/0").unwrap().own_state != StateKind::Open;
        is_in_service
    });
    assert!((1..=6).contains(&seconds_in_service.count()));
}

#[test]
fn envoy_ejects_a_silent_instance_until_it_answers() {
    let mut balancer = Balancer::<3>::healthy(ENVOY, "");
    balancer.after(ProxyMail::Delayed([(ServiceName::parse("payments/0").unwrap(), 10)].into()));
    assert_eq!([(); 3].map(|()| balancer.after_answers([0, 5, 5]))[2], [0, 100, 100]);
    assert_eq!(balancer.after_answers([5_000, 5, 5]), [100; 3]);
}

#[test]
fn envoy_ejects_an_instance_whose_overdue_calls_time_out_beside_answers() {
    for (outcome, weight) in [(Outcome::Timeout, 0), (Outcome::Success, 100)] {
        let mut balancer = Balancer::<3>::healthy(ENVOY, "");
        balancer.after(ProxyMail::Delayed([(ServiceName::parse("payments/0").unwrap(), 9)].into()));
        assert_eq!(balancer.after_answers([5; 3]), [100; 3]);
        let ended = ProxiedCalls {
            timing: Timing { was_delayed: true, ..Timing::default() },
            ..attempts(0, outcome, 3_000, 9)
        };
        assert_eq!(balancer.after(ProxyMail::Calls(vec![ended]))[0], weight, "{outcome:?}");
    }
}

#[test]
fn envoy_keeps_over_half_of_the_instances_in_service() {
    assert_eq!(Balancer::healthy(ENVOY, EJECTS_SLOW).after_answers([5, 325]), [100; 2]);
    // Two slow instances of four excuse each other at first.
    let mut half_slow = Balancer::healthy(ENVOY, EJECTS_SLOW);
    assert_eq!([(); 20].map(|()| half_slow.after_answers([5, 5, 325, 325]))[19], [100, 100, 0, 100]);
    let mut balancer = Balancer::healthy(ENVOY, EJECTS_SLOW);
    assert_eq!(balancer.after_answers([5, 5, 5, 325]), [100, 100, 100, 0]);
    balancer.operate("payments/0", WireAction::ForceOpen);
    assert_eq!(balancer.after_answers([0, 5, 5, 0])[3], 100);
}

#[test]
fn an_ejection_ends_even_if_the_evidence_is_renewed() {
    let mut balancer = Balancer::healthy(ENVOY, EJECTS_SLOW);
    let in_service: Vec<_> = (0..40).filter(|_| balancer.after_answers([325, 5, 5])[0] > 0).collect();
    assert_eq!(in_service, [30]);
}

#[test]
fn an_instance_returns_if_its_siblings_cannot_carry_the_load() {
    for proxy in [HAPROXY, ENVOY] {
        let mut balancer = Balancer::healthy(proxy, "");
        assert!(balancer.after(ProxyMail::Calls(vec![attempts(0, Outcome::Failure, 1, 8)]))[0] <= 1);
        assert!((1..=6).any(|second| balancer.after_answers([0, 200 * second, 200 * second]) == [100; 3]), "{proxy:?}");
    }
}

#[test]
fn a_dead_instance_stays_out_if_its_siblings_only_become_slower() {
    for proxy in [HAPROXY, ENVOY] {
        let mut balancer = Balancer::healthy(proxy, "");
        balancer.after(ProxyMail::Calls(vec![attempts(0, Outcome::Failure, 1, 8)]));
        assert!((0..8).all(|_| balancer.after_answers([0, 200, 200])[0] < 5), "{proxy:?}");
    }
}

#[test]
fn an_open_instance_gets_some_spread_unless_recovery_timeout_is_set() {
    for (policy, growth_ms, spread) in [("", 200_u64, 100), ("", 0, 0), ("recovery_timeout: 30s", 200, 0)] {
        let mut balancer = Balancer::<3>::healthy(HAPROXY, &format!("degraded_mode: off, {policy}"));
        let mut guidance = |second: u64| {
            balancer.after(ProxyMail::Calls(vec![attempts(0, Outcome::Failure, 1, 12)]));
            balancer.after_answers([0, 200 + growth_ms * second, 200 + growth_ms * second]);
            balancer.fixture.guide("payments/0").unwrap()
        };
        let [.., last] = [0, 1, 2, 3, 4, 5].map(&mut guidance);
        assert_ne!(last.own_state, StateKind::Closed);
        assert_eq!(last.spread, Rate::percent(spread), "{policy} {growth_ms}");
    }
}

#[test]
fn haproxys_means_show_a_queue_within_three_seconds_but_not_a_slowdown() {
    let queue = [(300, 600), (600, 1_000), (900, 1_400)];
    let step = [(400, 2_000), (900, 1_400), (950, 1_400)];
    let uneven_step = [(300, 600), (600, 1_000), (900, 800)];
    for (seconds, spread) in [(queue, 100), (step, 0), (uneven_step, 0)] {
        let mut balancer = Balancer::<2>::healthy(HAPROXY, "degraded_mode: off");
        for (mean_ms, backlog_ms) in [(5, 5)].into_iter().chain(seconds) {
            balancer.after_means(mean_ms, backlog_ms);
        }
        assert_eq!(balancer.fixture.guide("payments/0").unwrap().spread, Rate::percent(spread), "{seconds:?}");
    }
}

#[test]
fn a_queue_that_has_reached_the_timeout_drains_until_it_is_answered() {
    let mut balancer = Balancer::<2>::healthy(HAPROXY, "");
    for ms in [5, 900, 950] {
        assert_eq!(balancer.after_means(ms, ms), [1, 100]);
    }
    for _ in 0..4 {
        assert_eq!(balancer.after(ProxyMail::Calls(vec![attempts(1, Outcome::Timeout, 1_000, 24)])), [100, 30]);
        assert_eq!(balancer.fixture.guide("payments/0").unwrap().spread, Rate::ALL);
    }
    assert!(balancer.fixture.guide(S).unwrap().is_limited, "a trip would be followed by small steps");
    assert_eq!(balancer.after_means(800, 300), [100; 2]);
}

#[test]
fn an_instance_that_dies_in_a_slowdown_is_not_taken_for_a_full_one() {
    let mut balancer = Balancer::<4>::healthy(HAPROXY, "");
    balancer.after_means(5, 5);
    balancer.after_means(900, 900);
    for _ in 0..4 {
        let calls = [(2, Outcome::Success), (3, Outcome::Success), (0, Outcome::Failure), (1, Outcome::Failure)];
        let calls = calls.map(|(instance, outcome)| attempts(instance, outcome, 900, 24));
        assert_eq!(balancer.after(ProxyMail::Calls(calls.into())), [1, 1, 100, 100]);
    }
}
