//! `run`: ask, run a command, report how it went by its exit status and the time it took.
//!
//! The command is the application here, so nothing the agent does keeps it from running except a rejection. It is never
//! killed: a command that takes longer than the policy gives a call is reported as a timeout when it ends.
//!
//! Signals are forwarded to the command (see `signals`). A command that ends after a termination signal, from an outer
//! timeout, a service manager or the keyboard, is reported as abandoned, with its running time. The agent counts that
//! as a timeout if it is far above the baseline.
//!
//! Standard output is the command's; warnings and the document of `--format json` go to standard error.

use std::ffi::{OsStr, OsString};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use breaker_client::wire::{CallReport, FailureCode, FallbackKind, FallbackUse, Outcome};
use breaker_client::{AskError, Client, Permit, Rejected, Standing};
use rustix::process::Signal;
use serde_json::json;
use tokio::process::Command;
use tokio::time::{Instant, timeout};

use super::args::{Cli, Run};
use super::exit::{CliError, Exit};
use super::output::Output;
use super::signals::{Signals, asks_to_end};
use super::{access, verbs, view};

/// How a command ended.
#[derive(Clone, Copy, Debug)]
struct CommandResult {
    status: ExitStatus,
    took: Duration,
    /// How long it had run when it was first asked to end.
    asked_after: Option<Duration>,
}

pub(crate) async fn run(cli: &Cli, run: &Run, output: &Output) -> Result<Exit, CliError> {
    let client = verbs::client(cli).with_wait(run.wait.unwrap_or_default());
    match acquire(&client, run, output).await {
        Err(rejected) => Ok(handle_rejection(&client, run, &rejected, output).await),
        Ok(permit) => match permit.standing() {
            // An invalid name would never be guarded, so report the mistake instead of failing open.
            Standing::Unguarded(AskError::Failed(failure)) if failure.code == FailureCode::InvalidName => {
                Err(CliError::from(AskError::Failed(failure.clone())))
            }
            _ => Ok(guarded(cli, &client, run, permit, output).await),
        },
    }
}

async fn acquire<'c>(client: &'c Client, run: &Run, output: &Output) -> Result<Permit<'c>, Rejected> {
    let mut acquiring = std::pin::pin!(client.acquire(&run.service));
    let Some(wait) = run.wait else { return acquiring.await };
    let answer = match timeout(SILENT_WAIT, &mut acquiring).await {
        Ok(answer) => answer,
        Err(_) => {
            output.note(&format!("waiting up to {} for a permit", humantime::format_duration(wait)));
            acquiring.await
        }
    };
    if answer.is_err() {
        // A lost report only leaves the rejection uncounted.
        let _ = client.flush().await;
    }
    answer
}

async fn handle_rejection(client: &Client, run: &Run, rejected: &Rejected, output: &Output) -> Exit {
    let why = rejected
        .rejection()
        .map_or_else(|| rejected.to_string(), |rejection| view::rejection_sentence(&run.service, rejection));
    let exit = match &run.fallback {
        None => {
            output.note(&format!("rejected: {why}"));
            Exit::RunRejected
        }
        Some(fallback) => {
            output.note(&format!("rejected: {why}; running the fallback"));
            let words = [OsString::from("sh"), OsString::from("-c"), fallback.clone()];
            let exit = match supervise(&words).await {
                Ok(ended) => ended.exit(),
                Err(error) => not_started(OsStr::new("sh"), &error, output),
            };
            let (kind, answered) = (FallbackKind::Degraded, u64::from(exit.code() == 0));
            let used = FallbackUse { service: run.service.clone(), kind, tried: 1, answered };
            if !rejected.is_drill() {
                // A lost report only leaves one fallback uncounted.
                let _ = client.report_fallbacks(vec![used]).await;
            }
            exit
        }
    };
    let ran = if run.fallback.is_some() { "fallback" } else { "nothing" };
    output.side_document(&json!({
        "service": run.service, "asked": "refused", "rejection": rejected.rejection(), "ran": ran, "exit": exit.code(),
    }));
    exit
}

