//! How much memory a real `breakerd` takes: at rest, with many services, with many connections, under a flood of names.
//!
//! It prints a table instead of using criterion, because it measures sizes and not times. Each line comes from a
//! separate process of the real program, which is queried over its socket. The figures are the kernel's. The targets
//! apply to private memory (`RssAnon`). Resident memory (`VmRSS`) adds the program's own pages, which the kernel can
//! reclaim. Gossip is on, as it is by default.
#![expect(clippy::print_stdout, reason = "a benchmark prints")]

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use breaker_client::wire::{
    CallReport, ClientCodec, HELLO_LEN, Hold, Permit, Pick, Request, RequestFrame, Response, ResponseFrame, VERSIONS,
    WithPeers,
};
use bytes::BytesMut;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;
use tokio_util::codec::{Decoder, Encoder};

fn main() {
    // Skipped when benchmarks are only tested or listed.
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let hard = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: hard, maximum: hard }).expect("up to the hard limit is allowed");
    println!("\n{:<44} {:>8} {:>8} {:>8}", "one breakerd", "services", "resident", "private");
    line("at rest", Some(5), |_| Vec::new());
    line("10,000 services, acquire + report each", Some(60), |agent| {
        touch(agent, (0..SERVICES).map(flat), CallReport::success)
    });
    line("10,000 services, each failing", None, |agent| touch(agent, (0..SERVICES).map(flat), failure));
    line("10,000 services in nested paths", None, |agent| touch(agent, (0..LEAVES).map(nested), CallReport::success));
    line("the same, and 1,000 connections", Some(100), |agent| {
        let mut lines = touch(agent, (0..LEAVES).map(nested), CallReport::success);
        // Every connection has asked for each of a hundred services.
        for first in 0..CONNECTIONS {
            lines.extend(touch(agent, (first..first + 100).map(nested), CallReport::success));
        }
        lines
    });
    line("10,000 idle HTTP connections", Some(30), |agent| (0..HTTP_CONNECTIONS).map(|_| agent.probe()).collect());
    line("100,000 names one after the other", Some(60), |agent| {
        touch(agent, (0..10 * SERVICES).map(flat), CallReport::success)
    });
    println!("Sizes in MB.");
}

/// Starts an agent, does something with it, prints how large it is then.
fn line(name: &str, target_mb: Option<u64>, act: impl FnOnce(&Agent) -> Vec<UnixStream>) {
    let agent = Agent::start();
    let lines = act(&agent);
    let services = agent.services();
    let (resident, private) = (agent.kilobytes("VmRSS"), agent.kilobytes("RssAnon"));
    let mb = |kilobytes: u64| kilobytes as f64 / 1024.0;
    let judgement = target_mb.map_or_else(String::new, |target| {
        format!(" <= {target} {}", if private <= target * 1024 { "met" } else { "MISSED" })
    });
    println!("{name:<44} {services:>8} {:>8.1} {:>8.1}{judgement}", mb(resident), mb(private));
    drop(lines);
}

/// Calls every service once, on a connection that stays open.
fn touch(agent: &Agent, services: impl Iterator<Item = String>, how: fn() -> CallReport) -> Vec<UnixStream> {
    let mut line = agent.connect();
    let services: Vec<String> = services.collect();
    for services in services.chunks(PIPELINED) {
        let acquires = services.iter().map(|service| Request::Acquire {
            service: service.clone(),
            timeout_us: None,
            hold: Hold::Connection,
            pick: Pick::Agent,
        });
        let answers = line.ask(acquires.collect());
        let reports = answers.into_iter().map(|answer| match answer.response {
            Response::Granted(Permit { id: Some(permit), .. }) => Request::Report { permit, call: how() },
            other => panic!("a grant was expected: {other:?}"),
        });
        line.ask(reports.collect());
    }
    vec![line.stream]
}

/// A running `breakerd`, killed when dropped.
struct Agent {
    process: Child,
    directory: TempDir,
}

