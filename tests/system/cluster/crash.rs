//! An agent is killed and restarted: all peers notice within ten gossip intervals, and forget the reports of its
//! previous incarnation.

use breaker_tests::harness::{Cluster, wait_for};

use crate::scenarios::crash;

/// The peers remember a number that is a day ahead of the clock, so the clock alone does not satisfy them.
#[test]
fn peers_accept_an_agent_whose_incarnation_file_is_empty() {
    let mut cluster = Cluster::start(2, "");
    let ahead = cluster.agents[1].status().agent.incarnation + 86_400_000;
    for text in [format!("{ahead}\n"), String::new()] {
        cluster.agents[1].kill();
        cluster.agents[1].plan().folder().write("a.incarnation", text);
        cluster.agents[1].start_again();
        wait_for("the peers to accept it", || cluster.is_whole().then_some(()));
    }
    let agent = &cluster.agents[1];
    assert!(agent.status().agent.incarnation > ahead + 1);
    assert!(agent.log().contains("a.incarnation was not loaded"), "{}", agent.log());
}

#[test]
fn restart_replaces_the_previous_incarnation() {
    crash::restart_replaces_the_previous_incarnation();
}

#[test]
fn breaker_works_after_all_peers_are_lost() {
    crash::breaker_works_after_all_peers_are_lost();
}
