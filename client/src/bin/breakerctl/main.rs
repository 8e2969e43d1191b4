//! `breakerctl`: the agent's command line.
//!
//! It has four independent parts: `args` parses the arguments, `verbs` and `run` ask the agent and act,
//! `view` and its tables format the answers, and `exit` defines the exit statuses.
//!
//! Everything but `verbs`, `run`, `output` and this file is pure. Text goes to standard output through one place that
//! takes a closed pipe quietly (`output`); errors are one line on standard error, and with `--format json` also one
//! document on standard output, so that a program reading it always finds exactly one.

mod access;
mod args;
mod cluster;
mod details;
mod drill;
mod evidence;
mod exit;
mod explain;
mod help;
mod history;
mod incidents;
mod instances;
mod keys;
mod members;
mod output;
mod pools;
mod report;
mod run;
mod signals;
mod status;
mod status_detail;
mod top;
mod verbs;
mod view;
mod when;

use std::borrow::Cow;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use args::Cli;
use breaker_client::terminal::{screen, table, text};
use breaker_client::text::visible;
use exit::Exit;
use output::Output;

fn main() -> ExitCode {
    let words: Vec<OsString> = std::env::args_os().collect();
    let cli = match args::parse(words.iter().cloned()) {
        Ok(cli) => cli,
        // The parser knows whether this is help (standard output, status 0) or an error. A failed write is harmless.
        Err(error) => {
            let _ = print_usage(&error, &words);
            return if error.use_stderr() { Exit::Usage.into() } else { Exit::Ok.into() };
        }
    };
    let output = Output::of_process(cli.format);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime {
        Ok(runtime) => runtime.block_on(carry_out(&cli, &output)),
        Err(error) => output.failure(&exit::CliError::starting(&error)),
    }
    .into()
}

/// Prints the parser's message. It may quote the arguments, so it is sanitized if they contain hidden characters.
fn print_usage(error: &clap::Error, words: &[OsString]) -> std::io::Result<()> {
    let is_plain = |word: &OsString| matches!(visible(&word.to_string_lossy()), Cow::Borrowed(_));
    if words.iter().all(is_plain) {
        return error.print();
    }
    let plain = error.render().to_string();
    plain.lines().try_for_each(|line| writeln!(std::io::stderr(), "{}", visible(line)))
}

async fn carry_out(cli: &Cli, output: &Output) -> Exit {
    let ended = match &cli.verb {
        args::Verb::Run(run) => run::run(cli, run, output).await,
        verb => verbs::carry_out(cli, verb, output).await,
    };
    ended.unwrap_or_else(|trouble| output.failure(&access::explained(trouble, cli.socket.as_deref())))
}
