//! Why a command failed, which decides its exit status.

use std::error::Error;
use std::fmt::Display;

use breaker_sim::experiments::runner;
use breaker_sim::scenario::request::Request;

pub(crate) type BoxError = Box<dyn Error + Send + Sync>;

/// Why the command failed.
pub(crate) enum CommandError {
    /// The arguments or the scenario are invalid.
    Asked(String),
    /// Runs failed, and have already been reported.
    Runs,
    /// Something else went wrong.
    Other(BoxError),
}

impl CommandError {
    pub(crate) fn asked(error: impl Display) -> Self {
        Self::Asked(error.to_string())
    }
}

impl<E: Into<BoxError>> From<E> for CommandError {
    fn from(error: E) -> Self {
        Self::Other(error.into())
    }
}

pub(crate) fn failed(request: &Request, what: &str) -> CommandError {
    CommandError::from(format!("{what}\n{}{request}", runner::AGAIN))
}
