//! Tells a busy host from a lost agent.
//!
//! A late answer does not show which side is slow: the application may not have had the CPU to send the request or to
//! read the answer. The page's heartbeat does, because it needs no action by this process.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use super::page::MappedPage;
use crate::wire::page_nanos;

/// What a client knows about whether its agent is running.
#[derive(Debug)]
pub(crate) struct Liveness {
    page: MappedPage,
    /// Whether this client can receive a page at all.
    uses_page: bool,
    /// Set from when the agent is found unresponsive until its next answer.
    is_silent: AtomicBool,
    is_connected: AtomicBool,
    /// The heartbeat when the last connection ended; [`CONNECTED`] during a connection.
    beat_at_disconnect: AtomicU64,
    /// By how many nanoseconds this process's clock is ahead of the agent's.
    ahead: AtomicI64,
}

impl Liveness {
    pub(crate) fn new(page: MappedPage, uses_page: bool) -> Self {
        Self {
            page,
            uses_page,
            is_silent: AtomicBool::new(false),
            is_connected: AtomicBool::new(false),
            beat_at_disconnect: AtomicU64::new(CONNECTED),
            ahead: AtomicI64::new(0),
        }
    }

    pub(crate) fn page(&self) -> &MappedPage {
        &self.page
    }

    pub(crate) fn uses_page(&self) -> bool {
        self.uses_page
    }

    /// Returns whether the page belongs to a running agent. After a disconnect, that takes another heartbeat: the agent
    /// may have exited, or only closed an idle connection.
    pub(crate) fn is_live(&self) -> bool {
        let agent_now = page_nanos().wrapping_add_signed(self.ahead.load(Ordering::Relaxed).wrapping_neg());
        let beat_age = self.page.clock().map(|at| Duration::from_nanos(agent_now.saturating_sub(at)));
        beat_age.is_some_and(|age| age < BEAT_MAX)
            && self.page.beat() != self.beat_at_disconnect.load(Ordering::Relaxed)
    }

    /// Returns whether an answer that has missed its deadline is still worth waiting for.
    pub(crate) fn expects_answers(&self) -> bool {
        self.uses_page && !self.is_silent.load(Ordering::Relaxed)
    }

    /// Records a completed handshake. Call it once the page is attached.
    pub(crate) fn connected(&self) {
        self.is_connected.store(true, Ordering::Relaxed);
        self.beat_at_disconnect.store(CONNECTED, Ordering::Relaxed);
        self.compare_clocks();
        self.answered();
    }

    /// Measures the clock offset. It is valid only while the agent is known to run, as just after an answer.
    pub(crate) fn compare_clocks(&self) {
        self.ahead.store(self.page.ahead(), Ordering::Relaxed);
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.is_connected.load(Ordering::Relaxed)
    }

    pub(crate) fn disconnected(&self) {
        self.is_connected.store(false, Ordering::Relaxed);
        self.beat_at_disconnect.store(self.page.beat(), Ordering::Relaxed);
    }

    pub(crate) fn answered(&self) {
        self.is_silent.store(false, Ordering::Relaxed);
    }

    pub(crate) fn found_silent(&self) {
        self.is_silent.store(true, Ordering::Relaxed);
    }
}

/// The agent counts as gone or stopped after this long without a heartbeat: three times its longest interval.
pub(crate) const BEAT_MAX: Duration = Duration::from_millis(1_500);

/// No heartbeat reaches this value.
const CONNECTED: u64 = u64::MAX;
