//! Pages of status: the agent itself, and services in order of name, as many as fit in a frame.

use breaker_client::wire::{
    AgentStatus, Counter, FRAME_MAX, Failure, GossipHealth, Response, ServiceStatus, StatusPage, WithPeers,
};

use super::words::{encoded_len, millis};
use super::{Driver, answers, evidence};
use crate::core::digest::Testimony;
use crate::core::name::{HostId, ServiceName};
use crate::core::services::Unserved;
use crate::core::time::MonoTime;

impl Driver {
    pub(super) fn status(
        &mut self,
        now: MonoTime,
        service: Option<&str>,
        after: Option<&str>,
        limit: u32,
        peers: WithPeers,
    ) -> Result<Response, Failure> {
        let limit = answers::page_limit(limit)?;
        let services = match service {
            Some(service) => {
                let service = answers::name(service)?;
                if !self.config.admits(&service) {
                    return Err(answers::failed(Unserved::Unknown));
                }
                vec![self.service(now, &service, peers)]
            }
            None => {
                let after = after.map(answers::name).transpose()?;
                return Ok(Response::Status(self.page(now, after.as_ref(), limit, peers)));
            }
        };
        Ok(Response::Status(StatusPage { agent: self.agent(now), services, next: None }))
    }

    fn page(&self, now: MonoTime, after: Option<&ServiceName>, limit: usize, peers: WithPeers) -> StatusPage {
        let agent = self.agent(now);
        let mut room = FRAME_MAX.saturating_sub(encoded_len(&agent) + PAGE_RESERVE);
        let mut services = Vec::new();
        for name in self.names_after(after, peers).take(limit) {
            let status = self.service(now, name, peers);
            let len = encoded_len(&status);
            if len > room {
                return StatusPage { agent, next: services.last().map(last_name), services };
            }
            room -= len;
            services.push(status);
        }
        let more = services.last().is_some_and(|last: &ServiceStatus| {
            let last = ServiceName::parse(&last.service).ok();
            self.names_after(last.as_ref(), peers).next().is_some()
        });
        StatusPage { agent, next: services.last().filter(|_| more).map(last_name), services }
    }

    /// Names in order: those tracked here, and with peers also those that only peers speak of.
    fn names_after<'a>(
        &'a self,
        after: Option<&ServiceName>,
        peers: WithPeers,
    ) -> Box<dyn Iterator<Item = &'a ServiceName> + 'a> {
        let own = self.registry.services().views_after(after).map(|view| &view.name);
        match peers {
            WithPeers::No => Box::new(own),
            WithPeers::Yes => Box::new(merged(own, self.registry.peers().services_after(after))),
        }
    }

    fn service(&self, now: MonoTime, name: &ServiceName, peers: WithPeers) -> ServiceStatus {
        let mut status = match self.registry.services().view(name.as_str()) {
            Some(view) => answers::service(now, view),
            None => ServiceStatus::uncalled(name.to_string()),
        };
        status.in_flight = status.in_flight.saturating_add(self.under_way.of(name));
        if self.peers.health() == GossipHealth::Off {
            return status;
        }
        let Some(seen) = self.registry.cluster_view(now, name.as_str()) else { return status };
        status.cluster = Some(evidence::cluster(&seen));
        if peers == WithPeers::Yes {
            status.peers = evidence::peers(seen.peers, &self.peers);
        }
        status
    }

    /// What each host says of a service that is not plainly well there, this one included.
    pub(super) fn hosts(&self, now: MonoTime, service: &str) -> Result<Response, Failure> {
        let name = answers::name(service)?;
        let own = self.outlets.published.borrow().digests.get(&name).cloned();
        let own = own.map(|digest| Testimony {
            host: HostId::new(&self.identity.node),
            incarnation: self.identity.incarnation,
            age: now.since(self.published_at),
            digest,
        });
        let peers = self.registry.cluster_view(now, name.as_str()).into_iter().flat_map(|view| view.peers);
        let mut hosts = evidence::peers(own.into_iter().chain(peers).collect(), &self.peers);
        hosts.sort_by(|a, b| a.node.cmp(&b.node));
        Ok(Response::Hosts(hosts))
    }

    fn agent(&self, now: MonoTime) -> AgentStatus {
        let host = self.registry.cluster().status();
        AgentStatus {
            node: self.identity.node.clone(),
            zone: self.identity.zone.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            incarnation: self.peers.incarnation(),
            up_ms: millis(now.since(MonoTime::START)),
            gossip: self.peers.health(),
            deaf: host.deaf,
            sick: host.sick,
            authority: evidence::authority(self.config.cluster.authority.value),
            services: self.registry.services().tracked() as u64,
            connections: self.connections.len() as u64,
            counters: self.counted(),
        }
    }

    /// Everything that is counted, in order of name.
    fn counted(&self) -> Vec<Counter> {
        let mut counted = vec![
            ("calls_untracked", self.registry.untracked()),
            ("permits_out", self.registry.permits().len() as u64),
            ("testimonies_dropped", self.registry.peers().dropped()),
            ("gossip_overflowed", self.datagrams.as_ref().map_or(0, |socket| socket.overflowed())),
        ];
        counted.extend(self.counters.iter());
        counted.sort_unstable();
        counted.into_iter().map(|(name, count)| Counter { name: name.to_owned(), count }).collect()
    }
}

/// Two sorted sequences as one, what is in both once.
pub(super) fn merged<'a>(
    a: impl Iterator<Item = &'a ServiceName> + 'a,
    b: impl Iterator<Item = &'a ServiceName> + 'a,
) -> impl Iterator<Item = &'a ServiceName> + 'a {
    let (mut a, mut b) = (a.peekable(), b.peekable());
    std::iter::from_fn(move || match (a.peek(), b.peek()) {
        (Some(left), Some(right)) if left == right => {
            b.next();
            a.next()
        }
        (Some(left), Some(right)) if right < left => b.next(),
        (None, Some(_)) => b.next(),
        (Some(_), _) => a.next(),
        (None, None) => None,
    })
}

fn last_name(service: &ServiceStatus) -> String {
    service.service.clone()
}

/// Bytes of a page beside the agent and its services: ids, lengths, and the name of the next page.
pub(super) const PAGE_RESERVE: usize = 512;
