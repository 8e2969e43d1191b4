//! The client's state for one service: its slot on the page, and its call counts.
//!
//! Calls from all threads pass through here, so deciding never waits or locks. The *ticket* holds the slot and the
//! service's tenant number. The background task sets it once the agent has located the service, and revokes it when the
//! agent is gone or silent or the service is idle. The next call restores it if the agent is live, or else asks.
//!
//! Few policies judge latency, but the agent needs a baseline, and the duration of abandoned calls. Reading a clock
//! costs more than the rest of a call, so only the first calls of every few milliseconds are timed. At lower rates, as
//! when calls hang, every call is timed.
//!
//! A share of the calls is admitted exactly: each call adds the share to a sum, and a call is admitted when it carries
//! the sum past a whole number.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::budget::RetryBudget;
use super::failure_run::FailureRun;
use super::hedging::HedgeDetector;
use super::lateness::Lateness;
use super::lineage::Lineage;
use super::owner::WeakClient;
use super::page::MappedPage;
use super::pass::{Began, Pass};
use super::retry_account::RetryAccount;
use super::samples::Samples;
#[cfg(any(feature = "reqwest", feature = "tower"))]
use super::streams::StreamHistory;
use super::stripes::{Stripes, Sums};
use super::ticks;
use super::wait_queue::WaitQueue;
use crate::agent_loss::LastRejection;
use crate::cancel;
use crate::error::Rejected;
use crate::instances::Balancer;
use crate::listener::SeenState;
use crate::local_breaker::LocalState;
use crate::options::MeasuredBy;
use crate::wire::waiting::is_job;
use crate::wire::{
    BatchEntry, CALL_US_MAX, CALLS_IN_FLIGHT_MAX, CallReport, FallbackUse, Located, Outcome, Pick, Purpose, Request,
    SLOTS_MAX, State, TENANT_MAX, Word, page_nanos,
};

/// The state shared by all handles of one service.
#[derive(Debug)]
pub(crate) struct ServiceEntry {
    page: MappedPage,
    /// The tenant number in the high bits, the slot in the low bits.
    ticket: AtomicU64,
    /// The last ticket that the agent issued.
    last_ticket: AtomicU64,
    /// Why the page cannot decide a call at once: [`NEEDS_WORKER`] and [`MUST_ASK`]. One load reads both.
    detours: AtomicU8,
    failure_run: FailureRun,
    /// Whether the background task reads the counts.
    is_watched: AtomicBool,
    /// Whether a call is asking for a probe.
    is_asking_for_probe: AtomicBool,
    /// Whether a probe of this process has ended since the agent was last asked. The page may not show that yet.
    has_ended_probe: AtomicBool,
    /// Until when calls that a drill has delayed may hold workers.
    pub(crate) drilled_until: Mutex<Option<Instant>>,
    /// Until when silence is no sign of a healthy stream, because a caller has waited in vain for a stream or a body.
    streams_hang_until: Mutex<Option<Instant>>,
    #[cfg(any(feature = "reqwest", feature = "tower"))]
    streams: StreamHistory,
    /// The stalled streams that have returned an agent's permit. The stripes count only calls that the page admitted.
    pub(crate) detached_in_flight: AtomicU32,
    /// The slow-call threshold. 0 while calls are not timed; [`NEVER_SLOW`] while they are timed only as samples.
    slow_nanos: AtomicU64,
    /// Calls left to sample until the counts are next read.
    samples_left: AtomicU32,
    /// By how many nanoseconds this process's clock is ahead of the agent's.
    ahead: AtomicI64,
    /// The policy's call timeout; 0 for none.
    timeout_us: AtomicU64,
    /// The connection on which the slot was last requested.
    asked_on: AtomicU64,
    /// The connection on which the agent last named a slot.
    located_on: AtomicU64,
    /// The running sum of shares, in parts per million.
    drawn: AtomicU64,
    /// The last retry time on the page after which a call has asked the agent.
    claimed_until: AtomicU64,
    stripes: Stripes,
    /// The sums already reported to the agent.
    reported: Mutex<Sums>,
    budget: RetryBudget,
    retry_account: Mutex<RetryAccount>,
    /// Set by the first repeatable call.
    lateness: OnceLock<Box<Mutex<Lateness>>>,
    answered: HedgeDetector,
    /// The latencies of the successes that were not slow, and of those that were.
    samples: [Samples; 2],
    last_rejection: LastRejection,
    local: Mutex<LocalState>,
    seen: Mutex<SeenState>,
    /// The attempts of each kind of fallback that the agent has yet to receive.
    fallbacks: Mutex<Vec<FallbackUse>>,
    /// The calls that wait briefly, and those of jobs.
    wait_queues: OnceLock<Box<[WaitQueue; 2]>>,
    /// Set by the first choice among its instances.
    pub(crate) balancer: OnceLock<Arc<Balancer>>,
    path: Box<str>,
    lineage: Lineage,
    /// Whether the entry is in the service table. If not, every call asks the agent.
    is_known: bool,
    owner: WeakClient,
}

