//! What a client keeps for one service: where its decisions stand on the page, and what its calls came to.
//!
//! Calls of all threads go through here, so nothing waits and nothing is locked. The *ticket* names the place on the page and
//! the number of the service; the background task alone sets it, after the agent has said so, and takes it back when the
//! agent is gone, silent, or not needed. Without a ticket the agent is asked.
//!
//! How long calls take is judged by few policies, but the agent wants to know what is usual, and how long a call was out that
//! its caller gave up. To look at a clock costs more than all the rest of a call, so only the first calls of every few
//! milliseconds are timed. Those who call less than that have all of them timed, and where calls hang there are few.
//!
//! Where a share of the calls goes, exactly that share does: a sum grows by the share with each call, and whoever carries it
//! past a whole one goes.

use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::answered::HedgeDetector;
use crate::budget::RetryBudget;
use crate::error::Rejected;
use crate::loss::LastRejection;
use crate::options::MeasuredBy;
use crate::owner::WeakClient;
use crate::page::MappedPage;
use crate::pass::{Began, Pass};
use crate::stripes::{Stripes, Sums};
use crate::ticks;
use crate::wire::{BatchEntry, CALL_US_MAX, CallReport, Located, PLACES_MAX, Pick, Request, TENANT_MAX, Word};

/// One service.
#[derive(Debug)]
pub(crate) struct ServiceEntry {
    page: MappedPage,
    /// The number of the service, and in the bits below it its place.
    ticket: AtomicU64,
    /// After how many nanoseconds a call is slow; 0 where nobody wants to know now how long it takes, and [`NEVER_SLOW`] where
    /// no policy does.
    slow_nanos: AtomicU64,
    /// How many calls are still looked at closely before the counts are read again.
    samples_left: AtomicU32,
    /// By how many nanoseconds this process's clock is ahead of the agent's.
    ahead: AtomicI64,
    /// How many microseconds the policy gives a call; 0 for any.
    timeout_us: AtomicU64,
    /// The connection on which the agent was last asked for the place.
    asked_on: AtomicU64,
    /// What the calls have saved up, in parts per million of one.
    drawn: AtomicU64,
    stripes: Stripes,
    /// What the agent knows of them.
    reported: Mutex<Sums>,
    budget: RetryBudget,
    answered: HedgeDetector,
    /// How many nanoseconds one of the last good calls took; 0 if none was timed.
    sample: AtomicU64,
    last_rejection: LastRejection,
    path: Box<str>,
    /// Whether the client knows it by name. One beyond the limit always asks.
    is_known: bool,
    /// Whose it is. Not counted among those that keep the client alive.
    owner: WeakClient,
}

/// What the page says of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PageDecision {
    /// It goes.
    Go(Pass),
    /// It does not.
    Refuse {
        /// The decision.
        word: Word,
        /// When to ask again, in nanoseconds of the host's monotonic clock; 0 if nobody can tell.
        until: u64,
    },
    /// The agent has to be asked.
    Ask(Pick),
}

impl ServiceEntry {
    pub(crate) fn new(path: &str, page: MappedPage, owner: WeakClient) -> Self {
        Self {
            page,
            ticket: AtomicU64::new(NO_TICKET),
            slow_nanos: AtomicU64::new(0),
            samples_left: AtomicU32::new(0),
            ahead: AtomicI64::new(0),
            timeout_us: AtomicU64::new(0),
            asked_on: AtomicU64::new(0),
            drawn: AtomicU64::new(0),
            stripes: Stripes::default(),
            reported: Mutex::default(),
            budget: RetryBudget::default(),
            answered: HedgeDetector::default(),
            sample: AtomicU64::new(0),
            last_rejection: LastRejection::default(),
            path: path.into(),
            is_known: true,
            owner,
        }
    }

