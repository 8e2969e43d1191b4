//! The permit that a guard or an adapter keeps during its call.

use std::sync::Arc;
use std::time::Duration;

use super::{GrantSource, Permit};
use crate::call::holder;
use crate::client::Client;
use crate::fast_path::entry::ServiceEntry;
use crate::fast_path::page_call::PageCall;
#[cfg(any(feature = "reqwest", feature = "tower"))]
use crate::fast_path::pass::Pass;
use crate::wire::CallReport;
#[cfg(any(feature = "reqwest", feature = "tower"))]
use crate::wire::{self, Outcome};

/// A permit for `'static` futures. It costs more than a borrowed permit and less than an owned one.
#[derive(Debug)]
pub(crate) enum HeldPermit {
    /// Granted by the page.
    Passed(PageCall<Arc<ServiceEntry>>),
    /// Any other.
    Boxed(Permit<'static>),
}

impl HeldPermit {
    #[inline]
    pub(crate) fn report(self, call: CallReport) {
        self.tell_enclosing(&call);
        match self {
            Self::Passed(passage) => passage.report(call),
            Self::Boxed(permit) => permit.deliver(call),
        }
    }

    /// Tells the holders of permits and the fallbacks around the call.
    #[inline]
    fn tell_enclosing(&self, call: &CallReport) {
        holder::guard_ended(self.entry(), call);
        #[cfg(feature = "fallback")]
        crate::call::inner_outcome::record(call);
    }

    pub(crate) fn entry(&self) -> &Arc<ServiceEntry> {
        match self {
            Self::Passed(passage) => passage.entry(),
            Self::Boxed(permit) => permit.entry(),
        }
    }

    /// Returns whether the page has granted it at once.
    #[cfg(feature = "tower")]
    pub(crate) fn is_only_from_page(&self) -> bool {
        let Self::Boxed(permit) = self else { return true };
        permit.request().is_some() && permit.parts().1.is_ok() && permit.worker_id().is_none()
    }

    pub(crate) fn into_permit(self, client: &Client) -> Permit<'static> {
        match self {
            Self::Passed(passage) => {
                let entry = Arc::clone(passage.entry());
                Permit::boxed(client, &entry, GrantSource::Passed(passage.into_pass()))
            }
            Self::Boxed(permit) => permit,
        }
    }

    pub(crate) fn slow_after(&self) -> Option<Duration> {
        match self {
            Self::Passed(passage) => passage.entry().slow_after(),
            Self::Boxed(permit) => permit.slow_after(),
        }
    }

    #[cfg(any(feature = "reqwest", feature = "tower"))]
    #[inline]
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Passed(passage) => passage.entry().timeout(),
            Self::Boxed(permit) => permit.call_timeout(),
        }
    }
}

#[cfg(any(feature = "reqwest", feature = "tower"))]
impl HeldPermit {
    /// Returns whether this permit was granted as a probe or in a ramp.
    #[inline]
    pub(crate) fn is_recovering(&self) -> bool {
        let Self::Boxed(permit) = self else { return false };
        let state = permit.entry().word().and_then(wire::Word::decision).map(|decision| decision.state);
        (permit.lease().is_some() || permit.is_local_probe())
            && (!permit.may_retry() || matches!(state, Some(wire::State::HalfOpen | wire::State::Ramping)))
    }

    /// Like [`Permit::set_resting`], but the caller must undo each rest exactly once before the call ends.
    #[inline]
    pub(crate) fn set_resting(&mut self, is_resting: bool) {
        match self {
            Self::Passed(passage) => passage.entry().count_resting(is_resting),
            Self::Boxed(permit) => permit.set_resting(is_resting),
        }
    }

    /// Returns a report with the call's duration so far, if it is timed.
    pub(crate) fn so_far(&self, outcome: Outcome) -> CallReport {
        let took = match self {
            Self::Passed(passage) => passage.pass().took(),
            Self::Boxed(permit) => permit.parts().1.map_or_else(|asked| Some(asked.granted_at.elapsed()), Pass::took),
        };
        CallReport { duration_us: took.map(wire::micros), ..CallReport::of(outcome) }
    }

    /// Tells the request scope that a successful response has begun. Its next call may precede the body's end.
    pub(crate) fn responded(&mut self) {
        if let Self::Boxed(permit) = self {
            permit.record_response();
        }
    }

    /// Keeps the call of a stream open. The code around it learns the outcome at the headers, as if it were reported.
    pub(crate) fn defer(self, client: &Client, call: &CallReport) -> Permit<'static> {
        self.tell_enclosing(call);
        let mut permit = self.into_permit(client);
        permit.record_progress();
        permit
    }

    /// Ends the call of a stream that stays open.
    pub(crate) fn established(self, call: CallReport) {
        match (self.is_recovering(), self) {
            (true, Self::Boxed(permit)) => permit.release(call),
            (_, held) => held.report(call),
        }
    }
}

impl From<Permit<'static>> for HeldPermit {
    fn from(permit: Permit<'static>) -> Self {
        Self::Boxed(permit)
    }
}
