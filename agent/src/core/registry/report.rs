//! Records the outcome of a call along its service's path, deepest level first.

use std::time::Duration;

use super::{Registry, ReportFate, UnknownPermit};
use crate::core::breaker::notice::Notice;
use crate::core::breaker::state::{State, StateKind};
use crate::core::breaker::{Disposition, Grant, Settled};
use crate::core::calls::counts::{Classified, Lineage, Sample};
use crate::core::outcome::{Call, Outcome, Sequence};
use crate::core::policy::Policy;
use crate::core::services::permits::{Holder, Permit, PermitId};
use crate::core::services::users::Caller;
use crate::core::services::{Path, Turn, Unserved};
use crate::core::time::MonoTime;

/// One completed call with a permit, or several identical ones without.
#[derive(Clone, Copy, Debug)]
struct CompletedCalls<'a> {
    permit: Option<&'a Permit>,
    calls: u16,
    result: CallResult<'a>,
}

/// What is known about their outcome.
#[derive(Clone, Copy, Debug)]
enum CallResult<'a> {
    Reported(&'a Call),
    /// The lease expired and the caller is gone.
    Vanished,
    /// A lower level withholds the outcome, because it has just opened or did not count it.
    Withheld,
}

impl Registry {
    /// Records the outcome of a permitted call, and consumes the permit.
    pub fn report(&mut self, turn: &mut Turn<'_>, permit: PermitId, call: &Call) -> Result<ReportFate, UnknownPermit> {
        self.advance(turn);
        let permit = self.permits.take_valid(permit, turn.now).ok_or(UnknownPermit)?;
        // Root may report for others.
        if let Holder::User(uid) = permit.holder {
            turn.caller = Caller::User(uid);
        }
        let path = self.services.path(permit.service);
        let call = path.interpret(&self.services, turn.now, call, turn.now.since(permit.since));
        self.note_end(turn, path, &call, 1);
        Ok(self.settle_permit(turn, &permit, CallResult::Reported(&call)))
    }

    /// Records `calls` identical, consecutive calls made without permits. Returns how many were counted (the rest were
    /// dropped), or `None` if the service is not tracked.
    pub fn report_unasked(
        &mut self,
        turn: &mut Turn<'_>,
        name: &str,
        call: &Call,
        calls: u32,
    ) -> Result<Option<u32>, Unserved> {
        self.advance(turn);
        let Some(place) = self.resolve(turn, name)? else {
            self.untracked += u64::from(calls);
            return Ok(None);
        };
        let path = self.services.path(place);
        let call = path.interpret(&self.services, turn.now, call, Duration::ZERO);
        self.register_user(turn, path);
        self.note_end(turn, path, &call, calls);
        let service = self.services.at_mut(place);
        service.totals.unasked += u64::from(calls);
        // Successes arrive by the million and are recorded in batches; other outcomes one by one.
        let is_good = call.outcome == Outcome::Success;
        let taken = if is_good { calls } else { calls.min(ONE_BY_ONE_MAX) };
        service.totals.dropped += u64::from(calls - taken);
        let (mut left, mut counted) = (taken, 0);
        while left > 0 {
            let some = if is_good { path.at_once(&self.services, turn.now, left) } else { 1 };
            let calls = CompletedCalls { permit: None, calls: some, result: CallResult::Reported(&call) };
            match self.settle_along(turn, path, calls) {
                ReportFate::Counted => counted += u32::from(some),
                // If one success is dropped, the rest would be too.
                ReportFate::Dropped | ReportFate::Untracked if is_good => {
                    self.services.at_mut(place).totals.dropped += u64::from(left - u32::from(some));
                    break;
                }
                ReportFate::Dropped | ReportFate::Untracked => {}
            }
            left -= u32::from(some);
        }
        self.services.touch(place);
        Ok(Some(counted))
    }

