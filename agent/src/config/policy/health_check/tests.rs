//! Health checks are parsed completely when they are loaded, and invalid ones are refused then.

use super::*;
use crate::config::Config;

/// Loads a configuration in which `web/INSTANCE` has this check.
fn load(check: &str, instance: &str) -> Result<Config, String> {
    let yaml = format!("services: {{'web/{instance}': {{circuit_breaker: {{health_check: {{{check}}}}}}}}}");
    Config::load(&yaml, "test.yaml").map_err(|errors| errors.to_string())
}

/// Returns the host, port, `Host` header, path and TLS server name.
fn request(check: &str, instance: &str) -> String {
    let config = load(check, instance).unwrap();
    let (server, head, path) = match &config.health_checks().values().next().unwrap().ping {
        Ping::Http { server, head, path, .. } => (server, head, path.to_string()),
        Ping::Grpc { server, head, service } => (server, head, service.clone()),
        other => panic!("{other:?}"),
    };
    let name = server.tls.as_ref().map_or("plain".into(), |tls| tls.server_name.to_str());
    format!("{} {} {} {path} {name}", server.host, server.port, head.authority)
}

#[test]
fn host_header_and_server_name_have_defaults() {
    for (check, instance, expected) in [
        ("http: 'http://web'", "a", "web 80 web / plain"),
        ("http: 'HTTPS://web:443?deep=1#top'", "a", "web 443 web /?deep=1 web"),
        ("http: 'https://{instance}/up'", "10.0.0.5:8443", "10.0.0.5 8443 10.0.0.5:8443 /up 10.0.0.5"),
        ("http: 'https://{instance}/'", "[fd00::5]", "fd00::5 443 [fd00::5] / fd00::5"),
        ("http: 'http://{instance}:81/'", "fd00::5", "fd00::5 81 [fd00::5]:81 / plain"),
        ("http: 'http://my_web./{instance}?a'", "\u{e4}#1", "my_web. 80 my_web. /%C3%A4%231?a plain"),
        ("http: 'https://web/', headers: {HOST: '{instance}.example:1'}", "a", "web 443 a.example:1 / a.example"),
        ("http: 'https://web/', headers: {Host: a}, tls: {server_name: b}", "a", "web 443 a / b"),
        ("grpc: '{instance}/pay.v1.Pay'", "fd00::5:90", "fd00::5 90 [fd00::5]:90 pay.v1.Pay plain"),
        ("grpc: 'web:443', tls: on, headers: {host: pay}", "a", "web 443 pay  pay"),
    ] {
        assert_eq!(request(check, instance), expected, "{check}");
    }
}

#[test]
fn an_invalid_url_is_refused() {
    let urls = "ftp://a/ http:// http://:80/ http://a:/ http://a:0/ http://a:65536/ http://a:8o/ http://a:1:2/ \
        http://[::1/ http://[a]/ http://[::1]x/ http://a..b/ http://10.0.0.256/ http://a<b/ http://a,b/ http://a/<b> \
        http://a/\u{e4} http://me:word@a/ http://a@a/";
    for url in urls.split(' ').chain(["http://a/b c"]) {
        let errors = load(&format!("http: '{url}'"), "a").expect_err(url);
        assert!(errors.contains("health_check.http: expected"), "{errors}");
    }
}

#[test]
fn an_invalid_setting_is_refused_with_its_reason() {
    for (check, instance, expected) in [
        ("http: 'http://{instance}/'", "a:b", "for web/a:b the address is 'a:b', which is not a valid host and port"),
        ("grpc: '{instance}'", "a<b:1", "is not a valid host and port"),
        ("grpc: 'https://a:1'", "a", "for TLS, add tls: on"),
        ("http: 'http://a/', tls: on", "a", "begin the URL with https://"),
        ("http: 'https://a/', tls: off", "a", "always uses TLS"),
        ("http: 'https://a/', tls: {server_name: 'a:1'}", "a", "without a port"),
        ("tcp: '{instance}', tls: {server_name: '{instance}'}", "a:1", "the TLS server name is 'a:1'"),
        ("command: [a], tls: on", "a", "only http, grpc and tcp"),
        ("tcp: 'a:1', headers: {a: b}", "a", "only http and grpc"),
        ("grpc: 'a:1', expected_statuses: 200", "a", "only http checks"),
        ("http: 'http://a/', headers: {'a b': c}", "a", "not a valid header name"),
        ("http: 'http://a/', headers: {a: \"b\\r\\nc: d\"}", "a", "control or non-ASCII"),
        ("http: 'http://a/', headers: {a: b, A: c}", "a", "written twice"),
        ("http: 'http://a/', headers: {a: [b]}", "a", "with a string as the value"),
        ("http: 'http://a/', headers: {Content-Length: 5}", "a", "sets Content-Length itself"),
        ("http: 'http://a/', headers: {Host: 'http://b'}", "a", "the Host header"),
        ("http: 'http://a/', expected_statuses: []", "a", "at least one"),
        ("http: 'http://a/', expected_statuses: [600]", "a", "from 200 to 599"),
        ("http: 'http://a/', expected_statuses: [299-200]", "a", "from 200 to 599"),
        ("http: 'http://a/', expected_statuses: [20xx]", "a", "from 200 to 599"),
    ] {
        let errors = load(check, instance).expect_err(check);
        assert!(errors.contains(expected), "{errors}");
    }
}

#[test]
fn each_limit_is_accepted_and_one_more_is_refused() {
    let list = |count: usize, item: fn(usize) -> String| (0..count).map(item).collect::<Vec<_>>().join(", ");
    for over in [0, 1] {
        for check in [
            format!("http: 'http://a/{}'", "x".repeat(8_191 + over)),
            format!("http: 'http://a/', headers: {{a: {}}}", "x".repeat(8_192 + over)),
            format!("http: 'http://a/', headers: {{{}}}", list(32 + over, |number| format!("h{number}: x"))),
            format!(
                "http: 'http://a/', expected_statuses: [{}]",
                list(64 + over, |number| format!("{}", 200 + number))
            ),
        ] {
            assert_eq!(load(&check, "a").is_ok(), over == 0, "{check}");
        }
    }
}

#[test]
fn a_shown_check_loads_to_the_same_check() {
    for check in [
        "http: 'https://{instance}/up?a=1', headers: {Host: a, X-Key: 007, X-Odd: 'a: \"b\" #c'}, \
         expected_statuses: [204, 3xx, 400-401], tls: {ca_file: /ca.pem, server_name: b}",
        "http: 'https://{instance}'",
        "grpc: '{instance}/pay', tls: on",
        "tcp: '{instance}', tls: off",
    ] {
        let config = load(check, "a:1").unwrap();
        let again = Config::load(&config.show().to_string(), "shown.yaml").unwrap();
        assert_eq!((again.health_checks().len(), again.health_checks()), (1, config.health_checks()));
    }
}
