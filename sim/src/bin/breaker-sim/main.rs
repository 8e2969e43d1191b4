//! `breaker-sim`: simulates clusters of agents. One run per process, on a thread of its own whose entropy is seeded
//! before it draws anything; many runs are as many processes of this program.
//!
//! Exit status: 0 all runs did what they should, 1 one did not (standard error says what, and the command that runs it
//! again) or a result could not be written, 2 the command line or the scenario is wrong.

mod capture;
mod cli;
mod compare;
mod console;
mod entropy;
mod error;
mod progress;
mod runs;
mod watchdog;
mod what_if;

use std::io::{BufWriter, Write, stderr};
use std::path::Path;
use std::process::ExitCode;
use std::thread;

use breaker_sim::experiments::advice::{self, AdviceResults};
use breaker_sim::experiments::compare::is_judged;
use breaker_sim::experiments::mutants::Mutants;
use breaker_sim::experiments::sweep::{self, Sweep};
use breaker_sim::experiments::{detectors, runner};
use breaker_sim::metric::unmet;
use breaker_sim::outcome::Outcome;
use breaker_sim::output::account::Account;
use breaker_sim::output::html;
use breaker_sim::output::report::Report;
use breaker_sim::output::table::{Indent, wrapped};
use breaker_sim::output::wrong_views::WrongViews;
use breaker_sim::plan::{Mode, Run};
use breaker_sim::scenario::Failure;
use breaker_sim::scenario::builtin::{BUILT_IN, BuiltIn};
use breaker_sim::scenario::request::Request;
use breaker_sim::series::Series;
use breaker_sim::trace::Recorder;
use breaker_sim::{engine, output};
use clap::Parser;

use cli::{AdviceArgs, Cli, Format, MutantsArgs, RunArgs, RunFormat, SweepArgs, Verb};
use console::{Page, print, print_beside, print_json, shown, unwritable};
use error::{CommandError, failed};
use progress::Progress;
use runs::{check, journal, planned, this_program};

/// Agents and their gossip allocate at every datagram: this one saves a run an eighth of its time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let verb = match Cli::try_parse() {
        Ok(cli) => cli.verb,
        Err(error) => return refused(&error),
    };
    let done = match verb {
        Verb::List => list(),
        Verb::Run(words) => run(&words),
        Verb::Sweep(words) => sweep(&words),
        Verb::Compare(words) => compare::compare(&words),
        Verb::Capture(words) => capture::capture(&words),
        Verb::WhatIf(words) => what_if::what_if(&words),
        Verb::Mutants(words) => mutants(&words),
        Verb::Advice(words) => advise(&words),
        Verb::Detectors { format } => compare_detectors(format),
    };
    // A failed write to standard error cannot be reported anywhere.
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(CommandError::Runs) => ExitCode::FAILURE,
        Err(CommandError::Asked(text)) => {
            writeln!(stderr(), "breaker-sim: {}", shown(&text)).ok();
            ExitCode::from(2)
        }
        Err(CommandError::Other(error)) => {
            writeln!(stderr(), "breaker-sim: {}", shown(&error.to_string())).ok();
            ExitCode::FAILURE
        }
    }
}

fn list() -> Result<(), CommandError> {
    let about = |built_in: &BuiltIn| {
        format!("{}\n{}\n", built_in.name, wrapped(built_in.about(), Indent { first: 4, others: 4 }))
    };
    print(&BUILT_IN.iter().map(about).collect::<String>())
}

fn run(words: &RunArgs) -> Result<(), CommandError> {
    let request = words.request();
    let planned = planned(&request)?;
    if words.supervised {
        watchdog::exit_with_parent();
    }
    watchdog::bound_memory();
    let page = words.html.as_deref().map(Page::create).transpose()?;
    let progress = || if words.supervised { Progress::hidden() } else { Progress::new() };
    let twin = (planned.scenario.has_twin && planned.mode == Mode::Gossip)
        .then(|| Run { mode: Mode::Unguarded, ..planned.clone() });
    let warning = request.what_if.as_ref().and_then(|what_if| what_if.case.warning(&planned.scenario));
    let mut outcome = simulate(planned, &request, words.trace.as_deref(), progress())?;
    outcome.warnings.splice(..0, warning);
    if let Some(twin) = twin {
        outcome.compare_with_twin(&simulate(twin, &request, None, progress())?);
    }
    if words.advise {
        let advised = outcome.remembered.as_ref().and_then(advice::advice);
        outcome.advised = advised.map(str::to_owned);
    }
    page.map(|page| page.write(&html::page(&outcome))).transpose()?;
    if !words.series {
        outcome.series = Series::default();
    }
    let files = [&words.html, &words.trace];
    match words.format {
        RunFormat::Text => print_beside(&files, &Account(&outcome).to_string())?,
        RunFormat::Table => print_beside(&files, &Report(&outcome).to_string())?,
        RunFormat::Views => print_beside(&files, &WrongViews(&outcome).to_string())?,
        RunFormat::Json => print_json(&outcome)?,
    }
    let complaints = outcome.complaints();
    if complaints.is_empty() { Ok(()) } else { Err(failed(&request, &complaints.join("\n"))) }
}

