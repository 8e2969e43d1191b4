//! Applies the [admission] of a call along its service's path: every level grants it, or none does.

use std::time::Duration;

use super::{Answer, Ask, Granted, Registry};
use crate::admission::enforcement::STATE;
use crate::admission::{self, Host, Located, Request, overdue};
use crate::backlog::CallSource;
use crate::breaker::state::StateKind;
use crate::breaker::{Admission, Grant};
use crate::calls::wait::WaitClass;
use crate::name::SEGMENTS_MAX;
use crate::outcome::{Call, Outcome};
use crate::policy::{PolicyResolver, Rate, Recovery};
use crate::recovery::ramp::{CallLimits, Ramp};
use crate::services::SlotId;
use crate::services::permits::{Permit, PermitId, Unenforced};
use crate::services::users::Caller;
use crate::services::{Context, Rejected, Unserved};
use crate::time::MonoTime;

impl Registry {
    /// Decides whether a call may go ahead, and issues its permit if so.
    pub fn acquire(&mut self, context: &mut Context<'_>, ask: Ask<'_>) -> Result<Answer, Unserved> {
        self.acquire_inside(context, ask, None)
    }

    /// As [`Self::acquire`], for a call that may borrow the slot that is `held` for its outer guard.
    pub fn acquire_inside(
        &mut self,
        context: &mut Context<'_>,
        ask: Ask<'_>,
        held: Option<PermitId>,
    ) -> Result<Answer, Unserved> {
        self.advance(context);
        self.reclaim(context.now, HAND_STEPS);
        let (slot, has_room) = match self.resolve(context, ask.service)? {
            Some(slot) => (Some(slot), self.permits.has_room(self.permits_max)),
            // Calls to a service that is not tracked are still rejected if an ancestor rejects them.
            None => (self.services.nearest(ask.service, context.policies)?, false),
        };
        let answer = slot.map_or(Answer::Untracked, |slot| self.admit(context, slot, ask, held, has_room));
        self.untracked += u64::from(answer == Answer::Untracked);
        Ok(answer)
    }

    fn admit(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        ask: Ask<'_>,
        held: Option<PermitId>,
        has_room: bool,
    ) -> Answer {
        let path = self.services.path(slot);
        self.register_user(context, path);
        let request = Request {
            borrows_from: held.and_then(|held| self.level_of_hold(path, (ask.holder, held))),
            source: ask.source,
            is_picked: ask.is_picked,
            needs_answer_now: ask.needs_answer_now(),
            ..Request::plain(context.now, context.caller, path, has_room)
        };
        if let Some(wait) = overdue::wait(self.host(), &request) {
            self.update_backlogs(context.now, path, context.caller, |backlog, _, _| backlog.record_wait(context.now));
            return Answer::Rejected(wait);
        }
        let wait = ask.source.wait;
        if wait.is_attempt() {
            self.record_waiting(context, slot, wait.class, 0);
        }
        self.review_pace(context, slot);
        self.note_asked(context, &request, ask);
        let decision = admission::decide(self.host(), &request);
        decision.record(&mut self.services, &request);
        let refusing = decision.refusing_states();
        let answer = match decision.answer {
            Err(rejected) if wait.is_attempt() => {
                self.record_refused_attempt(context, path, wait, &rejected);
                self.update_backlogs(context.now, path, context.caller, |backlog, _, _| {
                    backlog.record_source(context.now, ask.source);
                    backlog.record_wait(context.now);
                });
                Answer::Rejected(rejected)
            }
            Err(rejected) => {
                self.services.at_mut(slot).totals.rejected += 1;
                self.update_backlogs(context.now, path, context.caller, |backlog, _, _| {
                    backlog.record_source(context.now, ask.source);
                    backlog.record_rejection(context.now);
                });
                Answer::Rejected(rejected)
            }
            Ok(how) if has_room => {
                let granted = self.grant_along(context, &request, how, refusing, ask);
                if let Some(lender) = request.borrows_from.and(held) {
                    self.lend_slot((ask.holder, lender), granted.permit);
                }
                Answer::Granted(granted)
            }
            Ok(_) => Answer::Untracked,
        };
        path.slots().iter().for_each(|slot| self.publish_probe_wait(context, *slot));
        self.services.touch(slot);
        answer
    }

