//! One peer: the life it is in, when it was heard, and what it says of itself.

use std::time::Duration;

use crate::core::digest::{ANY_LIFE, HostStatus, HostView};
use crate::core::time::{Moment, MonoTime};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    pub(super) incarnation: u64,
    heard: Option<Moment>,
    /// It said goodbye; only another life of it comes back.
    has_left: bool,
    /// Whether membership knows it.
    pub(super) is_listed: bool,
    pub(super) word: HostStatus,
}

impl Host {
    pub(super) fn of(incarnation: u64) -> Self {
        Self { incarnation, heard: None, has_left: false, is_listed: false, word: HostStatus::default() }
    }

    pub(super) fn heard_at(&mut self, moment: Moment) {
        self.heard = self.heard.max(Some(moment));
    }

    pub(super) fn view(&mut self, now: MonoTime, view: &HostView) {
        self.is_listed = true;
        if self.incarnation == view.incarnation || view.incarnation == ANY_LIFE {
            self.heard_at(Moment::before(now, view.heard));
            self.has_left |= view.left;
        }
    }

    pub(super) fn is_forgotten(&self, now: MonoTime, known_for: Duration) -> bool {
        !self.is_listed && self.heard.is_none_or(|heard| heard.age(now) > known_for)
    }

    /// Whether something from it was processed within such a time.
    pub fn is_heard(&self, now: MonoTime, within: Duration) -> bool {
        !self.has_left && self.heard.is_some_and(|heard| heard.age(now) <= within)
    }
}
