//! One permit, shared by a guard and the guards inside it.
//!
//! An inner guard borrows the permit, so it needs no second probe, share or slot. Its failure is reported at once, and
//! the outer guard then reports nothing. Any other outcome waits for the outer guard, which may still find that the
//! response was a failure. Only one inner guard borrows at a time: concurrent ones are separate calls.
//!
//! All libraries also follow these rules:
//!
//! - A borrowed permit does not allow a call to a service that has since been forced open.
//! - If the inner name is deeper, the outer permit is returned and a new one is requested. The call counts once, for
//!   the deeper name.
//! - Further inner calls count separately, except that they reuse the outer permit during recovery.
//! - The outer permit is *honoured* for those of the same name or a parent: they are not rejected, so that a transaction
//!   can roll back. That ends once ten in a row have failed while the service was restricted, because the outer guard
//!   may enclose a long loop. Such calls can also take the workers of the reserve.
//! - The outer guard keeps its slot of `max_concurrent` until it ends, and lends it to one call at a time (see `slot`).

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

#[cfg(any(feature = "reqwest", feature = "tower"))]
use crate::call::permit::OuterGuard;
use crate::call::permit::{Delegate, Permit};
use crate::call::slot::HeldSlot;
use crate::client::Client;
use crate::fast_path::entry::ServiceEntry;
use crate::instances::Flight;
use crate::wire::{CallReport, Outcome};

/// The permit of a guard that has inner guards.
#[derive(Debug)]
pub(crate) struct SharedPermit {
    pub(crate) client: Client,
    /// The outer guard's service.
    pub(crate) entry: Arc<ServiceEntry>,
    /// The next related guard further out.
    pub(crate) outer: Option<Arc<SharedPermit>>,
    pub(super) slot: Weak<HeldSlot>,
    /// The call to the instance that the outer guard has chosen.
    flight: Option<Arc<Flight>>,
    /// The inner calls that wait or run.
    loans: AtomicUsize,
    sharing: Mutex<Sharing>,
}

#[derive(Debug, Default)]
struct Sharing {
    /// `None` once it is used up or returned.
    permit: Option<Permit<'static>>,
    /// The outcome of the last inner guard, not yet reported.
    pending: Option<CallReport>,
    is_lent: bool,
    /// Whether an agent's permit was returned unused, and none has replaced it yet.
    is_handing_over: bool,
    /// Whether an inner guard failed or was rejected, which explains a failure of the outer guard.
    has_inner_failure: bool,
    /// Whether a second attempt has reported the success that the outer guard sees.
    is_saved: bool,
    /// The consecutive inner calls that failed while the service was restricted.
    restricted_failures: u8,
    /// Set from when an inner call waits until all inner calls have ended.
    is_suspended: bool,
    has_ended: bool,
    /// Whether a request scope has seen an inner guard.
    has_inner_call: bool,
    /// Whether the call counts for a deeper name than the outer guard's.
    is_for_deeper_name: bool,
    /// The service of the last event stream that has borrowed the permit.
    #[cfg(any(feature = "reqwest", feature = "tower"))]
    stream: Option<Arc<ServiceEntry>>,
    /// The turns of the inner calls that wait, by name and by whether they belong to a job.
    turns: Vec<(Box<str>, bool, Arc<tokio::sync::Mutex<()>>)>,
}

