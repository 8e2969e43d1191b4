//! Pages of status: the agent itself, and services in order of name, as many as fit in a frame.

use breaker_client::wire::{
    AgentStatus, Counter, FRAME_MAX, Failure, GossipHealth, Response, ServiceStatus, StatusPage, WithPeers,
};

use super::Queries;
use crate::core::digest::PeerReport;
use crate::core::name::ServiceName;
use crate::core::services::Unserved;
use crate::core::time::MonoTime;
use crate::counters::Sampled;
use crate::driver::convert::{answers, evidence};
use crate::encoding::{PAGE_RESERVE, encoded_len, millis};

impl Queries<'_> {
    pub(crate) fn status(
        &self,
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
                if !self.engine.config.admits(&service) {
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

    /// The tracked services in order of name. `WithPeers::Yes` adds those that only peers report.
    fn names_after<'a>(
        &'a self,
        after: Option<&ServiceName>,
        peers: WithPeers,
    ) -> Box<dyn Iterator<Item = &'a ServiceName> + 'a> {
        let own = self.engine.services().views_after(after).map(|view| &view.name);
        match peers {
            WithPeers::No => Box::new(own),
            WithPeers::Yes => Box::new(merged(own, self.engine.registry.peers().services_after(after))),
        }
    }

    fn service(&self, now: MonoTime, name: &ServiceName, peers: WithPeers) -> ServiceStatus {
        let mut status = match self.engine.services().view(name.as_str()) {
            Some(view) => answers::service(now, view),
            None => ServiceStatus::uncalled(name.to_string()),
        };
        status.in_flight = status.in_flight.saturating_add(self.in_flight.of(name));
        if self.engine.members.health() == GossipHealth::Off && !self.engine.config.gossip.on.value {
            return status;
        }
        let Some(seen) = self.engine.registry.cluster_view(now, name.as_str()) else { return status };
        status.cluster = Some(evidence::cluster(&seen));
        if peers == WithPeers::Yes {
            status.peers = evidence::peers(seen.peers, &self.engine.members);
        }
        status
    }

    /// The service's failure digest from each host that publishes one, including this host.
    pub(crate) fn hosts(&self, now: MonoTime, service: &str) -> Result<Response, Failure> {
        let name = answers::name(service)?;
        let own = self.engine.outlets.published.borrow().digests.get(&name).cloned();
        let own = own.map(|digest| PeerReport {
            host: self.engine.me(),
            incarnation: self.engine.identity.incarnation,
            age: now.since(self.engine.published_at),
            digest,
        });
        let peers = self.engine.registry.cluster_view(now, name.as_str()).into_iter().flat_map(|view| view.peers);
        let mut hosts = evidence::peers(own.into_iter().chain(peers).collect(), &self.engine.members);
        hosts.sort_by(|a, b| a.node.cmp(&b.node));
        Ok(Response::Hosts(hosts))
    }

    fn agent(&self, now: MonoTime) -> AgentStatus {
        let host = self.engine.registry.cluster().status();
        AgentStatus {
            node: self.engine.identity.node.clone(),
            zone: self.engine.identity.zone.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            incarnation: self.engine.members.incarnation(),
            up_ms: millis(now.since(MonoTime::START)),
            gossip: self.engine.members.health(),
            deaf: host.isolated,
            sick: host.outlier,
            authority: evidence::authority(self.engine.config.cluster.authority.value),
            services: self.engine.services().tracked() as u64,
            connections: self.connections as u64,
            counters: self.counted(),
        }
    }

    /// All counters, in order of name.
    fn counted(&self) -> Vec<Counter> {
        let sampled = Sampled {
            calls_untracked: self.engine.registry.untracked(),
            permits_out: self.engine.registry.permits().len() as u64,
            testimonies_dropped: self.engine.registry.peers().dropped(),
            gossip_overflowed: self.datagrams.map_or(0, |socket| socket.overflowed()),
        };
        let mut counted: Vec<_> = sampled.iter().chain(self.engine.counters.iter()).collect();
        counted.sort_unstable();
        counted.into_iter().map(|(name, count)| Counter { name: name.to_owned(), count }).collect()
    }
}

/// Merges two sorted sequences without duplicates.
pub(crate) fn merged<'a>(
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
