//! Integration with a service manager: socket activation and liveness notifications.

use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::process::{Child, Command, Stdio};

use breaker_client::wire::Request;
use breaker_tests::stage::{Folder, Frames, PATIENCE, binaries, wait_for};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal, kill_process};

/// Ends the agent on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_manager_gives_the_socket_and_hears_that_the_agent_is_ready_alive_and_stops() {
    let folder = Folder::new();
    let (socket, notices) = (folder.join("agent.sock"), folder.join("notify"));
    let listener = UnixListener::bind(&socket).expect("the path is free");
    fcntl_setfd(&listener, FdFlags::empty()).expect("it is ours");
    let manager = UnixDatagram::bind(&notices).expect("the path is free");
    manager.set_read_timeout(Some(PATIENCE)).expect("it takes one");

    // The first file beyond the usual three is the socket, and the number of the process says for whom it is.
    let start = format!("exec 3<&{}; export LISTEN_PID=$$ LISTEN_FDS=1; exec \"$0\" \"$@\"", listener.as_raw_fd());
    let mut agent = Command::new("sh");
    agent.args(["-c", &start]).arg(&binaries().breakerd).args(["--gossip-listen", "off"]);
    agent.env("NOTIFY_SOCKET", &notices).env("WATCHDOG_USEC", "200000").env_remove("WATCHDOG_PID");
    let mut agent = Running(agent.stdin(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts"));
    drop(listener);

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