/// The page's decision on a call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PageDecision {
    /// The call may go ahead.
    Go(Pass),
    /// The call is rejected.
    Reject {
        /// The decision.
        word: Word,
        /// When to retry, in nanoseconds of the host's monotonic clock; 0 if unknown.
        until: u64,
    },
    /// The agent has to be asked.
    Ask(Pick),
}

/// The right to ask for a probe, released on drop.
pub(crate) struct ProbeTurn<'e>(&'e AtomicBool);

impl Drop for ProbeTurn<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

impl ServiceEntry {
    pub(crate) fn new(path: &str, page: MappedPage, owner: WeakClient) -> Self {
        Self {
            page,
            ticket: AtomicU64::new(NO_TICKET),
            last_ticket: AtomicU64::new(NO_TICKET),
            detours: AtomicU8::new(NEEDS_WORKER),
            failure_run: FailureRun::default(),
            is_watched: AtomicBool::new(false),
            is_asking_for_probe: AtomicBool::new(false),
            drilled_until: Mutex::default(),
            streams_hang_until: Mutex::default(),
            #[cfg(any(feature = "reqwest", feature = "tower"))]
            streams: StreamHistory::default(),
            detached_in_flight: AtomicU32::new(0),
            has_ended_probe: AtomicBool::new(false),
            slow_nanos: AtomicU64::new(0),
            samples_left: AtomicU32::new(0),
            ahead: AtomicI64::new(0),
            timeout_us: AtomicU64::new(0),
            asked_on: AtomicU64::new(0),
            located_on: AtomicU64::new(0),
            drawn: AtomicU64::new(0),
            claimed_until: AtomicU64::new(0),
            stripes: Stripes::default(),
            reported: Mutex::default(),
            budget: RetryBudget::default(),
            retry_account: Mutex::default(),
            lateness: OnceLock::new(),
            answered: HedgeDetector::default(),
            samples: Default::default(),
            last_rejection: LastRejection::default(),
            local: Mutex::default(),
            seen: Mutex::default(),
            fallbacks: Mutex::default(),
            wait_queues: OnceLock::new(),
            balancer: OnceLock::new(),
            path: path.into(),
            lineage: Lineage::of(path),
            is_known: true,
            owner,
        }
    }

    /// Creates an entry that is not in the service table.
    pub(crate) fn unlisted(path: &str, page: MappedPage, owner: WeakClient) -> Self {
        Self { is_known: false, ..Self::new(path, page, owner) }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    #[inline]
    pub(crate) fn lineage(&self) -> Lineage {
        self.lineage
    }

    pub(crate) fn budget(&self) -> &RetryBudget {
        &self.budget
    }

    pub(crate) fn retry_account(&self) -> MutexGuard<'_, RetryAccount> {
        let mut account = self.retry_account.lock().unwrap_or_else(PoisonError::into_inner);
        account.catch_up(self.sums());
        account
    }

