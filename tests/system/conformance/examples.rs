//! The example programs. Those for Java, Node and Go are built from their packages outside the repository.

use std::process::Command;
use std::thread;
use std::time::Duration;

use breaker_client::State;
use breaker_tests::harness::{Agent, Web, WebHealth, example, library_program, policy, wait_for, wait_until};

use super::application::{java, node};
use super::calls::create_demand;
use super::example_programs::{Shop, assert_rust_examples};
use super::service::DEADLINE;

impl Shop {
    fn falls_back(&self) -> bool {
        self.price().starts_with("fallback")
    }
}

#[test]
fn three_applications_fall_back_and_return_along_the_ramp() {
    // A step lasts at least a third of a second, so the ramp outlasts any delay of its observers.
    let steps = Vec::from_iter((30..70).map(|percent| format!("{percent}%"))).join(", ");
    // The agents are alone, because starved ones can end a cluster's trip without a ramp.
    let agents = [(); 3].map(|()| Agent::alone(&policy(&format!("recovery_timeout: 2s, ramp: {{steps: [{steps}]}}"))));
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

    // Without recent demand there would be no ramp, and a busy machine makes few calls.
    for agent in &agents {
        create_demand(agent, "payments");
    }
    payments.be(WebHealth::Well);
    let watch_ramp = |shop: &Shop, agent: &Agent| {
        let (mut allowed, mut rejected) = (false, false);
        wait_until("the recovery", 2 * DEADLINE, || {
            let state = agent.service("payments").state;
            if matches!(state, State::Open | State::HalfOpen) {
                create_demand(agent, "payments");
            }
            let fallbacks = (0..10).filter(|_| shop.falls_back()).count();
            allowed |= state == State::Ramping && fallbacks < 10;
            rejected |= state == State::Ramping && fallbacks > 0;
            // The ramp needs only a few further calls.
            thread::sleep(Duration::from_millis(if allowed && rejected { 200 } else { 0 }));
            (state == State::Closed).then_some(())
        });
        assert!(allowed && rejected, "the ramp allows some calls ({allowed}) and rejects some ({rejected})");
    };
    thread::scope(|scope| {
        for (shop, agent) in shops.iter().zip(&agents) {
            scope.spawn(move || watch_ramp(shop, agent));
        }
    });
    wait_for("all to answer", || (!shops.iter().any(Shop::falls_back)).then_some(()));
}

#[test]
fn the_examples_do_what_they_say() {
    assert_rust_examples(example);
}
