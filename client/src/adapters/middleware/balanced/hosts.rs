//! Picks the pool for each request.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;
use reqwest::Url;
use tokio::time::Instant;

use super::clients::{Clients, Settings};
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
    pub(super) fn new(settings: Settings, seed: u64) -> Self {
        let (clients, rng) = (Clients::new(settings), StdRng::seed_from_u64(seed));
        Self(Mutex::new(State { hosts: HashMap::new(), clients, swept_at: Instant::now(), rng }))
    }

    /// `balancer` has the weights of the request's service. Several services may share a host.
    pub(super) fn pool_for(&self, url: &Url, balancer: &Arc<Balancer>) -> Arc<Pool> {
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
        let tested = upstream.take_test(now);
        let is_test = tested.is_some();
        if !is_test && let Some(kept) = reuse(now, &mut host.pools, upstream) {
            return kept;
        }
        let connection = Upstream::connected(now, tested.unwrap_or_default(), is_test, rng);
        let pool = clients.open(now, name, |client| Pool::new(client, &host.destination, url, connection));
        if !is_test {
            host.pools.push(Arc::clone(&pool));
        }
        pool
    }
}

/// Returns the pool with the fewest calls, unless that has one and a further pool may open. Only one client is built at a time.
fn reuse(now: Instant, pools: &mut Vec<Arc<Pool>>, upstream: &mut Upstream) -> Option<Arc<Pool>> {
    // The list has one reference, and each call another.
    let calls = |pool: &Arc<Pool>| Arc::strong_count(pool) - 1;
    loop {
        let (index, pool) = pools.iter().enumerate().min_by_key(|(_, pool)| calls(pool))?;
        if pool.may_reuse(now, upstream, calls(pool) > 0) {
            let may_open = || pools.len() < POOLS_MAX && pools.iter().all(|pool| pool.client.is_built());
            return (calls(pool) == 0 || !may_open()).then(|| Arc::clone(pool));
        }
        pools.remove(index);
    }
}

/// Up to so many parallel calls, each HTTP/1.1 connection is a pool of its own, and can be retired alone.
const POOLS_MAX: usize = 16;

/// All pools of an unused host have aged by then.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(70);