    /// One that nobody will find again by its name.
    pub(crate) fn unlisted(path: &str, page: MappedPage, owner: WeakClient) -> Self {
        Self { is_known: false, ..Self::new(path, page, owner) }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// What it may be asked again.
    pub(crate) fn budget(&self) -> &RetryBudget {
        &self.budget
    }

    /// What its calls were last told.
    pub(crate) fn last_rejection(&self) -> &LastRejection {
        &self.last_rejection
    }

    /// Whose it is.
    pub(crate) fn owner(&self) -> &WeakClient {
        &self.owner
    }

    /// What is done with a call that wants to go now. Counts it, unless the agent has to be asked.
    #[inline(always)]
    pub(crate) fn decide(&self, measured_by: MeasuredBy) -> PageDecision {
        let ticket = self.ticket.load(Ordering::Acquire);
        let word = self.page.word(slot(ticket));
        if !word.is_of(tenant(ticket)) {
            PageDecision::Ask(Pick::Agent)
        } else if word.lets_all_go() {
            PageDecision::Go(self.go(word, measured_by))
        } else if word.lets_none_go() {
            self.refuse(word, ticket)
        } else {
            self.weigh(word, ticket, measured_by)
        }
    }

    /// The same, where some go, or the agent has to know of them.
    #[cold]
    fn weigh(&self, word: Word, ticket: u64, measured_by: MeasuredBy) -> PageDecision {
        if !self.draw(word.share_ppm()) {
            return self.refuse(word, ticket);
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

    /// One of the calls that are timed though no policy judges by that.
    #[cold]
    fn begin_timed(&self) -> Began {
        if !self.spend_sample() {
            // It may be another limit by now: then the agent has just said so.
            self.slow_nanos.compare_exchange(NEVER_SLOW, 0, Ordering::Relaxed, Ordering::Relaxed).ok();
        }
        Began::by_system()
    }

    /// Whether some calls more may be looked at closely.
    fn spend_sample(&self) -> bool {
        let spend = |left: u32| left.checked_sub(1);
        self.samples_left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, spend).is_ok_and(|left| left > 1)
    }

    /// From now on some more calls are looked at closely.
    pub(crate) fn refill_samples(&self) {
        if self.samples_left.load(Ordering::Relaxed) == SAMPLES_PER_READ {
            return;
        }
        self.samples_left.store(SAMPLES_PER_READ, Ordering::Relaxed);
        self.slow_nanos.compare_exchange(0, NEVER_SLOW, Ordering::Relaxed, Ordering::Relaxed).ok();
    }

    #[inline(always)]
    fn refuse(&self, word: Word, ticket: u64) -> PageDecision {
        let here = self.stripes.here();
        here.add(&here.stripe.rejected, 1);
        // Read after the decision it belongs to, so it is its time or that of a later one.
        PageDecision::Refuse { word, until: self.until(ticket).1 }
    }

    /// What is decided, and until when by this process's clock; 0 if nobody can tell.
    #[inline(always)]
    fn until(&self, ticket: u64) -> (Word, u64) {
        let (word, until) = self.page.refusal(slot(ticket));
        let ahead = self.ahead.load(Ordering::Relaxed);
        (word, if until == 0 { 0 } else { until.wrapping_add_signed(ahead) })
    }

    /// Whether a call is among the share that goes: of n calls exactly the share of n, rounded down or up.
    fn draw(&self, share_ppm: u64) -> bool {
        let before = self.drawn.fetch_add(share_ppm, Ordering::Relaxed);
        before % ALL_PPM + share_ppm >= ALL_PPM
    }

    /// A call is over and went well. `took` is how many nanoseconds that took, if the caller says so. Of a service that has left
    /// the page meanwhile, as it does when the connection ends, the agent hears this when it is back there.
    #[inline(always)]
    pub(crate) fn succeeded(&self, pass: Pass, took: Option<u64>) {
        let here = self.stripes.here();
        if !self.still_counts(pass) {
            return here.add(&here.stripe.ended_otherwise, 1);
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
            here.add(&here.stripe.slow, 1);
            here.add(&here.stripe.slow_nanos, took);
        } else {
            here.add(&here.stripe.fast, 1);
            here.add(&here.stripe.fast_nanos, took);
        }
    }

    #[cold]
    fn note_answer(&self, nanos: u64) {
        if self.is_judged_by_time() {
            // Here the beginning of a call costs no such look.
            self.spend_sample();
        }
        self.sample.store(nanos, Ordering::Relaxed);
        self.answered(Duration::from_nanos(nanos));
    }

    /// How long one of the good calls took that ended since this was last asked.
    pub(crate) fn sample(&self) -> Option<u64> {
        Some(self.sample.swap(0, Ordering::Relaxed)).filter(|nanos| *nanos > 0)
    }

    /// A call was answered that took so long.
    pub(crate) fn answered(&self, took: Duration) {
        self.answered.note(Instant::now(), took);
    }

    /// Whether a call that is dropped after so long was given up, and not left at once or hedged.
    pub(crate) fn was_abandoned(&self, took: Duration) -> bool {
        // A caller who panics has not given up.
        !std::thread::panicking() && self.answered.was_abandoned(Instant::now(), took)
    }

    /// What tells the agent of a call that it was not asked for.
    pub(crate) fn report(&self, call: CallReport) -> Request {
        let entry = BatchEntry { service: self.path().to_owned(), call: call.fitting(), repeat: 1 };
        Request::ReportBatch { entries: vec![entry] }
    }

    /// A call that went by the page is over, and did not go well.
    #[inline(always)]
    pub(crate) fn ended(&self) {
        let here = self.stripes.here();
        here.add(&here.stripe.ended_otherwise, 1);
    }

    /// Whether the state is still the one that let the call go; what was begun in another says nothing of this one.
    #[inline(always)]
    pub(crate) fn still_counts(&self, pass: Pass) -> bool {
        self.page.word(slot(self.ticket.load(Ordering::Acquire))).is_as(pass.word)
    }

    /// How long the policy lets a call take, where it says so.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        let timeout_us = self.timeout_us.load(Ordering::Relaxed);
        (timeout_us > 0).then(|| Duration::from_micros(timeout_us))
    }

    /// After how long a call is slow, where anybody wants to know.
    pub(crate) fn slow_after(&self) -> Option<Duration> {
        let slow_nanos = self.slow_nanos.load(Ordering::Relaxed);
        (slow_nanos > 0 && slow_nanos < NEVER_SLOW).then(|| Duration::from_nanos(slow_nanos))
    }

    /// Whether a policy judges by how long calls take.
    pub(crate) fn is_judged_by_time(&self) -> bool {
        self.slow_after().is_some()
    }

    pub(crate) fn sums(&self) -> Sums {
        self.stripes.sums()
    }

    /// What has been counted since this was last asked, and in all. Only the background task asks.
    pub(crate) fn news(&self) -> (Sums, Sums) {
        let sums = self.stripes.sums();
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        (sums.since(std::mem::replace(&mut *reported, sums)), sums)
    }

    /// What is decided now, if the place is still this service's.
    pub(crate) fn word(&self) -> Option<Word> {
        let ticket = self.ticket.load(Ordering::Acquire);
        Some(self.page.word(slot(ticket))).filter(|word| word.is_of(tenant(ticket)))
    }

    /// Whether the place is still this service's.
    pub(crate) fn has_slot(&self) -> bool {
        self.word().is_some()
    }

    /// Whether the agent should be asked for the place, on a connection that has shown its page: once for each.
    pub(crate) fn wants_slot(&self, connection: u64) -> bool {
        self.is_known && self.page.is_attached() && self.asked_on.swap(connection, Ordering::Relaxed) != connection
    }

    /// The agent has said where the decisions stand. Whether calls go by the page from now on.
    pub(crate) fn assign_slot(&self, at: &Located) -> bool {
        let Located { place: slot, tenant, timeout_us, slow_us } = *at;
        let is_timed = slow_us.is_some_and(|limit| limit > 0);
        let known = (slot as usize) < PLACES_MAX && (1..=TENANT_MAX).contains(&tenant);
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
        self.ticket.store(u64::from(tenant) << TENANT_AT | u64::from(slot), Ordering::Release);
        true
    }

    /// From now on the agent is asked.
    pub(crate) fn leave_page(&self) {
        let ticket = self.ticket.load(Ordering::Acquire);
        // The place stays: calls that are under way still ask there whether they count.
        self.ticket.store(NO_TICKET | slot(ticket) as u64, Ordering::Release);
        let (word, until) = self.until(ticket);
        if word.is_of(tenant(ticket)) {
            if word.lets_none_go() {
                self.last_rejection.refused(Instant::now(), Rejected::by_page(word, until));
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

const TENANT_AT: u32 = 40;

/// The place of nobody: no decision bears this number.
const NO_TICKET: u64 = (TENANT_MAX as u64 + 1) << TENANT_AT;

const ALL_PPM: u64 = 1_000_000;

/// The limit of a call that is timed though no policy judges by that.
const NEVER_SLOW: u64 = u64::MAX;

/// Calls timed between two readings of the counts, which are 5 ms apart where there are many: 10,000 a second, which take a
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
    fn without_a_place_the_agent_is_asked() {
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
