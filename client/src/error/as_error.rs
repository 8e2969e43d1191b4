//! Gives access to the sources of any kind of error, so that a plain `Result` can be classified.

use std::error::Error;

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
