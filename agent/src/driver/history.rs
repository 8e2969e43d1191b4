//! Answers the binary protocol's requests for a history.

use breaker_client::views::Period;
use breaker_client::wire::{Failure, IncidentsPage, Response};

use super::convert::answers;
use super::{Asker, Driver};
use crate::core::digest::Liveness;
use crate::core::time::MonoTime;
use crate::history::incidents;
use crate::mail::{HistoryKind, HistoryRequest};

impl Driver {
    /// Answers a request of the binary protocol from this host's report. Returns `None` if it needs the peers, and the
    /// views have room for it.
    pub(super) fn history(
        &mut self,
        now: MonoTime,
        kind: HistoryKind,
        service: Option<&str>,
        cluster: bool,
        asker: Asker<'_>,
        id: u32,
    ) -> Result<Option<Response>, Failure> {
        let service = service.map(answers::name).transpose()?;
        let peers = self.engine.members.peers().iter().filter(|peer| cluster && peer.liveness != Liveness::Left);
        let hosts = 1 + peers.count() as u64;
        let has_others = hosts > 1 || cluster && !self.departed_copies(now, None).is_empty();
        if let (true, Some(connection), Some(views)) = (has_others, asker.connection, &self.history_requests)
            && views.try_send(HistoryRequest { kind, service: service.clone(), connection, id }).is_ok()
        {
            return Ok(None);
        }
        let (recorder, host) = self.recording(now);
        let own = recorder.history_report(host, service.as_ref(), Period::of(0), &[]);
        let merged = incidents::merge_hosts(std::iter::once(own.incidents), &[]);
        let incidents = merged.into_iter().map(|(report, _)| report).collect();
        Ok(Some(kind.response(IncidentsPage { hosts, answered: 1, incidents }, own.figures)))
    }
}
