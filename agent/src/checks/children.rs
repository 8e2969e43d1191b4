//! Starts and reaps every child of the agent: command checks, and the responder for nginx.
//!
//! When a shell is killed, its children become orphans. They would stay zombies if the agent is process 1 of a
//! container, or shares a PID namespace whose process 1 does not reap. So the agent adopts them as a subreaper, and waits
//! for any child. That would take exit statuses away from other code, so all children are started here.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process_group, set_child_subreaper, wait};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

/// A process that leads its own group. If it is dropped while it runs, the whole group is killed.
pub(crate) struct Child {
    pid: Pid,
    exit: oneshot::Receiver<ExitStatus>,
}

impl Child {
    pub(crate) fn spawn(command: &mut Command) -> io::Result<Self> {
        // The lock keeps the reaper from collecting the child before it is registered.
        let mut running = running();
        let pid = Pid::from_child(&command.process_group(0).spawn()?);
        let (sender, exit) = oneshot::channel();
        running.insert(pid.as_raw_nonzero().get(), sender);
        Ok(Self { pid, exit })
    }

    pub(crate) async fn wait(mut self) -> ExitStatus {
        (&mut self.exit).await.expect("the reaper sends a status before it drops a sender")
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _running = running();
        // Once the child is reaped, its id may belong to another process.
        if self.exit.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
            kill_process_group(self.pid, Signal::KILL).ok();
        }
    }
}

/// Spawns the task that reaps children for as long as the runtime exists.
pub(super) fn start_reaper() -> io::Result<()> {
    let mut exits = signal(SignalKind::child())?;
    if let Err(error) = set_child_subreaper(Some(getpid())) {
        tracing::debug!(%error, "cannot become a subreaper; process 1 has to reap the orphans of health checks");
    }
    tokio::spawn(async move {
        // An entry point script may have left children before it executed the agent.
        reap();
        while exits.recv().await.is_some() {
            reap();
        }
    });
    Ok(())
}

fn reap() {
    let mut running = running();
    while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
        if let Some(sender) = running.remove(&pid.as_raw_nonzero().get()) {
            // After a timeout, nobody waits for the status.
            sender.send(ExitStatus::from_raw(status.as_raw())).ok();
        }
    }
}

/// Where to send the exit status of each running child, by process id. It is global because children belong to the
/// whole process.
fn running() -> MutexGuard<'static, BTreeMap<i32, oneshot::Sender<ExitStatus>>> {
    static RUNNING: Mutex<BTreeMap<i32, oneshot::Sender<ExitStatus>>> = Mutex::new(BTreeMap::new());
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}
