//! The breaker as a layer of tower.

use std::borrow::Cow;
use std::future::{Future, pending, ready};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::http::{Request, Response};
use breaker_client::layer::{BreakerLayer, ExpectStream};
use breaker_client::wire::{CallReport, State};
use breaker_client::{CallError, Client, Connector, Options, blocking, deadline};
use breaker_tests::harness::{Agent, PATIENCE, Patience, eventually, flush, policy};
use tokio::time::timeout;
use tower::limit::ConcurrencyLimit;
use tower::{Layer, Service, ServiceExt, service_fn};

/// Answers as it is asked to: with a number, an error for 0, and never for 1.
#[derive(Clone)]
struct Echo;

type Ending = Pin<Box<dyn Future<Output = Result<u32, &'static str>> + Send>>;

impl Service<u32> for Echo {
    type Response = u32;
    type Error = &'static str;
    type Future = Ending;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), &'static str>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, asked: u32) -> Ending {
        match asked {
            0 => Box::pin(ready(Err("connect"))),
            1 => Box::pin(pending()),
            other => Box::pin(ready(Ok(other))),
        }
    }
}

fn classify(ended: &Result<u32, &'static str>) -> CallReport {
    match ended {
        Ok(_) => CallReport::success(),
        Err(kind) => CallReport::failure(*kind),
    }
}

fn layer(agent: &Agent) -> BreakerLayer<u32, u32, &'static str> {
    layer_of(Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE)))
}

fn layer_of(client: Client) -> BreakerLayer<u32, u32, &'static str> {
    BreakerLayer::new(client, |_: &u32| Cow::Borrowed("echo"), classify)
}

#[tokio::test]
async fn a_layer_counts_allowed_calls_and_rejects_when_open() {
    let agent =
        Agent::alone(&policy("failure_threshold: 3, timeout: 50ms, recovery_timeout: 1h, sliding_window: {size: 10m}"));
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let mut guarded = layer_of(client.clone()).layer(Echo);
    for asked in 2..2_000 {
        assert_eq!(guarded.call(asked).await, Ok(asked));
    }
    eventually("all outcomes", || async { (agent.service("echo").window.total == 1_998).then_some(()) }).await;
    let hanging = timeout(PATIENCE, guarded.call(1)).await.expect("the policy's timeout ends it");
    assert_eq!(hanging, Err(CallError::Timeout(Duration::from_millis(50))));
    assert_eq!(guarded.call(0).await, Err(CallError::Failed("connect")));
    assert_eq!(guarded.call(0).await, Err(CallError::Failed("connect")));
    // A batch spreads its successes among its failures, so a success before this could end their run.
    flush(&client).await;
    let rejected = eventually("a rejection", || {
        let call = guarded.clone().call(7);
        async {
            match call.await {
                Err(CallError::Rejected(rejected)) => return Some(rejected),
                passed => assert_eq!(passed, Ok(7)),
            }
            None
        }
    })
    .await;
    assert_eq!(rejected.state(), State::Open);
    assert!(rejected.retry_after().is_some_and(|wait| wait > Duration::from_mins(50)));
}

/// Tested with the page and with the agent deciding.
#[tokio::test]
async fn a_call_that_nobody_waits_for_is_not_made() {
    let agent = Agent::alone(&policy("sliding_window: {size: 10m}"));
    let mut guarded = layer(&agent).layer(Echo);
    for asked in 2..200 {
        let late = deadline::within(Duration::ZERO, async { guarded.call(asked).await }).await;
        assert_eq!(late, Err(CallError::Timeout(Duration::ZERO)));
        assert_eq!(guarded.call(asked).await, Ok(asked));
    }
    eventually("those that were made", || async { (agent.service("echo").window.total == 198).then_some(()) }).await;
}

/// Where the agent counts what is under way, every call asks it, and none is lost on the way.
#[tokio::test]
async fn a_call_that_has_to_ask_waits_and_then_goes() {
    let agent = Agent::alone(&policy("max_concurrent: 1"));
    let mut guarded = layer(&agent).layer(Echo);
    for asked in 2..50 {
        assert_eq!(guarded.call(asked).await, Ok(asked));
    }
    eventually("the last of them to be over", || async { (agent.service("echo").in_flight == 0).then_some(()) }).await;
    let mut hangs = guarded.clone();
    let hanging = tokio::spawn(async move { hangs.call(1).await });
    eventually("it to be under way", || async { (agent.service("echo").in_flight == 1).then_some(()) }).await;
    let rejected = guarded.call(2).await.expect_err("one is under way");
    assert!(matches!(rejected, CallError::Rejected(rejected) if rejected.is_saturated()));
    hanging.abort();
    eventually("the slot of a call that was dropped", || {
        let mut other = guarded.clone();
        async move { other.call(2).await.ok() }
    })
    .await;
}

