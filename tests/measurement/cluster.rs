//! How long a cluster takes to notice a loss, and how long a call waits meanwhile.

use breaker_tests::harness::Timing;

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
