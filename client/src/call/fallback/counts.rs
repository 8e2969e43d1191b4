//! Counts fallback attempts and reports them to the agent, which shows which fallbacks help.

use std::sync::atomic::{AtomicU64, Ordering};

use super::{FallbackCount, FallbackKind};
use crate::call::service::Service;
use crate::connection::queue::{Priority, QueuedRequest};
use crate::wire::{FallbackUse, Request};

/// The counts of one service's fallbacks.
#[derive(Default)]
pub(super) struct FallbackCounters {
    kinds: [KindCounters; FallbackKind::Off as usize + 1],
}

#[derive(Default)]
struct KindCounters {
    tried: AtomicU64,
    succeeded: AtomicU64,
}

impl FallbackCounters {
    pub(super) fn add(&self, kind: FallbackKind, succeeded: bool) {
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
}

/// Reports an attempt: with the next batch if the service is on the page, and otherwise at once.
pub(super) fn report(service: &Service, kind: FallbackKind, succeeded: bool) {
    let (mut uses, answered) = (service.entry().fallbacks(), u64::from(succeeded));
    match uses.iter_mut().find(|of| of.kind == kind) {
        Some(of) => (of.tried, of.answered) = (of.tried + 1, of.answered + answered),
        None => uses.push(FallbackUse { service: service.path().to_owned(), kind, tried: 1, answered }),
    }
    if !service.entry().has_slot() {
        let request = Request::TellFallbacks { uses: std::mem::take(&mut uses) };
        service.client().enqueue(QueuedRequest::one_way(request, None, 0), Priority::Normal);
    }
}
