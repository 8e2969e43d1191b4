//! Edits of files in every style.

use super::*;

const ADAPTIVE: &str = "{detection: adaptive, failure_criteria: {error_rate: 20%}}";

/// The text with this policy for a service, and what that changes.
fn changed(text: &str, name: &str) -> Option<(String, Vec<String>)> {
    let service = ServiceName::parse(name).unwrap();
    let text_now = amended(text, &settings_of(&service, ADAPTIVE).ok()?).ok()?;
    let load = |text: &str| Config::load(text, "test.yaml").unwrap_or_else(|error| panic!("{error}\n{text}")).show();
    let changes = load(&text_now).changes_since(&load(text));
    Some((text_now, changes))
}

#[test]
fn the_settings_change_and_nothing_else_however_the_file_is_written() {
    let files = [
        "",
        "# mine\nhttp: {listen: 7374}",
        "services:\n  # others\n  a: {circuit_breaker: {timeout: 1s}}\n\n# the end\nhttp: {listen: 7374}\n",
        "services: {pay: {circuit_breaker: {timeout: 1s}}} # short\n",
        "services:\n  pay: # nothing yet\n",
        "services:\n    pay: {circuit_breaker: {timeout: 1s, fallback: {strategy: default_value, value: '}#'}}}\t# why\n",
        "services:\n  pay:\n    circuit_breaker: {failure_criteria: {error_rate: 60%, timeout_rate: 50%}}\n  b: {circuit_breaker: {timeout: 2s}}\n",
        "services:\r\n  \"pay\" :\r\n    circuit_breaker:\r\n      timeout: 1s  # slow\r\n      detection: fixed # old\r\n",
        "services:\n  pay:\n    circuit_breaker:\n      failure_criteria:\n        error_rate: 50%  # half\n        timeout_rate: 80%  # p99\n      timeout: 1s\n      # its end\n",
    ];
    for text in files {
        let (now, changes) = changed(text, "pay").unwrap();
        let of_pay = |change: &&String| {
            ["detection", "failure_criteria.error_rate"]
                .iter()
                .any(|key| change.starts_with(&format!("services.pay.circuit_breaker.{key}:")))
        };
        let others = changes.iter().filter(|change| !of_pay(change));
        assert!(
            changes.len() >= 2 && others.clone().all(|change| change.contains("{} -> not set")),
            "{changes:?} by\n{now}"
        );
        let marks = |text: &str| (text.matches('#').count(), text.matches('\r').count() > 0);
        assert_eq!(marks(text), marks(&now), "{now}");
        assert_eq!(changed(&now, "pay").unwrap(), (now, Vec::new()), "again it changes nothing");
    }
}

#[test]
fn unsupported_yaml_syntax_is_refused() {
    let service = ServiceName::parse("pay").unwrap();
    for (text, why) in [
        ("services:\n  pay: *other\n", "pay uses an alias"),
        ("services: !odd {pay: {}}\n", "services uses a tag"),
        ("services: {pay:\n  {}}\n", "services uses braces over several lines"),
    ] {
        assert_eq!(amended(text, &settings_of(&service, ADAPTIVE).unwrap()).unwrap_err().to_string(), why);
    }
}

#[test]
fn names_that_mean_something_are_quoted_and_found_again() {
    for name in ["pay/10.0.0.5:8080", "it's", "7"] {
        let (text, changes) = changed("", name).unwrap();
        assert_eq!(changes.len(), 2, "{text}");
        assert_eq!(changed(&text, name).unwrap(), (text, Vec::new()));
    }
}

fn edited(bytes: &[u8], policy: &str) -> Option<Vec<u8>> {
    let config = Config::load_bytes(bytes, "test.yaml").unwrap();
    amended_file(bytes, &config, &ServiceName::parse("pay").unwrap(), policy).ok().map(|amended| amended.bytes)
}

const PAY: &str = "services:\n  pay:\n    circuit_breaker:\n";

