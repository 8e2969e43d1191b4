//! Spring's spellings, resilience4j's inheritance, and the notes.

use super::*;
use crate::config::yaml::tree::{Node, Value};

fn with_limits(profiles: Vec<String>) -> Selection {
    Selection { profiles, has_limits: true }
}

fn imported(text: &str) -> Imported {
    import(&[("application".to_owned(), text.into())], &with_limits(Vec::new())).unwrap()
}

/// The value of a service's key, or `-`.
fn value(imported: &Imported, service: &str, key: &str) -> String {
    let mut node = Node::parse(&imported.config).unwrap();
    for step in ["services", service, "circuit_breaker"].into_iter().chain(key.split('.')) {
        let Value::Map(entries) = node.value else { return "-".to_owned() };
        let Some((_, next)) = entries.into_iter().find(|(key, _)| key.text == step) else { return "-".to_owned() };
        node = next;
    }
    let items = if let Value::List(items) = node.value { items } else { vec![node] };
    items.iter().map(|item| item.described().replace('\'', "")).collect::<Vec<_>>().join(" ")
}

fn keys(notes: &[Note]) -> Vec<&str> {
    notes.iter().map(|note| note.key.rsplit('.').next().unwrap()).collect()
}

#[test]
fn all_spellings_give_the_same_policy() {
    let expected = imported(
        "resilience4j.circuitbreaker.instances.pay: {waitDurationInOpenState: 90s, ignoreExceptions: [a.B, a.C]}",
    );
    assert_eq!(["recovery_timeout", "ignore"].map(|key| value(&expected, "pay", key)), ["1m30s", "a.B a.C"]);
    for text in [
        "v: @project.version@\nresilience4j: {circuit-breaker: {backends: {'[pay]': {\n  wait-duration-in-open-state: PT1M30S, ignore_exceptions: 'a.B, a.C'}}}}",
        "\u{feff}! a: b\r\n~.wait_duration_in_open_state = 90000 \r\n~.ignoreExceptions[0]:a.B\r\n~.ignoreExceptions[1] a.\\u0043",
        "w=90S\n~.WaitDurationInOpenState=${w:${x}}\n~.ignore-exceptions=a.X\n#---\n~.ignoreExceptions=a.B,\\\n   a.C",
        "^_WAITDURATIONINOPENSTATE=${WAIT:pt90.0s}\n^_IGNORE_EXCEPTIONS_0_=a.B\n^_IGNORE_EXCEPTIONS_1=a.C",
    ] {
        let text = text.replace('~', "resilience4j.circuitbreaker.instances.pay");
        let result = imported(&text.replace('^', "RESILIENCE4J_CIRCUITBREAKER_INSTANCES_PAY"));
        assert_eq!((&result.config, keys(&result.not_imported)), (&expected.config, vec![]), "{text}");
    }
}

#[test]
fn iso_durations_may_have_days_and_fractions() {
    for (text, ms) in [("P1DT2H3M4S", 93_784_000), ("P2D", 172_800_000), ("+pt0,5s", 500), ("PT90M", 5_400_000)] {
        assert_eq!(values::duration(text).map(|duration| duration.as_millis()), Ok(ms), "{text}");
    }
    for wrong in ["P", "PT", "P1M", "P1Y", "-PT5S", "PT5"] {
        assert_eq!(values::duration(wrong), Err("a duration such as 5s, 5000 or PT5S"), "{wrong}");
    }
}

#[test]
fn a_file_in_latin1_is_refused_with_its_position() {
    let files = [("a.properties".to_owned(), b"a=b\n# caf\xe9\n".to_vec())];
    let error = import(&files, &with_limits(Vec::new())).err().unwrap().to_string();
    assert_eq!(error, "a.properties:2:6: expected UTF-8, got the byte 0xE9; save the file as UTF-8");
}

#[test]
fn instances_inherit_as_in_resilience4j() {
    let result = imported(
        "resilience4j.circuitbreaker:
          configs:
            default: {slidingWindowSize: 20, recordExceptions: a.B, waitDurationInOpenState: 2s, enableExponentialBackoff: on}
            shared: {slidingWindowType: time-based}
            derived: {baseConfig: default, minimumNumberOfCalls: 5}
            direct: {slidingWindowSize: 7}
          instances:
            plain: {failureRateThreshold: 12.5}
            separate: {baseConfig: shared}
            chained: {baseConfig: derived, waitDurationInOpenState: 30s, recordFailurePredicate: a.P}",
    );
    let paths = ["sliding_window.size", "sliding_window.minimum_throughput", "backoff.multiplier", "exceptions"];
    for (service, expected) in [
        ("plain", ["20", "20", "1.5", "a.B resilience4j"]),
        ("separate", ["100s", "100", "1", ""]),
        ("chained", ["20", "5", "1", ""]),
        ("direct", ["7", "7", "1", ""]),
        ("shared", ["-"; 4]),
    ] {
        assert_eq!(paths.map(|path| value(&result, service, path)), expected, "{service}");
    }
    assert_eq!(value(&result, "plain", "failure_criteria.error_rate"), "12.5%");
    assert_eq!(["recovery_mode", "degraded_mode"].map(|key| value(&result, "plain", key)), ["fixed", "off"]);
}

