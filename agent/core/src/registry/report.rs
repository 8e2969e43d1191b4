//! Records the outcome of a call along its service's path, deepest level first.

use std::time::Duration;

use super::held_slots::Borrower;
use super::{Registry, ReportFate, Reported, UnknownPermit};
use crate::admission::discount::{Discount, Effect, interpret};
use crate::admission::{self, concurrency, state};
use crate::breaker::notice::Notice;
use crate::breaker::state::{State, StateKind};
use crate::breaker::{Disposition, Grant, Settled};
use crate::calls::counts::{Classified, Lineage, Sample};
use crate::calls::spans::Span;
use crate::digest::Urgency;
use crate::outcome::{Call, Outcome, Sequence};
use crate::policy::Policy;
use crate::services::SlotId;
use crate::services::permits::{Holder, Permit, PermitId, Unenforced};
use crate::services::users::Caller;
use crate::services::{Context, Path, Unserved};
use crate::time::MonoTime;

/// One completed call with a permit, or several identical ones without.
#[derive(Clone, Copy, Debug)]
struct CompletedCalls<'a> {
    permit: Option<&'a Permit>,
    calls: u16,
    result: CallResult<'a>,
}

/// What is known about the outcome of completed calls.
#[derive(Clone, Copy, Debug)]
enum CallResult<'a> {
    Reported(&'a Call),
    /// The lease expired and the caller is gone.
    Vanished,
    /// The outcome does not count: it may be a rejection, or a lower level has just opened or did not count it.
    Withheld,
}

impl Registry {
    /// Records the outcome of a permitted call, and consumes the permit.
    pub fn report(
        &mut self,
        context: &mut Context<'_>,
        id: PermitId,
        call: &Call,
    ) -> Result<ReportFate, UnknownPermit> {
        self.advance(context);
        let permit = self.permits.take_valid(id, context.now).ok_or(UnknownPermit)?;
        // Root may report for others.
        if let Holder::User(uid) = permit.holder {
            context.caller = Caller::User(uid);
        }
        let path = self.services.path(permit.service);
        // An abandoned call may count as cancelled too, but it did wait for the service.
        let is_returned = call.outcome == Outcome::Cancelled;
        if is_returned {
            self.refund(context.now, &permit);
        }
        let (reported, out) = (call, context.now.since(permit.since));
        let call = interpret(&self.services, context.now, path, reported, out);
        path.record_abandoned(&mut self.services, context.now, reported, out, 1);
        self.note_end(context, path, &call, 1);
        self.end_permitted(context.now, &permit, Some(&call));
        let is_closed = path.slots().iter().all(|slot| self.services.at(*slot).state() == StateKind::Closed);
        let of_recovery = if is_closed { None } else { self.end_probe(context.now, id, &permit, &call) };
        let of_hang = Discount::of_hang(&self.services, context.now, permit.caller, path, &call, permit.since);
        let of_instance = Discount::of_instance(self.services.at_mut(permit.service), context.now, &call, 1);
        let effect = of_recovery.or(of_hang).or(of_instance.map(|(discount, _)| discount)).map(Discount::effect);
        if effect == Some(Effect::Returned) || is_returned && !is_closed {
            self.return_to_ramps(context.now, &permit);
        }
        let result = effect.map_or(CallResult::Reported(&call), |_| CallResult::Withheld);
        let fate = self.settle_permit(context, id, &permit, result);
        if permit.is_probe {
            path.slots().iter().for_each(|slot| self.close_if_unrefuted(context, *slot));
        }
        Ok(fate)
    }