#[test]
fn comments_below_a_replaced_value_stay() {
    let cases = [
        (" 60s  # agreed,\n           # ask first\n", " 5s  # agreed,\n           # ask first\n"),
        (
            "\n        # why\n\n        60s # so long\n        # more\n",
            " 5s\n        # why\n\n        # so long\n        # more\n",
        ),
        ("\n        60s\n", " 5s\n"),
    ];
    let file = |rest: &str| format!("{PAY}      recovery_timeout:{rest}      timeout: 1s\n");
    for (before, after) in cases {
        let bytes = edited(file(before).as_bytes(), "{recovery_timeout: 5s}").unwrap();
        assert_eq!(String::from_utf8(bytes).unwrap(), file(after));
    }
}

#[test]
fn text_and_line_endings_stay_and_the_result_is_utf8() {
    let service = ServiceName::parse("pay").unwrap();
    for ending in ["\n", "\r", "\r\n"] {
        let before = format!("{PAY}      timeout: 1s # größe 👩");
        let after = format!("{before}\n      detection: adaptive\n").replace('\n', ending);
        let plain = before.replace('\n', ending);
        let marked = format!("\u{feff}{plain}");
        let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        let note = ["the edited file is UTF-8 without a byte order mark"];
        for (bytes, notes) in [
            (plain.into_bytes(), &note[..0]),
            (marked.clone().into_bytes(), &note[..]),
            (utf16(u16::to_le_bytes), &note[..]),
            (utf16(u16::to_be_bytes), &note[..]),
        ] {
            let config = Config::load_bytes(&bytes, "test.yaml").unwrap();
            let amended = amended_file(&bytes, &config, &service, "{detection: adaptive}").unwrap();
            assert_eq!(String::from_utf8(amended.bytes).unwrap(), after);
            assert_eq!(amended.notes, notes);
        }
    }
}

#[test]
fn a_new_section_goes_before_the_end_of_the_document() {
    let bytes = edited(b"---\ndrills: off\n...\n", "{failure_threshold: 5}").unwrap();
    assert_eq!(bytes, b"---\ndrills: off\nservices:\n  pay: {circuit_breaker: {failure_threshold: 5}}\n...\n");
}

fn written(text: &str, name: &str, policy: &str) -> Result<Amended, AmendError> {
    amended_file(text.as_bytes(), &Config::load(text, "test.yaml").unwrap(), &ServiceName::parse(name).unwrap(), policy)
}

#[test]
fn a_refusal_names_what_would_be_lost() {
    for (own, policy, why) in [
        ("detection: {false_trip_every: 90d}", "{detection: fixed}", "false_trip_every"),
        ("detection: &shared fixed", "{detection: adaptive}", "detection uses an anchor"),
    ] {
        let error = written(&format!("{PAY}      {own}\n"), "pay", policy).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn writing_and_tuning_keep_the_sensitivity_of_adaptive_detection() {
    let (pay, policy) = (ServiceName::parse("pay").unwrap(), "{detection: adaptive, recovery_timeout: 5s}");
    let detection = "detection: {false_trip_every: 300d, deploy_failures: 4}";
    let expected =
        Config::load(&format!("circuit_breaker: {{{detection}, recovery_timeout: 5s}}"), "test.yaml").unwrap();
    for text in [format!("circuit_breaker: {{{detection}}}\n"), format!("{PAY}      {detection}\n")] {
        assert_eq!(written(&text, "pay", policy).unwrap().config.policy_of(&pay), expected.policy_of(&pay));
        let tuned = Config::load(&text, "test.yaml").unwrap().tuned(&pay, policy).unwrap();
        assert_eq!(tuned.policy_of(&pay), expected.policy_of(&pay));
    }
}

#[test]
fn a_new_entry_starts_no_health_check_and_says_what_it_admits() {
    let text = "services:\n  pay/*: {circuit_breaker: {health_check: {tcp: '{instance}'}}}\n";
    for name in ["pay/x", "pay/127.0.0.1:80"] {
        let amended = written(text, name, ADAPTIVE).unwrap();
        assert!(amended.config.health_checks().is_empty() && amended.notes[0].contains("health_check: off"));
    }
    let named = written(&format!("{text}  pay/127.0.0.1:80:\n"), "pay/127.0.0.1:80", ADAPTIVE).unwrap();
    assert_eq!((named.config.health_checks().len(), named.notes.len()), (1, 0));
    assert!(written("unknown_services: refuse\n", "pay", ADAPTIVE).unwrap().notes[0].contains("no longer rejects"));
}
