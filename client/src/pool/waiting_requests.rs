//! Counts the waiting calls of one service by their request scopes.

use std::collections::BTreeMap;

use crate::request::RequestId;

#[derive(Debug, Default)]
pub(super) struct WaitingRequests {
    calls: BTreeMap<RequestId, u32>,
    pub(super) scoped: u32,
    /// The calls whose request has several.
    pub(super) parallel: u32,
}

impl WaitingRequests {
    pub(super) fn count(&mut self, request: Option<RequestId>, change: i32) {
        let Some(request) = request else { return };
        let before = self.calls.remove(&request).unwrap_or(0);
        let after = before.saturating_add_signed(change);
        self.calls.extend((after > 0).then_some((request, after)));
        let parallel = |calls: u32| if calls > 1 { calls } else { 0 };
        self.scoped = self.scoped + after - before;
        self.parallel = self.parallel + parallel(after) - parallel(before);
    }
}
