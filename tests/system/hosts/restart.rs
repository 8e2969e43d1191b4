//! A host is killed during an outage and comes back: it joins the cluster trip without a failed call of its own.

use std::time::{Duration, Instant};

use breaker_tests::harness::{Ground, Hosts, INTERVAL, Timing, wait_for};

use super::{callers_trip, config};

/// Promised are 3 s and two intervals, each a tenth longer by chance, from when the agent is ready; a process for each
/// look at it may add to that on a busy machine.
const PROMISED: Duration = Duration::from_millis(3_000 + INTERVAL.as_millis() as u64 * 22 / 10);
const MACHINE: Duration = Duration::from_secs(1);

fn host_restarted_in_an_outage_rejects_again_without_a_failed_call(ground: Ground) -> [Timing; 1] {
    let mut hosts = Hosts::start(ground, &config("60s"));
    let mut web = hosts.web();
    // A caller, too, so that most of the callers are in the cluster trip when one of them comes back.
    assert_eq!(hosts.call(2, "shop", &web).well().out, "well\n");
    callers_trip(&hosts, &mut web);
    for agent in &hosts.agents {
        wait_for("the cluster trip", || (agent.ctl(&["check", "shop"]).code == 10).then_some(()));
    }
    let former = hosts.agents[0].status().agent.incarnation;
    hosts.agents[0].kill();
    hosts.agents[0].start_again();
    let agent = &hosts.agents[0];
    let restarted = Instant::now();
    wait_for("it to reject calls again", || (agent.ctl(&["check", "shop"]).code == 10).then_some(()));
    let took = restarted.elapsed();
    assert!(agent.status().agent.incarnation > former);
    let rejected = agent.ctl(&["--format", "json", "check", "shop"]);
    assert_eq!(rejected.json()["rejection"]["evidence"], "hearsay", "{rejected:?}");
    assert_eq!(agent.service("shop").window.total, 0, "no call of its own in this life");
    assert_eq!(hosts.call(0, "shop", &web).code, 75);
    [Timing { step: "the first rejection", took, limit: PROMISED + MACHINE }]
}

on_each_ground!(timed host_restarted_in_an_outage_rejects_again_without_a_failed_call);
