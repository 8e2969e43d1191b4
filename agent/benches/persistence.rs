//! What a large state costs a real `breakerd`: peak memory, bytes written, and the delay of answers.
//!
//! The agent starts from a state file of format 1 with 10,000 services and five weeks of history each. One client then
//! asks once a millisecond. Its slowest answers during saves, scrapes and reloads are compared with those in between.
#![expect(clippy::print_stdout, clippy::disallowed_methods, reason = "a benchmark prints, and reads real clocks")]

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use breaker_agent::clock::wall_ms;
use breaker_agent::core::fnv::Fnv;
use breaker_client::wire::{
    BatchEntry, CallReport, HELLO_LEN, Request, RequestFrame, Response, ResponseFrame, STRETCHES, VERSIONS, from_bytes,
    to_bytes,
};
use serde_json::json;
use tempfile::TempDir;

fn main() {
    // Skipped when benchmarks are only tested or listed.
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let agent = Agent::start();
    // The first save replaces the file of format 1.
    while std::fs::read(agent.directory.path().join("agent.state"))
        .is_ok_and(|file| file.starts_with(b"breakerd-state 1"))
    {
        sleep(Duration::from_millis(100));
    }
    println!("{:<34} {:>10} {:>10} {:>9} {:>11} {:>9}", "", "99.9 %", "slowest", "/ quiet", "written", "peak");
    let quiet = agent.measure("quiet", None, || sleep(Duration::from_secs(10)));
    agent.measure("a save after no call", Some(quiet), || sleep(SAVE_INTERVAL));
    let mut connection = agent.connect();
    for first in (0..SERVICES).step_by(100) {
        let entry = |number| BatchEntry { service: service(number), call: CallReport::success(), repeat: 1 };
        connection.ask(Request::ReportBatch { entries: (first..first + 100).map(entry).collect() });
    }
    // With this many services, every twentieth save writes their counts.
    agent.measure("saves after calls to all", Some(quiet), || sleep(SAVE_INTERVAL * 20));
    agent.measure("ten scrapes", Some(quiet), || repeat(10, || agent.scrape()));
    agent.measure("ten reloads", Some(quiet), || repeat(10, || drop(agent.connect().ask(Request::Reload))));
}

fn repeat(times: usize, action: impl Fn()) {
    for _ in 0..times {
        action();
        sleep(Duration::from_millis(300));
    }
}

/// A running `breakerd`, killed when dropped.
struct Agent {
    process: Child,
    directory: TempDir,
}

