//! Runs a list of requests, apart from those that a journal already has.

use std::num::NonZeroUsize;
use std::ops::ControlFlow;

use super::journal::{Journal, JournalError};
use super::runner::{Ran, Runner, in_parallel};
use super::sweep::Progress;
use crate::scenario::request::Request;

/// How runs are done and recorded.
pub struct Batch<'a> {
    /// The number of parallel runs.
    pub jobs: NonZeroUsize,
    pub runner: &'a Runner<'a>,
    pub journal: &'a mut Journal,
    pub progress: &'a mut dyn FnMut(Progress),
}

impl Batch<'_> {
    /// Passes every result to `add`, which returns whether the run has failed.
    ///
    /// # Errors
    /// If the journal cannot be written.
    pub fn run(self, planned: Vec<Request>, mut add: impl FnMut(&Request, Ran) -> bool) -> Result<(), JournalError> {
        let Self { jobs, runner, journal, progress } = self;
        let (mut at, mut work) = (Progress { of: planned.len(), ..Progress::default() }, Vec::new());
        for request in planned {
            match journal.finished(&request) {
                Some(ran) => at.count(add(&request, ran.clone())),
                None => work.push(request),
            }
        }
        progress(at);
        let mut written = Ok(());
        in_parallel(jobs, work, runner, |request, ran| {
            written = journal.add(&request, &ran);
            if written.is_err() {
                return ControlFlow::Break(());
            }
            at.count(add(&request, ran));
            progress(at);
            ControlFlow::Continue(())
        });
        written
    }
}

impl Progress {
    fn count(&mut self, has_failed: bool) {
        self.done += 1;
        self.failed += usize::from(has_failed);
    }
}
