//! The `reqwest::Client`s that hold the pools.
//!
//! Building one loads its TLS roots, so hosts share them. A client can serve each host only once, because it may still
//! hold the connections of a retired pool. It is dropped with its last pool. No call waits for a client: one spare
//! is built in the background.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use reqwest::ClientBuilder;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::task::JoinHandle;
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
    spare: Spare,
}

enum Spare {
    Ready(Arc<SharedClient>),
    Building(JoinHandle<reqwest::Result<SharedClient>>),
    Failed(Instant),
}

pub(super) struct SharedClient {
    pub(super) http: reqwest::Client,
    resolver: Arc<OrderingResolver>,
}

/// Lets the pool of a host order its addresses.
struct OrderingResolver {
    inner: Arc<dyn Resolve>,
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
    pub(super) fn new(settings: Settings) -> reqwest::Result<Self> {
        let spare = Spare::Ready(Arc::new(SharedClient::build(&settings)?));
        Ok(Self { settings: Arc::new(settings), recent: Vec::new(), spare })
    }

    /// Returns whether any host could open a pool now.
    pub(super) fn has_spare(&mut self, now: Instant) -> bool {
        match &mut self.spare {
            Spare::Building(task) if task.is_finished() => match task.now_or_never() {
                Some(Ok(Ok(client))) => self.spare = Spare::Ready(Arc::new(client)),
                Some(Ok(Err(error))) => self.record_failure(now, &error),
                Some(Err(error)) => self.record_failure(now, &error),
                None => {}
            },
            Spare::Failed(at) if now - *at >= RETRY_AFTER => self.spare = self.start_building(),
            _ => {}
        }
        matches!(self.spare, Spare::Ready(_))
    }

    /// Opens a pool in a client that has no connection to this host, if there is one.
    pub(super) fn open<P: AddressOrder>(
        &mut self,
        now: Instant,
        host: &str,
        pool: impl FnOnce(Arc<SharedClient>) -> P,
    ) -> Option<Arc<P>> {
        self.recent.retain(|(since, client)| now - *since < SHARED_FOR && client.strong_count() > 0);
        let mut clients = self.recent.iter().filter_map(|(_, client)| client.upgrade());
        let client = clients.find(|client| !lock(&client.resolver.pools).contains_key(host));
        let client = client.or_else(|| self.take_spare(now))?;
        let pool = Arc::new(pool(Arc::clone(&client)));
        lock(&client.resolver.pools).insert(host.to_owned(), Some(Arc::downgrade(&pool) as _));
        Some(pool)
    }

    fn take_spare(&mut self, now: Instant) -> Option<Arc<SharedClient>> {
        let Spare::Ready(client) = &self.spare else { return None };
        let client = Arc::clone(client);
        self.spare = self.start_building();
        self.recent.push((now, Arc::downgrade(&client)));
        Some(client)
    }

    fn start_building(&self) -> Spare {
        let settings = Arc::clone(&self.settings);
        Spare::Building(tokio::task::spawn_blocking(move || SharedClient::build(&settings)))
    }

    fn record_failure(&mut self, now: Instant, error: &dyn std::error::Error) {
        tracing::warn!("balance cannot replace connections, because building an HTTP client has failed: {error:?}");
        self.spare = Spare::Failed(now);
    }
}

impl SharedClient {
    fn build(settings: &Settings) -> reqwest::Result<Self> {
        let resolver = Arc::new(OrderingResolver { inner: Arc::clone(&settings.resolver), pools: Mutex::default() });
        Ok(Self { http: settings.build(Arc::clone(&resolver) as _)?, resolver })
    }
}

impl Resolve for OrderingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let pool = lock(&self.pools).entry(name.as_str().to_owned()).or_default().clone();
        let lookup = self.inner.resolve(name);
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

/// Between the attempts to build a client, as while a file of certificates is being replaced.
const RETRY_AFTER: Duration = Duration::from_secs(10);
