//! One connection to the agent. Requests are pipelined, and responses are matched by id.
//!
//! One task works in a fixed order. It reads responses first, since they unblock calls. It then takes requests until
//! the queue is empty or a limit is reached. It writes last, so that requests that arrived together leave together. At
//! a limit it stops taking requests, so the queue fills and callers fail fast.
//!
//! Outcomes of page-admitted calls are batched separately (see `report_batcher`) and sent in between.
//!
//! An exiting program can stop this task at any await point. [`FlushOnDrop`] still writes the pending reports.
//!
//! A connection with pending requests is closed after the silence timeout. The agent is stopped or stuck, and
//! reconnecting shows which.

use std::collections::BTreeMap;
use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures_util::StreamExt;
use tokio::io::{AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::codec::{Encoder, FramedRead};

use super::backlog::Backlog;
use super::incoming::{Incoming, IncomingDecoder};
use super::lag::LagMeter;
use super::queue::{AgentReply, ConnectionNumber, QueueReceiver, QueuedRequest, ReplyTo, WaitNote};
use super::served::ServedNames;
use super::transport::AgentStream;
use crate::counters::LiveCounters;
use crate::error::{AskError, reasons};
use crate::fast_path::liveness::Liveness;
use crate::fast_path::report_batcher::ReportBatcher;
use crate::instances::{Balancers, CHOICE_INTERVAL, Link};
use crate::pool::{Due, Pool, REPORT_INTERVAL};
use crate::wire::waiting::{self, WaitMessage};
use crate::wire::workers;
use crate::wire::{BatchEntry, ClientCodec, FRAME_MAX, Request, RequestFrame, Response, Verdict, WireError};

/// A connection after the handshake.
pub(crate) struct Session {
    answers: FramedRead<ReadHalf<AgentStream>, IncomingDecoder>,
    writer: WriteHalf<AgentStream>,
    out: BytesMut,
    pending: BTreeMap<u32, ReplyTo>,
    next_id: u32,
    number: ConnectionNumber,
    /// When the first request since the last answer was written, or when that answer came if more are pending.
    quiet_since: Instant,
    /// Whether no pending request has been written yet.
    is_unwritten: bool,
    silence_timeout: Duration,
    has_served: bool,
    gather: ReportBatcher,
    liveness: Arc<Liveness>,
    backlog: Arc<Backlog>,
    tally: Arc<LiveCounters>,
    pool: Arc<Pool>,
    /// Whether the pool has services to report on. An idle process never wakes up.
    is_pool_in_use: bool,
    balancers: Arc<Balancers>,
    /// Whether chosen calls may end or become overdue soon.
    is_choosing: bool,
    served: Arc<ServedNames>,
    served_sent: usize,
}

/// The parts of a client that outlast a connection.
#[derive(Clone)]
pub(crate) struct SharedState {
    pub(crate) liveness: Arc<Liveness>,
    pub(crate) backlog: Arc<Backlog>,
    pub(crate) tally: Arc<LiveCounters>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) balancers: Arc<Balancers>,
    pub(crate) served: Arc<ServedNames>,
}

impl Session {
    pub(crate) fn new(
        line: AgentStream,
        number: ConnectionNumber,
        silence_timeout: Duration,
        SharedState { liveness, backlog, tally, pool, balancers, served }: SharedState,
    ) -> Self {
        let (reader, writer) = tokio::io::split(line);
        Self {
            answers: FramedRead::new(reader, IncomingDecoder::default()),
            writer,
            out: BytesMut::new(),
            pending: BTreeMap::new(),
            next_id: 0,
            number,
            quiet_since: Instant::now(),
            is_unwritten: false,
            silence_timeout,
            has_served: false,
            gather: ReportBatcher::default(),
            liveness,
            backlog,
            tally,
            pool,
            is_pool_in_use: false,
            balancers,
            is_choosing: false,
            served,
            served_sent: 0,
        }
    }

