//! Lines as nginx 1.22 writes them.

use breaker_client::wire::{CallReport, Outcome};

use super::*;

fn entries(line: &str) -> Option<Vec<LogEntry>> {
    read(&format!("<190>Dec 23 20:13:17 web-07 nginx: {line}"), |_, _| ())
}

/// Describes each entry of a line in a few words.
fn summary(line: &str) -> Vec<String> {
    let attempt = |one: &ProxiedCalls| format!("{} {:?}", one.target.name(), one.call.outcome);
    let describe = |entry: LogEntry| match entry {
        LogEntry::Passed(one) => Some(attempt(&one)),
        LogEntry::Gated(service) => Some(format!("{} refused", service?)),
        LogEntry::Started(call) => Some(format!("{} started, stream: {}", call.service, call.is_stream)),
        LogEntry::Waiting(..) | LogEntry::Delayed(_) | LogEntry::Permitted(_) => panic!("only Envoy logs {entry:?}"),
        LogEntry::Ended(call, attempts) => Some(format!("{} ended after {}", call.request, attempts.len())),
    };
    entries(line).unwrap().into_iter().filter_map(describe).collect()
}

/// Builds a line from `$breaker_calls`, with `~` for its tabs, and the remaining fields, separated by `|`.
fn end(calls: &str, rest: &str) -> String {
    format!("end\t7.1.1\t{}\t{}", calls.replace('~', ESCAPED_TAB), rest.replace('|', "\t"))
}

#[test]
fn each_attempt_counts_against_its_instance() {
    let retried = end("~pay~/", "10.0.0.5:80, [::1]:80|502, 200|-, 0.012|0.000, 0.013|--|-");
    assert_eq!(summary(&retried), ["pay/10.0.0.5:80 Failure", "pay/[::1]:80 Success"]);
    assert_eq!(summary(&end("~pay~/", "unix:/run/pay.sock|200|0.001|0.001|--|-")), ["pay Success"]);
    assert_eq!(summary(&end("~pay~/", "payments|502|-|0.000|--|-")), ["pay Failure"], "no live upstreams");
    assert_eq!(summary(&end("~pay~/", "10.0.0.5:80|200|0.001|0.001|14-|-")), ["pay/10.0.0.5:80 Failure"]);
    assert!(summary(&end("~pay~/", "-|-|-|-|--|-")).is_empty(), "a cache hit");
    assert_eq!(summary(&end(r"~gr\xC3\xB6\xC3\x9Fe~/refused", "breakerd_refused|502|-|0.000|--|-")), ["größe refused"]);
    assert!(summary(&end("~pay~/refused", "-|-|-|-|--|-")).is_empty(), "a cache hit behind a closed gate");
    assert_eq!(summary(&end("~pay~/refused", "|-|-|0.000|--|-")), ["pay refused"], "with proxy_bind");
}

#[test]
fn only_a_call_without_a_live_upstream_is_unsent() {
    for (address, is_unsent) in [("payments", true), ("10.0.0.5:80", false), ("unix:/run/pay.sock", false)] {
        let entry = entries(&end("~pay~/", &format!("{address}|502|-|0.000|--|-"))).unwrap().pop();
        assert!(matches!(entry, Some(LogEntry::Passed(call)) if call.is_unsent == is_unsent), "{address}");
    }
}

#[test]
fn an_internal_redirect_counts_each_group_for_its_own_service() {
    let groups = "10.0.0.5:80 : 10.0.0.9:80|502 : 200|- : 0.001|0.000 : 0.001|--|-";
    assert_eq!(summary(&end("~pay~/", groups)), ["pay/10.0.0.5:80 Failure"]);
    assert_eq!(summary(&end("~files~/502", groups)), ["files/10.0.0.9:80 Success"]);
    assert_eq!(summary(&end("~pay~/~files~/502", groups)), ["pay/10.0.0.5:80 Failure", "files/10.0.0.9:80 Success"]);
    let one = "10.0.0.9:80|200|0.001|0.001|--|-";
    assert!(summary(&end("~pay~/~~/", one)).is_empty(), "a cache hit, then an unguarded error page");
    let fallback = groups.replace("10.0.0.5:80", REJECTION_UPSTREAM);
    assert_eq!(summary(&end("~pay~/refused", &fallback)), ["pay refused"], "an error page from another upstream");
    assert_eq!(summary(&end("~pay~/~files~/", one)), ["files/10.0.0.9:80 Success"]);
}

#[test]
fn a_stream_takes_the_time_to_its_header_and_a_wait_is_kept() {
    let call = |rest: &str| match entries(&end("~pay~/", rest)).unwrap().pop() {
        Some(LogEntry::Passed(one)) => (one.call, one.is_stream),
        other => panic!("{other:?}"),
    };
    let took = Duration::from_millis(125);
    assert_eq!(call("10.0.0.5:80|101|0.125|600.000|--|-"), (CallReport::success().took(took), true));
    let waiting = CallReport::failure("http_503").took(took).retry_after(Duration::from_secs(2));
    assert_eq!(call("10.0.0.5:80|503|0.125|0.125|--|2"), (waiting, false));
    assert_eq!(call("10.0.0.5:80|-|-|0.125|--|-").0, CallReport::of(Outcome::Abandoned).took(took));
}

#[test]
fn a_caller_that_leaves_during_its_upload_has_not_waited() {
    for (requests, outcome) in [(["400/", "408/", "400/90000"], "Cancelled"), (["499/", "400/120", ""], "Abandoned")] {
        for request in requests {
            let line = end(&format!("{request}~pay~/"), "10.0.0.5:80|-|-|1.301|--|-");
            assert_eq!(summary(&line), [format!("pay/10.0.0.5:80 {outcome}")], "{request}");
        }
    }
}

#[test]
fn a_watched_call_has_a_start_and_an_end() {
    assert_eq!(summary("start\t7.1.1\tpay\tstream"), ["pay started, stream: true"]);
    assert_eq!(summary(&end("~pay~gate/", "10.0.0.5:80|200|0.001|0.001|--|-")), ["7.1.1 ended after 1"]);
}

#[test]
fn a_fitted_name_is_passed_on_with_its_service() {
    let mut aliases = Vec::new();
    read(": start\t7.1.1\t*.shop\tgate", |written, service| aliases.push(format!("{written} {service}")));
    assert_eq!(aliases, ["*.shop _.shop"]);
}

#[test]
fn other_lines_are_rejected() {
    for line in ["", "10.0.0.5 - - \"GET / HTTP/1.1\" 200", "pay|7|10.0.0.5:80|200|0.001|0.001", "end\t1", "start\t1"] {
        assert_eq!(entries(line), None, "{line}");
    }
}
