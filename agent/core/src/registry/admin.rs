//! External changes to breakers: operators' actions, reloads, restored snapshots, and transitions requested by a
//! replay.
//!
//! An override takes precedence while it lasts. Afterwards the service rejoins its cluster trip, if that continues. A
//! breaker that an operator closes leaves all cluster trips known at that time.
//!
//! Resetting a closed breaker empties its window without a transition, so outstanding permits stay valid.

use std::time::Duration;

use super::{Registry, ReportFate};
use crate::breaker::Breaker;
use crate::breaker::notice::Notice;
use crate::breaker::snapshot::{Snapshot, SnapshotState};
use crate::breaker::state::Action;
use crate::cluster::ClusterSettings;
use crate::name::ServiceName;
use crate::policy::WindowShape;
use crate::reason::Reason;
use crate::services::SlotId;
use crate::services::{Context, Services, Unserved};

impl Registry {
    /// Carries out an operator's action. Returns whether there was room to track the service.
    pub fn operate(&mut self, context: &mut Context<'_>, name: &str, action: Action) -> Result<ReportFate, Unserved> {
        self.advance(context);
        let Some(slot) = self.resolve(context, name)? else { return Ok(ReportFate::Untracked) };
        if !matches!(action, Action::Deploy(_)) {
            self.services.at_mut(slot).inherited = None;
        }
        self.operate_at(context, slot, action);
        Ok(ReportFate::Counted)
    }

    pub(super) fn operate_at(&mut self, context: &mut Context<'_>, slot: SlotId, action: Action) {
        let closes = match &action {
            Action::ForceClose(operator) | Action::Reset(operator) => Some(Reason::Operator(operator.clone())),
            Action::ForceOpen(_) | Action::Disable(_) | Action::MetricsOnly(_) | Action::Deploy(_) => None,
        };
        let deploy = if let Action::Deploy(local_override) = &action { Some(local_override.clone()) } else { None };
        let notice = self.services.at_mut(slot).breaker.operate(context.now, action);
        self.own_change(context, slot, notice);
        self.services.touch(slot);
        if let Some(reason) = closes {
            self.take_part(context, slot, |part| part.leave_by_hand(reason));
            self.write_off_backlogs(context, slot);
        }
        // A deploy also covers all descendants.
        if let Some(local_override) = deploy {
            let below: Vec<SlotId> = self.services.below(slot).collect();
            for slot in below {
                self.services.at_mut(slot).breaker.deploy = Some(Box::new(local_override.clone()));
            }
        }
    }

    /// Opens a service's breaker, for the given time or as long as the backoff says. The trip counts towards the
    /// backoff.
    pub fn open(
        &mut self,
        context: &mut Context<'_>,
        name: &str,
        wait: Option<Duration>,
    ) -> Result<ReportFate, Unserved> {
        self.transition(context, name, |breaker, context| breaker.open(context.now, wait, context.rng))
    }

    /// Puts a service's breaker into HalfOpen.
    pub fn half_open(&mut self, context: &mut Context<'_>, name: &str) -> Result<ReportFate, Unserved> {
        self.transition(context, name, |breaker, context| breaker.half_open(context.now))
    }

    /// Changes a breaker from outside.
    fn transition(
        &mut self,
        context: &mut Context<'_>,
        name: &str,
        act: impl FnOnce(&mut Breaker, &mut Context<'_>) -> Option<Notice>,
    ) -> Result<ReportFate, Unserved> {
        self.advance(context);
        let Some(slot) = self.resolve(context, name)? else { return Ok(ReportFate::Untracked) };
        let notice = act(&mut self.services.at_mut(slot).breaker, context);
        self.own_change(context, slot, notice);
        self.services.touch(slot);
        Ok(ReportFate::Counted)
    }

    /// Replaces the cluster settings, except for the rule switches.
    pub fn set_cluster_settings(&mut self, settings: ClusterSettings) {
        self.cluster.settings = ClusterSettings { switches: self.cluster.settings.switches, ..settings };
    }

    /// Applies the current policies to the services in a range of slots. Returns how many windows were reset because
    /// their shape or their kinds of failure changed.
    pub fn apply_policies(&mut self, context: &mut Context<'_>, slots: impl Iterator<Item = SlotId>) -> usize {
        self.advance(context);
        let mut begun_anew = 0;
        for slot in slots {
            if self.services.get(slot).is_none() {
                continue;
            }
            let service = self.services.at_mut(slot);
            let resolved = context.policies.resolve_policy(&service.name);
            let enforced = service.breaker.policy().enforce;
            service.is_admitted = resolved.is_admitted;
            service.users.apply_policy(&resolved.policy);
            begun_anew += usize::from(service.breaker.apply_policy(&resolved.policy));
            // Its deadline and outlook may have changed, and so may the effect of `enforce` on its descendants.
            if enforced != resolved.policy.enforce {
                self.effects.decided.push(slot);
            }
            self.propagate(context, slot, None);
        }
        begun_anew
    }

    /// Restores a service from a snapshot saved `away` ago. A service that is no longer admitted is skipped.
    pub fn restore(&mut self, context: &mut Context<'_>, kept: Snapshot, away: Duration) {
        self.advance(context);
        let Ok(Some(slot)) = self.resolve(context, kept.service.as_str()) else { return };
        let service = self.services.at_mut(slot);
        let window = match service.breaker.policy().window {
            WindowShape::Time { bucket, buckets } => Some(bucket * u32::try_from(buckets).unwrap_or(u32::MAX)),
            WindowShape::Count { .. } => None,
        };
        if let SnapshotState::Away { left } = kept.state {
            service.restored_after(away.saturating_sub(left));
        }
        let kept = kept.after(away, window);
        service.totals = kept.totals;
        service.backlogs.saved = kept.latency.clone();
        service.breaker.restore(context.now, &kept, away);
        self.propagate(context, slot, None);
        self.cluster.unwell.insert(slot);
    }

    /// Stops a service and its descendants from tolerating quick errors because of earlier successes.
    pub fn forget_steady_traffic(&mut self, context: &mut Context<'_>, name: &ServiceName) {
        let Ok(Some(top)) = self.resolve(context, name.as_str()) else { return };
        for slot in self.services.below(top).chain([top]).collect::<Vec<_>>() {
            self.services.at_mut(slot).breaker.forget_steady_traffic();
        }
    }

    /// Copies the breakers and latencies of a service and its descendants from another registry's services.
    pub fn learn_from(&mut self, context: &mut Context<'_>, known: &Services, name: &ServiceName) {
        self.advance(context);
        for theirs in known.views_from(name.as_str()) {
            let Ok(Some(slot)) = self.resolve(context, theirs.name.as_str()) else { continue };
            let service = self.services.at_mut(slot);
            service.breaker = theirs.breaker.clone();
            if theirs.cluster_trip().is_some() {
                // Only the real registry takes part in that cluster trip.
                service.breaker.forget_all(context.now);
            }
            (service.answer_times, service.latency) = (theirs.answer_times.clone(), theirs.latency.clone());
            service.backlogs.saved = theirs.backlogs.baseline_to_save();
            self.propagate(context, slot, None);
        }
    }
}
