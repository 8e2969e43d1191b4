//! The Python client against the real agent: its own tests, run as its users would.
//!
//! They are beside it, in Python, because what matters there is how it feels to a Python program. Here they are started
//! with the agent of this build, so that a change of the protocol or of the page cannot pass them by.

#![expect(clippy::print_stdout, reason = "the harness keeps it, and shows it where a test fails")]

use std::process::Command;

use breaker_tests::harness::{Ended, binaries, require_root};
use breaker_tests::tidy::root;

#[test]
#[ignore = "needs root, unshare, and Python 3.15 with the dev group of pyproject.toml"]
fn the_python_client_passes_its_own_tests() {
    require_root();
    let mut tests = Command::new("python3");
    tests.args(["-m", "unittest", "discover", "-t", ".", "tests"]).current_dir(root().join("client/python"));
    // Nothing is left behind among the sources.
    tests.env("BREAKERD", &binaries().breakerd).env("PYTHONDONTWRITEBYTECODE", "1");
    let ended = Ended::of(&mut tests);
    println!("{}", ended.err);
    assert_eq!(ended.code, 0, "the tests of the Python client fail, as said above");
}
