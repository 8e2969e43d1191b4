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
    /// The pools of a service and its instances, or else those in which any service has a call. Those with
    /// waiting calls come first, and then the fullest.
    pub(crate) fn workers(&self, now: MonoTime, service: Option<&str>) -> Vec<WorkerUse> {
        let services = self.engine.services();
        let views: Vec<&Service> = match service.map(|service| services.find(service)) {
            Some(Some(slot)) => {
                std::iter::once(slot).chain(services.below(slot)).map(|slot| services.at(slot)).collect()
            }
            Some(None) => Vec::new(),
            None => {
                let calls = |view: &Service| view.in_flight + self.in_flight.of(&view.name) + self.waiting_for(view);
                services.views_after(None).filter(|view| calls(view) > 0).collect()
            }
        };
        let mut all: Vec<_> = views.into_iter().flat_map(|view| self.workers_of(now, view)).collect();
        all.sort_by_key(|of| Reverse((of.waiting, of.held_percent())));
        all.truncate(LISTED);
        all
    }

    pub(super) fn waiting_for(&self, view: &Service) -> u64 {
        self.workers.queues.of(view.name.as_str()).map(|(_, calls)| u64::from(calls)).sum()
    }

    pub(super) fn workers_of(&self, now: MonoTime, view: &Service) -> Vec<WorkerUse> {
        let (name, caller) = (view.name.as_str(), |connection| self.clients.get(&connection)?.service.as_deref());
        let known = self.workers.of(name).into_iter().map(|(of, pool)| (caller(of), pool.source, pool.usage));
        let assumed = view.backlogs.assumed_pools(now).map(|usage| (None, SizeSource::Assumed, usage));
        let mut alike = BTreeMap::new();
        for (caller, source, PoolUse { held, workers, is_service_pool }) in known.chain(assumed) {
            let entry = alike.entry((caller, source, workers, is_service_pool)).or_insert_with(|| {
                let (service, caller) = (name.to_owned(), caller.map(str::to_owned));
                WorkerUse { service, caller, workers, source, pools: 0, held, waiting: 0, is_service_pool }
            });
            (entry.pools, entry.held) = (entry.pools + 1, entry.held.max(held));
        }
        for (connection, calls) in self.workers.queues.of(name) {
            let own = self
                .workers
                .get(connection, name)
                .map(|of| (caller(connection), of.source, of.usage.workers, of.usage.is_service_pool));
            // An assumed pool comes first.
            if let Some(key) = own.filter(|own| alike.contains_key(own)).or(alike.keys().next().copied()) {
                alike.entry(key).and_modify(|entry| entry.waiting = entry.waiting.saturating_add(calls));
            }
        }
        alike.into_values().collect()
    }
}

/// They must fit into one page of a host's report.
const LISTED: usize = 16;
