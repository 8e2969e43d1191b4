//! The daemon's lifecycle: one agent per socket, the socket's mode and owner, and shutdown.

use std::fs;
use std::io::ErrorKind;
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::time::Instant;

use breaker_tests::harness::{Agent, Ended, Folder, Frames, PATIENCE, Plan, binaries, keyring, require_root, wait_for};

use crate::scenarios::shutdown;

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
    // The thread must not spin while the agent is being built.
    binaries();
    for round in 0..20 {
        let plan = Plan::new("alone", &format!("socket: {{mode: \"0606\"{owner}}}")).flags(&["--gossip-listen", "off"]);
        let socket = plan.socket();
        let looker = std::thread::spawn(move || {
            let began = Instant::now();
            while UnixStream::connect(&socket).is_err() {
                assert!(began.elapsed() < PATIENCE, "nobody listens");
                std::thread::yield_now();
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

#[test]
fn a_signal_ends_it_well_whoever_is_connected() {
    shutdown::a_signal_ends_it_well_whoever_is_connected();
}

#[test]
fn requests_in_flight_at_shutdown_get_complete_answers() {
    shutdown::requests_in_flight_at_shutdown_get_complete_answers();
}

#[test]
#[ignore = "needs many seconds"]
fn an_agent_whose_log_nobody_takes_goes_on_and_can_be_stopped() {
    shutdown::an_agent_whose_log_nobody_takes_goes_on_and_can_be_stopped();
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
    let mut command = std::process::Command::new(&binaries().breakerd);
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