    /// The lease of a probe is over. A caller that is still connected keeps its permit, and another probe may go.
    pub(super) fn end_lease(&mut self, turn: &mut Turn<'_>, id: PermitId) {
        let Some(mut permit) = self.permits.peek(id).copied() else { return };
        match permit.holder {
            Holder::Connection(_) => {
                for (grant, place) in permit.grants.iter_mut().zip(self.services.path(permit.service).places()) {
                    *grant = self.services.at_mut(*place).breaker.mark_overdue(*grant);
                    self.publish_probe_wait(turn, *place);
                }
                self.permits.outlive_lease(id, permit.grants);
            }
            Holder::User(uid) => {
                self.permits.take(id);
                turn.caller = Caller::User(uid);
                self.settle_permit(turn, &permit, CallResult::Vanished);
            }
        }
    }

    /// Sweeps the next `places` cells of the permit table, and releases expired permits without recording an outcome.
    pub fn reclaim(&mut self, now: MonoTime, places: usize) {
        for _ in 0..places {
            if let Some(permit) = self.permits.take_stale(now, self.permits_max) {
                let path = self.services.path(permit.service);
                for (grant, place) in permit.grants.iter().zip(path.places()) {
                    self.services.at_mut(*place).breaker.release_overdue(*grant);
                }
                path.call_ended(&mut self.services);
                self.services.touch(permit.service);
            }
        }
    }

    /// Records what completed calls show in any state, even if no window counts them.
    #[inline]
    fn note_end(&mut self, turn: &mut Turn<'_>, path: Path, call: &Call, calls: u32) {
        self.services.at_mut(path.places()[0]).note_end(turn.now, call, calls);
        for place in path.places() {
            let service = self.services.at_mut(*place);
            service.answer_times.note_order(turn.now, call.outcome, calls);
            service.breaker.note_retry_after(turn.now, call, turn.rng);
            if call.retry_after.is_some() && service.opening().is_some() {
                self.propagate(turn, *place, None);
            }
        }
    }

    fn settle_permit(&mut self, turn: &mut Turn<'_>, permit: &Permit, result: CallResult<'_>) -> ReportFate {
        let path = self.services.path(permit.service);
        path.call_ended(&mut self.services);
        let told = self.settle_along(turn, path, CompletedCalls { permit: Some(permit), calls: 1, result });
        path.places().iter().for_each(|place| self.publish_probe_wait(turn, *place));
        self.services.touch(permit.service);
        told
    }

    /// Records the outcome on every level of a path, the deepest first. Once one opens by this outcome, or has dropped
    /// it while it was Open, HalfOpen, Ramping or Disabled, the outcome is not counted above it.
    fn settle_along(&mut self, turn: &mut Turn<'_>, path: Path, mut ended: CompletedCalls<'_>) -> ReportFate {
        let mut told = ReportFate::Counted;
        for level in 0..path.places().len() {
            let (fate, has_opened) = self.settle_at(turn, path, level, ended);
            let service = self.services.at_mut(path.places()[level]);
            if has_opened || service.withholds(fate) {
                ended.result = CallResult::Withheld;
            }
            if fate == Disposition::Dropped {
                service.totals.dropped += u64::from(ended.calls);
                if level == 0 {
                    told = ReportFate::Dropped;
                }
            }
        }
        told
    }

