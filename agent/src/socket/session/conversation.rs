//! Turns one connection's bytes into mail, and the answers into bytes. It makes no decisions.
//!
//! One batch is in flight at a time. The session sends all complete requests to the driver as one mail, waits for all
//! answers, writes them with one system call, and only then reads again. The next batch accumulates in the socket
//! meanwhile, so a pipelining client pays two system calls and two mails per batch, not per request. No client can slow
//! another: the driver holds at most one mail from each, and a batch ends at [`IN_FLIGHT_MAX`] requests or after an
//! expensive one (a page of status, a batch of reports).
//!
//! A client that does not read one turn's answers within [`WRITE_STALL_MAX`] is cut off.
//!
//! **Invariant:** what a client can make us keep is bounded by one read (a frame and a chunk), one batch, and one
//! outbox.

use std::ops::ControlFlow;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::time::Duration;

use breaker_client::wire::waiting::{self, WaitMessage};
use breaker_client::wire::workers::{self, Limits, PoolReport};
use breaker_client::wire::{
    AgentCodec, Failure, FailureCode, Greeting, HELLO_LEN, Request, RequestFrame, Response, ResponseFrame, WireError,
    instances,
};
use bytes::BytesMut;
use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep_until, timeout};
use tokio_util::codec::{Decoder, Encoder};
use tokio_util::sync::WaitForCancellationFutureOwned;

use super::{Links, names};
use crate::config::Naming;
use crate::mail::{ConnectionId, IN_FLIGHT_MAX, Mail, PendingWeights};
use crate::socket::listener::Stream;

/// A connection that has said hello.
pub(super) struct Conversation<S> {
    stream: S,
    connection: ConnectionId,
    naming: Naming,
    links: Links,
    outbox: mpsc::Receiver<Vec<ResponseFrame>>,
    /// Set once the client chooses among instances.
    weights: Option<PendingWeights>,
    /// Bytes read but not yet decoded.
    incoming: BytesMut,
    /// Bytes to write.
    outgoing: BytesMut,
    intake: Intake,
    /// Requests that the driver has not answered yet.
    in_flight: usize,
    idle_limit: IdleLimit,
    last_frame: Instant,
    /// The idle timer. It never fires late, and often early, which is harmless.
    alarm: Pin<Box<Sleep>>,
    shutdown: Pin<Box<WaitForCancellationFutureOwned>>,
}

/// Whether more is read from the client.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Intake {
    Open,
    /// Not until the driver's mailbox has room again.
    AwaitingRoom,
    /// Never again: the client closed its side or sent a malformed frame, or the agent is stopping.
    Ended,
}

/// How long an idle client may stay connected.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IdleLimit {
    /// For [`IDLE_MAX`].
    Limited,
    /// Forever, because it watches events.
    Endless,
}

/// A frame that begins with a marker instead of an id.
enum Marked {
    Pool(PoolReport),
    Mail(Box<Mail>),
}

/// Why a session woke up.
enum Wakeup {
    Shutdown,
    Answers(Option<Vec<ResponseFrame>>),
    Weights,
    Room,
    Read(io::Result<usize>),
    Alarm,
}

impl<S: Stream> Conversation<S> {
    pub(super) fn new(
        mut stream: S,
        connection: ConnectionId,
        naming: Naming,
        links: Links,
        outbox: mpsc::Receiver<Vec<ResponseFrame>>,
        welcome: Greeting,
    ) -> Self {
        let now = Instant::now();
        let shutdown = Box::pin(links.shutdown.clone().cancelled_owned());
        let hello = welcome.to_hello();
        // A fresh socket accepts this at once. Otherwise, or if it cannot pass descriptors, the hello goes out with the
        // next write.
        let handed_over = links.page.as_ref().map_or(0, |page| stream.hand_over(&hello, page.as_fd()).unwrap_or(0));
        Self {
            stream,
            connection,
            naming,
            links,
            outbox,
            weights: None,
            incoming: BytesMut::new(),
            outgoing: BytesMut::from(&hello[handed_over.min(HELLO_LEN)..]),
            intake: Intake::Open,
            in_flight: 0,
            idle_limit: IdleLimit::Limited,
            last_frame: now,
            alarm: Box::pin(sleep_until(now + IDLE_MAX)),
            shutdown,
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            if self.ask().await.is_break() || self.flush().await.is_break() || self.is_finished() {
                return;
            }
            let wakeup = self.wait().await;
            if self.apply(wakeup).is_break() {
                return;
            }
        }
    }