    pub(crate) fn lateness(&self) -> MutexGuard<'_, Lateness> {
        self.lateness.get_or_init(Box::default).lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records an outcome that is not among the counted successes.
    pub(crate) fn count_for_retries(&self, call: &CallReport) {
        if matches!(call.outcome, Outcome::Success | Outcome::Failure | Outcome::Timeout | Outcome::Throttled) {
            self.retry_account().record(call);
        }
    }

    pub(crate) fn last_rejection(&self) -> &LastRejection {
        &self.last_rejection
    }

    pub(crate) fn local(&self) -> MutexGuard<'_, LocalState> {
        self.local.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn seen(&self) -> MutexGuard<'_, SeenState> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn fallbacks(&self) -> MutexGuard<'_, Vec<FallbackUse>> {
        self.fallbacks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn wait_queue(&self, wait: Duration) -> &WaitQueue {
        &self.wait_queues.get_or_init(Box::default)[usize::from(is_job(wait))]
    }

    pub(crate) fn has_waiting_calls(&self) -> bool {
        self.wait_queues.get().is_some_and(|queues| queues.iter().any(|queue| queue.state().calls > 0))
    }

    pub(crate) fn owner(&self) -> &WeakClient {
        &self.owner
    }

    pub(crate) fn is_listed(&self) -> bool {
        self.is_known
    }

    #[inline(always)]
    pub(crate) fn needs_worker(&self) -> bool {
        self.detours.load(Ordering::Relaxed) & NEEDS_WORKER != 0
    }

    pub(crate) fn set_needs_worker(&self, needs_worker: bool) {
        if needs_worker {
            self.detours.fetch_or(NEEDS_WORKER, Ordering::Relaxed);
        } else {
            self.detours.fetch_and(!NEEDS_WORKER, Ordering::Relaxed);
        }
    }

    /// Records a failure of a page-admitted call, after its report was queued.
    pub(crate) fn failed(&self) {
        let Sums { untimed, fast, slow, .. } = self.sums();
        if self.failure_run.record(untimed + fast + slow) {
            self.detours.fetch_or(MUST_ASK, Ordering::Relaxed);
        }
    }

    /// Returns whether the page may not show a trip yet.
    #[cold]
    pub(crate) fn must_ask(&self) -> bool {
        self.detours.load(Ordering::Relaxed) & MUST_ASK != 0 && self.word().is_some_and(Word::lets_all_go)
    }

    pub(crate) fn is_forced_open(&self) -> bool {
        self.is_open() && self.last_word().and_then(Word::decision).is_some_and(|of| of.state == State::ForcedOpen)
    }

    /// Like [`Self::decide`], but defers a call that needs a worker or follows a run of failures.
    #[inline(always)]
    pub(crate) fn decide_at_once(&self, measured_by: MeasuredBy) -> PageDecision {
        if self.detours.load(Ordering::Relaxed) != 0 && (self.needs_worker() || self.must_ask()) {
            PageDecision::Ask(Pick::Agent)
        } else {
            self.decide(measured_by)
        }
    }

    /// Decides on a call and counts it, unless the agent has to be asked.
    #[inline(always)]
    pub(crate) fn decide(&self, measured_by: MeasuredBy) -> PageDecision {
        let ticket = self.ticket.load(Ordering::Acquire);
        let word = self.page.word(slot(ticket));
        if !word.is_of(tenant(ticket)) {
            PageDecision::Ask(Pick::Agent)
        } else if word.lets_all_go() {
            PageDecision::Go(self.go(word, measured_by))
        } else if word.lets_none_go() && !self.has_ended_probe.load(Ordering::Relaxed) {
            self.reject(word, ticket)
        } else {
            self.weigh(word, ticket, measured_by)
        }
    }

    /// Allows and counts a call if the page allows all without a permit.
    pub(crate) fn pass_if_unrestricted(&self, measured_by: MeasuredBy) -> Option<Pass> {
        self.word().filter(|word| word.lets_all_go() && !self.must_ask()).map(|word| self.go(word, measured_by))
    }

    /// Decides a call that only the agent may reject.
    pub(crate) fn pass_or_ask(&self, measured_by: MeasuredBy) -> PageDecision {
        self.pass_if_unrestricted(measured_by).map_or(PageDecision::Ask(Pick::Agent), PageDecision::Go)
    }

    /// Decides when only a share of the calls is admitted, or the agent must issue the permit.
    #[cold]
    fn weigh(&self, word: Word, ticket: u64, measured_by: MeasuredBy) -> PageDecision {
        if word.lets_none_go() && self.has_ended_probe.swap(false, Ordering::Relaxed) {
            return PageDecision::Ask(Pick::Agent);
        }
        if !self.draw(word.share_ppm()) {
            return self.reject(word, ticket);
        }
        if word.needs_permit() { PageDecision::Ask(Pick::Client) } else { PageDecision::Go(self.go(word, measured_by)) }
    }

    #[inline(always)]
    fn go(&self, word: Word, measured_by: MeasuredBy) -> Pass {
        let here = self.stripes.here();
        here.add(&here.stripe.granted, 1);
        let began = match self.slow_nanos.load(Ordering::Relaxed) {
            0 => Began::UNKNOWN,
            NEVER_SLOW => self.begin_timed(),
            _ if measured_by == MeasuredBy::Caller => Began::UNKNOWN,
            _ => Began::by_counter(),
        };
        Pass { word, began }
    }

    /// Starts timing a sampled call.
    #[cold]
    fn begin_timed(&self) -> Began {
        if !self.spend_sample() {
            // Fails harmlessly if the agent has just set a real threshold.
            self.slow_nanos.compare_exchange(NEVER_SLOW, 0, Ordering::Relaxed, Ordering::Relaxed).ok();
        }
        Began::by_system()
    }

    /// Uses up one sample, and returns whether any are left.
    fn spend_sample(&self) -> bool {
        let spend = |left: u32| left.checked_sub(1);
        self.samples_left.try_update(Ordering::Relaxed, Ordering::Relaxed, spend).is_ok_and(|left| left > 1)
    }

    /// Allows the next calls to be sampled.
    pub(crate) fn refill_samples(&self) {
        if self.samples_left.load(Ordering::Relaxed) == SAMPLES_PER_READ {
            return;
        }
        self.samples_left.store(SAMPLES_PER_READ, Ordering::Relaxed);
        self.slow_nanos.compare_exchange(0, NEVER_SLOW, Ordering::Relaxed, Ordering::Relaxed).ok();
    }

    #[inline(always)]
    fn reject(&self, word: Word, ticket: u64) -> PageDecision {
        // The time is read after the decision, so it belongs to that decision or a later one.
        let until = self.until(ticket).1;
        if word.lets_none_go() && until != 0 && self.claim_retry(until) {
            return PageDecision::Ask(Pick::Agent);
        }
        let here = self.stripes.here();
        here.add(&here.stripe.rejected, 1);
        PageDecision::Reject { word, until }
    }

    /// Returns whether this is the first call after the retry time. The agent updates the page slightly later.
    fn claim_retry(&self, until: u64) -> bool {
        until <= page_nanos() && self.claimed_until.swap(until, Ordering::Relaxed) != until
    }

    /// Counts a call that is rejected under this decision because it cannot get a permit, and returns its rejection.
    pub(crate) fn reject_without_permit(&self, word: Word) -> Rejected {
        let here = self.stripes.here();
        here.add(&here.stripe.rejected, 1);
        Rejected::by_page(word, self.until(self.ticket.load(Ordering::Acquire)).1)
    }

    /// Returns the current decision and what its permit is for.
    pub(crate) fn purpose(&self) -> Option<(Word, Purpose)> {
        self.word().map(|word| (word, word.purpose()))
    }

    /// Takes the turn to ask for a probe; `None` if another call has it.
    pub(crate) fn take_probe_turn(&self) -> Option<ProbeTurn<'_>> {
        let is_taken = self.is_asking_for_probe.swap(true, Ordering::Relaxed);
        (!is_taken).then(|| ProbeTurn(&self.is_asking_for_probe))
    }