    /// Sends this process's service name. The agent ignores an invalid one.
    pub(crate) fn introduce(&mut self, service: &str) {
        self.send(QueuedRequest::one_way(Request::Introduce { service: service.to_owned() }, None, 0));
    }

    /// Whether the agent has answered anything on it.
    pub(crate) fn has_served(&self) -> bool {
        self.has_served
    }

    /// Serves the queue until the connection fails, or the queue is closed and everything is sent.
    pub(crate) async fn run(
        &mut self,
        link: Link,
        first: QueuedRequest,
        queue: &mut QueueReceiver,
    ) -> Result<(), AskError> {
        self.pool.ledger().connected();
        self.report_pool(Due::All);
        self.balancers.set_link(link);
        self.take(first);
        let cut_off = FlushOnDrop { session: self, queue };
        let ended = cut_off.session.serve(cut_off.queue).await;
        std::mem::forget(cut_off);
        ended
    }

    async fn serve(&mut self, queue: &mut QueueReceiver) -> Result<(), AskError> {
        let mut silence = std::pin::pin!(sleep(self.silence_timeout));
        let mut look = std::pin::pin!(sleep(Duration::ZERO));
        let pool = Arc::clone(&self.pool);
        let mut urgent_report = std::pin::pin!(pool.urgent_report());
        let mut regular_report = std::pin::pin!(sleep(REPORT_INTERVAL));
        let balancers = Arc::clone(&self.balancers);
        let mut urgent_choices = std::pin::pin!(balancers.urgent_report());
        let mut regular_choices = std::pin::pin!(sleep(CHOICE_INTERVAL));
        let (mut excused, mut lag) = (None, LagMeter::default());
        loop {
            let has_room = self.pending.len() < PENDING_MAX && self.out.len() < OUT_MAX;
            let may_look = has_room && self.gather.pause().is_some();
            if !may_look {
                lag.suspend();
            }
            tokio::select! {
                biased;
                answer = self.answers.next() => self.receive(answer)?,
                // Before the queue, so that the agent knows the pool when it decides the first call.
                () = &mut urgent_report, if has_room => {
                    urgent_report.set(pool.urgent_report());
                    if !self.is_pool_in_use {
                        regular_report.set(sleep(REPORT_INTERVAL));
                    }
                    self.report_pool(Due::Urgent);
                }
                queued = queue.recv(), if has_room => match queued {
                    Some(queued) => self.take(queued),
                    None => return timeout(self.silence_timeout, self.finish()).await.unwrap_or(Ok(())),
                },
                // After the queue is drained, so that its outcomes share a batch.
                () = ready(()), if has_room && self.gather.is_due() => {
                    let requests = self.gather.requests(Instant::now());
                    self.send_reports(requests);
                }
                written = self.writer.write_buf(&mut self.out), if !self.out.is_empty() => {
                    note_written(written)?;
                    // Time in which this task waited for the CPU is not the agent's silence.
                    if std::mem::take(&mut self.is_unwritten) {
                        self.quiet_since = Instant::now();
                    }
                }
                () = &mut silence, if !self.pending.is_empty() => {
                    let (now, mut due) = (Instant::now(), self.quiet_since + self.silence_timeout);
                    // After a pause of this process, timers can fire before the runtime has polled the socket.
                    if now >= due + PAUSE_GRACE && excused.replace(due) != Some(due) {
                        due = now + PAUSE_GRACE;
                    } else if now >= due {
                        self.liveness.found_silent();
                        return Err(AskError::NoAgent("it has stopped responding".into()));
                    }
                    silence.as_mut().reset(due);
                }
                () = &mut regular_report, if has_room && self.is_pool_in_use => {
                    regular_report.set(sleep(REPORT_INTERVAL));
                    self.report_pool(Due::All);
                }
                () = &mut urgent_choices, if has_room => {
                    urgent_choices.set(balancers.urgent_report());
                    self.report_urgent_choices();
                }
                () = &mut regular_choices, if has_room && self.is_choosing => {
                    regular_choices.set(sleep(CHOICE_INTERVAL));
                    self.report_choices();
                }
                () = &mut look, if may_look => {
                    let now = Instant::now();
                    if let Some(delay) = lag.measure(now) {
                        let message = WaitMessage::Lag { delay_us: crate::wire::micros(delay) };
                        waiting::encode(&message, &mut self.out).expect("invariant: a duration fits in a frame");
                    }
                    let requests = self.gather.look(now, self.liveness.page().beat());
                    self.send_reports(requests);
                    self.ask_why();
                    look.as_mut().reset(lag.plan(now, self.gather.pause().unwrap_or_default()));
                }
            }
        }
    }

