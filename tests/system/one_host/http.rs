//! HTTP and JSON: who may do what, and the stream of events.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::process::Command;

use breaker_tests::harness::{Agent, Ended, Folder, HttpClient, Plan, policy, require_root, wait_for};
use serde_json::{Value, json};

use crate::scenarios::shutdown;

/// Some other user, whom the socket lets in, and one whom nothing does.
const USER: u32 = 12_345;

fn agent(config: &str) -> Agent {
    Plan::new("web-07", config).flags(&["--gossip-listen", "off", "--http-listen", "127.0.0.1:0"]).start()
}

/// Asks by the socket; the answer with its status.
fn ask(agent: &Agent, path: &str, body: Option<&Value>) -> (u16, Value) {
    let response = agent.http_socket().get_or_post(path, body).send();
    (response.status, response.json())
}

#[test]
fn a_program_without_a_library_is_guarded_like_one_with() {
    let agent = agent(&policy("failure_threshold: 3, recovery_timeout: 10m"));
    for _ in 0..3 {
        let (status, granted) = ask(&agent, "/v1/acquire", Some(&json!({"service": "pay/a"})));
        assert_eq!((status, &granted["allowed"]), (200, &json!(true)));
        let report = json!({"permit": granted["permit"], "caller": "cart", "outcome": "failure", "kind": "http_503"});
        assert_eq!(ask(&agent, "/v1/report", Some(&report)).1["counted"], 1);
        assert_eq!(ask(&agent, "/v1/report", Some(&report)).0, 404, "a permit is used up");
    }
    let (status, rejected) = ask(&agent, "/v1/acquire", Some(&json!({"service": "pay/a"})));
    assert_eq!((status, &rejected["rejection"]["state"]), (200, &json!("open")));
    for path in ["/v1/services/pay/a", "/v1/services/pay%2Fa"] {
        let (status, service) = ask(&agent, path, None);
        assert_eq!((status, &service["state"]), (200, &json!("open")), "{path}");
        assert_eq!(service["explanation"][1], "Calls to pay/a are rejected.");
        assert_eq!(service["events"][0]["transition"]["to"], "open");
    }
}

#[test]
fn overdue_permits_limit_new_ones_until_they_are_reported() {
    let agent = agent("circuit_breaker: {}");
    let acquire = || ask(&agent, "/v1/acquire", Some(&json!({"service": "pay"}))).1;
    let report = |granted: &Value, outcome: &str| {
        let report = json!({"permit": granted["permit"], "outcome": outcome});
        assert_eq!(ask(&agent, "/v1/report", Some(&report)).0, 200, "{granted}");
    };
    (0..20).for_each(|_| report(&acquire(), "success"));
    let mut hanging = Vec::new();
    let rejection = wait_for("a rejection", || {
        let answer = acquire();
        hanging.extend((answer["allowed"] == true).then(|| answer.clone()));
        (answer["allowed"] == false).then(|| answer["rejection"].clone())
    });
    assert_eq!((&rejection["state"], &rejection["reason"]["code"]), (&json!("closed"), &json!("calls_overdue")));
    assert_eq!(agent.service("pay").window.failed, 0);
    hanging.iter().for_each(|granted| report(granted, "success"));
    assert_eq!(agent.service("pay").reason, None);
    assert!((0..3).all(|_| acquire()["allowed"] == true));
}

#[test]
fn invalid_requests_get_an_error_that_names_the_problem() {
    let agent = agent(&policy("failure_threshold: 3"));
    let long = "x".repeat(70_000);
    for (path, body, status) in [
        ("/v1/nowhere", None, 404),
        ("/v1/acquire", None, 405),
        ("/v1/services?limit=0", None, 400),
        ("/v1/services?colour=red", None, 400),
        ("/v1/services/a%20b", None, 400),
        ("/v1/events?after=x", None, 400),
        ("/v1/events?since=soon", None, 400),
        ("/v1/acquire", Some(json!({"service": "a b"})), 400),
        ("/v1/acquire", Some(json!({"service": "a", "tmeout_ms": 5})), 400),
        ("/v1/acquire", Some(json!({"service": long})), 413),
        ("/v1/report", Some(json!({"outcome": "success"})), 400),
        ("/v1/report", Some(json!({"permit": "1", "outcome": "success"})), 404),
        ("/v1/report", Some(json!({"service": "a", "caller": "", "outcome": "success"})), 400),
        ("/v1/operate", Some(json!({"service": "a", "action": "reset", "for_ms": 1})), 400),
    ] {
        let (got, problem) = ask(&agent, path, body.as_ref());
        let is_said = problem["detail"].as_str().is_some_and(|detail| !detail.is_empty());
        assert!(got == status && problem["status"] == status && is_said, "{path}: {got} {problem}");
    }
}

const READS: [&str; 7] =
    ["/v1/services", "/v1/services/a", "/v1/members", "/v1/events", "/v1/config", "/v1/openapi.json", "/-/healthy"];