    /// Whether all requests are answered and no more will be read.
    fn is_finished(&self) -> bool {
        self.intake == Intake::Ended && self.in_flight == 0
    }

    /// Sends the next batch to the driver, once the previous one is answered.
    async fn ask(&mut self) -> ControlFlow<()> {
        while self.in_flight == 0 && self.intake != Intake::AwaitingRoom {
            if has_marker(&self.incoming) {
                match self.next_marked() {
                    Ok(Some(Marked::Pool(report))) => self.report_pool(report).await?,
                    Ok(Some(Marked::Mail(mail))) => self.send_marked(*mail).await,
                    Ok(None) => break,
                    Err(_) => self.end_malformed(),
                }
                continue;
            }
            let frames = self.next_batch();
            if frames.is_empty() {
                break;
            }
            self.last_frame = Instant::now();
            self.in_flight = frames.len();
            match self.links.mailbox.try_send(Mail::Asked { connection: self.connection, frames }) {
                Ok(()) => {}
                Err(TrySendError::Full(mail)) => self.answer_busy(&mail),
                Err(TrySendError::Closed(_)) => return ControlFlow::Break(()),
            }
        }
        ControlFlow::Continue(())
    }

    async fn send_marked(&mut self, mail: Mail) {
        if self.weights.is_none() && matches!(mail, Mail::Waiting { message: WaitMessage::Choice(_), .. }) {
            let weights = self.weights.get_or_insert_default().clone();
            self.links.mailbox.send(Mail::Choosing { connection: self.connection, weights }).await.ok();
        }
        self.links.mailbox.send(mail).await.ok();
    }

    fn next_marked(&mut self) -> Result<Option<Marked>, WireError> {
        let connection = self.connection;
        let mail = if workers::is_note_next(&self.incoming) {
            workers::decode(&mut self.incoming)?.map(|note| Mail::Worker { connection, note })
        } else if waiting::is_next(&self.incoming) {
            workers::decode(&mut self.incoming)?.map(|message| self.waiting_mail(message))
        } else {
            return Ok(workers::decode(&mut self.incoming)?.map(Marked::Pool));
        };
        Ok(mail.map(Box::new).map(Marked::Mail))
    }

    fn waiting_mail(&mut self, mut message: WaitMessage) -> Mail {
        match &mut message {
            WaitMessage::Attempt { frame, .. }
            | WaitMessage::Inner { frame, .. }
            | WaitMessage::Continued { frame, .. } => {
                names::resolve_request(&self.naming, &mut frame.request);
                (self.in_flight, self.last_frame) = (1, Instant::now());
            }
            WaitMessage::Report(report) => self.naming.resolve(&mut report.service),
            WaitMessage::Choice(report) => self.naming.resolve(&mut report.service),
            WaitMessage::SecondAttempt(attempt) => self.naming.resolve(&mut attempt.service),
            WaitMessage::Lookup(lookup) => self.naming.resolve(&mut lookup.service),
            WaitMessage::Serves { service } | WaitMessage::Testing { service, .. } => self.naming.resolve(service),
            WaitMessage::Hold { .. } | WaitMessage::Release { .. } | WaitMessage::Lag { .. } => {}
        }
        Mail::Waiting { connection: self.connection, message }
    }

    async fn report_pool(&mut self, mut report: PoolReport) -> ControlFlow<()> {
        let (service, (answer, answered)) = (report.service.clone(), oneshot::channel());
        self.naming.resolve(&mut report.service);
        self.last_frame = Instant::now();
        // If the driver has stopped, there is no answer either.
        self.links.mailbox.send(Mail::Pool { connection: self.connection, report, answer }).await.ok();
        let Ok(limits) = answered.await else { return ControlFlow::Break(()) };
        if let Some(limits) = limits {
            workers::encode(&Limits { service, ..limits }, &mut self.outgoing)
                .expect("invariant: a valid name fits in a frame");
        }
        ControlFlow::Continue(())
    }

    fn end_malformed(&mut self) {
        self.links.counters.connections_malformed.one();
        self.incoming.clear();
        self.intake = Intake::Ended;
    }

