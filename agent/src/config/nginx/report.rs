//! What guarding a configuration yields: changed files, and remarks about its lines.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::Serialize;

#[derive(Debug, Default, Serialize)]
pub struct Report {
    #[serde(skip)]
    pub changes: Vec<Change>,
    pub guarded: Vec<Guarded>,
    /// Locations that a guard would change.
    pub not_guarded: Vec<Note>,
    /// Guarded locations with a side effect or a gap.
    pub differences: Vec<Note>,
}

/// The content of a file before and after.
#[derive(Debug)]
pub struct Change {
    pub path: PathBuf,
    pub old: Vec<u8>,
    pub new: Vec<u8>,
}

/// A guarded location.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Guarded {
    pub file: String,
    pub line: usize,
    pub service: String,
}

/// A remark about a line. As an error, it says why the configuration cannot be processed at all.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Note {
    pub file: String,
    /// 0 for the file as a whole.
    pub line: usize,
    pub reason: String,
}

impl Note {
    pub(super) fn new(file: &Path, line: usize, reason: impl Into<String>) -> Self {
        Self { file: file.display().to_string(), line, reason: reason.into() }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(formatter, "{}: {}", self.file, self.reason),
            line => write!(formatter, "{}:{line}: {}", self.file, self.reason),
        }
    }
}

impl std::error::Error for Note {}
