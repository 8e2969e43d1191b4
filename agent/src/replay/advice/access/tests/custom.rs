//! The values of `--log-format`.

use super::*;

fn parsed(format: &str) -> AccessFormat {
    AccessFormat::parse(format).unwrap_or_else(|error| panic!("{format}: {error}"))
}

#[track_caller]
fn check_as(format: &str, line: &str, name: &str, began_ms: i64, took_ms: u32) {
    let access = read_as(&parsed(format), line).unwrap_or_else(|error| panic!("{format}: {error}"));
    assert_eq!(only_call(&access), (name.to_owned(), began_ms, took_ms, Http(503)), "{format}");
}

#[test]
fn an_nginx_format_is_the_same_however_it_is_pasted() {
    let line = r#""22/Apr/2026:10:00:00 +0000" "GET /a b" 10.0.0.1, 10.0.0.2 503 pay/a?b 0.250s"#;
    for format in [
        r#""$time_local" "$request" $http_x_forwarded_for $status $host$request_uri ${request_time}s"#,
        "\"$time_local\" \"$request\"\n    $http_x_forwarded_for $status $host$request_uri ${request_time}s\n",
        r#"'"$time_local" "$request" $http_x_forwarded_for $status $host$request_uri ${request_time}s'"#,
        "log_format main escape=default '\"$time_local\" \"$request\" '  # who's calling\r\n\
         \t\"$http_x_forwarded_for $status \" '$host$request_uri ${request_time}s';",
    ] {
        check_as(format, line, "pay", -250, 250);
        check_as(format, &format!("2026-04-22T10:00:00.1Z stdout F {line}"), "pay", -250, 250);
    }
}

#[test]
fn a_format_may_begin_like_a_wrapper_and_have_any_delimiter() {
    check_as("$time_iso8601 $host $status", "2026-04-22T10:00:00+00:00 pay 503", "pay", 0, 0);
    check_as("$time_local $remote_user $status", "22/Apr/2026:12:00:00 +0200 - 503", "", 0, 0);
    let format = r"$msec\t$status|$upstream_addr|$upstream_status|$upstream_response_time";
    check_as(format, "1776852000.000\t503|a:1, b:1|502, 503|0.100, 0.250", "/b:1", -250, 250);
}

