//! Keeps the [backlogs](crate::backlog) of a path current, and acts on them.
//!
//! Reports only record. A review follows a moment later, when the rest of the client's batch has arrived. A service
//! whose calls end in time needs none.
//!
//! After a client reconnects, its earlier calls are known only as held workers, and do not count against
//! `max_concurrent`. The Python library makes up for that, but the agent does not see its rejections, and may show the
//! service as healthy.

use std::time::Duration;

use super::Registry;
use crate::backlog::{Backlog, Circumstances, InFlightChange, PoolUpdate};
use crate::breaker::state::StateKind;
use crate::digest::Urgency;
use crate::outcome::Call;
use crate::policy::Rate;
use crate::reason::Overload;
use crate::services::permits::Permit;
use crate::services::users::Caller;
use crate::services::{Context, Path, SlotId};
use crate::time::MonoTime;

impl Registry {
    /// Records calls that begin and end without a permit. Even without any, it shows that the caller is running.
    pub fn track_in_flight(&mut self, context: &mut Context<'_>, name: &str, change: InFlightChange) {
        self.advance(context);
        let Some(path) = self.services.find(name).map(|slot| self.services.path(slot)) else { return };
        self.update_backlogs(context.now, path, context.caller, |backlog, child, _| {
            backlog.track(context.now, change, child);
        });
    }

    /// Records news about a worker pool of a known size.
    pub fn update_pool(&mut self, context: &mut Context<'_>, slot: SlotId, update: PoolUpdate) {
        let (now, path) = (context.now, self.services.path(slot));
        self.update_backlogs(now, path, context.caller, |backlog, _, _| backlog.update_pool(now, update));
        let service = self.services.at_mut(slot);
        service.totals.rejected += u64::from(update.rejected);
        service.totals.would_reject += u64::from(update.would_reject);
        if update.is_full {
            service.last_asked = Some(now);
            self.review_limits(context, slot);
        }
    }

    /// Forgets calls without a permit whose source is gone.
    pub fn drop_in_flight(&mut self, context: &mut Context<'_>, name: &str, calls: u32) {
        self.advance(context);
        let Some(path) = self.services.find(name).map(|slot| self.services.path(slot)) else { return };
        self.update_backlogs(context.now, path, context.caller, |backlog, _, _| {
            backlog.end(MonoTime::START, calls.into());
        });
    }

    /// Records the average latency of answers whose outcomes have no durations.
    pub fn learn_latency(&mut self, context: &Context<'_>, name: &str, average: Duration, calls: u32) {
        let Some(slot) = self.services.find(name) else { return };
        let backlog = self.services.at_mut(slot).backlogs.get_or_create(context.now, context.caller, false);
        backlog.learn_latency(context.now, average, calls);
    }

    /// Ends the call of a permit, with its outcome if there is one.
    #[inline]
    pub(super) fn end_permitted(&mut self, now: MonoTime, permit: &Permit, call: Option<&Call>) {
        let service = self.services.at(permit.service);
        let ended =
            call.map(|call| (service.outcome_for_backlog(now, call), call.duration.unwrap_or(now.since(permit.since))));
        self.update_backlogs(now, self.services.path(permit.service), permit.caller, |backlog, _, around| {
            if permit.is_in_flight {
                backlog.end(permit.since, 1);
            }
            if let Some((outcome, took)) = ended {
                backlog.record_permit(now, permit.since, outcome, took, around);
            }
        });
    }

    /// Records the outcome of calls without a permit.
    #[inline]
    pub(super) fn end_unpermitted(&mut self, context: &Context<'_>, path: Path, call: &Call, calls: u32) {
        let path = path.slots().get(1).filter(|_| call.is_balanced).map_or(path, |slot| self.services.path(*slot));
        let (now, outcome) = (context.now, self.services.at(path.slots()[0]).outcome_for_backlog(context.now, call));
        self.update_backlogs(now, path, context.caller, |backlog, _, around| {
            if let Some(took) = call.duration {
                backlog.date_ended(now.before(took), calls);
            }
            backlog.record_outcome(now, outcome, call.duration, calls, around);
        });
    }

