//! Picks the pool for each request.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;
use reqwest::Url;
use tokio::time::Instant;

use super::clients::Clients;
use super::lock;
use super::pool::{Destination, Pool};
use crate::balance::Upstream;
use crate::instances::Balancer;

pub(super) struct Hosts(Mutex<State>);

struct State {
    /// By host name and port.
    hosts: HashMap<String, Host>,
    clients: Clients,
    swept_at: Instant,
    rng: StdRng,
}

struct Host {
    destination: Arc<Mutex<Destination>>,
    /// The oldest comes first.
    pools: Vec<Arc<Pool>>,
    used_at: Instant,
}

impl Hosts {
    pub(super) fn new(clients: Clients, seed: u64) -> Self {
        let rng = StdRng::seed_from_u64(seed);
        Self(Mutex::new(State { hosts: HashMap::new(), clients, swept_at: Instant::now(), rng }))
    }

    /// Returns the pool with the fewest calls. If that has one, a further pool opens. There is none while a host has lost all
    /// its pools, and the next client is still being built.
    ///
    /// `balancer` has the weights of the request's service. Several services may share a host.
    pub(super) fn pool_for(&self, url: &Url, balancer: &Arc<Balancer>) -> Option<Arc<Pool>> {
        let (now, name) = (Instant::now(), url.host_str().unwrap_or_default());
        let key = format!("{name}:{}", url.port_or_known_default().unwrap_or_default());
        let State { hosts, clients, swept_at, rng } = &mut *lock(&self.0);
        if now - *swept_at >= FORGOTTEN_AFTER {
            *swept_at = now;
            hosts.retain(|_, host| now - host.used_at < FORGOTTEN_AFTER);
        }
        let host = hosts.entry(key).or_insert_with_key(|key| {
            let destination = Destination::new(Upstream::with_balancer(now, balancer, key));
            Host { destination: Arc::new(Mutex::new(destination)), pools: Vec::new(), used_at: now }
        });
        host.used_at = now;
        let upstream = &mut lock(&host.destination).upstream;
        upstream.set_balancer(balancer);
        let mut open = |clients: &mut Clients, tested: Option<String>| {
            let (is_test, address) = (tested.is_some(), tested.unwrap_or_default());
            let connection = Upstream::connected(now, address, is_test, rng);
            clients.open(now, name, |client| Pool::new(client, &host.destination, url, connection))
        };
        if clients.has_spare(now)
            && let Some(tested) = upstream.take_test(now)
        {
            return open(clients, Some(tested));
        }
        let kept = least_busy(now, &mut host.pools, upstream);
        let is_needed = kept.is_none_or(|index| calls(&host.pools[index]) > 0 && host.pools.len() < POOLS_MAX);
        match is_needed.then(|| open(clients, None)).flatten() {
            Some(pool) => Some(Arc::clone(host.pools.push_mut(pool))),
            None => kept.map(|index| Arc::clone(&host.pools[index])),
        }
    }
}

/// Returns the index of the pool with the fewest calls. Retired pools that it finds on the way are removed.
fn least_busy(now: Instant, pools: &mut Vec<Arc<Pool>>, upstream: &mut Upstream) -> Option<usize> {
    loop {
        let (index, pool) = pools.iter().enumerate().min_by_key(|(_, pool)| calls(pool))?;
        if pool.may_reuse(now, upstream, calls(pool) > 0) {
            return Some(index);
        }
        pools.remove(index);
    }
}

/// The host's list has one reference to a pool, and each call another.
fn calls(pool: &Arc<Pool>) -> usize {
    Arc::strong_count(pool) - 1
}

/// Up to so many parallel calls, each HTTP/1.1 connection is a pool of its own, and can be retired alone.
const POOLS_MAX: usize = 16;

/// All pools of an unused host have aged by then.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(70);
