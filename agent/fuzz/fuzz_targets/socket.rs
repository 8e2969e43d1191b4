//! Hellos and frames in both directions. Each piece is the body of a frame; valid requests go to an agent.

#![no_main]

use breaker_client::namespace::NAMESPACE_HELLO;
use breaker_client::wire::{
    AgentCodec, ClientCodec, Greeting, RequestFrame, ResponseFrame, VersionRange, from_bytes, to_bytes,
};
use breaker_fuzz::{Agent, block_on, pieces};
use bytes::BytesMut;
use tokio_util::codec::Decoder;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Some(hello) = input.first_chunk() {
        let _ = (VersionRange::from_hello(*hello), Greeting::from_hello(*hello));
    }
    let _ = AgentCodec::default().decode(&mut BytesMut::from(input));
    let _ = ClientCodec::default().decode(&mut BytesMut::from(input));
    if let Ok(response) = from_bytes::<ResponseFrame>(input) {
        from_bytes::<ResponseFrame>(&to_bytes(&response).unwrap()).unwrap();
    }
    let bodies = pieces(input);
    // The frames of pools, waiting calls and instances begin with a marker instead of an id.
    if bodies.iter().all(|body| matches!(body, [253..=255, ..]) || from_bytes::<RequestFrame>(body).is_ok()) {
        let frames = bodies.iter().flat_map(|body| [&(body.len() as u32).to_le_bytes(), *body].concat());
        let frames: Vec<u8> = frames.collect();
        block_on(async {
            let agent = Agent::start();
            agent.request(&frames).await;
            agent.request_after(&[&NAMESPACE_HELLO[..], b"\x04test"].concat(), &frames).await;
            agent.request_after(&[&NAMESPACE_HELLO, &input[..input.len().min(300)]].concat(), &[]).await;
            agent.request_everything().await;
        });
    }
});