    /// Records `calls` identical, consecutive calls made without permits.
    pub fn report_unasked(
        &mut self,
        context: &mut Context<'_>,
        name: &str,
        call: &Call,
        calls: u32,
    ) -> Result<Reported, Unserved> {
        self.advance(context);
        let Some(slot) = self.resolve(context, name)? else {
            self.untracked += u64::from(calls);
            return Ok(Reported::default());
        };
        let path = self.services.path(slot);
        self.charge_unpermitted(context.now, path, call, calls);
        let (reported, call) = (call, interpret(&self.services, context.now, path, call, Duration::ZERO));
        path.record_abandoned(&mut self.services, context.now, reported, Duration::ZERO, calls);
        self.register_user(context, path);
        self.note_end(context, path, &call, calls);
        self.end_unpermitted(context, path, &call, calls);
        let unenforced = self.note_unenforced(context.now, path, &call, calls);
        let began = context.now.before(call.duration.unwrap_or_default());
        let of_hang = Discount::of_hang(&self.services, context.now, context.caller, path, &call, began);
        let service = self.services.at_mut(slot);
        let of_instance = Discount::of_instance(service, context.now, &call, calls);
        let withheld = of_hang.map_or(of_instance.map_or(0, |(_, calls)| calls), |_| calls);
        service.totals.unasked += u64::from(calls);
        // Successes arrive by the million and are recorded in batches; other outcomes one by one.
        let is_good = call.outcome == Outcome::Success;
        let taken = if is_good { calls } else { (calls - withheld).min(ONE_BY_ONE_MAX) };
        if calls > taken {
            service.note_dropped(context.now, &call, calls - taken);
        }
        let (mut left, mut counted) = (taken, 0);
        while left > 0 {
            let some = if is_good { path.at_once(&self.services, context.now, left) } else { 1 };
            let calls = CompletedCalls { permit: None, calls: some, result: CallResult::Reported(&call) };
            match self.settle_along(context, path, calls) {
                ReportFate::Counted => counted += u32::from(some),
                // If one success is dropped, the rest would be too.
                ReportFate::Dropped | ReportFate::Untracked if is_good => {
                    self.services.at_mut(slot).note_dropped(context.now, &call, left - u32::from(some));
                    break;
                }
                ReportFate::Dropped | ReportFate::Untracked => {}
            }
            left -= u32::from(some);
        }
        self.services.touch(slot);
        Ok(Reported { counted: Some(counted), unenforced })
    }

    /// Records calls that the page allowed in an earlier state. They count in the totals, but in no breaker's window.
    pub fn report_late(&mut self, context: &mut Context<'_>, name: &str, call: &Call, calls: u32) -> Reported {
        self.advance(context);
        let now = context.now;
        let Some(slot) = self.services.find(name) else { return Reported { counted: Some(0), unenforced: None } };
        let path = self.services.path(slot);
        self.charge_unpermitted(now, path, call, calls);
        let unenforced = self.note_unenforced(now, path, call, calls);
        self.end_unpermitted(context, path, call, calls);
        self.count_ended(context.now, path, call, calls);
        for (level, slot) in path.slots().iter().enumerate() {
            let service = self.services.at_mut(*slot);
            if level == 0 {
                service.totals.unasked += u64::from(calls);
                service.note_end(now, call, calls);
            }
            if level == 0 || service.state() != StateKind::Closed {
                service.note_dropped(now, call, calls);
            }
        }
        self.services.touch(slot);
        Reported { counted: Some(0), unenforced }
    }

    /// Takes back the permit of a call that a drill rejects, and counts the call as rejected.
    pub fn revoke(&mut self, context: &mut Context<'_>, permit: PermitId) {
        if let Some(slot) = self.withdraw(context, permit) {
            self.services.at_mut(slot).totals.rejected += 1;
        }
    }

    /// Takes back a permit that was never delivered to its caller. Returns its service.
    pub fn withdraw(&mut self, context: &mut Context<'_>, permit: PermitId) -> Option<SlotId> {
        let slot = self.permits.peek(permit)?.service;
        self.report(context, permit, &Call::of(Outcome::Cancelled)).ok()?;
        let totals = &mut self.services.at_mut(slot).totals;
        totals.granted = totals.granted.saturating_sub(1);
        Some(slot)
    }

    /// Keeps a call that a drill delays out of the limits on calls in flight. Its outcome still counts.
    pub fn exclude_from_limits(&mut self, now: MonoTime, id: PermitId) {
        if let Some(permit) = self.permits.leave_flight(id) {
            self.release_in_flight(id, &permit);
            self.end_permitted(now, &permit, None);
        }
    }

    #[inline]
    fn release_in_flight(&mut self, id: PermitId, permit: &Permit) {
        if permit.is_in_flight {
            concurrency::free_slot(&mut self.services, permit.service, permit.class);
            self.return_slot(Borrower::Permit(id));
        }
    }

