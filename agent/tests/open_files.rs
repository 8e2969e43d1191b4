//! The limit of open files: raised as far as the system lets the agent, and if that is not enough, the agent says so.
//!
//! A shell sets the limits, as a service manager would; the agent's own words on standard error say what it found. That
//! a raised limit does serve as many connections is tested where a crowd connects.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

/// What an agent started under these limits says until it is ready.
fn said_under(limits: &str) -> String {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let mut agent = Command::new("sh")
        .args(["-c", &format!("{limits} && exec \"$0\" \"$@\""), env!("CARGO_BIN_EXE_breakerd")])
        .args(["--gossip-listen", "off", "--socket"])
        .arg(directory.path().join("agent.sock"))
        .env_remove("RUST_LOG")
        .stderr(Stdio::piped())
        .spawn()
        .expect("a shell starts");
    let lines = BufReader::new(agent.stderr.take().expect("it is piped")).lines().map_while(Result::ok);
    let said: Vec<String> = lines.take_while(|line| !line.starts_with("Try:")).collect();
    agent.kill().and_then(|()| agent.wait()).expect("it is ours");
    said.join("\n")
}

#[test]
fn agent_warns_and_runs_if_the_open_file_limit_is_too_low() {
    let said = said_under("ulimit -S -n 100 && ulimit -H -n 200");
    assert!(said.contains("the limit of 200 open files leaves room for"), "{said}");
    assert!(said.contains("is ready"), "{said}");
}

#[test]
fn an_agent_that_can_raise_the_limit_of_open_files_says_nothing_of_it() {
    let said = said_under("ulimit -S -n 100");
    assert!(said.contains("is ready") && !said.contains("open files"), "{said}");
}
