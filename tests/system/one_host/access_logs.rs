//! `breakerd replay --access-log` as a command: files, flags, and what goes to which stream.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use breaker_tests::harness::{Ended, Folder, binaries, wait_for};
use serde_json::{Value, json};

fn replay(folder: &Folder, words: &[&str]) -> Ended {
    let mut command = Command::new(&binaries().breakerd);
    Ended::of(command.env_clear().current_dir(folder.path()).args(["replay", "--access-log"]).args(words))
}

/// Calls to a service, ten a second. Those from 200 to 400 have this status and take this many seconds.
fn log(service: &str, calls: std::ops::Range<u64>, trouble: (u16, f64)) -> String {
    let line = |call: u64| {
        let (status, took) = if (200..400).contains(&call) { trouble } else { (200, 0.02) };
        let at = 1_776_852_000_000 + call * 100;
        format!("{}\n", json!({"start_time": at, "host": service, "status": status, "request_time": took}))
    };
    calls.map(line).collect()
}

/// Each document's service, calls and failures.
fn services(ended: &Ended) -> Vec<Value> {
    let documents = ended.out.lines().map(|line| serde_json::from_str::<Value>(line).expect("a document a line"));
    documents.map(|of| json!([of["service"], of["calls"], of["failed"]])).collect()
}

#[test]
#[ignore = "needs many seconds"]
fn several_logs_are_merged_and_each_is_read_once() {
    let folder = Folder::new();
    folder.write("a.log", log("pay", 300..500, (503, 0.02)) + "reloading\n");
    folder.write("a.log.1", log("pay", 0..300, (503, 0.02)));
    let ended = replay(&folder, &["a.log", "a.log.1", "./a.log", "--format", "json"]).well();
    assert_eq!(services(&ended), [json!(["pay", 500, 200])]);
    for said in [
        "format: JSON (500 calls)",
        "request_time (s)",
        "skipped 1 line: not in the expected format (first: a.log:201)",
    ] {
        assert!(ended.err.contains(said), "{ended:?}");
    }
    let missing = replay(&folder, &["a.log", "b.log"]);
    assert!(missing.code == 1 && missing.err.contains("cannot read b.log"), "{missing:?}");
}

#[test]
#[ignore = "needs many seconds"]
fn services_are_selected_by_trouble_or_by_name() {
    let folder = Folder::new();
    let all = [("hung", (499, 5.0)), ("busy", (429, 0.02)), ("slow", (200, 9.0)), ("cart", (200, 0.02))];
    folder.write("log", all.map(|(service, trouble)| log(service, 0..250, trouble)).concat());
    folder.write("slow.yaml", "circuit_breaker: {failure_criteria: {slow_call_rate: 50%}}");
    let text = replay(&folder, &["log", "--config", "slow.yaml"]).well().out;
    for said in [
        "0 failed, 50 abandoned after a long wait\n",
        "0 failed, 50 throttled\n",
        "0 failed, 50 slow\n",
        "; 1 never failed\n",
    ] {
        assert!(text.contains(said), "{text}");
    }
    assert_eq!(
        services(&replay(&folder, &["log", "--service", "cart", "--format", "json"]).well()),
        [json!(["cart", 250, 0])]
    );
    let unknown = replay(&folder, &["log", "--service", "car"]);
    assert!(unknown.code == 1 && unknown.err.contains("no calls to car; its services are cart, "), "{unknown:?}");

    folder.write("healthy", log("cart", 0..9, (200, 0.02)));
    assert_eq!(services(&replay(&folder, &["healthy", "--format", "json"]).well()), [json!(["cart", 9, 0])]);
}

#[test]
fn a_log_without_names_takes_its_format_and_its_service_from_flags() {
    let folder = Folder::new();
    folder.write("log", "503|1776852000.000\u{1b}[2J\n503|1776852000.000\n");
    let unknown = replay(&folder, &["log"]);
    assert!(
        unknown.code == 1 && unknown.err.contains("--log-format") && !unknown.err.contains('\u{1b}'),
        "{unknown:?}"
    );
    let ended =
        replay(&folder, &["log", "--log-format", "$status|$msec", "--service", "pay", "--format", "json"]).well();
    assert_eq!(services(&ended), [json!(["pay", 1, 1])]);
    assert_eq!(replay(&folder, &["log", "--log-format", "$status"]).code, 2);
}

#[test]
fn a_long_read_shows_progress() {
    let mut command = Command::new(&binaries().breakerd);
    command.env_clear().args(["replay", "--access-log", "-"]).stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.stdout(Stdio::null()).spawn().unwrap();
    let (mut input, errors) = (child.stdin.take().unwrap(), child.stderr.take().unwrap());
    let first_line = std::thread::spawn(|| BufReader::new(errors).lines().next());
    wait_for("a line on standard error", || {
        input.write_all(log("pay", 0..1, (200, 0.02)).as_bytes()).unwrap();
        first_line.is_finished().then_some(())
    });
    drop(input);
    assert!(child.wait().unwrap().success());
    assert!(first_line.join().unwrap().unwrap().unwrap().starts_with("reading: "));
}

#[test]
fn every_service_that_would_lose_calls_is_shown_with_its_losses() {
    let folder = Folder::new();
    let slow = (0..11).map(|number| log(&format!("slow{number}"), 170..240, (200, 4.0)));
    folder.write("log", slow.chain([log("cart", 0..20, (200, 0.02))]).collect::<String>());
    let text = replay(&folder, &["log", "--workers", "8"]).well().out;
    assert_eq!(text.matches("The default would lose ").count(), 10, "{text}");
    for said in ["\nslow9 would lose ", "; 11 would lose ", "; 1 never failed\n"] {
        assert!(text.contains(said), "{text}");
    }
    assert_eq!(services(&replay(&folder, &["log", "--workers", "8", "--format", "json"]).well()).len(), 11);
    assert!(replay(&folder, &["log", "--workers", "10000"]).well().out.ends_with("12 services; 12 never failed\n"));
    assert_eq!(replay(&folder, &["log", "--workers", "0"]).code, 2);
}
