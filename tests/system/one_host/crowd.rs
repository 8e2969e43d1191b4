//! More clients than one: as many as the agent takes, one more, and one that does not read.

use std::io::Write;
use std::os::unix::net::UnixStream;

use breaker_agent::socket::server::{CONNECTIONS_MAX, KEPT_FOR_ROOT};
use breaker_client::wire::{Greeting, State};
use breaker_client::{AskError, Client, Connector, Options, Standing};
use breaker_tests::harness::{Frames, PATIENCE, Plan, wait_for};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};

use crate::scenarios::neighbours;

/// The soft limit of open files that most systems give a process.
const FILES_USUAL: u32 = 1_024;

/// The crowd is ours, too: as many open files in this process.
fn make_room() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = CONNECTIONS_MAX as u64 + 1_000;
    if limit.current.is_some_and(|files| files < wanted) {
        let raised = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), ..limit });
        raised.expect("this test needs some 2,000 open files; raise the hard limit (ulimit -H -n)");
    }
}

/// The agent starts with the usual limit of open files, which is less than it needs for so many connections.
#[tokio::test]
async fn connection_beyond_limit_is_refused() {
    make_room();
    let plan = Plan::new("crowded", "").flags(&["--gossip-listen", "off"]).files_max(FILES_USUAL);
    let agent = plan.start();
    // HTTP connections need files too, and must not use up those of the socket's clients.
    let http = agent.socket().with_extension("http.sock");
    let _http: Vec<_> = (0..200).map(|_| UnixStream::connect(&http).expect("the agent serves HTTP")).collect();
    let capacity = CONNECTIONS_MAX + if rustix::process::geteuid().is_root() { KEPT_FOR_ROOT } else { 0 };
    let mut crowd: Vec<Frames> = (0..capacity).map(|_| agent.connect()).collect();
    for client in &mut crowd {
        client.call("demo");
    }
    assert_eq!(crowd[0].status().agent.connections, capacity as u64);
    let one_more = Frames::try_connect(&agent.socket());
    assert!(matches!(one_more, Ok((_, Greeting::Full))), "one more is told so: {one_more:?}");

    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let permit = client.acquire("demo").await.expect("fails open");
    assert_eq!(permit.standing(), &Standing::Unguarded(AskError::AgentFull));
    let refused = agent.ctl(&["status"]);
    assert_eq!(refused.code, 12, "{refused:?}");
    assert!(refused.err.contains("reached its connection limit"), "{refused:?}");
    let counted = crowd[0].counter("connections_refused_full");
    assert_eq!(counted, 3);

    crowd.truncate(capacity - 1);
    wait_for("room for one more", || match Frames::try_connect(&agent.socket()) {
        Ok((mut client, Greeting::Welcome { .. })) => Some(client.call("demo")),
        _ => None,
    });
    assert_eq!(crowd[0].counter("server_accept_errors"), 0);
}

#[test]
fn under_a_low_hard_limit_clients_are_refused_and_everything_else_works() {
    make_room();
    for files in [128, 256, FILES_USUAL] {
        let agent = Plan::new("crowded", "").hard_files_max(files).start();
        let mut crowd = Vec::new();
        while let (client, Greeting::Welcome { .. }) = Frames::try_connect(&agent.socket()).expect("it answers") {
            crowd.push(client);
        }
        let reserved = if rustix::process::geteuid().is_root() { KEPT_FOR_ROOT } else { 0 };
        assert!(agent.log().contains(&format!("room for {} clients", crowd.len() - reserved)), "{}", agent.log());
        assert!(crowd.len() > files as usize / 4, "{} of {files}", crowd.len());
        let http = |request: &str| {
            let mut stream = UnixStream::connect(agent.socket().with_extension("http.sock")).expect("it listens");
            stream.write_all(request.as_bytes()).expect("a new socket has room");
            stream
        };
        let stream = "GET /v1/events HTTP/1.1\r\nhost: a\r\naccept: text/event-stream\r\n\r\n";
        let _http: Vec<_> = [stream, ""].iter().flat_map(|request| (0..200).map(|_| http(request))).collect();

        assert_eq!(agent.http_socket().get("/-/healthy").send().status, 200);
        agent.plan().folder().write("config.yaml", "drills: on");
        agent.signal(Signal::HUP);
        let drills = || agent.http_socket().get("/v1/config").send().json()["drills"]["value"].clone();
        wait_for("the reload", || (drills() == "on").then_some(()));
        crowd.pop();
        wait_for("room for a command", || (agent.ctl(&["force-open", "payments"]).code == 0).then_some(()));
        assert_eq!([crowd[0].counter("server_accept_errors"), crowd[0].counter("http_accept_errors")], [0, 0]);
        let mut agent = agent;
        agent.kill();
        agent.start_again();
        assert_eq!(agent.service("payments").state, State::ForcedOpen);
    }
}

#[test]
fn client_that_does_not_read_is_disconnected_and_blocks_no_other() {
    neighbours::client_that_does_not_read_is_disconnected_and_blocks_no_other();
}