/// The requests of an application.
fn calls() -> [(&'static str, Value); 2] {
    [("/v1/acquire", json!({"service": "a"})), ("/v1/report", json!({"service": "a", "outcome": "success"}))]
}

/// The requests of an operator, and their status. The agent has no keys, and says so to operators only.
fn operations() -> [(&'static str, Option<Value>, u16); 4] {
    [
        ("/v1/operate", Some(json!({"service": "a", "action": "force_close"})), 200),
        ("/v1/reload", Some(json!({})), 200),
        ("/v1/keys", Some(json!({"change": {"use": {"id": "1"}}})), 400),
        ("/v1/keys", None, 400),
    ]
}

#[test]
fn the_tcp_address_is_read_only_without_the_token() {
    let folder = Folder::new();
    let token = folder.write("token", "0123456789abcdef\n");
    let agent = agent(&format!("http: {{token_file: '{}'}}\n", token.display()));
    let http = HttpClient::tcp(&agent.http());
    let anonymous = |path: &str, body: Option<&Value>| http.get_or_post(path, body).send().status;
    let with_token = |path: &str, body: Option<&Value>| {
        http.get_or_post(path, body).header("Authorization", "Bearer 0123456789abcdef").send().status
    };
    for path in READS {
        assert_eq!(anonymous(path, None), 200, "{path}");
    }
    for (path, body) in &calls() {
        assert_eq!((anonymous(path, Some(body)), with_token(path, Some(body))), (401, 200), "{path}");
    }
    for (path, body, done) in &operations() {
        let (body, refused) = (body.as_ref(), if body.is_some() { 401 } else { 403 });
        assert_eq!((anonymous(path, body), with_token(path, body)), (refused, *done), "{path}");
    }
}

#[test]
#[ignore = "needs root and curl"]
fn the_socket_lets_users_call_and_only_operators_operate() {
    require_root();
    let agent = agent("socket: {mode: '0666'}\n");
    let status = |uid: u32, path: &str, body: Option<&Value>| -> u16 {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--max-time", "60", "--output", "/dev/null", "--write-out", "%{http_code}"]);
        curl.arg("--unix-socket").arg(agent.plan().folder().join("a.http.sock")).arg(format!("http://agent{path}"));
        curl.args(body.iter().flat_map(|body| ["--json".to_owned(), body.to_string()]));
        Ended::of(curl.uid(uid).gid(uid)).well().out.parse().expect("a status")
    };
    for path in READS {
        assert_eq!(status(USER, path, None), 200, "{path}");
    }
    for (path, body) in &calls() {
        assert_eq!(status(USER, path, Some(body)), 200, "{path}");
    }
    for (path, body, done) in &operations() {
        assert_eq!((status(USER, path, body.as_ref()), status(0, path, body.as_ref())), (403, *done), "{path}");
    }
}

/// A reader of the stream of events.
struct Stream(BufReader<Box<dyn Read + Send>>);

impl Stream {
    fn begin(agent: &Agent, last: Option<&str>) -> Self {
        let mut request = agent.http_socket().get("/v1/events").header("Accept", "text/event-stream");
        if let Some(last) = last {
            request = request.header("Last-Event-ID", last);
        }
        Self(BufReader::new(request.stream()))
    }

    /// The next event.
    fn next(&mut self) -> Value {
        let line = (&mut self.0).lines().map(|line| line.expect("it is text")).find(|line| line.starts_with("data: "));
        serde_json::from_str(&line.expect("the stream goes on")["data: ".len()..]).expect("an event is JSON")
    }
}

#[test]
fn a_reader_that_comes_back_is_told_what_it_missed() {
    let agent = agent(&policy("failure_threshold: 3"));
    agent.ctl(&["force-open", "a"]).well();
    let (_, first) = ask(&agent, "/v1/events", None);
    agent.ctl(&["force-open", "b"]).well();
    let mut stream = Stream::begin(&agent, first["next"].as_str());
    let missed = stream.next();
    assert_eq!(missed["transition"]["service"], "b");
    agent.ctl(&["force-open", "c"]).well();
    assert_eq!(stream.next()["transition"]["service"], "c", "and then what happens");
    drop(stream);
    let mut stream = Stream::begin(&agent, missed["id"].as_str());
    assert_eq!(stream.next()["transition"]["service"], "c");
}

#[test]
fn a_stream_asks_proxies_not_to_buffer_it() {
    let agent = agent("");
    let request = reqwest::blocking::Client::builder().no_proxy().build().unwrap().get(agent.http() + "/v1/events");
    let response = request.header("Accept", "text/event-stream").send().unwrap();
    assert_eq!(response.headers()["x-accel-buffering"], "no");
}

#[test]
fn a_stream_ends_with_its_agent_and_does_not_keep_it() {
    shutdown::a_stream_ends_with_its_agent_and_does_not_keep_it();
}
