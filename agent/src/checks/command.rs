//! A health check that runs a command and passes on exit status 0. Its output is ignored. On timeout the whole process
//! group is killed, because `sh -c "curl … | grep …"` is three processes.
//!
//! Anyone may read the error, so it quotes no part of the command.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::Command;

pub(super) async fn ping(words: &[String]) -> Result<(), String> {
    let [program, arguments @ ..] = words else { return Err("no command".to_owned()) };
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
    let mut child = command.kill_on_drop(true).spawn().map_err(|error| format!("cannot run the command: {error}"))?;
    let group = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)).map(ProcessGroup);
    let status = child.wait().await.map_err(|error| format!("cannot wait for the command: {error}"))?;
    // The command has exited and its pid may be reused, so the group must not be killed.
    std::mem::forget(group);
    if status.success() { Ok(()) } else { Err(status.to_string()) }
}

/// The process group of a running command, killed on drop.
struct ProcessGroup(Pid);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // This fails if all its processes have already exited.
        kill_process_group(self.0, Signal::KILL).ok();
    }
}
