//! Which names have a `rate_limit` of their own, and the faults of that key.

use super::{faults, load, name, policy, policy_faults};
use crate::core::rate_limit::NAMES_MAX;

#[test]
fn endpoint_has_a_limit_only_from_its_own_key_or_pattern() {
    let config = load(
        "circuit_breaker: {rate_limit: {calls: 1, per: 1s}}
services:
  api: {circuit_breaker: {rate_limit: {calls: 2, per: 1s}}}
  api/search: {circuit_breaker: {rate_limit: {calls: 3, per: 1s}}}
  api/listed: {circuit_breaker: {timeout: 1s}}
  llm/*: {circuit_breaker: {rate_limit: {calls: 4, per: 1s}}}
  llm/free: {circuit_breaker: {rate_limit: off}}
  db: {circuit_breaker: {rate_limit: off}}
  test*api: {circuit_breaker: {rate_limit: {calls: 5, per: 1s}}}",
    );
    let expected = [
        ("other", Some(1)),
        ("other/a", None),
        ("api", Some(2)),
        ("api/a", None),
        ("api/listed", None),
        ("api/search", Some(3)),
        ("api/search/a", None),
        ("llm", Some(1)),
        ("llm/large", Some(4)),
        ("llm/large/a", None),
        ("llm/free", None),
        ("db", None),
        ("live*api", Some(2)),
        ("test*api", Some(5)),
        ("test*api/a", None),
        ("test*api/search", Some(3)),
    ];
    for (service, calls) in expected {
        assert_eq!(policy(&config, service).rate_limit_of(&name(service)).map(|limit| limit.calls), calls, "{service}");
        let shown = &config.show_service(&name(service)).json()["circuit_breaker"]["rate_limit"];
        assert_eq!(shown["calls"]["value"].as_u64(), calls.map(u64::from), "{service}");
    }
}

#[test]
fn any_limit_makes_clients_await_their_first_answer() {
    let has_caps = |value| load(&format!("services: {{api: {{circuit_breaker: {{rate_limit: {value}}}}}}}")).has_caps();
    assert_eq!(["off", "{calls: 1, per: 1s}"].map(has_caps), [false, true]);
}

#[test]
fn invalid_limit_names_its_cause() {
    for (value, expected) in [
        ("600/m", "a map such as {calls: 600, per: 1m} or off"),
        ("{calls: 600}", "expected both calls and per"),
        ("{calls: 0, per: 1m}", "rate_limit.calls: expected a whole number from 1"),
        ("{calls: 600, per: 1d}", "rate_limit.per: expected a duration from 1s to 1h"),
        ("{calls: 600, per: 60}", "rate_limit.per: expected a duration from 1s to 1h"),
        ("{calls: 600, per: 1m, scope: region}", "cluster or host"),
        ("{calls: 600, per: 1m, burst: 5}", "rate_limit.burst: unknown key"),
    ] {
        let found = policy_faults(&format!("{{rate_limit: {value}}}"));
        assert!(found.len() == 1 && found[0].contains(expected), "{value}: {found:?}");
    }
}

#[test]
fn file_with_too_many_limits_is_refused() {
    let file = |names: usize| {
        let entry = |number| format!("  s{number}: {{circuit_breaker: {{rate_limit: {{calls: 1, per: 1s}}}}}}\n");
        format!("services:\n{}", (0..names).map(entry).collect::<String>())
    };
    assert_eq!(load(&file(NAMES_MAX)).limited_names().len(), NAMES_MAX);
    let found = faults(&file(NAMES_MAX + 2));
    assert!(found.len() == 1 && found[0].contains("at most 1000 services may set rate_limit"), "{found:?}");
}
