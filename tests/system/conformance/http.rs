//! The HTTP adapters: reqwest, requests, `RestClient`, `fetch` and `http.RoundTripper`.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use breaker_client::State;
use breaker_tests::harness::{Agent, free_address, wait_for};
use breaker_tests::tidy::root;
use serde_json::Value;

use super::application::{Language, NO_TRIPS, rejection, start};
use super::retries::retry;
use super::service::Service;

/// Starts a server whose paths are statuses, `truncated`, `stream`, `cut` and `whole`. Returns its port.
fn serve() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        let mut streams = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request = lines.next().unwrap_or_default();
            lines.find(String::is_empty);
            let path = request.split([' ', '/']).nth(2).unwrap_or_default();
            let (status, rest) = match path {
                "truncated" => ("200", "Content-Length: 10\r\n\r\nhalf"),
                "stream" => ("200", "Content-Type: Text/Event-Stream; charset=utf-8\r\n\r\ndata: 1\n\n"),
                "cut" => ("200", "Content-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n\n\r\n"),
                "whole" => {
                    ("200", "Content-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n\n\r\n0\r\n\r\n")
                }
                "204" | "304" => (path, "\r\n"),
                _ => (path, "Retry-After: 600\r\nContent-Length: 2\r\n\r\nok"),
            };
            // Node takes an announced close for the end of a chunked body.
            let connection = if path == "cut" { "keep-alive" } else { "close" };
            write!(stream, "HTTP/1.1 {status} Status\r\nConnection: {connection}\r\n{rest}").ok();
            if path == "cut" {
                // A client that sees the break together with the headers fails the request itself.
                until_read(&stream);
                std::thread::sleep(std::time::Duration::from_millis(100));
            }
            streams.extend((path == "stream").then_some(stream));
        }
    });
    port
}

/// Waits until the client has taken all data from its socket.
fn until_read(stream: &TcpStream) {
    let [client, server] = [stream.peer_addr(), stream.local_addr()].map(|of| format!(":{:04X}", of.unwrap().port()));
    let has_unread = |socket: &str| {
        matches!(socket.split_whitespace().collect::<Vec<_>>()[..], [_, local, remote, _, queues, ..]
            if local.ends_with(&client) && remote.ends_with(&server) && !queues.ends_with(":00000000"))
    };
    wait_for("the client to read", || {
        let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| std::fs::read_to_string(path).unwrap_or_default());
        (!tables.iter().flat_map(|table| table.lines()).any(has_unread)).then_some(())
    });
}

/// How many of a service's calls have ended in this way.
fn ended(agent: &Agent, service: &str, outcome: &str) -> f64 {
    let metrics = agent.http_socket().get("/metrics").send().body;
    let series = format!("breakerd_calls_total{{service=\"{service}\",outcome=\"{outcome}\"}} ");
    metrics.lines().find_map(|line| line.strip_prefix(&series)).map_or(0.0, |calls| calls.parse().unwrap())
}

pub(crate) fn assert_has_kind(agent: &Agent, service: &str, kind: &str) {
    let status = agent.ctl(&["--format", "json", "status", service]).well().out;
    assert!(status.contains(&format!("\"{kind}\"")), "{kind}: {status}");
}

pub(crate) fn statuses_count_as_the_table_says(language: Language) {
    let (agent, mut application) = start(language, NO_TRIPS);
    let table: Value =
        serde_json::from_slice(&std::fs::read(root().join("tests/data/outcomes.json")).unwrap()).unwrap();
    // An upgrade needs a request for one.
    for case in table["http"].as_array().unwrap().iter().filter(|case| case["status"] != 101) {
        let (status, port) = (case["status"].to_string(), serve());
        assert_eq!(application.ask(&format!("get http://LocalHost:{port}/{status}")), status);
        application.flush();
        let service = format!("localhost:{port}");
        assert_eq!(ended(&agent, &service, case["outcome"].as_str().unwrap()), 1.0, "{case}");
        if let Some(kind) = case["kind"].as_str().filter(|_| case["outcome"] != "ignored") {
            assert_has_kind(&agent, &service, kind);
        }
    }
}