    /// Handles the expiry of a probe's lease. A caller that is still connected keeps its permit, and another probe may
    /// start.
    pub(super) fn end_lease(&mut self, context: &mut Context<'_>, id: PermitId) {
        let Some(mut permit) = self.permits.peek(id).copied() else { return };
        for slot in self.services.path(permit.service).slots() {
            self.services.at_mut(*slot).round.failed(id.as_u64());
        }
        match permit.holder {
            Holder::Connection(_) => {
                for (grant, slot) in permit.grants.iter_mut().zip(self.services.path(permit.service).slots()) {
                    *grant = self.services.at_mut(*slot).breaker.mark_overdue(*grant);
                    self.publish_probe_wait(context, *slot);
                }
                self.permits.outlive_lease(id, permit.grants);
            }
            Holder::User(uid) => {
                self.permits.take(id);
                self.end_permitted(context.now, &permit, None);
                context.caller = Caller::User(uid);
                self.settle_permit(context, id, &permit, CallResult::Vanished);
            }
        }
    }

    /// Sweeps the next `slots` cells of the permit table, and releases expired permits without recording an outcome.
    pub fn reclaim(&mut self, now: MonoTime, slots: usize) {
        for _ in 0..slots {
            if let Some((id, permit)) = self.permits.take_stale(now, self.permits_max) {
                let path = self.services.path(permit.service);
                for (grant, slot) in permit.grants.iter().zip(path.slots()) {
                    self.services.at_mut(*slot).breaker.release_overdue(*grant);
                }
                self.release_in_flight(id, &permit);
                self.end_permitted(now, &permit, None);
                self.services.touch(permit.service);
            }
        }
    }

    /// Adds abandoned calls that no breaker has counted to a service's totals, as timeouts.
    pub fn count_abandoned(&mut self, slot: SlotId, calls: u32) {
        self.services.at_mut(slot).totals.ended.count(Outcome::Timeout, calls);
    }

    /// Counts a completed call for one level of its path, without its ancestors.
    pub fn count_ended_alone(&mut self, name: &str, call: &Call) {
        if let Some(slot) = self.services.find(name).filter(|_| has_ended(call)) {
            self.services.at_mut(slot).ended_total += 1;
        }
    }

    #[inline]
    fn count_ended(&mut self, now: MonoTime, path: Path, call: &Call, calls: u32) {
        if has_ended(call) {
            for slot in path.slots() {
                let service = self.services.at_mut(*slot);
                service.ended_total += u64::from(calls);
                service.breaker.note_ended(now, call);
            }
        }
    }

    /// Records what completed calls show in any state, even if no window counts them.
    #[inline]
    fn note_end(&mut self, context: &mut Context<'_>, path: Path, call: &Call, calls: u32) {
        self.count_ended(context.now, path, call, calls);
        let called = self.services.at_mut(path.slots()[0]);
        called.note_end(context.now, call, calls);
        if let (Outcome::Success | Outcome::Ignored, Some(took)) = (call.outcome, call.duration) {
            called.answer_times.note(took);
        }
        admission::ended(called, context.now, call, calls);
        if call.outcome != Outcome::Success {
            self.services.follow_short_deadlines(context.now, path.slots()[0], call);
        }
        self.review_pace(context, path.slots()[0]);
        let has_failed = matches!(call.outcome, Outcome::Failure | Outcome::Timeout | Outcome::Throttled);
        if has_failed && call.is_balanced {
            self.services.compare_instance(context.now, path.slots()[0]);
        }
        for slot in path.slots() {
            let service = self.services.at_mut(*slot);
            service.answer_times.note_order(context.now, call.outcome, call.duration, calls);
            if has_failed && service.state() == StateKind::Closed {
                service.opaque.record(context.now, call);
                service.breaker.before.misses = service.backlogs.usual_misses().unwrap_or_default();
                if service.backlogs.on_time() > 1 {
                    service.breaker.note_parallel_failure(context.now);
                }
            }
            service.breaker.note_retry_after(context.now, call, context.rng);
            if call.retry_after.is_some() && service.cluster_trip().is_some() {
                self.propagate(context, *slot, None);
            }
        }
    }

    /// Counts calls without a permit that a fully enforced policy would have rejected. The page or a proxy allowed
    /// them, so their report is the first that the agent knows of them.
    #[inline]
    fn note_unenforced(&mut self, now: MonoTime, path: Path, call: &Call, calls: u32) -> Option<Unenforced> {
        let is_unenforced = calls > 0 && state::was_unenforced(&self.services, path, now, call);
        if is_unenforced {
            self.services.at_mut(path.slots()[0]).totals.would_reject += u64::from(calls);
        }
        is_unenforced.then_some(Unenforced::Restriction)
    }

