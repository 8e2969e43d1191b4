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
        let (first_counter, full_part) = PART_SIZES[usize::from(is_full / 2 % 2)];
        let [sender, counter] = [u64::from(*sender), first_counter + u64::from(*counter)].map(u64::to_le_bytes);
        let mut datagram = [&[0xB0, *plane], &sender[..], &counter, boot, body].concat();
        if is_full % 2 == 1 {
            datagram.resize(full_part, 0);
        }
        if let Opened::Message { message, .. } = plain.open(PEER, &datagram, now, rng) {
            assert!(message.len() <= MESSAGE_MAX);
        }
        millis += u64::from(*pause) * 20;
    }
});

/// For each size of parts: the lowest counter, and the length of an unsealed datagram with a part that is not the last.
const PART_SIZES: [(u64, usize); 2] = [(0, 1_232), (1 << 62, 1_156)];
