//! Values of the state plane. Each piece is a key, a newline and the value before base64; valid ones go to an agent.

#![no_main]

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use breaker_agent::gossip::KeyValue;
use breaker_fuzz::{Agent, block_on, pieces};

fn read(piece: &[u8]) -> Option<(&str, String)> {
    let (key, value) = piece.split_at(piece.iter().position(|byte| *byte == b'\n')?);
    let (key, value) = (std::str::from_utf8(key).ok()?, &value[1..]);
    let _ = KeyValue::read(key, &String::from_utf8_lossy(value));
    let value = STANDARD_NO_PAD.encode(value);
    (KeyValue::read(key, &value).ok()? != KeyValue::Unknown).then_some((key, value))
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some(values) = pieces(input).into_iter().map(read).collect::<Option<Vec<_>>>() else { return };
    block_on(async {
        let mut agent = Agent::start();
        agent.publish(&[]).await;
        agent.publish(&values).await;
        agent.request_everything().await;
        agent.publish(&[]).await;
    });
});
