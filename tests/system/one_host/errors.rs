//! A guard keeps the call's own error, and a rejection through a layer is also the client's failure to connect.

use std::error::Error;
use std::future::{pending, ready};
use std::io;

use axum::http::{Request, Response};
use breaker_client::layer::{BreakerLayer, ClientLayer};
use breaker_client::testing::FakeAgent;
use breaker_client::{CallError, CallReport, GuardError, Outcome};
use breaker_tests::harness::free_address;
use tonic::transport::Endpoint;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tower::limit::ConcurrencyLimit;
use tower::{BoxError, Layer, Service, ServiceExt, service_fn};

fn missing() -> Result<(), io::Error> {
    Err(io::ErrorKind::NotFound.into())
}

#[tokio::test]
async fn the_question_mark_keeps_the_error_of_the_call() {
    let agent = FakeAgent::new();
    let files = agent.client().service("files");
    let run = async || -> anyhow::Result<()> { Ok(files.run(ready(missing())).await??) };
    assert!(run().await.unwrap_err().is::<io::Error>());
    let called = files.call(ready(missing()), CallReport::of_result).await;
    assert!(called.unwrap_err().into_error::<anyhow::Error>().is::<io::Error>());

    agent.open_breaker("db");
    let rejected = agent.client().run("db", ready(missing())).await;
    assert!(matches!(rejected, Err(GuardError::Rejected(_))), "{rejected:?}");
}

#[test]
fn a_blocking_call_returns_its_own_result() {
    let agent = FakeAgent::new();
    let result = agent.blocking_client().unwrap().service("files").run(missing);
    assert_eq!(result.expect("it is allowed").unwrap_err().kind(), io::ErrorKind::NotFound);
}

#[test]
fn a_plain_result_is_classified_by_its_sources() {
    let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
    let reports = [
        CallReport::of_result(&Err::<(), _>(refused())),
        CallReport::of_result(&Err::<(), _>(anyhow::Error::new(refused()).context("charging"))),
        CallReport::of_result(&Err::<(), BoxError>(refused().into())),
        CallReport::of_result(&Err::<(), Box<dyn Error>>(refused().into())),
    ];
    assert_eq!(reports.to_vec(), vec![CallReport::failure("connect\u{1f}ECONNREFUSED"); 4]);
    assert_eq!(CallReport::of_result(&missing()), CallReport::failure("error"));
    assert_eq!(CallReport::of_result(&Ok::<_, io::Error>(())), CallReport::success());
    assert_eq!(CallReport::of_result(&Err::<(), _>(Status::not_found("order"))).outcome, Outcome::Ignored);
}

#[tokio::test]
async fn tonic_reports_a_rejection_like_a_refused_connection() {
    let agent = FakeAgent::new();
    agent.open_breaker("grpc.health.v1.Health");
    let channel = Endpoint::from_shared(format!("http://{}", free_address())).unwrap().connect_lazy();
    let guarded = ClientLayer::by_host(agent.client(), tonic::body::Body::new).layer(channel.clone());
    let twin = HealthClient::new(channel).check(HealthCheckRequest::default()).await.unwrap_err();
    let status = HealthClient::new(guarded).check(HealthCheckRequest::default()).await.unwrap_err();
    assert_eq!([twin.code(), status.code()], [Code::Unavailable; 2]);
    assert!(status.message().contains("rejected"), "{status}");
    assert!(matches!(status.source().and_then(|source| source.downcast_ref()), Some(GuardError::Rejected(_))));
    assert_eq!(CallReport::of_error(&status, "connect").outcome, Outcome::Cancelled, "an outer guard sees a rejection");
    assert_eq!(Status::from_error(Box::new(GuardError::Timeout(Default::default()))).code(), Code::Cancelled);
}

#[tokio::test]
async fn a_rejected_http_request_has_a_refused_connection_among_its_sources() {
    let agent = FakeAgent::new();
    agent.open_breaker("shop");
    let server = service_fn(|_: Request<()>| ready(Ok::<_, io::Error>(Response::new(()))));
    let guarded = BreakerLayer::named(agent.client(), "shop").layer(server);
    let Err(CallError::Rejected(rejected)) = guarded.oneshot(Request::new(())).await else { panic!("it is open") };
    let source = rejected.source().and_then(|source| source.downcast_ref::<io::Error>());
    assert_eq!(source.map(io::Error::kind), Some(io::ErrorKind::ConnectionRefused));
}

#[tokio::test]
async fn a_rejection_need_not_wait_for_a_full_inner_service() {
    let agent = FakeAgent::new();
    agent.open_breaker("dead");
    let server =
        service_fn(async |host: &'static str| if host == "hung" { pending().await } else { Ok::<_, io::Error>(host) });
    let layer = BreakerLayer::new(agent.client(), |host: &&'static str| (*host).into(), CallReport::of_result);
    let mut full = ConcurrencyLimit::new(server, 1);
    let hung = full.ready().await.unwrap().call("hung");
    let guarded = layer.reject_before_ready().layer(full);
    let allowed = tokio::spawn(guarded.clone().oneshot("well"));
    assert!(matches!(guarded.oneshot("dead").await, Err(CallError::Rejected(_))));
    assert!(!allowed.is_finished(), "the limit still holds");
    drop(hung);
    assert_eq!(allowed.await.unwrap().unwrap(), "well");
}
