//! Tests invalid files: all errors are listed, each with its position, its key and what was expected.
//!
//! Messages are compared in full, because they are the part of the configuration that most people read. Where the
//! position does not matter, helpers load a one-line policy and strip it. A few tests keep it, with lines and columns
//! counted by hand.

use super::{faults, policy_faults};
use crate::config::{Config, Given, GivenBy, Overrides};

fn one(keys: &str, expected: &str) {
    assert_eq!(policy_faults(keys), [expected], "{keys}");
}

#[test]
fn a_fault_names_file_line_column_key_and_what_was_expected() {
    let text = "node:\n  id: a\ncircuit_breaker:\n  failure_threshold: 5\n  recovery_timeout: abc\n";
    let expected = "breakerd.yaml:5:21: circuit_breaker.recovery_timeout: expected a duration such as 30s, got 'abc'";
    assert_eq!(faults(text), [expected]);
}

#[test]
fn faults_of_all_sorts_are_listed_together_in_the_order_of_the_file() {
    let text = "circuit_breaker:
  recovery_timeout: abc
  recovry_timeout: 3s
  error_rate: 50%
  failure_threshold: 0
  success_threshold: 3.5
  failure_threshold: 2
  sliding_window: {size: 10, minimum_throughput: 20}
unknown_services: maybe
nodes: {}
";
    let expected = [
        "breakerd.yaml:2:21: circuit_breaker.recovery_timeout: expected a duration such as 30s, got 'abc'",
        "breakerd.yaml:3:3: circuit_breaker.recovry_timeout: unknown key, did you mean recovery_timeout?",
        "breakerd.yaml:4:3: circuit_breaker.error_rate: unknown key, did you mean failure_criteria.error_rate?",
        "breakerd.yaml:5:22: circuit_breaker.failure_threshold: expected a whole number from 1 to 1000000000 or off, got '0'",
        "breakerd.yaml:6:22: circuit_breaker.success_threshold: expected a whole number from 1 to 10000, got '3.5'",
        "breakerd.yaml:7:3: circuit_breaker.failure_threshold: written twice (first in line 5)",
        "breakerd.yaml:8:50: circuit_breaker.sliding_window.minimum_throughput: 20 can never be reached in a window of the last 10 calls (line 8)",
        "breakerd.yaml:9:19: unknown_services: expected admit or refuse, got 'maybe'",
        "breakerd.yaml:10:1: nodes: unknown key, did you mean node?",
    ];
    assert_eq!(faults(text), expected);
}

/// What all instances inherit is one fault.
#[test]
fn a_health_check_of_instances_without_a_port_is_a_fault() {
    let text = |check| {
        format!(
            "services:\n  web/*:\n    circuit_breaker:\n      health_check: {check}\n  web/a: {{}}\n  web/b: {{}}\n"
        )
    };
    let expected = "breakerd.yaml:4:21: services.web/*.circuit_breaker.health_check: for web/a the address is 'a', which \
                    has no port";
    assert_eq!(faults(&text("{tcp: \"{instance}\"}")), [expected]);
    assert!(faults(&text("{http: \"http://{instance}/health\"}")).is_empty(), "its port is 80");
}

#[test]
fn an_unknown_key_near_to_nothing_is_answered_with_all_known_ones() {
    let expected = "circuit_breaker.backoff.growth: unknown key, expected multiplier, max or jitter";
    one("{backoff: {growth: 2}}", expected);
}

#[test]
fn a_number_without_its_unit_is_told_what_to_write() {
    let duration =
        "circuit_breaker.recovery_timeout: expected a duration such as 30s, got '30' (it needs a unit: 30s or 30ms)";
    one("{recovery_timeout: 30}", duration);
    one("{recovery_timeout: '30'}", duration);
    let rate = "circuit_breaker.enforce: expected a percentage from 0% to 100% such as 50%, got '50' (it needs a percent sign: 50%)";
    one("{enforce: 50}", rate);
}

