//! The layer around tonic's channel.

use std::net::SocketAddr;

use axum::body::{Bytes, to_bytes};
use axum::http;
use axum::middleware::{Next, from_fn};
use breaker_client::Outcome::{self, Abandoned, Cancelled, Failure, Ignored, Success, Timeout};
use breaker_client::layer::{ClientLayer, ExpectStream};
use breaker_tests::harness::{PATIENCE, free_address};
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::service::Routes;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};
use tonic::{Request, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tower::{BoxError, Layer, ServiceExt};

use super::hyper::read;
use super::server::{Requests, TIMEOUT};
use super::{Comparison, Source};

const CASES: [(&str, Outcome); 8] = [
    ("unary", Success),
    ("deadline", Success),
    ("not found", Ignored),
    ("stream", Success),
    ("expected stream", Success),
    ("refused", Failure),
    ("timeout of a hang", Timeout),
    ("cancelled hang", Abandoned),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_layer_changes_nothing() {
    let comparison = Comparison::new();
    let requests = &comparison.requests;
    let (live, dead) = (serve(requests.clone()), free_address());
    let channel = |case: &str| {
        let url = if case == "refused" { format!("http://{dead}") } else { format!("http://{live}") };
        let limit = if case.contains("timeout") { TIMEOUT } else { 2 * PATIENCE };
        Endpoint::from_shared(url).unwrap().timeout(limit).connect_lazy()
    };
    let guarded = |case| ClientLayer::by_host(comparison.client.clone(), Body::new).layer(channel(case));
    for (case, outcome) in CASES {
        let plain = async { call(channel(case), case, requests).await };
        let report = comparison.run((case, outcome), plain, async { call(guarded(case), case, requests).await }).await;
        assert_eq!(report.kind.as_deref() == Some("connect\u{1f}ECONNREFUSED"), case == "refused", "{report:?}");
    }
    for case in ["failing upload", "cancelled upload"] {
        let upload = || {
            http::Request::post("/grpc.health.v1.Health/Check")
                .header("case", case)
                .body(Body::new(Source::of(case)))
                .unwrap()
        };
        let plain = async { read(channel(case).map_err(BoxError::from).oneshot(upload()), case, requests).await };
        comparison
            .run((case, Cancelled), plain, async { read(guarded(case).oneshot(upload()), case, requests).await })
            .await;
    }
}

fn serve(requests: Requests) -> SocketAddr {
    let record = from_fn(move |request: axum::extract::Request, next: Next| {
        let requests = requests.clone();
        async move {
            let (head, body) = request.into_parts();
            if head.headers.get("case").is_some_and(|case| case == "cancelled upload") {
                requests.begin();
                std::future::pending::<()>().await;
            }
            let body = to_bytes(body, usize::MAX).await.inspect(|body| requests.add(format!("{head:?} {body:?}")));
            requests.begin();
            if head.headers.get("case").is_some_and(|case| case.as_bytes().ends_with(b"hang")) {
                std::future::pending::<()>().await;
            }
            let mut response = next.run(http::Request::from_parts(head, body.unwrap_or_default().into())).await;
            // The server would add the current time, which can differ between the two calls.
            response.headers_mut().insert("date", http::HeaderValue::from_static("Sun, 06 Nov 1994 08:49:37 GMT"));
            response
        }
    });
    let routes = Routes::new(tonic_health::server::health_reporter().1).into_axum_router().layer(record);
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let address = incoming.local_addr().expect("it is bound");
    tokio::spawn(Server::builder().add_routes(routes.into()).serve_with_incoming(incoming));
    address
}

async fn call<S>(channel: S, case: &str, requests: &Requests) -> String
where
    S: GrpcService<Body, ResponseBody: http_body::Body<Data = Bytes, Error: Into<BoxError> + Send> + Send + 'static>,
{
    let (mut client, mut request) = (HealthClient::new(channel), Request::new(HealthCheckRequest::default()));
    request.metadata_mut().insert("case", case.parse().expect("a header value"));
    match case {
        "not found" => request.get_mut().service = "other".into(),
        "deadline" => request.set_timeout(PATIENCE),
        "expected stream" => _ = request.extensions_mut().insert(ExpectStream),
        _ => {}
    }
    let message = async {
        if case.ends_with("stream") {
            client.watch(request).await?.into_inner().message().await
        } else {
            Ok::<_, Status>(Some(client.check(request).await?.into_inner()))
        }
    };
    format!("{:?}", requests.unless_cancelled(case, message).await)
}
