//! Views and commands. Each piece is what a client sends on one JSON connection.

#![no_main]

use breaker_fuzz::{Agent, block_on, pieces};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const HELLO: &[u8] = b"BRKD\x01\x80\x01\x80";

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    block_on(async {
        let agent = Agent::start();
        for request in pieces(input) {
            let (mut client, mut answer) = (agent.connect(), Vec::new());
            client.write_all(&[HELLO, request, b"\n"].concat()).await.unwrap();
            client.read_to_end(&mut answer).await.unwrap();
            assert!(answer.ends_with(b"}\n"), "every request is answered");
        }
    });
});
