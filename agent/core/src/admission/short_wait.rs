//! Ends the wait of a request's call in a hang. It holds a worker, so such calls would otherwise take them all.
//!
//! The reserve cannot tell, because few calls are in flight once the breaker or the limit on overdue calls refuses them.

use crate::backlog::CallSource;
use crate::breaker::state::StateKind;
use crate::calls::wait::{Wait, WaitClass};
use crate::reason::Reason;
use crate::services::users::Caller;
use crate::services::{Rejected, Services};
use crate::time::MonoTime;

/// Whether a call with a short wait was refused for a hang that has outlasted any harmless pause.
pub fn is_futile(
    services: &Services,
    now: MonoTime,
    caller: Caller,
    name: &str,
    source: CallSource,
    rejected: &Rejected,
) -> bool {
    let is_short = source.wait.class == WaitClass::Brief;
    let Some(service) = is_short.then(|| services.view(rejected.service.as_str())).flatten() else { return false };
    match rejected.refusal.reason {
        _ if matches!(service.state(), StateKind::Open | StateKind::HalfOpen) => service.breaker.has_hung(now),
        Reason::CallsOverdue { .. } | Reason::OverdueOnPeers { .. } => {
            let ordinary = CallSource { wait: Wait::default(), can_wait: true, ..source };
            let backlog = service.backlogs.get(caller, rejected.service.as_str() != name);
            backlog.is_some_and(|of| of.admits(now, ordinary).is_err_and(|(reason, _)| reason != Reason::PoolWait))
        }
        _ => false,
    }
}
