//! What outlives the agent, given away page by page and taken in again; and what a drill begins with.

use std::sync::Arc;
use std::time::Duration;

use super::{Services, Turn};
use crate::core::breaker::snapshot::{Snapshot, SnapshotState};
use crate::core::breaker::state::{Hold, StateKind};
use crate::core::calls::counts::Counts;
use crate::core::calls::totals::Totals;
use crate::core::name::ServiceName;
use crate::core::policy::WindowShape;
use crate::core::services::service::Service;
use crate::core::time::MonoTime;

impl Services {
    /// What there is to keep of the next services after this one, and the last that was looked at; none at the end.
    pub fn kept(
        &self,
        now: MonoTime,
        after: Option<&ServiceName>,
        most: usize,
    ) -> (Vec<Snapshot>, Option<ServiceName>) {
        let places: Vec<u32> = self.store.after(after).take(most).collect();
        let last = places.last().map(|place| self.store.at(*place).name.clone());
        (places.into_iter().filter_map(|place| kept(now, self.store.at(place))).collect(), last)
    }

    /// Goes on with a service where the last life stopped, so long ago. Nothing comes of one that is not served any more.
    pub fn restore(&mut self, turn: &mut Turn<'_>, kept: Snapshot, away: Duration) {
        let Ok(Some(place)) = self.resolve(turn, kept.service.as_str()) else { return };
        let slot = self.store.at_mut(place);
        let window = match slot.breaker.policy().window {
            WindowShape::Time { bucket, buckets } => Some(bucket * u32::try_from(buckets).unwrap_or(u32::MAX)),
            WindowShape::Count { .. } => None,
        };
        let kept = kept.after(away, window);
        slot.totals = kept.totals;
        slot.breaker.restore(turn.now, &kept, away);
        self.pass_on(turn, place, None);
        self.unwell.insert(place);
    }

    /// Knows of a service and all below it what others know who are told of the same calls.
    pub fn learn_from(&mut self, turn: &mut Turn<'_>, (known, service): (&Self, &ServiceName)) {
        for theirs in known.views_from(service.as_str()) {
            let Ok(Some(place)) = self.resolve(turn, theirs.name.as_str()) else { continue };
            let slot = self.store.at_mut(place);
            slot.breaker = theirs.breaker.clone();
            if theirs.opening().is_some() {
                // Which only the real one is in.
                slot.breaker.forget_all(turn.now);
            }
            (slot.answer_times, slot.latency) = (theirs.answer_times.clone(), theirs.latency.clone());
            self.pass_on(turn, place, None);
        }
    }
}

/// What there is to keep; nothing of a service nobody has called.
fn kept(now: MonoTime, slot: &Service) -> Option<Snapshot> {
    let breaker = &slot.breaker;
    let state = slot.state();
    let place = match breaker.state().hold() {
        Some(Hold { uid, reason, until }) => {
            let left = until.map(|until| until.since(now));
            SnapshotState::Held { state, uid: *uid, said: reason.clone(), left }
        }
        None if state == StateKind::Closed => SnapshotState::Closed,
        None => {
            let until = breaker.state().refuses_until();
            SnapshotState::Away { left: until.map_or(Duration::ZERO, |until| until.since(now)) }
        }
    };
    if place == SnapshotState::Closed && slot.totals == Totals::default() {
        return None;
    }
    let is_shared = slot.children > 0;
    Some(Snapshot {
        service: slot.name.clone(),
        place,
        reason: breaker.reason().map(|reason| Arc::from(reason.to_string())),
        openings: breaker.openings(),
        row: if is_shared { 0 } else { breaker.row(now) },
        window: if is_shared { Counts::default() } else { *breaker.tally(now).counts() },
        totals: slot.totals,
        usual: breaker.usual.as_ref().map(|usual| usual.kept(now)),
    })
}