async fn guarded(cli: &Cli, client: &Client, run: &Run, permit: Permit<'_>, output: &Output) -> Exit {
    let asked = match permit.standing() {
        Standing::Allowed => "allowed",
        Standing::WouldRefuse => "would_refuse",
        Standing::Untracked => "untracked",
        Standing::Unguarded(why) => {
            let trouble = access::explained(CliError::from(why.clone()), cli.socket.as_deref());
            output.note(&format!("warning: {}; running the command unguarded", trouble.text));
            "unguarded"
        }
    };
    let limit = permit.call_timeout();
    match supervise(&run.command).await {
        Err(error) => {
            // Errors do not matter: the permit is cancelled anyway when the connection closes.
            let _ = permit.report_and_wait(CallReport::of(Outcome::Cancelled)).await;
            let exit = not_started(&run.command[0], &error, output);
            output.side_document(&json!({
                "service": run.service, "asked": asked, "ran": "nothing", "exit": exit.code(),
            }));
            exit
        }
        Ok(ended) => {
            let mut call = ended.call(limit);
            if is_own_fault(&run.command[0], ended.status) {
                call = call.own_fault();
            }
            report(client, run, permit, call.clone(), output).await;
            output.side_document(&json!({
                "service": run.service, "asked": asked, "ran": "command", "exit": ended.exit().code(), "call": call,
            }));
            ended.exit()
        }
    }
}

/// A permit may have been lost while the command ran, by its lease or with the agent; then the call is reported as one
/// made without asking, which counts where that is sound.
async fn report(client: &Client, run: &Run, permit: Permit<'_>, call: CallReport, output: &Output) {
    let lost = match permit.report_and_wait(call.clone()).await {
        Ok(_) => return,
        Err(AskError::NoAgent(_)) => client.report_unasked_and_wait(&run.service, call).await,
        Err(AskError::Failed(failure)) if failure.code == FailureCode::UnknownPermit => {
            client.report_unasked_and_wait(&run.service, call).await
        }
        Err(other) => Err(other),
    };
    if let Err(error) = lost {
        output.note(&format!("warning: the outcome was not reported: {error}"));
    }
}

/// Starts a command and waits for it, passing signals on.
async fn supervise(words: &[OsString]) -> std::io::Result<CommandResult> {
    let mut signals = Signals::listen()?;
    let started = Instant::now();
    let mut child = Command::new(&words[0]).args(&words[1..]).spawn()?;
    let mut asked_after = None;
    let status = loop {
        tokio::select! {
            // Signals first: one sent to both of us has ended the command by the time it is read here.
            biased;
            signal = signals.next() => {
                signals.pass_on(&child, signal);
                if asks_to_end(signal) {
                    asked_after.get_or_insert(started.elapsed());
                }
            }
            status = child.wait() => break status?,
        }
    };
    Ok(CommandResult { status, took: started.elapsed(), asked_after })
}

/// Whether the command says that this host is at fault, not the service: curl found no address for a name.
fn is_own_fault(program: &OsStr, status: ExitStatus) -> bool {
    const NO_SUCH_PROXY: i32 = 5;
    const NO_SUCH_HOST: i32 = 6;
    let is_curl = Path::new(program).file_name() == Some(OsStr::new("curl"));
    is_curl && matches!(status.code(), Some(NO_SUCH_PROXY | NO_SUCH_HOST))
}

fn not_started(program: &OsStr, error: &std::io::Error, output: &Output) -> Exit {
    output.note(&format!("cannot start {}: {error}", program.display()));
    if error.kind() == std::io::ErrorKind::NotFound { Exit::NoSuchCommand } else { Exit::CannotStart }
}