#[test]
fn every_setting_that_is_not_imported_is_listed() {
    let result = imported(
        "resilience4j:
          bulkhead.instances.pay: {maxConcurrentCalls: 3, maxWaitDuration: 10ms}
          timelimiter.instances.pay.timeoutDuration: 2500
          retry.instances.pay.waitDuration: 1s
          circuitbreaker.instances.pay:
            baseConfig: absent
            failureRateThreshold: 150
            slidingWindowSize: ${SIZE}
            minimumNumberOfCalls: ${resilience4j.circuitbreaker.instances.pay.minimum-number-of-calls}
            slowCallDurationThreshold: P1M
            enableExponentialBackoff: true
            slidingWindowSze: 5",
    );
    assert_eq!(
        ["max_concurrent", "timeout", "recovery_timeout"].map(|key| value(&result, "pay", key)),
        ["3", "2s500ms", "1m"]
    );
    assert_eq!(Vec::from_iter(result.not_imported.iter().map(|note| note.line)), [2, 4, 6, 7, 8, 9, 10, 11, 12]);
    assert_eq!(keys(&result.differences), ["maxConcurrentCalls", "timeoutDuration"]);
}

#[test]
fn limits_are_converted_only_on_request() {
    let text =
        "resilience4j: {bulkhead.instances.a.maxConcurrentCalls: 3, timelimiter.instances.a.timeoutDuration: 1s}";
    let result = import(&[("a.yml".to_owned(), text.into())], &Selection::default()).unwrap();
    assert_eq!(["max_concurrent", "timeout"].map(|key| value(&result, "a", key)), ["-"; 2]);
    assert_eq!(result.not_imported.iter().filter(|note| note.reason.contains("--limits")).count(), 2);
}

#[test]
fn profiles_select_documents() {
    let text = "spring.profiles: {active: '${PROFILE:live}', group.live: [prod]}
resilience4j.bulkhead.instances.pay.maxConcurrentCalls: 1
---
spring.config.activate.on-profile: prod & !(eu | us)
resilience4j.bulkhead.instances.pay.max-concurrent-calls: 2";
    for (profiles, calls, lines) in [("", "2", vec![]), ("test", "1", vec![4]), ("prod us", "1", vec![4])] {
        let profiles: Vec<_> = profiles.split_whitespace().map(str::to_owned).collect();
        let result = import(&[("a.yml".to_owned(), text.into())], &with_limits(profiles)).unwrap();
        assert_eq!(value(&result, "pay", "max_concurrent"), calls);
        assert_eq!(Vec::from_iter(result.not_imported.iter().map(|note| note.line)), lines);
    }
}

#[test]
fn names_stay_text() {
    for (written, service) in
        [("[a.b\\:80]", "a.b:80"), (".null", "null"), ("[A#b(\"c\")]", "A#b(\"c\")"), ("[a\\ *]", "a__")]
    {
        let result = imported(&format!("a=b\nresilience4j.bulkhead.instances{written}.maxConcurrentCalls=3"));
        assert_eq!(value(&result, service, "max_concurrent"), "3", "{}", result.config);
    }
}

#[test]
fn errors_name_their_cause() {
    for (text, expected) in [("a: b", "found no key"), ("a: b\n---\nc: d: e", "a.yml:3:")] {
        let error = import(&[("a.yml".to_owned(), text.into())], &with_limits(Vec::new())).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn a_pasted_wait_of_a_bulkhead_or_retry_is_not_called_recovery_timeout() {
    for key in
        ["maxWaitDuration", "waitDuration", "exponentialMaxWaitDuration", "bulkhead.instances.a.max-wait-duration"]
    {
        let error = Config::load(&format!("circuit_breaker: {{{key}: 1s}}"), "").unwrap_err().to_string();
        assert!(error.contains("is not supported"), "{error}");
    }
}

#[test]
fn a_namespace_limits_the_policies_to_its_application() {
    let settings =
        "resilience4j.circuitbreaker: {configs.default.slidingWindowSize: 7, instances.pay.failureRateThreshold: 9}";
    let result = imported(&format!(
        "{settings}\nspring.application.name: cart\nbreakerd.namespace: ${{spring.application.name}}"
    ));
    let sizes = ["cart**", "cart*pay", "pay"].map(|service| value(&result, service, "sliding_window.size"));
    assert_eq!((result.namespace.as_deref(), sizes), (Some("cart"), ["7", "7", "-"].map(str::to_owned)));
    assert!(!result.config.contains("defaults:"), "{}", result.config);
    assert_eq!(
        imported(&format!("{settings}\nbreakerd.namespace: ${{POD_NAMESPACE}}")).config,
        imported(settings).config
    );
    let files = [("a.yml".to_owned(), format!("{settings}\nbreakerd.namespace: my shop").into())];
    assert!(import(&files, &Selection::default()).unwrap_err().to_string().contains("breakerd.namespace"));
}
