//! No kind of HTTP client starves decisions or the liveness probe, and each limit shows in status, log and metrics.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;

use breaker_tests::harness::{Agent, PATIENCE, wait_for};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const QUESTION: &str = "GET /v1/proxies/envoy/acquire HTTP/1.1\r\nhost: agent\r\nx-breaker-service: payments\r\n\r\n";
const PROBE: &str = "GET /-/healthy HTTP/1.1\r\nhost: agent\r\n\r\n";

struct Connection(BufReader<UnixStream>);

impl Connection {
    fn sending(agent: &Agent, bytes: &str) -> Self {
        let stream = UnixStream::connect(agent.plan().folder().join("a.http.sock")).expect("the agent listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("the timeout is valid");
        let mut connection = Self(BufReader::with_capacity(256, stream));
        connection.send(bytes);
        connection
    }

    fn send(&mut self, bytes: &str) -> &mut Self {
        self.0.get_mut().write_all(bytes.as_bytes()).expect("the connection is open");
        self
    }

    /// Reads a response, except for a chunked body, and returns its status.
    fn status(&mut self) -> u16 {
        let lines = (&mut self.0).lines().map(|line| line.expect("the agent responds"));
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        self.0.read_exact(&mut vec![0; length.unwrap_or(0)]).expect("the body follows");
        head.first().and_then(|line| line.split(' ').nth(1)?.parse().ok()).expect("there is a status line")
    }

    fn is_closed(&mut self) -> bool {
        matches!(self.0.read(&mut [0]), Ok(0))
    }
}

/// An agent that rejects calls to `payments`. Both processes may open as many files as the system allows.
fn agent() -> Agent {
    let hard = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: hard, maximum: hard }).expect("the hard limit is allowed");
    let agent = Agent::alone("{}");
    agent.ctl(&["force-open", "payments"]).well();
    agent
}

fn assert_decides(agent: &Agent) {
    assert_eq!(Connection::sending(agent, QUESTION).status(), 429);
    assert_eq!(Connection::sending(agent, PROBE).status(), 200);
}

fn assert_reported(agent: &Agent, code: &str) {
    wait_for("the notice", || agent.notices().iter().any(|notice| notice.code == code).then_some(()));
    wait_for("the log line", || agent.log().contains(code).then_some(()));
    let metrics = agent.http_socket().get("/metrics").send().body;
    assert!(metrics.contains(&format!("breakerd_notice{{code=\"{code}\"}} 1")), "{metrics}");
}

#[test]
#[ignore = "needs a hard limit of 16,384 open files"]
fn ten_thousand_connections_are_served_in_little_memory_and_more_evict_the_oldest() {
    let agent = agent();
    let before = agent.private_kib();
    let mut connections: Vec<Connection> = (0..10_000).map(|_| Connection::sending(&agent, PROBE)).collect();
    assert!(connections.iter_mut().all(|connection| connection.status() == 200));
    for connection in &mut connections {
        connection.send(QUESTION);
    }
    assert!(connections.iter_mut().all(|connection| connection.status() == 429));
    let grown = agent.private_kib() - before;
    assert!(grown < 40 * 1024, "{grown} KiB");
    assert_eq!(agent.notices(), []);

    connections.extend((0..2_100).map(|_| Connection::sending(&agent, "")));
    assert_decides(&agent);
    assert!(connections[0].is_closed());
    assert_eq!(connections[9_999].send(QUESTION).status(), 429);
    assert_reported(&agent, "limit_http_connections");
}

#[test]
fn idle_connections_stay_usable() {
    let agent = agent();
    let mut connections: Vec<Connection> = (0..300).map(|_| Connection::sending(&agent, PROBE)).collect();
    assert_decides(&agent);
    for connection in &mut connections {
        assert_eq!((connection.status(), connection.send(QUESTION).status()), (200, 429));
    }
    assert_eq!(agent.notices(), []);
}

#[test]
fn clients_that_never_finish_a_request_are_closed_oldest_first() {
    for unfinished in ["GET /-/hea", "POST /v1/acquire HTTP/1.1\r\nhost: agent\r\ncontent-length: 50\r\n\r\n{"] {
        let agent = agent();
        let mut connections: Vec<Connection> = (0..400).map(|_| Connection::sending(&agent, unfinished)).collect();
        assert_decides(&agent);
        assert!(connections[0].is_closed());
        assert_reported(&agent, "limit_slow_clients");
    }
}

#[test]
fn event_streams_past_their_limit_are_refused() {
    let agent = agent();
    let request = "GET /v1/events HTTP/1.1\r\nhost: agent\r\naccept: text/event-stream\r\n\r\n";
    let mut streams: Vec<Connection> = (0..200).map(|_| Connection::sending(&agent, request)).collect();
    let statuses: Vec<u16> = streams.iter_mut().map(Connection::status).collect();
    assert_eq!([200, 503].map(|status| statuses.iter().filter(|got| **got == status).count()), [128, 72]);
    assert_decides(&agent);
    assert_reported(&agent, "limit_http_streams");
    drop(streams);
    wait_for("room for a stream", || (Connection::sending(&agent, request).status() == 200).then_some(()));
}

#[test]
fn clients_that_never_read_do_not_delay_decisions() {
    let agent = agent();
    let requests = "GET /dashboard.js HTTP/1.1\r\nhost: agent\r\n\r\n".repeat(100);
    let _connections: Vec<Connection> = (0..400).map(|_| Connection::sending(&agent, &requests)).collect();
    assert_decides(&agent);
    wait_for("a limit", || (agent.counter("http_requests_refused") > 0).then_some(()));
    assert_decides(&agent);
}

#[test]
fn pipelined_and_split_requests_are_answered_in_order() {
    let agent = agent();
    let (start, end) = QUESTION.split_at(20);
    let mut connection = Connection::sending(&agent, &format!("{}{start}", [PROBE, QUESTION].concat().repeat(50)));
    for _ in 0..50 {
        assert_eq!([connection.status(), connection.status()], [200, 429]);
    }
    assert_eq!(connection.send(end).status(), 429);
    let chunked = "POST /v1/proxies/envoy/log HTTP/1.1\r\nhost: agent\r\ntransfer-encoding: chunked\r\n\r\n1\r\nx\r\n";
    assert_eq!(connection.send(chunked).send("0\r\n\r\n").status(), 200);
    assert_eq!(connection.send("GET /-/healthy HTTP/1.1\r\nconnection: close\r\n\r\n").status(), 200);
    assert!(connection.is_closed());
}

#[test]
fn an_untracked_instance_of_a_rejected_service_is_rejected() {
    let agent = agent();
    assert_eq!(Connection::sending(&agent, &QUESTION.replace("payments", "payments/new")).status(), 429);
}
