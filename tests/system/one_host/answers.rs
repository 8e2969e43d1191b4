//! What the agent is told of calls behind the layer and the middleware: how they ended for the application, and whose fault
//! that was. Real clients and servers; a ledger stands in for the agent.

use std::convert::Infallible;
use std::future::{Ready, poll_fn, ready};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::body::Bytes;
use axum::http::{HeaderMap, Request, Response, Uri};
use breaker_client::layer::BreakerLayer;
use breaker_client::middleware::BreakerMiddleware;
use breaker_client::wire::{CallReport, Origin, Outcome};
use breaker_tests::harness::Ledger;
use http_body::{Body, Frame};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use tokio::time::timeout;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tower::{Layer, Service};

type Hyper = hyper_util::client::legacy::Client<HttpConnector, String>;

fn hyper(connector: HttpConnector) -> Hyper {
    hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build(connector)
}

/// How much of an answer a reader wants.
#[derive(Clone, Copy, Debug)]
enum Reads {
    All,
    /// The first piece, and then it stops.
    Some,
    /// The first piece, and then it waits in vain. A shorter silence than the time so far would count as a flowing body.
    Briefly,
}

/// What a server does, how it is read, and what that says of the call.
const ANSWERS: [(&str, Reads, Outcome, Option<&str>); 7] = [
    ("whole", Reads::All, Outcome::Success, None),
    ("broken", Reads::All, Outcome::Failure, Some("connection_closed")),
    ("broken", Reads::Some, Outcome::Success, None),
    ("hanging", Reads::Some, Outcome::Success, None),
    ("hanging", Reads::Briefly, Outcome::Abandoned, None),
    ("events", Reads::Briefly, Outcome::Success, None),
    ("ill", Reads::All, Outcome::Failure, Some("http_503")),
];

const MOMENT: Duration = Duration::from_millis(50);

/// Answers with one piece of two, and then does what the path says.
fn serve() -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("loopback has a free port");
    let address = listener.local_addr().expect("it is bound");
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            std::thread::spawn(move || {
                let mut request = [0; 4_096];
                let read = stream.read(&mut request).unwrap_or(0);
                let request = String::from_utf8_lossy(&request[..read]).into_owned();
                let is_for = |path: &str| request.starts_with(&format!("GET /{path} "));
                let status = if is_for("ill") { "503 Service Unavailable" } else { "200 OK" };
                let kind = if is_for("events") { "text/event-stream" } else { "text/plain" };
                // Each connection serves one request, so the client must not reuse it.
                let framing = "connection: close\r\ntransfer-encoding: chunked";
                let head = format!("HTTP/1.1 {status}\r\ncontent-type: {kind}\r\n{framing}\r\n\r\n");
                // A caller who has gone needs no answer.
                stream.write_all(format!("{head}5\r\nhello\r\n").as_bytes()).ok();
                if is_for("whole") || is_for("ill") {
                    stream.write_all(b"5\r\nworld\r\n0\r\n\r\n").ok();
                } else if !is_for("broken") {
                    // Until the caller has had enough.
                    stream.read_exact(&mut [0]).ok();
                }
            });
        }
    });
    address
}

async fn next_piece(body: &mut (impl Body + Unpin)) -> bool {
    poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await.is_some_and(|piece| piece.is_ok())
}

fn assert_reported(ledger: &Ledger, outcome: Outcome, kind: Option<&str>, what: &str) -> CallReport {
    let (_, call) = ledger.next_call();
    assert_eq!((call.outcome, call.kind.as_deref()), (outcome, kind), "{what}");
    assert_eq!(call.origin, Origin::Service, "{what}");
    call
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_behind_the_layer_ends_with_its_body() {
    let (ledger, address) = (Ledger::open(), serve());
    let mut guarded = BreakerLayer::by_host(ledger.client()).layer(hyper(HttpConnector::new()));
    for (path, reads, outcome, kind) in ANSWERS {
        let began = Instant::now();
        let request = Request::get(format!("http://{address}/{path}")).body(String::new()).expect("it is one");
        let mut body = guarded.call(request).await.expect("it is answered").into_body();
        match reads {
            Reads::All => while next_piece(&mut body).await {},
            Reads::Some => assert!(next_piece(&mut body).await),
            Reads::Briefly => {
                assert!(next_piece(&mut body).await);
                timeout(began.elapsed() + MOMENT, next_piece(&mut body)).await.expect_err("there is no end");
            }
        }
        drop(body);
        let call = assert_reported(&ledger, outcome, kind, &format!("{path}, read {reads:?}"));
        assert!(outcome != Outcome::Abandoned || call.duration_us.is_some_and(|us| us >= 40_000), "{call:?}");
    }
}

/// Its answers are reqwest's own, as they were without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_behind_the_middleware_ends_with_its_body() {
    let (ledger, address) = (Ledger::open(), serve());
    let middleware = BreakerMiddleware::by_host(ledger.client());
    let guarded = reqwest_middleware::ClientBuilder::new(reqwest::Client::new()).with(middleware).build();
    for (path, reads, outcome, kind) in ANSWERS {
        let began = Instant::now();
        let mut answer = guarded.get(format!("http://{address}/{path}")).send().await.expect("it is answered");
        assert_eq!((answer.url().path(), answer.remote_addr()), (&*format!("/{path}"), Some(address)));
        match reads {
            Reads::All => drop(answer.text().await),
            Reads::Some => {
                assert_eq!(answer.chunk().await.expect("a piece"), Some(Bytes::from("hello")));
                drop(answer);
            }
            Reads::Briefly => {
                answer.chunk().await.expect("a piece");
                timeout(began.elapsed() + MOMENT, answer.text()).await.expect_err("there is no end");
            }
        }
        assert_reported(&ledger, outcome, kind, &format!("{path}, read {reads:?}"));
    }
}