#[test]
fn wrong_values_are_answered_with_what_to_write() {
    let expect = |keys: &str, key: &str, what: &str| one(keys, &format!("circuit_breaker.{key}: {what}"));
    let ramp = "adaptive, off or a map such as {steps: [10%, 25%, 50%, 100%]}";
    expect("{ramp: fast}", "ramp", &format!("expected {ramp}, got 'fast'"));
    expect("{ramp: [10%]}", "ramp", &format!("expected {ramp}, got a list"));
    expect("{ramp: {}}", "ramp", "expected steps, a list of shares such as [10%, 25%, 50%, 100%]");
    expect("{ramp: {steps: []}}", "ramp.steps", "expected at least one step");
    let larger = "each step must be above 0% and larger than the previous one";
    expect("{ramp: {steps: [0%]}}", "ramp.steps", larger);
    expect("{ramp: {steps: [50%, 10%]}}", "ramp.steps", larger);
    expect("{backoff: {jitter: half}}", "backoff.jitter", "expected equal, full or none, got 'half'");
    expect(
        "{backoff: {multiplier: 0.5}}",
        "backoff.multiplier",
        "expected a number from 1 to 100 such as 1.5, got '0.5'",
    );
    expect("{half_open: {after_max_wait: ~}}", "half_open.after_max_wait", "expected open or closed, got nothing");
    expect("{exceptions: timeout}", "exceptions", "expected a list of kinds such as [timeout, connect], got 'timeout'");
    expect("{ignore: [timeout, TimeoutException]}", "ignore", "'TimeoutException' is listed twice");
    expect(
        "{timeout: 0s}",
        "timeout",
        "expected a duration such as 30s or off, got '0s' (it must be greater than zero)",
    );
    expect("{monitoring: {alerts_enabled: 1}}", "monitoring.alerts_enabled", "expected true or false, got '1'");
    expect("{sliding_window: [10s]}", "sliding_window", "expected a map of keys and values, got a list");
    expect("{failure_criteria: {kinds: {a: {}}}}", "failure_criteria.kinds.a", "expected a rate or a count");
    let kinds = "{failure_criteria: {kinds: {connect: {count: 1}, ConnectionException: {count: 2}}}}";
    expect(kinds, "failure_criteria.kinds.ConnectionException", "duplicates another kind in this map");
    expect("{fallback: {strategy: cached_response}}", "fallback", "cached_response needs a max_age such as 300s");
    let strategies =
        "cached_response, default_value, degraded_function, alternative_services, best_service or feature_off";
    expect("{fallback: {strategy: retry}}", "fallback.strategy", &format!("expected {strategies}, got 'retry'"));
    expect("{fallback: {max_age: 3s}}", "fallback", &format!("expected a strategy, one of {strategies}"));
    expect("{health_check: {interval: 3s}}", "health_check", "expected one of http, tcp, grpc and command, got none");
    expect(
        "{health_check: {tcp: \"a:1\", http: \"http://a\"}}",
        "health_check",
        "expected one of http, tcp, grpc and command, got several",
    );
    let late = "the timeout must be shorter than the interval";
    expect("{health_check: {tcp: \"a:1\", interval: 1s, timeout: 1s}}", "health_check", late);
    expect(
        "{health_check: {tcp: a}}",
        "health_check.tcp",
        "expected a host and a port such as 10.0.0.5:8080, or {instance}, got 'a'",
    );
    expect(
        "{health_check: {http: \"http://${instance}/\"}}",
        "health_check.http",
        "expected an address such as http://10.0.0.5:8080/health, got 'http://${instance}/'",
    );
    let key = "unknown key, expected strategy or value";
    expect("{fallback: {strategy: default_value, value: 3, max_age: 3s}}", "fallback.max_age", key);
}

