//! The programs under test: `breakerd`, `breakerctl` and examples as cargo builds them, in the profile of the tests.
//!
//! `cargo test` does not build the programs of other packages, so the first test of each process asks cargo for them.
//! It asks for the whole workspace and for a test besides: then the dependencies have the features they have in `cargo
//! test --workspace`, are built already, and asking costs a few tenths of a second when nothing has changed. Without a test
//! the features that only tests want are left out, and all is built anew. Cargo's own lock keeps processes that ask at the
//! same time apart, and `--frozen` keeps it off the network.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::tidy::root;

/// Where the programs are.
#[derive(Clone, Debug)]
pub struct Binaries {
    /// The agent.
    pub breakerd: PathBuf,
    /// The command line.
    pub breakerctl: PathBuf,
    /// The simulator.
    pub breaker_sim: PathBuf,
    /// The HTTP client that the tests run as a guarded command.
    pub fetch: PathBuf,
    /// The Rust application of the conformance suite.
    pub conformance: PathBuf,
}

/// The programs, built from the sources as they are now.
///
/// # Panics
/// If cargo cannot build them, with what it says.
pub fn binaries() -> &'static Binaries {
    static BUILT: OnceLock<Binaries> = OnceLock::new();
    BUILT.get_or_init(|| {
        // Building a test too enables the same features as `cargo test`, which avoids a rebuild.
        let folder = build(&["--bins", "--test", "tidy"]);
        let [breakerd, breakerctl, breaker_sim, fetch, conformance] =
            ["breakerd", "breakerctl", "breaker-sim", "fetch", "conformance"].map(|name| program(&folder, name));
        Binaries { breakerd, breakerctl, breaker_sim, fetch, conformance }
    })
}

/// An example of this package, built from the sources as they are now.
///
/// # Panics
/// If cargo cannot build it, with what it says.
pub fn example(name: &str) -> PathBuf {
    program(&build(&["--features", "examples", "--example", name]).join("examples"), name)
}

/// A file that `tests/run` has built from the Java, Node or Go library.
///
/// # Panics
/// If it is missing.
pub fn library_program(name: &str) -> PathBuf {
    let path =
        binaries().breakerd.ancestors().nth(2).expect("it is in the target directory").join("libraries").join(name);
    assert!(path.is_file(), "{} is missing: use tests/run", path.display());
    path
}

fn program(folder: &Path, name: &str) -> PathBuf {
    let path = folder.join(name);
    assert!(path.is_file(), "{} is missing: cargo puts what it builds elsewhere", path.display());
    path
}

/// Has cargo build these in the profile of the tests; the profile's directory.
fn build(targets: &[&str]) -> PathBuf {
    // The running executable is somewhere below it. Cargo keeps its lock there.
    let executable = env::current_exe().expect("the system knows what it runs");
    let folder =
        executable.ancestors().find(|folder| folder.join(".cargo-lock").is_file()).expect("cargo has built the test");
    let profile = match folder.file_name().and_then(|name| name.to_str()).expect("a profile has a name") {
        "debug" => "dev",
        other => other,
    };
    let target = folder.parent().expect("cargo puts profiles into the target directory");
    let cargo = env::var_os("CARGO").unwrap_or_else(|| env!("CARGO").into());
    let mut command = Command::new(cargo);
    command.args(["build", "--workspace", "--frozen", "--quiet", "--profile", profile]).args(targets);
    command.arg("--target-dir").arg(target).current_dir(root());
    // Cargo sets these for the test. ring's build script watches them, so passing them on would rebuild it and the agent.
    let is_of_test = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_of_test)) {
        command.env_remove(name);
    }
    let output = command.output().expect("cargo starts");
    assert!(output.status.success(), "cargo cannot build:\n{}", String::from_utf8_lossy(&output.stderr));
    folder.to_path_buf()
}
