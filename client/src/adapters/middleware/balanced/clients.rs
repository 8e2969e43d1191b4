//! The `reqwest::Client`s that hold the pools.
//!
//! Building one loads its TLS roots, so hosts share them. A client can serve each host only once, because it may still
//! hold the connections of a retired pool. It is dropped with its last pool.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use reqwest::ClientBuilder;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::lock;

type Configure = Box<dyn Fn(ClientBuilder) -> ClientBuilder + Send + Sync>;

/// A pool, as its client's resolver sees it.
pub(super) trait AddressOrder: Send + Sync + 'static {
    /// Returns the addresses of a lookup in the order in which a new connection should try them.
    fn order(&self, now: Instant, found: Vec<SocketAddr>) -> Vec<SocketAddr>;
}

/// What the program has asked for.
pub(super) struct Settings {
    configure: Configure,
    pub(super) resolver: Arc<dyn Resolve>,
}

pub(super) struct Clients {
    settings: Arc<Settings>,
    /// Those that take further hosts, and since when.
    recent: Vec<(Instant, Weak<SharedClient>)>,
}

pub(super) struct SharedClient {
    http: OnceCell<reqwest::Client>,
    resolver: Arc<OrderingResolver>,
}

/// Lets the pool of a host order its addresses.
struct OrderingResolver {
    settings: Arc<Settings>,
    /// Each host that the client has connected to. One that a redirect has led to has no pool.
    pools: Mutex<HashMap<String, Option<Weak<dyn AddressOrder>>>>,
}

struct SystemResolver;

impl Settings {
    pub(super) fn new(configure: Configure) -> Self {
        Self { configure, resolver: Arc::new(SystemResolver) }
    }

    pub(super) fn build(&self, resolver: Arc<dyn Resolve>) -> reqwest::Result<reqwest::Client> {
        (self.configure)(ClientBuilder::new().dns_resolver(resolver)).build()
    }
}

impl Clients {
    pub(super) fn new(settings: Settings) -> Self {
        Self { settings: Arc::new(settings), recent: Vec::new() }
    }

    /// Opens a pool in a client that has no connection to this host.
    pub(super) fn open<P: AddressOrder>(
        &mut self,
        now: Instant,
        host: &str,
        pool: impl FnOnce(Arc<SharedClient>) -> P,
    ) -> Arc<P> {
        self.recent.retain(|(since, client)| now - *since < SHARED_FOR && client.strong_count() > 0);
        let mut clients = self.recent.iter().filter_map(|(_, client)| client.upgrade());
        let client = clients.find(|client| !lock(&client.resolver.pools).contains_key(host)).unwrap_or_else(|| {
            let resolver = OrderingResolver { settings: Arc::clone(&self.settings), pools: Mutex::default() };
            let client = Arc::new(SharedClient { http: OnceCell::new(), resolver: Arc::new(resolver) });
            self.recent.push((now, Arc::downgrade(&client)));
            client
        });
        let pool = Arc::new(pool(Arc::clone(&client)));
        lock(&client.resolver.pools).insert(host.to_owned(), Some(Arc::downgrade(&pool) as _));
        pool
    }
}

impl SharedClient {
    pub(super) fn is_built(&self) -> bool {
        self.http.initialized()
    }

    /// Builds it at its first use.
    pub(super) async fn http(&self) -> reqwest_middleware::Result<&reqwest::Client> {
        let build = || async {
            let (settings, resolver) = (Arc::clone(&self.resolver.settings), Arc::clone(&self.resolver));
            let built = tokio::task::spawn_blocking(move || settings.build(resolver)).await;
            Ok(built.map_err(reqwest_middleware::Error::middleware)??)
        };
        self.http.get_or_try_init(build).await
    }
}

impl Resolve for OrderingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let pool = lock(&self.pools).entry(name.as_str().to_owned()).or_default().clone();
        let lookup = self.settings.resolver.resolve(name);
        Box::pin(async move {
            let found = lookup.await?;
            Ok(match pool.as_ref().and_then(Weak::upgrade) {
                Some(pool) => Box::new(pool.order(Instant::now(), found.collect()).into_iter()),
                None => found,
            })
        })
    }
}

impl Resolve for SystemResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move { Ok(Box::new(tokio::net::lookup_host((name.as_str().to_owned(), 0)).await?) as Addrs) })
    }
}

/// A client that kept getting hosts would never be dropped, and neither would the connections of its retired pools.
const SHARED_FOR: Duration = Duration::from_secs(60);