    /// Updates a caller's backlog on each level. `update` also gets the serial number of the child below that level.
    #[inline]
    pub(super) fn update_backlogs(
        &mut self,
        now: MonoTime,
        path: Path,
        caller: Caller,
        update: impl Fn(&mut Backlog, u32, &Circumstances),
    ) {
        let mut child = 0;
        for (level, slot) in path.slots().iter().enumerate() {
            let service = self.services.at_mut(*slot);
            let around = service.circumstances();
            let is_new = around.peers.is_some() && service.backlogs.get(caller, level > 0).is_none();
            let backlog = service.backlogs.get_or_create(now, caller, level > 0);
            update(backlog, child, &around);
            let soon = backlog.needs_review(now).then(|| now + REVIEW_AFTER);
            child = service.serial;
            let slow = service.count_slow_in_flight(now);
            if let Some(at) = [is_new.then_some(now), soon, slow].into_iter().flatten().min() {
                self.schedule_review(*slot, at);
            }
        }
    }

    pub(super) fn schedule_review(&mut self, slot: SlotId, at: MonoTime) {
        let planned = &mut self.services.at_mut(slot).backlogs.review_at;
        if planned.is_none_or(|planned| at < planned) {
            if let Some(later) = planned.replace(at) {
                self.reviews.remove(&(later, slot));
            }
            self.reviews.insert((at, slot));
        }
    }

    /// Runs the first review, if it is due. Returns whether it was.
    pub(super) fn run_due_review(&mut self, context: &mut Context<'_>) -> bool {
        let Some((at, slot)) = self.reviews.first().copied().filter(|(at, _)| *at <= context.now) else { return false };
        self.reviews.pop_first();
        // The service may have been evicted.
        if self.services.get(slot).is_some_and(|service| service.backlogs.review_at == Some(at)) {
            self.services.at_mut(slot).backlogs.review_at = None;
            self.review_limits(context, slot);
            self.review_slow_calls(context, slot);
            self.review_overload(context, slot);
        }
        true
    }

    /// Lifts a service's limits, and stops counting the calls that are overdue now.
    pub(super) fn write_off_backlogs(&mut self, context: &mut Context<'_>, slot: SlotId) {
        let service = self.services.at_mut(slot);
        if service.backlogs.limited_since().is_some() {
            service.backlogs.all_mut().for_each(|backlog| backlog.write_off(context.now));
            self.effects.limits.push((service.name.clone(), None));
            self.propagate(context, slot, None);
        }
    }

    pub(super) fn review_limits(&mut self, context: &mut Context<'_>, slot: SlotId) {
        let (now, service) = (context.now, self.services.at_mut(slot));
        let (was_limited, was_overdue) =
            (service.backlogs.limited_since().is_some(), service.backlogs.are_overdue(now));
        let was_by_agent = service.backlogs.is_limited_by_agent();
        let (hosts, peers) = self.cluster.overdue_peers(now, service);
        if service.breaker.switches.early_trial && hosts < service.backlogs.overdue_peers {
            service.backlogs.all_mut().for_each(Backlog::advance_trial);
        }
        (service.backlogs.overdue_peers, service.backlogs.peers) = (hosts, peers);
        let around = service.circumstances();
        let next = service.backlogs.all_mut().filter_map(|backlog| backlog.review(now, &around, context.rng));
        let next = next.chain(peers.map(|_| now + PEERS_EVERY)).min();
        let (reason, is_overdue) = (service.backlog_reason(), service.backlogs.are_overdue(now));
        if reason.is_some() != was_limited {
            self.effects.limits.push((service.name.clone(), reason));
            self.propagate(context, slot, None);
        } else if service.backlogs.is_limited_by_agent() != was_by_agent
            || reason.is_some()
                && service.decided.is_some_and(|level| level.may_retry != service.allows_retries(now, Caller::Nobody))
        {
            self.propagate(context, slot, None);
        }
        if is_overdue && (self.cluster.unwell.insert(slot) || !was_overdue) {
            self.alert(context, slot, Urgency::Failing);
        }
        next.into_iter().for_each(|at| self.schedule_review(slot, at));
    }

