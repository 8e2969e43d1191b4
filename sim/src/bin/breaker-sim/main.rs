//! `breaker-sim`: simulates clusters of agents. One run per process, on a thread of its own whose entropy is seeded
//! before it draws anything; many runs are as many processes of this program.
//!
//! Exit status: 0 all runs did what they should, 1 one did not (standard error says what, and the command that runs it
//! again) or a result could not be written, 2 the command line or the scenario is wrong.

mod cli;
mod entropy;
mod progress;
mod watchdog;

use std::error::Error;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{BufWriter, ErrorKind, IsTerminal, Write, stderr};
use std::num::NonZeroUsize;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;

use breaker_client::text::{visible, visible_json};
use breaker_sim::experiments::advice::{self, AdviceResults};
use breaker_sim::experiments::compare::{Comparison, is_judged};
use breaker_sim::experiments::journal::{Existing, Journal, JournalError};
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
use breaker_sim::plan::Run;
use breaker_sim::scenario::Failure;
use breaker_sim::scenario::builtin::{BUILT_IN, BuiltIn};
use breaker_sim::scenario::request::{Request, Source};
use breaker_sim::series::Series;
use breaker_sim::trace::Recorder;
use breaker_sim::{engine, memory, output};
use clap::Parser;

use cli::{AdviceArgs, BatchArgs, Cli, CompareArgs, Format, MutantsArgs, RunArgs, RunFormat, SweepArgs, Verb};
use progress::Progress;

/// Agents and their gossip allocate at every datagram: this one saves a run an eighth of its time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type BoxError = Box<dyn Error + Send + Sync>;

/// Why the command failed.
enum CommandError {
    /// The arguments or the scenario are invalid.
    Asked(String),
    /// Runs failed, and have already been reported.
    Runs,
    /// Something else went wrong.
    Other(BoxError),
}

fn main() -> ExitCode {
    let verb = match Cli::try_parse() {
        Ok(cli) => cli.verb,
        Err(error) => return refused(&error),
    };
    let done = match verb {
        Verb::List => list(),
        Verb::Run(words) => run(&words),
        Verb::Sweep(words) => sweep(&words),
        Verb::Compare(words) => compare(&words),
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
    let progress = if words.supervised { Progress::hidden() } else { Progress::new() };
    let mut outcome = simulate(planned, &request, words.trace.as_deref(), progress)?;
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
        RunFormat::Json => write(&visible_json(&format!("{}\n", serde_json::to_string_pretty(&outcome)?)))?,
    }
    let complaints = outcome.complaints();
    if complaints.is_empty() { Ok(()) } else { Err(failed(&request, &complaints.join("\n"))) }
}

/// The file of `--html`. It is opened first, so that a wrong path does not cost a run.
struct Page<'p>(&'p Path, File);

impl<'p> Page<'p> {
    fn create(path: &'p Path) -> Result<Self, CommandError> {
        Ok(Self(path, output::file::create(path).map_err(|error| unwritable(path, &error))?))
    }

    fn write(mut self, html: &str) -> Result<(), CommandError> {
        self.1.write_all(html.as_bytes()).map_err(|error| unwritable(self.0, &error))
    }
}

