//! Tests names at each limit, and one step past it.

use super::{
    HOST_ID_MAX, HOST_NAME_MAX, HostId, NAME_MAX, NAMESPACE_MAX, NAMESPACED_MAX, NameError, SEGMENTS_MAX, ServiceName,
};

fn error(text: &str) -> Option<NameError> {
    ServiceName::parse(text).err()
}

#[test]
fn a_name_has_at_most_so_many_bytes_and_segments() {
    assert_eq!(error(&"a".repeat(NAME_MAX)), None);
    assert_eq!(error(&"a".repeat(NAME_MAX + 1)), Some(NameError::TooLong { bytes: NAME_MAX + 1 }));
    assert_eq!(error(&"ä".repeat(NAME_MAX / 2 + 1)), Some(NameError::TooLong { bytes: NAME_MAX + 2 }));
    assert_eq!(error(&["a"; SEGMENTS_MAX].join("/")), None);
    let segments = SEGMENTS_MAX + 1;
    assert_eq!(error(&vec!["a"; segments].join("/")), Some(NameError::TooDeep { segments }));
}

#[test]
fn a_name_has_no_empty_segment_and_no_character_that_means_something_else() {
    assert_eq!(error(""), Some(NameError::Empty));
    for text in ["/", "/a", "a/", "a//b"] {
        assert_eq!(error(text), Some(NameError::EmptySegment), "{text}");
    }
    for (text, character) in [("a b", ' '), ("a\nb", '\n'), ("a\u{0}", '\u{0}'), ("a/*", '*'), ("a\u{a0}b", '\u{a0}')] {
        assert_eq!(error(text), Some(NameError::BadCharacter { character }), "{text:?}");
    }
    for text in ["payments/10.0.0.5:8080", "größe", "[::1]:80", "a-b_c.d"] {
        assert_eq!(error(text), None, "{text}");
    }
}

#[test]
fn a_parent_is_the_path_without_its_last_segment() {
    let name = ServiceName::parse("a/b/c").unwrap();
    let above: Vec<_> = std::iter::successors(Some(name), ServiceName::parent).map(|name| name.to_string()).collect();
    assert_eq!(above, ["a/b/c", "a/b", "a"]);
}

#[test]
fn every_error_says_what_is_wrong() {
    for (text, word) in [("", "empty"), ("a//b", "segment"), ("a b", "' '"), ("a/b/c/d/e", "5"), ("*", "'*'")] {
        let message = error(text).unwrap().to_string();
        assert!(message.contains(word), "{text:?}: {message}");
    }
}

#[test]
fn a_character_that_nobody_sees_is_refused_with_its_code_point() {
    let hidden =
        ['\u{ad}', '\u{61c}', '\u{200b}', '\u{200d}', '\u{200e}', '\u{202e}', '\u{2060}', '\u{feff}', '\u{e0041}'];
    for character in hidden {
        for text in [format!("pay{character}ments"), format!("payments{character}"), format!("{character}payments")] {
            assert_eq!(error(&text), Some(NameError::Invisible { character }), "{text:?}");
        }
        assert!(
            ServiceName::from_peer(&format!("pay{character}ments")).is_ok(),
            "a peer of another release may say so"
        );
    }
    assert!(error("pay\u{200b}").unwrap().to_string().contains("U+200B"));
}

#[test]
fn joiners_and_selectors_are_allowed_where_they_affect_rendering() {
    let written = [
        "می\u{200c}خواهم",
        "क्\u{200d}ष",
        "അവന്\u{200d}",
        "👩\u{200d}🔬-lab",
        "❤\u{fe0f}",
        "1\u{fe0f}\u{20e3}",
        "葛\u{e0100}城",
    ];
    for text in
        written.into_iter().chain(["cafe\u{301}", "🇩🇪", "🏴\u{e0067}\u{e0062}\u{e0065}\u{e006e}\u{e0067}\u{e007f}"])
    {
        assert_eq!(error(text), None, "{text}");
    }
    assert!(error("می\u{200c}").is_some(), "at a word's end it parts nothing");
    assert!(error("pay👩\u{200d}ments").is_some());
}

/// Hosts of different releases must derive the same id, so the hash is fixed.
#[test]
fn a_long_host_name_becomes_a_distinct_id_that_is_its_own_id() {
    let fits = "n".repeat(HOST_ID_MAX);
    assert_eq!(HostId::new(&fits).as_str(), fits);
    let [one, two] = ["1", "2"].map(|end| HostId::new(&format!("{}{end}", "n".repeat(HOST_NAME_MAX - 1))));
    assert_eq!(one.as_str(), format!("{}~078435b46fbe2c6c", "n".repeat(47)));
    assert_ne!(one, two);
    assert_eq!(HostId::new(one.as_str()), one);
    assert_eq!(HostId::new(&"ä".repeat(40)).as_str().len(), HOST_ID_MAX - 1);
}

#[test]
fn every_name_of_a_proxy_is_fitted_to_a_service() {
    let fitted = |text: &str| ServiceName::fitted(text).map(|name| name.to_string());
    for (text, name) in [
        ("outbound|80||pay.shop.svc", "outbound|80||pay.shop.svc"),
        ("größe", "größe"),
        ("shop/payments/80", "shop/payments/80"),
        ("outbound|443||*.example.com", "outbound|443||_.example.com"),
        ("httproute/shop/payments/rule/0", "httproute_shop_payments_rule_0"),
        ("xdstp://shop/pay ments\u{200b}", "xdstp:__shop_pay_ments_"),
    ] {
        assert_eq!(fitted(text).as_deref(), Some(name));
    }
    assert_eq!(fitted(""), None);
    let [one, other] = ["a", "b"].map(|end| fitted(&("ö".repeat(150) + end)).unwrap());
    assert_ne!(one, other);
    assert!(ServiceName::parse(&format!("{one}/[2001:0db8:1111:2222:3333:4444:5555:6666]:65535")).is_ok());
}

#[test]
fn a_full_name_reaches_peers_in_a_form_that_no_application_can_use() {
    let longest = format!("{}*{}", "n".repeat(NAMESPACE_MAX), "s".repeat(NAMESPACED_MAX - NAMESPACE_MAX));
    for text in ["test*a/b/c/d", &longest] {
        let name = ServiceName::parse(text).unwrap();
        assert_eq!(ServiceName::check_path(&name.for_peers()), Ok(()), "the rule of earlier releases");
        assert!(ServiceName::parse(&name.for_peers()).is_err());
        assert_eq!(ServiceName::from_peer(&name.for_peers()), Ok(name));
    }
    let long_namespace = format!("{}*a", "n".repeat(NAMESPACE_MAX + 1));
    for text in ["*a", "a*", "a*/b", "a/b*c", "a*b*c", "a:1*b", &long_namespace, &format!("{longest}s")] {
        assert!(ServiceName::parse(text).is_err(), "{text}");
    }
    assert_eq!(ServiceName::fitted("test*api").unwrap().as_str(), "test_api");
}
