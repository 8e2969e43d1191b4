//! The inputs of a limit: the call that asks for a permit, and the state of the host.

use crate::backlog::CallSource;
use crate::calls::progress::Progress;
use crate::cluster::Cluster;
use crate::services::users::Caller;
use crate::services::{Path, Service, Services};
use crate::time::MonoTime;

#[derive(Clone, Copy)]
pub(crate) struct Host<'a> {
    pub(crate) services: &'a Services,
    pub(crate) cluster: &'a Cluster,
}

pub(crate) struct Request {
    pub(crate) now: MonoTime,
    pub(crate) caller: Caller,
    pub(crate) path: Path,
    /// The lowest level on which the call shares the concurrency slot of its outer guard, and needs none of its own.
    pub(crate) borrows_from: Option<usize>,
    pub(crate) source: CallSource,
    /// Whether the client has already applied the published share, and selected this call.
    pub(crate) is_picked: bool,
    /// Whether a rejection would reach the caller.
    pub(crate) needs_answer_now: bool,
    /// Whether the permit table has room for the call.
    pub(crate) has_room: bool,
}

impl Request {
    /// A call that cannot wait, and has no outer guard.
    pub(crate) fn plain(now: MonoTime, caller: Caller, path: Path, has_room: bool) -> Self {
        let source = CallSource::default();
        Self { now, caller, path, borrows_from: None, source, is_picked: false, needs_answer_now: true, has_room }
    }

    /// Whether `service`, which is this level of the path, allows the call because an earlier call of the same request
    /// has succeeded.
    #[inline]
    pub(crate) fn continues(&self, level: usize, service: &Service) -> bool {
        let Progress { levels, ago } = self.source.progress;
        let has_succeeded = self.path.slots().len() - level <= levels.into();
        has_succeeded && self.has_room && service.breaker.lets_finish(self.now, self.now.before(ago))
    }

    pub(crate) fn needs_slot(&self, level: usize) -> bool {
        self.borrows_from.is_none_or(|lowest| level < lowest)
    }
}
