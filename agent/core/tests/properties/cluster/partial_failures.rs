//! Failures do not shut a service that keeps serving other calls, and a dead or overloaded one is still protected.

use std::time::Duration;

use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::{Policy, Rate};

use super::load::{Arrival, Counts, Load, failure, lasting, success};
use crate::support::{Fixture, S};

/// Only the first route works.
fn broken_routes(kind: &str) -> impl Fn(Arrival) -> Call {
    move |call| if call.route == 0 { success() } else { failure(kind) }
}

fn lost_percent(counts: Counts) -> f64 {
    100.0 * counts.rejected as f64 / (counts.served + counts.rejected) as f64
}

#[test]
#[ignore = "needs an optimized build"]
fn two_successes_a_second_keep_their_traffic_beside_any_number_of_errors() {
    for (kind, hosts, failing) in [
        ("http_500", 1, 150.0),
        ("http_500", 5, 18.0),
        ("connect", 3, 18.0),
        ("http_429", 1, 18.0),
        ("http_503", 2, 18.0),
    ] {
        let counts = Load::steady(hosts, &[(S, 2.0), (S, failing)], 1).run(40, broken_routes(kind));
        assert_eq!(counts[0].rejected, 0, "{kind} on {hosts} hosts");
    }
}

#[test]
fn retries_are_forbidden_until_the_errors_end() {
    let mut load = Load::steady(3, &[(S, 3.0), (S, 12.0)], 1);
    load.run(3, broken_routes("http_500"));
    assert_eq!(load.run(10, broken_routes("http_500"))[1].retriable, 0);
    load.run(3, |_| success());
    let after = load.run(5, |_| success())[1];
    assert_eq!((after.retriable, after.rejected), (after.served, 0));
}

#[test]
fn a_host_with_successes_does_not_follow_peers_that_have_none() {
    let mut load = Load::steady(3, &[(S, 2.0), (S, 18.0)], 1);
    load.run(20, |call| if (call.host, call.route) == (0, 0) { success() } else { failure("http_500") });
    assert_eq!([0, 1, 2].map(|host| load.world.hosts[host].changes().is_empty()), [true, false, false]);
}

#[test]
fn a_route_that_a_restart_breaks_does_not_keep_the_service_shut() {
    for hosts in [1, 3] {
        let mut load = Load::steady(hosts, &[(S, 2.0), (S, 18.0)], 1);
        load.run(3, |_| failure("connection_refused"));
        load.run(6, broken_routes("http_500"));
        assert_eq!(load.run(15, broken_routes("http_500"))[0].rejected, 0, "{hosts} hosts");
    }
}

crate::needs_rule!(partial_probes, a_route_that_a_restart_breaks_does_not_keep_the_service_shut);

#[test]
fn a_timeout_in_a_recovery_is_tolerated_only_if_a_call_succeeded_while_it_waited() {
    for (since_success_ms, is_tolerated) in [(400, true), (600, false)] {
        let mut load = Load::steady(1, &[(S, 40.0)], 1);
        load.run(20, |_| failure("connection_refused"));
        load.run(2, |_| success());
        let host = &mut load.world.hosts[0];
        assert!((0..20).any(|_| host.call_of(S, &success())));
        host.wait_ms(since_success_ms);
        assert!((0..20).any(|_| host.call_of(S, &failure("timeout"))));
        let breaker = &host.registry.services().view(S).unwrap().breaker;
        assert_eq!((host.state(S), breaker.tolerates_failures(host.now)), (StateKind::Ramping, is_tolerated));
    }
}

#[test]
fn a_slow_route_keeps_the_other_routes_traffic_after_an_outage() {
    for (hosts, seed) in [1, 3].into_iter().flat_map(|hosts| (1..=3).map(move |seed| (hosts, seed))) {
        let mut load = Load::steady(hosts, &[(S, 4.0), (S, 6.0)], seed);
        load.run(3, |_| failure("connection_refused"));
        let good = load.run(40, |call| if call.route == 0 { success() } else { lasting(1_000, failure("timeout")) })[0];
        assert!((1..20_000).contains(&good.last_rejection_ms), "{hosts} hosts, seed {seed}: {good:?}");
    }
}