    fn review_slow_calls(&mut self, context: &mut Context<'_>, slot: SlotId) {
        let service = self.services.at_mut(slot);
        let next = service.count_slow_in_flight(context.now);
        let is_counting = matches!(service.state(), StateKind::Closed | StateKind::Ramping | StateKind::MetricsOnly);
        if is_counting && service.breaker.slow_in_flight > 0 {
            let notice = service.breaker.look_again(context.now, context.rng);
            let notice = notice.or_else(|| self.services.trip_unless_child_to_blame(context, slot));
            self.own_change(context, slot, notice);
        }
        next.into_iter().for_each(|at| self.schedule_review(slot, at));
    }

    /// Whether a queue is in the caller, such as a busy event loop: its other services show it too, and no peer does.
    /// Peers are told, because services that share an overloaded dependency look the same on every host.
    fn is_own_delay(&mut self, context: &mut Context<'_>, slot: SlotId, cause: Overload) -> bool {
        let (now, service) = (context.now, self.services.at(slot));
        let Overload::Queue { latency, .. } = cause else { return false };
        if !service.breaker.switches.own_delay || self.cluster.is_delayed_on_peers(now, service) {
            return false;
        }
        if now >= service.backlogs.own_delay_until {
            if !self.services.is_caller_delayed(now, service, latency) {
                return false;
            }
            self.services.at_mut(slot).backlogs.own_delay_until = now + OWN_DELAY_FOR;
            self.alert(context, slot, Urgency::Failing);
        }
        true
    }

    /// Starts a ramp if a closed service is overloaded.
    fn review_overload(&mut self, context: &mut Context<'_>, slot: SlotId) {
        let (now, service) = (context.now, self.services.at_mut(slot));
        if service.state() != StateKind::Closed || !service.may_limit() {
            return;
        }
        let (sustained, answer_rate) = (service.circumstances().sustained, self.cluster.answer_rate(now, service));
        // A test for a quota that is unlikely to exist may cost only half as many of the answers.
        let answer_rate = if service.breaker.throttles_one_caller(now) { answer_rate / 2 } else { answer_rate };
        let own = service.backlogs.overload(now, |backlog| backlog.overload(now, sustained, answer_rate));
        if own.is_some_and(|entry| self.is_own_delay(context, slot, entry.cause)) {
            return;
        }
        let service = self.services.at_mut(slot);
        let Some(entry) = own.or_else(|| self.cluster.shared_overload(now, service)) else { return };
        service.remember_calls(now);
        let ramp_inputs = self.cluster.ramp_inputs(now, service, None);
        let has_permits = service.is_located || service.in_flight > 0;
        let has_permits = has_permits && [Rate::percent(0), Rate::ALL].contains(&service.breaker.policy().enforce);
        let notice = service.breaker.ramp_for_overload(now, entry, has_permits, ramp_inputs, context.rng);
        self.own_change(context, slot, notice);
        if own.is_some() {
            self.alert(context, slot, Urgency::Failing);
        }
    }
}

/// The time from a report to its review.
pub(super) const REVIEW_AFTER: Duration = Duration::from_millis(10);

/// How often a quorum of peers is checked, because their reports can lapse without a message.
const PEERS_EVERY: Duration = Duration::from_millis(250);

/// How long a delay stays attributed to the caller. Each check reads every service.
const OWN_DELAY_FOR: Duration = Duration::from_secs(1);
