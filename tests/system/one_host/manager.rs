//! Integration with a service manager: socket activation and liveness notifications.

use std::fs::{self, File, Permissions};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};

use breaker_client::wire::Request;
use breaker_tests::harness::{Folder, Frames, PATIENCE, binaries, require_root, wait_for};
use rustix::process::{Pid, Signal, kill_process};

/// Ends the agent on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a command that passes the folder's `agent.sock` to the agent, as a service manager does.
fn activated(breakerd: &Path, folder: &Folder) -> Command {
    let listener = UnixListener::bind(folder.join("agent.sock")).expect("the path is free");
    // The socket must be descriptor 3, and LISTEN_PID must name the agent's process.
    let start = "exec 3<&0 </dev/null; export LISTEN_PID=$$ LISTEN_FDS=1; exec \"$0\" \"$@\"";
    let mut agent = Command::new("sh");
    agent.args(["-c", start]).arg(breakerd).args(["--gossip-listen", "off"]).stdin(OwnedFd::from(listener));
    agent.stderr(File::create(folder.join("log")).expect("the folder is writable"));
    agent
}

/// Runs the agent until it is ready. Returns the mode, user and group of its HTTP socket, and its log.
fn http_socket_of(agent: &mut Command, folder: &Folder) -> ((u32, u32, u32), String) {
    let _agent = Running(agent.spawn().expect("it starts"));
    let log = || fs::read_to_string(folder.join("log")).ok().filter(|log| log.contains("is ready"));
    let log = wait_for("the agent to be ready", log);
    let file = fs::metadata(folder.join("http.sock")).expect("the agent has an HTTP socket");
    ((file.mode() & 0o777, file.uid(), file.gid()), log)
}

#[test]
fn the_http_socket_copies_the_inherited_mode_unless_one_is_configured() {
    for (inherited, config, expected) in [(0o666, "", 0o666), (0o600, "", 0o600), (0o666, "socket: {mode: 660}", 0o660)]
    {
        let folder = Folder::new();
        let mut agent = activated(&binaries().breakerd, &folder);
        fs::set_permissions(folder.join("agent.sock"), Permissions::from_mode(inherited)).unwrap();
        let ((mode, ..), log) = http_socket_of(agent.arg("--config").arg(folder.write("config", config)), &folder);
        assert_eq!(mode, expected, "{inherited:o}, {config:?}:\n{log}");
    }
}

#[test]
#[ignore = "needs root"]
fn the_http_socket_copies_the_inherited_owner_or_the_agent_warns() {
    const AGENT: u32 = 64_321;
    const APPS: u32 = 64_322;
    require_root();
    // The packaged socket unit sets the directory's setgid bit.
    for (user, directory_mode, expected, warns) in
        [(0, 0o755, (0, APPS), false), (AGENT, 0o2755, (AGENT, APPS), false), (AGENT, 0o755, (AGENT, AGENT), true)]
    {
        let folder = Folder::new();
        // Other users may have no access to cargo's directory. A file that this process writes could still be open in
        // another test's child, and would then not be executable.
        assert!(Command::new("cp").arg(&binaries().breakerd).arg(folder.path()).status().unwrap().success());
        let mut agent = activated(&folder.join("breakerd"), &folder);
        for (path, owner, mode) in [(folder.path(), user, directory_mode), (&folder.join("agent.sock"), 0, 0o660)] {
            chown(path, Some(owner), Some(APPS)).unwrap();
            fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        }
        let (found, log) = http_socket_of(agent.uid(user).gid(user), &folder);
        assert_eq!(found, (0o660, expected.0, expected.1), "{log}");
        assert_eq!(log.contains("SupplementaryGroups"), warns, "{log}");
    }
}

#[test]
fn service_manager_passes_the_socket_and_gets_ready_watchdog_and_stopping() {
    let folder = Folder::new();
    let (socket, notices) = (folder.join("agent.sock"), folder.join("notify"));
    let manager = UnixDatagram::bind(&notices).expect("the path is free");
    manager.set_read_timeout(Some(PATIENCE)).expect("it takes one");

    let mut agent = activated(&binaries().breakerd, &folder);
    agent.env("NOTIFY_SOCKET", &notices).env("WATCHDOG_USEC", "200000").env_remove("WATCHDOG_PID");
    let mut agent = Running(agent.spawn().expect("it starts"));

    let next = || {
        let mut text = [0; 256];
        let len = manager.recv(&mut text).expect("the agent says something");
        String::from_utf8_lossy(&text[..len]).trim().to_owned()
    };
    assert_eq!(next(), "READY=1");
    assert_eq!(next(), "WATCHDOG=1");
    assert_eq!(next(), "WATCHDOG=1");
    Frames::connect(&socket).ask(Request::Members);
    let pid = i32::try_from(agent.0.id()).ok().and_then(Pid::from_raw).expect("a process has a number");
    kill_process(pid, Signal::TERM).expect("it runs");
    while next() != "STOPPING=1" {}
    wait_for("its end", || agent.0.try_wait().expect("it is our child"));
    assert!(socket.exists(), "the socket stays the manager's");
}