#[test]
fn a_dead_service_trips_within_the_stated_time() {
    for (kind, hosts, within_ms) in [
        ("http_500", 1, 5_500),
        ("http_429", 1, 5_500),
        ("http_503", 4, 1_500),
        ("http_503", 16, 500),
        ("connection_refused", 1, 500),
        ("timeout", 1, 5_500),
        ("timeout", 4, 2_000),
    ] {
        let counts = Load::steady(hosts, &[(S, 40.0)], 1).run(6, |_| failure(kind))[0];
        assert!(counts.first_rejection_ms.is_some_and(|ms| ms <= within_ms), "{kind} on {hosts} hosts: {counts:?}");
    }
}

#[test]
fn a_handful_of_successes_does_not_defer_a_trip() {
    for (successes, trips) in [(0, true), (5, true), (19, true), (20, false)] {
        let mut fixture = Fixture::new(Policy::default());
        fixture.calls(S, Outcome::Success, successes).calls(S, Outcome::Failure, 10);
        assert_eq!(!fixture.would_allow(S), trips, "{successes}");
    }
}

fn restarted(fixture: &Fixture) -> Fixture {
    let services = fixture.registry.services();
    let saved = services.snapshot(fixture.now, &services.view(S).unwrap().name).unwrap();
    let mut fixture = Fixture::new(Policy::default());
    fixture.context(|registry, context| registry.restore(context, saved, Duration::ZERO));
    fixture
}

#[test]
fn a_job_that_meets_bad_records_keeps_its_good_ones_even_after_a_restart() {
    for restarts in [false, true] {
        let mut fixture = Fixture::new(Policy::default());
        fixture.calls(S, Outcome::Success, 100);
        if restarts {
            fixture = restarted(&fixture);
        }
        let outcomes = [Outcome::Failure; 12].into_iter().chain([Outcome::Success; 100]);
        assert!(outcomes.into_iter().all(|outcome| fixture.wait_ms(5).call(S, outcome)), "{restarts}");
    }
}

#[test]
fn timeouts_without_durations_after_a_restart_are_no_sign_of_an_overload() {
    let mut fixture = Fixture::new(Policy::default());
    fixture.calls(S, Outcome::Success, 25);
    let mut fixture = restarted(&fixture);
    for _ in 0..10 {
        assert!(fixture.wait_ms(100).call_of(S, &success()));
        assert!((0..4).all(|_| fixture.wait_ms(100).call_of(S, &Call::of(Outcome::Timeout))));
    }
}

fn asking_for_a_pause() -> Call {
    Call { retry_after: Some(Duration::from_secs(30)), ..failure("http_429") }
}

#[test]
#[ignore = "needs an optimized build"]
fn one_tenants_quota_and_one_slow_route_cost_the_others_little() {
    // Without a known pool, the agent would limit more slow calls than these.
    let slow = [(1, 4.0, 6.0), (1, 1.5, 4.5), (3, 4.0, 6.0)];
    let cases = [
        (asking_for_a_pause(), 5.0, [(1, 2.0, 8.0), (3, 2.0, 8.0), (1, 20.0, 80.0)]),
        (lasting(1_000, failure("timeout")), 2.0, slow),
        (lasting(400, failure("http_500")), 2.0, slow),
    ];
    for (bad, most_percent, loads) in cases {
        for (hosts, good_rate, bad_rate) in loads {
            for seed in 1..=5 {
                // A service that has never succeeded trips, so the third call of each host is a good one.
                let mut load = Load::new(hosts, &Policy::default(), &[(S, good_rate), (S, bad_rate)], seed);
                let mut calls = vec![0; hosts];
                let counts = load.run(60, |call| {
                    calls[call.host] += 1;
                    if call.route == 0 || calls[call.host] == 3 { success() } else { bad.clone() }
                })[0];
                assert!(lost_percent(counts) <= most_percent, "{bad:?}, {hosts}, {bad_rate}, {seed}: {counts:?}");
            }
        }
    }
}

