//! A gRPC server for any method. The request's text has its comma-separated steps: `reply` sends a message, `pause`
//! takes 400 ms, `hang` never ends, and a number is the status. It ignores deadlines.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Response};
use futures_util::stream::{self, BoxStream, StreamExt};
use http_body::Frame;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};

pub(super) struct Server {
    pub(super) address: SocketAddr,
    requests: Arc<Mutex<Vec<HeaderMap>>>,
    _runtime: Runtime,
}

impl Server {
    pub(super) fn start() -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let (address, requests) = (listener.local_addr().unwrap(), Arc::new(Mutex::new(Vec::new())));
        let received = Arc::clone(&requests);
        let router = Router::new().fallback(move |headers: HeaderMap, message: Bytes| {
            received.lock().unwrap().push(headers);
            answer(message)
        });
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).ok();
                let service = TowerToHyperService::new(router.clone());
                tokio::spawn(
                    auto::Builder::new(TokioExecutor::new())
                        .serve_connection(TokioIo::new(stream), service)
                        .into_owned(),
                );
            }
        });
        Self { address, requests, _runtime: runtime }
    }

    /// The headers of all requests so far.
    pub(super) fn requests(&self) -> Vec<HeaderMap> {
        self.requests.lock().unwrap().clone()
    }
}

/// As in a real server, the headers go with the first message, or else with the status.
async fn answer(message: Bytes) -> Response<Body> {
    let steps: Vec<String> = String::from_utf8_lossy(&message[PREFIX_LEN..]).split(',').map(Into::into).collect();
    let mut frames = stream::iter(steps).filter_map(perform).boxed();
    let (headers, body) = match frames.next().await.unwrap().into_trailers() {
        Ok(status) => (status, Body::empty()),
        Err(first) => (HeaderMap::new(), Body::new(Frames(stream::iter([first]).chain(frames).boxed()))),
    };
    let mut response = Response::builder().header("content-type", "application/grpc").body(body).unwrap();
    response.headers_mut().extend(headers);
    response
}

async fn perform(step: String) -> Option<Frame<Bytes>> {
    match step.as_str() {
        "reply" => Some(Frame::data(Bytes::from_static(b"\0\0\0\0\x02ok"))),
        "hang" => std::future::pending().await,
        "pause" => {
            tokio::time::sleep(Duration::from_millis(400)).await;
            None
        }
        status => {
            let status = (HeaderName::from_static("grpc-status"), HeaderValue::from_str(status).unwrap());
            Some(Frame::trailers(HeaderMap::from_iter([status])))
        }
    }
}

struct Frames(BoxStream<'static, Frame<Bytes>>);

impl http_body::Body for Frames {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_next_unpin(context).map(|frame| frame.map(Ok))
    }
}

/// A message begins with a flag and its length.
const PREFIX_LEN: usize = 5;