impl CommandResult {
    /// What shells return.
    fn exit(&self) -> Exit {
        let code = self.status.code().or_else(|| self.status.signal().map(|signal| 128 + signal));
        Exit::Command(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX))
    }

    /// Returns the call's outcome, given its timeout `limit`.
    fn call(&self, limit: Option<Duration>) -> CallReport {
        // The caller may have signalled only the command, or closed its pipe.
        let gives_up = |signal| asks_to_end(signal) || signal == Signal::PIPE;
        let by_signal = self.status.signal().and_then(Signal::from_named_raw).filter(|signal| gives_up(*signal));
        let given_up = self.asked_after.or(by_signal.map(|_| self.took)).filter(|_| !self.status.success());
        let took = given_up.unwrap_or(self.took);
        let call = if limit.is_some_and(|limit| took > limit) {
            CallReport::of(Outcome::Timeout)
        } else if given_up.is_some() {
            CallReport::of(Outcome::Abandoned)
        } else if self.status.success() {
            CallReport::success()
        } else {
            match self.status.signal() {
                Some(signal) => CallReport::failure(format!("signal_{signal}")),
                None => CallReport::failure(format!("exit_{}", self.exit().code())),
            }
        };
        call.took(took)
    }
}

/// A longer wait for a permit is announced.
const SILENT_WAIT: Duration = Duration::from_millis(1_500);

#[cfg(test)]
mod tests {
    use super::*;

    const TOOK: Duration = Duration::from_secs(2);

    fn ended(raw: i32, asked_after: Option<Duration>) -> CommandResult {
        CommandResult { status: ExitStatus::from_raw(raw), took: TOOK, asked_after }
    }

    /// A wait status: the exit code in the second byte, a signal in the first.
    #[test]
    fn the_exit_status_decides_what_is_reported() {
        let expected = [
            (0, 0, CallReport::success()),
            (22 << 8, 22, CallReport::failure("exit_22")),
            (255 << 8, 255, CallReport::failure("exit_255")),
            (9, 137, CallReport::failure("signal_9")),
            (11, 139, CallReport::failure("signal_11")),
        ];
        for (raw, code, call) in expected {
            let ended = ended(raw, None);
            assert_eq!((ended.exit().code(), ended.call(None)), (code, call.took(TOOK)), "status {raw}");
        }
    }

    #[test]
    fn a_command_that_was_asked_to_end_was_given_up_when_it_was_asked() {
        let asked = Duration::from_millis(300);
        let given_up = |after| CallReport::of(Outcome::Abandoned).took(after);
        assert_eq!(ended(15, Some(asked)).call(None), given_up(asked));
        assert_eq!(ended(1 << 8, Some(asked)).call(None), given_up(asked), "it ended by itself, but not well");
        assert_eq!(ended(0, Some(asked)).call(None), CallReport::success().took(TOOK));
        for raw in [1, 2, 3, 13, 15] {
            assert_eq!(ended(raw, None).call(None), given_up(TOOK), "signal {raw} reached the command alone");
        }
    }

    #[test]
    fn a_name_without_an_address_is_the_fault_of_this_host() {
        let is = |program: &str, code: i32| is_own_fault(program.as_ref(), ExitStatus::from_raw(code << 8));
        assert!(is("curl", 6) && is("/usr/bin/curl", 5));
        assert!(!is("curl", 7) && !is("curl", 0) && !is("sh", 6));
    }

    #[test]
    fn a_command_longer_than_the_policy_allows_is_a_timeout() {
        let outcome = |asked_after, ms| ended(15, asked_after).call(Some(Duration::from_millis(ms))).outcome;
        assert_eq!(ended(0, None).call(Some(TOOK)).outcome, Outcome::Success);
        assert_eq!(ended(0, None).call(Some(TOOK - Duration::from_millis(1))).outcome, Outcome::Timeout);
        assert_eq!(outcome(Some(Duration::from_millis(300)), 299), Outcome::Timeout);
        assert_eq!(outcome(Some(Duration::from_millis(300)), 300), Outcome::Abandoned);
    }
}