    /// Fails all pending requests.
    pub(crate) fn end(mut self, why: &AskError) {
        self.liveness.disconnected();
        self.pool.ledger().is_connected = false;
        self.balancers.set_link(Link::Down);
        self.tally.reports_lost.add(self.gather.end());
        for reply in self.pending.into_values() {
            match reply {
                ReplyTo::Caller(caller) => drop(caller.send(Err(why.clone()))),
                ReplyTo::Nobody { calls } | ReplyTo::Gathered { calls } => self.tally.reports_failed.add(calls),
                ReplyTo::Locating(entry) => entry.leave_page(),
                ReplyTo::ReasonCache(_) => {}
            }
        }
    }

    /// Requests the reasons of services that have started rejecting calls.
    fn ask_why(&mut self) {
        for (service, word) in self.gather.rejecting() {
            self.send(QueuedRequest {
                request: Request::Query { service },
                bound: None,
                reply: ReplyTo::ReasonCache(word),
                wait: None,
            });
        }
    }

    fn report_pool(&mut self, due: Due) {
        let (reports, is_in_use) = self.pool.ledger().take_reports(due);
        self.is_pool_in_use = is_in_use;
        for report in reports {
            workers::encode(&report, &mut self.out).expect("invariant: a valid name fits in a frame");
        }
    }

    fn report_urgent_choices(&mut self) {
        if self.balancers.is_urgent() {
            self.report_choices();
        }
    }

    fn report_choices(&mut self) {
        self.is_choosing = self.balancers.report(Instant::now(), |message| {
            waiting::encode(&message, &mut self.out).expect("invariant: a report fits in a frame");
        });
    }

    /// Sends batched reports.
    fn send_reports(&mut self, requests: Vec<Request>) {
        for (entry, news) in self.gather.take_news() {
            self.pool.ledger().observe(Instant::now(), &entry, news);
        }
        for request in requests {
            let calls = match &request {
                Request::ReportBatch { entries } => entries.iter().map(|entry| u64::from(entry.repeat)).sum(),
                _ => 0,
            };
            self.send(QueuedRequest { request, bound: None, reply: ReplyTo::Gathered { calls }, wait: None });
        }
    }

    fn take(&mut self, queued: QueuedRequest) {
        if queued.is_abandoned() {
            return;
        }
        if queued.bound.is_some_and(|bound| bound != self.number) {
            return queued.fail(connection_ended(), &self.tally);
        }
        match queued {
            QueuedRequest { request: Request::ReportBatch { entries }, reply: ReplyTo::Gathered { .. }, .. } => {
                self.batch(entries);
            }
            queued => {
                if queued.is_flushing() || matches!(queued.wait, Some(WaitNote::Acquire { progress: Some(_), .. })) {
                    self.send_all_reports();
                }
                // A service that has returned to its slot is already counting calls.
                if let ReplyTo::Locating(entry) = &queued.reply
                    && entry.has_slot()
                {
                    self.gather.watch(Instant::now(), entry);
                }
                self.send(queued);
            }
        }
    }

    /// Adds outcomes to the next batch.
    fn batch(&mut self, entries: Vec<BatchEntry>) {
        for entry in entries {
            let calls = u64::from(entry.repeat);
            if !self.gather.take(entry) {
                self.tally.reports_lost.add(calls);
            }
        }
    }

