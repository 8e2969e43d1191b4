//! Datagrams and their reassembly. Each piece is a datagram, which is opened as it is and with a valid header.

#![no_main]

use std::sync::Arc;

use breaker_agent::core::time::MonoTime;
use breaker_agent::seal::keyring::Keyring;
use breaker_agent::seal::{MESSAGE_MAX, Opened, Plane, Seal};
use breaker_fuzz::{PEER, pieces};
use rand::SeedableRng;
use rand::rngs::StdRng;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let rng = &mut StdRng::from_seed([1; 32]);
    let mut keyed = Seal::new(Some(Keyring::generate(rng)), Arc::default(), rng);
    // Without a key the framing is the same, and the fuzzer can reach it.
    let mut plain = Seal::new(None, Arc::default(), rng);
    let sent = plain.seal(Plane::State, PEER, b"first", MonoTime::START, rng).unwrap();
    let boot = &sent[0].datagram[2..10];
    let mut millis = 0;
    for piece in pieces(input) {
        let now = MonoTime::from_millis(millis);
        assert_eq!(keyed.open(PEER, piece, now, rng), Opened::Nothing);
        plain.open(PEER, piece, now, rng);
        let [pause, is_full, plane, sender, counter, body @ ..] = piece else { continue };
        let [sender, counter] = [sender, counter].map(|byte| u64::from(*byte).to_le_bytes());
        let mut datagram = [&[0xB0, *plane], &sender[..], &counter, boot, body].concat();
        if is_full % 2 == 1 {
            datagram.resize(FULL_PART, 0);
        }
        if let Opened::Message { message, .. } = plain.open(PEER, &datagram, now, rng) {
            assert!(message.len() <= MESSAGE_MAX);
        }
        millis += u64::from(*pause) * 20;
    }
});

/// The length of an unsealed datagram with a part that is not the last.
const FULL_PART: usize = 1_232;
