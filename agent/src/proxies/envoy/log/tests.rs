//! Lines as Envoy 1.40 writes them. Each request must count once, however many lines it has.

use super::*;

/// Reads some lines. Their fields are separated by spaces, and the cluster and the host are left out.
fn entries(lines: &[&str]) -> Vec<LogEntry> {
    let mut reader = LineReader::default();
    let entries = lines.iter().flat_map(|line| {
        let mut fields: Vec<&str> = line.split(' ').collect();
        fields.insert(1, "outbound|80||pay");
        fields.insert(3, "10.0.0.5:80");
        fields.resize(12, "-*/*");
        reader.read(&fields.join("\n")).unwrap()
    });
    entries.collect()
}

/// Describes what some lines count for the breakers.
fn counted(lines: &[&str]) -> Vec<String> {
    entries(lines).into_iter().filter(|entry| !matches!(entry, LogEntry::Delayed(_))).map(describe).collect()
}

fn describe(entry: LogEntry) -> String {
    match entry {
        LogEntry::Passed(one) => {
            assert_eq!(one.target.name().as_str(), "outbound|80||pay/10.0.0.5:80");
            format!("{:?}", one.call.outcome)
        }
        LogEntry::Permitted(PermittedCall { permit, call, is_repeat }) => {
            format!("{permit} {:?}{}", call.call.outcome, if is_repeat { " again" } else { "" })
        }
        LogEntry::Waiting(_, calls) => format!("+{} -{}", calls.began, calls.ended),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_timeout_counts_once_whichever_limit_expired() {
    let route = ["UpstreamEnd - 0 -- - - - 799 -", "DownstreamEnd - 504 -- UT response_timeout - 807 -"];
    assert_eq!(counted(&route), ["Timeout"]);
    let per_try = ["UpstreamEnd - 0 -- UT - - 301 -", "DownstreamEnd - 504 -- URX,UT upstream_per_try_timeout - 302 -"];
    assert_eq!(counted(&per_try), ["Timeout"]);
    let left = [
        "UpstreamPeriodic - 0 -- - - - 1000 -",
        "UpstreamEnd - 0 -- - - - 1489 -",
        "DownstreamEnd - 0 -- DC downstream_remote_disconnect - 1494 -",
    ];
    assert_eq!(counted(&left), ["+1 -0", "+0 -1", "Abandoned"]);
    assert_eq!(counted(&["UpstreamPeriodic - 0 -- - - - 1999 -", "UpstreamPeriodic 47 0 -- - - - 1000 -"]), ["+0 -0"]);
}

#[test]
fn an_attempt_is_delayed_once_unless_it_was_still_being_sent() {
    for (sent_ms, is_delayed) in [(3, true), (900, false)] {
        let lines = ["Periodic - 0 -- - - - 1000", "Periodic - 0 -- - - - 2000", "End - 200 -- - - 2100 2100"];
        let lines = lines.map(|line| format!("Upstream{line} - --\t{sent_ms}\t300\t7.aa\t-"));
        let entries = entries(&lines.each_ref().map(String::as_str));
        let delayed = entries.iter().filter(|entry| matches!(entry, LogEntry::Delayed(_)));
        assert_eq!(delayed.count(), usize::from(is_delayed));
        assert!(matches!(entries.last(), Some(LogEntry::Passed(one)) if one.timing.was_delayed == is_delayed));
    }
}

#[test]
fn a_stream_counts_once_when_it_is_established() {
    let websocket = [
        "UpstreamPeriodic - 101 -- - - 0 1002 -",
        "UpstreamPeriodic - 101 -- - - 0 1999 -",
        "UpstreamEnd - 101 -- UC - 9 2507 -",
    ];
    assert_eq!([counted(&websocket[..1]), counted(&websocket)], [["Success"], ["Success"]]);
    let short = ["UpstreamEnd - 200 -- - - 3 493 -", "DownstreamEnd - 200 -- DC downstream_remote_disconnect 3 494 -"];
    assert_eq!(counted(&short), ["Success"]);
    let probe = ["UpstreamPeriodic 47 101 -- - - 9 1000 -", "DownstreamEnd 47 101 -- UC via_upstream 9 2514 -"];
    assert_eq!(counted(&probe), ["47 Success", "47 Success again"]);
}

#[test]
fn a_call_with_a_permit_counts_by_its_final_response() {
    let retried = [
        "UpstreamEnd 47 0 -- UF - - 1 -",
        "UpstreamEnd 47 200 0- - - 3 3 -",
        "DownstreamEnd 47 200 0- UF via_upstream 9 9 -",
    ];
    assert_eq!(counted(&retried), ["47 Success"]);
    assert_eq!(
        counted(&["UpstreamEnd x 503 -- - - 3 3 -", "DownstreamEnd x 503 -- - via_upstream 3 3 -"]),
        ["Failure"]
    );
}

#[test]
fn an_upload_counts_only_if_the_service_blocks_it() {
    let upload = |sent_ms: &str, [first, last]: [u32; 2], kind: &str, end: &str| {
        let sending = |bytes| format!("--\t{sent_ms}\t{bytes}\t7.aa\t{kind}");
        counted(&[
            &format!("UpstreamPeriodic - 0 -- - - - 998 - {}", sending(first)),
            &format!("UpstreamPeriodic - 0 -- - - - 1997 - {}", sending(last)),
            &format!("UpstreamEnd - 0 -- - - - 2511 - {}", sending(last)),
            &format!("DownstreamEnd - {end} - 2511 - {}", sending(last)),
        ])
    };
    let (reset, idle) = ("0 -- DR http2.remote_reset", "408 -- SI stream_idle_timeout");
    for end in ["0 -- DC downstream_remote_disconnect", reset, idle] {
        assert_eq!(upload("-", [1_171; 2], "-", end), ["Cancelled"]);
    }
    assert_eq!(upload("-", [1 << 20, 2 << 20], "application/grpc", reset), ["Cancelled"]);
    assert_eq!(upload("-", [5 << 20; 2], "-", reset), ["+1 -0", "+0 -1", "Abandoned"]);
    assert_eq!(upload("-", [5 << 20; 2], "-", idle), ["+1 -0", "+0 -1", "Timeout"]);
    for (sent_ms, bytes, kind) in [("3", 5 << 20, "-"), ("-", 0, "-"), ("-", 200, "application/grpc")] {
        assert_eq!(upload(sent_ms, [bytes; 2], kind, reset), ["+1 -0", "+0 -0", "+0 -1", "Abandoned"]);
    }
}

#[test]
fn latency_includes_the_wait_for_a_connection_but_not_the_upload() {
    for (sent_ms, upload_ms, latency_ms) in [
        ("900", "\t880", Some(70)),
        ("900", "\t0", Some(950)),
        ("900", "\t-", Some(50)),
        // The response came before the end of the request.
        ("990", "\t990", None),
        ("-", "\t-", None),
    ] {
        let line = format!("UpstreamEnd,pay,-,10.0.0.5:80,200,--,-,-,950,995,-,--\t{sent_ms}\t300\t7.aa\t-{upload_ms}");
        let entries = LineReader::default().read(&line.replace(',', "\n")).unwrap();
        let [LogEntry::Passed(one)] = entries.as_slice() else { panic!("{entries:?}") };
        assert_eq!(one.call, report(Attempt::Http(200), latency_ms.map(Duration::from_millis), None), "{line}");
    }
}

#[test]
fn other_lines_are_rejected() {
    for line in ["", "|", "GET / HTTP/1.1", "payments|-|10.0.0.5:80|200|-|-|3|3"] {
        assert_eq!(LineReader::default().read(line), None, "{line}");
    }
}
