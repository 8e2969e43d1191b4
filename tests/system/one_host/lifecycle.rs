//! The daemon's lifecycle: one agent per socket, the socket's mode and owner, and shutdown.

use std::fs;
use std::io::ErrorKind;
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use breaker_client::wire::{Action, Request, Response};
use breaker_tests::harness::{
    Agent, Ended, Folder, Frames, PATIENCE, Plan, Timing, keyring, policy, require_root, wait_for,
};
use breaker_tests::timed;
use rustix::process::{Pid, Signal, kill_process};

/// A service manager's patience, and the promise made to it.
const STOP_MAX: Duration = Duration::from_secs(5);

#[test]
fn a_second_agent_on_a_live_socket_is_refused_and_the_first_goes_on() {
    let agent = Agent::alone("");
    agent.connect().call("demo");
    let second = Ended::of(&mut agent.plan().command());
    assert_eq!((second.code, second.out.as_str()), (1, ""), "{second:?}");
    let socket = agent.socket();
    let expected = format!("another agent is running on {}", socket.display());
    assert!(second.err.contains(&expected) && second.err.contains("choose another socket"), "{second:?}");
    agent.connect().call("demo");
    assert_eq!(agent.connect().status().services[0].granted, 2, "it is still the first");
}

#[test]
fn error_tells_a_foreign_address_from_one_in_use() {
    let (udp, tcp) = (UdpSocket::bind("127.0.0.1:0").unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let folder = Folder::new();
    let config = format!("gossip: {{keyring: {}}}", keyring(&folder, "ring").display());
    for (flag, taken) in [("--gossip-listen", udp.local_addr()), ("--http-listen", tcp.local_addr())] {
        let error = |address: &str| Ended::of(&mut Plan::new("a", &config).flags(&[flag, address]).command()).err;
        let (in_use, foreign) = (error(&taken.unwrap().to_string()), error("192.0.2.7:7373"));
        assert!(in_use.contains("another agent or program uses it"), "{in_use}");
        assert!(foreign.contains("this host does not have the address 192.0.2.7"), "{foreign}");
        assert!(!foreign.contains("another agent"), "{foreign}");
    }
}

#[test]
fn a_socket_left_by_a_crash_is_replaced() {
    let mut agent = Agent::alone("");
    agent.kill();
    let left = fs::symlink_metadata(agent.socket()).expect("a crash leaves the socket");
    assert!(left.file_type().is_socket());
    assert_eq!(
        UnixStream::connect(agent.socket()).map_err(|error| error.kind()).err(),
        Some(ErrorKind::ConnectionRefused)
    );
    agent.start_again();
    agent.connect().call("demo");
}

/// As cleaners of temporary folders do it.
#[test]
fn a_socket_whose_file_was_removed_is_there_again_and_open_connections_stay() {
    let agent = Agent::alone("");
    let mut before = agent.connect();
    for name in ["a.sock", "a.sock.lock"] {
        fs::remove_file(agent.plan().folder().join(name)).expect("the agent made it");
    }
    wait_for("the socket to be there again", || UnixStream::connect(agent.socket()).ok());
    before.call("demo");
    agent.connect().call("demo");
    assert_eq!(agent.connect().status().services[0].granted, 2, "it is the same agent");
    assert_eq!(fs::metadata(agent.socket()).expect("it listens").permissions().mode() & 0o777, 0o660);
    wait_for("the agent to say so", || agent.log().contains("the socket file was removed").then_some(()));
    let second = Ended::of(&mut agent.plan().command());
    assert!(second.code == 1 && second.err.contains("another agent is running on"), "{second:?}");
}

#[test]
fn other_file_at_the_socket_path_is_left_alone() {
    let plan = Plan::new("alone", "").flags(&["--gossip-listen", "off"]);
    fs::write(plan.socket(), "somebody's file").expect("the directory is ours");
    let ended = Ended::of(&mut plan.command());
    assert_eq!(ended.code, 1, "{ended:?}");
    assert!(ended.err.contains("exists and is not a stream socket"), "{ended:?}");
    assert_eq!(fs::read_to_string(plan.socket()).ok().as_deref(), Some("somebody's file"));
}

#[test]
fn the_mode_is_set_before_anyone_can_connect() {
    let own = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
    access_is_set_before_anyone_can_connect("", own);
}

#[test]
#[ignore = "needs root"]
fn the_owner_is_set_before_anyone_can_connect() {
    require_root();
    access_is_set_before_anyone_can_connect(", owner: \"65534:65533\"", (65_534, 65_533));
}

/// A thread connects as fast as it can: whatever it finds at its first success was there before anyone could connect.
fn access_is_set_before_anyone_can_connect(owner: &str, expected: (u32, u32)) {
    for round in 0..20 {
        let plan = Plan::new("alone", &format!("socket: {{mode: \"0606\"{owner}}}")).flags(&["--gossip-listen", "off"]);
        let socket = plan.socket();
        let looker = std::thread::spawn(move || {
            let began = Instant::now();
            while UnixStream::connect(&socket).is_err() {
                assert!(began.elapsed() < PATIENCE, "nobody listens");
                std::hint::spin_loop();
            }
            let found = fs::metadata(&socket).expect("it was just connected to");
            (found.permissions().mode() & 0o777, found.uid(), found.gid())
        });
        let agent = plan.start();
        let (mode, uid, gid) = looker.join().expect("the looker finds it");
        assert_eq!(mode, 0o606, "round {round}");
        assert_eq!((uid, gid), expected, "round {round}");
        drop(agent);
    }
}

#[test]
fn without_other_words_owner_and_group_may_connect() {
    let agent = Agent::alone("");
    let mode = fs::metadata(agent.socket()).expect("it listens").permissions().mode();
    assert_eq!(mode & 0o777, 0o660);
}

fn a_signal_ends_it_well_whoever_is_connected() -> [Timing; 2] {
    [Signal::TERM, Signal::INT].map(|signal| {
        let mut agent = Agent::alone("");
        let idle: Vec<_> = (0..50).map(|_| agent.connect()).collect();
        let mut watcher = agent.connect();
        assert_eq!(watcher.ask(Request::Watch), Response::Watching);
        let silent = UnixStream::connect(agent.socket()).expect("it listens");
        let began = Instant::now();
        agent.signal(signal);
        let ended = agent.wait_end();
        assert_eq!(ended.code(), Some(0), "{signal:?} after {:?}:\n{}", began.elapsed(), agent.log());
        assert!(!agent.socket().exists(), "the socket is removed");
        assert!(agent.log().contains("stopped"), "{}", agent.log());
        drop((idle, watcher, silent));
        Timing { step: "the shutdown", took: began.elapsed(), limit: STOP_MAX }
    })
}

/// Four clients ask as fast as they can when the signal comes. What is answered must be whole, right and in order, and
/// the end must come between two answers; what was never read may stay unanswered.
fn requests_in_flight_at_shutdown_get_complete_answers() -> [Timing; 1] {
    let mut agent = Agent::alone(&policy("failure_threshold: off"));
    let answered: Arc<[AtomicU32; 4]> = Arc::default();
    let askers: Vec<_> = (0..4)
        .map(|number| {
            let (client, answered) = (agent.connect(), Arc::clone(&answered));
            std::thread::spawn(move || ask_until_the_end(client, &answered[number]))
        })
        .collect();
    wait_for("all to be answered", || {
        answered.iter().all(|answered| answered.load(Ordering::SeqCst) > 1_000).then_some(())
    });
    let began = Instant::now();
    agent.signal(Signal::TERM);
    assert_eq!(agent.wait_end().code(), Some(0), "{}", agent.log());
    let took = began.elapsed();
    for asker in askers {
        let end = asker.join().expect("every answer was right");
        assert!(matches!(end, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe), "{end}");
    }
    [Timing { step: "the shutdown", took, limit: Duration::from_secs(2) }]
}

/// Asks in batches, each sent whole before its first answer is taken; what ended it.
fn ask_until_the_end(mut client: Frames, answered: &AtomicU32) -> ErrorKind {
    loop {
        // What cannot be sent any more is no error: answers to what was sent before may still lie there.
        for _ in 0..32 {
            let _ = client.send(Request::Query { service: "demo".to_owned() });
        }
        for _ in 0..32 {
            match client.receive() {
                Err(end) => return end.kind(),
                Ok(frame) => {
                    assert_eq!(frame.id, answered.fetch_add(1, Ordering::SeqCst), "in order");
                    assert!(matches!(frame.response, Response::Verdict(_)), "{frame:?}");
                }
            }
        }
    }
}

/// What reads the log stops reading it, or is gone, as a collector that hangs or a disk that is full.
fn an_agent_whose_log_nobody_takes_goes_on_and_can_be_stopped() -> Vec<Timing> {
    let mut timings = Vec::new();
    for is_gone in [false, true] {
        let plan = Plan::new("alone", "").flags(&["--gossip-listen", "off"]);
        let mut agent = plan.command().stderr(Stdio::piped()).spawn().expect("breakerd starts");
        wait_for("the agent to be ready", || UnixStream::connect(plan.socket()).ok());
        if is_gone {
            drop(agent.stderr.take());
        }
        let mut frames = Frames::connect(&plan.socket());
        for action in [Action::ForceOpen, Action::Reset].into_iter().cycle().take(2_000) {
            let operate = Request::Operate { service: "demo".into(), action, for_ms: None, reason: None };
            assert!(!matches!(frames.ask(operate), Response::Failed(_)));
        }
        let pid = Pid::from_child(&agent);
        kill_process(pid, Signal::TERM).expect("it runs");
        let signalled = Instant::now();
        let ended = wait_for("the end of the agent", || agent.try_wait().expect("it is our child"));
        timings.push(Timing { step: "the shutdown", took: signalled.elapsed(), limit: STOP_MAX });
        assert!(ended.success(), "{ended}");
    }
    timings
}

#[test]
fn it_says_where_it_listens_and_what_to_try_next() {
    let agent = Agent::alone("");
    let log = wait_for("the whole greeting", || Some(agent.log()).filter(|log| log.contains("run demo")));
    for words in ["is ready", "a.sock", "clients ", "config.yaml", "gossip  off", "a.sock status", "a.sock run demo"] {
        assert!(log.contains(words), "{words:?} is missing:\n{log}");
    }
}

#[test]
fn every_flag_can_be_a_variable_and_the_flag_goes_first() {
    let folder = Folder::new();
    let config = folder.write("c.yaml", "node: {id: from-file}");
    let socket = folder.join("v.sock");
    let log = fs::File::create(folder.join("log")).expect("the directory is ours");
    let mut command = std::process::Command::new(&breaker_tests::harness::binaries().breakerd);
    command
        .env_clear()
        .env("BREAKERD_CONFIG", config)
        .env("BREAKERD_SOCKET", &socket)
        .env("BREAKERD_NODE_ID", "variable");
    command.env("BREAKERD_GOSSIP_LISTEN", "127.0.0.1:0").env("BREAKERD_SEED", "127.0.0.1:9,127.0.0.1:19");
    command.env("BREAKERD_LOG_FORMAT", "json").args(["--node-id", "flag"]).stdin(Stdio::null()).stderr(log);
    let mut child = command.spawn().expect("breakerd starts");
    wait_for("the agent to be ready", || UnixStream::connect(&socket).ok());
    let agent = Frames::connect(&socket).status().agent;
    // A thread of its own writes the log.
    let log = wait_for("the first line of the log", || {
        fs::read_to_string(folder.join("log")).ok().filter(|log| log.contains('\n'))
    });
    child.kill().expect("it runs");
    child.wait().expect("it is our child");
    assert_eq!(agent.node, "flag");
    let first: serde_json::Value = serde_json::from_str(log.lines().next().unwrap_or_default()).expect("JSON lines");
    let fields = first["fields"].to_string();
    assert!(fields.contains("ready") && fields.contains("2 seeds") && fields.contains("v.sock"), "{fields}");
}

timed!(lengthy: an_agent_whose_log_nobody_takes_goes_on_and_can_be_stopped);
timed!(a_signal_ends_it_well_whoever_is_connected, requests_in_flight_at_shutdown_get_complete_answers);
