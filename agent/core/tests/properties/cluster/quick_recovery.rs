//! A service that had steady traffic gets it back soon after quick failures, and rejections say when to ask again.

use std::time::Duration;

use breaker_core::outcome::{Call, Kind};
use breaker_core::policy::{Policy, Recovery};

use super::load::{Load, failure, lasting, success};
use crate::support::S;

#[test]
fn traffic_returns_in_about_two_seconds() {
    for (hosts, rate) in [(1, 4.0), (1, 25.0), (1, 150.0), (3, 8.0)] {
        let mut load = Load::steady(hosts, &[(S, rate)], 1);
        let outage = load.run(12, |_| failure("http_503"))[0];
        assert!(outage.rejected > 0 && outage.longest_hint <= Duration::from_millis(600), "{outage:?}");
        let after = load.run(6, |_| lasting(25, success()))[0];
        assert!(after.last_rejection_ms <= 2_500, "{rate} calls a second on {hosts} hosts: {after:?}");
    }
}

#[test]
fn long_calls_delay_the_recovery_by_one_call() {
    for hosts in [1, 3] {
        let mut load = Load::new(hosts, &Policy::default(), &[(S, 8.0)], 1);
        load.run(20, |_| lasting(4_000, success()));
        assert!(load.run(10, |_| failure("connection_refused"))[0].rejected > 0);
        let after = load.run(20, |_| lasting(4_000, success()))[0];
        assert!(after.last_rejection_ms <= 7_000, "{hosts} hosts: {after:?}");
    }
}

#[test]
fn the_ramp_of_a_lower_tier_does_not_slow_the_recovery() {
    let mut load = Load::steady(1, &[(S, 12.0)], 1);
    load.run(10, |_| failure("http_503"));
    let mut calls = 0;
    let after = load.run(10, |call| {
        calls += 1;
        if calls > 3 && calls % 2 == 0 && call.at_ms < 2_000 { failure("http_503") } else { success() }
    })[0];
    assert!(after.last_rejection_ms <= 2_500, "{after:?}");
}

#[test]
fn dead_pooled_connections_cost_at_most_two_seconds_of_calls() {
    for (kind, hosts, outage) in [("sql_57p01", 1, 0), ("connect", 3, 0), ("connect", 1, 5), ("connection_reset", 3, 5)]
    {
        let (mut load, mut dead) = (Load::steady(hosts, &[(S, 8.0)], 1), vec![80_u32; hosts]);
        load.run(outage, |_| failure("timeout"));
        let counts = load.run(20, |call| {
            dead[call.host] = dead[call.host].saturating_sub(1);
            if dead[call.host] > 0 { failure(kind) } else { success() }
        })[0];
        assert!(counts.rejected <= 16 * hosts as u64, "{kind} on {hosts} hosts: {counts:?}");
    }
}

crate::needs_rule!(dead_connections, dead_pooled_connections_cost_at_most_two_seconds_of_calls);

#[test]
fn only_lost_connections_earn_extra_probes_and_at_most_a_hundred() {
    let sent = |call: &Call| Load::steady(1, &[(S, 40.0)], 1).run(25, |_| call.clone())[0].failed;
    let extra = sent(&failure("connection_reset")) - sent(&failure("http_500"));
    assert!((80..=100).contains(&extra), "{extra}");
    let kind = Kind::parse("connect").unwrap().with_classes(["java.net.ConnectException"].into_iter());
    assert_eq!(sent(&Call { kind: Some(kind), ..failure("connect") }), sent(&failure("connection_refused")));
}

#[test]
fn a_caller_that_sleeps_for_the_hint_gets_a_probe_then() {
    for (kind, longest_ms) in [("connection_refused", 600), ("timeout", 1_000)] {
        let host = &mut Load::steady(1, &[(S, 40.0)], 1).world.hosts.remove(0);
        while host.would_allow(S) {
            host.wait_ms(25).call_of(S, &failure(kind));
        }
        for _ in 0..200 {
            let hint = host.rejected(S).retry_after.unwrap().as_millis() as u64;
            assert!(hint <= longest_ms && !host.wait_ms(hint - 1).would_allow(S), "{kind}: {hint} ms");
            assert!(host.wait_ms(2).call_of(S, &failure(kind)), "{kind}");
        }
    }
}

#[test]
fn the_hint_covers_a_retry_after_and_the_written_wait_of_a_child() {
    let mut load = Load::steady(3, &[(S, 40.0)], 1);
    let throttled = Call { retry_after: Some(Duration::from_secs(20)), ..failure("http_429") };
    assert!(load.run(7, |_| throttled.clone())[0].shortest_hint > Some(Duration::from_secs(15)));

    let fixed = Policy { recovery: Recovery::Fixed, degraded_mode: false, ..Policy::default() };
    let mut host = Load::steady(1, &[("api", 40.0)], 1).world.hosts.remove(0).policy_for("api/quote", fixed);
    for name in ["api/quote", "api"] {
        while host.call_of(name, &failure("connection_refused")) {}
    }
    assert!(host.rejected("api").retry_after < Some(Duration::from_secs(1)));
    assert!(host.rejected("api/quote").retry_after >= Some(Duration::from_secs(15)));
}

#[test]
fn workers_that_start_during_an_outage_get_a_short_hint() {
    let mut load = Load::new(1, &Policy::default(), &[(S, 40.0)], 1);
    let outage = load.run(2, |_| lasting(100, failure("http_503")))[0];
    assert!(outage.rejected > 0 && outage.longest_hint <= Duration::from_millis(3_100), "{outage:?}");
}

crate::needs_rule!(parallel_probes, workers_that_start_during_an_outage_get_a_short_hint);