/// Runs one simulation in this process.
fn simulate(run: Run, request: &Request, trace: Option<&Path>, progress: Progress) -> Result<Outcome, CommandError> {
    let recorder = match trace {
        None => Recorder::hashing(),
        Some(path) => {
            let file = output::file::create(path).map_err(|error| unwritable(path, &error))?;
            Recorder::writing(Box::new(BufWriter::new(file)))
        }
    };
    let (expect, is_judged) = (run.scenario.expect.clone(), is_judged(run.mode));
    let simulation = thread::Builder::new().name("simulation".to_owned()).spawn(move || {
        entropy::seed(run.seed);
        engine::run(&run, &recorder, &mut |simulated| progress.simulated(simulated, run.scenario.duration))
    })?;
    let mut outcome = match simulation.join() {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(Failure::Broken(broken))) => return Err(failed(request, &broken.to_string())),
        Ok(Err(Failure::Trace(error))) => return Err(CommandError::from(format!("cannot write the trace: {error}"))),
        // The panic hook has already printed the message.
        Err(_) => return Err(failed(request, "the simulation panicked")),
    };
    if is_judged {
        outcome.unexpected.extend(unmet(&expect, &outcome.metrics));
    }
    Ok(outcome)
}

fn advise(words: &AdviceArgs) -> Result<(), CommandError> {
    let progress = Progress::new();
    let runner = runner::by_starting(this_program()?, &["--advise"]);
    let worth = AdviceResults::of(&words.seeds, words.jobs(), &runner, &mut |done, of| {
        progress.runs(sweep::Progress { done, of, failed: 0 });
    });
    drop(progress);
    print(&worth.to_string())?;
    worth.died.first().map_or(Ok(()), |(request, why)| Err(failed(request, why)))
}

fn sweep(words: &SweepArgs) -> Result<(), CommandError> {
    let requests = words.requests();
    check(&requests)?;
    let mut journal = journal(&words.many, &requests)?;
    let progress = Progress::new();
    let sweep = Sweep { requests, jobs: words.many.jobs() };
    let swept = sweep.run(&runner::by_starting(this_program()?, &[]), &mut journal, &mut |at| progress.runs(at))?;
    drop(progress);
    print_beside(&[&words.many.out], &swept.to_string())?;
    if swept.is_good() { Ok(()) } else { Err(CommandError::Runs) }
}

fn mutants(words: &MutantsArgs) -> Result<(), CommandError> {
    let progress = Progress::new();
    let mutants = Mutants { seeds: words.seeds, jobs: words.jobs() };
    let hunted = mutants.run(&runner::by_starting(this_program()?, &[]), &mut |at| progress.runs(at));
    drop(progress);
    print(&hunted.to_string())?;
    if hunted.is_good() { Ok(()) } else { Err(CommandError::Runs) }
}

fn compare_detectors(format: Format) -> Result<(), CommandError> {
    if format == Format::Text {
        print(&detectors::titles())?;
    }
    for row in detectors::services().flat_map(detectors::Service::play) {
        match format {
            Format::Text => print(&row.to_string())?,
            Format::Json => print(&format!("{}\n", serde_json::to_string(&row)?))?,
        }
    }
    Ok(())
}

/// Prints help or a usage error. It uses colour if wanted, unless the arguments contain control characters.
fn refused(error: &clap::Error) -> ExitCode {
    let text = error.to_string();
    let printed = if shown(&text) == text { error.print() } else { write!(stderr(), "{}", shown(&text)) };
    // A reader that closes the pipe early is not an error.
    printed.ok();
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
}
