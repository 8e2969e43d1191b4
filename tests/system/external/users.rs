//! Access and identity of applications that run as other users than the agent.
//!
//! The kernel supplies peer credentials, so these tests must switch users, which only root can do.

use std::ffi::OsStr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use breaker_client::wire::State;
use breaker_client::{Client, Connector, Options};
use breaker_tests::harness::{
    Agent, Ended, Folder, PATIENCE, Plan, binaries, flush, policy, require_root, wait_for, without_system_agent,
};
use rustix::thread::{Uid, set_thread_uid};

/// A user and a group that no system gives a name. Not 65534, which in a user namespace stands for all it does not know.
const STRANGER: u32 = 64_321;

/// The group that is let in.
const APPS: u32 = 64_322;

/// A user's successes stay in the window, and an open breaker stays open.
const NOTHING_EXPIRES: &str = "sliding_window: {size: 1h}, recovery_timeout: 1h";

/// Other users who ask an agent.
struct Visitor {
    program: PathBuf,
    socket: PathBuf,
}

/// Copies in another process. A child that another test forks would inherit the open file, and keep it from running.
fn copy_program(from: &std::path::Path, to: &std::path::Path) {
    Ended::of(Command::new("cp").args([from, to])).well();
}

impl Visitor {
    /// With a program that they may run: the place where cargo put ours may be closed to them.
    fn to(agent: &Agent) -> Self {
        let program = agent.plan().folder().join("breakerctl");
        copy_program(&binaries().breakerctl, &program);
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).expect("it is ours");
        Self { program, socket: agent.socket() }
    }

    /// Runs `breakerctl` as this user, in this group and no other.
    fn ctl(&self, user: u32, group: u32, words: &[&str]) -> Ended {
        let mut command = Command::new(&self.program);
        command.env_clear().arg("--socket").arg(&self.socket).args(["--deadline", "60s"]).args(words);
        Ended::of(command.uid(user).gid(group))
    }
}

#[test]
fn an_agent_of_root_lets_in_whom_its_socket_names_and_says_so() {
    require_root();
    let by_group = format!("socket: {{owner: \"root:{APPS}\"}}");
    for (config, strangers, members, said) in [
        ("", false, false, "root only; set socket.owner or socket.mode to allow others"),
        (by_group.as_str(), false, true, "root, and group 64322\n"),
        ("socket: {mode: \"0666\"}", true, true, "every user of this host"),
    ] {
        let agent = Agent::alone(config);
        let visitor = Visitor::to(&agent);
        for (group, gets_in) in [(STRANGER, strangers), (APPS, members)] {
            let ended = visitor.ctl(STRANGER, group, &["check", "demo"]);
            assert_eq!(ended.code == 0, gets_in, "{config:?}, group {group}: {ended:?}");
        }
        assert!(agent.log().contains(said), "{config:?}:\n{}", agent.log());
    }
}

#[tokio::test]
async fn false_reports_of_one_user_reject_only_that_users_calls() {
    require_root();
    let agent = Agent::alone(&format!("socket: {{mode: \"0666\"}}\n{}", policy(NOTHING_EXPIRES)));
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let visitor = Visitor::to(&agent);
    let payments = client.service("payments");
    payments.acquire().await.expect("nothing has failed").success();
    flush(&client).await;
    for _ in 0..10 {
        assert_eq!(visitor.ctl(STRANGER, STRANGER, &["report", "payments", "failure"]).code, 0);
    }
    let rejected = visitor.ctl(STRANGER, STRANGER, &["check", "payments"]);
    assert_eq!(rejected.code, 10, "{rejected:?}");
    for call in 0..1_000 {
        payments.acquire().await.unwrap_or_else(|rejection| panic!("call {call}: {rejection}")).success();
    }
    let told = agent.service("payments");
    assert_eq!(told.state, State::Open);
    let why = told.reason.expect("it has opened").text;
    assert!(why.ends_with("calls are still allowed for users whose calls succeed"), "{why}");
    assert_eq!(client.counters().unguarded, 0);
}

/// An agent first run as root and then as its own user must name the lock file that blocks it.
#[test]
fn an_agent_names_the_lock_that_one_of_another_user_has_left() {
    require_root();
    let plan = Agent::alone("").plan().clone();
    let program = plan.folder().join("breakerd");
    copy_program(&binaries().breakerd, &program);
    let mut second = Command::new(&program);
    let ended = Ended::of(second.env_clear().args(plan.command().get_args()).uid(STRANGER).gid(STRANGER));
    assert!(ended.code != 0 && ended.err.contains("remove it if that agent is no longer running"), "{ended:?}");
}

/// The agent runs as `nobody` in a user namespace that maps no other user. To it everybody outside has its own number.
#[test]
fn whom_a_user_namespace_does_not_map_may_call_and_is_no_operator() {
    require_user_namespaces();
    let plan = Plan::new("alone", "socket: {mode: \"0666\"}").flags(&["--gossip-listen", "off"]);
    let agent = plan.command();
    let mut agent = as_nobody(agent.get_program()).args(agent.get_args()).spawn().expect("breakerd starts");
    wait_for("the agent to be ready", || UnixStream::connect(plan.socket()).ok());
    let ctl = |words: &[&str]| {
        let mut command = Command::new(&binaries().breakerctl);
        Ended::of(command.arg("--socket").arg(plan.socket()).args(["--deadline", "60s"]).args(words))
    };
    let ended = [&["run", "demo", "--", "true"][..], &["force-open", "demo"], &["check", "demo"]].map(ctl);
    agent.kill().expect("it runs");
    agent.wait().expect("it is our child");
    // A permit that outlives its connection belongs to a user.
    assert_eq!(ended.each_ref().map(|ended| ended.code), [0, 13, 13], "{ended:?}");
}

