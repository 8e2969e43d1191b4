//! Whole logs: order, limits, the summary, and how instances count.

use super::*;
use crate::config::Config;
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::replay::advice::access::services::{INSTANCES_MAX, SERVICES_MAX};
use crate::replay::advice::{BadCalls, ScoredCalls};

fn line(second: u32, status: u16) -> String {
    format!("10.0.0.9 - - [22/Apr/2026:10:00:{second:02} +0000] \"GET / HTTP/1.1\" {status} 1\n")
}

#[test]
fn files_are_merged_in_order_and_whole_seconds_are_spread() {
    let format = AccessFormat::default();
    let mut reader = AccessReader::new(&format);
    let newer = line(7, 500) + &line(6, 200) + &line(7, 500).repeat(3) + "started\n";
    for (file, log) in [("access.log", newer), ("access.log.1", line(3, 499)), ("error.log", "stopped".to_owned())] {
        reader.read(file, log.as_bytes()).unwrap();
    }
    let access = reader.finish().unwrap();
    let began: Vec<u64> = access.services[0].calls.iter().map(|call| call.began_ms - TEN).collect();
    assert_eq!(began, [3_000, 6_000, 7_000, 7_250, 7_500, 7_750]);
    let summary = "format: nginx or Apache common (6 calls)
  time      $time_local (end)
  status    $status
  duration  none, so slow calls are not detected
  service   none, so all calls count as one service
not counted: 1 call whose caller disconnected after an unknown time
skipped 2 lines: not in the expected format (first: access.log:6)
no calls in error.log
";
    assert_eq!(access.summary.to_string(), summary);
}

#[test]
fn a_log_without_calls_is_refused_with_a_sample() {
    assert!(
        refusal("hello\nworld")
            .starts_with("the log contains no calls; 2 lines: not in the expected format\nlog:1: hello\n")
    );
    assert_eq!(refusal(""), "the log contains no calls; the log is empty");
}

#[test]
fn bad_calls_include_throttled_and_slow_ones_but_no_impatient_caller() {
    let log = [200, 404, 408, 429, 499, 499, 500, 504].map(|status| line(0, status)).concat();
    let log = log + &line(9, 200).replace('\n', " 5.001\n") + &line(9, 101).replace('\n', " 600.000\n");
    let config = Config::load("circuit_breaker: {failure_criteria: {slow_call_rate: 50%}}", "test.yaml").unwrap();
    let bad = ScoredCalls::new(&ServiceName::parse("pay").unwrap(), &read(&log).services[0], &config, None).bad;
    assert_eq!(bad, BadCalls { failed: 2, throttled: 1, abandoned: 0, slow: 1 });
}

#[test]
fn rare_hosts_cannot_displace_a_busy_service() {
    let format = AccessFormat::parse("$msec $status $host").unwrap();
    let call = |host: &str| format!("1776852000 200 {host}\n");
    let rare: String = (1..SERVICES_MAX).map(|number| call(&format!("x{number}"))).collect();
    let access = read_as(&format, &(call("pay").repeat(2) + &rare + &call("cart"))).unwrap();
    let kept: Vec<_> = access.services.iter().map(|calls| (calls.service.as_str(), calls.calls.len())).collect();
    assert_eq!(kept, [("cart", 1), ("pay", 2)]);
    assert!(access.summary.to_string().contains("skipped 49999 lines: too many services"));
}

fn of_instances(calls: u64, attempts: impl Fn(u64) -> String) -> ServiceCalls {
    let format = AccessFormat::parse("$msec $upstream_addr $upstream_status").unwrap();
    let log: String = (0..calls).map(|call| format!("{} {}\n", TEN + call * 50, attempts(call))).collect();
    read_as(&format, &log).unwrap().services.remove(0)
}

#[test]
fn calls_to_instances_beyond_the_limit_count_against_the_service() {
    let calls = of_instances(u64::from(INSTANCES_MAX) + 1, |call| format!("a:{call} 200"));
    let last: Vec<_> = calls.calls.iter().rev().take(2).map(|call| call.last.instance).collect();
    assert_eq!(last, [None, Some(INSTANCES_MAX - 1)]);
}

