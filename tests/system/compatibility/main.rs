//! The checks against the last release. `tests/run compatibility` builds their programs, and runs them.
//!
//! They wait for conditions and assert no time or rate, so they can run on a busy machine.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like the tests themselves")]

#[expect(dead_code, reason = "the conformance suite uses the rest")]
#[path = "../conformance/application.rs"]
mod application;
#[path = "../conformance/example_programs.rs"]
mod example_programs;
mod examples;
mod mixed;

use std::path::PathBuf;
use std::time::Duration;

use breaker_tests::harness::{binaries, wait_until};

/// Whose agent or library runs.
#[derive(Clone, Copy, Debug)]
enum Version {
    Released,
    Current,
}

impl Version {
    /// The root of its sources, in which the libraries are built.
    fn root(self) -> PathBuf {
        let variable = match self {
            Self::Released => "BREAKERD_RELEASED",
            Self::Current => "BREAKERD_CURRENT",
        };
        std::env::var_os(variable)
            .unwrap_or_else(|| panic!("{variable} is not set: use tests/run compatibility"))
            .into()
    }

    fn program(self, name: &str) -> PathBuf {
        let path = match (self, name) {
            (Self::Current, "breakerd" | "breakerctl" | "conformance") => binaries().breakerd.with_file_name(name),
            _ => self.root().join("programs").join(name),
        };
        assert!(path.is_file(), "{} is missing: use tests/run compatibility", path.display());
        path
    }
}

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    wait_until(what, DEADLINE, || holds().then_some(()));
}

/// Only ends a test that fails. It is long, because a slow outage lengthens the breaker's backoff.
const DEADLINE: Duration = Duration::from_secs(180);
