//! An expensive client does not keep the others waiting.

use std::time::{Duration, Instant};

use breaker_client::wire::{BatchEntry, CallReport, Request, WithPeers};
use breaker_tests::harness::{Agent, HttpClient, Plan, Timing, policy, wait_for};

/// The agent waits 5 s for such a client; until then, and after, another one is served as if it were alone.
pub(crate) fn client_that_does_not_read_is_disconnected_and_blocks_no_other() -> [Timing; 2] {
    let agent = Agent::alone(&policy("failure_threshold: off"));
    let mut deaf = agent.connect();
    deaf.stream().set_write_timeout(Some(Duration::from_millis(200))).expect("a socket takes a timeout");
    let status = || Request::Status { service: None, after: None, limit: 100, peers: WithPeers::No };
    let began = Instant::now();
    // Until neither side's buffers take more: then the agent waits for it.
    while deaf.send(status()).is_ok() {}

    let mut other = agent.connect();
    let mut slowest = Duration::ZERO;
    other.call("demo");
    assert_eq!(other.counter("connections_cut_off_slow"), 0, "it is answered while the agent waits for the first");
    wait_for("the deaf client to be cut off", || {
        for _ in 0..20 {
            slowest = slowest.max(other.call("demo"));
        }
        (other.counter("connections_cut_off_slow") == 1).then_some(())
    });
    assert!(began.elapsed() > Duration::from_secs(3), "it is given some time");
    wait_for("its connection to end", || (other.status().agent.connections == 1).then_some(()));
    [
        Timing { step: "the slowest call", took: slowest, limit: Duration::from_millis(500) },
        Timing { step: "the disconnection", took: began.elapsed(), limit: Duration::from_secs(15) },
    ]
}

/// Ten thousand services are read in a fraction of the time between two readings, and calls go on meanwhile.
pub(crate) fn many_services_are_read_without_keeping_a_call_waiting() -> [Timing; 1] {
    let flags = ["--gossip-listen", "off", "--http-listen", "127.0.0.1:0"];
    let agent = Plan::new("web-07", "").flags(&flags).start();
    let mut client = agent.connect();
    for hundred in 0..100 {
        let entry = |number| BatchEntry {
            service: format!("team-{hundred}-service-{number}"),
            call: CallReport::success(),
            repeat: 1,
        };
        client.ask(Request::ReportBatch { entries: (0..99).map(entry).collect() });
    }
    let (slowest, took) = wait_for("answers during a scrape", || {
        let (http, started) = (HttpClient::tcp(&agent.http()), Instant::now());
        let read = std::thread::spawn(move || http.get("/metrics").send().body);
        let (mut slowest, mut answers) = (Duration::ZERO, 0);
        while !read.is_finished() {
            let began = Instant::now();
            client.ask(Request::Query { service: "team-1-service-1".to_owned() });
            slowest = slowest.max(began.elapsed());
            answers += 1;
            // Asking without a pause would take a core from the scrape.
            std::thread::park_timeout(Duration::from_millis(2));
        }
        let (text, took) = (read.join().expect("the scrape succeeds"), started.elapsed());
        assert_eq!(text.matches(r#"state="closed"} 1"#).count(), 9_900);
        assert!(text.ends_with("# EOF\n"));
        (answers > 20).then_some((slowest, took))
    });
    [Timing { step: "the slowest call", took: slowest, limit: took / 5 }]
}
