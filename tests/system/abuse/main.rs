//! The agent under abuse, in a size for every change; the full size is run by the example `abuse`.

mod scenarios;

#[test]
fn random_bytes_at_the_socket_harm_nobody() {
    scenarios::random_bytes_at_the_socket_harm_nobody();
}

#[test]
fn malformed_frames_end_their_connection_and_nothing_else() {
    scenarios::malformed_frames_end_their_connection_and_nothing_else();
}

#[test]
#[ignore = "needs many seconds"]
fn malformed_datagrams_are_counted_and_nothing_else() {
    scenarios::malformed_datagrams_are_counted_and_nothing_else();
}

#[test]
#[ignore = "needs many seconds"]
fn malformed_datagrams_change_nothing_of_what_peers_have_said() {
    scenarios::malformed_datagrams_change_nothing_of_what_peers_have_said();
}