    fn settle_permit(
        &mut self,
        context: &mut Context<'_>,
        id: PermitId,
        permit: &Permit,
        result: CallResult<'_>,
    ) -> ReportFate {
        let path = self.services.path(permit.service);
        self.release_in_flight(id, permit);
        let fate = self.settle_along(context, path, CompletedCalls { permit: Some(permit), calls: 1, result });
        path.slots().iter().for_each(|slot| self.publish_probe_wait(context, *slot));
        self.services.touch(permit.service);
        fate
    }

    /// Records the outcome on every level of a path, the deepest first. Once one opens by this outcome, or has dropped
    /// it while it was Open, HalfOpen, Ramping or Disabled, the outcome is not counted above it.
    fn settle_along(&mut self, context: &mut Context<'_>, path: Path, mut ended: CompletedCalls<'_>) -> ReportFate {
        let mut fate = ReportFate::Counted;
        for level in 0..path.slots().len() {
            let (disposition, has_opened) = self.settle_at(context, path, level, ended);
            let service = self.services.at_mut(path.slots()[level]);
            if disposition == Disposition::Dropped {
                match ended.result {
                    CallResult::Reported(call) => service.note_dropped(context.now, call, ended.calls.into()),
                    CallResult::Vanished | CallResult::Withheld => service.totals.dropped += u64::from(ended.calls),
                }
                if level == 0 {
                    fate = ReportFate::Dropped;
                }
            }
            if has_opened || service.withholds(disposition) {
                ended.result = CallResult::Withheld;
            }
        }
        fate
    }

    /// Records the outcome on one level. Returns how it was counted, and whether it opened that level.
    #[inline]
    fn settle_at(
        &mut self,
        context: &mut Context<'_>,
        path: Path,
        level: usize,
        ended: CompletedCalls<'_>,
    ) -> (Disposition, bool) {
        let slot = path.slots()[level];
        let judged = ended.judged(self.services.at(slot).breaker.policy(), path.lineage(&self.services, level));
        let grant = ended.permit.map(|permit| permit.grants[level]);
        if let Some(Grant::Probe(serial)) = grant {
            let fate = self.take_part(context, slot, |part| part.settle_probe(serial, judged));
            let service = self.services.at_mut(slot);
            if let (Disposition::Probe(sample), Some(_)) = (fate, service.cluster_trip()) {
                service.evidence.record_unjudged(context.now, sample, 1);
                service.breaker.note_probe(context.now, sample);
            }
            return (fate, matches!(fate, Disposition::Probe(sample) if sample.is_failure()));
        }
        if matches!(self.services.at(slot).breaker.state(), State::HalfOpen { .. }) {
            let ramp_inputs = self.cluster.ramp_inputs(context.now, self.services.at(slot), None);
            self.services.at_mut(slot).breaker.ramp_inputs = ramp_inputs;
        }
        let is_exempt = self.services.at(slot).exempts(context.caller);
        let breaker = &mut self.services.at_mut(slot).breaker;
        let was_degraded = breaker.degradation(context.now).is_some();
        let Settled { fate, mut notice } = match grant {
            _ if is_exempt => self.settle_exempt(context, slot, judged),
            Some(grant) => breaker.settle(context.now, grant, judged, context.rng),
            None => breaker.settle_unasked(context.now, judged, context.rng),
        };
        if let Disposition::InWindow(sample) = fate
            && !is_exempt
        {
            if sample.is_failure() {
                self.cluster.unwell.insert(slot);
            }
            path.note_in_window(&mut self.services, context.now, level, sample);
            notice = self.services.at_mut(slot).count_for_user(context, sample, notice);
        }
        if notice.is_none() && self.services.at(slot).breaker.would_trip.is_some() {
            notice = self.services.trip_unless_child_to_blame(context, slot);
        }
        let opens = notice.as_ref().and_then(Notice::trip).is_some();
        let was_failing = self.services.at(slot).evidence.row > 0;
        let evidence = match fate {
            Disposition::InWindow(sample) | Disposition::Probe(sample) => {
                self.record_evidence(context.now, path, level, sample)
            }
            Disposition::Answered | Disposition::Nowhere | Disposition::Dropped => None,
        };
        // Without a notice, only degraded mode or a sustained condition can have changed the outlook or the deadline.
        let breaker = &self.services.at(slot).breaker;
        let is_degraded = was_degraded || breaker.degradation(context.now).is_some();
        if notice.is_some() || is_degraded || breaker.policy().conditions.sustained.is_some() {
            self.own_change(context, slot, notice);
        }
        if was_failing && self.cluster.has_news_of_success(context.now, self.services.at_mut(slot)) {
            self.alert(context, slot, Urgency::Poll);
        }
        let fails = evidence.is_some_and(|calls| calls.failed > 0);
        (fate, fails && self.judge_failure(context, slot) || opens)
    }

