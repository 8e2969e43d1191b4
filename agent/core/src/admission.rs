//! Decides whether a call may go ahead. Every rule by which the agent rejects, delays or paces a call is in `LIMITS`,
//! except for the reserve of a pool that several processes share, which the driver applies first.
//!
//! A limit says whether it refuses a call. Such a *refusal* becomes a rejection only if it is enforced, which
//! `enforcement` decides, and the call does not wait. `outlook` derives from the same list what clients may decide
//! alone, and `discount` lists the failures that do not count. The state of each service stays in `services`.

mod caller_events;
pub mod concurrency;
pub mod discount;
pub mod enforcement;
mod job_pace;
mod limit;
mod outlook;
pub(crate) mod overdue;
pub(crate) mod rate;
mod request;
pub mod short_wait;
pub(crate) mod state;
mod turn;

use crate::breaker::Admission;
use crate::name::SEGMENTS_MAX;
use crate::outcome::Call;
use crate::services::{Rejected, Service, Services};
use crate::time::MonoTime;
use enforcement::Refusals;
use limit::Limit;
pub use outlook::{Located, Outlook};
pub(crate) use request::{Host, Request};

/// The limits, in the order of their checks. The first refusal that is enforced becomes the answer to the call.
const LIMITS: [&dyn Limit; 6] = [
    // A trip or an override explains more than any limit, and has the longest retry time.
    &state::State,
    // Calls that hang also fill `max_concurrent`, so the hang is the better reason.
    &overdue::Overdue,
    &concurrency::Concurrency,
    // A call that another limit refuses must not count as demand for a share of the rate limit.
    &rate::Rate,
    // The remaining limits distribute the permits that the limits above allow.
    &job_pace::JobPace,
    &turn::Turn,
];

pub(crate) struct Decision {
    pub(crate) answer: Result<Admission, Rejected>,
    refusals: Refusals,
}

/// Checks each limit on each level of the path. Changes nothing.
#[inline]
pub(crate) fn decide(host: Host<'_>, request: &Request) -> Decision {
    let mut refusals = Refusals::default();
    for limit in LIMITS {
        if let Some(rejected) = limit.check_path(host, request, &mut refusals) {
            return Decision { answer: Err(rejected), refusals };
        }
    }
    Decision { answer: Ok(if refusals.would_reject { Admission::WouldReject } else { Admission::Allowed }), refusals }
}

impl Decision {
    /// Whether the state of each level has refused the call.
    pub(crate) fn refusing_states(&self) -> [bool; SEGMENTS_MAX] {
        self.refusals.refusing_states
    }

    /// Records the decision's refusals, whether or not they were enforced.
    #[inline]
    pub(crate) fn record(&self, services: &mut Services, request: &Request) {
        for (level, slot) in request.path.slots().iter().enumerate() {
            if self.refusals.refusing_states[level] {
                state::refused(services.at_mut(*slot), request);
            }
            for _ in 0..self.refusals.draws[level] {
                services.at_mut(*slot).breaker.count_refusal();
            }
        }
        if let Err(by) = &self.answer {
            LIMITS.iter().for_each(|limit| limit.rejected(services, request, by));
        }
    }
}

/// Tells the limits that a permit is issued.
#[inline]
pub(crate) fn granted(services: &mut Services, request: &Request) {
    LIMITS.iter().for_each(|limit| limit.granted(services, request));
}

/// Tells the limits the outcome of identical calls, with or without a permit.
#[inline]
pub(crate) fn ended(called: &mut Service, now: MonoTime, call: &Call, calls: u32) {
    LIMITS.iter().for_each(|limit| limit.ended(called, now, call, calls));
}