/// What an inner guard must do to get its permit.
#[derive(Debug)]
pub(crate) enum Step {
    /// Use this one.
    Borrowed(Permit<'static>),
    /// Acquire one, and pass it to [`Loan::complete`].
    Acquire {
        loan: Loan,
        /// Whether the outer guard's admission carries over.
        is_handover: bool,
        /// Whether the call must go ahead even without one.
        honours: bool,
    },
}

/// An inner guard's part in the outer guard's call. Dropping it without a report counts as a rejection.
#[derive(Debug)]
pub(crate) struct Loan {
    shared: Arc<SharedPermit>,
    role: Role,
}

#[derive(Debug)]
enum Role {
    /// It uses the shared permit.
    Borrower,
    /// It is a separate call, with its own permit once that is granted.
    Separate(Option<Permit<'static>>),
    Reported,
}

/// The outer guard's end.
#[derive(Debug)]
struct Lender {
    shared: Arc<SharedPermit>,
    _slot: Arc<HeldSlot>,
}

impl SharedPermit {
    /// Shares a permit. Also returns the one that the outer guard reports with from now on.
    pub(super) fn new(
        client: &Client,
        permit: Permit<'static>,
        outer: Option<Arc<Self>>,
        flight: Option<Arc<Flight>>,
    ) -> (Arc<Self>, Permit<'static>) {
        let entry = Arc::clone(permit.entry());
        let slot = HeldSlot::new(client, &entry, &permit.slot_source(), permit.worker_id());
        let shared = Arc::new(Self {
            client: client.clone(),
            entry,
            outer,
            slot: Arc::downgrade(&slot),
            flight,
            loans: 0.into(),
            sharing: Mutex::default(),
        });
        let lender = permit.delegated(client, Box::new(Lender { shared: Arc::clone(&shared), _slot: slot }));
        shared.sharing().permit = Some(permit);
        (shared, lender)
    }

    /// Begins an inner guard's call to `target`, the deeper of the two guards' services.
    pub(crate) fn lend(self: &Arc<Self>, target: &Arc<ServiceEntry>, is_parallel: bool) -> Step {
        let mut sharing = self.sharing();
        sharing.is_suspended &= self.loans.load(Ordering::Relaxed) > 0;
        let honours = target.path() == self.entry.path()
            && !target.is_forced_open()
            && sharing.restricted_failures < HONOURED_FAILURES_MAX;
        // The page of a lost agent is out of date.
        let is_open = !honours
            && target.is_open()
            && (self.client.liveness().is_live() || !sharing.permit.as_ref().is_some_and(Permit::is_unguarded));
        if is_parallel || sharing.is_lent || sharing.is_suspended || sharing.has_ended || is_open {
            // The local breaker cannot recognize its own rejection in the error of a fan-out, so all its calls share the probe.
            if let Some(probe) = sharing.permit.as_ref().filter(|permit| permit.is_local_probe() && !is_open) {
                return Step::Borrowed(probe.delegated(&self.client, Box::new(self.loan(Role::Separate(None)))));
            }
            return Step::Acquire { loan: self.loan(Role::Separate(None)), is_handover: false, honours: false };
        }
        sharing.is_lent = true;
        sharing.is_for_deeper_name |= target.path() != self.entry.path();
        let loan = self.loan(Role::Borrower);
        if let Some(permit) = sharing.permit.as_ref().filter(|permit| covers(permit, sharing.pending.as_ref(), target))
        {
            return Step::Borrowed(permit.delegated(&self.client, Box::new(loan)));
        }
        let (permit, pending) = (sharing.permit.take(), sharing.pending.take());
        sharing.is_handing_over |= pending.is_none() && permit.as_ref().is_some_and(Permit::is_from_agent);
        let is_handover = sharing.is_handing_over;
        drop(sharing);
        settle(permit, pending);
        Step::Acquire { loan, is_handover, honours }
    }

    /// Returns `true` once: the first inner guard makes the outer guard's call, and no further one.
    pub(crate) fn claim_first_inner_call(&self) -> bool {
        !std::mem::replace(&mut self.sharing().has_inner_call, true)
    }