    /// Decodes complete requests from the read buffer, up to one batch.
    fn next_batch(&mut self) -> Vec<RequestFrame> {
        let mut frames = Vec::new();
        while frames.len() < IN_FLIGHT_MAX && !has_marker(&self.incoming) {
            match AgentCodec::default().decode(&mut self.incoming) {
                Ok(Some(mut frame)) => {
                    names::resolve_request(&self.naming, &mut frame.request);
                    let is_expensive = is_expensive(&frame.request);
                    frames.push(frame);
                    if is_expensive {
                        break;
                    }
                }
                Ok(None) => break,
                // Answer the earlier requests first. The bad bytes stay in the buffer and fail again next time.
                Err(_) if !frames.is_empty() => break,
                Err(_) => {
                    self.end_malformed();
                    break;
                }
            }
        }
        frames
    }

    /// Answers `busy` to a batch that found the mailbox full, and stops reading until it has room.
    fn answer_busy(&mut self, refused: &Mail) {
        let Mail::Asked { frames, .. } = refused else { return };
        self.links.counters.server_answers_busy.add(frames.len() as u64);
        for frame in frames {
            self.take_answer(&ResponseFrame { id: frame.id, response: failed(FailureCode::Busy, BUSY) });
        }
        if self.intake == Intake::Open {
            self.intake = Intake::AwaitingRoom;
        }
    }

    /// Writes all pending output, or cuts the client off if the write stalls.
    async fn flush(&mut self) -> ControlFlow<()> {
        if self.outgoing.is_empty() {
            return ControlFlow::Continue(());
        }
        match timeout(WRITE_STALL_MAX, self.stream.write_all(&self.outgoing)).await {
            Ok(Ok(())) => {
                empty(&mut self.outgoing);
                ControlFlow::Continue(())
            }
            // The client has gone, but the requests it already sent must still be read.
            Ok(Err(_)) => {
                empty(&mut self.outgoing);
                ControlFlow::Continue(())
            }
            Err(_) => {
                self.links.counters.connections_cut_off_slow.one();
                ControlFlow::Break(())
            }
        }
    }

    /// Waits for the next wakeup. If several are ready, shutdown comes first, answers come before new requests, and the
    /// idle timer comes last.
    async fn wait(&mut self) -> Wakeup {
        let reads = self.in_flight == 0 && self.intake == Intake::Open;
        if reads {
            if self.incoming.is_empty() {
                empty(&mut self.incoming);
            }
            self.incoming.reserve(READ_CHUNK);
        }
        tokio::select! {
            biased;
            () = self.shutdown.as_mut(), if self.intake != Intake::Ended => Wakeup::Shutdown,
            Some(()) = changed(self.weights.as_ref()) => Wakeup::Weights,
            batch = self.outbox.recv() => Wakeup::Answers(batch),
            _ = self.links.mailbox.reserve(), if self.intake == Intake::AwaitingRoom => Wakeup::Room,
            read = self.stream.read_buf(&mut self.incoming), if reads => Wakeup::Read(read),
            () = self.alarm.as_mut() => Wakeup::Alarm,
        }
    }

    fn apply(&mut self, wakeup: Wakeup) -> ControlFlow<()> {
        match wakeup {
            Wakeup::Answers(Some(batch)) => self.take_answers(batch),
            // The driver dropped this client or has stopped, or the read failed.
            Wakeup::Answers(None) | Wakeup::Read(Err(_)) => return ControlFlow::Break(()),
            // A client may close its half and still wait for answers.
            Wakeup::Shutdown | Wakeup::Read(Ok(0)) => self.intake = Intake::Ended,
            Wakeup::Read(Ok(_)) => {}
            Wakeup::Weights => self.take_weights(),
            Wakeup::Room => self.intake = Intake::Open,
            Wakeup::Alarm => return self.judge_idleness(),
        }
        ControlFlow::Continue(())
    }

    /// Encodes a batch and those that wait behind it, up to what one write should carry.
    fn take_answers(&mut self, first: Vec<ResponseFrame>) {
        let mut next = Some(first);
        while let Some(batch) = next {
            for mut frame in batch {
                names::strip_namespace_of_response(&self.naming, &mut frame.response);
                self.take_answer(&frame);
            }
            next = if self.outgoing.len() < WRITE_CHUNK { self.outbox.try_recv().ok() } else { None };
        }
    }

    fn take_weights(&mut self) {
        for mut weights in self.weights.iter().flat_map(PendingWeights::take) {
            weights.service = self.naming.shorten(&weights.service).to_owned();
            instances::encode(weights, &mut self.outgoing).expect("invariant: valid names fit in a frame");
        }
    }