    /// Records the end of a call that had a permit. If it was a probe, the next call asks the agent, and so sees its
    /// effect.
    pub(crate) fn permit_ended(&self) {
        if self.purpose().is_some_and(|(_, purpose)| purpose == Purpose::Probe) {
            self.has_ended_probe.store(true, Ordering::Relaxed);
        }
    }

    #[cfg(any(feature = "reqwest", feature = "tower"))]
    pub(crate) fn streams(&self) -> &StreamHistory {
        &self.streams
    }

    #[cfg(any(feature = "reqwest", feature = "tower"))]
    pub(crate) fn streams_hang(&self) -> bool {
        self.streams_hang_until
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .is_some_and(|until| Instant::now() < until)
    }

    pub(crate) fn set_streams_hang(&self, do_hang: bool) {
        /// Shorter than a probe's lease, so that quiet streams cannot hold the probes twice.
        const MEMORY: Duration = Duration::from_secs(25);
        *self.streams_hang_until.lock().unwrap_or_else(PoisonError::into_inner) =
            do_hang.then(|| Instant::now() + MEMORY);
    }

    /// Records that the agent is being asked. Its answer reflects all earlier reports.
    pub(crate) fn asking(&self) {
        self.detours.fetch_and(!MUST_ASK, Ordering::Relaxed);
        self.has_ended_probe.store(false, Ordering::Relaxed);
    }

