//! HTTP and JSON: the lines of the page that describes it, who may do what, the stream of events, and schemathesis.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use breaker_tests::stage::{Agent, Ended, Plan, policy, wait_for};
use breaker_tests::tidy::root;
use serde_json::{Value, json};

/// Some other user, whom the socket lets in, and one whom nothing does.
const USER: u32 = 12_345;

fn agent(config: &str) -> Agent {
    Plan::new("web-07", config).flags(&["--gossip-listen", "off", "--http-listen", "127.0.0.1:0"]).start()
}

fn curl(words: &[&str]) -> Command {
    let mut command = Command::new("curl");
    command.args(["-sS", "--max-time", "10"]).args(words);
    command
}

/// Asks by the socket; the answer with its status.
fn ask(agent: &Agent, path: &str, body: Option<&Value>) -> (u64, Value) {
    let socket = agent.plan().folder().join("a.http.sock");
    let mut command = curl(&["--write-out", "\n%{http_code}", "--unix-socket"]);
    command.arg(socket).arg(format!("http://agent{path}"));
    answer(with_body(&mut command, body))
}

fn with_body<'a>(command: &'a mut Command, body: Option<&Value>) -> &'a mut Command {
    match body {
        Some(body) => command.args(["--json", &body.to_string()]),
        None => command,
    }
}

fn answer(command: &mut Command) -> (u64, Value) {
    let ended = Ended::of(command).well();
    let (body, status) = ended.out.rsplit_once('\n').expect("the status is the last line");
    (status.parse().expect("a status"), serde_json::from_str(body).unwrap_or_else(|_| Value::from(body)))
}

#[test]
fn every_line_of_the_manual_with_curl_works() {
    let agent = agent(&policy("failure_threshold: 3"));
    let page = std::fs::read_to_string(root().join("agent/docs/http.md")).expect("there is a page");
    let lines: Vec<&str> = page.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
    assert!(lines.len() >= 6, "{lines:?}");
    let mut permit = String::new();
    for line in lines {
        let socket = agent.plan().folder().join("a.http.sock");
        let line =
            line.replace("/run/breakerd/http.sock", &socket.display().to_string()).replace("47244640256", &permit);
        let ended = Ended::of(Command::new("sh").args(["-c", &line])).well();
        assert!(!ended.out.contains("\"detail\""), "{line}: {}", ended.out);
        let answer: Value = serde_json::from_str(&ended.out).unwrap_or_default();
        permit = answer["permit"].as_str().map_or(permit, str::to_owned);
    }
    assert!(!permit.is_empty(), "one of them asks for a permit");
}

#[test]
fn a_program_without_a_library_is_guarded_like_one_with() {
    let agent = agent(&policy("failure_threshold: 3"));
    for _ in 0..3 {
        let (status, granted) = ask(&agent, "/v1/acquire", Some(&json!({"service": "pay/a"})));
        assert_eq!((status, &granted["allowed"]), (200, &json!(true)));
        let report = json!({"permit": granted["permit"], "caller": "cart", "outcome": "failure", "kind": "http_503"});
        assert_eq!(ask(&agent, "/v1/report", Some(&report)).1["counted"], 1);
        assert_eq!(ask(&agent, "/v1/report", Some(&report)).0, 404, "a permit is used up");
    }
    let (status, refused) = ask(&agent, "/v1/acquire", Some(&json!({"service": "pay/a"})));
    assert_eq!((status, &refused["rejection"]["state"]), (200, &json!("open")));
    for path in ["/v1/services/pay/a", "/v1/services/pay%2Fa"] {
        let (status, service) = ask(&agent, path, None);
        assert_eq!((status, &service["state"]), (200, &json!("open")), "{path}");
        assert_eq!(service["explanation"][0], "Calls to pay/a are refused.");
        assert_eq!(service["events"][0]["transition"]["to"], "open");
    }
}

