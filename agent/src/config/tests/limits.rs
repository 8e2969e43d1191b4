//! Tests each limit with a value at it and one just beyond it, and files that are designed to break the loader.
//!
//! The noise is of four kinds, because random bytes alone are hardly ever YAML: bytes, characters that mean something
//! to YAML, the example file with a piece replaced, and random words under every key. Whatever loads is also asked
//! for a policy and shown, so that nothing can hide behind the loader.

use proptest::prelude::*;

use super::{faults, load, name, policy, policy_faults};
use crate::config::policy::services::VALUES_MAX;
use crate::config::{Config, FILE_BYTES_MAX};

/// The policy loads, and the other does not.
fn between(good: &str, bad: &str) {
    assert_eq!(policy_faults(good), [""; 0], "{good}");
    assert!(!policy_faults(bad).is_empty(), "{bad}");
}

#[test]
fn numbers_have_their_ranges() {
    between("{failure_threshold: 1}", "{failure_threshold: 0}");
    between("{failure_threshold: 1000000000}", "{failure_threshold: 1000000001}");
    between("{success_threshold: 10000}", "{success_threshold: 10001}");
    between("{sliding_window: {size: 10000}}", "{sliding_window: {size: 10001}}");
    between("{sliding_window: {size: 1}}", "{sliding_window: {size: 0}}");
    between("{sliding_window: {buckets: 1000}}", "{sliding_window: {buckets: 1001}}");
    between("{sliding_window: {size: 1ms}}", "{sliding_window: {size: 999us}}");
    between(
        "{sliding_window: {size: 20, minimum_throughput: 20}}",
        "{sliding_window: {size: 20, minimum_throughput: 21}}",
    );
    between("{backoff: {multiplier: 100}}", "{backoff: {multiplier: 100.001}}");
    between("{backoff: {multiplier: 1.000}}", "{backoff: {multiplier: 1.0000}}");
    between("{recovery_timeout: 1y}", "{recovery_timeout: 31557601s}");
    between("{recovery_timeout: 30s, backoff: {max: 30s}}", "{recovery_timeout: 30s, backoff: {max: 29999ms}}");
    between("{timeout: 2s, half_open: {permit_lease: 2s}}", "{timeout: 2s, half_open: {permit_lease: 1999ms}}");
    between("{cluster: {recovery_timeout: 100ms}}", "{cluster: {recovery_timeout: 99ms}}");
    between("{cluster: {recovery_timeout: 1h}}", "{cluster: {recovery_timeout: 3601s}}");
    between("{enforce: 100%}", "{enforce: 100.0001%}");
    between("{enforce: 0%}", "{enforce: -1%}");
    for wrong in ["+5", "05", "0x5", "5.0", "1_000", "-5", "1e3", "99999999999999999999"] {
        assert_eq!(policy_faults(&format!("{{failure_threshold: {wrong}}}")).len(), 1, "{wrong}");
    }
}

#[test]
fn lists_and_maps_have_their_lengths() {
    let list = |n: usize| (0..n).map(|i| format!("k{i}")).collect::<Vec<_>>().join(", ");
    between(&format!("{{ignore: [{}]}}", list(100)), &format!("{{ignore: [{}]}}", list(101)));
    let kinds = |n: usize| (0..n).map(|i| format!("k{i}: {{count: 1}}")).collect::<Vec<_>>().join(", ");
    let criteria = |n| format!("{{failure_criteria: {{kinds: {{{}}}}}}}", kinds(n));
    between(&criteria(16), &criteria(17));
    let kind = |n| format!("{{ignore: [{}]}}", "k".repeat(n));
    between(&kind(64), &kind(65));
    let others = |n| format!("{{fallback: {{strategy: alternative_services, services: [{}]}}}}", list(n));
    between(&others(16), &others(17));
    between(&others(1), &others(0));
    let value = |n: usize| format!("{{fallback: {{strategy: default_value, value: {}}}}}", "v".repeat(n - 2));
    between(&value(16_384), &value(16_385));
    let deep = |n| format!("{{fallback: {{strategy: default_value, value: {}{}}}}}", "[".repeat(n), "]".repeat(n));
    between(&deep(29), &deep(30));
}

