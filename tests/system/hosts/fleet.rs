//! Two pools of real agents, linked by gateways.

use breaker_client::views::{PoolSummary, Verdict};
use breaker_client::wire::{CallReport, State};
use breaker_tests::harness::{Agent, Hosts, wait_for};

const CONFIG: &str = "cluster: {recovery_timeout: 10m}
circuit_breaker: {recovery_timeout: 10m, sliding_window: {size: 10m}}
services: {pay: {circuit_breaker: {global: true}}, maps: {circuit_breaker: {global: true}}}";

fn pool_seen_by(agent: &Agent, name: &str) -> Option<PoolSummary> {
    agent.cluster_view().pools.into_iter().find(|pool| pool.pool == name)
}

fn wait_for_state(agent: &Agent, service: &str, state: State) {
    wait_for(&format!("{service} to be {state:?}"), || (agent.service(service).state == state).then_some(()));
}

#[test]
#[ignore = "needs root and iproute2"]
fn pools_share_outages_and_overrides_and_survive_a_cut_link() {
    let mut hosts = Hosts::two_pools(CONFIG);
    let (all, failure) = (["pay", "maps", "db"], CallReport::failure("http_503"));
    wait_for("d to see eu", || pool_seen_by(&hosts.agents[3], "eu").filter(|eu| eu.hosts == 2));

    // All three services fail in eu. In us, maps keeps succeeding, and the others have a few failures after many successes.
    hosts.agents[..2].iter().for_each(|agent| agent.report(&all, &failure, 20));
    let is_down = |eu: &PoolSummary| eu.services.iter().filter(|of| of.verdict == Verdict::Down).count() == all.len();
    wait_for("d to see the outages", || pool_seen_by(&hosts.agents[3], "eu").filter(is_down));
    hosts.agents[2..].iter().for_each(|agent| agent.report(&["pay", "maps"], &CallReport::success(), 50));
    hosts.agents[2..].iter().for_each(|agent| agent.report(&["pay", "db"], &failure, 3));
    for agent in &hosts.agents[2..] {
        wait_for_state(agent, "pay", State::Open);
        assert_eq!(["maps", "db"].map(|service| agent.service(service).state), [State::Closed; 2]);
    }
    wait_for("d to show the other region", || {
        let shown = hosts.agents[3].ctl(&["status", "--cluster", "pay"]).well().out;
        (shown.contains("Region eu: pay is down on 2 of 2 hosts") && shown.contains("open in 1 other region"))
            .then_some(())
    });

    // An override for the fleet waits out a cut link and the loss of a gateway. One for the cluster stays in it.
    hosts.set_pools_linked(false);
    wait_for("d to miss eu", || pool_seen_by(&hosts.agents[3], "eu")?.unreachable_ms);
    hosts.agents[3].ctl(&["disable", "maps", "--cluster"]).well();
    let forced = hosts.agents[3].ctl(&["force-open", "db", "--fleet", "--reason", "migration"]).well();
    assert!(forced.err.contains("cannot reach eu now"), "{forced:?}");
    wait_for("c to miss eu", || hosts.agents[2].ctl(&["status"]).out.contains("reachable in eu").then_some(()));
    hosts.agents[0].kill();
    hosts.set_pools_linked(true);
    wait_for_state(&hosts.agents[1], "db", State::ForcedOpen);
    assert_eq!(hosts.agents[1].service("maps").state, State::Open);
    assert!(hosts.agents[1].ctl(&["check", "db"]).out.contains("migration (fleet-wide, from d)"));
    hosts.agents[1].ctl(&["force-close", "db", "--fleet"]).well();
    wait_for_state(&hosts.agents[3], "db", State::Closed);
}

#[test]
fn a_cluster_without_a_gateway_refuses_an_override_for_the_fleet() {
    let refused = Agent::alone("").ctl(&["force-open", "db", "--fleet"]);
    assert!(refused.code != 0 && refused.err.contains("has no gateway"), "{refused:?}");
}
