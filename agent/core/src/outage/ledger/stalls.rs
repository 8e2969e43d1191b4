//! Notices in shadow mode that a stall has filled a worker pool.
//!
//! Enforcing would have kept workers free, and rejected the calls that they then made. In shadow mode all workers are
//! stuck, so no such call is made, and none can be counted. Only the late outcomes show that enforcing has a cost.

use std::time::Duration;

use super::{HostState, Ledger};
use crate::outage::incident::Symptom;
use crate::time::MonoTime;

impl Ledger {
    /// Records completed calls that each took `took`.
    #[inline]
    pub fn record_if_stalled(&mut self, host: HostState<'_>, now: MonoTime, service: &str, took: Duration, calls: u32) {
        if took < KNOWN_POOL_WAIT {
            return;
        }
        let Some(view) = host.services.view(service).filter(|view| view.is_shadowed() && view.may_limit()) else {
            return;
        };
        let (share, wait) = match (view.backlogs.smallest_pool(), view.backlogs.assumed_pools(now).next()) {
            (_, Some(assumed)) => (assumed.workers / 2, ASSUMED_POOL_WAIT),
            (Some(workers @ 2..), None) => (workers.div_ceil(2), KNOWN_POOL_WAIT),
            _ => return,
        };
        if view.backlogs.usual_latency().is_none_or(|usual| took < wait.max(usual.mean * 4)) {
            return;
        }
        let (began, stalled) = (now.before(took), &mut self.account(host.services, &view.name).stalled);
        *stalled = if began < stalled.0 { (stalled.0, stalled.1 + u64::from(calls)) } else { (now, calls.into()) };
        if stalled.1 <= share.into() {
            return;
        }
        self.begin(host, now, view, began, Symptom::Slow.trigger(None));
        let incidents = &mut self.account(host.services, &view.name).incidents;
        incidents.extend_to(now);
        if let Some(shadow) = incidents.current().and_then(|of| of.shadow.as_mut()) {
            shadow.pool_full = shadow.pool_full.max(1);
        }
    }
}

/// How long calls wait for a slot in a worker pool before they are rejected.
const KNOWN_POOL_WAIT: Duration = Duration::from_millis(750);
const ASSUMED_POOL_WAIT: Duration = Duration::from_millis(2_500);