fn unwritable(path: &Path, error: &std::io::Error) -> CommandError {
    CommandError::from(format!("cannot write {}: {error}", path.display()))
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

fn compare(words: &CompareArgs) -> Result<(), CommandError> {
    let requests = words.requests();
    check(&requests)?;
    if words.html.is_some() && !words.is_of_one_scenario() {
        return Err(CommandError::asked("--html: expected one scenario, such as rivals-brownout"));
    }
    let others = words.others.map_or(requests.len(), NonZeroUsize::get);
    let comparison = Comparison { requests, others, jobs: words.many.jobs() };
    let mut journal = journal(&words.many, &comparison.planned())?;
    let (page, plotted) = (words.html.as_deref().map(Page::create).transpose()?, comparison.plotted());
    let progress = Progress::new();
    let compared =
        comparison.run(&runner::by_starting(this_program()?, &[]), &mut journal, &mut |at| progress.runs(at))?;
    drop(progress);
    print_beside(&[&words.many.out, &words.html], &compared.to_string())?;
    if let Some(page) = page {
        let runs = with_series(plotted, words.many.jobs())?;
        let title = runs.first().map(|run| format!("{}: the modes side by side", run.scenario)).unwrap_or_default();
        page.write(&html::comparison(&title, &compared.medians(), &runs))?;
    }
    if compared.is_good() { Ok(()) } else { Err(CommandError::Runs) }
}

/// Runs requests again for their plots, which a journal does not keep.
fn with_series(requests: Vec<Request>, jobs: NonZeroUsize) -> Result<Vec<Outcome>, CommandError> {
    let (progress, of, mut ran) = (Progress::new(), requests.len(), Vec::new());
    progress.runs(sweep::Progress { done: 0, of, failed: 0 });
    runner::in_parallel(jobs, requests, runner::by_starting(this_program()?, &["--series"]), |request, outcome| {
        ran.push((request, outcome));
        progress.runs(sweep::Progress { done: ran.len(), of, failed: 0 });
        ControlFlow::Continue(())
    });
    ran.sort_by_key(|(request, _)| request.mode);
    ran.into_iter().map(|(request, outcome)| outcome.map_err(|why| failed(&request, &why))).collect()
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

/// Validates all requests before the first run starts. Only the first seed of each scenario is read.
fn check(requests: &[Request]) -> Result<(), CommandError> {
    let mut checked = None;
    for request in requests {
        if checked.as_ref() != Some(&request.scenario) {
            if let Source::File(path) = &request.scenario
                && fs::metadata(path).is_ok_and(|file| !file.is_file() && !file.is_dir())
            {
                return Err(CommandError::asked(format!(
                    "{path}: expected a regular file, because every run reads it"
                )));
            }
            planned(request)?;
            checked = Some(request.scenario.clone());
        }
    }
    Ok(())
}

/// Resolves a request, and warns about settings that have no effect.
fn planned(request: &Request) -> Result<Run, CommandError> {
    let run = request.run().map_err(CommandError::asked)?;
    memory::check(&run.scenario, watchdog::memory_limit()).map_err(CommandError::asked)?;
    for guard in &run.scenario.gone_guards {
        writeln!(stderr(), "breaker-sim: guards.{guard} has no effect: this guard has been removed").ok();
    }
    Ok(run)
}

fn journal(words: &BatchArgs, planned: &[Request]) -> Result<Journal, CommandError> {
    let Some(path) = &words.out else { return Ok(Journal::default()) };
    let existing = if words.resume { Existing::Resume } else { Existing::Refuse };
    Journal::open(path, existing, planned).map_err(|error| match error {
        JournalError::Io(..) => CommandError::Other(error.into()),
        other => CommandError::asked(other),
    })
}

fn this_program() -> Result<PathBuf, CommandError> {
    std::env::current_exe().map_err(|error| CommandError::from(format!("cannot find this program: {error}")))
}

fn failed(request: &Request, what: &str) -> CommandError {
    CommandError::from(format!("{what}\n{}{request}", runner::AGAIN))
}

/// Prints help or a usage error. It uses colour if wanted, unless the arguments contain control characters.
fn refused(error: &clap::Error) -> ExitCode {
    let text = error.to_string();
    let printed = if shown(&text) == text { error.print() } else { write!(stderr(), "{}", shown(&text)) };
    // A reader that closes the pipe early is not an error.
    printed.ok();
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
}

/// Replaces control characters, which names of scenarios and services could contain.
fn shown(text: &str) -> String {
    text.split('\n').map(visible).collect::<Vec<_>>().join("\n")
}

fn print(text: &str) -> Result<(), CommandError> {
    write(&shown(text))
}

/// Prints a result for people. If one of `files` is standard output, the result goes to standard error instead.
fn print_beside(files: &[&Option<PathBuf>], text: &str) -> Result<(), CommandError> {
    if files.iter().copied().flatten().any(|path| output::file::is_stdout(path)) && !std::io::stdout().is_terminal() {
        write!(stderr(), "{}", shown(text)).ok();
        return Ok(());
    }
    print(text)
}

fn write(text: &str) -> Result<(), CommandError> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        // A reader that closes the pipe early is not an error.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}

impl CommandError {
    fn asked(error: impl Display) -> Self {
        Self::Asked(error.to_string())
    }
}

impl<E: Into<BoxError>> From<E> for CommandError {
    fn from(error: E) -> Self {
        Self::Other(error.into())
    }
}
