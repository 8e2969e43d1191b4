//! Prerequisites of the external tests, and isolation from an agent that runs on the machine.

use std::ffi::OsStr;
use std::process::Command;

use super::ctl::program;

/// Fails the test unless it runs as root.
///
/// # Panics
/// If the effective user is not root.
pub fn require_root() {
    assert!(rustix::process::geteuid().is_root(), "this test needs root");
}

/// A program that sees an empty `/run`, so that it cannot find the machine's agent at the system socket.
///
/// # Panics
/// If the test does not run as root.
pub fn without_system_agent(path: impl AsRef<OsStr>) -> Command {
    require_root();
    let mut command = program("unshare");
    command.args(["--mount", "sh", "-c", "mount -t tmpfs tmpfs /run && exec \"$0\" \"$@\""]).arg(path);
    command
}