    fn take_answer(&mut self, frame: &ResponseFrame) {
        match frame.response {
            // An event does not complete a request.
            Response::Event(_) => {}
            Response::Watching => {
                self.idle_limit = IdleLimit::Endless;
                self.in_flight = self.in_flight.saturating_sub(1);
            }
            _ => self.in_flight = self.in_flight.saturating_sub(1),
        }
        self.encode(frame);
    }

    fn encode(&mut self, frame: &ResponseFrame) {
        let mut codec = AgentCodec::default();
        let Err(error) = codec.encode(frame, &mut self.outgoing) else { return };
        self.links.counters.server_answers_too_large.one();
        let text = format!("the response is too large; request fewer items: {error}");
        let excuse = ResponseFrame { id: frame.id, response: failed(FailureCode::InvalidArgument, &text) };
        let sent: Result<(), WireError> = codec.encode(&excuse, &mut self.outgoing);
        sent.expect("invariant: a failure of one short sentence fits in a frame");
    }

    fn judge_idleness(&mut self) -> ControlFlow<()> {
        let now = Instant::now();
        let until = match self.idle_limit {
            IdleLimit::Limited => self.last_frame + IDLE_MAX,
            IdleLimit::Endless => now + IDLE_MAX,
        };
        if until <= now {
            self.links.counters.connections_closed_idle.one();
            return ControlFlow::Break(());
        }
        self.alarm.as_mut().reset(until);
        ControlFlow::Continue(())
    }
}

async fn changed(weights: Option<&PendingWeights>) -> Option<()> {
    weights?.changed.notified().await;
    Some(())
}

fn has_marker(incoming: &[u8]) -> bool {
    workers::is_next(incoming) || waiting::is_next(incoming)
}

/// Whether a request has a large answer or takes much work. Such a request ends its batch.
fn is_expensive(request: &Request) -> bool {
    match request {
        Request::Status { .. }
        | Request::Details { .. }
        | Request::Members
        | Request::Events { .. }
        | Request::Hosts { .. }
        | Request::ReportBatch { .. }
        | Request::TellUsed { .. }
        | Request::TellWaiting { .. }
        | Request::Past { .. }
        | Request::TellFallbacks { .. }
        | Request::Mesh { .. }
        | Request::Latency { .. }
        | Request::Usual { .. }
        | Request::Incidents { .. }
        | Request::Drill { .. }
        | Request::EndDrill
        | Request::Drills => true,
        Request::Acquire { .. }
        | Request::Report { .. }
        | Request::Cancel { .. }
        | Request::Query { .. }
        | Request::Watch
        | Request::Locate { .. }
        | Request::Fallback { .. }
        | Request::Introduce { .. }
        | Request::Operate { .. }
        | Request::Order { .. }
        | Request::Reload
        | Request::Log { .. }
        | Request::Keys
        | Request::ChangeKeys { .. } => false,
    }
}

fn failed(code: FailureCode, text: &str) -> Response {
    Response::Failed(Failure { code, text: text.to_owned() })
}

/// Empties a buffer, and gives back the memory a rare large frame made it take.
fn empty(buffer: &mut BytesMut) {
    buffer.clear();
    if buffer.capacity() > KEPT_MAX {
        *buffer = BytesMut::new();
    }
}

/// The idle timeout. Reconnecting after ten quiet minutes takes 50 us, and an application that leaks connections must
/// not use up those of others. A client that holds a permit for longer must send something in between. Watchers are
/// exempt.
pub const IDLE_MAX: Duration = Duration::from_secs(600);

/// Longest time the answers of one turn may take to write: a client whose deadline is 5 ms and that has not made room
/// for 64 KiB in a thousand times that is not reading.
pub const WRITE_STALL_MAX: Duration = Duration::from_secs(5);

/// Bytes asked of the socket at once: 64 acquires are about 2.5 KiB, and a thousand quiet connections cost 8 MiB.
const READ_CHUNK: usize = 8 * 1024;

/// Bytes after which answers are written before more are encoded.
const WRITE_CHUNK: usize = 64 * 1024;

/// Largest empty buffer that is kept for the next turn.
const KEPT_MAX: usize = 2 * READ_CHUNK;

const BUSY: &str = "the agent is overloaded; retry later";
