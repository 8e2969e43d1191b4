//! What a client knows of the instances that it chooses from. `pick` has the rule, and `table` a service's state. Both
//! take the time and the randomness as arguments.

mod failures;
mod flight;
mod name;
mod notes;
mod pick;
mod reports;
mod table;
mod weights;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

pub use self::flight::ChosenCall;
pub(crate) use self::flight::Flight;
pub use self::pick::Order;
pub use self::table::Offer;
pub(crate) use self::table::{Next, Progress, Table};
pub(crate) use self::weights::Link;
use crate::wire::instances::Weights;
use crate::wire::waiting::WaitMessage;

/// The balancers of a client and its clones.
#[derive(Debug, Default)]
pub(crate) struct Balancers {
    registry: Mutex<Registry>,
    signal: Arc<Signal>,
}

#[derive(Debug, Default)]
struct Registry {
    link: Link,
    services: BTreeMap<String, Arc<Balancer>>,
}

/// Tells the background task that a report must not wait for its timer.
#[derive(Debug, Default)]
struct Signal {
    is_urgent: AtomicBool,
    raised: Notify,
}

/// The instances of one service.
#[derive(Debug)]
pub(crate) struct Balancer {
    table: Mutex<Table>,
    signal: Arc<Signal>,
}

impl Balancers {
    /// Returns a service's balancer. With an invalid name, or beyond the limit, it gets no weights.
    pub(crate) fn of(&self, service: &str, seed: u64) -> Arc<Balancer> {
        let mut registry = self.registry();
        if let Some(known) = registry.services.get(service) {
            return Arc::clone(known);
        }
        let is_listed = registry.services.len() < SERVICES_MAX && crate::name::fault(service).is_none();
        let table = Table::new(Instant::now(), if is_listed { registry.link } else { Link::WithoutWeights }, seed);
        let balancer = Arc::new(Balancer { table: Mutex::new(table), signal: Arc::clone(&self.signal) });
        if is_listed {
            registry.services.insert(service.to_owned(), Arc::clone(&balancer));
        }
        balancer
    }

    pub(crate) fn set_link(&self, link: Link) {
        let mut registry = self.registry();
        registry.link = link;
        registry.services.values().for_each(|balancer| balancer.update(|table| table.set_link(link)));
    }

    pub(crate) fn receive(&self, weights: Weights) {
        if let Some(balancer) = self.registry().services.get(&weights.service) {
            balancer.update(|table| table.receive(weights));
        }
    }

    pub(crate) fn is_urgent(&self) -> bool {
        self.signal.is_urgent.load(Ordering::SeqCst)
    }

    pub(crate) async fn urgent_report(&self) {
        self.signal.raised.notified().await;
    }

    /// Passes on what is unsent. Returns whether to call again after [`CHOICE_INTERVAL`].
    pub(crate) fn report(&self, now: Instant, mut send: impl FnMut(WaitMessage)) -> bool {
        self.signal.is_urgent.store(false, Ordering::SeqCst);
        let mut is_any_watched = false;
        for (service, balancer) in &self.registry().services {
            let (reports, is_watched) = balancer.update(|table| table.take_reports(now, service));
            reports.into_iter().for_each(&mut send);
            is_any_watched |= is_watched;
        }
        is_any_watched
    }

    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Balancer {
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        let result = change(&mut table);
        if table.take_urgency() && !self.signal.is_urgent.swap(true, Ordering::SeqCst) {
            drop(table);
            self.signal.raised.notify_one();
        }
        result
    }
}

/// How often answers and overdue calls are reported.
pub(crate) const CHOICE_INTERVAL: Duration = Duration::from_millis(40);

/// Several times as many as an agent weighs.
const SERVICES_MAX: usize = 4_096;
