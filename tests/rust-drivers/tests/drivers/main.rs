//! The README's classifiers, with the real errors of their clients. `tests/run frameworks` runs this beside PostgreSQL.

mod aws;
mod postgres;

use std::net::SocketAddr;

use breaker_client::{CallReport, Outcome};
use tokio::net::TcpSocket;

/// Asserts that a test's source contains the README's example that defines this function.
fn assert_is_in_readme(function: &str, source: &str) {
    let mut examples = include_str!("../../../../client/README.md").split("```rust,ignore\n");
    let example = examples.find(|text| text.starts_with(&format!("fn {function}<"))).expect("the README has it");
    let (example, _) = example.split_once("```").expect("the example ends");
    assert!(source.contains(example), "the README differs from the tested code:\n{example}");
}

fn report(outcome: Outcome, kind: &str) -> CallReport {
    CallReport { kind: Some(kind.to_owned()), ..CallReport::of(outcome) }
}

/// Returns an address that refuses connections, and the socket that keeps others from taking it.
fn dead_address() -> (SocketAddr, TcpSocket) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    (socket.local_addr().unwrap(), socket)
}

const REFUSED: &str = "connect\u{1f}ECONNREFUSED";
