//! Raises a notice for peers that are too old, because they can miss overrides.
//!
//! Their gossip looks like that of 0.2.5, but their report has the version. So each peer that does not announce a later
//! release is asked for it, once for each of its runs. Each publication of the state asks at most one peer.

use std::collections::BTreeMap;

use breaker_client::wire::OLDEST_RELEASE;
use tokio::sync::oneshot;

use super::Driver;
use crate::core::members::MemberView;
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::history::host_report::{Cursor, Question, ReportPage, ReportPeer, Scope};
use crate::mail::ViewMail;
use crate::notices::{Source, notice};

#[derive(Debug, Default)]
pub(super) struct OldPeers {
    /// The versions of live peers, by host and incarnation.
    versions: BTreeMap<(HostId, u64), Vec<u32>>,
    /// The latest question.
    asked: Option<(HostId, u64, oneshot::Receiver<ReportPage>)>,
}

impl Driver {
    pub(super) fn check_peer_versions(&mut self, now: MonoTime) {
        let (OldPeers { versions, asked }, peers) = (&mut self.old_peers, self.engine.members.peers());
        // Each host begins after itself, so that they do not all ask the same peer.
        let mut previous = self.engine.me();
        if let Some((host, incarnation, mut answer)) = asked.take() {
            let facts = answer.try_recv().ok().and_then(|page| page.host);
            versions.extend(facts.map(|facts| ((host.clone(), incarnation), numbers(&facts.version))));
            previous = host;
        }
        versions.retain(|(host, incarnation), _| {
            MemberView::find(peers, host).is_some_and(|peer| peer.is_live() && peer.incarnation == *incarnation)
        });

        let mut too_old = versions.iter().filter(|(_, version)| **version < numbers(OLDEST_RELEASE));
        let raised = too_old.next().map(|((host, _), version)| {
            let version = version.iter().map(u32::to_string).collect::<Vec<_>>().join(".");
            let more = match too_old.count() {
                0 => String::new(),
                more => format!(" (other agents that are too old: {more})"),
            };
            let remedy = format!("upgrade it to {OLDEST_RELEASE} or later{more}");
            notice(
                "versions_differ",
                format!("{host} runs {version}, which is too old and can miss overrides: {remedy}"),
            )
        });
        self.engine.notices.update(Source::OldPeers, Vec::from_iter(raised), now);

        let unknown = peers.iter().filter(|peer| {
            peer.is_live()
                && peer.agent.as_ref().is_some_and(|agent| agent.may_be_too_old)
                && !versions.contains_key(&(peer.node.clone(), peer.incarnation))
        });
        if let Some(next) = unknown.min_by_key(|peer| peer.node <= previous) {
            let (answer, answered) = oneshot::channel();
            *asked = Some((next.node.clone(), next.incarnation, answered));
            let question = Question { scope: Scope::Services, cursor: Cursor::default() };
            self.serve_view(now, ViewMail::Page { peer: Some(ReportPeer::at(next.address)), question, answer });
        }
    }
}

fn numbers(version: &str) -> Vec<u32> {
    version.split('.').take(3).map_while(|number| number.parse().ok()).collect()
}
