//! Proxies and health checks of the whole cluster, as they are shown.

use breaker_client::wire::{CheckedService, Failure, HostProxy, Mesh, Response};

use super::{Driver, answers};
use crate::core::name::ServiceName;
use crate::core::time::MonoTime;

impl Driver {
    /// The proxies of all hosts, and what health checks say of a service, or of those in trouble.
    pub(super) fn mesh(&self, now: MonoTime, service: Option<&str>) -> Result<Response, Failure> {
        let node = &self.identity.node;
        let own = self.proxies.states(now).into_iter().map(|(proxy, state)| (node.as_str(), proxy, state));
        let theirs = self.proxies.of_peers().map(|(host, proxy, state)| (host.as_str(), proxy, state));
        let mut proxies: Vec<HostProxy> =
            own.chain(theirs).map(|(node, proxy, state)| HostProxy { node: node.to_owned(), proxy, state }).collect();
        proxies.sort_by(|a, b| (&a.node, a.proxy).cmp(&(&b.node, b.proxy)));
        proxies.truncate(SHOWN_MAX);
        let checked: Vec<ServiceName> = match service {
            Some(service) => vec![answers::name(service)?],
            None => self.checking.checks.complained_of(self.registry.peers()).into_iter().take(SHOWN_MAX).collect(),
        };
        let check = |service: ServiceName| {
            let (hosts, failing) = self.checking.checks.pinged_by(now, self.registry.peers(), &service);
            let wrong = self.checking.wrong.get(&service).cloned();
            (hosts > 0).then(|| CheckedService { service: service.to_string(), hosts, failing, wrong })
        };
        Ok(Response::Mesh(Mesh { proxies, checks: checked.into_iter().filter_map(check).collect() }))
    }
}

/// Most proxies, and most services: with the longest names they fill half of a frame.
const SHOWN_MAX: usize = 100;
