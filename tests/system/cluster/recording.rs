//! Recorded gossip has no effect when it is sent again.

use crate::scenarios::recording;

#[test]
fn a_recording_said_again_does_nothing_whole_changed_or_to_the_next_life() {
    recording::a_recording_said_again_does_nothing_whole_changed_or_to_the_next_life();
}
