//! A health check that runs a command and passes on exit status 0. Its output is ignored. On timeout the whole process
//! group is killed, because `sh -c "curl … | grep …"` is three processes.
//!
//! Anyone may read the error, so it quotes no part of the command.

use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};

use rustix::process::Signal;

use super::children::Child;
use super::failed;
use crate::mail::PingError;

pub(super) async fn ping(words: &[String]) -> Result<(), PingError> {
    let (program, arguments) = words.split_first().expect("a configured command has a program");
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    match Child::spawn(&mut command) {
        Ok(child) => verdict(child.wait().await),
        Err(error) => Err(PingError::CannotStart(format!("cannot run the command: {error}"))),
    }
}

/// Shells, `env`, `timeout` and the dynamic loader use 126 and 127 when they cannot run a program. A shell exits
/// with 128 plus the number of the signal that ended its program.
fn verdict(status: ExitStatus) -> Result<(), PingError> {
    let signal = status.signal().or(status.code().map(|code| code - 128));
    let why = match status.code() {
        Some(0) => return Ok(()),
        Some(126) => "a program of the command is not executable",
        Some(127) => "a program or library of the command was not found",
        _ if CRASHES.iter().any(|crash| signal == Some(crash.as_raw())) => "the command crashed",
        _ => return Err(failed(status)),
    };
    Err(PingError::CannotStart(format!("{why} ({status})")))
}

/// Signals that end a program which is broken, or which the agent's sandbox does not allow to run.
const CRASHES: [Signal; 5] = [Signal::SEGV, Signal::BUS, Signal::ILL, Signal::TRAP, Signal::SYS];
