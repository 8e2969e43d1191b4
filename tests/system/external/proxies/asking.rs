//! What a proxy is answered that asks as Envoy does.

use std::io::Write;
use std::os::unix::net::UnixStream;

use breaker_client::wire::{CallReport, State};
use breaker_tests::harness::{Agent, HttpClient, Plan, policy, wait_for};
use serde_json::json;

/// Returns the status, and the header of a rejected or an allowed call. An empty `service` sends no header.
fn ask(agent: &Agent, path: &str, service: &str) -> (u16, String) {
    let request = agent.http_socket().get(&format!("/v1/proxies/{path}"));
    let response = if service.is_empty() { request } else { request.header(SERVICE, service) }.send();
    let headers = ["retry-after", "x-breaker-permit"].map(|name| response.header(name).unwrap_or_default());
    (response.status, headers.concat())
}

fn report(agent: &Agent, permit: &str) {
    let response = agent.http_socket().post("/v1/report", &json!({"permit": permit, "outcome": "success"})).send();
    assert_eq!(response.status, 200, "{response:?}");
}

const SERVICE: &str = "x-breaker-service";

#[test]
fn a_proxy_that_tells_nothing_is_given_no_permits() {
    let config = policy("failure_threshold: 3, recovery_timeout: 1s, ramp: off");
    let services = "checkout: {circuit_breaker: {enforce: 0%}}, ledger: {circuit_breaker: {recovery_timeout: 1h}}";
    let config = format!("{config}\nservices: {{{services}}}");
    let flags = ["--gossip-listen", "off", "--http-listen", "127.0.0.1:0"];
    let agent = Plan::new("web-07", &config).flags(&flags).start();
    let none = String::new();
    assert_eq!(ask(&agent, "envoy/acquire", "payments"), (200, none.clone()), "nobody knows it");
    agent.report(&["payments", "checkout", "ledger"], &CallReport::failure("connect"), 3);
    let (status, retry_after) = ask(&agent, "envoy/ask", "ledger");
    assert!(status == 429 && (3_000..=3_600).contains(&retry_after.parse().unwrap()), "{status} {retry_after}");
    assert_eq!(ask(&agent, "envoy/ask", "payments"), (429, "1".to_owned()));
    assert_eq!(ask(&agent, "envoy/ask", "checkout"), (200, none.clone()), "its policy rejects nothing");
    wait_for("the service to be probed", || (agent.service("payments").state == State::HalfOpen).then_some(()));
    assert_eq!(ask(&agent, "envoy/ask", "checkout"), (200, none.clone()));
    for _ in 0..3 {
        assert_eq!(ask(&agent, "envoy/ask", "payments"), (429, "1".to_owned()));
        let (status, permit) = ask(&agent, "envoy/acquire", "payments");
        assert!(status == 200 && !permit.is_empty(), "{status}");
        report(&agent, &permit);
    }
    assert_eq!(ask(&agent, "envoy/ask", "payments"), (200, none));
}

/// A proxy takes 503 for a broken agent, and forwards the call.
#[test]
fn unanswerable_proxy_request_rejects_no_call() {
    let flags = ["--gossip-listen", "off", "--http-listen", "127.0.0.1:0"];
    let agent = Plan::new("web-07", "unknown_services: refuse").flags(&flags).start();
    assert_eq!(ask(&agent, "envoy/acquire", "payments").0, 200);
    assert_eq!(ask(&agent, "envoy/acquire", "two words").0, 200);
    assert_eq!(ask(&agent, "envoy/acquire", "").0, 200, "a route without a cluster");
    let http = HttpClient::tcp(&agent.http());
    let over_an_address = |path: &str| http.get(&format!("/v1/proxies/{path}")).header(SERVICE, "payments").send();
    assert_eq!(over_an_address("envoy/acquire").status, 503, "TCP access is read-only");
    assert_eq!(over_an_address("envoy/health").status, 503);
}

/// Sends a line of Envoy's log. The agent reads it while the returned connection is open.
fn log(agent: &Agent, line: &str) -> UnixStream {
    // The numbers of the nested protobuf fields, from the text outwards.
    let nest = |inner: Vec<u8>, field: u8| [vec![field << 3 | 2, u8::try_from(inner.len()).unwrap()], inner].concat();
    let body = [1, 5, 2, 2, 1].into_iter().fold(line.as_bytes().to_vec(), nest);
    let head = format!("POST /v1/proxies/envoy/log HTTP/1.1\r\nhost: agent\r\ncontent-length: {}\r\n\r\n", body.len());
    let mut stream = UnixStream::connect(agent.plan().folder().join("a.http.sock")).unwrap();
    stream.write_all(&[head.as_bytes(), &body].concat()).unwrap();
    stream
}

/// Its probes would never be reported, so they would keep a healthy service open.
#[test]
fn a_proxy_whose_log_cannot_be_read_is_unguarded() {
    let agent = Plan::new("web-07", "").start();
    agent.ctl(&["force-open", "payments"]).well();
    let answers = |status| (ask(&agent, "envoy/acquire", "payments").0 == status).then_some(());
    assert_eq!(answers(429), Some(()));
    assert_eq!(ask(&agent, "envoy/health", "payments").0, 503);
    let _old = log(&agent, "payments|-|10.0.0.5:80|200|-|-|3|3");
    wait_for("its calls to be allowed", || answers(200));
    assert_eq!(ask(&agent, "envoy/health", "payments").0, 200);
    let _current = log(&agent, &"UpstreamEnd payments - 10.0.0.5:80 200 - - - 3 3 - -*/*".replace(' ', "\n"));
    wait_for("its calls to be rejected again", || answers(429));
    // An nginx that asks with `auth_request` forwards the call on this status.
    assert_eq!(ask(&agent, "nginx/acquire", "payments").0, 404);
}