pub(crate) fn a_call_ends_with_its_body_and_a_stream_with_its_headers(language: Language) {
    let (agent, mut application) = start(language, NO_TRIPS);
    let service = format!("127.0.0.1:{}", serve());
    assert_eq!(application.ask(&format!("get http://{service}/truncated")), "failed");
    assert_eq!(application.counted(&agent, &service), (1, 1));
    assert_eq!(application.ask(&format!("get http://{service}/stream")), "200");
    assert_eq!(application.counted(&agent, &service), (2, 1));
}

pub(crate) fn a_refused_connection_counts_for_its_host(language: Language) {
    let (agent, mut application) = start(language, "failure_threshold: 2, exceptions: [connect]");
    let service = free_address().to_string();
    for _ in 0..2 {
        assert_eq!(application.ask(&format!("get http://{service}/")), "failed");
    }
    assert_eq!(application.status(&agent, &service).state, State::Open);
    assert_has_kind(&agent, &service, "connect");
    rejection(&application.ask(&format!("get http://{service}/")));

    // The call is rejected, so nothing is sent to that port.
    agent.ctl(&["force-open", "localhost"]).well();
    rejection(&application.ask("get http://LOCALHOST:80/"));
}

pub(crate) fn retry_after_sets_the_time_of_the_probe(language: Language) {
    let (_agent, mut application) =
        start(language, "failure_threshold: 3, recovery_timeout: 1h, recovery_mode: adaptive");
    let command = format!("get http://127.0.0.1:{}/503", serve());
    for _ in 0..3 {
        assert_eq!(application.ask(&command), "503");
    }
    application.flush();
    let (retry_ms, _) = rejection(&application.ask(&command));
    assert!((300_000..1_200_000).contains(&retry_ms), "{retry_ms}");
}

pub(crate) fn only_streams_that_keep_breaking_early_trip(language: Language) {
    let (agent, mut application) = start(language, "failure_threshold: 2, recovery_timeout: 1s, ramp: off");
    let drain = format!("drain model http://127.0.0.1:{}", serve());
    for (path, answer) in [("whole", "ok"), ("cut", "broken"), ("cut", "broken")].repeat(2) {
        assert_eq!(application.ask(&format!("{drain}/{path}")), answer);
    }
    assert_eq!(application.counted(&agent, "model"), (6, 0));
    wait_for("a trip", || (application.ask(&format!("{drain}/cut")) == "rejected").then_some(()));
    assert_has_kind(&agent, "model", "stream_broken");
    wait_for("the recovery", || {
        application.ask(&format!("{drain}/whole"));
        (agent.service("model").state == State::Closed).then_some(())
    });
}

pub(crate) fn an_ignored_status_counts_only_if_the_policy_lists_its_number(language: Language) {
    let fallback = "fallback: {strategy: cached_response, max_age: 10m}";
    for (exceptions, failed) in [("exceptions: [connect, http_402]", 1), ("exceptions: [connect, 5xx]", 0), ("", 0)] {
        let (agent, mut application) = start(language, &format!("{NO_TRIPS}, {fallback}, {exceptions}"));
        application.flush();
        for (service, names) in [("pay", "pay"), ("cart", "cart,cart"), ("mail", "mail,mail/a")] {
            assert_eq!(application.ask(&format!("call {names} unpaid 3")), "failed");
            application.call(names, "ignored");
            assert_eq!(application.counted(&agent, service), (3 * failed, 3 * failed), "{names}; {exceptions}");
        }

        let service = Service::start();
        let host = service.address.to_string();
        assert_eq!(application.ask(&format!("get http://{host}/status/404")), "404");
        assert_eq!(application.ask(&format!("get http://{host}/status/402")), "402");
        assert_eq!(retry(&mut application, &service, "status/402", 3), ("402".to_owned(), 1));
        assert_eq!(application.counted(&agent, &host), (2 * failed, 2 * failed), "the adapter; {exceptions}");

        assert_eq!(application.ask("fallback prices a ok 1 -"), "fresh 1");
        assert_eq!(application.ask("fallback prices a unpaid - own"), "failed");
        assert_eq!(application.ask("fallback prices a fail - -"), "failed", "a denial evicts the result");
    }
}
