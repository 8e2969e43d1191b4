//! The command line as a real process: what it asks, prints and returns.
//!
//! Each test starts `breakerctl` itself, so that exit statuses, pipes and the environment are the real ones. The deadline
//! is long, because a busy machine is not what is tested; a process that hangs is ended by the tests' own patience.

use std::path::Path;
use std::process::{Output, Stdio};

use breaker_client::wire::{
    Action, AgentStatus, Authority, CallReport, DetailsPage, Event, Failure, FailureCode, GossipHealth, Hold, Known,
    Permit, Reason, Receipt, Request, Response, Retry, ServiceDetails, ServiceStatus, Standing, State, StatusPage,
    WithPeers,
};
use serde_json::Value;
use tokio::process::Command;
use tokio::time::timeout;

use crate::fake::{OnSocket, PATIENCE, Reaction, friendly, rejected, unused_path};
use crate::status::healthy;

/// Runs `breakerctl` at this socket with a deadline that no busy machine misses.
pub(crate) async fn breakerctl(socket: &Path, words: &[&str]) -> Output {
    let ended = command(socket).args(words).output();
    timeout(PATIENCE, ended).await.expect("breakerctl hangs").expect("breakerctl starts")
}

pub(crate) fn command(socket: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_breakerctl"));
    command.arg("--socket").arg(socket).args(["--deadline", "60s"]).stdin(Stdio::null()).kill_on_drop(true);
    command
}

pub(crate) fn code(output: &Output) -> i32 {
    output.status.code().expect("it was not ended by a signal")
}

pub(crate) fn out(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).expect("text")
}

pub(crate) fn err(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).expect("text")
}

fn document(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).expect("one JSON document")
}

fn failed(code: FailureCode) -> Reaction {
    Reaction::Answer(Response::Failed(Failure { code, text: "the agent says no".into() }))
}

pub(crate) fn page(services: &[&str], next: Option<&str>) -> Response {
    let agent = AgentStatus {
        node: "web-1".into(),
        zone: None,
        version: "0.1.0".into(),
        incarnation: 1,
        up_ms: 5_000,
        gossip: GossipHealth::Off,
        deaf: false,
        sick: false,
        authority: Authority::Authoritative,
        services: 3,
        connections: 1,
        counters: vec![],
    };
    let of = |service: &&str| ServiceStatus { since_ms: 1, ..ServiceStatus::uncalled(*service) };
    Response::Status(StatusPage { agent, services: services.iter().map(of).collect(), next: next.map(str::to_owned) })
}

#[tokio::test]
async fn without_an_agent_every_verb_says_where_it_looked_and_returns_12() {
    let nowhere = unused_path();
    let verbs: [&[&str]; 7] = [
        &["status"],
        &["status", "a"],
        &["check", "a"],
        &["report", "a", "success"],
        &["members"],
        &["watch"],
        &["force-open", "a"],
    ];
    for words in verbs {
        let ended = breakerctl(&nowhere, words).await;
        assert_eq!((code(&ended), out(&ended)), (12, String::new()), "{words:?}");
        let text = err(&ended);
        assert!(text.contains(&nowhere.display().to_string()) && text.contains("start one with `breakerd`"), "{text}");
        assert_eq!(text.lines().count(), 1, "{text}");
    }
    let ended = breakerctl(&nowhere, &["members", "--format", "json"]).await;
    assert_eq!(document(&ended)["exit"], 12);
}

#[tokio::test]
async fn a_socket_on_which_nobody_listens_is_said_to_be_one() {
    let left = unused_path();
    drop(std::os::unix::net::UnixListener::bind(&left).unwrap());
    let ended = breakerctl(&left, &["status"]).await;
    std::fs::remove_file(&left).unwrap();
    assert_eq!(code(&ended), 12);
    assert!(err(&ended).contains(&format!("{} is a stale socket", left.display())), "{}", err(&ended));
}

#[tokio::test]
async fn unknown_name_is_pointed_out_without_changing_the_exit_status() {
    let agent = OnSocket::start(|request: &Request| match request {
        Request::Details { service: Some(service), .. } => {
            let similar = vec!["payments".to_owned()];
            let unknown = ServiceDetails {
                service: service.clone(),
                known: Known::Unknown,
                similar,
                enforced_ppm: 1_000_000,
                failures: vec![],
                first_failure: None,
                unseen: vec![],
            };
            Reaction::Answer(Response::Details(DetailsPage { services: vec![unknown], ..DetailsPage::default() }))
        }
        Request::Operate { .. } => Reaction::Answer(Response::Done),
        Request::Status { .. } => Reaction::Answer(page(&["paymnets"], None)),
        other => healthy(other),
    });
    for words in [&["check", "paymnets"][..], &["force-open", "paymnets"], &["status", "paymnets"]] {
        let ended = breakerctl(&agent.path, words).await;
        let said = out(&ended) + &err(&ended);
        assert_eq!(code(&ended), 0, "{said}");
        assert!(said.contains("not in the configuration; did you mean payments?"), "{said}");
        let ended = breakerctl(&agent.path, &[words, &["--format", "json"]].concat()).await;
        let document = document(&ended);
        let shown = if words[0] == "status" { &document["services"][0] } else { &document };
        assert_eq!((&shown["known"], &shown["similar"][0]), (&"unknown".into(), &"payments".into()), "{document}");
    }
}

