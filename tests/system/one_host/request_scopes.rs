//! A request that has begun may finish while its service rejects others.

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, Response};
use axum::routing::get;
use breaker_client::layer::{BreakerLayer, RequestScopeLayer};
use breaker_client::{CallReport, Client, Connector, EnclosingGuards, Options, Permit, State, blocking, request};
use breaker_tests::harness::{Agent, PATIENCE, eventually, flush, policy, wait_for};
use tokio::time::sleep;
use tower::{Layer, ServiceExt, service_fn};

/// Returns an agent on which `pay` has tripped.
fn tripped(probes: &str) -> Agent {
    // The tests hold their probes, which must not count as overdue on a busy machine.
    let keys = format!("recovery_timeout: 200ms, failure_threshold: 10, adaptive_concurrency: false, {probes}");
    let agent = Agent::alone(&policy(&keys));
    agent.report(&["pay"], &CallReport::failure("connect"), 10);
    agent
}

/// More than the successes of any test.
const MANY: &str = "half_open: {permits: 100}";
const FEW: &str = "success_threshold: 3";

/// The agent dates a success by the age that a later acquire states, so that message's delay makes it seem more recent. A
/// failure that must count as later has to follow by more than this.
const MESSAGE_DELAY_MAX: Duration = Duration::from_secs(5);

fn connect(agent: &Agent) -> Client {
    Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE))
}

async fn probe(client: &Client) -> Permit<'static> {
    eventually("a probe", || async { client.acquire("pay").await.ok() }).await.into_owned()
}

/// Makes a successful call, and then lets other requests take all probes.
async fn begin(client: &Client) -> Vec<Permit<'static>> {
    probe(client).await.success();
    let client = client.clone();
    let others = async move {
        let mut probes = vec![probe(&client).await];
        while let Ok(permit) = client.acquire("pay").await {
            assert!(!permit.may_retry(), "it is a probe");
            probes.push(permit.into_owned());
        }
        probes
    };
    tokio::spawn(others).await.expect("no panic")
}

fn answer() -> impl Future<Output = io::Result<()>> {
    ready(Ok(()))
}

async fn is_allowed(client: Client) -> bool {
    client.run("pay", answer()).await.is_ok()
}

#[tokio::test]
async fn every_form_of_call_continues_up_to_the_bound() {
    let agent = tripped(MANY);
    let client = connect(&agent);
    let service = client.service("pay");
    let layer = BreakerLayer::new(client.clone(), |(): &()| "pay".into(), CallReport::of_result);
    request::scope(async {
        let _probe = begin(&client).await;
        assert!(!tokio::spawn(request::scope(is_allowed(client.clone()))).await.unwrap(), "a new request");
        assert!(!is_allowed(connect(&agent)).await, "another client");
        service.acquire().await.expect("a permit").success();
        client.run("pay/refund", answer()).await.expect("an endpoint").unwrap();
        service.choose(&["a", "b"], |_| answer(), CallReport::of_result).await.expect("a choice");
        layer.layer(service_fn(|()| answer())).oneshot(()).await.expect("a layer");
        service.run(service.run(answer())).await.expect("the outer guard").expect("the inner guard").unwrap();
        assert!(is_allowed(client.clone().with_wait(Duration::from_millis(1))).await, "a call that can wait");
        assert!(request::scope(is_allowed(client.clone())).await, "an inner scope");
        assert!(tokio::spawn(EnclosingGuards::current().around(is_allowed(client.clone()))).await.unwrap());
        let parallel = futures_util::future::join_all((8..60).map(|_| service.acquire())).await;
        assert_eq!(8 + parallel.iter().flatten().count(), 50);
    })
    .await;
}

#[tokio::test]
async fn work_that_outlives_its_request_leaves_the_scope() {
    let agent = tripped(FEW);
    let client = connect(&agent);
    let (_probe, guards) = request::scope(async { (begin(&client).await, EnclosingGuards::current()) }).await;
    assert!(!guards.around(is_allowed(client)).await);
}

#[tokio::test]
async fn a_failed_probe_and_an_override_stop_a_request() {
    let agent = tripped(FEW);
    let (client, other) = (connect(&agent), connect(&agent));
    request::scope(async {
        probe(&client).await.success();
        sleep(MESSAGE_DELAY_MAX).await;
        probe(&client).await.failure("connect");
        flush(&client).await;
        let _probes = begin(&other).await;
        assert_eq!(client.acquire("pay").await.unwrap_err().state(), State::HalfOpen);
        agent.ctl(&["force-open", "pay"]).well();
        assert_eq!(other.acquire("pay").await.unwrap_err().state(), State::ForcedOpen);
    })
    .await;
}

#[tokio::test]
async fn an_outer_guard_does_not_move_an_inner_success_past_a_trip() {
    let agent = Agent::alone(&policy(&format!("recovery_timeout: 200ms, failure_threshold: 10, {FEW}")));
    let (client, other) = (connect(&agent), connect(&agent));
    request::scope(async {
        let work = async {
            assert!(is_allowed(client.clone()).await);
            sleep(MESSAGE_DELAY_MAX).await;
            agent.report(&["pay"], &CallReport::failure("connect"), 10);
            io::Result::Ok(tokio::spawn(async move { begin(&other).await }).await.expect("no panic"))
        };
        let _probes = client.run("pay", work).await.expect("it was closed");
        assert_eq!(client.acquire("pay").await.unwrap_err().state(), State::HalfOpen);
    })
    .await;
}

#[tokio::test]
async fn a_response_begins_a_request_before_its_body_ends() {
    let agent = tripped(MANY);
    let (client, other) = (connect(&agent), connect(&agent));
    let server = service_fn(|_: Request<()>| ready(io::Result::Ok(Response::new(Body::from("rows")))));
    let guarded = BreakerLayer::named(client.clone(), "pay").layer(server);
    request::scope(async {
        let _unread = eventually("a probe", || async { guarded.clone().oneshot(Request::new(())).await.ok() }).await;
        let _probes = begin(&other).await;
        assert!(is_allowed(client).await);
    })
    .await;
}

#[test]
fn a_blocking_request_continues() {
    let agent = tripped(FEW);
    let client = blocking::Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let service = client.unwrap().with_workers(8).service("pay");
    let _permits = request::sync_scope(|| {
        wait_for("a probe", || service.acquire().ok()).success();
        [(); 3].map(|()| service.acquire().expect("the request has begun"))
    });
    service.acquire().expect_err("the request has ended");
}

#[tokio::test]
async fn the_layer_covers_a_streamed_body_and_inherits_no_scope() {
    let agent = tripped(MANY);
    let client = connect(&agent);
    let page = |begins: bool| {
        let client = client.clone();
        let handler = move || async move {
            let probes = if begins { begin(&client).await } else { Vec::new() };
            Body::from_stream(futures_util::stream::once(async move {
                let is_allowed = is_allowed(client).await;
                probes.into_iter().for_each(Permit::cancel);
                Ok::<_, Infallible>(is_allowed.to_string())
            }))
        };
        let router = Router::new().route("/", get(handler)).layer(RequestScopeLayer).layer(RequestScopeLayer);
        async { to_bytes(router.oneshot(Request::new(Body::empty())).await.unwrap().into_body(), 10).await.unwrap() }
    };
    assert_eq!(page(true).await, "true");
    request::scope(async {
        let _probe = begin(&client).await;
        assert_eq!(page(false).await, "false");
    })
    .await;
}
