//! Snapshots of services, taken page by page to be saved across a restart.

use std::sync::Arc;
use std::time::Duration;

use super::SlotId;
use super::{Service, Services};
use crate::breaker::snapshot::{Snapshot, SnapshotState};
use crate::breaker::state::{LocalOverride, StateKind};
use crate::calls::counts::Counts;
use crate::calls::totals::Totals;
use crate::name::ServiceName;
use crate::time::MonoTime;

impl Services {
    /// Returns one service's snapshot, or `None` if it has nothing to save.
    pub fn snapshot(&self, now: MonoTime, name: &ServiceName) -> Option<Snapshot> {
        kept(now, self.view(name.as_str())?)
    }

    /// Returns snapshots of up to `most` services after `after`, and the cursor for the next page (`None` at the end).
    pub fn kept(
        &self,
        now: MonoTime,
        after: Option<&ServiceName>,
        most: usize,
    ) -> (Vec<Snapshot>, Option<ServiceName>) {
        let slots: Vec<SlotId> = self.after(after).take(most).collect();
        let last = slots.last().map(|slot| self.at(*slot).name.clone());
        (slots.into_iter().filter_map(|slot| kept(now, self.at(slot))).collect(), last)
    }
}

/// Returns a service's snapshot, or `None` if it is Closed and was never called.
fn kept(now: MonoTime, service: &Service) -> Option<Snapshot> {
    let breaker = &service.breaker;
    let state = service.state();
    let state = match breaker.state().local_override() {
        Some(_) if service.inherits_override() => SnapshotState::Closed,
        Some(LocalOverride { uid, reason, until }) => {
            let left = until.map(|until| until.since(now));
            SnapshotState::Overridden { state, uid: *uid, comment: reason.clone(), left }
        }
        None if state == StateKind::Closed => SnapshotState::Closed,
        None => {
            let until = breaker.state().open_until();
            SnapshotState::Away { left: until.map_or(Duration::ZERO, |until| until.since(now)) }
        }
    };
    if state == SnapshotState::Closed && service.totals == Totals::default() {
        return None;
    }
    let is_shared = service.children > 0;
    Some(Snapshot {
        service: service.name.clone(),
        state,
        reason: breaker.cause().or(breaker.reason()).map(|reason| Arc::from(reason.to_string())),
        trips: breaker.trips(),
        row: if is_shared { 0 } else { breaker.row(now) },
        window: if is_shared { Counts::default() } else { *breaker.tally(now).counts() },
        totals: service.totals,
        latency: service.backlogs.baseline_to_save(),
        baseline: breaker.baseline.as_ref().map(|baseline| baseline.kept(now)),
    })
}