impl Agent {
    fn start() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let process = Command::new(env!("CARGO_BIN_EXE_breakerd"))
            .args(["--gossip-listen", "127.0.0.1:0", "--node-id", "bench", "--socket"])
            .arg(directory.path().join("agent.sock"))
            .stderr(Stdio::null())
            .spawn()
            .expect("breakerd starts");
        Self { process, directory }
    }

    fn connect(&self) -> Connection {
        Connection::open(&self.directory.path().join("agent.sock"))
    }

    /// Sends a liveness probe and returns its HTTP connection, still open.
    fn probe(&self) -> UnixStream {
        let mut stream = connect(&self.directory.path().join("http.sock"));
        stream.write_all(b"GET /-/healthy HTTP/1.1\r\nhost: agent\r\n\r\n").expect("the agent reads");
        let mut response = [0; 512];
        let length = stream.read(&mut response).expect("the agent answers");
        assert!(response[..length].starts_with(b"HTTP/1.1 200"), "the probe succeeds");
        stream
    }

    fn services(&self) -> u64 {
        let request = Request::Status { service: None, after: None, limit: 1, peers: WithPeers::No };
        match self.connect().ask(vec![request]).remove(0).response {
            Response::Status(page) => page.agent.services,
            other => panic!("a status was expected: {other:?}"),
        }
    }

    /// A size in the kernel's account of the process.
    fn kilobytes(&self, key: &str) -> u64 {
        let account = std::fs::read_to_string(format!("/proc/{}/status", self.process.id())).expect("it runs");
        let line = account.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'));
        let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
        number.expect("the kernel accounts for it")
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.process.kill().and_then(|()| self.process.wait()).expect("it is ours");
    }
}

struct Connection {
    stream: UnixStream,
    read: BytesMut,
}

impl Connection {
    fn open(path: &Path) -> Self {
        let mut stream = connect(path);
        stream.write_all(&VERSIONS.to_hello()).expect("the agent reads");
        stream.read_exact(&mut [0; HELLO_LEN]).expect("the agent answers");
        Self { stream, read: BytesMut::new() }
    }

    /// Asks all at once; the answers in order.
    fn ask(&mut self, requests: Vec<Request>) -> Vec<ResponseFrame> {
        let count = requests.len();
        let mut bytes = BytesMut::new();
        for (id, request) in (0..).zip(requests) {
            ClientCodec::default().encode(&RequestFrame { id, request }, &mut bytes).expect("it fits in a frame");
        }
        self.stream.write_all(&bytes).expect("the agent reads");
        let mut answers = Vec::with_capacity(count);
        let mut chunk = [0; 8192];
        while answers.len() < count {
            let length = self.stream.read(&mut chunk).expect("the agent answers");
            self.read.extend_from_slice(&chunk[..length]);
            while let Some(answer) = ClientCodec::default().decode(&mut self.read).expect("it speaks the protocol") {
                answers.push(answer);
            }
        }
        answers
    }
}

/// Retries until the agent listens.
fn connect(path: &Path) -> UnixStream {
    std::iter::repeat_with(|| UnixStream::connect(path)).find_map(Result::ok).expect("it tries for ever")
}

fn failure() -> CallReport {
    CallReport::failure("http_503")
}

fn flat(number: usize) -> String {
    format!("service-{number:06}.internal")
}

/// One of 10 services with 10 regions each.
fn nested(number: usize) -> String {
    let number = number % LEAVES;
    format!("team-{}/region-{}/10.0.{}.{}:8080", number % 10, number / 10 % 10, number / 256, number % 256)
}

/// As many services as an agent tracks.
const SERVICES: usize = 10_000;

/// With their ancestors, 10 services and 100 regions, they are as many as an agent tracks.
const LEAVES: usize = SERVICES - 110;

/// Connections beside the first and the one that asks for the status.
const CONNECTIONS: usize = 1_000;

const HTTP_CONNECTIONS: usize = 10_000;

/// Requests on their way together.
const PIPELINED: usize = 64;
