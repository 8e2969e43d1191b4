//! Tells needless rejections from those that protected a service or a caller.
//!
//! A rejection is needless as far as the call would have succeeded. That takes spare capacity, which the calls that
//! arrive use first, and each needless rejection uses too. A call with an even chance counts as half.

use std::collections::BTreeMap;

use super::odds::Odds;
use super::oracle::{CurrentCapacity, TokenBucket};
use super::roster::PathId;

/// The capacity that each service has left over.
#[derive(Default)]
pub(super) struct SpareCapacity(BTreeMap<PathId, TokenBucket>);

impl SpareCapacity {
    /// Records a call at the service. Calls beyond its capacity wait, and use up the capacity that follows.
    pub(super) fn arrived(&mut self, service: PathId, now: CurrentCapacity, queue: usize) {
        self.0.entry(service).or_default().borrow(now, queue as f64);
    }

    /// Returns the part of a rejected call that would have succeeded.
    pub(super) fn rejected(&mut self, service: PathId, now: CurrentCapacity, odds: Odds) -> f64 {
        let is_needless = !odds.is_futile() && self.0.entry(service).or_default().take(now, odds.leaves);
        if is_needless { odds.succeeds() } else { 0.0 }
    }
}
