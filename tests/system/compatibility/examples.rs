//! The last release's example programs, built with the current libraries.

use std::fs::{self, File};
use std::process::{Child, Command};

use breaker_tests::harness::{Agent, Ended, Web, WebHealth, policy};

use super::Version::Current;
use super::until;
use crate::example_programs::{Shop, assert_rust_examples};

#[test]
fn rust_examples_print_what_they_describe() {
    assert_rust_examples(|name| Current.program(name));
}

#[test]
fn rust_readme_connects_fails_and_is_rejected() {
    let (agent, mut payments) = (Agent::alone(&policy("failure_threshold: 2, recovery_timeout: 1h")), Web::start());
    let mut example = Command::new(Current.program("readme"));
    example.arg(payments.url().replace("http://", "").replace('/', "")).env("BREAKERD_SOCKET", agent.socket());
    let mut run = || Ended::of(&mut example).well().out;
    assert_eq!(run(), "connected\n");
    payments.stop();
    let failed = run();
    assert!(failed.starts_with("failed: Connection refused"), "{failed}");
    until("a rejection", || run().contains("calls to payments are rejected"));
}

#[test]
fn python_client_of_the_readme_is_rejected_and_returns() {
    let (agent, payments) = (Agent::alone(&policy(QUICK_RECOVERY)), Web::start());
    let log = agent.plan().folder().join("calls.log");
    let mut python = Command::new("python3");
    python.arg("-u").arg(Current.program("call.py")).arg(payments.url()).stdout(File::create(&log).unwrap());
    python.env("PYTHONPATH", Current.root().join("client/python")).env("BREAKERD_SOCKET", agent.socket());
    let mut example = Running(python.spawn().unwrap());
    let mut until_printed = |what, matches: fn(&str) -> bool| {
        let before = fs::read_to_string(&log).unwrap().len();
        until(what, || {
            assert_eq!(example.0.try_wait().unwrap(), None, "the example has ended");
            fs::read_to_string(&log).unwrap()[before..].lines().any(matches)
        });
    };
    until_printed("a success", |line| line == "200");
    payments.be(WebHealth::Failing);
    until_printed("a rejection", |line| line.contains("are rejected"));
    payments.be(WebHealth::Well);
    until_printed("a success again", |line| line == "200");
}

#[test]
fn java_shop_falls_back_and_returns() {
    let jar = Current.program("example-java.jar");
    assert_falls_back_and_returns(Command::new("java").args(["-XX:TieredStopAtLevel=1", "-jar"]).arg(jar));
}

#[test]
fn node_shop_falls_back_and_returns() {
    assert_falls_back_and_returns(Command::new("node").arg(Current.root().join("client/node/example/server.mjs")));
}

#[test]
fn go_shop_falls_back_and_returns() {
    assert_falls_back_and_returns(&mut Command::new(Current.program("example-go")));
}

fn assert_falls_back_and_returns(command: &mut Command) {
    let (agent, payments) = (Agent::alone(&policy(QUICK_RECOVERY)), Web::start());
    let shop = Shop::start(command, &agent, &payments);
    until("a price", || shop.price() == "price: well\n");

    payments.be(WebHealth::Failing);
    until("a fallback without a call", || {
        let (before, answer) = (payments.requests(), shop.price());
        assert!(answer.starts_with("fallback: "), "{answer}");
        answer.contains("calls to payments are rejected") && payments.requests() == before
    });

    payments.be(WebHealth::Well);
    until("a price again", || shop.price() == "price: well\n");
}

/// A process that is killed on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

const QUICK_RECOVERY: &str = "failure_threshold: 3, recovery_timeout: 1s, ramp: off";
