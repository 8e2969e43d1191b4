//! Counts fallback attempts and reports them to the agent, which shows which fallbacks help.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::{FallbackCount, FallbackKind};
use crate::call::service::Service;
use crate::connection::queue::{Priority, QueuedRequest};
use crate::wire::{FallbackUse, Request};

/// The counts of one service's fallbacks.
pub(super) struct FallbackCounters {
    service: Service,
    kinds: [KindCounters; KINDS.len()],
    reported: Mutex<LastReport>,
}

#[derive(Default)]
struct KindCounters {
    tried: AtomicU64,
    succeeded: AtomicU64,
}

/// The counts last sent to the agent, and when.
#[derive(Default)]
struct LastReport {
    at: Option<Instant>,
    counts: [FallbackCount; KINDS.len()],
}

impl FallbackCounters {
    pub(super) fn of(service: Service) -> Self {
        Self { service, kinds: Default::default(), reported: Mutex::default() }
    }

    /// Counts an attempt. The first is reported at once, later ones at most once a second.
    pub(super) fn note(&self, kind: FallbackKind, succeeded: bool) {
        self.add(kind, succeeded);
        // If another thread holds the lock, its report or the next one includes this attempt.
        if let Ok(mut reported) = self.reported.try_lock()
            && reported.at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL)
        {
            reported.at = Some(Instant::now());
            self.send_reports(&mut reported);
        }
    }

    /// Counts an attempt that a drill caused. The agent is not told, because its history is of real outages.
    pub(super) fn note_unreported(&self, kind: FallbackKind, succeeded: bool) {
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        self.add(kind, succeeded);
        let count = &mut reported.counts[kind as usize];
        *count = FallbackCount { tried: count.tried + 1, succeeded: count.succeeded + u64::from(succeeded) };
    }

    fn add(&self, kind: FallbackKind, succeeded: bool) {
        let counted = &self.kinds[kind as usize];
        counted.tried.fetch_add(1, Ordering::Relaxed);
        counted.succeeded.fetch_add(succeeded.into(), Ordering::Relaxed);
    }

    pub(super) fn count(&self, kind: FallbackKind) -> FallbackCount {
        let KindCounters { tried, succeeded } = &self.kinds[kind as usize];
        // In this order a success is never counted without its attempt.
        let succeeded = succeeded.load(Ordering::Acquire);
        FallbackCount { tried: tried.load(Ordering::Relaxed).max(succeeded), succeeded }
    }

    fn send_reports(&self, reported: &mut LastReport) {
        let mut uses = Vec::new();
        for kind in KINDS {
            let now = self.count(kind);
            let before = std::mem::replace(&mut reported.counts[kind as usize], now);
            if now.tried > before.tried {
                uses.push(FallbackUse {
                    service: self.service.path().to_owned(),
                    kind,
                    tried: now.tried - before.tried,
                    answered: now.succeeded - before.succeeded,
                });
            }
        }
        if !uses.is_empty() {
            self.service
                .client()
                .enqueue(QueuedRequest::one_way(Request::TellFallbacks { uses }, None, 0), Priority::Normal);
        }
    }
}

impl Drop for FallbackCounters {
    /// Reports the remaining attempts.
    fn drop(&mut self) {
        let mut reported = std::mem::take(self.reported.get_mut().unwrap_or_else(PoisonError::into_inner));
        self.send_reports(&mut reported);
    }
}

const KINDS: [FallbackKind; 5] =
    [FallbackKind::Cached, FallbackKind::Default, FallbackKind::Degraded, FallbackKind::Alternative, FallbackKind::Off];

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
