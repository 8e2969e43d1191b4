//! A rolling upgrade: agents of an older release beside those of today judge a service together, and bring it back together.
//!
//! `cargo run -p breaker-tests --example upgrade -- OLDER_BREAKERD`, which fails if they do not.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use breaker_client::wire::State;
use breaker_tests::stage::{Agent, Folder, keyring, member, wait_for, wait_until};
use clap::Parser;

/// Run agents of an older release beside those of today
#[derive(Clone, Debug, Parser)]
struct Cli {
    /// The older program
    breakerd: PathBuf,
}

/// Own breakers that never trip: what opens is the cluster's doing.
const POLICY: &str = "circuit_breaker: {failure_threshold: off, failure_criteria: {error_rate: off}}";

/// Each agent has a call made that ends so, unless it refuses it.
fn call(agents: &[Agent], how: &str) {
    for agent in agents {
        let code = agent.ctl(&["run", "pay", "--", how]).code;
        assert!([0, 1, 75].contains(&code), "breakerctl ended with {code}");
    }
}

/// The opening each agent is in.
fn openings(agents: &[Agent]) -> Vec<Option<u64>> {
    let opening = |agent: &Agent| agent.service("pay").cluster?.opening.map(|opening| opening.number);
    agents.iter().map(opening).collect()
}

fn main() {
    let before = Cli::parse().breakerd;
    let folder = Folder::new();
    let ring = keyring(&folder, "ring");
    let mut agents: Vec<Agent> = Vec::new();
    for node in ["old-a", "new-a", "old-b", "new-b"] {
        let seeds: Vec<SocketAddr> = agents.first().map(Agent::gossip_address).into_iter().collect();
        let plan = member(node, Some(&ring), &seeds, POLICY);
        agents.push(if node.starts_with("old") { plan.run_by(&before) } else { plan }.start());
    }
    wait_for("all to see each other", || agents.iter().all(|agent| agent.members().len() == 4).then_some(()));

    for _ in 0..20 {
        call(&agents[..1], "false");
        call(&agents[1..], "true");
    }
    assert_eq!(openings(&agents), [None; 4], "one host in trouble opens nothing for anybody");

    let opened = wait_for("all to refuse a dead service", || {
        call(&agents, "false");
        let opened = openings(&agents);
        opened.iter().all(Option::is_some).then_some(opened)
    });
    assert_eq!(opened, [Some(1); 4], "one opening for all");

    wait_until("all to let calls through again", Duration::from_secs(60), || {
        call(&agents, "true");
        agents.iter().all(|agent| agent.service("pay").state == State::Closed).then_some(())
    });
    assert!(openings(&agents).iter().all(|number| number.is_none_or(|number| number == 1)), "no second opening");
}