    /// Returns the decision and its end by this process's clock, or 0 if the end is unknown.
    #[inline(always)]
    fn until(&self, ticket: u64) -> (Word, u64) {
        let (word, until) = self.page.rejection(slot(ticket));
        let ahead = self.ahead.load(Ordering::Relaxed);
        (word, if until == 0 { 0 } else { until.wrapping_add_signed(ahead) })
    }

    /// Returns whether the call falls in the admitted share. The share is exact, apart from rounding.
    fn draw(&self, share_ppm: u64) -> bool {
        let before = self.drawn.fetch_add(share_ppm, Ordering::Relaxed);
        before % ALL_PPM + share_ppm >= ALL_PPM
    }

    /// Counts a success. `took` is its latency in nanoseconds, if the caller measured it. If the service has left the
    /// page meanwhile, as on a disconnect, the success is reported when it returns.
    #[inline(always)]
    pub(crate) fn succeeded(&self, pass: Pass, took: Option<u64>) {
        let here = self.stripes.here();
        if !self.is_reportable(pass) {
            return self.succeeded_late(pass, took);
        }
        if !pass.began.is_known() && (took.is_none() || self.slow_nanos.load(Ordering::Relaxed) == 0) {
            return here.add(&here.stripe.untimed, 1);
        }
        let took = took.unwrap_or_else(|| pass.began.nanos()).min(CALL_US_MAX * 1_000);
        if self.samples_left.load(Ordering::Relaxed) > 0 {
            self.note_answer(took);
        }
        let slow = self.slow_nanos.load(Ordering::Relaxed);
        if slow > 0 && took > slow {
            self.samples[1].offer(here.stripe.slow.load(Ordering::Relaxed), took);
            here.add(&here.stripe.slow, 1);
            here.add(&here.stripe.slow_nanos, took);
        } else {
            self.samples[0].offer(here.stripe.fast.load(Ordering::Relaxed), took);
            here.add(&here.stripe.fast, 1);
            here.add(&here.stripe.fast_nanos, took);
        }
    }

    #[cold]
    #[inline(never)]
    fn succeeded_late(&self, pass: Pass, took_nanos: Option<u64>) {
        self.ended();
        let call = CallReport { duration_us: took_nanos.map(|nanos| nanos / 1_000), ..CallReport::success() };
        self.count_for_retries(&call);
        if let Some(call) = pass.reportable(self, call) {
            self.enqueue(call);
        }
    }