/// A client runs as `nobody` in a user namespace. Where it would look for an agent of its own there is one already, in a directory
/// of its own or of a stranger, who has the same number there.
#[test]
fn a_directory_of_somebody_with_the_same_number_is_not_ones_own() {
    require_user_namespaces();
    let agent = Agent::alone("");
    let temporary = agent.plan().folder().path();
    let directory = temporary.join("breakerd-65534");
    std::fs::create_dir(&directory).expect("it is new");
    std::fs::hard_link(agent.socket(), directory.join("agent.sock")).expect("a socket may have two names");
    for (owner, is_found) in [(0, true), (STRANGER, false)] {
        std::os::unix::fs::chown(&directory, Some(owner), None).expect("root may give it away");
        let mut command = as_nobody(binaries().breakerctl.as_os_str());
        command.env("TMPDIR", temporary).args(["--deadline", "60s", "status"]);
        let ended = Ended::of(&mut command);
        assert_eq!(ended.out.contains("agent alone"), is_found, "of {owner}: {ended:?}");
    }
}

/// The default locations are tried in order, and the error names all of them.
#[test]
fn breakerctl_without_an_agent_names_every_default_location() {
    let mut command = without_system_agent(&binaries().breakerctl);
    let ended = Ended::of(command.env("XDG_RUNTIME_DIR", "/nowhere/run").env("TMPDIR", "/nowhere/tmp").arg("watch"));
    for location in ["/run/breakerd/agent.sock", "/nowhere/run/breakerd/agent.sock", "/nowhere/tmp/breakerd-"] {
        assert!(ended.err.contains(location), "{location}: {ended:?}");
    }
}

/// A program as `nobody` in a user namespace that maps no other user.
fn as_nobody(program: &OsStr) -> Command {
    let mut command = without_system_agent("unshare");
    command.args(["--user", "--map-user=65534"]).arg(program).stderr(Stdio::null());
    command
}

/// A container may not make namespaces.
fn require_user_namespaces() {
    let can_be_nobody = as_nobody("true".as_ref()).status().is_ok_and(|ended| ended.success());
    assert!(can_be_nobody, "this test needs `unshare`, and permission to create user and mount namespaces");
}

/// The kernel supplies peer credentials, so this needs a second user, which only root can become.
#[test]
fn only_root_and_the_agents_own_user_are_operators() {
    require_root();
    let agent = Agent::alone(&format!("socket: {{mode: \"0666\"}}\n{}", policy("failure_threshold: 2")));
    agent.ctl(&["force-open", "demo"]).well();
    let visitor = Visitor::to(&agent);
    let stranger = |words: &[&str]| visitor.ctl(STRANGER, STRANGER, words);
    for verb in ["force-open", "force-close", "disable", "metrics-only", "reset"] {
        let ended = stranger(&[verb, "demo"]);
        assert_eq!(ended.code, 13, "{verb}: {ended:?}");
        assert!(ended.err.contains("root"), "{ended:?}");
    }
    assert_eq!(agent.service("demo").state, State::ForcedOpen, "nothing has changed");
    assert_eq!(stranger(&["check", "demo"]).code, 10, "asking is for everybody the socket lets in");

    let permit = agent.ctl(&["--format", "json", "check", "other"]).well().json()["permit"].clone();
    let permit = permit.as_str().expect("a permit").to_owned();
    assert_eq!(stranger(&["report", "other", "failure", "--permit", &permit]).code, 14, "a permit is its user's");
    agent.ctl(&["report", "other", "success", "--permit", &permit]).well();
}

#[test]
fn another_users_nginx_log_does_not_block_successful_calls() {
    require_root();
    let folder = Folder::new();
    let log = folder.join("nginx.log");
    assert!(Command::new("chmod").arg("755").arg(folder.join(".")).status().expect("chmod runs").success());
    let agent = Agent::alone(&format!("proxies: {{nginx: {{log: '{}'}}}}\n{}", log.display(), policy(NOTHING_EXPIRES)));
    let call = || agent.ctl(&["run", "payments", "--", "true"]).code;
    assert_eq!([call(), call(), call()], [0; 3]);
    let other_user = std::thread::spawn(move || {
        set_thread_uid(Uid::from_raw(12_345)).expect("root may change its user");
        let socket = UnixDatagram::unbound().expect("a socket can be created");
        for _ in 0..60 {
            let line = b"<190>Dec 23 20:13:17 web-07 nginx: end\t7.1.1\t\\x09payments\\x09/\tunix:/a\t503\t0.001\t0.001\t--\t-";
            socket.send_to(line, &log).expect("every user may log");
        }
    });
    other_user.join().expect("the lines are sent");
    wait_for("the service to open", || (agent.service("payments").state == State::Open).then_some(()));
    assert_eq!(call(), 0);
}
