//! Tracks which overrides have been written. An override never changes, so each is written once.

use std::collections::BTreeMap;

use super::Write;
use crate::core::cluster::overrides::{Order, Subject};
use crate::core::name::HostId;
use crate::core::time::MonoTime;

/// The overrides to publish, and those already written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OrderWriting {
    wanted: BTreeMap<Subject, Order>,
    /// When `wanted` was set.
    at: MonoTime,
    written: BTreeMap<Subject, (u64, HostId)>,
}

impl OrderWriting {
    pub(super) fn want(&mut self, orders: &BTreeMap<Subject, Order>, now: MonoTime) {
        (self.wanted, self.at) = (orders.clone(), now);
    }

    pub(super) fn restart(&mut self) {
        self.written.clear();
    }

    /// Returns the next write and marks it as done. The latest override goes first.
    pub(super) fn next(&mut self, now: MonoTime) -> Option<Write> {
        let is_written = |(subject, order): &(&Subject, &Order)| {
            self.written.get(*subject) == Some(&(order.number, order.host.clone()))
        };
        if let Some((subject, order)) =
            self.wanted.iter().filter(|entry| !is_written(entry)).min_by_key(|(_, order)| order.age)
        {
            self.written.insert(subject.clone(), (order.number, order.host.clone()));
            return Some(Write::Order { order: order.clone(), held: now.since(self.at) + order.age });
        }
        let gone = self.written.keys().find(|subject| !self.wanted.contains_key(*subject)).cloned()?;
        self.written.remove(&gone);
        Some(Write::DropOrder(gone))
    }
}