#[test]
fn settings_of_the_host_have_their_limits() {
    let between = |good: String, bad: String| {
        assert_eq!(faults(&good), [""; 0], "{good}");
        assert_eq!(faults(&bad).len(), 1, "{bad}");
    };
    let id = |n| format!("node: {{id: {}}}", "n".repeat(n));
    between(id(253), id(254));
    let zone = |n| format!("node: {{zone: {}}}", "n".repeat(n));
    between(zone(64), zone(65));
    between(id(1), "node: {id: ''}".to_owned());
    let path = |n: usize| format!("socket: /{}", "s".repeat(n - 1));
    between(path(107), path(108));
    between("socket: {mode: '0777'}".to_owned(), "socket: {mode: '1000'}".to_owned());
    between("socket: {mode: '0200'}".to_owned(), "socket: {mode: '0444'}".to_owned());
    between("socket: {owner: ':apps'}".to_owned(), "socket: {owner: ':'}".to_owned());
    between("socket: {owner: '4294967295'}".to_owned(), "socket: {owner: '4294967296'}".to_owned());
    between("gossip: {interval: 50ms}".to_owned(), "gossip: {interval: 49ms}".to_owned());
    between("gossip: {interval: 60s}".to_owned(), "gossip: {interval: 60001ms}".to_owned());
    between("cluster: {recovery_timeout: 100ms}".to_owned(), "cluster: {recovery_timeout: 99ms}".to_owned());
    between("cluster: {recovery_timeout: 1h}".to_owned(), "cluster: {recovery_timeout: 3600001ms}".to_owned());
    between("cluster: {sustained: 16ms}".to_owned(), "cluster: {sustained: 15ms}".to_owned());
    between("cluster: {sustained: 65536ms}".to_owned(), "cluster: {sustained: 262144ms}".to_owned());
    let seeds =
        |n| format!("gossip: {{seeds: [{}]}}", (0..n).map(|i| format!("'h{i}:1'")).collect::<Vec<_>>().join(","));
    between(seeds(100), seeds(101));
    let host = |n| format!("gossip: {{seeds: ['{}:1']}}", "h".repeat(n));
    between(host(253), host(254));
    let keyring = |n| format!("gossip: {{keyring: {}}}", "k".repeat(n));
    between(keyring(4_095), keyring(4_096));
}

#[test]
#[ignore = "needs an optimized build"]
fn a_file_has_a_length() {
    let text = |n: usize| format!("#{}", "x".repeat(n - 1));
    assert_eq!(faults(&text(FILE_BYTES_MAX)), [""; 0]);
    let expected = "breakerd.yaml:1:1: expected a file of at most 64 MiB, got more";
    assert_eq!(faults(&text(FILE_BYTES_MAX + 1)), [expected]);
}

#[test]
#[ignore = "needs an optimized build"]
fn ten_thousand_services_with_one_policy_cost_one_policy() {
    let services = |n: usize| {
        let each = |i| format!("  s{i}: {{circuit_breaker: {{failure_threshold: 5}}}}\n");
        format!("services:\n{}", (0..n).map(each).collect::<String>())
    };
    let config = load(&services(10_000));
    let first = policy(&config, "s0");
    assert!((0..10_000).all(|i| std::sync::Arc::ptr_eq(&first, &policy(&config, &format!("s{i}")))));
    assert_eq!(
        faults(&services(10_001)),
        ["breakerd.yaml:2:3: services: at most 10000 services and patterns, got 10001"]
    );
}

/// The largest file there can be with the policy of the project's first page, and the page of it.
#[test]
#[ignore = "needs an optimized build"]
fn ten_thousand_policies_load_and_round_trip_through_show() {
    let keys = "failure_threshold: 5, recovery_timeout: 10s, sliding_window: {size: 20, minimum_throughput: 10}, \
                  failure_criteria: {error_rate: 50%, slow_call_rate: 80%, slow_call_duration: 2s}";
    let each = |i| format!("  payments-{i}: {{circuit_breaker: {{{keys}}}}}\n");
    let config = load(&format!("services:\n{}", (0..10_000).map(each).collect::<String>()));
    let again = load(&config.show().to_string());
    assert!((0..10_000).map(|i| format!("payments-{i}")).all(|name| policy(&config, &name) == policy(&again, &name)));
}

#[test]
#[ignore = "needs an optimized build"]
fn services_have_so_many_keys_and_values_together() {
    let kinds = (0..100).map(|i| format!("k{i}")).collect::<Vec<_>>().join(", ");
    let services = |n: usize| {
        let each = |i| format!("  s{i}: {{circuit_breaker: *all}}\n");
        let rest: String = (1..n).map(each).collect();
        format!("services:\n  s0: {{circuit_breaker: &all {{ignore: [{kinds}]}}}}\n{rest}")
    };
    // A service is its name, a map, a key, a map, a key, a list and its items.
    let most = (VALUES_MAX - 1) / 106;
    load(&services(most));
    let expected = format!("breakerd.yaml:2:3: services: at most {VALUES_MAX} keys and values, aliases expanded, got ");
    let faults = faults(&services(most + 1));
    assert!(faults.len() == 1 && faults[0].starts_with(&expected), "{faults:?}");
}

