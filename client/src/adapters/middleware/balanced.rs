//! The option `balance` for reqwest. It applies the rules of `crate::balance` to pools instead of connections.
//!
//! reqwest cannot close or pick one connection. But each `reqwest::Client` has its own connections and its own resolver.
//! So a *pool*, the connections of one such client to one host, can prefer an address, and is retired as a whole.

mod clients;
mod hosts;
mod pool;
mod route;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use http::Extensions;
use reqwest::dns::Resolve;
use reqwest::{ClientBuilder, Request, Response};
use reqwest_middleware::{ClientWithMiddleware, Middleware, Next, RequestInitialiser, Result};

use self::clients::{Clients, Settings};
use self::hosts::Hosts;
use self::route::Route;
use super::{BreakerMiddleware, send_guarded};

/// Builds a guarded HTTP client that avoids sick instances. See [`BreakerMiddleware::balance`].
///
/// Each request passes the middlewares that you add here, then the guard, and is then sent. So do not add middlewares
/// to the finished client with `ClientBuilder::from_client`: those would be skipped.
#[must_use]
pub struct BalancedClientBuilder {
    guard: BreakerMiddleware,
    settings: Settings,
    middlewares: Vec<Arc<dyn Middleware>>,
    initialisers: Vec<Arc<dyn RequestInitialiser>>,
}

/// The last middleware, which sends the request itself.
struct Balanced {
    guard: BreakerMiddleware,
    hosts: Hosts,
}

impl BreakerMiddleware {
    /// Starts to build a client that replaces its connections to a sick instance, and chooses among a name's addresses.
    ///
    /// It keeps up to 16 `reqwest::Client`s in use, and replaces each after a failure or about a minute. `configure` is
    /// called for each of them, mostly in the background. Create anything that they must share, such as a cookie
    /// provider, outside `configure`.
    ///
    /// `configure` must return the builder that it is given, which has the resolver that chooses addresses. With
    /// another builder or resolver, the client still replaces connections, but cannot choose their addresses. Pass your
    /// own resolver to [`BalancedClientBuilder::dns_resolver`]. With a proxy, connections are also only replaced.
    ///
    /// Set `connect_timeout`, which reqwest divides among a name's addresses. If a host has lost all its clients before
    /// the next one is ready, its requests are guarded but not balanced in the meantime.
    ///
    /// Above 16 parallel HTTP/1.1 calls, a client has several connections, which are replaced together. Behind one
    /// virtual address, one of the replacements then often reaches the sick instance again. Give such a caller a name
    /// that resolves to the instances' own addresses.
    ///
    /// [`crate::testing::FakeAgent`] guards the service, but knows nothing of its single addresses.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use breaker_client::{Client, middleware::BreakerMiddleware};
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let http = BreakerMiddleware::by_host(Client::connect_default())
    ///     .balance(|builder| builder.connect_timeout(Duration::from_secs(2)).timeout(Duration::from_secs(10)))
    ///     .build()?;
    /// let receipt = http.get("http://payments:8080/charge").send().await?.text().await?;
    /// # let _ = receipt; Ok(())
    /// # }
    /// ```
    pub fn balance(
        self,
        configure: impl Fn(ClientBuilder) -> ClientBuilder + Send + Sync + 'static,
    ) -> BalancedClientBuilder {
        let settings = Settings::new(Box::new(configure));
        BalancedClientBuilder { guard: self, settings, middlewares: Vec::new(), initialisers: Vec::new() }
    }
}

impl BalancedClientBuilder {
    /// Adds a middleware, which runs after the earlier ones and before the guard.
    pub fn with(self, middleware: impl Middleware) -> Self {
        self.with_arc(Arc::new(middleware))
    }

    /// Like [`Self::with`], for a middleware that is shared.
    pub fn with_arc(mut self, middleware: Arc<dyn Middleware>) -> Self {
        self.middlewares.push(middleware);
        self
    }

    /// Adds an initialiser of requests, as reqwest-middleware's builder does.
    pub fn with_init(mut self, initialiser: impl RequestInitialiser) -> Self {
        self.initialisers.push(Arc::new(initialiser));
        self
    }

    /// Looks up names with this resolver instead of the system's. Connections go only to addresses that it returns.
    pub fn dns_resolver(mut self, resolver: Arc<dyn Resolve>) -> Self {
        self.settings.resolver = resolver;
        self
    }

    /// Returns the client. Its clones share their connections.
    ///
    /// # Errors
    /// If reqwest cannot build a client with your settings.
    pub fn build(self) -> reqwest::Result<ClientWithMiddleware> {
        // This one sends only the requests that find no pool.
        let plain = self.settings.build(Arc::clone(&self.settings.resolver))?;
        let stack = reqwest_middleware::ClientBuilder::new(plain);
        let stack = self.initialisers.into_iter().fold(stack, reqwest_middleware::ClientBuilder::with_arc_init);
        let stack = self.middlewares.into_iter().fold(stack, reqwest_middleware::ClientBuilder::with_arc);
        let hosts = Hosts::new(Clients::new(self.settings)?, self.guard.client.random().into());
        Ok(stack.with(Balanced { guard: self.guard, hosts }).build())
    }
}

#[async_trait::async_trait]
impl Middleware for Balanced {
    async fn handle(&self, request: Request, extensions: &mut Extensions, next: Next<'_>) -> Result<Response> {
        let (client, held) = (&self.guard.client, self.guard.admit(&request).await?);
        let Some(route) = self.hosts.pool_for(request.url(), client.balancer_of(held.entry())).map(Route::new) else {
            return send_guarded(held, request, |request| next.run(request, extensions)).await;
        };
        send_guarded(route.follow(client, held), request, |request| route.send(request)).await
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
