//! The example programs. Those for Java, Node and Go are built from their packages outside the repository.

use std::process::Command;

use breaker_client::State;
use breaker_tests::harness::{Agent, Web, WebHealth, example, library_program, policy, wait_until};

use super::application::{java, node};
use super::example_programs::{Shop, assert_rust_examples};
use super::service::DEADLINE;

impl Shop {
    fn falls_back(&self) -> bool {
        self.price().starts_with("fallback")
    }
}

#[test]
fn three_applications_fall_back_and_return() {
    let agents = [(); 3].map(|()| Agent::alone(&policy("recovery_timeout: 2s, ramp: off")));
    let payments = Web::start();
    let [mut java, mut node] = [java(), node()];
    java.args(["-XX:TieredStopAtLevel=1", "-jar"]).arg(library_program("example-java.jar"));
    node.arg(library_program("example-node/server.mjs"));
    let commands = [java, node, Command::new(library_program("example-go"))];
    let shops: Vec<Shop> = commands
        .into_iter()
        .zip(&agents)
        .map(|(mut command, agent)| Shop::start(&mut command, agent, &payments))
        .collect();
    let all_are = |state| agents.iter().all(|agent| agent.service("payments").state == state);
    assert!(!shops.iter().any(Shop::falls_back) && all_are(State::Closed));

    payments.be(WebHealth::Failing);
    wait_until("all hosts to reject calls", DEADLINE, || {
        // On a busy machine, a single call between two looks would always be a probe.
        assert!(shops.iter().all(|shop| (0..10).all(|_| shop.falls_back())));
        agents.iter().all(|agent| agent.service("payments").rejected >= 20).then_some(())
    });

    payments.be(WebHealth::Well);
    wait_until("the recovery", 2 * DEADLINE, || {
        let fallbacks = shops.iter().filter(|shop| shop.falls_back()).count();
        (fallbacks == 0 && all_are(State::Closed)).then_some(())
    });
}

#[test]
fn the_examples_do_what_they_say() {
    assert_rust_examples(example);
}