#[test]
fn a_pause_that_all_calls_ask_for_is_followed_although_earlier_calls_still_succeed() {
    let mut load = Load::new(1, &Policy::default(), &[(S, 40.0)], 1);
    load.run(10, |_| lasting(2_000, success()));
    assert!(load.run(8, |_| asking_for_a_pause())[0].rejected > 0);
    assert_eq!(load.run(20, |_| asking_for_a_pause())[0].failed, 0);
}

#[test]
fn written_conditions_trip_although_other_calls_succeed() {
    let changes: [fn(&mut Policy); 5] = [
        |policy| policy.degraded_mode = false,
        |policy| policy.conditions.failure_threshold = Some(5),
        |policy| policy.conditions.error_rate = Some(Rate::percent(20)),
        |policy| policy.conditions.failure_count = Some(100),
        |policy| {
            policy.conditions.failure_count = Some(300);
            policy.conditions.sustained = Some(Duration::from_secs(1));
        },
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let mut policy = Policy::default();
        change(&mut policy);
        let mut load = Load::new(1, &policy, &[(S, 5.0), (S, 45.0)], 1);
        load.run(10, |_| success());
        assert!(load.run(10, broken_routes("http_500"))[1].rejected > 0, "case {case}");
    }
}

#[test]
fn busy_failing_children_do_not_reject_their_sibling_or_forbid_its_retries() {
    let routes = [("api/stock", 1.0), ("api/quote", 30.0), ("api/order", 30.0)];
    for kind in ["http_500", "connection_refused", "timeout"] {
        for (hosts, children) in [(1, 2), (1, 3), (3, 3)] {
            let counts = Load::steady(hosts, &routes[..children], 1).run(12, broken_routes(kind));
            assert!(counts[1].rejected > 0, "{kind}");
            assert_eq!((counts[0].rejected, counts[0].retriable), (0, counts[0].served), "{kind}, {hosts}, {children}");
        }
    }
}

#[test]
fn only_a_proxys_instance_is_shut_for_failing_more_than_its_siblings() {
    for (is_balanced, first_failing, is_shut) in [(false, 3, false), (true, 3, true), (true, 2, false)] {
        let mut load = Load::steady(1, &[("api/a", 5.0), ("api/b", 5.0), ("api/a", 20.0), ("api/b", 20.0)], 1);
        let counts = load.run(10, |call| Call {
            is_balanced,
            ..if call.route >= first_failing { failure("http_500") } else { success() }
        });
        assert_eq!((counts[0].rejected, counts[1].rejected > 0), (0, is_shut), "{is_balanced}, {first_failing}");
    }
}

#[test]
fn errors_that_depend_on_load_are_relieved() {
    for (kind, hosts) in [("http_429", 1), ("http_429", 3), ("http_503", 3)] {
        let (mut tokens, mut at_ms) = (0.0, 0);
        let counts = Load::steady(hosts, &[(S, 90.0 / hosts as f64)], 1).run(30, |call| {
            tokens = f64::min(30.0, tokens + (call.at_ms - std::mem::replace(&mut at_ms, call.at_ms)) as f64 * 0.03);
            if tokens < 1.0 {
                return failure(kind);
            }
            tokens -= 1.0;
            success()
        })[0];
        assert!(counts.served > 850 && counts.failed < counts.rejected, "{kind} on {hosts} hosts: {counts:?}");
    }
}

crate::needs_rule!(shared_overload, errors_that_depend_on_load_are_relieved);

#[test]
fn the_test_for_a_quota_costs_the_working_part_under_five_points() {
    for (kind, hosts, working) in [("http_429", 1, 20.0), ("http_429", 3, 8.0), ("http_503", 3, 20.0)] {
        let counts = Load::steady(hosts, &[(S, working), (S, 2.0 * working)], 1).run(20, broken_routes(kind));
        assert!(counts[1].rejected > 0 && lost_percent(counts[0]) < 5.0, "{kind} on {hosts} hosts: {counts:?}");
    }
}

crate::needs_rule!(quota_test, the_test_for_a_quota_costs_the_working_part_under_five_points);
