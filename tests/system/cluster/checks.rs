//! Every host rejects calls to a dead service that has had no calls, whichever hosts run its health check.

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, Cluster, Folder, member, wait_for};

fn rejects(agent: &Agent) -> bool {
    let services = agent.status().services;
    services.iter().any(|service| service.service == "reports" && service.state == State::Open)
}

#[test]
fn all_hosts_reject_a_service_whose_health_check_fails_on_two() {
    let folder = Folder::new();
    let file = folder.write("is-well", "");
    let check = format!("command: [test, -e, \"{}\"], interval: 300ms, timeout: 200ms", file.display());
    let mut cluster =
        Cluster::start(4, &format!("services: {{reports: {{circuit_breaker: {{health_check: {{{check}}}}}}}}}"));
    // One whose configuration does not name the service.
    let stranger = member("z", Some(&cluster.ring), &[cluster.agents[0].gossip_address()], "").start();
    let pings = |agents: &[Agent]| agents.iter().map(|agent| agent.counter("health_checks")).sum::<u64>();
    wait_for("pings", || (pings(&cluster.agents) >= 6).then_some(()));
    std::fs::remove_file(&file).expect("it is there");
    let all_reject = |agents: &[Agent]| agents.iter().chain([&stranger]).all(rejects).then_some(());
    wait_for("all hosts to reject it", || all_reject(&cluster.agents));

    // The next host pings in the place of one that dies.
    let busiest = |agents: &[Agent]| (0..agents.len()).max_by_key(|at| agents[*at].counter("health_checks"));
    cluster.agents.remove(busiest(&cluster.agents).expect("there are some")).kill();
    let before = pings(&cluster.agents);
    wait_for("more pings", || (pings(&cluster.agents) >= before + 12).then_some(()));
    wait_for("all hosts to reject it still", || all_reject(&cluster.agents));

    folder.write("is-well", "");
    wait_for("a call that goes", || (stranger.ctl(&["run", "reports", "--", "true"]).code == 0).then_some(()));
}

/// Four hosts lack the program. Whichever two rank first, the fifth has to end up as the only pinger.
#[test]
fn a_host_that_can_run_a_check_takes_over_from_those_that_cannot() {
    let config = |program: &str| {
        let check = format!("command: ['{program}'], interval: 300ms, timeout: 200ms");
        format!("services: {{reports: {{circuit_breaker: {{health_check: {{{check}}}}}}}}}")
    };
    let cluster = Cluster::start(4, &config("/no/such/program"));
    wait_for("all four to withdraw", || {
        let has_notice =
            |agent: &Agent| agent.notices().iter().any(|notice| notice.code == "health_check_cannot_start");
        cluster.agents.iter().all(has_notice).then_some(())
    });
    assert!(!cluster.agents.iter().any(rejects));
    let able = member("z", Some(&cluster.ring), &[cluster.agents[0].gossip_address()], &config("false")).start();
    wait_for("all hosts to reject it", || cluster.agents.iter().chain([&able]).all(rejects).then_some(()));
}