#[test]
fn every_contradiction_of_a_policy_is_listed() {
    let expected = [
        "circuit_breaker.sliding_window.minimum_throughput: 20 can never be reached in a window of the last 10 calls (line 1)",
        "circuit_breaker.sliding_window.buckets: only a time-based window has buckets, but this one is count-based (line 1)",
        "circuit_breaker.failure_criteria.failure_count: 11 can never be reached in a window of the last 10 calls (line 1)",
        "circuit_breaker.failure_criteria.timeout_rate: can never be reached: timeout is not in exceptions (line 1)",
        "circuit_breaker.failure_criteria.kinds.x.count: 12 can never be reached in a window of the last 10 calls (line 1)",
        "circuit_breaker.failure_criteria.kinds.x: can never be reached: x is not in exceptions (line 1)",
        "circuit_breaker.half_open.permits: replaces success_threshold (line 1); write only one of them",
        "circuit_breaker.half_open.permit_lease: 1s is below the timeout 2s (line 1): calls would outlive their permits",
        "circuit_breaker.backoff.max: 10s is below the recovery_timeout 30s (the default)",
        "circuit_breaker.exceptions: z is never counted, because it is in ignore (line 1)",
    ];
    let keys = "{sliding_window: {size: 10, minimum_throughput: 20, buckets: 5},
        failure_criteria: {failure_count: 11, timeout_rate: 5%, kinds: {x: {count: 12}, y: {rate: 5%}}},
        half_open: {permits: 3, permit_lease: 1s}, timeout: 2s, success_threshold: 2, backoff: {max: 10s},
        exceptions: [y, z], ignore: [z]}";
    let flat: String = keys.split('\n').map(str::trim).collect::<Vec<_>>().join(" ");
    assert_eq!(policy_faults(&flat), expected);
}

#[test]
fn the_shape_of_a_window_contradicts_itself_in_these_ways() {
    let expect = |keys: &str, key: &str, what: &str| {
        one(&format!("{{sliding_window: {keys}}}"), &format!("circuit_breaker.sliding_window.{key}: {what}"));
    };
    expect("{size: 10, type: time}", "size", "a number of calls, but the type is time (line 1)");
    expect("{size: 10s, type: count}", "size", "a duration, but the type is count (line 1)");
    expect("{size: 10s, buckets: 3}", "buckets", "10s does not divide into 3 equal buckets (line 1)");
    expect("{buckets: 7}", "buckets", "10s does not divide into 7 equal buckets (the default)");
    expect("{size: 10ms, buckets: 20}", "buckets", "20 buckets of 10ms are shorter than 1ms each (line 1)");
    expect("{size: 10000001ns}", "size", "10ms1ns does not divide into 10 equal buckets; set buckets");
}

#[test]
fn a_wrong_value_is_not_taken_for_one_left_out() {
    one(
        "{recovery_timeout: soon, backoff: {max: 10s}}",
        "circuit_breaker.recovery_timeout: expected a duration such as 30s, got 'soon'",
    );
}

