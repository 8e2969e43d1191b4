//! A connection that speaks the line protocol. It turns lines into mail and replies into lines, and decides nothing.
//!
//! One exchange with the driver is in flight at a time, and its replies are written before the next one begins. So what
//! a client can make the agent keep is bounded by one read, one decision for each of its services, and two batches of
//! fallbacks.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::Greeting;
use bytes::{Buf, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::{Links, WRITE_STALL_MAX, names};
use crate::config::Naming;
use crate::mail::{ConnectionId, LineExchange, LineRequest, Mail};
use crate::socket::line_codec;
use crate::socket::listener::Stream;

/// The version that a client offers in its hello.
pub(super) const LINES_VERSION: u16 = 0x8002;

/// Serves the connection until it ends. Returns `None` if it was cut short.
pub(super) async fn serve<S: Stream>(
    mut stream: S,
    connection: ConnectionId,
    naming: &Naming,
    links: Links,
) -> Option<()> {
    send(&mut stream, &Greeting::Welcome { version: LINES_VERSION }.to_hello(), &links).await?;
    let (mut incoming, changed) = (BytesMut::new(), Arc::new(Notify::new()));
    let mut next_heartbeat = Instant::now();
    loop {
        let Some(mut requests) = next_batch(&mut incoming) else {
            links.counters.connections_malformed.one();
            return None;
        };
        if requests.is_empty() {
            incoming.reserve(LINE_MAX);
            tokio::select! {
                biased;
                () = links.shutdown.cancelled() => return Some(()),
                () = changed.notified() => {}
                read = stream.read_buf(&mut incoming) => {
                    read.ok().filter(|bytes| *bytes > 0)?;
                    continue;
                }
                () = sleep_until(next_heartbeat) => {}
            }
        }
        let is_heartbeat_due = Instant::now() >= next_heartbeat;
        if is_heartbeat_due {
            next_heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
        }
        requests.iter_mut().for_each(|request| names::resolve_line(naming, request));
        let (replies, replied) = oneshot::channel();
        let exchange = LineExchange { requests, is_heartbeat_due, changed: Arc::clone(&changed), replies };
        links.mailbox.send(Mail::Lines { connection, exchange }).await.ok()?;
        let mut outgoing = String::new();
        for mut reply in replied.await.ok()? {
            names::strip_namespace_of_line(naming, &mut reply);
            line_codec::write(&reply, &mut outgoing);
        }
        send(&mut stream, outgoing.as_bytes(), &links).await?;
    }
}

/// Takes complete lines, up to one batch. Returns `None` if the first one is malformed or too long.
fn next_batch(incoming: &mut BytesMut) -> Option<Vec<LineRequest>> {
    let (mut requests, mut work) = (Vec::new(), 0);
    while work < BATCH_WORK {
        let end = incoming.iter().take(LINE_MAX).position(|byte| *byte == b'\n');
        if end.is_none() && incoming.len() < LINE_MAX {
            break;
        }
        let line = end.and_then(|end| Some((end, line_codec::parse(&String::from_utf8_lossy(&incoming[..end]))?)));
        // The earlier requests are answered first. The bad line stays in the buffer, and fails again.
        let Some((end, request)) = line else { return Some(requests).filter(|earlier| !earlier.is_empty()) };
        incoming.advance(end + 1);
        work += if let LineRequest::Succeeded { durations_us, .. } = &request { 1 + durations_us.len() } else { 1 };
        requests.push(request);
    }
    Some(requests)
}

/// A failed write is no reason to stop: the client has gone, but its last outcomes must still be read.
async fn send<S: Stream>(stream: &mut S, bytes: &[u8], links: &Links) -> Option<()> {
    let written = timeout(WRITE_STALL_MAX, stream.write_all(bytes)).await;
    written.map(drop).inspect_err(|_| links.counters.connections_cut_off_slow.one()).ok()
}

/// Clients discard their decisions after three intervals of silence.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// The longest line, with its line feed.
const LINE_MAX: usize = 8 * 1024;

/// The requests and durations of one exchange, while other clients wait: well under a millisecond.
const BATCH_WORK: usize = 256;
