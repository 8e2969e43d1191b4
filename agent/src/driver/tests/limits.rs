//! A limit that is reached raises a notice, which ends a minute after its cause.

use super::*;
use crate::core::checks::CHECKS_MAX;
use crate::counters::Count;

#[test]
fn a_counted_limit_has_a_notice_for_a_minute() {
    type Counter = fn(&Counters) -> &Count;
    let limits: [(Counter, &str); 14] = [
        (|all| &all.connections_refused_full, "limit_connections"),
        (|all| &all.server_accept_errors, "limit_open_files"),
        (|all| &all.server_answers_busy, "limit_mailbox"),
        (|all| &all.nginx_unanswered, "limit_proxy_questions"),
        (|all| &all.proxy_logs_dropped, "limit_proxy_logs"),
        (|all| &all.http_connections_evicted, "limit_http_connections"),
        (|all| &all.http_connections_refused, "limit_http_connections"),
        (|all| &all.http_requests_refused, "limit_http_requests"),
        (|all| &all.http_streams_refused, "limit_http_streams"),
        (|all| &all.connections_cut_off_slow, "limit_slow_clients"),
        (|all| &all.health_checks_delayed, "limit_pings"),
        (|all| &all.gossip_beyond_limits, "limit_peers"),
        (|all| &all.alerts_lost, "limit_gossip"),
        (|all| &all.gossip_alerts_overflowed, "limit_gossip"),
    ];
    let mut fixture = Fixture::new();
    for (counter, code) in limits {
        counter(&fixture.driver.engine.counters).one();
        fixture.pass(SECOND);
        assert_eq!(fixture.notices(), [code]);
        fixture.pass(59 * SECOND);
        assert_eq!(fixture.notices(), [code]);
        fixture.pass(SECOND);
        assert_eq!(fixture.notices(), [""; 0]);
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn a_table_full_of_open_services_says_that_calls_go_untracked() {
    let mut fixture = Fixture::with("circuit_breaker: {failure_threshold: 1}");
    let mut client = fixture.connect(Some(USER));
    let names: Vec<String> = (0..=SERVICES_MAX).map(|number| format!("s{number}")).collect();
    for names in names.chunks(1_000) {
        let entries = names.iter().map(|name| entry(name, CallReport::failure("connect"), 1)).collect();
        fixture.ask(&mut client, Request::ReportBatch { entries });
    }
    fixture.pass(SECOND);
    assert_eq!(fixture.notices(), ["limit_untracked_calls", "limit_services", "limit_digests"]);
}

#[test]
fn health_checks_beyond_the_limit_have_a_notice() {
    for (checks, expected) in [(CHECKS_MAX, 0), (CHECKS_MAX + 1, 1)] {
        let instances: String = (0..checks).map(|number| format!("  db/host{number}: {{}}\n")).collect();
        let pattern = "db/*: {circuit_breaker: {health_check: {tcp: '{instance}:1'}}}";
        let mut fixture = Fixture::with(&format!("services:\n  {pattern}\n{instances}"));
        fixture.pass(SECOND);
        assert_eq!(fixture.notices(), vec!["limit_health_checks"; expected]);
    }
}

#[test]
fn a_ninth_user_of_a_service_has_a_notice() {
    let mut fixture = Fixture::new();
    for user in 0..9 {
        assert_eq!(fixture.notices(), [""; 0]);
        let mut client = fixture.connect(Some(USER + user));
        let permit = fixture.granted(&mut client, S);
        fixture.report(&mut client, permit, CallReport::success());
        fixture.pass(SECOND);
    }
    assert_eq!(fixture.notices(), ["limit_users"]);
}
