//! Notices when a service has its capacity back, because its dead instances answer again.
//!
//! The overload control cannot see that by itself. It follows the queue of the surviving instances, which outlasts the
//! repair.

use std::time::Duration;

use crate::time::MonoTime;

/// A period in which instances are dead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Shortage {
    since: Option<MonoTime>,
    /// Whether the latest review has ended a shortage.
    pub(super) has_just_ended: bool,
}

impl Shortage {
    pub(super) fn is_ongoing(&self) -> bool {
        self.since.is_some()
    }

    /// Begins or ends a shortage. Instances no longer count as dead if the survivors fail too, so a shortage ends only
    /// when all instances answer.
    pub(super) fn review(&mut self, now: MonoTime, has_dead: bool, do_all_answer: impl FnOnce() -> bool) {
        let ended = self.since.take_if(|_| !has_dead && do_all_answer());
        self.has_just_ended = ended.is_some_and(|since| now.since(since) >= SHORTAGE_MIN);
        self.since = self.since.or(has_dead.then_some(now));
    }
}

/// A shorter shortage is ignored. An instance that fails a part of its calls can look dead for a moment, and adds no
/// capacity when it answers again.
const SHORTAGE_MIN: Duration = Duration::from_secs(5);
