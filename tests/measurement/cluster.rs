//! How long a cluster takes to notice a loss, and how long a call waits meanwhile.

use breaker_client::wire::CallReport;
use breaker_tests::harness::{Cluster, Timing, policy, wait_for};

use self::scenarios::{crash, gossip_death, recording};

#[path = "../system/cluster/scenarios"]
mod scenarios {
    pub(crate) mod crash;
    pub(crate) mod gossip_death;
    pub(crate) mod recording;
}

#[test]
fn restart_replaces_the_previous_incarnation() {
    Timing::assert_all(crash::restart_replaces_the_previous_incarnation());
}

#[test]
fn breaker_works_after_all_peers_are_lost() {
    Timing::assert_all(crash::breaker_works_after_all_peers_are_lost());
}

#[test]
fn failed_gossip_is_reported_and_restarts_while_breakers_work() {
    Timing::assert_all(gossip_death::failed_gossip_is_reported_and_restarts_while_breakers_work());
}

#[test]
fn a_recording_said_again_does_nothing_whole_changed_or_to_the_next_life() {
    Timing::assert_all(recording::a_recording_said_again_does_nothing_whole_changed_or_to_the_next_life());
}

/// A view waits only two seconds for all pages.
#[test]
fn thousands_of_services_of_a_peer_arrive_in_pages() {
    let cluster = Cluster::start(2, &policy("recovery_timeout: 10m"));
    let [busy, idle] = &cluster.agents[..] else { panic!("there are two") };
    let names: Vec<String> = (0..2_000).map(|number| format!("service-{number:04}")).collect();
    busy.report(&names[..1_400], &CallReport::success(), 1);
    busy.report(&names[1_400..], &CallReport::failure("connect"), 10);
    let view = wait_for("the whole report", || Some(idle.cluster_view()).filter(|view| view.matching == 2_000));
    assert_eq!((view.counts.down, view.counts.healthy, view.coverage.truncated), (600, 1_400, 0));
}
