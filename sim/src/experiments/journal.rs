//! `--out FILE` and `--resume`: writes one JSON line per finished run, and resumes from such a file.
//!
//! Each line is self-contained: the run's command, that command without the seed (`of`), the seed, a hash of the
//! scenario's text, and the outcome or error. A file can be resumed only if every line matches a requested run apart
//! from the seed. So a sweep can gain seeds, but cannot change hosts or scenario. An unterminated last line was
//! interrupted by a crash; it is truncated and its run repeated.
//!
//! A release may change a built-in scenario. Runs of its earlier versions are kept, with a warning. Only an edit to the
//! user's own files prevents resuming.
//!
//! Later releases must read these files. The format dates from the first 0.1.0, and that of what-if journals and of
//! captures from 0.1.1.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use breaker_agent::core::fnv::Fnv;
use serde::{Deserialize, Serialize};

use super::runner::Ran;
use crate::describe::count;
use crate::outcome::Outcome;
use crate::output;
use crate::scenario::request::{Request, RequestError, Source};

/// Runs that are finished, and the file they are in.
#[derive(Debug, Default)]
pub struct Journal {
    file: Option<(PathBuf, File)>,
    versions: BTreeMap<String, Version>,
    done: BTreeMap<(String, u64), Ran>,
    /// The recorded runs of another version of a built-in scenario.
    outdated: usize,
    /// Whether one of those has a policy file without a hash of its own.
    has_unverified_policy: bool,
}

/// Identifies the files of a planned run.
#[derive(Clone, Debug, Default)]
struct Version {
    /// The hash of the scenario and its policy file together.
    text: String,
    /// The hash of the policy file alone.
    policy: Option<String>,
    is_built_in: bool,
}

/// What to do with a file that has lines already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// Resume from it.
    Resume,
    /// Leave it unchanged and fail.
    Refuse,
}

/// Why a file cannot be used.
#[derive(Debug)]
pub enum JournalError {
    /// It cannot be read or written.
    Io(PathBuf, io::Error),
    /// A scenario cannot be read.
    Scenario(RequestError),
    /// It is not empty, and `--resume` was not given.
    Exists(PathBuf),
    /// It cannot be read back, and `--resume` was given.
    Stream(PathBuf),
    /// A line cannot be parsed.
    Torn(PathBuf, usize),
    /// A line belongs to a run that was not requested.
    Other(PathBuf, usize, String),
    /// A line belongs to a different version of the scenario.
    Edited(PathBuf, usize, String),
}

/// A line of the file.
#[derive(Debug, Serialize, Deserialize)]
struct JournalRecord {
    run: String,
    of: String,
    seed: u64,
    text: String,
    /// Releases up to 0.2.0 do not write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    policy: Option<String>,
    outcome: Option<Outcome>,
    died: Option<String>,
}

