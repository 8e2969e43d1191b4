//! Lines of every format and wrapper. Those of nginx, Apache, HAProxy, Envoy, Traefik and Caddy are shaped like what
//! the programs write; those of ingress-nginx, Istio and AWS follow their documentation.

mod custom;
mod files;
mod wrappers;

use proptest::prelude::*;

use super::*;
use crate::proxies::attempt::Attempt::{CallerLeft, ConnectFailed, Connected, Grpc, Http, TimedOut, UploadCancelled};

/// 2026-04-22T10:00:00Z.
const TEN: u64 = 1_776_852_000_000;

const COMBINED: &str =
    r#"10.0.0.9 - - [22/Apr/2026:12:00:00 +0200] "GET /a HTTP/1.1" 503 12 "-" "a \"b\" 9.000 [c] d\\""#;

/// A call: `service/instance`, its start in milliseconds after [`TEN`], its duration, and how it ended.
type Seen = (String, i64, u32, Attempt);

fn read_as(format: &AccessFormat, log: &str) -> Result<Access, String> {
    let mut reader = AccessReader::new(format);
    reader.read("log", log.as_bytes()).and_then(|()| reader.finish()).map_err(|error| error.to_string())
}

fn read(log: &str) -> Access {
    read_as(&AccessFormat::default(), log).unwrap_or_else(|error| panic!("{error}"))
}

fn refusal(log: &str) -> String {
    read_as(&AccessFormat::default(), log).expect_err(log)
}

fn only_call(access: &Access) -> Seen {
    let [service] = &access.services[..] else { panic!("{access:?}") };
    let [call] = service.calls[..] else { panic!("{access:?}") };
    let instance = call.last.instance.map(|index| format!("/{}", service.instances[usize::from(index)]));
    let name = format!("{}{}", service.service, instance.unwrap_or_default());
    (name, call.began_ms as i64 - TEN as i64, call.took_ms, call.last.attempt)
}

#[track_caller]
fn check(line: &str, name: &str, began_ms: i64, took_ms: u32, attempt: Attempt) {
    assert_eq!(only_call(&read(line)), (name.to_owned(), began_ms, took_ms, attempt), "{line}");
}

#[track_caller]
fn check_skipped(line: &str, why: &str) {
    assert!(refusal(line).contains(why), "{}", refusal(line));
}

#[test]
fn every_case_of_the_shared_table_counts_as_it_does_live() {
    let table: serde_json::Value =
        serde_json::from_str(include_str!("../../../../../tests/data/outcomes.json")).unwrap();
    let nginx = |status: &serde_json::Value| COMBINED.replace("503", &status.to_string());
    let statuses = table["http"].as_array().unwrap().iter().map(|case| (case, nginx(&case["status"])));
    let endings = table["proxies"].as_array().unwrap().iter().flat_map(|case| {
        let (envoy, haproxy) = (&case["envoy"], &case["haproxy"]);
        let envoy = format!(
            r#"[2026-04-22T10:00:00.000Z] "GET / HTTP/1.1" {} {} 0 0 9 - "-" "curl" "id" "pay" "10.0.0.5:80""#,
            envoy[0],
            envoy[1].as_str().unwrap()
        );
        let haproxy = format!(
            r#"10.0.0.9:4 [22/Apr/2026:10:00:00.000] in pay/a 0/0/0/9/9 {} 0 - - {}-- 1/1/0/0/0 0/0 "GET / HTTP/1.1""#,
            haproxy[0],
            haproxy[1].as_str().unwrap()
        );
        [(case, envoy), (case, haproxy)]
    });
    for (case, line) in statuses.chain(endings) {
        let report = only_call(&read(&line)).3.report();
        assert_eq!(serde_json::to_value(report.outcome).unwrap(), case["outcome"], "{line}");
        let number = case["status"].as_u64().filter(|_| case["outcome"] == "ignored").map(|of| format!("http_{of}"));
        assert_eq!(report.kind.as_deref(), case["kind"].as_str().or(number.as_deref()), "{line}");
    }
}

