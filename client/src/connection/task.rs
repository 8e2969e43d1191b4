//! The client's background task: it owns the queue, connects on demand and passes requests to the session.
//!
//! It connects when a request arrives and the backoff has elapsed (see `reconnect`). Meanwhile requests wait in the
//! queue, each under its own deadline. If connecting fails, they all fail at once. The task ends when the last client
//! and permit are dropped.
//!
//! A flush ignores the backoff, because it may be the last chance to deliver reports to an agent that has returned.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::backlog::Backlog;
use super::queue::{ConnectionNumber, QueueReceiver, QueuedRequest};
use super::reconnect::Reconnect;
use super::served::ServedNames;
use super::session::{Session, SharedState, connection_ended};
use super::transport::{Connector, Welcomed};
use crate::agent_loss::LossAlarm;
use crate::counters::LiveCounters;
use crate::error::AskError;
use crate::fast_path::liveness::Liveness;
use crate::instances::{Balancers, Link};
use crate::options::Options;
use crate::pool::{Pool, Size};

pub(crate) struct ConnectionTask {
    connector: Connector,
    queue: QueueReceiver,
    retry: Reconnect,
    silence_timeout: Duration,
    connections: u64,
    last_failure: AskError,
    shared: SharedState,
    alarm: Arc<LossAlarm>,
}

impl ConnectionTask {
    pub(crate) fn new(
        connector: Connector,
        queue: QueueReceiver,
        options: &Options,
        liveness: &Arc<Liveness>,
        backlog: &Arc<Backlog>,
        tally: &Arc<LiveCounters>,
        alarm: &Arc<LossAlarm>,
    ) -> Self {
        let pool = Arc::new(Pool::new(connector.workers().unwrap_or(Size::EVENT_LOOP)));
        pool.ledger().is_off = connector.is_fake();
        Self {
            connector,
            queue,
            retry: Reconnect::new(options.seed),
            silence_timeout: options.silence_timeout(),
            connections: 0,
            last_failure: connection_ended(),
            shared: SharedState {
                liveness: Arc::clone(liveness),
                backlog: Arc::clone(backlog),
                tally: Arc::clone(tally),
                pool,
                balancers: Arc::default(),
                served: Arc::default(),
            },
            alarm: Arc::clone(alarm),
        }
    }

    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.shared.pool
    }

    pub(crate) fn balancers(&self) -> &Arc<Balancers> {
        &self.shared.balancers
    }

    pub(crate) fn served(&self) -> &Arc<ServedNames> {
        &self.shared.served
    }

    pub(crate) async fn run(mut self) {
        while let Some(queued) = self.queue.recv().await {
            if queued.is_abandoned() {
                continue;
            }
            let is_due = if queued.is_of_waiter() { Reconnect::is_due_for_waiter } else { Reconnect::is_due };
            if queued.bound.is_some() {
                queued.fail(connection_ended(), &self.shared.tally);
            } else if !is_due(&self.retry, Instant::now()) && !queued.is_flushing() {
                queued.fail(self.last_failure.clone(), &self.shared.tally);
            } else {
                self.connect_for(queued).await;
            }
        }
    }

    async fn connect_for(&mut self, queued: QueuedRequest) {
        match self.open().await {
            Ok(welcomed) => self.serve(welcomed, queued).await,
            Err(error) => {
                self.shared.tally.connects_failed.one();
                if let AskError::Protocol(_) = error {
                    self.shared.tally.protocol_errors.one();
                }
                self.note_failure(error.clone());
                // Log here too, because a one-way report has no caller that would.
                self.alarm.ring(Instant::now(), &error);
                queued.fail(error, &self.shared.tally);
                self.fail_waiting();
            }
        }
    }

    async fn open(&self) -> Result<Welcomed, AskError> {
        let opened = timeout(self.silence_timeout, self.connector.open()).await;
        opened.unwrap_or_else(|_| {
            self.shared.liveness.found_silent();
            Err(AskError::NoAgent("the handshake timed out".into()))
        })
    }

    async fn serve(&mut self, Welcomed { line, page }: Welcomed, first: QueuedRequest) {
        self.shared.tally.connections.one();
        self.alarm.end();
        self.connections += 1;
        let number = ConnectionNumber(self.connections);
        // An unreadable page is treated as absent: calls ask the agent.
        if self.shared.liveness.page().attach(page.as_ref().filter(|_| self.shared.liveness.uses_page())).is_err() {
            self.shared.tally.pages_unread.one();
        }
        self.shared.liveness.connected();
        let mut session = Session::new(line, number, self.silence_timeout, self.shared.clone());
        if let Some(service) = self.connector.service() {
            session.introduce(service);
        }
        let link = if self.connector.is_fake() { Link::WithoutWeights } else { Link::WithWeights };
        let Err(error) = session.run(link, first, &mut self.queue).await else { return };
        match &error {
            AskError::Protocol(_) => {
                self.shared.tally.protocol_errors.one();
                self.note_failure(error.clone());
            }
            _ if session.has_served() => self.retry.served(),
            _ => self.note_failure(error.clone()),
        }
        session.end(&error);
    }

    fn note_failure(&mut self, error: AskError) {
        self.retry.failed(Instant::now());
        self.last_failure = error;
    }

    /// Fails the requests that were queued while connecting. The main loop handles later ones.
    fn fail_waiting(&mut self) {
        for _ in 0..self.queue.len() {
            let Some(queued) = self.queue.try_recv() else { return };
            queued.fail(self.last_failure.clone(), &self.shared.tally);
        }
    }
}