    /// Records the outcome on one level. Returns how it was counted, and whether it opened that level.
    #[inline]
    fn settle_at(
        &mut self,
        turn: &mut Turn<'_>,
        path: Path,
        level: usize,
        ended: CompletedCalls<'_>,
    ) -> (Disposition, bool) {
        let place = path.places()[level];
        let judged = ended.judged(self.services.at(place).breaker.policy(), path.lineage(&self.services, level));
        let grant = ended.permit.map(|permit| permit.grants[level]);
        if let Some(Grant::Probe(serial)) = grant {
            let fate = self.take_part(turn, place, |part| part.settle_probe(serial, judged, level));
            return (fate, matches!(fate, Disposition::Probe(sample) if sample.is_failure()));
        }
        if matches!(self.services.at(place).breaker.state(), State::HalfOpen { .. }) {
            let back = self.cluster.ramp_inputs(turn.now, self.services.at(place), None);
            self.services.at_mut(place).breaker.back = back;
        }
        let is_exempt = self.services.at(place).exempts(turn.caller);
        let breaker = &mut self.services.at_mut(place).breaker;
        let was_degraded = breaker.degradation(turn.now).is_some();
        let Settled { fate, mut notice } = match grant {
            _ if is_exempt => self.settle_exempt(turn, place, judged),
            Some(grant) => breaker.settle(turn.now, grant, judged, turn.rng),
            None => breaker.settle_unasked(turn.now, judged, turn.rng),
        };
        if let Disposition::InWindow(sample) = fate
            && !is_exempt
        {
            if sample.is_failure() {
                self.cluster.unwell.insert(place);
            }
            path.note_in_window(&mut self.services, turn.now, level, sample);
            notice = self.services.at_mut(place).count_for_user(turn, sample, notice);
        }
        if notice.is_none() && self.services.at(place).breaker.would_trip.is_some() {
            notice = self.services.trip_unless_child_to_blame(turn, place);
        }
        let opens = notice.as_ref().and_then(Notice::opening).is_some();
        let testified = match fate {
            Disposition::InWindow(sample) | Disposition::Probe(sample) => {
                path.testify(&mut self.services, turn.now, level, sample)
            }
            Disposition::Answered | Disposition::Nowhere | Disposition::Dropped => None,
        };
        // Without a notice, only degraded mode or a sustained condition can have changed the outlook or the deadline.
        let breaker = &self.services.at(place).breaker;
        let is_degraded = was_degraded || breaker.degradation(turn.now).is_some();
        if notice.is_some() || is_degraded || breaker.policy().conditions.sustained.is_some() {
            self.own_change(turn, place, notice);
        }
        let fails = testified.is_some_and(|calls| calls.failed > 0);
        (fate, fails && self.judge_failure(turn, place) || opens)
    }

    /// Judges the service and alerts peers after a local failure. Returns whether the service opened.
    #[cold]
    fn judge_failure(&mut self, turn: &mut Turn<'_>, place: u32) -> bool {
        let before = self.services.at(place).state();
        self.consider(turn, place);
        if let Some(urgency) = self.cluster.call_failed(turn.now, place, self.services.at_mut(place)) {
            self.alert(turn, place, urgency);
        }
        before != StateKind::Open && self.services.at(place).state() == StateKind::Open
    }

    /// Registers the caller as a user of every service on the path.
    #[inline]
    pub(super) fn register_user(&mut self, turn: &mut Turn<'_>, path: Path) {
        for place in path.places() {
            let service = self.services.at_mut(*place);
            self.unisolated += u64::from(service.users.is_beyond_limit(turn.caller));
            if service.users.register_user(turn.now, turn.caller, &service.breaker) && service.goes_on_for_some() {
                self.propagate(turn, *place, None);
            }
        }
    }

    /// Records the outcome of an exempt user's call while other users are refused.
    #[cold]
    fn settle_exempt(&mut self, turn: &mut Turn<'_>, place: u32, judged: Classified) -> Settled {
        let sample = match judged {
            Classified::Counts(sample) => sample,
            Classified::Answered => return Settled::quietly(Disposition::Answered),
            Classified::Nowhere | Classified::Vanished(_) => return Settled::quietly(Disposition::Nowhere),
        };
        let service = self.services.at_mut(place);
        service.users.note(turn.now, turn.caller, sample, turn.rng);
        let good = service.users.good_calls(turn.now, turn.caller);
        let notice = service.breaker.close_unprobed(turn.now, good);
        if notice.is_none() && !service.exempts(turn.caller) {
            self.propagate(turn, place, None);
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

/// Most calls of one report that are recorded one by one; the rest are dropped. Clients may not report more failures
/// than this, but a million slow successes can turn into timeouts and would stall the agent.
const ONE_BY_ONE_MAX: u32 = 16_384;