    #[cold]
    fn note_answer(&self, nanos: u64) {
        if self.is_judged_by_time() {
            // Such a call did not use up a sample when it began.
            self.spend_sample();
        }
        self.answered(Duration::from_nanos(nanos));
    }

    /// Returns the sampled latencies of the successes that were not slow, and of those that were.
    pub(crate) fn samples(&self) -> &[Samples; 2] {
        &self.samples
    }

    /// Records a response for hedge detection.
    pub(crate) fn answered(&self, took: Duration) {
        self.answered.note(Instant::now(), took);
    }

    /// Returns whether a call dropped after `took` was abandoned, rather than cancelled at once or hedged.
    pub(crate) fn was_abandoned(&self, took: Duration) -> bool {
        // A panic in the caller says nothing about the service.
        !std::thread::panicking() && !cancel::is_cancelling() && self.answered.was_abandoned(Instant::now(), took)
    }

    /// Builds the report for a call that the agent issued no permit for.
    pub(crate) fn report(&self, call: CallReport) -> Request {
        let entry = BatchEntry { service: self.path().to_owned(), call: call.fitting(), repeat: 1 };
        Request::ReportBatch { entries: vec![entry] }
    }

    /// Counts the end of a page-admitted call that is not counted as a success.
    #[inline(always)]
    pub(crate) fn ended(&self) {
        let here = self.stripes.here();
        here.add(&here.stripe.ended_otherwise, 1);
    }

    /// Counts a page-admitted call that stops or resumes waiting for the service. It must resume before it ends.
    #[inline]
    pub(crate) fn count_resting(&self, is_resting: bool) {
        let here = self.stripes.here();
        here.add(&here.stripe.resting, if is_resting { 1 } else { 1_u64.wrapping_neg() });
    }

    /// Returns the number of page-admitted calls that wait for the service.
    pub(crate) fn in_flight(&self) -> u32 {
        // The ends are read last, so that calls that run during the read cannot make the pool look full.
        let calls = self.sums().granted.saturating_sub(self.resting() + self.sums().ended());
        u32::try_from(calls).unwrap_or(u32::MAX).min(CALLS_IN_FLIGHT_MAX)
    }

    /// Returns the number of open calls that do not wait for the service.
    pub(crate) fn resting(&self) -> u64 {
        self.stripes.resting()
    }

    /// Returns whether the breaker is still in the state that admitted the call.
    #[inline(always)]
    pub(crate) fn still_counts(&self, pass: Pass) -> bool {
        self.page.word(slot(self.ticket.load(Ordering::Acquire))).is_as(pass.word)
    }

    /// Returns whether the call's outcome can be reported as it is. After a change of state the agent adds it only to
    /// its totals, unless the breaker counts calls again: the report must then be marked as late.
    #[inline(always)]
    pub(crate) fn is_reportable(&self, pass: Pass) -> bool {
        self.still_counts(pass) || self.is_interrupted(pass)
    }

    /// Returns whether the slot still belongs to the service and the agent that allowed the call.
    #[cold]
    pub(crate) fn has_same_tenant(&self, pass: Pass) -> bool {
        let now = self.page.word(slot(self.ticket.load(Ordering::Acquire))).decision();
        now.is_some_and(|now| pass.word.is_of(now.tenant))
    }

    #[cold]
    fn is_interrupted(&self, pass: Pass) -> bool {
        let now = self.page.word(slot(self.ticket.load(Ordering::Acquire))).decision();
        now.is_some_and(|now| pass.word.is_of(now.tenant) && !matches!(now.state, State::Closed | State::MetricsOnly))
    }