    fn batch_backlog(&mut self) {
        if self.backlog.has_entries() {
            let (entries, expired) = self.backlog.take(Instant::now());
            self.tally.reports_lost.add(expired);
            self.batch(entries);
        }
    }

    fn send_all_reports(&mut self) {
        self.report_pool(Due::Rejections);
        self.report_choices();
        self.batch_backlog();
        let requests = self.gather.requests(Instant::now());
        self.send_reports(requests);
    }

    /// The names matter only together with calls, so they wait for the next request.
    fn send_served(&mut self) {
        for service in self.served.after(self.served_sent) {
            self.served_sent += 1;
            waiting::encode(&WaitMessage::Serves { service }, &mut self.out)
                .expect("invariant: a valid name fits in a frame");
        }
    }

    fn send(&mut self, queued: QueuedRequest) {
        self.send_served();
        // An instance's failure must precede that of its service.
        self.report_urgent_choices();
        while self.pending.contains_key(&self.next_id) {
            self.next_id = self.next_id.wrapping_add(1);
        }
        let frame = RequestFrame { id: self.next_id, request: queued.request };
        let encoded = match queued.wait {
            Some(WaitNote::SecondAttempt(attempt)) => {
                waiting::encode(&WaitMessage::SecondAttempt(*attempt), &mut self.out)
                    .expect("invariant: a valid name fits in a frame");
                return;
            }
            Some(WaitNote::Slot(message)) => {
                waiting::encode(&message, &mut self.out).expect("invariant: a permit's id fits in a frame");
                return;
            }
            Some(WaitNote::Acquire { wait_us, held, progress: Some(progress) }) => {
                let held = held.filter(|held| held.connection == self.number).map(|held| held.id);
                let (levels, ago_us) = (progress.levels, crate::wire::micros(progress.at.elapsed()));
                waiting::encode(&WaitMessage::Continued { levels, ago_us, held, wait_us, frame }, &mut self.out)
            }
            Some(WaitNote::Acquire { wait_us, held: Some(held), .. }) if held.connection == self.number => {
                waiting::encode(&WaitMessage::Inner { held: held.id, wait_us, frame }, &mut self.out)
            }
            Some(WaitNote::Acquire { wait_us: wait_us @ 1.., .. }) => {
                waiting::encode(&WaitMessage::Attempt { wait_us, frame }, &mut self.out)
            }
            Some(WaitNote::Report(report)) => waiting::encode(&WaitMessage::Report(*report), &mut self.out)
                .and_then(|()| ClientCodec::default().encode(&frame, &mut self.out)),
            _ => ClientCodec::default().encode(&frame, &mut self.out),
        };
        match encoded {
            Ok(()) => self.expect(self.next_id, queued.reply),
            Err(error) => {
                if let ReplyTo::Gathered { .. } = queued.reply {
                    self.gather.answered();
                }
                queued.reply.fail(AskError::TooLarge(error.to_string().into()), &self.tally);
            }
        }
    }

    fn expect(&mut self, id: u32, reply: ReplyTo) {
        if self.pending.is_empty() {
            (self.quiet_since, self.is_unwritten) = (Instant::now(), true);
        }
        self.pending.insert(id, reply);
        self.next_id = id.wrapping_add(1);
    }