/// An address that this host does not have; nothing is sent.
const NOT_OURS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fault_of_this_host_is_no_fault_of_the_service() {
    let ledger = Ledger::open();
    // Where no other test takes the port meanwhile.
    let closed = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 3), 0)).and_then(|listener| listener.local_addr());
    let closed = closed.expect("loopback has a free port");
    for (address, kind, origin) in
        [(None, "connect\u{1f}ECONNREFUSED", Origin::Service), (Some(NOT_OURS.into()), "connect", Origin::Host)]
    {
        let mut connector = HttpConnector::new();
        connector.set_local_address(address);
        let mut layered = BreakerLayer::by_host(ledger.client()).layer(hyper(connector));
        let request = Request::get(format!("http://{closed}/")).body(String::new()).expect("it is one");
        assert!(layered.call(request).await.is_err(), "nobody listens");
        let (_, call) = ledger.next_call();
        assert_eq!((call.outcome, call.kind.as_deref(), call.origin), (Outcome::Failure, Some(kind), origin));

        let plain = reqwest::Client::builder().local_address(address).build().expect("a client");
        let middleware = BreakerMiddleware::by_host(ledger.client());
        let guarded = reqwest_middleware::ClientBuilder::new(plain).with(middleware).build();
        assert!(guarded.get(format!("http://{closed}/")).send().await.is_err(), "nobody listens");
        let (_, call) = ledger.next_call();
        assert_eq!((call.outcome, call.kind.as_deref(), call.origin), (Outcome::Failure, Some(kind), origin));
    }
}

/// A gRPC server that says behind an empty message how the call went; the status is the name asked for.
#[derive(Clone)]
struct Trailing;

struct Message {
    status: Option<String>,
    is_sent: bool,
}

impl tonic::server::NamedService for Trailing {
    const NAME: &'static str = "grpc.health.v1.Health";
}

impl Service<Request<tonic::body::Body>> for Trailing {
    type Response = Response<tonic::body::Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
        let status = request.headers().get("wanted").and_then(|status| status.to_str().ok()).map(str::to_owned);
        let body = tonic::body::Body::new(Message { status, is_sent: false });
        let answer = Response::builder().header("content-type", "application/grpc").body(body);
        ready(Ok(answer.expect("it is one")))
    }
}

impl Body for Message {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if !std::mem::replace(&mut self.is_sent, true) {
            return Poll::Ready(Some(Ok(Frame::data(Bytes::from_static(&[0; 5])))));
        }
        let trailers = |status: String| {
            let status = status.parse().expect("a number");
            Ok(Frame::trailers(HeaderMap::from_iter([("grpc-status".parse().expect("a name"), status)])))
        };
        Poll::Ready(self.status.take().map(trailers))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grpc_call_ends_as_its_trailers_say_and_is_for_its_service() {
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse().expect("an address")).expect("loopback has a free port");
    let address = incoming.local_addr().expect("it is bound");
    tokio::spawn(Server::builder().add_service(Trailing).serve_with_incoming(incoming));
    let ledger = Ledger::open();
    let channel = Endpoint::from_shared(format!("http://{address}")).expect("an address").connect_lazy();
    let mut client = HealthClient::new(BreakerLayer::by_host(ledger.client()).layer(channel.clone()));
    for (status, outcome, kind) in [
        (Some("0"), Outcome::Success, None),
        (Some("5"), Outcome::Ignored, Some("grpc_5")),
        (Some("4"), Outcome::Timeout, None),
        (Some("8"), Outcome::Throttled, Some("grpc_8")),
        (Some("13"), Outcome::Failure, Some("grpc_13")),
        (Some("14"), Outcome::Failure, Some("grpc_14")),
        (None, Outcome::Failure, Some("grpc_2")),
    ] {
        let mut question = tonic::Request::new(HealthCheckRequest::default());
        if let Some(status) = status {
            question.metadata_mut().insert("wanted", status.parse().expect("a number"));
        }
        let answered = client.check(question).await;
        assert_eq!(answered.is_ok(), outcome == Outcome::Success, "{status:?}: {answered:?}");
        let (service, call) = ledger.next_call();
        assert_eq!(service, "grpc.health.v1.Health");
        assert_eq!((call.outcome, call.kind.as_deref()), (outcome, kind), "{status:?}");
    }
    // Where several hosts offer the same gRPC service, a client says which one it means.
    let origin = Uri::from_static("http://payments:3000");
    let mut client = HealthClient::with_origin(BreakerLayer::by_host(ledger.client()).layer(channel), origin);
    client.check(HealthCheckRequest::default()).await.expect_err("the server says no status");
    assert_eq!(ledger.next_call().0, "payments:3000");
}
