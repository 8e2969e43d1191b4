//! Writes results to standard output and to files.

use std::fs::File;
use std::io::{ErrorKind, IsTerminal, Write, stderr};
use std::path::{Path, PathBuf};

use breaker_client::text::{visible, visible_json};
use breaker_sim::output;
use serde::Serialize;

use crate::error::CommandError;

/// A file for a result. That of `--html` is opened first, so that a wrong path does not cost a run.
pub(crate) struct Page<'p>(&'p Path, File);

impl<'p> Page<'p> {
    pub(crate) fn create(path: &'p Path) -> Result<Self, CommandError> {
        Ok(Self(path, output::file::create(path).map_err(|error| unwritable(path, &error))?))
    }

    pub(crate) fn write(mut self, text: &str) -> Result<(), CommandError> {
        self.1.write_all(text.as_bytes()).map_err(|error| unwritable(self.0, &error))
    }
}

pub(crate) fn unwritable(path: &Path, error: &std::io::Error) -> CommandError {
    CommandError::from(format!("cannot write {}: {error}", path.display()))
}

/// Replaces control characters, which names of scenarios and services could contain.
pub(crate) fn shown(text: &str) -> String {
    text.split('\n').map(visible).collect::<Vec<_>>().join("\n")
}

pub(crate) fn print(text: &str) -> Result<(), CommandError> {
    write(&shown(text))
}

/// Prints a result for people. If one of `files` is standard output, the result goes to standard error instead.
pub(crate) fn print_beside(files: &[&Option<PathBuf>], text: &str) -> Result<(), CommandError> {
    if files.iter().copied().flatten().any(|path| output::file::is_stdout(path)) && !std::io::stdout().is_terminal() {
        write!(stderr(), "{}", shown(text)).ok();
        return Ok(());
    }
    print(text)
}

pub(crate) fn print_json(document: &impl Serialize) -> Result<(), CommandError> {
    write(&visible_json(&format!("{}\n", serde_json::to_string_pretty(document)?)))
}

pub(crate) fn write(text: &str) -> Result<(), CommandError> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        // A reader that closes the pipe early is not an error.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}
