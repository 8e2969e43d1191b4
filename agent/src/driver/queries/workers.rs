//! Lists the worker pools that services hold.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use breaker_client::views::WorkerUse;
use breaker_client::wire::workers::SizeSource;

use super::Queries;
use crate::core::backlog::PoolUse;
use crate::core::services::Service;
use crate::core::time::MonoTime;

impl Queries<'_> {
    /// The pools of a service and its instances, or else those in which any service has a call. The fullest come first.
    pub(crate) fn workers(&self, now: MonoTime, service: Option<&str>) -> Vec<WorkerUse> {
        let services = self.engine.services();
        let views: Vec<&Service> = match service.map(|service| services.find(service)) {
            Some(Some(slot)) => {
                std::iter::once(slot).chain(services.below(slot)).map(|slot| services.at(slot)).collect()
            }
            Some(None) => Vec::new(),
            None => {
                services.views_after(None).filter(|view| view.in_flight + self.in_flight.of(&view.name) > 0).collect()
            }
        };
        let mut all: Vec<_> = views.into_iter().flat_map(|view| self.workers_of(now, view)).collect();
        all.sort_by_key(|of| Reverse(of.held_percent()));
        all.truncate(LISTED);
        all
    }

    pub(super) fn workers_of(&self, now: MonoTime, view: &Service) -> Vec<WorkerUse> {
        let known = self.workers.of(view.name.as_str()).into_iter().map(|(connection, pool)| {
            (self.clients.get(&connection).and_then(|of| of.service.as_deref()), pool.source, pool.usage)
        });
        let assumed = view.backlogs.assumed_pools(now).map(|usage| (None, SizeSource::Assumed, usage));
        let mut alike: BTreeMap<_, (u32, u32)> = BTreeMap::new();
        for (caller, source, PoolUse { held, workers }) in known.chain(assumed) {
            let (pools, most) = alike.entry((caller.map(str::to_owned), source, workers)).or_default();
            (*pools, *most) = (*pools + 1, held.max(*most));
        }
        let service = || view.name.to_string();
        let describe = |((caller, source, workers), (pools, held))| WorkerUse {
            service: service(),
            caller,
            workers,
            source,
            pools,
            held,
        };
        alike.into_iter().map(describe).collect()
    }
}

/// They must fit into one page of a host's report.
const LISTED: usize = 16;
