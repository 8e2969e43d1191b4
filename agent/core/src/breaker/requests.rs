//! Lets a request make its remaining calls during a recovery, once one of its calls has succeeded.
//!
//! Rejecting its next call would waste the work of the earlier ones. Such a call is a probe or a call of the ramp like
//! any other, so it is allowed instead of a new request's call. A failed probe ends the exception for all requests.
//!
//! A client reports how long ago its call succeeded. If that message is delayed, the success can appear newer than a
//! failure that closely followed it. The call is then allowed, which costs one more probe.

use super::Breaker;
use super::state::{State, StateKind};
use crate::time::MonoTime;

impl Breaker {
    /// Whether the state makes an exception for a request whose earlier call succeeded at `succeeded_at`.
    pub fn lets_finish(&self, now: MonoTime, succeeded_at: MonoTime) -> bool {
        let is_recovering = match self.state.kind() {
            StateKind::HalfOpen => self.retry_at(now).is_none(),
            state => state == StateKind::Ramping,
        };
        is_recovering && self.switches.requests && succeeded_at > self.failed_at
    }

    /// Counts the acquire of such a request.
    pub fn continued(&mut self, now: MonoTime) {
        self.demand.asked(now, 1);
        if let State::Ramping(ramp) = &mut self.state {
            ramp.continued(now);
        }
    }
}