impl Journal {
    /// Opens or makes a file for these runs.
    pub fn open(path: &Path, existing: Existing, planned: &[Request]) -> Result<Self, JournalError> {
        let io = |error| JournalError::Io(path.to_owned(), error);
        if existing == Existing::Resume && output::file::is_stream(path) {
            return Err(JournalError::Stream(path.to_owned()));
        }
        if output::file::is_stream(path) {
            let file = Some((path.to_owned(), output::file::create(path).map_err(io)?));
            return Ok(Self { file, versions: versions(planned)?, ..Self::default() });
        }
        let mut file = OpenOptions::new().read(true).append(true).create(true).open(path).map_err(io)?;
        let mut text = String::new();
        file.read_to_string(&mut text).map_err(io)?;
        if existing == Existing::Refuse && !text.is_empty() {
            return Err(JournalError::Exists(path.to_owned()));
        }
        let mut journal = Self { versions: versions(planned)?, ..Self::default() };
        let whole = text.rfind('\n').map_or(0, |end| end + 1);
        for (index, line) in text[..whole].lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            journal.read(line, path, index + 1)?;
        }
        file.set_len(whole as u64).map_err(io)?;
        journal.file = Some((path.to_owned(), file));
        Ok(journal)
    }

    fn read(&mut self, line: &str, path: &Path, number: usize) -> Result<(), JournalError> {
        let torn = |_not_a_line| JournalError::Torn(path.to_owned(), number);
        let line: JournalRecord = serde_json::from_str(line).map_err(torn)?;
        let Some(version) = self.versions.get(&line.of) else {
            return Err(JournalError::Other(path.to_owned(), number, line.run));
        };
        if version.text != line.text {
            if !version.is_built_in || line.policy.is_some() && line.policy != version.policy {
                return Err(JournalError::Edited(path.to_owned(), number, line.run));
            }
            self.outdated += 1;
            self.has_unverified_policy |= line.policy != version.policy;
        }
        let ran = line.outcome.ok_or_else(|| line.died.unwrap_or_default());
        self.done.insert((line.of, line.seed), ran);
        Ok(())
    }

    /// Returns a warning if some recorded runs differ from those that this release would make.
    pub fn warning(&self) -> Option<String> {
        let (path, _) = self.file.as_ref().filter(|_| self.outdated > 0)?;
        let policy = if self.has_unverified_policy { " or of the policy file" } else { "" };
        Some(format!(
            "{}: keeping {} of another version of the built-in scenario{policy}; use a new file for current results",
            path.display(),
            count(self.outdated as f64, "run"),
        ))
    }

    /// Returns a run's result, if it is finished.
    pub fn finished(&self, request: &Request) -> Option<&Ran> {
        self.done.get(&(request.but_for_the_seed(), request.seed))
    }

    /// Adds a finished run.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn add(&mut self, request: &Request, ran: &Ran) -> Result<(), JournalError> {
        let Some((path, file)) = &mut self.file else { return Ok(()) };
        let of = request.but_for_the_seed();
        let Version { text, policy, .. } = self.versions.get(&of).cloned().unwrap_or_default();
        let line = JournalRecord {
            run: request.to_string(),
            text,
            policy,
            of,
            seed: request.seed,
            outcome: ran.as_ref().ok().cloned(),
            died: ran.as_ref().err().cloned(),
        };
        let written = serde_json::to_string(&line).map_err(io::Error::from);
        // One write, so that only the last line can be incomplete.
        let written = written.and_then(|line| file.write_all(format!("{line}\n").as_bytes()));
        written.map_err(|error| JournalError::Io(path.clone(), error))
    }
}

/// Returns the version of each planned command, apart from its seed.
fn versions(planned: &[Request]) -> Result<BTreeMap<String, Version>, JournalError> {
    let hash = |text: &str| format!("{:016x}", Fnv::of(text.as_bytes()).value());
    let mut versions = BTreeMap::new();
    for request in planned {
        if let Entry::Vacant(vacant) = versions.entry(request.but_for_the_seed()) {
            let (scenario, policy) = request.texts_of_any_seed().map_err(JournalError::Scenario)?;
            vacant.insert(Version {
                text: hash(&(scenario + policy.as_deref().unwrap_or_default())),
                policy: policy.as_deref().map(hash),
                is_built_in: matches!(request.scenario, Source::BuiltIn(_)),
            });
        }
    }
    Ok(versions)
}

impl fmt::Display for JournalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(path, error) => write!(f, "{}: {error}", path.display()),
            Self::Scenario(error) => error.fmt(f),
            Self::Exists(path) => write!(f, "{} already contains runs: use --resume to continue it", path.display()),
            Self::Stream(path) => write!(f, "{}: --resume needs a regular file of its own", path.display()),
            Self::Torn(path, line) => write!(f, "{}:{line}: expected a finished run", path.display()),
            Self::Other(path, line, run) => {
                write!(
                    f,
                    "{}:{line}: recorded with different arguments; only the seeds may differ: {run}",
                    path.display()
                )
            }
            Self::Edited(path, line, run) => {
                write!(f, "{}:{line}: the scenario has changed since this run: {run}", path.display())
            }
        }
    }
}

impl std::error::Error for JournalError {}

#[cfg(test)]
mod tests;