#[test]
fn an_nginx_format_that_writes_json_gives_its_keys() {
    let format = r#"log_format json escape=json '{"at": "$msec", "http": {"code": $status},' ' "t": $request_time, "to": "$proxy_host"}';"#;
    check_as(format, r#"{"to":"pay","at":"1776852000.000","http":{"code":503},"t":0.250}"#, "pay", -250, 250);
}

#[test]
fn the_format_strings_of_other_programs_are_read_too() {
    let apache = r#"LogFormat "%h %l %u %t \"%r\" %>s %b \"%{Referer}i\" \"%{User-Agent}i\" %D %v" timed"#;
    check_as(apache, &format!("{COMBINED} 250000 pay"), "pay", 0, 250);
    let envoy = r"%START_TIME% %UPSTREAM_CLUSTER% %REQ(x-id):8% %RESPONSE_CODE% %RESPONSE_FLAGS% %DURATION%\n";
    check_as(envoy, "2026-04-22T10:00:00.310Z pay - 503 - 250", "pay", 310, 250);
    let haproxy = r#"log-format "%ci:%cp [%tr] %b %{+Q}r %ST %Ta""#;
    check_as(haproxy, r#"10.0.0.9:1 [22/Apr/2026:10:00:00.310] pay "GET / HTTP/1.1" 503 250"#, "pay", 310, 250);
}

#[test]
fn assigned_keys_replace_the_usual_ones() {
    let line =
        r#"{"at":1776852000,"status":"done","http":{"code":503},"took":0.25,"took_us":250000,"to":"pay","host":"web"}"#;
    check_as("time=at,status=http.code,duration_s=took,service=to", line, "pay", -250, 250);
    check_as("start=at, status=http.code, duration=took_us", line, "web", 0, 250);
}

#[test]
fn a_name_admits_only_its_own_lines() {
    for name in format::NAMES {
        let is_web_server = ["nginx", "apache"].contains(&name);
        assert_eq!(read_as(&parsed(name), COMBINED).is_ok(), is_web_server, "{name}");
    }
}

#[test]
fn an_unusable_format_is_refused_with_the_reason() {
    for (format, reason) in [
        ("ngnix", "one of nginx, "),
        (r#" - [] "" "#, "single quotes"),
        ("$remote_addr $status", "no time"),
        (r#"{"at": "$msec"}"#, "no status"),
        ("time=at,colour=c", "'colour=c'"),
        (&"$a ".repeat(3_000), "at most 8192 bytes"),
    ] {
        let error = AccessFormat::parse(format).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_line_of_another_format_is_rejected_without_a_long_search() {
    let format = parsed(&format!("{}$msec $status", "$any ".repeat(1_000)));
    assert!(read_as(&format, &"word ".repeat(2_000)).unwrap_err().contains("not in the expected format"));
}

const UPSTREAMS: &str =
    r#"$msec $status $request_time $proxy_host "$upstream_addr" "$upstream_status" "$upstream_response_time""#;

#[test]
fn proxy_host_gets_only_the_attempts_after_an_internal_redirect() {
    let line = r#"1776852000.000 200 0.900 spare "a:1, b:1 : c:1" "502, 502 : 200" "0.400, 0.400 : 0.100""#;
    let access = read_as(&parsed(UPSTREAMS), line).unwrap();
    assert_eq!(only_call(&access), ("spare/c:1".to_owned(), -100, 100, Http(200)));
    assert!(access.summary.to_string().contains("before an internal redirect in 1 call:"));
}

#[test]
fn calls_that_a_breaker_rejected_are_skipped() {
    let line = r#"1776852000.000 503 0.000 breakerd_refused "breakerd_refused" "502" "0.000""#;
    for format in [UPSTREAMS.replace("$upstream_addr", "$other"), UPSTREAMS.replace("$proxy_host", "$other")] {
        assert!(read_as(&parsed(&format), line).unwrap_err().contains("answered by the proxy"));
    }
}

#[test]
fn implausible_seconds_are_pointed_out_and_can_be_overridden() {
    let caddy = r#"{"ts":1776852000,"logger":"http.log.access","request":{"host":"pay"},"duration":250,"status":503}"#;
    let is_doubted = |line: &str| read(line).summary.to_string().contains("--log-format duration_ms=");
    assert!(is_doubted(caddy) && is_doubted(r#"{"ts":1776852000,"status":200,"request_time":12.5}"#));
    assert!(!is_doubted(&caddy.replace(":250", ":0.25")));
    check_as("duration_ms=duration", caddy, "pay", -250, 250);
    assert!(!read_as(&parsed("duration_s=duration"), caddy).unwrap().summary.to_string().contains("assumed"));
}

#[test]
fn an_assigned_key_must_be_in_some_line() {
    let log = "{\"ts\":1776852000,\"status\":200}\n{\"ts\":1776852000,\"status\":200,\"to\":{\"name\":\"pay\"}}";
    assert_eq!(read_as(&parsed("service=to.name"), log).unwrap().services.len(), 2);
    for (format, key) in [("service=to.nam", "'to.nam'"), ("time=at", "'at'")] {
        assert!(read_as(&parsed(format), log).unwrap_err().contains(key));
    }
}

#[test]
fn status_skips_log_levels_and_host_prefers_names_to_addresses() {
    check(
        r#"{"ts":1776852000,"status":"info","status_code":503,"host":"192.0.2.1","vhost":"pay"}"#,
        "pay",
        0,
        0,
        Http(503),
    );
    check(&serde_json::json!({"ts": 1, "status": "info", "message": COMBINED}).to_string(), "", 0, 0, Http(503));
}
