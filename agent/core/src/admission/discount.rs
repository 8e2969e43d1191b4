//! The failures that do not count against a service, and what becomes of them.
//!
//! A ramp also disregards errors that do not depend on its load, but those still count (`breaker/in_ramp.rs`).

use std::borrow::Cow;
use std::time::Duration;

use crate::breaker::Grant;
use crate::breaker::state::StateKind;
use crate::calls::answer_times::AnswerTimes;
use crate::calls::counts::{Classified, Sample};
use crate::outcome::{Call, Kind, Outcome, Sequence};
use crate::services::permits::Permit;
use crate::services::users::Caller;
use crate::services::{Path, Service, Services};
use crate::time::MonoTime;

/// A reason why a failure does not count in full. The variants are in the order of their checks, some of which change
/// state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discount {
    /// The caller exited while the service was answering its other calls.
    Exit,
    /// The caller gave up, or its deadline passed, before it had waited long enough to show a hang.
    Impatience,
    /// The caller's own connection pool was exhausted, although the service answers.
    PoolTimeout,
    /// Newer calls have succeeded while this one waited. Such calls end together, and would look like a new outage.
    Overtaken,
    /// The error has no known cause, and may wrap the rejection of an inner guard.
    WrappedRejection,
    /// A quick failure after a trip may come from a dead pooled connection, or from one broken part of the service.
    Remnant,
    /// The call got stuck in a hang from which the service has since recovered.
    PastHang,
    /// The failure is confined to an instance, and callers have another.
    Instance,
}

/// How a discounted call is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The call is not counted at all.
    Cancelled,
    /// The call counts in this host's rates, but neither as a consecutive failure nor towards a cluster-wide trip.
    Unordered,
    /// The call counts only in the totals and the views.
    Withheld,
    /// Like `Withheld`, and its permit is returned, so that the next call replaces it as a probe or in a ramp.
    Returned,
}

impl Discount {
    pub(crate) fn effect(self) -> Effect {
        match self {
            Self::Exit | Self::Impatience | Self::PoolTimeout => Effect::Cancelled,
            Self::Overtaken => Effect::Unordered,
            Self::WrappedRejection | Self::Remnant => Effect::Returned,
            Self::PastHang | Self::Instance => Effect::Withheld,
        }
    }

    /// Returns the discount for a call whose client has disconnected. The call started at `began`, and `succeeded` is
    /// the time of that client's latest success.
    pub fn of_exit(service: &Service, now: MonoTime, began: MonoTime, succeeded: Option<MonoTime>) -> Option<Self> {
        (service.breaker.switches.exits && service.excuses_exit(now, began, succeeded)).then_some(Self::Exit)
    }

    /// Returns the discount for a timeout or an error that came after `waited`.
    pub(crate) fn of_wait(
        service: &Service,
        now: MonoTime,
        is_timeout: bool,
        waited: Option<Duration>,
    ) -> Option<Self> {
        let is_overtaken = if is_timeout { AnswerTimes::is_stale_timeout } else { AnswerTimes::is_error_burst };
        (service.breaker.switches.overtaken
            && is_closed_and_limited(service)
            && is_overtaken(&service.answer_times, now, waited?))
        .then_some(Self::Overtaken)
    }

    /// Returns the discount for a call on a path with a breaker that is not closed.
    pub(crate) fn of_recovery(
        services: &mut Services,
        now: MonoTime,
        probe: u64,
        permit: &Permit,
        call: &Call,
    ) -> Option<Self> {
        let called = services.at(permit.service);
        let is_quick = now.since(permit.since) < called.answer_times.patience();
        if called.breaker.switches.wrapped_rejections
            && is_quick
            && may_be_rejection(services, now, probe, permit, call)
        {
            return Some(Self::WrappedRejection);
        }
        pass_turn(services, now, probe, permit, call).then_some(Self::Remnant)
    }

    /// Returns the discount for a call that started at `began`, if it was stuck in a hang that is over. For a proxy's
    /// calls, hangs are tracked on the level above their instance.
    #[inline]
    pub(crate) fn of_hang(
        services: &Services,
        now: MonoTime,
        caller: Caller,
        path: Path,
        call: &Call,
        began: MonoTime,
    ) -> Option<Self> {
        let has_failed = matches!(call.outcome, Outcome::Timeout | Outcome::Failure);
        let service = services.at(*path.slots().get(usize::from(call.is_balanced)).filter(|_| has_failed)?);
        (service.breaker.switches.past_hangs
            && is_closed_and_limited(service)
            && service.backlogs.get(caller, false)?.is_of_past_hang(now, began))
        .then_some(Self::PastHang)
    }

