//! Configuration errors, each with its position, its key and what was expected.
//!
//! All errors are listed in file order, so that a user can fix them in one go. Invalid YAML gives a single error,
//! because the rest cannot be parsed.
//!
//! Text quoted from the file is truncated and escaped, so that a hostile file cannot flood or control a terminal.

use std::fmt;

use breaker_client::encoding::DecodeError;

use super::lookalike::is_hidden;

/// A position in the file. Both numbers count from 1, and are 0 for values from elsewhere.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub line: u32,
    /// The character in the line.
    pub column: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigError {
    /// Where; `None` for a flag or a variable.
    pub position: Option<Position>,
    /// The key, and what was expected there.
    pub text: String,
}

/// Why a configuration cannot be used: at least one fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigErrors {
    file: String,
    errors: Vec<ConfigError>,
}

impl ConfigError {
    pub(crate) fn at(position: Position, text: String) -> Self {
        Self { position: Some(position), text }
    }
}

impl From<DecodeError> for ConfigError {
    fn from(error: DecodeError) -> Self {
        let [line, column] = [error.line, error.column].map(|count| u32::try_from(count).unwrap_or(u32::MAX));
        Self::at(Position { line, column }, error.problem)
    }
}

impl ConfigErrors {
    pub(crate) fn only(file: &str, error: ConfigError) -> Self {
        Self { file: file.to_owned(), errors: vec![error] }
    }

    /// The file as the caller named it.
    pub fn file(&self) -> &str {
        &self.file
    }

    /// All faults, in the order of the file.
    pub fn faults(&self) -> &[ConfigError] {
        &self.errors
    }
}

impl fmt::Display for ConfigErrors {
    /// A line for each: `breakerd.yaml:7:15: circuit_breaker.recovery_timeout: expected …`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, error) in self.errors.iter().take(ERRORS_SHOWN_MAX).enumerate() {
            if index > 0 {
                writeln!(f)?;
            }
            match error.position {
                Some(position) => write!(f, "{}:{}:{}: {}", self.file, position.line, position.column, error.text)?,
                None => f.write_str(&error.text)?,
            }
        }
        match self.errors.len().saturating_sub(ERRORS_SHOWN_MAX) {
            0 => Ok(()),
            more => write!(f, "\n{}: and {more} more", self.file),
        }
    }
}

impl std::error::Error for ConfigErrors {}

/// The faults found so far.
#[derive(Debug, Default)]
pub struct Findings(Vec<ConfigError>);

impl Findings {
    /// Records a fault in `key`, at a position in the file.
    pub fn add(&mut self, position: Position, key: &str, what: impl fmt::Display) {
        let mut text: String = key.chars().take(KEY_SHOWN_MAX).flat_map(shown).collect();
        let end = if key.is_empty() { "" } else { ": " };
        text = format!("{text}{end}{what}");
        self.0.push(ConfigError::at(position, text));
    }

    /// Adds a fault of a flag or a variable.
    pub fn add_outside(&mut self, key: &str, what: impl fmt::Display) {
        self.0.push(ConfigError { position: None, text: format!("{key}: {what}") });
    }

    /// How many so far.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Succeeds if there were no errors. Duplicates are removed, because services can inherit the same contradiction.
    ///
    /// # Errors
    /// All that was found, in the order of the file.
    pub fn finish(mut self, file: &str) -> Result<(), ConfigErrors> {
        if self.0.is_empty() {
            return Ok(());
        }
        self.0.sort();
        self.0.dedup();
        Err(ConfigErrors { file: file.to_owned(), errors: self.0 })
    }
}

/// Escapes a character for a message if it is invisible, moves the cursor or changes the text direction.
pub(crate) fn shown(character: char) -> impl Iterator<Item = char> {
    let is_seen = character == ' ' || !character.is_whitespace() && !is_hidden(character);
    let (escaped, plain) = if is_seen { (None, Some(character)) } else { (Some(character), None) };
    escaped.into_iter().flat_map(char::escape_default).chain(plain)
}

/// Longest key repeated in a message: the longest good one has a service's name and a kind in it, 320 bytes.
const KEY_SHOWN_MAX: usize = 400;

/// Most errors in one message: users read only the first few screens.
pub(crate) const ERRORS_SHOWN_MAX: usize = 100;