    fn host(&self) -> Host<'_> {
        Host { services: &self.services, cluster: &self.cluster }
    }

    /// Records demand on every level of the path.
    fn note_asked(&mut self, context: &mut Context<'_>, request: &Request, ask: Ask<'_>) {
        for (level, slot) in request.path.slots().iter().enumerate() {
            let service = self.services.at_mut(*slot);
            service.last_asked = Some(context.now);
            let waiters = service.waiters.as_mut().filter(|_| request.needs_slot(level));
            let priority =
                waiters.and_then(|waiters| waiters.asked(context.now, ask.source.wait, service.in_flight_total));
            if request.continues(level, service) {
                service.breaker.continued(context.now);
            } else if service.state() != StateKind::Closed {
                // A client picks every call in shadow mode, and so does a library in a fully enforced adaptive ramp.
                let is_adaptive = ask.holder.is_connected() && service.breaker.ramp().is_some_and(Ramp::is_adaptive);
                let enforced = STATE.share(&self.services, request.path, level);
                let picks_all = enforced == Some(Rate::percent(0)) || is_adaptive && enforced == Some(Rate::ALL);
                self.services.at_mut(*slot).breaker.asked(context.now, ask.is_picked && !picks_all, priority);
                self.earn_probe(context, *slot, 1);
                self.take_part(context, *slot, |part| part.asked());
            }
        }
    }

    /// Counts calls towards an early probe. The calls of an exempt user need no probe, and do not count.
    fn earn_probe(&mut self, context: &mut Context<'_>, slot: SlotId, calls: u32) {
        let service = self.services.at_mut(slot);
        if !service.exempts(context.caller) && service.breaker.earn_probe(context.now, calls) {
            self.propagate(context, slot, None);
        }
    }

    /// Returns whether and how a call would be admitted. Changes nothing. An untracked service counts as Closed.
    pub fn query(
        &self,
        now: MonoTime,
        caller: Caller,
        name: &str,
        policies: &dyn PolicyResolver,
    ) -> Result<Result<Admission, Rejected>, Unserved> {
        self.query_from(now, caller, CallSource::default(), name, policies)
    }

    /// As [`Self::query`], for a call from this source.
    pub fn query_from(
        &self,
        now: MonoTime,
        caller: Caller,
        source: CallSource,
        name: &str,
        policies: &dyn PolicyResolver,
    ) -> Result<Result<Admission, Rejected>, Unserved> {
        let Some(slot) = self.services.nearest(name, policies)? else { return Ok(Ok(Admission::Allowed)) };
        let request = Request::plain(now, caller, self.services.path(slot), self.permits.has_room(self.permits_max));
        Ok(admission::decide(self.host(), &Request { source, ..request }).answer)
    }

    /// Finds or creates a service. Returns `None` if there is no room, or if its path has different slow-call
    /// thresholds, because a client can count against only one.
    pub fn locate(&mut self, context: &mut Context<'_>, name: &str) -> Result<Option<Located>, Unserved> {
        self.advance(context);
        let Some(slot) = self.resolve(context, name)? else { return Ok(None) };
        self.services.touch(slot);
        let path = self.services.path(slot);
        self.register_user(context, path);
        let mut limits = path.slots().iter().flat_map(|slot| self.services.at(*slot).breaker.policy().slow_limits());
        let slow = limits.next();
        if limits.any(|limit| Some(limit) != slow) {
            return Ok(None);
        }
        for slot in path.slots() {
            self.services.at_mut(*slot).is_located = true;
            self.publish_probe_wait(context, *slot);
        }
        let timeout = self.services.at(slot).call_timeout();
        Ok(Some(Located { slot, timeout, slow }))
    }

    /// Records calls that a client granted and rejected by itself, following the published outlook.
    pub fn used(&mut self, context: &mut Context<'_>, name: &str, granted: u32, rejected: u32) -> Result<(), Unserved> {
        self.advance(context);
        let Some(slot) = self.resolve(context, name)? else { return Ok(()) };
        let path = self.services.path(slot);
        for slot in path.slots() {
            let service = self.services.at_mut(*slot);
            service.last_asked = Some(context.now);
            if service.state() != StateKind::Closed {
                service.breaker.demand.asked(context.now, granted.saturating_add(rejected).min(WANTED_MAX));
                service.breaker.spacing.rejected(rejected);
                if rejected > 0 && service.state() == StateKind::HalfOpen && service.probe_wait.is_none() {
                    service.round.note_missed_turn();
                }
                self.earn_probe(context, *slot, granted.saturating_add(rejected));
                self.take_part(context, *slot, |part| part.asked());
            }
        }
        let totals = &mut self.services.at_mut(slot).totals;
        totals.granted += u64::from(granted);
        totals.rejected += u64::from(rejected);
        self.services.touch(slot);
        Ok(())
    }

    /// Records the state and the rejections of an application's own breaker. They decide nothing here.
    pub fn record_application_breaker(&mut self, now: MonoTime, slot: SlotId, is_rejecting: bool, rejected: u32) {
        let service = self.services.at_mut(slot);
        service.application_rejects_until = if is_rejecting { now + APPLICATION_STATE_LASTS } else { now };
        service.totals.rejected += u64::from(rejected);
        self.services.touch(slot);
    }

    /// Counts calls that a proxy has forwarded without a permit as allowed, for the instance and for its service.
    pub fn count_forwarded(&mut self, name: &str, call: &Call, calls: u32) {
        let Some(slot) = self.services.find(name).filter(|_| call.outcome != Outcome::Cancelled) else { return };
        for slot in self.services.path(slot).slots().iter().take(1 + usize::from(call.is_balanced)) {
            self.services.at_mut(*slot).totals.granted += u64::from(calls);
        }
    }

    /// Records calls that reach an instance even while it is open. They earn its probes, as rejected calls would.
    pub fn record_instance_calls(&mut self, context: &mut Context<'_>, instance: &str, calls: u32) {
        if let Some(slot) = self.services.find(instance) {
            self.services.at_mut(slot).last_asked = Some(context.now);
            self.earn_probe(context, slot, calls);
        }
    }

    /// Issues a permit. The `refusing` levels grant nothing, and will not count the outcome.
    fn grant_along(
        &mut self,
        context: &mut Context<'_>,
        request: &Request,
        how: Admission,
        refusing: [bool; SEGMENTS_MAX],
        ask: Ask<'_>,
    ) -> Granted {
        let path = request.path;
        let called = self.services.at(path.slots()[0]);
        let (policy, timeout) = (called.breaker.policy(), ask.timeout.or(called.call_timeout()));
        // A lease is never shorter than the call's timeout.
        let lease = policy.half_open.permit_lease.max(timeout.unwrap_or(Duration::ZERO));
        let known_for = if ask.holder.is_connected() { Duration::MAX } else { lease };
        let limits = CallLimits { timeout, lease: known_for };
        let mut grants = [Grant::Unenforced; SEGMENTS_MAX];
        let mut is_probe = false;
        for (level, slot) in path.slots().iter().enumerate() {
            let service = self.services.at_mut(*slot);
            // An exempt user's calls bypass the state, and need no grant.
            if refusing[level] || service.exempts(context.caller) {
                continue;
            }
            if service.cluster_trip().is_some() {
                is_probe = true;
                let is_extra = service.round.has_room(context.now) || request.continues(level, service);
                grants[level] = self.take_part(context, *slot, |part| part.grant_probe(is_extra));
                continue;
            }
            let (grant, notice) = service.breaker.grant(context.now, limits);
            is_probe |= service.state() == StateKind::HalfOpen;
            grants[level] = grant;
            if notice.is_some() {
                self.own_change(context, *slot, notice);
            }
        }
        if is_probe {
            path.compare_with_siblings(&mut self.services, context.now);
        }
        let slot = path.slots()[0];
        let unenforced = if how != Admission::WouldReject {
            None
        } else if refusing.contains(&true) || !self.is_only_rate_limited(path) {
            Some(Unenforced::Restriction)
        } else {
            // A rate limit would only delay a job.
            (ask.source.wait.class != WaitClass::Job).then_some(Unenforced::RateLimit)
        };
        self.update_backlogs(context.now, path, context.caller, |backlog, child, _| {
            backlog.record_source(context.now, ask.source);
            backlog.begin(context.now, 1, child);
        });
        let service = self.services.at_mut(slot);
        service.totals.granted += 1;
        service.totals.would_reject += u64::from(unenforced.is_some());
        // A probe that hangs must not hide a recovery. The limit on overdue calls paces those that follow it.
        let frees_slot = is_probe
            && ask.holder.is_connected()
            && service.may_limit()
            && service.breaker.policy().recovery == Recovery::Adaptive;
        let backlog = service.backlogs.get(context.caller, false).filter(|_| frees_slot);
        let until = context.now + backlog.map_or(lease, |backlog| backlog.hang_time().min(lease));
        admission::granted(&mut self.services, request);
        let permit = self.permits.issue(Permit {
            holder: ask.holder,
            caller: context.caller,
            since: context.now,
            until,
            service: slot,
            grants,
            is_probe,
            unenforced,
            is_in_flight: true,
            class: ask.source.wait.class,
        });
        if is_probe {
            self.begin_probe(context.now, permit, path, &grants, ask);
        }
        Granted {
            permit,
            how,
            lease,
            timeout,
            slow: path.slow(&self.services, timeout),
            may_retry: path.may_retry(&self.services, context.now, context.caller),
            is_shadowed: self.services.at(slot).is_shadowed(),
        }
    }
}

/// Most calls that one client report adds to the demand: two million a second at the clients' reporting rate.
const WANTED_MAX: u32 = 10_000;

/// Permit cells swept per acquire. With two, the sweep completes before the table can double.
const HAND_STEPS: usize = 2;

/// An application repeats the state of its breaker every second.
const APPLICATION_STATE_LASTS: Duration = Duration::from_secs(3);
