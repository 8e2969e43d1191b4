//! Validates requests, and starts many of them.

use std::fs;
use std::io::{Write, stderr};
use std::path::PathBuf;

use breaker_sim::experiments::batch::Batch;
use breaker_sim::experiments::journal::{Existing, Journal, JournalError};
use breaker_sim::experiments::runner;
use breaker_sim::memory;
use breaker_sim::plan::Run;
use breaker_sim::scenario::notes::notes;
use breaker_sim::scenario::request::{Request, Source};

use crate::cli::BatchArgs;
use crate::console::shown;
use crate::error::CommandError;
use crate::progress::Progress;
use crate::watchdog;

/// Validates all requests before the first run starts. Only the first seed of each scenario is read.
pub(crate) fn check(requests: &[Request]) -> Result<(), CommandError> {
    let mut checked = None;
    for request in requests {
        if checked.as_ref() != Some(&request.scenario) {
            planned_for_many(request)?;
            checked = Some(request.scenario.clone());
        }
    }
    Ok(())
}

/// Resolves a request whose files will be read again by each run.
pub(crate) fn planned_for_many(request: &Request) -> Result<Run, CommandError> {
    let scenario = matches!(request.scenario, Source::File(_)).then(|| request.scenario.to_string());
    let is_stream = |path: &&String| fs::metadata(path).is_ok_and(|file| !file.is_file() && !file.is_dir());
    match scenario.iter().chain(&request.policy).find(is_stream) {
        Some(path) => Err(CommandError::asked(format!("{path}: expected a regular file, because every run reads it"))),
        None => planned(request),
    }
}

/// Resolves a request, and warns about settings that have no effect.
pub(crate) fn planned(request: &Request) -> Result<Run, CommandError> {
    let run = request.run().map_err(CommandError::asked)?;
    memory::check(&run.scenario, watchdog::memory_limit()).map_err(CommandError::asked)?;
    for note in notes(&run.scenario) {
        writeln!(stderr(), "breaker-sim: {}", shown(&note)).ok();
    }
    Ok(run)
}

pub(crate) fn journal(words: &BatchArgs, planned: &[Request]) -> Result<Journal, CommandError> {
    let Some(path) = &words.out else { return Ok(Journal::default()) };
    let existing = if words.resume { Existing::Resume } else { Existing::Refuse };
    let journal = Journal::open(path, existing, planned).map_err(|error| match error {
        JournalError::Io(..) => CommandError::Other(error.into()),
        other => CommandError::asked(other),
    })?;
    if let Some(warning) = journal.warning() {
        writeln!(stderr(), "breaker-sim: {}", shown(&warning)).ok();
    }
    Ok(journal)
}

pub(crate) fn this_program() -> Result<PathBuf, CommandError> {
    std::env::current_exe().map_err(|error| CommandError::from(format!("cannot find this program: {error}")))
}

/// Does a batch of runs, and shows its progress meanwhile.
pub(crate) fn in_batch<T>(
    words: &BatchArgs,
    journal: &mut Journal,
    run: impl FnOnce(Batch<'_>) -> Result<T, JournalError>,
) -> Result<T, CommandError> {
    let (progress, runner) = (Progress::new(), runner::by_starting(this_program()?, &[]));
    Ok(run(Batch { jobs: words.jobs(), runner: &runner, journal, progress: &mut |at| progress.runs(at) })?)
}
