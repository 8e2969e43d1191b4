//! External changes to breakers: operators' actions, reloads, restored snapshots, and transitions requested by a
//! replay.
//!
//! An override takes precedence while it lasts. Afterwards the service rejoins its opening, if that continues. Closing
//! by hand leaves all openings known at that time.

use std::ops::Range;
use std::time::Duration;

use super::{Registry, ReportFate};
use crate::core::breaker::Breaker;
use crate::core::breaker::notice::Notice;
use crate::core::breaker::snapshot::{Snapshot, SnapshotState};
use crate::core::breaker::state::Action;
use crate::core::cluster::ClusterSettings;
use crate::core::name::ServiceName;
use crate::core::policy::WindowShape;
use crate::core::reason::Reason;
use crate::core::services::{Services, Turn, Unserved};

impl Registry {
    /// Carries out an operator's action. Returns whether there was room to track the service.
    pub fn operate(&mut self, turn: &mut Turn<'_>, name: &str, action: Action) -> Result<ReportFate, Unserved> {
        let closes = match &action {
            Action::ForceClose(word) | Action::Reset(word) => Some(Reason::Operator(word.clone())),
            Action::ForceOpen(_) | Action::Disable(_) | Action::MetricsOnly(_) | Action::Deploy(_) => None,
        };
        let deploy = if let Action::Deploy(hold) = &action { Some(hold.clone()) } else { None };
        let told = self.transition(turn, name, |breaker, turn| breaker.operate(turn.now, action))?;
        if let (Some(reason), Some(place)) = (closes, self.services.find(name)) {
            self.take_part(turn, place, |part| part.leave_by_hand(reason));
        }
        // A deploy also covers all descendants.
        if let (Some(hold), Some(place)) = (deploy, self.services.find(name)) {
            let below: Vec<u32> = self.services.below(place).collect();
            for place in below {
                self.services.at_mut(place).breaker.deploy = Some(Box::new(hold.clone()));
            }
        }
        Ok(told)
    }

    /// Opens a service's breaker, for the given time or as long as the backoff says; counts for the backoff.
    pub fn open(&mut self, turn: &mut Turn<'_>, name: &str, wait: Option<Duration>) -> Result<ReportFate, Unserved> {
        self.transition(turn, name, |breaker, turn| breaker.open(turn.now, wait, turn.rng))
    }

    /// Puts a service's breaker into HalfOpen.
    pub fn half_open(&mut self, turn: &mut Turn<'_>, name: &str) -> Result<ReportFate, Unserved> {
        self.transition(turn, name, |breaker, turn| breaker.half_open(turn.now))
    }

    /// Changes a breaker from outside.
    fn transition(
        &mut self,
        turn: &mut Turn<'_>,
        name: &str,
        act: impl FnOnce(&mut Breaker, &mut Turn<'_>) -> Option<Notice>,
    ) -> Result<ReportFate, Unserved> {
        self.advance(turn);
        let Some(place) = self.resolve(turn, name)? else { return Ok(ReportFate::Untracked) };
        let notice = act(&mut self.services.at_mut(place).breaker, turn);
        self.own_change(turn, place, notice);
        self.services.touch(place);
        Ok(ReportFate::Counted)
    }

    /// Replaces the cluster settings. The guards stay as they are.
    pub fn set_cluster_settings(&mut self, settings: ClusterSettings) {
        self.cluster.settings = ClusterSettings { guards: self.cluster.settings.guards, ..settings };
    }

    /// Applies the current policies to the services in a range of places. Returns how many windows were reset because
    /// their shape or their kinds of failure changed.
    pub fn apply_policies(&mut self, turn: &mut Turn<'_>, places: Range<u32>) -> usize {
        self.advance(turn);
        let mut begun_anew = 0;
        for place in places {
            if self.services.get(place).is_none() {
                continue;
            }
            let service = self.services.at_mut(place);
            let ruling = turn.rulings.ruling(&service.name);
            service.is_admitted = ruling.is_admitted;
            service.users.apply_policy(&ruling.policy);
            begun_anew += usize::from(service.breaker.apply_policy(&ruling.policy));
            // Its deadline and outlook may have changed.
            self.propagate(turn, place, None);
        }
        begun_anew
    }

    /// Restores a service from a snapshot saved `away` ago. A service that is no longer admitted is skipped.
    pub fn restore(&mut self, turn: &mut Turn<'_>, kept: Snapshot, away: Duration) {
        self.advance(turn);
        let Ok(Some(place)) = self.resolve(turn, kept.service.as_str()) else { return };
        let service = self.services.at_mut(place);
        let window = match service.breaker.policy().window {
            WindowShape::Time { bucket, buckets } => Some(bucket * u32::try_from(buckets).unwrap_or(u32::MAX)),
            WindowShape::Count { .. } => None,
        };
        if let SnapshotState::Away { left } = kept.place {
            service.restored_after(away.saturating_sub(left));
        }
        let kept = kept.after(away, window);
        service.totals = kept.totals;
        service.breaker.restore(turn.now, &kept, away);
        self.propagate(turn, place, None);
        self.cluster.unwell.insert(place);
    }

    /// Copies the breakers and latencies of a service and its descendants from another registry's services.
    pub fn learn_from(&mut self, turn: &mut Turn<'_>, known: &Services, name: &ServiceName) {
        self.advance(turn);
        for theirs in known.views_from(name.as_str()) {
            let Ok(Some(place)) = self.resolve(turn, theirs.name.as_str()) else { continue };
            let service = self.services.at_mut(place);
            service.breaker = theirs.breaker.clone();
            if theirs.opening().is_some() {
                // Only the real registry takes part in that opening.
                service.breaker.forget_all(turn.now);
            }
            (service.answer_times, service.latency) = (theirs.answer_times.clone(), theirs.latency.clone());
            self.propagate(turn, place, None);
        }
    }
}