/// Returns the number of calls after which the service opens.
fn opens_after(calls: &ServiceCalls) -> Option<usize> {
    let config = Config::default();
    let mut breaker = Replay::new(&config, &ServiceName::parse("pay").unwrap(), 0).unwrap();
    let opens = |call: &Logged| {
        let now = MonoTime::from_millis(call.began_ms - TEN);
        let permit = breaker.begin(now).unwrap().unwrap();
        calls.end(call, &mut breaker, now, permit);
        breaker.state() == StateKind::Open
    };
    calls.calls.iter().position(opens).map(|index| index + 1)
}

#[test]
fn a_service_opens_only_if_more_than_one_instance_fails() {
    let opens = |attempts: fn(u64) -> &'static str| opens_after(&of_instances(2_000, |call| attempts(call).to_owned()));
    assert_eq!(opens(|call| if call % 2 == 0 { "a:1 500" } else { "b:1 200" }), None);
    assert_eq!(opens(|_| "a:1, b:1 502, 200"), None);
    let both = opens(|call| if call % 2 == 0 { "a:1 500" } else { "b:1 500" }).unwrap();
    assert_eq!(opens(|_| "a:1, b:1 502, 502"), Some(both.div_ceil(2)), "each attempt counts");
    assert_eq!(
        opens(|_| "a:1 500"),
        Some(20),
        "the only instance opens first, and then its calls count for the service"
    );
}

#[test]
fn without_durations_only_a_long_run_of_callers_that_left_is_a_hang() {
    let hang: String = (1..=12).map(|second| line(second, if second == 6 { 504 } else { 499 })).collect();
    let access = read(&(line(0, 200) + &hang + &line(20, 200) + &line(21, 499).repeat(30) + &line(22, 200)));
    assert_eq!(access.services[0].failed, 12);
    let summary = access.summary.to_string();
    assert!(summary.contains("assumed: 11 calls timed out") && summary.contains("not counted: 30 calls"), "{summary}");
    assert_eq!(read(&hang.replace('\n', " 0.000\n")).services[0].failed, 1);
}

#[test]
fn a_truncated_last_line_is_no_call_of_a_shorter_format() {
    let whole = format!("{COMBINED} 85 0.100 [pay-80] [] 10.0.0.5:80 2 0.090 503 00aa");
    let access = read(&format!("{whole}\n{COMBINED} 85 0.100 [pa"));
    assert_eq!(only_call(&access).0, "pay-80/10.0.0.5:80");
    assert!(access.summary.to_string().contains("the end of the line is missing"));
}

#[test]
fn a_file_that_is_no_text_is_refused_but_zeros_in_a_log_are_not() {
    let log = line(0, 200).repeat(2);
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    for bytes in [utf16(&log, u16::to_le_bytes), utf16(&log, u16::to_be_bytes), b"\xfd7zXZ\0\0\x04".to_vec()] {
        let error = Access::read(&bytes[..]).unwrap_err().to_string();
        assert!(error.contains("UTF-16 without a byte order mark; unpack the file"), "{error}");
    }
    for bytes in [utf16(&format!("\u{feff}{log}"), u16::to_be_bytes), format!("\0\0\0{log}cut\0\0\n").into_bytes()] {
        assert_eq!(Access::read(&bytes[..]).unwrap().services[0].calls.len(), 2);
    }
}

#[test]
fn a_truncated_gzip_file_is_read_up_to_the_cut() {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
    io::Write::write_all(&mut gzip, line(0, 200).repeat(1_000).as_bytes()).unwrap();
    let bytes = gzip.finish().unwrap();
    let access = Access::read(&bytes[..bytes.len() / 2]).unwrap();
    assert!((400..500).contains(&access.services[0].calls.len()));
    assert!(access.summary.to_string().contains("log is a truncated gzip file"));
    assert!(Access::read(&bytes[..4]).unwrap_err().to_string().contains("truncated gzip"));
}
