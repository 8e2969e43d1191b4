//! Measures what a guarded call costs an application, compared with in-process breakers that know nothing of a cluster.
//!
//! The whole agent runs in a thread of its own, as the daemon runs it. All contenders take turns, a few milliseconds
//! each, so that whatever else the machine does affects them all; the table shows medians of all turns, and ratios of
//! neighbouring ones. It also measures what `strace` sees of the calling thread, how long a decision takes to reach a
//! client, how many outcomes the agent takes in, what a crowd of clients does to an acquire, and a real HTTP client
//! with each breaker before it (`web`).
//!
//! `cargo bench -p breaker-agent --features benchmarks --bench calls` runs all of it; a prefix after `--` selects parts: `calls`, `system`,
//! `decision`, `outcomes`, `crowd`, `web`.
#![expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a benchmark reads the clock and prints"
)]

#[path = "../socket/caller.rs"]
#[expect(dead_code, reason = "most is for the other benchmark")]
mod caller;
mod contenders;
mod crowd;
mod decision;
mod outcomes;
#[path = "../socket/servers.rs"]
#[expect(dead_code, reason = "the echo is for the other benchmark")]
mod servers;
mod summary;
mod system;
mod turns;
mod web;

use std::path::{Path, PathBuf};
use std::time::Duration;

use breaker_agent::config::Config;
use breaker_client::{Client, Connector, Options};
use summary::Row;

type Part = fn(&Path) -> Vec<Row>;

const PARTS: [(&str, Part); 6] = [
    ("calls", contenders::rows),
    ("system", system::rows),
    ("decision", decision::rows),
    ("outcomes", outcomes::rows),
    ("crowd", crowd::rows),
    ("web", web::rows),
];

/// Calls are timed only if a condition depends on latency.
const POLICY: &str = "services: {timed: {circuit_breaker: {failure_criteria: {slow_call_rate: 100%}}}}";

fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let [marked, socket, calls] = &words[..]
        && marked == system::MARKED
    {
        return system::call_marked(Path::new(socket), calls.parse().expect("a number of calls"));
    }
    // Skipped when benchmarks are only tested or listed.
    if !words.iter().any(|word| word == "--bench") {
        return;
    }
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let socket: PathBuf = directory.path().join("agent.sock");
    let config = Config::load(POLICY, "the benchmark").expect("it is valid");
    servers::agent(socket.clone(), config);
    let wanted: Vec<&String> = words.iter().filter(|word| !word.starts_with('-')).collect();
    let mut rows = Vec::new();
    for (name, part) in PARTS {
        if wanted.is_empty() || wanted.iter().any(|word| name.starts_with(word.as_str())) {
            eprintln!("measuring {name}");
            rows.extend(part(&socket));
        }
    }
    println!("{}", summary::of(&rows));
}

/// A client that does not give up on a busy machine.
pub(crate) fn client(socket: &Path) -> Client {
    Client::connect_with(Connector::path(socket), &Options::with_deadline(Duration::from_secs(10)))
}

/// Calls until the agent need not be asked.
pub(crate) async fn by_page(client: &Client, path: &str) {
    let service = client.service(path);
    let before = client.counters().by_page;
    while client.counters().by_page < before + 10 {
        service.acquire().await.expect("a new service is closed").success();
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