    /// Adds an outcome to the evidence that the cluster judges, unless it is discounted.
    #[inline]
    fn record_evidence(&mut self, now: MonoTime, path: Path, level: usize, sample: Sample) -> Option<Span> {
        let service = self.services.at_mut(path.slots()[level]);
        if sample.is_failure() && Discount::of_wait(service, now, sample.is_timeout(), sample.duration()).is_some() {
            service.evidence.record_unjudged(now, sample, sample.calls());
            return None;
        }
        path.record_own(&mut self.services, now, level, sample)
    }

    /// Judges the service and alerts peers after a local failure. Returns whether the service opened.
    #[cold]
    fn judge_failure(&mut self, context: &mut Context<'_>, slot: SlotId) -> bool {
        let before = self.services.at(slot).state();
        self.consider(context, slot);
        if let Some(urgency) = self.cluster.call_failed(context.now, slot, self.services.at_mut(slot)) {
            self.alert(context, slot, urgency);
        }
        before != StateKind::Open && self.services.at(slot).state() == StateKind::Open
    }

    /// Registers the caller as a user of every service on the path.
    #[inline]
    pub(super) fn register_user(&mut self, context: &mut Context<'_>, path: Path) {
        for slot in path.slots() {
            let service = self.services.at_mut(*slot);
            self.unisolated += u64::from(service.users.is_beyond_limit(context.caller));
            if service.users.register_user(context.now, context.caller, &service.breaker) && service.goes_on_for_some()
            {
                self.propagate(context, *slot, None);
            }
        }
    }

    /// Records the outcome of an exempt user's call while the calls of other users are rejected.
    #[cold]
    fn settle_exempt(&mut self, context: &mut Context<'_>, slot: SlotId, judged: Classified) -> Settled {
        let sample = match judged {
            Classified::Counts(sample) => sample,
            Classified::Answered => return Settled::quietly(Disposition::Answered),
            Classified::Nowhere | Classified::Vanished(_) => return Settled::quietly(Disposition::Nowhere),
        };
        let service = self.services.at_mut(slot);
        service.users.note(context.now, context.caller, sample, context.rng);
        let good = service.users.good_calls(context.now, context.caller);
        let notice = service.breaker.close_unprobed(context.now, good);
        if notice.is_none() && !service.exempts(context.caller) {
            self.propagate(context, slot, None);
        }
        Settled { fate: Disposition::InWindow(sample), notice }
    }
}

impl CompletedCalls<'_> {
    fn judged(self, policy: &Policy, lineage: Lineage) -> Classified {
        match self.result {
            CallResult::Withheld => Classified::Nowhere,
            CallResult::Vanished => Classified::Vanished(lineage),
            CallResult::Reported(call) => match Sample::judge(policy, call) {
                Classified::Counts(mut sample) => {
                    sample.lineage = lineage;
                    sample = match call.sequence {
                        Sequence::Known => sample,
                        Sequence::KnownForInstance if lineage == Lineage::default() => sample,
                        Sequence::KnownForInstance | Sequence::Unknown => sample.unordered(),
                    };
                    Classified::Counts(sample.times(self.calls))
                }
                judged => judged,
            },
        }
    }
}

fn has_ended(call: &Call) -> bool {
    !matches!(call.outcome, Outcome::Cancelled | Outcome::Abandoned)
}

/// Most calls of one report that are recorded one by one; the rest are dropped. Clients may not report more failures
/// than this, but a million slow successes can turn into timeouts and would stall the agent.
const ONE_BY_ONE_MAX: u32 = 16_384;
