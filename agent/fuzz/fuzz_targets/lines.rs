//! The line protocol. Each piece is what a client sends on one connection, and every reply must be well formed.
//!
//! `@` stands for the latest ticket that the agent has issued, which the fuzzer could not guess.

#![no_main]

use std::time::Duration;

use breaker_agent::socket::line_codec;
use breaker_fuzz::{Agent, block_on, pieces};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

const HELLO: &[u8; 8] = b"BRKD\x02\x80\x02\x80";

/// The virtual time after each line.
const PAUSE: Duration = Duration::from_millis(20);

/// Checks the number of fields of a reply, and returns its ticket if it has one.
fn check(reply: &str) -> Option<&str> {
    assert!(!reply.contains('\r'), "{reply:?}");
    let fields: Vec<&str> = reply.split('\t').collect();
    match (fields[0], fields.len()) {
        ("decision", 17) | ("granted", 6) => Some(fields[2]),
        ("rejected", 8)
        | ("fallback", 7)
        | ("weight", 6)
        | ("out" | "test", 3)
        | ("weights", 5)
        | ("limits", 4 | 7)
        | ("forget" | "error" | "heartbeat", 2)
        | ("synced", 1) => None,
        _ => panic!("malformed reply {reply:?}"),
    }
}

async fn converse(agent: &Agent, lines: &[u8], ticket: &mut String) {
    let mut client = agent.connect();
    client.write_all(HELLO).await.unwrap();
    client.read_exact(&mut [0; HELLO.len()]).await.unwrap();
    for line in lines.split_inclusive(|byte| *byte == b'\n') {
        let line = line.split(|byte| *byte == b'@').collect::<Vec<_>>().join(ticket.as_bytes());
        if client.write_all(&line).await.is_err() {
            return;
        }
        let mut replies = Vec::new();
        let _ = timeout(PAUSE, client.read_to_end(&mut replies)).await;
        for issued in str::from_utf8(&replies).unwrap().split_terminator('\n').filter_map(check) {
            issued.clone_into(ticket);
        }
    }
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if String::from_utf8_lossy(input).lines().next().and_then(line_codec::parse).is_some() {
        block_on(async {
            let (agent, mut ticket) = (Agent::start(), String::new());
            for lines in pieces(input) {
                converse(&agent, lines, &mut ticket).await;
            }
            agent.request_everything().await;
        });
    }
});