#[test]
#[ignore = "needs an optimized build"]
fn aliases_expand_to_a_bounded_tree() {
    let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..9 {
        let items = vec![format!("*a{}", level - 1); 9].join(", ");
        bomb += &format!("a{level}: &a{level} [{items}]\n");
    }
    let expected = "expected at most 450000 keys and values, aliases expanded, and 32 levels";
    assert!(faults(&bomb)[0].ends_with(expected), "{:?}", faults(&bomb));
}

#[test]
fn a_flood_of_faults_is_cut() {
    let wrong: String = (0..150).map(|i| format!("wrong{i:03}: 1\n")).collect();
    let lines = faults(&wrong);
    assert_eq!(lines.len(), 101);
    assert_eq!(lines[100], "breakerd.yaml: and 50 more");
}

/// Loads, and if that works asks for everything there is. What is shown of a good file is a good file.
fn exercise(bytes: &[u8]) {
    if let Ok(config) = Config::load_bytes(bytes, "any.yaml") {
        let service = name("payments/a");
        let pages = [config.show(), config.show_service(&service)];
        assert!(pages.iter().all(|page| page.json().is_object() && !page.to_string().is_empty()));
        assert!(config.policy_of(&service).minimum_throughput > 0);
        for page in pages {
            assert_eq!(policy(&load(&page.to_string()), "payments/a"), policy(&config, "payments/a"), "{page}");
        }
    }
}

#[test]
fn the_page_of_a_service_rejected_for_half_a_year_loads() {
    let config = load("circuit_breaker: {recovery_timeout: 200d}");
    let again = load(&config.show().to_string());
    assert_eq!(policy(&config, "any").backoff, policy(&again, "any").backoff);
}

#[test]
fn the_page_of_a_service_whose_calls_may_outlast_the_usual_lease_loads() {
    exercise(b"circuit_breaker: {timeout: 31s}");
}

const EXAMPLE: &str = include_str!("../../../breakerd.example.yaml");

proptest! {
    /// Aim: nothing in a file can panic the loader. Method: noise, noise of YAML's own characters, and the example
    /// file and a vector's policy with pieces replaced.
    #[test]
    fn no_bytes_can_panic_the_loader(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        exercise(&bytes);
    }

    #[test]
    fn no_yaml_can_panic_the_loader(text in r#"[a-c:{}\[\]&*!|>'"%@,?~ \n\t0-9#-]{0,120}"#) {
        exercise(text.as_bytes());
    }

    #[test]
    #[ignore = "needs an optimized build"]
    fn no_damaged_file_can_panic_the_loader(at in 0..EXAMPLE.len(), length in 0..60_usize, piece in r#"[ -~\n]{0,12}"#) {
        let mut bytes = EXAMPLE.as_bytes().to_vec();
        let end = (at + length).min(bytes.len());
        bytes.splice(at..end, piece.into_bytes());
        exercise(&bytes);
    }

    #[test]
    fn no_value_can_panic_a_setting(key in 0..crate::config::policy::layer::PATHS.len(), value in r#"[0-9a-z%.:\[\]{}, -]{0,20}|off|[0-9]{1,25}(ms|s|%|y)?"#) {
        let path = crate::config::policy::layer::PATHS[key];
        let open: String = path.iter().map(|step| format!("{{{step}: ")).collect();
        exercise(format!("circuit_breaker: {open}{value}{}", "}".repeat(path.len())).as_bytes());
    }
}

#[test]
fn an_ipv6_address_needs_a_port_but_no_brackets() {
    let config = load(
        "gossip: {listen: 'fd00:10:244::5:7373', seeds: ['fd00::6:7373'], keyring: ring}\nhttp: {listen: '::1:7374'}",
    );
    assert_eq!(config.gossip.listen.value, "[fd00:10:244::5]:7373".parse().unwrap());
    assert_eq!(config.gossip.seeds.value[0].as_str(), "[fd00::6]:7373");
    assert_eq!(config.http.listen.value, "[::1]:7374".parse().ok());
    for wrong in ["::1", "fd00::5", "fd00::5:beef", "fd00::5:70000"] {
        assert_eq!(faults(&format!("gossip: {{listen: '{wrong}', keyring: ring}}")).len(), 1, "{wrong}");
    }
}
