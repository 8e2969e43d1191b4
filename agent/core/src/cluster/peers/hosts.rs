//! One peer: its incarnation, when it was last heard, and its status.

use std::time::Duration;

use crate::digest::{ANY_LIFE, HostStatus, HostView, Liveness};
use crate::time::{Moment, MonoTime};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub(super) incarnation: u64,
    last_contact: Option<Moment>,
    /// It announced its departure, and can only return as a new incarnation.
    has_left: bool,
    /// Whether the peer is in the member list.
    pub(super) is_listed: bool,
    /// Whether the member list shows the peer as live; `None` until it first does.
    is_live: Option<bool>,
    /// When it became live again after a silence.
    pub(super) returned: Option<MonoTime>,
    pub(super) status: HostStatus,
}

impl Member {
    /// Begins a new incarnation. The fields that mirror the member list are kept.
    pub(super) fn restart(&mut self, incarnation: u64) {
        (self.incarnation, self.last_contact, self.has_left, self.status) =
            (incarnation, None, false, HostStatus::default());
    }

    pub(super) fn contacted_at(&mut self, moment: Moment) {
        self.last_contact = self.last_contact.max(Some(moment));
    }

    pub(super) fn view(&mut self, now: MonoTime, view: &HostView) {
        self.is_listed = true;
        if view.liveness != Liveness::Live {
            self.is_live = self.is_live.map(|_| false);
        } else if self.is_live.replace(true) == Some(false) {
            self.returned = Some(now);
        }
        if self.incarnation == view.incarnation || view.incarnation == ANY_LIFE {
            self.contacted_at(Moment::before(now, view.last_contact));
            self.has_left |= view.liveness == Liveness::Left;
        }
    }

    pub(super) fn is_live(&self) -> bool {
        self.is_listed && self.is_live == Some(true)
    }

    pub(super) fn is_forgotten(&self, now: MonoTime, known_for: Duration) -> bool {
        !self.is_listed && self.last_contact.is_none_or(|last_contact| last_contact.age(now) > known_for)
    }

    /// Whether a message from it was processed in the last `within`.
    pub fn is_reachable(&self, now: MonoTime, within: Duration) -> bool {
        !self.has_left && self.last_contact.is_some_and(|last_contact| last_contact.age(now) <= within)
    }
}
