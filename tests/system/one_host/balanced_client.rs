//! What only reqwest's `balance` has: the program's settings, middlewares and resolver, and the clients that it builds. The
//! suite for HTTP adapters has the cases of sick and healthy services.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::{Extensions, HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::Redirect;
use axum::routing::get;
use breaker_client::middleware::{BalancedClientBuilder, BreakerMiddleware, Never};
use breaker_client::testing::FakeAgent;
use breaker_client::{CallError, Outcome};
use breaker_tests::harness::{PATIENCE, flush};
use futures_util::future::{BoxFuture, join_all};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{Request, Response};
use reqwest_middleware::{ClientWithMiddleware, Error, Next, RequestBuilder, Result};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::Barrier;

/// Answers for every name. An empty answer is an error.
struct Dns(Mutex<Vec<SocketAddr>>);

/// A balanced client's surroundings.
struct Rig {
    agent: FakeAgent,
    dns: Arc<Dns>,
    /// The calls of `configure`.
    builds: Arc<AtomicUsize>,
    /// `configure` waits for it.
    gate: Arc<Mutex<()>>,
}

impl Resolve for Dns {
    fn resolve(&self, _: Name) -> Resolving {
        let addresses = self.0.lock().expect("no test panics here").clone();
        let answer = (!addresses.is_empty()).then(|| Box::new(addresses.into_iter()) as Addrs);
        Box::pin(async { answer.ok_or("the name is forbidden".into()) })
    }
}

impl Rig {
    fn new(addresses: &[SocketAddr]) -> Self {
        Self {
            agent: FakeAgent::new(),
            dns: Arc::new(Dns(Mutex::new(addresses.to_vec()))),
            builds: Arc::default(),
            gate: Arc::default(),
        }
    }

    fn builder(&self, configure: fn(reqwest::ClientBuilder) -> reqwest::ClientBuilder) -> BalancedClientBuilder {
        let (builds, gate) = (Arc::clone(&self.builds), Arc::clone(&self.gate));
        let builder = BreakerMiddleware::by_host(self.agent.client()).balance(move |builder| {
            drop(gate.lock());
            builds.fetch_add(1, Ordering::Relaxed);
            configure(builder.no_proxy())
        });
        builder.dns_resolver(Arc::clone(&self.dns) as _)
    }

    fn http(&self) -> ClientWithMiddleware {
        self.builder(|builder| builder).build().expect("the settings are valid")
    }

    /// Repeats a request until exactly so many clients have been taken into use. The plain one and the spare do not count.
    async fn until_clients<F: Future<Output = ()>>(&self, expected: usize, call: impl Fn() -> F) {
        let (clients, deadline) = (|| self.builds.load(Ordering::Relaxed) - 2, Instant::now() + PATIENCE);
        while clients() < expected && Instant::now() < deadline {
            call().await;
        }
        call().await;
        assert_eq!(clients(), expected);
    }
}

async fn serve(routes: Router) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback has a free port");
    let address = listener.local_addr().expect("it is bound");
    let routes = routes.route("/", get("ok")).route("/fail", get(StatusCode::INTERNAL_SERVER_ERROR));
    tokio::spawn(axum::serve(listener, routes).into_future());
    address
}

/// Holds a port on which nothing listens.
fn refusing() -> TcpSocket {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("loopback has a free port");
    socket
}

async fn text(request: RequestBuilder) -> Result<String> {
    Ok(request.send().await?.text().await?)
}

fn mark<'a>(mut request: Request, extensions: &'a mut Extensions, next: Next<'a>) -> BoxFuture<'a, Result<Response>> {
    request.headers_mut().append("mark", HeaderValue::from_static("middleware"));
    next.run(request, extensions)
}