#[test]
fn two_layers_that_contradict_each_other_are_both_named_and_once() {
    let text = "defaults:
  circuit_breaker:
    sliding_window: {minimum_throughput: 50}
services:
  a:
    circuit_breaker:
      sliding_window: {size: 20}
  a/b: {}
  a/c: {}
  b: {circuit_breaker: {recovery_timeout: 5m}}
  b/*: {circuit_breaker: {backoff: {max: 1m}}}
";
    let expected = [
        "breakerd.yaml:3:42: defaults.circuit_breaker.sliding_window.minimum_throughput: 50 can never be reached in a window of the last 20 calls (line 7)",
        "breakerd.yaml:11:42: services.b/*.circuit_breaker.backoff.max: 1m is below the recovery_timeout 5m (line 10)",
    ];
    assert_eq!(faults(text), expected);
}

#[test]
fn defaults_written_in_both_ways_are_refused() {
    let expected = "breakerd.yaml:1:18: circuit_breaker: means the same as defaults.circuit_breaker (line 2); write only one of them";
    assert_eq!(faults("circuit_breaker: {timeout: 1s}\ndefaults: {circuit_breaker: {timeout: 2s}}"), [expected]);
}

#[test]
fn malformed_names_and_patterns_are_refused() {
    let refused = |name: &str, what: &str| {
        let expected = format!("breakerd.yaml:1:12: services.{name}: {what}");
        assert_eq!(faults(&format!("services: {{\"{name}\": {{}}}}")), [expected]);
    };
    for pattern in ["pay*", "*/a", "a/*/b", "**", "a/**"] {
        let what = format!("a pattern is a path with /* at its end such as payments/*, or * alone, got '{pattern}'");
        refused(pattern, &what);
    }
    refused("a//b", "a service name cannot have an empty segment (a leading or trailing '/', or '//')");
    refused("/*", "a service name cannot be empty");
    refused("a/b/c/d/*", "can never match: a service name is limited to 4 segments");
    assert_eq!(faults("services: {a: {circuit_braker: {}}}").len(), 1);
}

#[test]
fn invalid_yaml_gives_one_fault_with_its_position() {
    assert_eq!(faults("a: [1"), ["breakerd.yaml:1:4: expected YAML: unclosed bracket '['"]);
    assert_eq!(faults("a: 1\n---\nb: 2"), ["breakerd.yaml:3:1: expected a single YAML document"]);
    assert_eq!(faults("node: !foo x"), ["breakerd.yaml:1:12: expected YAML: unsupported tag `!foo`"]);
    assert_eq!(faults("[1, 2]"), ["breakerd.yaml:1:1: expected a map of keys and values, got a list"]);
    let not_utf8 = Config::load_bytes(b"node:\n  id: \xC3\xA9\xFF", "b.yaml").unwrap_err();
    assert_eq!(not_utf8.to_string(), "b.yaml:2:8: expected UTF-8, got the byte 0xFF; save the file as UTF-8");
}

#[test]
fn no_text_of_the_file_reaches_a_terminal_raw() {
    for text in ["circuit_breaker: {\"\\e[2Jx\": 1}", "node: {id: \"\\e[2J\"}", "services: {\"a\\e\": {}}"] {
        let all = faults(text).join("\n");
        assert!(!all.is_empty() && !all.contains('\u{1b}'), "{all:?}");
    }
}

#[test]
fn gossip_beyond_loopback_needs_a_key_and_sense() {
    let listen = "breakerd.yaml:1:18: gossip.listen: 10.0.0.1:7373 is not on loopback and requires a gossip.keyring (generate one with breakerd keygen)";
    assert_eq!(faults("gossip: {listen: '10.0.0.1:7373'}"), [listen]);
    assert_eq!(faults("gossip: {listen: '10.0.0.1:7373', keyring: k}"), [""; 0]);
    let all = faults(
        "gossip: {listen: '0.0.0.0:1', advertise: '10.0.0.1:0', seeds: ['10.0.0.2:1', 'host:1', '127.0.0.1:1']}",
    );
    assert_eq!(all.len(), 4, "{all:?}");
    let unreachable = "breakerd.yaml:1:18: gossip.listen: with 0.0.0.0:1, set gossip.advertise to the address at which peers reach this agent";
    assert_eq!(faults("gossip: {listen: '0.0.0.0:1', keyring: k}"), [unreachable]);
    let loopback =
        "breakerd.yaml:1:17: gossip.seeds: 10.0.0.2:1 is not on loopback, but gossip.listen (127.0.0.1:7373) is";
    assert_eq!(faults("gossip: {seeds: ['10.0.0.2:1'], keyring: k}"), [loopback]);
    for seed in ["10.0.0.1", "a b:1", ":1", "1.2.3:4", "host:0", "host:70000", "0.0.0.0:1", "::1"] {
        assert_eq!(faults(&format!("gossip: {{seeds: ['{seed}']}}")).len(), 1, "{seed}");
    }
}

#[test]
fn flags_and_variables_are_validated_with_the_file() {
    let given = |text: &str, by| Some(Given { text: text.to_owned(), by });
    let errors = |overrides: &Overrides| match Config::default().apply(overrides) {
        Ok(_) => Vec::new(),
        Err(errors) => errors.to_string().lines().map(str::to_owned).collect(),
    };
    let beyond = Overrides { gossip_listen: given("10.0.0.1:7373", GivenBy::CommandLine), ..Overrides::default() };
    let expected = "--gossip-listen: 10.0.0.1:7373 is not on loopback and requires a gossip.keyring (generate one with breakerd keygen)";
    assert_eq!(errors(&beyond), [expected]);
    let wrong = Overrides {
        node_id: given("a b", GivenBy::Environment),
        seeds: vec![Given { text: "nowhere".to_owned(), by: GivenBy::CommandLine }],
        ..Overrides::default()
    };
    let expected = [
        "--seed: expected a host and a port such as 10.0.0.5:7373, got 'nowhere'",
        "BREAKERD_NODE_ID: expected 1 to 253 of A-Z a-z 0-9 . _ -, got 'a b'",
    ];
    assert_eq!(errors(&wrong), expected);
    let off = Overrides { gossip_listen: given("off", GivenBy::CommandLine), ..Overrides::default() };
    assert!(!Config::default().apply(&off).unwrap().gossip.on.value);
}

#[test]
fn host_defaults_fill_only_unset_values() {
    let host =
        Overrides { node_id: Some(Given { text: "host-1".to_owned(), by: GivenBy::Default }), ..Overrides::default() };
    let id = |config: Config| config.apply(&host).unwrap().node.id.value.unwrap().as_str().to_owned();
    assert_eq!(id(Config::default()), "host-1");
    assert_eq!(id(super::load("node: {id: web-07}")), "web-07");
}

#[test]
fn an_average_longer_than_any_call_counts_for_can_never_be_reached() {
    let policy = |limit: &str| format!("circuit_breaker: {{failure_criteria: {{average_response_time: {limit}}}}}");
    assert_eq!(faults(&policy("71m")), [""; 0]);
    let expected = "breakerd.yaml:1:61: circuit_breaker.failure_criteria.average_response_time: can never be reached: durations are capped at 71 minutes";
    assert_eq!(faults(&policy("72m")), [expected]);
}

#[test]
fn cluster_sustained_must_be_one_of_the_spans() {
    let spans = "16ms, 64ms, 256ms, 1024ms, 4096ms, 16384ms or 65536ms";
    for wrong in ["1s", "250ms", "1h"] {
        let expected = format!("breakerd.yaml:2:14: cluster.sustained: expected {spans}, got '{wrong}'");
        assert_eq!(faults(&format!("cluster:\n  sustained: {wrong}")), [expected]);
    }
    let unit =
        format!("breakerd.yaml:2:14: cluster.sustained: expected {spans}, got '64' (it needs a unit: 64s or 64ms)");
    assert_eq!(faults("cluster:\n  sustained: 64"), [unit]);
    for right in ["16ms", "64ms", "256ms", "1024ms", "1s24ms", "4096ms", "16384ms", "65536ms"] {
        assert_eq!(faults(&format!("cluster: {{sustained: {right}}}")), [""; 0], "{right}");
    }
}

#[test]
fn a_cluster_section_is_not_the_cluster_s_name() {
    let expected = "breakerd.yaml:1:10: cluster: expected a map of keys and values (the cluster's name is gossip.cluster), got 'green'";
    assert_eq!(faults("cluster: green"), [expected]);
    let word = "breakerd.yaml:1:22: cluster.authority: expected authoritative, accelerate or advisory, got 'boss'";
    assert_eq!(faults("cluster: {authority: boss}"), [word]);
    let timeout = "breakerd.yaml:1:29: cluster.recovery_timeout: expected a duration from 100ms to 1h, got '2h'";
    assert_eq!(faults("cluster: {recovery_timeout: 2h}"), [timeout]);
    let key = "breakerd.yaml:1:11: cluster.sustain: unknown key, did you mean sustained?";
    assert_eq!(faults("cluster: {sustain: 64ms}"), [key]);
}

#[test]
fn a_fraction_is_asked_what_it_means() {
    let rate = |got: &str, because: &str| {
        let expected = "a percentage from 0% to 100% such as 50%";
        one(
            &format!("{{enforce: {got}}}"),
            &format!("circuit_breaker.enforce: expected {expected}, got '{got}' ({because})"),
        );
    };
    rate("0.5", "write 50% for that fraction of the calls, or 0.5% for that percentage");
    rate("0.125", "write 12.5% for that fraction of the calls, or 0.125% for that percentage");
    rate("1", "write 100% for that fraction of the calls, or 1% for that percentage");
    rate("50.0", "it needs a percent sign: 50.0%");
}

#[test]
fn durations_as_other_programs_write_them_are_answered_with_ours() {
    for (text, here) in [("00:00:30", "30s"), ("01:30:00", "1h30m"), ("PT30S", "30s"), ("PT1H5M", "1h5m")] {
        let expected = "circuit_breaker.recovery_timeout: expected a duration such as 30s";
        one(&format!("{{recovery_timeout: '{text}'}}"), &format!("{expected}, got '{text}' (write {here})"));
    }
    let month = "circuit_breaker.recovery_timeout: expected a duration such as 30s, got '5M' (M could mean minutes or months: \
                 use m for minutes, or d for days)";
    one("{recovery_timeout: 5M}", month);
}

/// Each line is one that people write, with what the first message about it must say.
#[test]
fn yaml_lookalikes_are_reported_with_their_line() {
    let cases = [
        ("socket:\n  mode:0666\n", "2:3: socket: expected a plain space after 'mode:', got 'mode:0666'"),
        ("socket:\n  path:\u{a0}/run/b.sock\n", "2:3: socket: expected a plain space after 'path:'"),
        (
            "circuit_breaker:\n  failure_threshold:5\n",
            "2:3: circuit_breaker: expected a map of keys and values, got 'failure_threshold:5' (there is no space after 'failure_threshold:')",
        ),
        (
            "circuit_breaker:\n  failure_threshold:5\n  recovery_timeout: 3s\n",
            "line 2 has no space after 'failure_threshold:'",
        ),
        ("circuit_breaker: {failure_threshold:5}\n", "unknown key, there is no space after 'failure_threshold:'"),
        ("node:\n  id:\u{a0}web-07\n  zone: a\n", "line 2 has a no-break space, U+00A0"),
        ("node:\n  id\u{a0}: web-07\n", "2:3: node.id\\u{a0}: unknown key, it has a no-break space, U+00A0; write id"),
        ("\u{200b}node: {}\n", "unknown key, it has an invisible character, U+200B; write node"),
        ("node:\n  id： a\n", "(it has a full-width colon ：, U+FF1A)"),
        ("circuit_breaker: {exceptions: [timeout， connect]}\n", "full-width comma"),
        ("circuit_breaker: {exceptions: [“timeout”]}\n", "typographic quote"),
        ("circuit_breaker: {recovery_timeout: “30s”}\n", "got '“30s”' (it has a typographic quote “, U+201C)"),
        ("circuit_breaker: {exceptions: [\"time\u{ad}out\"]}\n", "invisible character"),
        ("services:\n  “pay”: {}\n", "typographic quote"),
        (
            "services:\n  pay\u{200b}: {}\n",
            "2:3: services.pay\\u{200b}: a service name cannot contain invisible characters; this one has U+200B",
        ),
        ("# for all\u{2028}circuit_breaker: {}\n", "1:1: a line separator, U+2028 in a comment"),
        ("circuit_breaker:\n\tfailure_threshold: 5\n", "tabs"),
        ("```yaml\nnode: {}\n```\n", "line 1 is a Markdown code fence"),
    ];
    for (text, says) in cases {
        let all = faults(text);
        assert!(all.first().is_some_and(|first| first.contains(says)), "{text:?}: {all:#?}");
    }
    for fine in
        ["circuit_breaker: {exceptions: ['“timeout”']}", "# für alle: hier\nnode: {id: a}", "socket: ./mode-0666"]
    {
        assert_eq!(faults(fine), [""; 0], "{fine}");
    }
}

#[test]
fn keys_of_other_breakers_are_answered_with_ours() {
    let cases = [
        ("{failureRateThreshold: 50}", "failureRateThreshold is failure_criteria.error_rate here, written 50%"),
        ("{failure-rate-threshold: 50}", "failure-rate-threshold is failure_criteria.error_rate here, written 50%"),
        ("{waitDurationInOpenState: 30000}", "waitDurationInOpenState is recovery_timeout here, written 30s"),
        ("{waitDurationInOpenState: 30s}", "waitDurationInOpenState is recovery_timeout here"),
        ("{slidingWindowType: COUNT_BASED}", "slidingWindowType is sliding_window.type here, written count"),
        (
            "{hystrix.command.default.circuitBreaker.sleepWindowInMilliseconds: 5000}",
            "recovery_timeout here, written 5s",
        ),
        ("{consecutive_5xx: 5}", "consecutive_5xx is failure_threshold here"),
        ("{baseEjectionTime: 30s}", "baseEjectionTime is recovery_timeout here"),
        ("{FailureRatio: 0.1}", "FailureRatio is failure_criteria.error_rate here, written 10%"),
        ("{BreakDuration: '00:00:05'}", "BreakDuration is recovery_timeout here, written 5s"),
        ("{thresholds: {failure_rate: 50}}", "failure_rate is failure_criteria.error_rate here, written 50%"),
        ("{timeouts: {recovery: 30s}}", "recovery is recovery_timeout here"),
        ("{enabled: false}", "enabled is not supported: breakers are always enabled"),
        ("{failureThreshold: 5}", "did you mean failure_threshold?"),
        ("{slowCallDuration: 5s}", "did you mean failure_criteria.slow_call_duration?"),
    ];
    for (keys, says) in cases {
        let all = policy_faults(keys);
        assert!(
            all.len() == 1 && all[0].contains(&format!("unknown key, {says}")) || all[0].ends_with(says),
            "{keys}: {all:?}"
        );
    }
    let pasted = "resilience4j.circuitbreaker:\n  instances:\n    payments:\n      slidingWindowSize: 10\n      minimumNumberOfCalls: 5\n";
    let expected = [
        "breakerd.yaml:4:7: resilience4j.circuitbreaker.instances.payments.slidingWindowSize: unknown key, slidingWindowSize is circuit_breaker.sliding_window.size here",
        "breakerd.yaml:5:7: resilience4j.circuitbreaker.instances.payments.minimumNumberOfCalls: unknown key, minimumNumberOfCalls is circuit_breaker.sliding_window.minimum_throughput here",
    ];
    assert_eq!(faults(pasted), expected);
    assert_eq!(
        faults("services: {a: {failure_threshold: 5}}"),
        [
            "breakerd.yaml:1:16: services.a.failure_threshold: unknown key, did you mean circuit_breaker.failure_threshold?"
        ]
    );
}

#[test]
fn quoted_numbers_and_switches_mean_the_same_as_plain_ones() {
    let quoted = r#"failure_threshold: "7", success_threshold: '2', max_concurrent: "9", degraded_mode: "true",
        backoff: {multiplier: "1.5"}, sliding_window: {size: "30"}, detection: {deploy_failures: "1"}"#;
    let policy = |keys: &str| super::policy(&super::load(&format!("circuit_breaker: {{{keys}}}")), "pay");
    assert_eq!(policy(quoted), policy(&quoted.replace(['"', '\''], "")));
    assert_eq!(policy(quoted).backoff.multiplier_milli, 1_500);
    assert!(policy_faults("{enforce: '50'}")[0].contains("it needs a percent sign: 50%"));
}
