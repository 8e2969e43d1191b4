//! Tests which names of failures match each other, and that their spelling does not matter.

use proptest::prelude::*;

use super::{KIND_MAX, Kind, KindError};

fn covers(listed: &str, reported: &str) -> bool {
    Kind::parse(listed).unwrap().covers(Kind::parse(reported).unwrap().cause())
}

#[test]
fn a_kind_is_a_word_of_limited_length_without_control_characters() {
    assert!(Kind::parse(&"k".repeat(KIND_MAX)).is_ok());
    for bad in ["", "a\tb", "a\u{7f}", &"k".repeat(KIND_MAX + 1)] {
        assert_eq!(Kind::parse(bad), Err(KindError), "{bad:?}");
    }
}

#[test]
fn both_released_names_for_a_misused_database_match() {
    assert!(covers("db_misuse", "misuse") && covers("misuse", "db_misuse"));
}

#[test]
fn class_names_match_with_long_packages_and_enclosing_classes() {
    assert!(covers(
        "org.springframework.web.reactive.function.client.WebClientResponseException",
        "web_client_response"
    ));
    assert!(covers("shop.Api$Down", "down"));
    assert!(covers("org.springframework.web.client.HttpServerErrorException", "http_503"));
    assert!(!covers("org.springframework.web.client.HttpServerErrorException$BadGateway", "http_503"));
    assert_eq!(Kind::parse(&format!("{}Down", "shop.".repeat(51))), Err(KindError));
}

#[test]
fn a_sqlstate_class_covers_its_states() {
    assert!(covers("connect", "sql_57p01") && covers("connect", "sql_53300") && !covers("connect", "sql_57p05"));
    assert!(covers("sql_57", "sql_57p01") && covers("SQL 57P01", "sql_57p01"));
    assert!(
        !covers("sql_57p03", "sql_57p01") && !covers("sql_23", "sql_57p01") && !covers("SQLException", "sql_23505")
    );
}

/// One client's name for a failure must match another client's name for it.
#[test]
fn the_words_of_a_family_stand_for_one_another() {
    for family in [
        &[
            "connect",
            "ConnectionException",
            "ConnectionError",
            "ConnectError",
            "connect_error",
            "java.net.ConnectException",
            "requests.exceptions.ConnectionError",
            "URLError",
            "os_error",
            "ConnectionRefusedError",
            "connection_refused",
            "connection refused",
            "ECONNREFUSED",
        ][..],
        &["timeout", "Timeout", "TimeoutException", "TimeoutError", "ReadTimeout", "ETIMEDOUT", "DEADLINE_EXCEEDED"],
        &["http_503", "HTTP 503", "503", "http-503", "ServiceUnavailableException"],
        &["UNAVAILABLE", "unavailable", "grpc_14", "StatusCode.UNAVAILABLE", "grpc_unavailable"],
        &["ValidationError", "validation_error", "VALIDATION ERROR", "shop::ValidationException"],
        &["connection_reset", "ConnectionResetError", "ECONNRESET"],
    ] {
        for (listed, reported) in family.iter().flat_map(|one| family.iter().map(move |other| (one, other))) {
            assert!(covers(listed, reported), "{listed} must stand for {reported}");
        }
    }
}

#[test]
fn a_general_word_stands_for_special_ones_and_not_the_other_way_round() {
    for (general, special) in [
        ("connect", "ConnectionResetError"),
        ("ConnectionError", "BrokenPipeError"),
        ("connect", "ConnectTimeout"),
        ("5xx", "http_503"),
        ("http_5xx", "502"),
        ("HTTPError", "http_404"),
        ("HTTPError", "5xx"),
    ] {
        assert!(covers(general, special), "{general} stands for {special}");
        assert!(!covers(special, general), "{special} is not every {general}");
    }
}

#[test]
fn a_class_matches_by_its_name_and_not_by_its_family() {
    let classes = ["UniqueViolation", "IntegrityError", "OSError", "Exception"];
    let reported = Kind::parse("unique_violation").unwrap().with_classes(classes.into_iter());
    let matches = |listed| Kind::parse(listed).unwrap().is_class_of(&reported);
    assert_eq!(["IntegrityError", "psycopg.IntegrityError", "integrity_error", "Exception"].map(matches), [true; 4]);
    assert_eq!(["connect", "ConnectionError", "DataError", "timeout"].map(matches), [false; 4]);
}

#[test]
fn a_list_catches_what_commands_return() {
    assert!(covers("ConnectionRefusedError", "exit_7") && covers("exit_7", "exit_7"));
    assert!(covers("Timeout", "exit_28") && covers("TimeoutException", "exit_124"));
    assert!(!covers("connect", "exit_1"));
}

#[test]
fn kinds_with_different_meanings_do_not_match() {
    for (listed, reported) in [
        ("ConnectionResetError", "ConnectionRefusedError"),
        ("ConnectionRefusedError", "ConnectionResetError"),
        ("ReadTimeout", "ConnectTimeout"),
        ("timeout", "connect"),
        ("4xx", "http_503"),
        ("503", "grpc_14"),
        ("http_503", "http_504"),
        ("exit_1", "exit_2"),
        ("14", "grpc_14"),
        ("v1.2", "v2.2"),
        ("Error", "Exception"),
        ("!", "?"),
    ] {
        assert!(!covers(listed, reported), "{listed} does not stand for {reported}");
    }
}

proptest! {
    #[test]
    fn every_word_stands_for_itself_however_it_is_spelled(
        words in prop::collection::vec("[a-z]{1,6}[0-9]?", 1..5), joint in "[-_ ]", ending in "(|Error|Exception)",
    ) {
        let joined = words.join(&joint);
        let camel: String = words.iter().map(|word| word[..1].to_uppercase() + &word[1..]).collect();
        for spelled in [joined.clone(), joined.to_uppercase(), camel + &ending] {
            prop_assert!(covers(&joined, &spelled) && covers(&spelled, &joined), "{} and {}", joined, spelled);
        }
    }

    #[test]
    fn any_text_is_read_and_stands_for_itself(text in "\\PC{1,16}") {
        if let Ok(kind) = Kind::parse(&text) {
            prop_assert!(kind.covers(kind.cause()));
            prop_assert!(!kind.is_within(&kind));
        }
    }
}
