//! Messages of the three planes. The first byte selects the state plane's compression and list, alerts, or queries.

#![no_main]

use breaker_agent::core::fnv::Fnv;
use breaker_agent::core::time::MonoTime;
use breaker_agent::gossip::{Abbreviator, Expanded, Listing, compress, decompress};
use breaker_agent::seal::{MESSAGE_MAX, Plane};
use breaker_fuzz::{Agent, block_on, pieces};

fn state(input: &[u8]) {
    assert_eq!(decompress(&compress(input)).as_deref(), Ok(input));
    if let Ok(Some(Expanded { message, question: Some(question) })) = Abbreviator::default().decode(input) {
        question.answer(&message);
    }
    let Ok(message) = decompress(input) else { return };
    let mut abbreviator = Abbreviator::default();
    abbreviator.encode(&message, true, MonoTime::START);
    let abbreviated = abbreviator.encode(&message, true, MonoTime::from_millis(10_000));
    assert!(abbreviator.decode(&abbreviated).is_ok());
    assert!(message.len() <= MESSAGE_MAX);
    assert_eq!(decompress(&compress(&message)).as_ref(), Ok(&message));
    assert!(Listing::read(&message).is_none_or(|listing| listing.to_bytes() == message));
}

/// Sends a message from a live peer, before the agent's own queries and while they wait for answers.
fn deliver(plane: Plane, message: &[u8]) {
    block_on(async {
        let mut agent = Agent::start();
        agent.publish(&[]).await;
        agent.publish(&[]).await;
        agent.send(plane, message).await;
        agent.request_everything().await;
        agent.send(plane, message).await;
    });
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let tag = &Fnv::of(b"breakerd").value().to_le_bytes()[..4];
    match input {
        [b's', input @ ..] => state(input),
        [b'a', entries @ ..] => {
            let framed = |entry: &[u8]| [&(entry.len() as u16).to_le_bytes(), entry].concat();
            let entries: Vec<u8> = pieces(entries).into_iter().flat_map(framed).collect();
            deliver(Plane::Alert, &[&[0], tag, &entries].concat());
        }
        [b'f', unframed @ ..] => deliver(Plane::Alert, &[&[0], tag, unframed].concat()),
        [b'q', query @ ..] => deliver(Plane::Question, &[tag, query].concat()),
        _ => {}
    }
});
