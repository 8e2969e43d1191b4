//! Scenario errors, each shown with its position, its source line and a caret.
//!
//! ```text
//! outage.yaml:7:15: faults.0.at: expected a duration such as 30s, got 'soon'
//!   7 |   - {at: soon, service_down: payments}
//!     |          ^^^^
//! ```
//!
//! A value from `--set` has no line, so it is named by its path. Tabs and control characters of a line are
//! shown as spaces, long lines are cut around the caret: a file can neither shift the caret nor flood a terminal.

use std::fmt;

use breaker_agent::config::{ConfigError, ConfigErrors, Position};
use breaker_client::text::visible;

/// Why a scenario cannot be used: at least one error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScenarioErrors {
    file: String,
    faults: Vec<LocatedError>,
    /// The errors of its policy file, which name that file.
    of_policy_file: String,
}

/// An error and its source line.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LocatedError {
    error: ConfigError,
    line: Option<String>,
}

impl ScenarioErrors {
    /// Attaches the source lines from `text` to the errors.
    pub(super) fn new(errors: &ConfigErrors, text: &str) -> Self {
        let line_of = |position: Position| {
            let index = usize::try_from(position.line).ok()?.checked_sub(1)?;
            text.lines().nth(index).map(str::to_owned)
        };
        let faults = errors
            .faults()
            .iter()
            .map(|error| LocatedError { error: error.clone(), line: error.position.and_then(line_of) });
        Self { file: errors.file().to_owned(), faults: faults.collect(), of_policy_file: String::new() }
    }

    /// Creates an error about the file as a whole.
    pub(super) fn whole(file: &str, text: String) -> Self {
        let error = ConfigError { position: Some(Position { line: 1, column: 1 }), text };
        Self { file: file.to_owned(), faults: vec![LocatedError { error, line: None }], of_policy_file: String::new() }
    }

    /// Creates an error about a command-line override.
    pub(super) fn outside(text: String) -> Self {
        let error = ConfigError { position: None, text };
        Self { file: String::new(), faults: vec![LocatedError { error, line: None }], of_policy_file: String::new() }
    }

    pub(super) fn of_policy_file(errors: String) -> Self {
        Self { file: String::new(), faults: Vec::new(), of_policy_file: errors }
    }
}

impl fmt::Display for ScenarioErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.of_policy_file)?;
        for (index, fault) in self.faults.iter().take(FAULTS_SHOWN_MAX).enumerate() {
            if index > 0 {
                writeln!(f)?;
            }
            match fault.error.position.filter(|position| position.line > 0) {
                Some(position) => {
                    write!(f, "{}:{}:{}: {}", self.file, position.line, position.column, fault.error.text)?;
                    fault.line.as_deref().map_or(Ok(()), |line| pointed(f, position, line))?;
                }
                None => write!(f, "--set {}", fault.error.text)?,
            }
        }
        match self.faults.len().saturating_sub(FAULTS_SHOWN_MAX) {
            0 => Ok(()),
            more => write!(f, "\n{}: and {more} more", self.file),
        }
    }
}

impl std::error::Error for ScenarioErrors {}

/// The line, and a caret below the place.
fn pointed(f: &mut fmt::Formatter<'_>, position: Position, line: &str) -> fmt::Result {
    let column = usize::try_from(position.column).unwrap_or(usize::MAX).saturating_sub(1);
    let fits = line.chars().count() <= LINE_SHOWN_MAX;
    let skipped = if fits { 0 } else { column.saturating_sub(LINE_SHOWN_MAX / 2) };
    // Replace characters one for one, to keep the caret aligned.
    let plain = |c: char| match visible(c.encode_utf8(&mut [0; 4])).chars().next() {
        _ if c.is_control() => ' ',
        shown => shown.unwrap_or('?'),
    };
    let shown: String = line.chars().skip(skipped).take(LINE_SHOWN_MAX).map(plain).collect();
    let from_there = shown.chars().skip(column - skipped);
    let carets = from_there.take_while(|c| !" ,:]}".contains(*c)).count().max(1);
    let number = position.line.to_string();
    write!(f, "\n {number} | {}", shown.trim_end())?;
    let margin = number.len() + 1;
    write!(f, "\n{:margin$} | {:at$}{}", "", "", "^".repeat(carets), at = column - skipped)
}

/// The most errors shown; more are usually one mistake repeated.
const FAULTS_SHOWN_MAX: usize = 20;

/// Longest piece of a line shown: what fits beside its number in 80 columns.
const LINE_SHOWN_MAX: usize = 70;
