//! Concurrent callers that take the same steps. Each step encloses the later ones, and the last encloses a *query*.
//!
//! | step | runs the later steps |
//! |---|---|
//! | `guard:NAME:WAIT_MS` | inside a guard |
//! | `retry:NAME:WAIT_MS` | with a query that fails, and again if the library allows it; the same `guard` must follow |
//! | `repeat:ACTION` | with a query that does `ok` or `fail`, and again unless that was rejected |
//! | `linger:ACTION` | likewise, but then runs a query without them |
//! | `parallel:COUNT` | that many times at once, until all have ended |
//!
//! A query takes 5 ms. Unless a step has chosen its action, it is first *held* until the command `proceed`.

use std::thread;
use std::time::{Duration, Instant};

use breaker_tests::harness::{Agent, PATIENCE, wait_for};

use super::application::Application;

/// A wait that no test outlasts.
pub(crate) const LONG_WAIT_MS: u32 = 600_000;

/// The answer to `progress`.
#[derive(Debug)]
pub(crate) struct Progress {
    /// The queries that have begun.
    pub(crate) sent: usize,
    /// The queries that are held now.
    pub(crate) held: usize,
    /// The most queries that ran at once.
    pub(crate) peak: usize,
    /// For each caller that has ended: `ok`, `failed`, `cancelled`, the code of its rejection, or its error's type.
    pub(crate) results: Vec<String>,
}

impl Progress {
    pub(crate) fn count(&self, result: &str) -> usize {
        self.results.iter().filter(|of| *of == result).count()
    }
}

impl Application {
    /// Starts callers that are never cancelled. `WAIT` in the steps stands for a long wait.
    pub(crate) fn work(&mut self, callers: usize, steps: &str) {
        self.ask(&format!("work {callers} plain {}", steps.replace("WAIT", &LONG_WAIT_MS.to_string())));
    }

    pub(crate) fn progress(&mut self) -> Progress {
        let answer = self.ask("progress");
        let mut words = answer.split_whitespace();
        let [sent, held, peak] = std::array::from_fn(|_| words.next().unwrap().parse().unwrap());
        Progress { sent, held, peak, results: words.map(str::to_owned).collect() }
    }

    /// Waits for a condition. A failure shows the last progress.
    #[track_caller]
    pub(crate) fn until(&mut self, what: &str, condition: impl Fn(&Progress) -> bool) -> Progress {
        let began = Instant::now();
        let mut pause = Duration::from_millis(5);
        loop {
            let progress = self.progress();
            if condition(&progress) {
                return progress;
            }
            assert!(began.elapsed() < PATIENCE, "waited in vain for {what}: {progress:?}\n{}", self.log());
            // A look may start a process.
            pause = Duration::from_millis(100).min(pause * 2);
            thread::sleep(pause);
        }
    }

    #[track_caller]
    pub(crate) fn until_ended(&mut self, callers: usize) -> Progress {
        self.until("every call to end", |now| now.results.len() == callers)
    }

    /// Waits until each caller is held, has ended, or is shown by the agent as waiting.
    #[track_caller]
    pub(crate) fn until_settled(&mut self, agent: &Agent, callers: usize) -> Progress {
        self.until("the calls to settle", |now| {
            let others = callers - now.held - now.results.len();
            others == 0 || others == waiting(agent)
        })
    }

    /// Waits until this many calls to `pay` are allowed at once, which a leaked slot or worker prevents.
    pub(crate) fn until_room_for(&mut self, calls: usize) {
        wait_for(&format!("room for {calls} calls"), || {
            let allowed = self.ask(&format!("burst pay {calls}"));
            self.ask("release");
            (allowed == calls.to_string()).then_some(())
        });
    }
}

/// Returns the waiting calls that `breakerctl status` shows, for all names.
pub(crate) fn waiting(agent: &Agent) -> usize {
    let status = agent.ctl(&["status"]).well().out;
    let words: Vec<_> = status.split_whitespace().collect();
    let counts = words.windows(5).filter(|words| matches!(words, [_, "more", _, _, "waiting"]));
    counts.map(|words| words[0].parse::<usize>().unwrap()).sum()
}

pub(crate) fn until_idle(agent: &Agent) {
    wait_for("no call to be in flight or waiting", || {
        (waiting(agent) == 0 && agent.service("pay").in_flight == 0).then_some(())
    });
}