impl Agent {
    fn start() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        write_first_format(&directory.path().join("agent.state"));
        std::fs::write(directory.path().join("breakerd.yaml"), "{}").expect("the directory is writable");
        let process = Command::new(env!("CARGO_BIN_EXE_breakerd"))
            .args(["--gossip-listen", "off", "--node-id", "bench", "--config", "breakerd.yaml", "--socket"])
            .arg(directory.path().join("agent.sock"))
            .current_dir(&directory)
            .env_remove("STATE_DIRECTORY")
            .stderr(Stdio::null())
            .spawn()
            .expect("breakerd starts");
        Self { process, directory }
    }

    /// Prints a line for the time that `action` takes. Returns the slowest answer.
    fn measure(&self, name: &str, quiet: Option<Duration>, action: impl FnOnce() + Send) -> Duration {
        let (mut connection, mut times) = (self.connect(), Vec::new());
        let written = self.account("io", "write_bytes");
        scope(|scope| {
            let action = scope.spawn(action);
            while !action.is_finished() {
                let asked = Instant::now();
                connection.ask(Request::Query { service: service(0) });
                times.push(asked.elapsed());
                sleep(Duration::from_millis(1));
            }
        });
        times.sort_unstable();
        let (slow, slowest) = (times[times.len() * 999 / 1_000], times[times.len() - 1]);
        let ratio = slowest.div_duration_f64(quiet.unwrap_or(slowest));
        let (kib, mib) = ((self.account("io", "write_bytes") - written) >> 10, self.account("status", "VmHWM") >> 10);
        println!("{name:<34} {slow:>10.1?} {slowest:>10.1?} {ratio:>9.1} {kib:>7} KiB {mib:>5} MiB");
        slowest
    }

    fn connect(&self) -> Connection {
        let mut stream = UnixStream::connect(self.directory.path().join("agent.sock")).expect("the agent listens");
        stream.write_all(&VERSIONS.to_hello()).expect("the agent reads");
        stream.read_exact(&mut [0; HELLO_LEN]).expect("the agent answers");
        Connection(stream)
    }

    fn scrape(&self) {
        let mut stream = UnixStream::connect(self.directory.path().join("http.sock")).expect("the agent listens");
        stream
            .write_all(b"GET /metrics HTTP/1.1\r\nHost: agent\r\nConnection: close\r\n\r\n")
            .expect("the agent reads");
        let bytes = std::io::copy(&mut stream, &mut std::io::sink()).expect("the agent answers");
        assert!(bytes > 100 * SERVICES as u64, "{bytes} bytes are not the metrics of all services");
    }

    /// A number in one of the kernel's accounts of the process.
    fn account(&self, file: &str, key: &str) -> u64 {
        let account = std::fs::read_to_string(format!("/proc/{}/{file}", self.process.id())).expect("it runs");
        let line = account.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'));
        line.and_then(|line| line.split_whitespace().next()?.parse().ok()).expect("the kernel accounts for it")
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.process.kill().and_then(|()| self.process.wait()).expect("it is ours");
    }
}

struct Connection(UnixStream);

impl Connection {
    fn ask(&mut self, request: Request) -> Response {
        let body = to_bytes(&RequestFrame { id: 0, request }).expect("it has an encoding");
        self.0.write_all(&[&(body.len() as u32).to_le_bytes()[..], &body].concat()).expect("the agent reads");
        let mut length = [0; 4];
        self.0.read_exact(&mut length).expect("the agent answers");
        let mut body = vec![0; u32::from_le_bytes(length) as usize];
        self.0.read_exact(&mut body).expect("the agent answers");
        let response = from_bytes::<ResponseFrame>(&body).expect("it speaks the protocol").response;
        assert!(!matches!(response, Response::Failed(_)), "{response:?}");
        response
    }
}

/// Writes the state of services that each had one call a second for five weeks.
fn write_first_format(path: &Path) {
    let now = wall_ms();
    let figures = |calls: u64| [calls, calls / 200, 0, 0, calls, calls * 23_456, 0, 0, 0, 0, 0];
    let row = |(row, (length, buckets)): (usize, (u64, u64))| {
        (0..buckets).rev().map(move |ago| (row, now / length - ago, figures(length / 1_000)))
    };
    let calls = 35 * 86_400;
    let past = json!({ "before": figures(calls), "stretches": STRETCHES.into_iter().enumerate().flat_map(row).collect::<Vec<_>>() });
    let counts = json!([calls, 0, 0, 0, calls, calls - calls / 200, calls / 200, 0, 0, 0]);
    let rest = format!(r#""calls":{counts},"took":[{calls},{}],"past":{past}"#, calls * 23_456);
    let services: Vec<String> =
        (0..SERVICES).map(|number| format!(r#"{{"name":"{}",{rest}}}"#, service(number))).collect();
    let document = format!(r#"{{"at_ms":{now},"ended":true,"node":"bench","services":[{}]}}"#, services.join(","));
    let file = format!("breakerd-state 1 {:016x}\n{document}\n", Fnv::of(document.as_bytes()).value());
    std::fs::write(path, file).expect("the directory is writable");
}

fn service(number: usize) -> String {
    format!("service-{number:06}.internal")
}

/// As many services as an agent tracks.
const SERVICES: usize = 10_000;

/// How often the agent saves.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);