#[tokio::test]
async fn control_characters_in_arguments_and_responses_are_not_printed() {
    let harmful = "\u{1b}[31mred\u{202e}\u{9b}";
    let agent = OnSocket::start(move |request: &Request| match request {
        Request::Status { .. } => Reaction::Answer(page(&[harmful], None)),
        _ => Reaction::Answer(Response::Failed(Failure { code: FailureCode::InvalidName, text: harmful.into() })),
    });
    for words in [
        &["status"][..],
        &["status", "--format", "json"],
        &["check", harmful],
        &["run", "a", "--", harmful],
        &["report", "a", harmful],
        &["force-open", "a", "--for", harmful],
    ] {
        let ended = breakerctl(&agent.path, words).await;
        let said = out(&ended) + &err(&ended);
        assert!(said.contains("red") && !said.contains(['\u{1b}', '\u{202e}', '\u{9b}']), "{words:?}: {said:?}");
    }
}

#[tokio::test]
async fn the_environment_can_name_the_socket() {
    let mut agent = OnSocket::start(friendly);
    let mut named = Command::new(env!("CARGO_BIN_EXE_breakerctl"));
    named.env("BREAKERD_SOCKET", &agent.path).args(["--deadline", "60s", "report", "a", "success"]);
    let ended = timeout(PATIENCE, named.output()).await.unwrap().unwrap();
    assert_eq!(code(&ended), 0, "{}", err(&ended));
    agent.ear.next().await;
}

#[tokio::test]
async fn wrong_arguments_return_2_and_help_returns_0() {
    let nowhere = unused_path();
    for words in [&["check"][..], &["report", "a", "splendid"], &["fly"], &["reset", "a", "--for", "1m"]] {
        assert_eq!(code(&breakerctl(&nowhere, words).await), 2, "{words:?}");
    }
    let help = breakerctl(&nowhere, &["--help"]).await;
    assert_eq!(code(&help), 0);
    assert!(out(&help).contains("75   run: rejected"));
}

#[tokio::test]
async fn check_takes_a_detached_permit_that_report_accepts() {
    let mut agent = OnSocket::start(friendly);
    let checked = breakerctl(&agent.path, &["check", "payments"]).await;
    assert_eq!(code(&checked), 0);
    assert_eq!(
        out(&checked),
        "allowed, permit 7\nreport it within 30s: breakerctl report payments OUTCOME --permit 7\n"
    );
    let asked = agent.ear.next().await;
    assert!(matches!(asked, Request::Acquire { hold: Hold::Detached, .. }), "{asked:?}");
    let words = ["report", "payments", "failure", "--kind", "connect", "--duration", "20ms", "--permit", "0x7"];
    let said = breakerctl(&agent.path, &words).await;
    assert_eq!((code(&said), out(&said)), (0, "counted\n".to_owned()));
    let call = CallReport::failure("connect").took(std::time::Duration::from_millis(20));
    assert_eq!(agent.ear.next().await, Request::Report { permit: 7, call }, "the permit was not given back");
}

#[tokio::test]
async fn check_returns_10_when_rejected_and_11_for_an_unknown_service() {
    let agent = OnSocket::start(|request: &Request| match request {
        Request::Acquire { service, .. } if service == "unknown" => failed(FailureCode::UnknownService),
        _ => Reaction::Answer(rejected("payments")),
    });
    let ended = breakerctl(&agent.path, &["check", "payments"]).await;
    assert_eq!(code(&ended), 10);
    let text = "rejected: payments is open: failure rate 60 % >= 50 % (12 of 20 calls); retry after 12.5s\n";
    assert_eq!(out(&ended), text);
    let ended = breakerctl(&agent.path, &["check", "payments", "--format", "json"]).await;
    assert_eq!(document(&ended)["rejection"]["retry_after_ms"], 12_500);
    let unknown = breakerctl(&agent.path, &["check", "unknown"]).await;
    assert_eq!((code(&unknown), err(&unknown)), (11, "breakerctl: the agent says no\n".to_owned()));
}

#[tokio::test]
async fn the_agents_failures_have_their_own_status() {
    for (failure, status) in [
        (FailureCode::NotPermitted, 13),
        (FailureCode::UnknownPermit, 14),
        (FailureCode::InvalidName, 2),
        (FailureCode::Busy, 12),
    ] {
        let agent = OnSocket::start(move |_: &Request| failed(failure));
        assert_eq!(code(&breakerctl(&agent.path, &["reset", "a"]).await), status, "{failure:?}");
    }
}

#[tokio::test]
async fn report_says_what_became_of_it() {
    for (receipt, start) in [
        (Receipt { dropped: 1, ..Receipt::default() }, "not counted: the report is late"),
        (Receipt { untracked: 1, ..Receipt::default() }, "not counted: the agent does not track"),
    ] {
        let agent = OnSocket::start(move |_: &Request| Reaction::Answer(Response::Reported(receipt)));
        let said = breakerctl(&agent.path, &["report", "a", "timeout"]).await;
        assert!(code(&said) == 0 && out(&said).starts_with(start), "{}", out(&said));
    }
}