    /// Returns the policy's call timeout, if any.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        let timeout_us = self.timeout_us.load(Ordering::Relaxed);
        (timeout_us > 0).then(|| Duration::from_micros(timeout_us))
    }

    /// Returns the policy's slow-call threshold, if any.
    pub(crate) fn slow_after(&self) -> Option<Duration> {
        let slow_nanos = self.slow_nanos.load(Ordering::Relaxed);
        (slow_nanos > 0 && slow_nanos < NEVER_SLOW).then(|| Duration::from_nanos(slow_nanos))
    }

    /// Returns whether the policy judges latency.
    pub(crate) fn is_judged_by_time(&self) -> bool {
        self.slow_after().is_some()
    }

    pub(crate) fn sums(&self) -> Sums {
        self.stripes.sums()
    }

    /// Returns the counts since the last read, and the totals. Only the background task calls this.
    pub(crate) fn news(&self) -> (Sums, Sums) {
        let sums = self.stripes.sums();
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        (sums.since(std::mem::replace(&mut *reported, sums)), sums)
    }

    /// Returns the current decision, if the slot still belongs to this service.
    pub(crate) fn word(&self) -> Option<Word> {
        let ticket = self.ticket.load(Ordering::Acquire);
        Some(self.page.word(slot(ticket))).filter(|word| word.is_of(tenant(ticket)))
    }

    /// Like [`Self::word`], but also while the service is idle.
    pub(crate) fn last_word(&self) -> Option<Word> {
        let ticket = self.last_ticket.load(Ordering::Relaxed);
        Some(self.page.word(slot(ticket))).filter(|word| word.is_of(tenant(ticket)))
    }

    /// Returns whether the page rejects all calls for a reason other than the probe budget.
    pub(crate) fn is_open(&self) -> bool {
        let rejecting = self.last_word().filter(|word| word.lets_none_go()).and_then(|word| word.decision());
        rejecting.is_some_and(|decision| matches!(decision.state, State::Open | State::ForcedOpen))
    }

    /// Returns whether the slot still belongs to this service.
    pub(crate) fn has_slot(&self) -> bool {
        self.word().is_some()
    }

    /// Returns whether to request a slot: once per connection, and only if a page is attached.
    pub(crate) fn wants_slot(&self, connection: u64) -> bool {
        self.is_known && self.page.is_attached() && self.asked_on.swap(connection, Ordering::Relaxed) != connection
    }

    pub(crate) fn mark_located_on(&self, connection: u64) {
        self.located_on.store(connection, Ordering::Relaxed);
    }

    pub(crate) fn was_located_on(&self, connection: u64) -> bool {
        self.located_on.load(Ordering::Relaxed) == connection
    }

    /// Stores the slot that the agent named. Returns whether the page decides from now on.
    pub(crate) fn assign_slot(&self, at: &Located) -> bool {
        let Located { place: slot, tenant, timeout_us, slow_us } = *at;
        let is_timed = slow_us.is_some_and(|limit| limit > 0);
        let known = (slot as usize) < SLOTS_MAX && (1..=TENANT_MAX).contains(&tenant);
        if !known || is_timed && ticks::ready().is_none() {
            self.asked_on.store(0, Ordering::Relaxed);
            return false;
        }
        let slow =
            slow_us.filter(|limit| *limit > 0).map_or(0, |limit| limit.saturating_mul(1_000).min(NEVER_SLOW - 1));
        self.slow_nanos.store(slow, Ordering::Relaxed);
        self.samples_left.store(0, Ordering::Relaxed);
        self.refill_samples();
        self.ahead.store(self.page.ahead(), Ordering::Relaxed);
        self.timeout_us.store(timeout_us.unwrap_or_default(), Ordering::Relaxed);
        let ticket = u64::from(tenant) << TENANT_AT | u64::from(slot);
        self.last_ticket.store(ticket, Ordering::Relaxed);
        self.ticket.store(ticket, Ordering::Release);
        true
    }

    /// Restores the last ticket if its slot still belongs to this service. Returns whether this call restored it; the
    /// caller must then have the background task watch the service again.
    pub(crate) fn resume(&self) -> bool {
        let last = self.last_ticket.load(Ordering::Relaxed);
        let is_resumed =
            self.page.word(slot(last)).is_of(tenant(last)) && self.ticket.swap(last, Ordering::AcqRel) != last;
        if is_resumed {
            self.refill_samples();
        }
        is_resumed
    }

    /// Gives up the slot for good, because the agent no longer offers one.
    pub(crate) fn forget_slot(&self) {
        self.last_ticket.store(NO_TICKET, Ordering::Relaxed);
        self.ticket.fetch_or(NO_TICKET, Ordering::Release);
    }

    /// Marks the service as watched, and returns whether it was not before.
    pub(crate) fn start_watching(&self) -> bool {
        !self.is_watched.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn stop_watching(&self) {
        self.is_watched.store(false, Ordering::Relaxed);
        self.leave_page();
    }

    /// Revokes the ticket, so that calls ask the agent.
    pub(crate) fn leave_page(&self) {
        let ticket = self.ticket.load(Ordering::Acquire);
        // Keep the slot: calls in flight still read it to see whether they count.
        self.ticket.store(NO_TICKET | slot(ticket) as u64, Ordering::Release);
        let (word, until) = self.until(ticket);
        if word.is_of(tenant(ticket)) {
            if word.lets_none_go() {
                self.last_rejection.record_rejection(Instant::now(), Rejected::by_page(word, until));
            } else {
                self.last_rejection.granted();
            }
        }
        self.asked_on.store(0, Ordering::Relaxed);
    }
}

