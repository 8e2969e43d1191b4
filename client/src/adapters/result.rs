//! Classifies a plain `Result`, so that a call needs no classifier of its own.

use std::error::Error;

use super::fault::is_connection_error;
use crate::wire::CallReport;

/// An error with a chain of sources: any [`Error`], a boxed one, or that of anyhow or eyre.
///
/// `How` keeps the implementations from overlapping; the compiler infers it.
pub trait AsError<How> {
    /// Returns the first error of the chain.
    fn as_error(&self) -> &(dyn Error + 'static);
}

/// Marks a type that implements [`Error`].
#[derive(Debug)]
pub enum Itself {}

/// Marks a container of any thread-safe error.
#[derive(Debug)]
pub enum Contained {}

impl<E: Error + 'static> AsError<Itself> for E {
    fn as_error(&self) -> &(dyn Error + 'static) {
        self
    }
}

impl<E: AsRef<dyn Error + Send + Sync>> AsError<Contained> for E {
    fn as_error(&self) -> &(dyn Error + 'static) {
        self.as_ref()
    }
}

impl AsError<()> for Box<dyn Error> {
    fn as_error(&self) -> &(dyn Error + 'static) {
        &**self
    }
}

impl CallReport {
    /// Classifies any `Ok` as a success, and an error as [`CallReport::of_error`] does. The kind of a failure is `connect`
    /// for a refused or lost connection, and otherwise `error`. Pass it wherever a method takes `classify`.
    #[must_use]
    pub fn of_result<T, E: AsError<How>, How>(result: &Result<T, E>) -> Self {
        let Err(error) = result.as_ref().map_err(E::as_error) else { return Self::success() };
        Self::of_error(error, if is_connection_error(error) { "connect" } else { "error" })
    }
}
