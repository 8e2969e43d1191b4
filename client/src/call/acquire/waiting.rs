//! Acquires the permit of a call that can wait for it.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{AcquireResult, agent, scoped};
use crate::call::nesting::InnerCall;
use crate::call::permit::Permit;
use crate::client::{Client, WAIT_MAX};
use crate::connection::queue::{Priority, QueuedRequest, WaitNote};
use crate::deadline;
use crate::error::Rejected;
use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::wait_queue::{Refusal, RefusedBy, WaitQueue};
use crate::options::AcquireOptions;
use crate::reserve::PATIENCE_MIN;
use crate::wire::waiting::{WaitReport, is_job};
use crate::wire::{CallReport, Outcome, micros};

struct Waiter<'s, 'i> {
    inner: Option<&'i InnerCall>,
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    queue: &'s WaitQueue,
    options: AcquireOptions,
    is_queued: bool,
}

/// What a call does after a refusal.
enum Next {
    Wait,
    GiveUp,
}

pub(super) async fn ask<'s>(
    client: &'s Client,
    entry: &'s Arc<ServiceEntry>,
    options: AcquireOptions,
    inner: Option<&InnerCall>,
) -> AcquireResult<'s> {
    let (began, queue) = (Instant::now(), entry.wait_queue(client.wait()));
    let mut waiter = Waiter { inner, client, entry, queue, options, is_queued: false };
    let own_turn = waiter.turn_within_guard();
    let is_first = own_turn.as_ref().is_some_and(|turn| turn.try_lock().is_ok()) || queue.state().calls == 0;
    if is_first || scoped::continues(client, entry) {
        match waiter.attempt().await {
            Ok(permit) => return Ok(permit),
            Err(Next::GiveUp) => return Err(waiter.reject()),
            Err(Next::Wait) => {}
        }
    }
    // The first attempt may have revealed the limit.
    let own_turn = own_turn.or_else(|| waiter.turn_within_guard());
    if waiter.join()
        && let Some(permit) =
            waiter.wait_until(waiter.deadline(began), own_turn.as_deref().unwrap_or(&queue.turn)).await
    {
        return Ok(permit);
    }
    Err(waiter.reject())
}

impl<'s> Waiter<'s, '_> {
    /// An inner call queues only behind those of its own guard, if the others may wait for that guard's slot.
    fn turn_within_guard(&self) -> Option<Arc<Mutex<()>>> {
        let inner = self.inner.filter(|inner| inner.is_slot_taken())?;
        let is_limited = self.client.pool().ledger().has_max_concurrent(self.entry);
        let is_limited = is_limited || self.queue.state().waits_for_slot();
        is_limited.then(|| inner.outer.turn(self.entry.path(), is_job(self.client.wait())))
    }

    /// Returns whether the call waits. A test double's rejection is final.
    fn join(&mut self) -> bool {
        let is_test = self.queue.state().latest_refusal(Instant::now()).rejected.code() == "test";
        self.is_queued = !is_test && self.client.pool().ledger().add_queued(self.entry);
        self.queue.state().calls += u32::from(self.is_queued);
        if let Some(inner) = self.inner.filter(|_| self.is_queued) {
            inner.outer.give_up();
            drop(inner.take_loan());
        }
        self.is_queued
    }

    /// The task's deadline must leave time for the call, or a long queue would send only calls that time out.
    fn deadline(&self, began: Instant) -> Instant {
        let least = if self.queue.state().latest_refusal(began).is_pause() { PATIENCE_MIN } else { Duration::ZERO };
        let (until, needed) = (
            began + self.client.wait().max(self.options.wait.min(WAIT_MAX)).max(least),
            self.client.pool().ledger().slow(self.entry),
        );
        deadline::limit(None).map_or(until, |left| until.min(Instant::now() + (left - needed.min(left / 2))))
    }

    async fn wait_until(&self, until: Instant, turn: &Mutex<()>) -> Option<Permit<'s>> {
        let _turn = timeout_at(until, turn.lock()).await.ok()?;
        loop {
            self.report();
            let next = self.queue.state().next_attempt.filter(|next| *next > Instant::now());
            if let Some(next) = next {
                sleep_until(next.min(until)).await;
            }
            if Instant::now() >= until || self.client.is_closed() {
                return None;
            }
            self.inner.inspect(|inner| inner.borrow_again());
            match self.attempt().await {
                Ok(permit) => {
                    self.queue.state().record_release(Instant::now(), permit.is_unguarded());
                    return Some(permit);
                }
                Err(Next::GiveUp) => return None,
                Err(Next::Wait) => drop(self.inner.and_then(InnerCall::take_loan)),
            }
        }
    }

    async fn attempt(&self) -> Result<Permit<'s>, Next> {
        self.decide().await.map_err(|refusal| {
            let (gives_up, mut state) = (refusal.is_hang() && !is_job(self.client.wait()), self.queue.state());
            state.record_refusal(Instant::now(), refusal, self.client.random());
            // The calls behind it must not hold their workers either.
            state.next_attempt.take_if(|_| gives_up);
            if gives_up { Next::GiveUp } else { Next::Wait }
        })
    }

    async fn decide(&self) -> Result<Permit<'s>, Refusal> {
        let Self { client, entry, options, is_queued, .. } = *self;
        let worker = client.try_take_worker(entry, is_queued)?;
        let held = self.inner.and_then(|inner| inner.occupy(entry, worker.as_ref()));
        let permit = match entry.pass_if_unrestricted(options.measured_by) {
            Some(pass) => Permit::passed(entry, pass),
            None => Box::pin(agent::attempt(client, entry, options, held, worker.as_ref())).await?,
        };
        if is_queued && client.is_closed() {
            permit.deliver(CallReport::of(Outcome::Cancelled));
            return Err(self.queue.state().latest_refusal(Instant::now()));
        }
        Ok(permit.holding(worker))
    }

    fn reject(&self) -> Rejected {
        let Refusal { rejected, by } = self.queue.state().latest_refusal(Instant::now());
        self.client.tally().rejected.one();
        match by {
            RefusedBy::Agent => self.queue.state().rejected += 1,
            RefusedBy::Reserve { .. } => self.client.pool().ledger().count_rejection(self.entry),
            RefusedBy::Client => {}
        }
        rejected
    }

    fn report(&self) {
        let mut state = self.queue.state();
        let Some((calls, rejected)) = state.take_report(Instant::now()) else { return };
        let (service, wait_us) = (self.entry.path().to_owned(), micros(self.client.wait()));
        let wait = Some(WaitNote::Report(Box::new(WaitReport { service, wait_us, calls, rejected })));
        self.client.enqueue(
            QueuedRequest { wait, ..QueuedRequest::one_way(QueuedRequest::flushing(), None, 0) },
            Priority::Reserved,
        );
    }
}

impl Drop for Waiter<'_, '_> {
    fn drop(&mut self) {
        if self.is_queued {
            self.queue.state().calls -= 1;
            self.client.pool().ledger().remove_queued(self.entry);
        }
        self.report();
    }
}