#[tokio::test]
async fn status_pages_through_all_services() {
    let mut agent = OnSocket::start(|request: &Request| match request {
        Request::Status { after: None, .. } => Reaction::Answer(page(&["a", "b"], Some("b"))),
        Request::Status { after: Some(after), .. } if after == "b" => Reaction::Answer(page(&["c"], None)),
        other => healthy(other),
    });
    let shown = breakerctl(&agent.path, &["status", "--peers"]).await;
    assert_eq!(code(&shown), 0, "{}", err(&shown));
    let rows: Vec<_> = out(&shown).lines().skip(1).map(|line| line[..1].to_owned()).collect();
    assert_eq!(rows, ["S", "a", "b", "c"]);
    assert!(!out(&shown).contains('\x1b'), "no colours into a pipe");
    assert!(matches!(agent.ear.next().await, Request::Status { peers: WithPeers::Yes, .. }));
    let shown = breakerctl(&agent.path, &["status", "--format", "json"]).await;
    assert_eq!(document(&shown)["services"][2]["service"], "c");
}

#[tokio::test]
async fn pages_that_never_end_are_an_error() {
    let agent = OnSocket::start(|_: &Request| Reaction::Answer(page(&["a"], Some("a"))));
    let shown = breakerctl(&agent.path, &["status"]).await;
    assert_eq!(code(&shown), 1);
    assert!(err(&shown).contains("does not end"), "{}", err(&shown));
}

#[tokio::test]
async fn the_status_of_a_service_nobody_asked_for_returns_11() {
    let agent = OnSocket::start(|request: &Request| match request {
        Request::Status { .. } => Reaction::Answer(page(&[], None)),
        other => healthy(other),
    });
    assert_eq!(code(&breakerctl(&agent.path, &["status", "nobody"]).await), 11);
}

#[tokio::test]
async fn an_operators_action_reaches_the_agent_whole() {
    let mut agent = OnSocket::start(|_: &Request| Reaction::Answer(Response::Done));
    let words = ["force-open", "payments", "--for", "10m", "--reason", "deploying"];
    let done = breakerctl(&agent.path, &words).await;
    assert_eq!(
        (code(&done), out(&done)),
        (0, "payments is forced open on this host for 10m: all calls are rejected.\n".to_owned())
    );
    let expected = Request::Operate {
        service: "payments".into(),
        action: Action::ForceOpen,
        for_ms: Some(600_000),
        reason: Some("deploying".into()),
    };
    assert_eq!(agent.ear.next().await, expected);
}

/// The agent says two things and is then gone.
#[tokio::test]
async fn watch_prints_a_line_for_each_event_and_ends_with_its_agent() {
    let reason = Reason { code: "failure_rate".into(), text: "why".into() };
    let transition =
        Event::Transition { service: "a".into(), from: State::Closed, to: State::Open, reason, retry_after_ms: None };
    let told = vec![Response::Watching, Response::Event(transition), Response::Event(Event::Missed { events: 2 })];
    let agent = OnSocket::start(move |_: &Request| Reaction::ManyThenHangUp(told.clone()));
    let watched = breakerctl(&agent.path, &["watch"]).await;
    assert_eq!(code(&watched), 12);
    let text = out(&watched);
    let lines: Vec<_> = text.lines().map(|line| line.split_once("  ").unwrap().1).collect();
    assert_eq!(lines, ["a: closed -> open: why", "2 events were dropped: the output is not read fast enough"]);
    let watched = breakerctl(&agent.path, &["watch", "--format", "json"]).await;
    let documents: Vec<Value> = out(&watched).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(documents[0]["transition"]["to"], "open");
    assert_eq!(documents.len(), 3, "two events and the end");
}

/// Standard output is a pipe whose reader has gone.
#[tokio::test]
async fn a_reader_that_has_gone_is_no_error() {
    let agent = OnSocket::start(friendly);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut checking = command(&agent.path);
    checking.args(["check", "a"]).stdout(writer).stderr(Stdio::piped());
    let ended = timeout(PATIENCE, checking.spawn().unwrap().wait_with_output()).await.unwrap().unwrap();
    assert_eq!((code(&ended), err(&ended)), (0, String::new()));
}

#[tokio::test]
async fn an_untracked_call_is_allowed_without_a_permit() {
    let untracked = Permit {
        id: None,
        standing: Standing::Untracked,
        lease_ms: 0,
        timeout_us: None,
        slow_us: None,
        retry: Retry::Yes,
    };
    let agent = OnSocket::start(move |_: &Request| Reaction::Answer(Response::Granted(untracked.clone())));
    let checked = breakerctl(&agent.path, &["check", "a", "--format", "json"]).await;
    let document = document(&checked);
    assert_eq!((&document["allowed"], &document["permit"]), (&Value::Bool(true), &Value::Null));
}
