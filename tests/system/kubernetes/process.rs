//! Background processes, and waiting for and reading what programs answer.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use breaker_tests::harness::wait_until;
use serde_json::Value;

/// A process that is killed on drop. If the test has failed, the end of its log is printed.
pub(crate) struct Process {
    pub(crate) child: Child,
    log: PathBuf,
}

impl Process {
    pub(crate) fn start(command: &mut Command, log: PathBuf) -> Self {
        let file = File::create(&log).unwrap();
        let child = command.stdin(Stdio::null()).stdout(file.try_clone().unwrap()).stderr(file).spawn();
        Self { child: child.unwrap_or_else(|error| panic!("{command:?}: {error}")), log }
    }

    pub(crate) fn assert_running(&mut self) {
        assert_eq!(self.child.try_wait().unwrap(), None, "see {}", self.log.display());
    }
}

impl Drop for Process {
    #[expect(clippy::print_stderr, reason = "the log explains the failure")]
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
        if thread::panicking() {
            let log = fs::read_to_string(&self.log).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!("{}:\n{}", self.log.display(), lines[lines.len().saturating_sub(12)..].join("\n"));
        }
    }
}

/// Waits for a condition. Each check starts a large program, so they are further apart than in other tests.
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    wait_until(what, Duration::from_secs(120), || {
        let is_met = holds();
        if !is_met {
            thread::sleep(Duration::from_millis(200));
        }
        is_met.then_some(())
    });
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is not a string"))
}

/// The items of a list, which Kubernetes omits if it is empty.
pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
