//! Queries about the members, proxies and health checks of the whole cluster.

use std::collections::{BTreeMap, BTreeSet};

use breaker_client::wire::{CheckedService, FRAME_MAX, Failure, HostProxy, Member, Mesh, Presence, Response};

use super::Queries;
use crate::core::name::{HostId, ServiceName};
use crate::core::time::MonoTime;
use crate::driver::convert::answers;
use crate::driver::proxies::ProxyStates;
use crate::encoding::encoded_len;

impl Queries<'_> {
    /// The proxies of all hosts, and the health checks of one service or of all whose pings fail or cannot start.
    pub(crate) fn mesh(
        &self,
        now: MonoTime,
        service: Option<&str>,
        own: &ProxyStates,
        of_peers: &BTreeMap<HostId, ProxyStates>,
    ) -> Result<Response, Failure> {
        let hosts = of_peers.iter().map(|(host, states)| (host.as_str(), states));
        let hosts = std::iter::once((self.engine.identity.node.as_str(), own)).chain(hosts);
        let states = hosts.flat_map(|(node, states)| states.iter().map(move |(proxy, state)| (node, *proxy, *state)));
        let mut proxies: Vec<HostProxy> =
            states.map(|(node, proxy, state)| HostProxy { node: node.to_owned(), proxy, state }).collect();
        // This host's proxies come first and are never cut, because its metrics need them.
        proxies.truncate(SHOWN_MAX);
        proxies.sort_by(|a, b| (&a.node, a.proxy).cmp(&(&b.node, b.proxy)));
        let checked: Vec<ServiceName> = match service {
            Some(service) => vec![answers::name(service)?],
            None => {
                let checks = &self.health_checks.checks;
                let failing = checks.complained_of(self.engine.registry.peers());
                let withdrawn = checks.withdrawn().filter(|service| !failing.contains(*service));
                let shown: BTreeSet<&ServiceName> = failing.iter().chain(withdrawn).take(SHOWN_MAX).collect();
                shown.into_iter().cloned().collect()
            }
        };
        let check = |service: ServiceName| {
            let (hosts, failing) = self.health_checks.checks.pinged_by(now, self.engine.registry.peers(), &service);
            let wrong = self.health_checks.error(&service).cloned();
            (hosts > 0 || wrong.is_some()).then(|| CheckedService {
                service: service.to_string(),
                hosts,
                failing,
                wrong,
            })
        };
        Ok(Response::Mesh(Mesh { proxies, checks: checked.into_iter().filter_map(check).collect() }))
    }

    /// This host, then its peers in order of name, as many as fit in a frame: 300 with the longest names, 900 with
    /// typical ones.
    pub(crate) fn members(&self, now: MonoTime) -> Response {
        let myself = Member {
            node: self.engine.identity.node.clone(),
            zone: self.engine.identity.zone.clone(),
            address: self.engine.identity.gossip_address.map_or_else(|| "-".to_owned(), |address| address.to_string()),
            incarnation: self.engine.members.incarnation(),
            presence: Presence::Myself,
            heard_ms: None,
            digests: self.engine.outlets.published.borrow().digests.len() as u64,
        };
        let mut room = FRAME_MAX - MEMBERS_RESERVE;
        let fits = |member: &Member| {
            room = room.saturating_sub(encoded_len(member));
            room > 0
        };
        let members = std::iter::once(myself).chain(self.engine.members.members(now)).take_while(fits).collect();
        Response::Members(members)
    }
}

/// Most proxies, and most services: with the longest names they fill half of a frame.
const SHOWN_MAX: usize = 100;

/// Bytes of the answer beside its members: the request's id, a tag, a length.
const MEMBERS_RESERVE: usize = 16;
