//! Shows the progress of long work on standard error: one line that a terminal overwrites, or else a line now and then.
//!
//! A thread of its own writes it, so that it also appears while nothing finishes. No run depends on it.

use std::io::{IsTerminal, Write, stderr};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use breaker_sim::experiments::sweep;

/// Shows progress until it is dropped.
pub(crate) struct Progress {
    stage: Arc<Mutex<Option<Stage>>>,
    writer: Option<(Sender<()>, JoinHandle<()>)>,
}

#[derive(Clone, Copy)]
enum Stage {
    Run { simulated: Duration, of: Duration },
    Runs(sweep::Progress),
    Capture { done: usize, of: usize },
}

impl Progress {
    pub(crate) fn new() -> Self {
        let stage = Arc::<Mutex<Option<Stage>>>::default();
        let (latest, (stop, stopped)) = (Arc::clone(&stage), channel());
        let writer = thread::spawn(move || {
            let (began, is_terminal) = (Instant::now(), stderr().is_terminal());
            let (every, clear, end) = if is_terminal { (ON_A_TERMINAL, "\r\x1b[K", "") } else { (IN_A_LOG, "", "\n") };
            let mut has_shown = false;
            // A failed write to standard error cannot be reported anywhere.
            while stopped.recv_timeout(every) == Err(RecvTimeoutError::Timeout) {
                let Some(stage) = *latest.lock().unwrap_or_else(PoisonError::into_inner) else { continue };
                has_shown = write!(stderr(), "{clear}{}{end}", stage.line(began.elapsed())).is_ok();
            }
            if has_shown {
                write!(stderr(), "{clear}").ok();
            }
        });
        Self { stage, writer: Some((stop, writer)) }
    }

    /// Returns one that shows nothing.
    pub(crate) fn hidden() -> Self {
        Self { stage: Arc::default(), writer: None }
    }

    /// Records the simulated time of a run.
    pub(crate) fn simulated(&self, simulated: Duration, of: Duration) {
        self.set(Stage::Run { simulated, of });
    }

    /// Records how many runs are done.
    pub(crate) fn runs(&self, at: sweep::Progress) {
        self.set(Stage::Runs(at));
    }

    /// Records how many services have been fetched.
    pub(crate) fn services(&self, done: usize, of: usize) {
        self.set(Stage::Capture { done, of });
    }

    fn set(&self, stage: Stage) {
        *self.stage.lock().unwrap_or_else(PoisonError::into_inner) = Some(stage);
    }
}

impl Drop for Progress {
    /// What comes next begins on a clean line.
    fn drop(&mut self) {
        if let Some((stop, writer)) = self.writer.take() {
            drop(stop);
            writer.join().ok();
        }
    }
}

impl Stage {
    fn line(self, taken: Duration) -> String {
        match self {
            Self::Run { simulated, of } => {
                format!("{:.1} s of at most {:.0} s simulated", simulated.as_secs_f64(), of.as_secs_f64())
            }
            Self::Runs(at) => bar(at, taken),
            Self::Capture { done, of } => format!("{done} of {of} services fetched"),
        }
    }
}

/// `[=====>    ] 120/300, 2 failed, about 40 s`.
fn bar(at: sweep::Progress, taken: Duration) -> String {
    let filled = (BAR * at.done).checked_div(at.of).unwrap_or(BAR);
    let head = if filled < BAR { ">" } else { "" };
    let line = format!("{}{head}", "=".repeat(filled));
    let left = taken.as_secs_f64() / at.done.max(1) as f64 * at.of.saturating_sub(at.done) as f64;
    let rest = if at.done == 0 { format!("{} s so far", taken.as_secs()) } else { format!("about {left:.0} s") };
    format!("[{line:BAR$}] {}/{}, {} failed, {rest}", at.done, at.of, at.failed)
}

/// The time between two lines. Work that is over sooner shows nothing.
const ON_A_TERMINAL: Duration = Duration::from_secs(1);
const IN_A_LOG: Duration = Duration::from_secs(10);

const BAR: usize = 30;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_fills_and_fits_in_a_line() {
        let at = |done, of| bar(sweep::Progress { done, of, failed: 2 }, Duration::from_secs(20));
        assert_eq!(at(0, 10), "[>                             ] 0/10, 2 failed, 20 s so far");
        assert_eq!(at(5, 10), "[===============>              ] 5/10, 2 failed, about 20 s");
        assert_eq!(at(10, 10), "[==============================] 10/10, 2 failed, about 0 s");
        assert!(at(999_999, 1_000_000).len() <= 80 && at(0, 0).len() <= 80);
    }
}