    fn receive(&mut self, answer: Option<Result<Incoming, WireError>>) -> Result<(), AskError> {
        let frame = match answer {
            Some(Ok(Incoming::Response(frame))) => frame,
            Some(Ok(Incoming::Weights(weights))) => {
                self.balancers.receive(weights);
                return Ok(());
            }
            Some(Ok(Incoming::Limits(limits))) => {
                self.pool.ledger().set_limits(limits);
                return Ok(());
            }
            Some(Err(WireError::Io(error))) => return Err(AskError::no_agent(&error)),
            Some(Err(error)) => return Err(AskError::protocol(error.to_string())),
            None => return Err(connection_ended()),
        };
        let Some(reply) = self.pending.remove(&frame.id) else {
            return Err(AskError::protocol(format!("response to unknown request {}", frame.id)));
        };
        self.quiet_since = Instant::now();
        self.is_unwritten = !self.out.is_empty();
        self.has_served = true;
        self.liveness.answered();
        self.tally.answers.one();
        self.batch_backlog();
        let is_taken = matches!(frame.response, Response::Reported(_) | Response::Done);
        match reply {
            ReplyTo::Nobody { calls } => self.tally.reports_failed.add(if is_taken { 0 } else { calls }),
            ReplyTo::Gathered { calls } => {
                self.gather.answered();
                self.tally.reports_failed.add(if is_taken { 0 } else { calls });
                // The report may have tripped a breaker, and the next rejection will need the reason.
                self.ask_why();
            }
            ReplyTo::ReasonCache(word) => {
                if let Response::Verdict(Verdict::Refused(why)) = frame.response {
                    reasons::learn(word, &why);
                }
            }
            ReplyTo::Locating(entry) => match frame.response {
                Response::Located(at) if entry.assign_slot(&at) => {
                    entry.mark_located_on(self.number.0);
                    self.liveness.compare_clocks();
                    self.gather.watch(Instant::now(), &entry);
                }
                _ => entry.forget_slot(),
            },
            ReplyTo::Caller(caller) => {
                let answer = AgentReply { connection: self.number, response: frame.response };
                if let Err(Ok(late)) = caller.send(Ok(answer)) {
                    self.give_back(&late);
                }
            }
        }
        Ok(())
    }

    fn give_back(&mut self, late: &AgentReply) {
        if let Some(request @ Request::Cancel { .. }) = late.giving_back() {
            self.tally.given_back.one();
            self.take(QueuedRequest::one_way(request, Some(self.number), 1));
        }
    }

    /// Sends what is left and reads all responses, so that the agent does not write to a closed connection.
    async fn finish(&mut self) -> Result<(), AskError> {
        self.send_all_reports();
        let sent = self.writer.write_all_buf(&mut self.out).await;
        sent.map_err(|error| AskError::no_agent(&error))?;
        self.writer.shutdown().await.map_err(|error| AskError::no_agent(&error))?;
        while !self.pending.is_empty() {
            let answer = self.answers.next().await;
            self.receive(answer)?;
        }
        Ok(())
    }
}

/// Writes the remaining reports, without blocking, if a running session is dropped.
struct FlushOnDrop<'s> {
    session: &'s mut Session,
    queue: &'s mut QueueReceiver,
}

impl Drop for FlushOnDrop<'_> {
    fn drop(&mut self) {
        let Self { session, queue } = self;
        session.liveness.disconnected();
        while let Some(queued) = queue.try_recv() {
            session.take(queued);
        }
        session.send_all_reports();
        session.balancers.set_link(Link::Down);
        let mut context = Context::from_waker(Waker::noop());
        while !session.out.is_empty() {
            match Pin::new(&mut session.writer).poll_write(&mut context, &session.out) {
                Poll::Ready(Ok(written)) if written > 0 => session.out.advance(written),
                Poll::Ready(_) | Poll::Pending => return,
            }
        }
    }
}

fn note_written(written: std::io::Result<usize>) -> Result<(), AskError> {
    match written {
        Ok(0) => Err(connection_ended()),
        Ok(_) => Ok(()),
        Err(error) => Err(AskError::no_agent(&error)),
    }
}

pub(crate) fn connection_ended() -> AskError {
    AskError::NoAgent("the connection was closed".into())
}

/// The most pending requests per connection: the default queue length, and a reasonable amount for an agent to hold for
/// one client.
const PENDING_MAX: usize = 1_024;

/// The write backlog at which no more requests are taken: one frame of maximum size.
const OUT_MAX: usize = FRAME_MAX;

/// A timer that is this late shows a pause, and the answer gets as long again. That is many ticks of the timer.
const PAUSE_GRACE: Duration = Duration::from_millis(20);