    /// Joins an inner guard that already has a permit from the page.
    #[cfg(feature = "tower")]
    pub(super) fn adopt(self: &Arc<Self>, own: Permit<'static>) -> Permit<'static> {
        let target = if self.entry.path().len() > own.entry().path().len() { &self.entry } else { own.entry() };
        let scope = own.request().cloned();
        let permit = match self.lend(target, false) {
            Step::Borrowed(permit) => {
                own.deliver(CallReport::of(Outcome::Cancelled));
                permit
            }
            Step::Acquire { loan, .. } => loan.complete(own),
        };
        scope.into_iter().fold(permit, Permit::in_request)
    }

    /// Suspends the sharing, because an inner call waits, perhaps for this very permit. A borrower reports at its end.
    pub(crate) fn give_up(&self) {
        let mut sharing = self.sharing();
        sharing.is_suspended = true;
        let (permit, pending) =
            if sharing.is_lent { (None, None) } else { (sharing.permit.take(), sharing.pending.take()) };
        drop(sharing);
        settle(permit, pending);
        self.outer.iter().for_each(|outer| outer.give_up());
    }

    /// Records the success of a second attempt, which had its own permit.
    pub(crate) fn record_saved(&self) {
        self.sharing().is_saved = true;
        self.outer.iter().for_each(|outer| outer.record_saved());
    }

    /// Returns the lock that orders this guard's waiting calls to one name.
    pub(crate) fn turn(&self, path: &str, is_job: bool) -> Arc<tokio::sync::Mutex<()>> {
        let turns = &mut self.sharing().turns;
        turns.retain(|(.., turn)| Arc::strong_count(turn) > 1);
        let index =
            turns.iter().position(|(name, of_job, _)| (&**name, *of_job) == (path, is_job)).unwrap_or_else(|| {
                turns.push((path.into(), is_job, Arc::default()));
                turns.len() - 1
            });
        Arc::clone(&turns[index].2)
    }

    fn loan(self: &Arc<Self>, role: Role) -> Loan {
        self.loans.fetch_add(1, Ordering::Relaxed);
        Loan { shared: Arc::clone(self), role }
    }

    /// Takes back the permit from an inner guard.
    fn take_back(&self, call: CallReport) {
        let mut sharing = self.sharing();
        sharing.is_lent = false;
        let is_final = is_failure(&call) || sharing.is_suspended || sharing.has_ended;
        if call.outcome == Outcome::Success {
            sharing.restricted_failures = 0;
        } else if is_failure(&call) && sharing.permit.as_ref().is_some_and(|permit| !permit.may_retry()) {
            sharing.restricted_failures = sharing.restricted_failures.saturating_add(1);
        }
        if call.outcome != Outcome::Cancelled {
            sharing.pending = Some(call);
            sharing.permit.iter_mut().for_each(Permit::leave_request);
        }
        if is_final {
            let (permit, pending) = (sharing.permit.take(), sharing.pending.take());
            drop(sharing);
            settle(permit, pending);
        } else {
            sharing.set_resting(false);
        }
    }

    fn note_inner_failure(&self) {
        self.sharing().has_inner_failure = true;
    }

    fn sharing(&self) -> MutexGuard<'_, Sharing> {
        self.sharing.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Sharing {
    /// A call whose inner guard has ended no longer waits for the service.
    fn set_resting(&mut self, is_resting: bool) {
        if let Some(permit) = &mut self.permit {
            permit.set_resting(is_resting || self.pending.is_some());
        }
    }
}

impl Loan {
    /// Returns whether the guard shares the outer guard's call.
    pub(crate) fn is_borrower(&self) -> bool {
        matches!(self.role, Role::Borrower)
    }

    /// Takes the permit that was acquired, and returns the one for the inner guard.
    pub(crate) fn complete(self, permit: Permit<'static>) -> Permit<'static> {
        let shared = Arc::clone(&self.shared);
        if !self.is_borrower() {
            return permit.wrapped(&shared.client, |permit| {
                let mut loan = self;
                loan.role = Role::Separate(Some(permit));
                Box::new(loan)
            });
        }
        let borrowed = permit.delegated(&shared.client, Box::new(self));
        let mut sharing = shared.sharing();
        (sharing.permit, sharing.is_handing_over) = (Some(permit), false);
        borrowed
    }
}

impl Delegate for Loan {
    fn set_resting(&mut self, is_resting: bool) {
        match &mut self.role {
            Role::Borrower => self.shared.sharing().set_resting(is_resting),
            Role::Separate(Some(permit)) => permit.set_resting(is_resting),
            Role::Separate(None) | Role::Reported => {}
        }
    }

    fn report(mut self: Box<Self>, call: CallReport) {
        if is_failure(&call) {
            self.shared.flight.iter().for_each(|flight| flight.record(&call));
            self.shared.note_inner_failure();
        }
        match std::mem::replace(&mut self.role, Role::Reported) {
            Role::Borrower => self.shared.take_back(call),
            Role::Separate(permit) => settle(permit, Some(call)),
            Role::Reported => {}
        }
    }

    #[cfg(any(feature = "reqwest", feature = "tower"))]
    fn release(mut self: Box<Self>, call: CallReport) {
        let (permit, earlier) = match std::mem::replace(&mut self.role, Role::Reported) {
            Role::Borrower => {
                let mut sharing = self.shared.sharing();
                sharing.is_lent = false;
                (sharing.permit.take(), sharing.pending.take())
            }
            Role::Separate(permit) => (permit, None),
            Role::Reported => return,
        };
        if let Some(permit) = permit {
            permit.release(earlier.unwrap_or(call));
        }
    }

    #[cfg(any(feature = "reqwest", feature = "tower"))]
    fn with_permit(&mut self, visit: &mut dyn FnMut(&mut Permit<'static>)) {
        match &mut self.role {
            Role::Borrower => self.shared.sharing().permit.iter_mut().for_each(visit),
            Role::Separate(permit) => permit.iter_mut().for_each(visit),
            Role::Reported => {}
        }
    }

    #[cfg(any(feature = "reqwest", feature = "tower"))]
    fn lender(&self) -> Option<Arc<dyn OuterGuard>> {
        self.is_borrower().then(|| Arc::clone(&self.shared) as _)
    }
}

#[cfg(any(feature = "reqwest", feature = "tower"))]
impl OuterGuard for SharedPermit {
    fn record_stream(&self, entry: &Arc<ServiceEntry>) {
        self.sharing().stream = Some(Arc::clone(entry));
    }

    fn has_ended(&self) -> bool {
        self.sharing().has_ended
    }

    fn stop_waiting(&self) {
        self.give_up();
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.shared.loans.fetch_sub(1, Ordering::Relaxed);
        if !matches!(self.role, Role::Reported) {
            self.shared.note_inner_failure();
        }
        if self.is_borrower() {
            self.shared.take_back(CallReport::of(Outcome::Cancelled));
        }
    }
}

impl Delegate for Lender {
    fn set_resting(&mut self, is_resting: bool) {
        let mut sharing = self.shared.sharing();
        if !sharing.is_lent {
            sharing.set_resting(is_resting);
        }
    }

    fn report(self: Box<Self>, call: CallReport) {
        let mut sharing = self.shared.sharing();
        sharing.has_ended = true;
        #[cfg(any(feature = "reqwest", feature = "tower"))]
        if let Some(entry) = sharing.stream.take().filter(|_| is_failure(&call)) {
            entry.streams().stalls().record_trouble(tokio::time::Instant::now());
        }
        if sharing.is_for_deeper_name {
            self.shared.entry.count_for_retries(&call);
        }
        let call = match sharing.pending.take() {
            _ if is_failure(&call) && !sharing.has_inner_failure => Some(call),
            // An inner guard that outlives the outer one, as with a streamed response, reports when it ends.
            pending if sharing.is_lent => return sharing.pending = pending,
            // A rejection has cut the inner call short.
            Some(inner) if inner.outcome == Outcome::Abandoned && call.outcome == Outcome::Cancelled => None,
            pending => pending.or((!sharing.has_inner_failure && !sharing.is_saved).then_some(call)),
        };
        let permit = sharing.permit.take();
        drop(sharing);
        settle(permit, call);
    }
}

/// Returns whether a permit allows an inner call to `target`. After an earlier inner call, only a recovering service's
/// permit does: a second one might be rejected halfway through the outer call.
fn covers(permit: &Permit<'_>, earlier: Option<&CallReport>, target: &ServiceEntry) -> bool {
    let is_reusable = |earlier: &CallReport| {
        permit.is_from_agent()
            && !permit.may_retry()
            && !permit.is_unconfirmed()
            && earlier.outcome != Outcome::Abandoned
    };
    permit.is_local_probe()
        || permit.entry().path() == target.path() && !permit.is_outdated() && earlier.is_none_or(is_reusable)
}

fn is_failure(call: &CallReport) -> bool {
    matches!(call.outcome, Outcome::Failure | Outcome::Timeout | Outcome::Throttled)
}

/// Reports a call, or returns its permit unused.
fn settle(permit: Option<Permit<'_>>, call: Option<CallReport>) {
    if let Some(permit) = permit {
        permit.deliver(call.unwrap_or(CallReport::of(Outcome::Cancelled)));
    }
}

const HONOURED_FAILURES_MAX: u8 = 10;
