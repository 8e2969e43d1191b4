//! Signals that are meant for the command of `run`.
//!
//! A signal from `timeout`, a service manager or a script is meant for the command. So signals are passed on, except
//! those that were ignored when `breakerctl` started. `nohup` ignores SIGHUP, and shells ignore SIGINT and SIGQUIT for
//! the background jobs of scripts; a handler of ours would undo that in the command, too.
//!
//! A terminal sends SIGINT and SIGQUIT to the command itself. They are not passed on where one is attached, because
//! many programs take a second signal to mean "quit immediately".

use std::io::IsTerminal;
use std::task::Poll;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Child;
use tokio::signal::unix::{Signal as Incoming, SignalKind, signal};

/// What arrives for the command.
pub(crate) struct Signals(Vec<(Signal, Incoming)>);

impl Signals {
    /// Listens for all that are not ignored.
    pub(crate) fn listen() -> std::io::Result<Self> {
        // Without it nothing is known to be ignored, and all are passed on.
        let ignored = std::fs::read_to_string("/proc/self/status").map_or(0, |status| ignored(&status));
        let heard = PASSED_ON.into_iter().filter(|wanted| !mask_contains(ignored, *wanted));
        let listen = |wanted: Signal| Ok((wanted, signal(SignalKind::from_raw(wanted.as_raw()))?));
        heard.map(listen).collect::<std::io::Result<_>>().map(Self)
    }

    /// The next one.
    pub(crate) async fn next(&mut self) -> Signal {
        std::future::poll_fn(|context| {
            for (signal, incoming) in &mut self.0 {
                if incoming.poll_recv(context).is_ready() {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Forwards a signal, unless the terminal has already sent it to the command.
    pub(crate) fn pass_on(&self, child: &Child, signal: Signal) {
        if [Signal::INT, Signal::QUIT].contains(&signal) && has_terminal() {
            return;
        }
        let pid = child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // This fails only if the child has just exited.
            let _ = kill_process(pid, signal);
        }
    }
}

/// Whether it asks a program to end, and not for something that the program itself defines.
pub(crate) fn asks_to_end(signal: Signal) -> bool {
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM].contains(&signal)
}

fn has_terminal() -> bool {
    std::io::stdin().is_terminal() || std::io::stdout().is_terminal() || std::io::stderr().is_terminal()
}

/// The signals this process ignores, one bit each, as proc(5) has them.
fn ignored(status: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    line.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0)
}

fn mask_contains(mask: u64, signal: Signal) -> bool {
    mask >> (signal.as_raw() - 1) & 1 == 1
}

/// Those that ask a program to end, and those that each program gives a meaning of its own.
const PASSED_ON: [Signal; 6] = [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signals_are_read_from_the_mask() {
        let mask = ignored("Name:\tbreakerctl\nSigBlk:\t0000000000000002\nSigIgn:\t0000000000001001\nSigCgt:\t0\n");
        let found: Vec<Signal> = PASSED_ON.into_iter().filter(|signal| mask_contains(mask, *signal)).collect();
        assert_eq!(found, [Signal::HUP]);
        assert_eq!((ignored(""), ignored("SigIgn: no number")), (0, 0));
    }
}