#[inline]
fn slot(ticket: u64) -> usize {
    (ticket & u64::from(u32::MAX)) as usize
}

#[inline]
fn tenant(ticket: u64) -> u32 {
    (ticket >> TENANT_AT) as u32
}

/// A call must take a worker first. The first one does, which adds the service to the pool.
const NEEDS_WORKER: u8 = 1;

/// A run of failures has been reported since the agent was last asked.
const MUST_ASK: u8 = 2;

const TENANT_AT: u32 = 40;

/// A ticket whose tenant number matches no decision.
const NO_TICKET: u64 = (TENANT_MAX as u64 + 1) << TENANT_AT;

const ALL_PPM: u64 = 1_000_000;

/// The slow-call threshold of calls that are timed only as samples.
const NEVER_SLOW: u64 = u64::MAX;

/// Calls timed between two reads of the counts, which are 5 ms apart under load. That is 10,000 a second, and costs a
/// thousandth of one core.
const SAMPLES_PER_READ: u32 = 50;

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn of_all_calls_exactly_the_share_goes_whoever_makes_them() {
        for share_ppm in [1, 350_000, 500_000, 999_999] {
            let entry = ServiceEntry::new("a", MappedPage::empty().unwrap(), WeakClient::default());
            let picked = |calls| (0..calls).filter(|_| entry.draw(share_ppm)).count() as u64;
            let together: u64 = thread::scope(|threads| {
                let callers = [100_000, 250_001, 649_999].map(|calls| threads.spawn(move || picked(calls)));
                callers.map(|caller| caller.join().unwrap()).into_iter().sum()
            });
            assert_eq!(together, share_ppm, "of a million");
        }
    }

    #[test]
    fn without_a_slot_the_agent_is_asked() {
        let entry = ServiceEntry::new("a", MappedPage::empty().unwrap(), WeakClient::default());
        assert!(matches!(entry.decide(MeasuredBy::Library), PageDecision::Ask(Pick::Agent)));
        assert!(!entry.assign_slot(&Located { place: u32::MAX, tenant: 1, timeout_us: None, slow_us: None }));
        assert!(!entry.assign_slot(&Located { place: 1, tenant: 0, timeout_us: None, slow_us: None }));
        assert!(entry.assign_slot(&Located { place: 1, tenant: 1, timeout_us: None, slow_us: None }));
        assert!(
            matches!(entry.decide(MeasuredBy::Library), PageDecision::Ask(Pick::Agent)),
            "nobody has written there"
        );
        assert!(!entry.has_slot() && !entry.wants_slot(1), "no agent has handed over a page");
    }
}
