//! How long a well-formed client waits while the agent is abused.

use breaker_tests::harness::Timing;

#[path = "../system/abuse/scenarios.rs"]
mod scenarios;

#[test]
fn random_bytes_at_the_socket_harm_nobody() {
    Timing::assert_all(scenarios::random_bytes_at_the_socket_harm_nobody());
}

#[test]
fn malformed_frames_end_their_connection_and_nothing_else() {
    Timing::assert_all(scenarios::malformed_frames_end_their_connection_and_nothing_else());
}

#[test]
fn malformed_datagrams_are_counted_and_nothing_else() {
    Timing::assert_all(scenarios::malformed_datagrams_are_counted_and_nothing_else());
}

#[test]
fn malformed_datagrams_change_nothing_of_what_peers_have_said() {
    Timing::assert_all(scenarios::malformed_datagrams_change_nothing_of_what_peers_have_said());
}