#[tokio::test]
async fn silent_streams_are_in_flight_once_their_method_has_responded_promptly() {
    let agent = Agent::alone("");
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let server = service_fn(
        async |request: Request<bool>| {
            if *request.body() { Ok::<_, String>(Response::new(())) } else { pending().await }
        },
    );
    let mut guarded = BreakerLayer::by_host(client.clone()).layer(server);
    let mut call = |method: &str, responds| {
        let request = Request::post(format!("/chat/{method}")).header("content-type", "application/grpc");
        guarded.call(request.extension(ExpectStream).body(responds).unwrap())
    };
    let patience = Patience::new("calls that the page decides");
    while client.counters().by_page < 10 {
        patience.check();
        call("Complete", true).await.expect("it responds");
    }
    let _silent = ["Subscribe", "Complete", "Complete"].map(|method| call(method, false));
    eventually("two calls in flight", || async { (agent.service("chat").in_flight == 2).then_some(()) }).await;
}

/// A service that is ready may hold a slot that others wait for.
#[tokio::test]
async fn unsent_call_releases_the_inner_services_slot() {
    let agent = Agent::alone("");
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let layer = BreakerLayer::new(
        client.clone(),
        |asked: &u32| Cow::Borrowed(if *asked == 7 { "dead" } else { "well" }),
        classify,
    );
    let guarded = layer.layer(ConcurrencyLimit::new(Echo, 1));
    let (mut first, mut second) = (guarded.clone(), guarded);
    agent.ctl(&["force-open", "dead"]).well();
    // The calls are rejected by the agent, then by its page, and the last one misses its caller's deadline.
    let patience = Patience::new("calls that the page decides");
    while client.counters().by_page < 10 {
        patience.check();
        let own = timeout(PATIENCE, async { first.ready().await.expect("it is").call(7).await });
        assert!(matches!(own.await.expect("nobody has the slot"), Err(CallError::Rejected(_))));
        let other = timeout(PATIENCE, async { second.ready().await.expect("it is").call(8).await });
        assert_eq!(other.await.expect("nobody has the slot"), Ok(8));
    }
    let late = deadline::within(Duration::ZERO, async { first.ready().await.expect("it is").call(8).await });
    assert_eq!(timeout(PATIENCE, late).await.expect("nobody has the slot"), Err(CallError::Timeout(Duration::ZERO)));
    assert_eq!(timeout(PATIENCE, second.ready()).await.expect("nobody has the slot").map(drop), Ok(()));
}

/// A share is drawn once: not by the page and then by the agent, and not anew when the agent has to be asked.
#[test]
fn half_enforcement_allows_exactly_half_of_the_calls_however_they_are_made() {
    let agent = Agent::alone(&policy("max_concurrent: 1000, enforce: 50%"));
    agent.ctl(&["force-open", "echo"]).well();
    let connector = || Connector::path(&agent.socket());
    let options = Options::with_deadline(PATIENCE);
    let goes = |client: &Client, mut call: Box<dyn FnMut() -> bool + '_>| {
        // The first ones find out where to look.
        let patience = Patience::new("a call that the page decides");
        while client.counters().by_page == 0 {
            patience.check();
            call();
        }
        (0..400).filter(|_| call()).count()
    };

    let threads = blocking::Client::connect_with(connector(), &options).expect("a thread");
    let echo = threads.service("echo");
    assert!(goes(threads.client(), Box::new(|| echo.acquire().is_ok())).abs_diff(200) <= 1, "without tokio");

    let runtime = tokio::runtime::Runtime::new().expect("a runtime starts");
    let client = runtime.block_on(async { Client::connect_with(connector(), &options) });
    let echo = client.service("echo");
    assert!(goes(&client, Box::new(|| runtime.block_on(echo.acquire()).is_ok())).abs_diff(200) <= 1, "by handle");

    let client = runtime.block_on(async { Client::connect_with(connector(), &options) });
    let mut guarded = layer_of(client.clone()).layer(Echo);
    assert!(goes(&client, Box::new(|| runtime.block_on(guarded.call(7)).is_ok())).abs_diff(200) <= 1, "by the layer");
}