#[test]
fn what_makes_no_sense_is_answered_with_what_is_wrong() {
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

/// Users who can write to the socket may acquire and report, operators may do more, and the TCP address is read-only.
#[test]
fn each_door_gives_the_rights_it_should() {
    let folder = breaker_tests::stage::Folder::new();
    let token = folder.write("token", "0123456789abcdef\n");
    let config = format!("socket: {{mode: '0666'}}\nhttp: {{token_file: '{}'}}\n", token.display());
    let agent = agent(&config);
    std::fs::set_permissions(agent.plan().folder().join("."), PermissionsExt::from_mode(0o755)).expect("it is ours");
    let (socket, address) = (agent.plan().folder().join("a.http.sock"), agent.http());

    let reads =
        ["/v1/services", "/v1/services/a", "/v1/members", "/v1/events", "/v1/config", "/v1/openapi.json", "/-/healthy"];
    let asks =
        [("/v1/acquire", json!({"service": "a"})), ("/v1/report", json!({"service": "a", "outcome": "success"}))];
    // This agent has no keys, and says so to operators only.
    let operates = [
        ("/v1/operate", Some(json!({"service": "a", "action": "force_close"})), 200),
        ("/v1/reload", Some(json!({})), 200),
        ("/v1/keys", Some(json!({"change": {"use": {"id": "1"}}})), 400),
        ("/v1/keys", None, 400),
    ];
    let status = |by_socket: Option<u32>, words: &[&str], path: &str, body: Option<&Value>| {
        let mut command = curl(&["--write-out", "\n%{http_code}"]);
        command.args(words);
        match by_socket {
            Some(uid) => command.arg("--unix-socket").arg(&socket).arg(format!("http://agent{path}")).uid(uid).gid(uid),
            None => command.arg(format!("{address}{path}")),
        };
        answer(with_body(&mut command, body)).0
    };
    let is_root = rustix::process::getuid().is_root();
    let with_token = ["--header", "Authorization: Bearer 0123456789abcdef"];
    for path in reads {
        assert_eq!(status(None, &[], path, None), 200, "{path}");
        assert!(!is_root || status(Some(USER), &[], path, None) == 200, "{path}");
    }
    for (path, body) in &asks {
        assert_eq!(status(None, &[], path, Some(body)), 401, "{path}");
        assert_eq!(status(None, &with_token, path, Some(body)), 200, "{path}");
        assert!(!is_root || status(Some(USER), &[], path, Some(body)) == 200, "{path}");
    }
    for (path, body, done) in &operates {
        let (body, refused) = (body.as_ref(), if body.is_some() { 401 } else { 403 });
        assert_eq!(status(None, &[], path, body), refused, "{path}");
        assert_eq!(status(None, &with_token, path, body), *done, "{path}");
        assert!(!is_root || status(Some(USER), &[], path, body) == 403, "{path}");
        assert!(!is_root || status(Some(0), &[], path, body) == *done, "{path}");
    }
}

/// A reader of the stream of events, ended on drop.
struct Stream(Child);

impl Stream {
    fn begin(agent: &Agent, last: Option<&str>) -> Self {
        let socket = agent.plan().folder().join("a.http.sock");
        let mut command = Command::new("curl");
        command.args(["-sSN", "--header", "Accept: text/event-stream", "--unix-socket"]).arg(socket);
        if let Some(last) = last {
            command.args(["--header", &format!("Last-Event-ID: {last}")]);
        }
        Self(command.arg("http://agent/v1/events").stdout(Stdio::piped()).spawn().expect("curl starts"))
    }

    /// The next event.
    fn next(&mut self) -> Value {
        let out = BufReader::with_capacity(1, self.0.stdout.as_mut().expect("it is piped"));
        let line = out.lines().map(|line| line.expect("it is text")).find(|line| line.starts_with("data: "));
        serde_json::from_str(&line.expect("the stream goes on")["data: ".len()..]).expect("an event is JSON")
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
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
fn a_stream_ends_with_its_agent_and_does_not_keep_it() {
    let mut agent = agent(&policy("failure_threshold: 3"));
    let mut stream = Stream::begin(&agent, Some("1-1"));
    agent.ctl(&["force-open", "a"]).well();
    stream.next();
    agent.signal(rustix::process::Signal::TERM);
    assert!(agent.wait_end(std::time::Duration::from_secs(3)).success());
    wait_for("the end of the stream", || stream.0.try_wait().expect("it is our child"));
}

/// Names have rules that no schema says, so valid data may be refused; everything else must be as the description has it.
#[test]
fn schemathesis_finds_no_answer_that_the_description_does_not_have() {
    let folder = breaker_tests::stage::Folder::new();
    let token = folder.write("token", "0123456789abcdef\n");
    let agent = agent(&format!("http: {{token_file: '{}'}}\n", token.display()));
    let mut command = Command::new("schemathesis");
    command.args(["run", &format!("{}/v1/openapi.json", agent.http()), "--seed", "1", "--max-examples", "25"]);
    command.args([
        "--header",
        "Authorization: Bearer 0123456789abcdef",
        "--exclude-checks",
        "positive_data_acceptance",
    ]);
    let output = command.current_dir(folder.join(".")).stdin(Stdio::null()).output();
    let output = output.expect("schemathesis is missing: `pip install schemathesis`");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}