#[test]
fn web_servers_log_the_end_and_perhaps_the_virtual_host() {
    check(COMBINED, "", 0, 0, Http(503));
    check(r#"::1 - John Doe [22/Apr/2026:10:00:00 +0000] "GET / HTTP/1.0" 304 -"#, "", 0, 0, Http(304));
    check(r#"10.0.0.9 - - [2026-04-22T10:00:00+00:00] "GET / HTTP/1.1" 499 0 5.000"#, "", -5_000, 5_000, CallerLeft);
    check(&format!("pay.example:443 {COMBINED}"), "pay.example:443", 0, 0, Http(503));
    check(r#"{"msec":1776852000,"status":200,"host":"gr\\xC3\\xB6\\xC3\\x9Fe"}"#, "größe", 0, 0, Http(200));
    check(&format!("*.example {COMBINED}"), "_.example", 0, 0, Http(503));
    check(&format!("192.0.2.7 {COMBINED}"), "", 0, 0, Http(503));
    check_skipped(r#"10.0.0.9 - - [22/Apr/2026:10:00:00 +0000] "-" 408 0 "-" "-""#, "without a request");
    check_skipped(&COMBINED.replace("Apr", "Avr"), "invalid time");
}

#[test]
fn appended_durations_are_read_by_name_or_with_a_printed_assumption() {
    for (appended, is_assumed) in [
        ("0.250", true),
        (r#""0.250""#, true),
        (r#""-" 0.250 0.249 pipe"#, true),
        (r#"2.75 1776852000.000 0.250 "-""#, true),
        ("took=250ms", true),
        ("uct=0.001 rt=0.250", false),
        (r#"request_time="0.250""#, false),
    ] {
        let line = format!("{COMBINED} {appended}");
        check(&line, "", -250, 250, Http(503));
        assert_eq!(read(&line).summary.to_string().contains("assumed:"), is_assumed, "{appended}");
    }
    check(&format!(r#"{COMBINED} rt=0.704 uht="0.003" urt="0.703" host=pay"#), "pay", -704, 3, Http(503));
    let integer = format!("{COMBINED} 24065");
    check(&integer, "", 0, 0, Http(503));
    assert!(read(&integer).summary.to_string().contains("ambiguous:"));
}

#[test]
fn ingress_nginx_lists_attempts_and_has_none_without_endpoints() {
    let line = |status: u16, rest: &str| {
        format!(
            r#"10.0.0.9 - - [22/Apr/2026:10:00:00 +0000] "GET / HTTP/1.1" {status} 2 "-" "curl" 85 0.100 {rest} 00aa"#
        )
    };
    check(&line(200, "[pay-80] [] 10.0.0.5:80 2 0.090 200"), "pay-80/10.0.0.5:80", -100, 90, Http(200));
    check(&line(200, "[pay-80] 10.0.0.5:80 2 0.090 200"), "pay-80/10.0.0.5:80", -100, 90, Http(200));
    check(&line(500, "[pay-80] [canary-80] 10.0.0.5:80 2 0.090 500"), "canary-80/10.0.0.5:80", -100, 90, Http(500));
    check(&line(499, "[pay-80] [] 10.0.0.5:80 0 0.100 -"), "pay-80/10.0.0.5:80", -100, 100, CallerLeft);
    check(&line(101, "[pay-80] [] 10.0.0.5:80 0 0.100 101"), "pay-80/10.0.0.5:80", -100, 0, Http(101));
    check(&line(503, "[pay-80] [] - - - -"), "pay-80", -100, 100, Http(503));
    check(&line(502, "[pay-80] [] pay-80 0 0.000 502"), "pay-80", -100, 0, Http(502));
    let error_page = line(200, "[pay-80] [] 10.0.0.5:80 : 10.0.0.7:80 0 : 2 0.090 : 0.010 504 : 200");
    check(&error_page, "pay-80/10.0.0.5:80", -100, 90, TimedOut);
    check_skipped(&line(308, "[pay-80] [] - - - -"), "answered by the proxy");
    check_skipped(&line(503, "[-] [] - - - -"), "answered by the proxy");

    for client in ["10.0.0.9 - [10.0.0.9]", "2001:db8::1234 - [2001:db8::1234]", "10.0.0.9 - [192.0.2.1, 10.0.0.9]"] {
        let older = |rest| line(500, rest).replace("10.0.0.9", client);
        check(&older("[pay-80] 10.0.0.5:80 2 0.090 500"), "pay-80/10.0.0.5:80", -100, 90, Http(500));
        check(&older("[pay-80] [fd00::5]:80 2 0.090 500"), "pay-80/[fd00::5]:80", -100, 90, Http(500));
        check(&older("[pay-80]"), "pay-80", -100, 100, Http(500));
    }

    let retried = line(200, "[pay-80] [] 10.0.0.5:80, 10.0.0.6:80 0, 2 0.070, 0.030 504, 200");
    check(&retried, "pay-80/10.0.0.6:80", -30, 30, Http(200));
    assert_eq!(*read(&retried).services[0].retries[0], [InstanceAttempt { attempt: TimedOut, instance: Some(0) }]);
}

#[test]
fn haproxy_is_read_by_its_termination_state() {
    let line = |rest: &str| format!("10.0.1.2:33317 [22/Apr/2026:10:00:00.655] web~ {rest} 1/1/0/0/0 0/0");
    let http = |rest: &str| line(rest) + r#" {pay.example} "GET / HTTP/1.1""#;
    check(&http("pay/a 0/0/0/21/702 200 72 - - ----"), "pay/a", 655, 21, Http(200));
    check(&http("pay/a 0/0/0/1/+3 101 +72 - - --NI"), "pay/a", 655, 1, Http(101));
    check(&http("pay/a 0/0/0/-1/1001 504 198 - - sH--"), "pay/a", 655, 1_001, TimedOut);
    check(&http("pay/a 0/0/0/-1/302 400 206 - - CH--"), "pay/a", 655, 302, CallerLeft);
    check(&http("pay/<NOSRV> 0/-1/-1/-1/0 503 217 - - SC--"), "pay", 655, 0, ConnectFailed);
    let upload = |end: &str| http(&format!("pay/a 0/0/0/-1/900 -1 0 - - {end}")).replace("GET", "PUT");
    check(&upload("CD--"), "pay/a", 655, 900, UploadCancelled);
    check(&upload("sD--"), "pay/a", 655, 900, TimedOut);
    check(&upload("CD--").replace("PUT", "GET"), "pay/a", 655, 900, CallerLeft);
    check_skipped(&http("web/<NOSRV> 0/-1/-1/-1/0 503 66 - - LR--"), "answered by the proxy");
    check(&line("db/a 1/2/60000 1400 --"), "db/a", 655, 2, Connected);
    check(&line("db/a 1/2/60000 0 sD"), "db/a", 655, 2, Connected);
    check(&line("db/b 1/-1/300 0 SC"), "db/b", 655, 300, ConnectFailed);
}

#[test]
fn envoy_and_istio_are_read_by_their_flags() {
    let agent = r#""-" "a "b" [c] d\" "e526e8a9" "pay.example""#;
    let line =
        |middle: &str, end: &str| format!(r#"[2026-04-22T10:00:00.310Z] "GET / HTTP/1.1" {middle} {agent} {end}"#);
    let (host, name) = (r#""10.0.0.5:80""#, "pay.example/10.0.0.5:80");
    check(&line("200 - 0 9 702 22", host), name, 310, 22, Http(200));
    check(&line("101 UC 0 0 702 -", host), name, 310, 0, Http(101));
    check(&line("504 UT 0 24 1003 -", host), name, 310, 1_003, TimedOut);
    check(&line("0 DC 0 0 300 -", host), name, 310, 300, CallerLeft);
    check(&line("0 DC 90000 0 300 -", host), name, 310, 300, UploadCancelled);
    check(&line("408 SI 1000 14 300 -", host), name, 310, 300, UploadCancelled);
    check(&line("408 SI 5403533 14 300 -", host), name, 310, 300, TimedOut);
    let hang = read(&[line("200 - 9000 9 5 5", host), line("0 DC 9000 0 300 -", host)].join("\n"));
    assert_eq!(hang.services[0].calls[1].last.attempt, CallerLeft, "the request has the usual size");
    check(&line("503 UH 0 19 0 -", r#""-""#), "pay.example", 310, 0, Http(503));
    check_skipped(&line("503 - 0 0 0 -", r#""-""#), "answered by the proxy");
    check_skipped(&line("400 DPE 0 11 0 -", r#""-""#), "answered by the proxy");
    check_skipped(&line("429 UAEX 0 0 0 -", r#""-""#), "answered by the proxy");

    let end = format!("{host} outbound|80||pay.shop.svc - 10.0.0.1:80 10.0.0.9:4000 - default");
    let name = "outbound|80||pay.shop.svc/10.0.0.5:80";
    check(&line(r#"503 - via_upstream - "-" 0 2 25 22"#, &end), name, 310, 22, Http(503));
    check(
        &line(r#"503 URX,UF upstream_reset{a} - "delayed connect error: 111" 0 98 3 -"#, &end),
        name,
        310,
        3,
        ConnectFailed,
    );
    let tcp =
        |flags: &str| line(&format!(r#"0 {flags} - - "-" 90 98 60000 -"#), &end).replace("GET / HTTP/1.1", "- - -");
    check(&tcp("-"), name, 310, 0, Connected);
    check(&tcp("UF,URX"), name, 310, 60_000, ConnectFailed);

    let json = r#"{"start_time":"2026-04-22T10:00:00.250Z","response_code":200,"response_flags":"-","duration":9,"grpc_status":"Unavailable","upstream_service_time":null,"upstream_cluster":"pay","upstream_host":"10.0.0.5:80"}"#;
    check(json, "pay/10.0.0.5:80", 250, 9, Grpc(14));
    assert!(!read(json).summary.to_string().contains("assumed"));
}

#[test]
fn inbound_services_of_istio_are_named_by_their_host() {
    let text = r#"[2026-04-22T10:00:00.000Z] "GET / HTTP/1.1" 200 - via_upstream - "-" 0 2 5 5 "-" "curl" "id" "HOST" "10.0.0.5:80" inbound|80|| 127.0.0.6:4000 10.0.0.5:80 10.0.0.9:4000 SNI default"#;
    let json = r#"{"start_time":"2026-04-22T10:00:00.000Z","response_code":200,"duration":5,"authority":"HOST","upstream_host":"10.0.0.5:80","upstream_cluster":"inbound|80||","requested_server_name":"SNI"}"#;
    for (authority, server_name, host) in [
        ("shop.example", "outbound_.80_.v1_.pay.shop.svc", "pay.shop.svc"),
        ("pay:80", "-", "pay"),
        ("10.0.0.5:80", "-", "10.0.0.5"),
        ("[fd00::5]:80", "-", "[fd00::5]"),
    ] {
        for line in [text, json].map(|line| line.replace("HOST", authority).replace("SNI", server_name)) {
            check(&line, &format!("inbound|80||{host}/10.0.0.5:80"), 0, 5, Http(200));
        }
    }

    let line = |pod: &str, server_name: &str| {
        text.replace("10.0.0.5", pod).replace("HOST", "shop.example").replace("SNI", server_name) + "\n"
    };
    let mixed = read(&(line("10.0.0.5", "outbound_.80_._.pay") + &line("10.0.0.5", "-") + &line("10.0.0.6", "-")));
    let calls: Vec<_> = mixed.services.iter().map(|service| (service.service.as_str(), service.calls.len())).collect();
    assert_eq!(calls, [("inbound|80||pay", 2), ("inbound|80||shop.example", 1)]);
    assert!(mixed.summary.to_string().contains("2 inbound calls without a TLS server name"), "{}", mixed.summary);
}

#[test]
fn traefik_logs_the_start_and_no_status_for_an_upgrade() {
    let line = |status: u16, rest: &str| {
        format!(r#"10.0.0.9 - - [22/Apr/2026:10:00:00 +0000] "GET / HTTP/1.1" {status} 2 "-" "-" 7 {rest} 703ms"#)
    };
    let routed = r#""pay@file" "http://10.0.0.5:80""#;
    check(&line(502, routed), "pay@file/10.0.0.5:80", 0, 703, Http(502));
    check(&line(0, routed), "pay@file/10.0.0.5:80", 0, 0, Http(101));
    check(&line(503, r#""pay@file" "-""#), "pay@file", 0, 703, Http(503));
    check_skipped(&line(404, r#""-" "-""#), "answered by the proxy");

    let json = r#"{"DownstreamStatus":499,"Duration":301057295,"OriginStatus":499,"RouterName":"r@file","ServiceAddr":"10.0.0.5:80","ServiceName":"pay@file","StartUTC":"2026-04-22T10:00:00.134360237Z","time":"2026-04-22T10:00:00Z"}"#;
    check(json, "pay@file/10.0.0.5:80", 134, 301, CallerLeft);
    let no_instance = r#"{"DownstreamStatus":503,"Duration":61335,"OriginStatus":0,"RouterName":"r@file","StartUTC":"2026-04-22T10:00:01Z"}"#;
    let both = read(&format!("{json}\n{no_instance}"));
    assert_eq!((both.services.len(), both.services[0].failed), (1, 1));
}

#[test]
fn caddy_logs_seconds_and_repeats_failures_in_its_error_log() {
    let json = r#"{"level":"info","ts":1776852000.75,"logger":"http.log.access.log0","request":{"host":"pay"},"duration":0.25,"status":200,"resp_headers":{"Content-Type":["text/html"]}}"#;
    check(json, "pay", 500, 250, Http(200));
    check(&json.replace("text/html", "text/event-stream"), "pay", 500, 0, Http(200));
    check(&json.replace(":200", ":0").replace("0.25,", "\"250ms\","), "pay", 500, 250, CallerLeft);
    check(&format!("{json}\n{}", json.replace("log.access", "log.error")), "pay", 500, 250, Http(200));
    let fields = r#"{"request": {"host": "pay"}, "duration": 0.25, "status": 504}"#;
    let console =
        format!("2026/04/22 10:00:00.750\t\u{1b}[34mINFO\u{1b}[0m\thttp.log.access\thandled request\t{fields}");
    check(&console, "pay", 500, 250, TimedOut);
}

#[test]
fn a_load_balancer_names_the_target_group() {
    let line = |middle: &str, group: &str| {
        format!(
            r#"h2 2026-04-22T10:00:06.000000Z app/shop/50dc 192.0.2.1:2817 {middle} 34 366 "GET https://shop:443/ HTTP/2.0" "curl" ECDHE TLSv1.2 {group} "Root=1-58" "shop" "-" 1 2026-04-22T10:00:00.100000Z "forward" "-" "-""#
        )
    };
    let pay = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:targetgroup/pay/73e2";
    check(&line("10.0.0.5:80 0.000 0.048 0.000 500 500", pay), "pay/10.0.0.5:80", 100, 48, Http(500));
    check(&line("10.0.0.5:80 -1 -1 -1 460 -", pay), "pay/10.0.0.5:80", 100, 5_900, CallerLeft);
    check(&line("10.0.0.5:80 -1 -1 -1 504 -", pay), "pay/10.0.0.5:80", 100, 5_900, TimedOut);
    check(&line("- 0.000 0.048 0.000 200 200", pay), "pay", 100, 48, Http(200));
    check(&line("- -1 -1 -1 503 -", pay), "pay", 100, 5_900, Http(503));
    check_skipped(&line("- -1 -1 -1 503 -", "-"), "answered by the proxy");
}

#[test]
fn json_may_use_the_usual_keys() {
    for line in [
        r#"{"time_iso8601":"2026-04-22T12:00:00+02:00","status":"503","request_time":"0.250","proxy_host":"pay"}"#,
        r#"{"msec":"1776852000.000","status":503,"upstream_response_time":"0.250","service":"pay"}"#,
        r#"{"ts":1776852000000,"status":503,"duration_ms":250,"host":"pay"}"#,
        r#"{"time":"22/Apr/2026:10:00:00 +0000","status_code":503,"duration":250,"vhost":"pay"}"#,
    ] {
        check(line, "pay", -250, 250, Http(503));
        assert_eq!(read(line).summary.to_string().contains("assumed: duration"), line.contains("\"duration\""));
    }
    let refused = r#"{"msec":1776852000,"status":502,"upstream_status":"502","upstream_header_time":"-"}"#;
    check(refused, "", 0, 0, ConnectFailed);
    check_skipped(r#"{"msec":1776852000,"status":503,"upstream_addr":""}"#, "answered by the proxy");
    check_skipped(r#"{"msec":1776852000,"status":"ok"}"#, "invalid status");
    check_skipped(r#"{"at":1776852000,"code":200}"#, "time=ts,status=code");
}

proptest! {
    #[test]
    fn no_text_panics(text in r#"(\[[0-9TZ:./+a-zA-Z -]{0,30}\]|[$%"'\\{}\[\]/ ,=]|\$msec |\$status|[0-9.-]{1,5}|\PC){0,30}"#) {
        drop(Access::read(text.as_bytes()));
        drop(Access::read(format!("{COMBINED} {text}").as_bytes()));
        drop(AccessFormat::parse(&text).map(|format| read_as(&format, &text)));
    }
}
