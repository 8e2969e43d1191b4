//! Lines inside what container runtimes, the journal and syslog write.

use serde_json::json;

use super::*;

const TIME: &str = "2026-04-22T10:00:09.123456789Z";

#[test]
fn every_format_is_the_same_in_every_wrapper() {
    let lines = [
        format!("pay:80 {COMBINED} 0.250"),
        r#"[2026-04-22T10:00:00.310Z] "GET / HTTP/2" 503 UF 0 0 2 - "-" "-" "id" "pay" "10.0.0.5:80""#.to_owned(),
        "10.0.1.2:33317 [22/Apr/2026:10:00:00.655] db db/a 1/2/60000 1400 -- 1/1/0/0/0 0/0".to_owned(),
        r#"{"time": "2026-04-22T10:00:00Z", "status": 503, "host": "pay", "message": "a: b"}"#.to_owned(),
    ];
    for line in lines {
        let (head, tail) = line.split_at(20);
        for (wrapped, title) in [
            (json!({"log": format!("{line}\r\n"), "stream": "stdout", "time": TIME}).to_string(), "Docker json-file"),
            (format!("web-1  | {line}"), "Compose"),
            (format!("{TIME} stdout F {line}"), "CRI"),
            (format!("{TIME} stdout P {head}\n{TIME} stderr F warning\n{TIME} stdout F {tail}"), "CRI"),
            (format!("[pod/web-1/nginx] {TIME} {line}"), "kubectl --prefix, in timestamped"),
            (format!("Apr  2 10:00:00 web proxy[812]: {line}"), "journal"),
            (format!("2026-04-22T10:00:00+0000 web proxy[812]: {line}"), "journal"),
            (format!("Wed 2026-04-22 10:00:00 UTC web proxy: {line}"), "journal"),
            (json!({"MESSAGE": line, "_PID": "812"}).to_string(), "journal JSON"),
            (json!({"MESSAGE": line.as_bytes()}).to_string(), "journal JSON"),
            (json!({"message": line, "@timestamp": TIME}).to_string(), "JSON messages"),
            (format!("<134>Apr 22 10:00:00 proxy[812]: {line}"), "syslog"),
            (format!("<134>1 {TIME} web proxy 812 - - {line}"), "syslog"),
            (format!("<134>1 {TIME} web proxy 812 - [origin ip=\"10.0.0.1\"] {line}"), "syslog"),
            (format!("<6>{line}"), "syslog"),
        ] {
            let access = read(&wrapped);
            assert_eq!(only_call(&access), only_call(&read(&line)), "{wrapped}");
            assert!(access.summary.to_string().contains(title), "{wrapped}: {}", access.summary);
        }
    }
}

#[test]
fn dockers_pieces_are_joined_and_a_missing_piece_is_reported() {
    let line = COMBINED.replace("/a", &"/a".repeat(10_000)) + "\n";
    let (head, tail) = line.split_at(16 * 1024);
    let [head, tail] = [head, tail].map(|piece| json!({"log": piece, "stream": "stdout"}));
    let access = read(&format!("{head}\n{tail}\n{head}"));
    assert_eq!(only_call(&access).3, Http(503));
    assert!(access.summary.to_string().contains("skipped 1 line: the end of the line is missing"));
}

#[test]
fn a_message_that_rsyslog_folded_counts_each_time() {
    let access = read(&format!("Apr 22 10:00:00 web nginx: message repeated 3 times: [ {COMBINED}]"));
    assert_eq!(access.services[0].failed, 3);
}

#[test]
fn wrappers_have_a_limit() {
    let wrapped = |depth: usize| format!("{}{{\"msec\":1776852000,\"status\":200}}", "[pod/a/b] ".repeat(depth));
    check(&wrapped(4), "", 0, 0, Http(200));
    check_skipped(&wrapped(5), "not in the expected format");
}