#[tokio::test]
async fn settings_and_middlewares_apply_to_a_replaced_client_too() {
    let echo = |headers: HeaderMap| async move {
        format!("{:?} {:?} {:?}", headers["host"], headers["key"], Vec::from_iter(headers.get_all("mark")))
    };
    let rig = Rig::new(&[serve(Router::new().route("/echo", get(echo))).await]);
    let builder = rig.builder(|builder| {
        builder.default_headers(HeaderMap::from_iter([(HeaderName::from_static("key"), HeaderValue::from(7))]))
    });
    let http = builder.with(mark).with_init(|request: RequestBuilder| request.header("mark", "init")).build().unwrap();
    let echo = || async {
        assert_eq!(text(http.get("http://pay/echo")).await.unwrap(), r#""pay" "7" ["init", "middleware"]"#);
    };
    rig.until_clients(1, echo).await;
    text(http.get("http://pay/fail")).await.unwrap();
    rig.until_clients(2, echo).await;
}

#[tokio::test]
#[expect(clippy::await_holding_lock, reason = "it blocks only the thread that builds")]
async fn no_call_waits_for_a_client_to_be_built() {
    let rig = Rig::new(&[serve(Router::new()).await]);
    let http = rig.http();
    let _blocked = rig.gate.lock().unwrap();
    for path in ["", "fail", "", "fail", ""] {
        let answers = join_all((0..3).map(|_| text(http.get(format!("http://pay/{path}")))));
        assert!(tokio::time::timeout(PATIENCE, answers).await.unwrap().iter().all(Result::is_ok));
    }
}

#[tokio::test]
async fn only_the_failures_of_a_pools_own_connections_replace_a_client() {
    let routes = Router::new()
        .route("/moved", get(Redirect::temporary("http://other/fail")))
        .route("/close", get((StatusCode::BAD_GATEWAY, [("connection", "close")])));
    let closed = refusing();
    let rig = Rig::new(&[serve(routes).await]);
    let (http, dead) = (rig.http(), format!("http://dead:{}/", closed.local_addr().unwrap().port()));
    let calls = || async {
        assert_eq!(http.get("http://pay/moved").send().await.unwrap().status(), 500);
        assert_eq!(http.get("http://closing/close").send().await.unwrap().status(), 502);
        assert!(http.get(&dead).send().await.unwrap_err().is_connect());
    };
    for _ in 0..20 {
        rig.until_clients(1, calls).await;
    }
}

#[tokio::test]
async fn a_timeout_is_reqwests_own_error_and_an_open_breaker_rejects() {
    let rig = Rig::new(&[serve(Router::new().route("/hang", get(std::future::pending::<()>))).await]);
    let client = rig.agent.client();
    let http = BreakerMiddleware::by_host(client.clone())
        .balance(|builder| builder.no_proxy().timeout(Duration::from_millis(50)))
        .dns_resolver(Arc::clone(&rig.dns) as _);
    let http = http.build().unwrap();
    assert!(text(http.get("http://pay/hang")).await.unwrap_err().is_timeout());
    flush(&client).await;
    assert_eq!(rig.agent.outcomes("pay")[0].outcome, Outcome::Timeout);
    rig.agent.open_breaker("pay");
    let Err(Error::Middleware(error)) = text(http.get("http://pay/")).await else { panic!("it is not rejected") };
    assert!(matches!(error.downcast_ref(), Some(CallError::<Never>::Rejected(_))));
}

#[tokio::test]
async fn invalid_settings_fail_the_build() {
    assert!(Rig::new(&[]).builder(|builder| builder.user_agent("\n")).build().unwrap_err().is_builder());
}

#[tokio::test]
async fn a_resolver_is_never_bypassed() {
    let address = serve(Router::new()).await;
    let url = format!("http://localhost:{}/", address.port());
    assert!(text(Rig::new(&[]).http().get(&url)).await.unwrap_err().is_connect());
    let inside = Rig::new(&[address]).builder(|builder| builder.dns_resolver(Dns(Mutex::default())));
    assert!(text(inside.build().unwrap().get(&url)).await.unwrap_err().is_connect());
    let system = BreakerMiddleware::by_host(FakeAgent::new().client()).balance(reqwest::ClientBuilder::no_proxy);
    assert_eq!(text(system.build().unwrap().get(&url)).await.unwrap(), "ok");
}

#[tokio::test]
async fn an_address_that_refuses_costs_no_request() {
    let closed = [(); 3].map(|()| refusing());
    let mut addresses = Vec::from_iter(closed.iter().map(|socket| socket.local_addr().unwrap()));
    addresses.push(serve(Router::new()).await);
    let rig = Rig::new(&addresses);
    for _ in 0..10 {
        assert_eq!(text(rig.http().get("http://pay/")).await.unwrap(), "ok");
    }
}

#[tokio::test]
async fn a_new_connection_goes_only_to_a_listed_address() {
    let named = |name| serve(Router::new().route("/name", get(([("connection", "close")], name))));
    let (old, new) = (named("old").await, named("new").await);
    let rig = Rig::new(&[old]);
    let http = rig.http();
    assert_eq!(text(http.get("http://pay/name")).await.unwrap(), "old");
    *rig.dns.0.lock().unwrap() = vec![new];
    assert_eq!(text(http.get("http://pay/name")).await.unwrap(), "new");
}

#[tokio::test]
async fn many_hosts_share_one_client() {
    let rig = Rig::new(&[serve(Router::new()).await]);
    let http = rig.http();
    let calls = || async {
        for host in 0..50 {
            text(http.get(format!("http://host-{host}/"))).await.unwrap();
        }
    };
    rig.until_clients(1, calls).await;
    text(http.get("http://host-0/fail")).await.unwrap();
    rig.until_clients(2, calls).await;
}

#[tokio::test]
async fn parallel_calls_do_not_wait_for_each_other_and_use_at_most_sixteen_clients() {
    const PARALLEL: usize = 40;
    let barrier = Arc::new(Barrier::new(PARALLEL));
    let meet = move || async move { barrier.wait().await.is_leader().to_string() };
    let rig = Rig::new(&[serve(Router::new().route("/meet", get(meet))).await]);
    let http = rig.http();
    let calls = || async {
        let answers = join_all((0..PARALLEL).map(|_| text(http.get("http://pay/meet")))).await;
        assert!(answers.iter().all(Result::is_ok), "{answers:?}");
    };
    for _ in 0..5 {
        rig.until_clients(16, calls).await;
    }
}