    /// Returns the discount and the number of these calls that it covers: as many as were announced as failures of an
    /// instance.
    #[inline]
    pub(crate) fn of_instance(service: &mut Service, now: MonoTime, call: &Call, calls: u32) -> Option<(Self, u32)> {
        let (expected, until) = service.instance_failures;
        let applies = now < until
            && service.breaker.switches.instance_failures
            && matches!(service.state(), StateKind::Closed | StateKind::Ramping)
            && matches!(
                service.breaker.policy().classify(call),
                Outcome::Failure | Outcome::Timeout | Outcome::Throttled
            );
        let taken = Some(calls.min(expected)).filter(|taken| applies && *taken > 0)?;
        service.instance_failures.0 -= taken;
        Some((Self::Instance, taken))
    }
}

impl Services {
    /// Returns a call to `name` as it is counted, after discounts. The service need not be tracked.
    pub fn interpret<'c>(&self, now: MonoTime, name: &str, call: &'c Call, out: Duration) -> Cow<'c, Call> {
        match self.find(name) {
            Some(slot) => interpret(self, now, self.path(slot), call, out),
            None if call.outcome == Outcome::Abandoned => {
                let waited = call.duration.unwrap_or(out);
                let outcome = AnswerTimes::default().given_up_alone_after(waited);
                Cow::Owned(Call { outcome, duration: Some(waited), ..call.clone() })
            }
            None => Cow::Borrowed(call),
        }
    }
}

/// Returns a call as it is counted, after discounts. An abandoned call without a discount counts as a timeout. If it
/// has no duration, its time in flight, `out`, is used.
#[inline]
pub(crate) fn interpret<'c>(
    services: &Services,
    now: MonoTime,
    path: Path,
    reported: &'c Call,
    out: Duration,
) -> Cow<'c, Call> {
    let (called, mut call) = (services.at(path.slots()[0]), Cow::Borrowed(reported));
    let discount = match reported.outcome {
        Outcome::Success if called.is_too_long(now, reported.duration) => {
            call.to_mut().outcome = Outcome::Timeout;
            None
        }
        Outcome::Abandoned => {
            call.to_mut().outcome = Outcome::Timeout;
            let waited = *call.to_mut().duration.get_or_insert(out);
            (called.breaker.switches.impatience && path.abandoned_after(services, now, waited) == Outcome::Cancelled)
                .then_some(Discount::Impatience)
        }
        Outcome::Timeout if called.is_excused_pool_timeout(now, reported) => Some(Discount::PoolTimeout),
        Outcome::Timeout if services.is_premature_timeout(now, called, reported) => {
            // The kind distinguishes this call from others that count as cancelled.
            call.to_mut().kind = Some(Kind::timeout());
            Some(Discount::Impatience)
        }
        Outcome::Timeout | Outcome::Failure => {
            Discount::of_wait(called, now, reported.outcome == Outcome::Timeout, reported.duration)
        }
        _ => None,
    };
    match discount.map(Discount::effect) {
        Some(Effect::Cancelled) => call.to_mut().outcome = Outcome::Cancelled,
        Some(Effect::Unordered) => call.to_mut().sequence = Sequence::Unknown,
        Some(Effect::Withheld | Effect::Returned) | None => {}
    }
    call
}

/// Slow failures are discounted only while the limit on overdue calls protects the caller.
fn is_closed_and_limited(service: &Service) -> bool {
    service.may_limit() && service.state() == StateKind::Closed
}

/// Whether a call failed without a known cause while a probe budget or a ramp was rejecting other calls.
fn may_be_rejection(services: &mut Services, now: MonoTime, probe: u64, permit: &Permit, call: &Call) -> bool {
    let path = services.path(permit.service);
    let levels = || path.slots().iter().map(|slot| services.at(*slot));
    let limits = levels().filter(|level| level.opaque.is_doubtful(now, call));
    let was_limited = limits
        .filter_map(|level| match level.breaker.ramp() {
            Some(ramp) => ramp.has_limited_since(permit.since).then_some(true),
            None => level.round.was_limited(probe),
        })
        .max();
    if was_limited == Some(false) {
        path.slots().iter().for_each(|slot| services.at_mut(*slot).opaque.confirm(now));
    }
    was_limited == Some(true)
}

/// Lets the next call probe at once if a breaker of the path excuses this one's failure. Returns whether one does.
fn pass_turn(services: &mut Services, now: MonoTime, probe: u64, permit: &Permit, call: &Call) -> bool {
    let (path, policy) = (services.path(permit.service), services.at(permit.service).breaker.policy());
    let Classified::Counts(sample) = Sample::judge(policy, call) else { return false };
    let mut granted = path.slots().iter().zip(permit.grants).filter(|(_, grant)| *grant != Grant::Unenforced);
    if !granted.any(|(slot, _)| services.at_mut(*slot).breaker.excuse(now, call, sample)) {
        return false;
    }
    for slot in path.slots() {
        let service = services.at_mut(*slot);
        service.evidence.record_unjudged(now, sample, 1);
        service.round.excused(probe);
        service.breaker.spacing.withdrawn();
    }
    true
}
