//! The layer around hyper's client.

use std::fmt::{Debug, Write};
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Instant;

use axum::http::{Request, Response};
use breaker_client::Outcome::{self, Abandoned, Cancelled, Failure, Ignored, Success};
use breaker_client::layer::ClientLayer;
use http_body::Body;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use tokio::time::timeout;
use tower::{BoxError, Layer, ServiceExt};

use super::server::{self, MOMENT, Requests};
use super::{Comparison, Source, describe};

const CASES: [(&str, &str, Outcome); 16] = [
    ("get", "ok?a=1", Success),
    ("head", "head", Success),
    ("upload", "ok", Success),
    ("failing upload", "ok", Cancelled),
    ("short upload", "ok", Cancelled),
    ("cancelled upload", "ok", Cancelled),
    ("cancelled", "hang", Abandoned),
    ("relative", "ok", Ignored),
    ("trailers", "trailers", Success),
    ("empty", "empty", Success),
    ("unread", "stall", Success),
    ("stalled", "stall", Abandoned),
    ("404", "missing", Ignored),
    ("503", "down", Failure),
    ("no response", "close", Failure),
    ("broken body", "broken", Failure),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_layer_changes_nothing() {
    let comparison = Comparison::new();
    let address = server::start(comparison.requests.clone()).await;
    let http = || Client::builder(TokioExecutor::new()).build_http();
    for (case, path, outcome) in CASES {
        let url = format!("http://{address}/{path}");
        let plain = http().map_err(BoxError::from).oneshot(request(case, &url));
        let layer = ClientLayer::by_host(comparison.client.clone(), axum::body::Body::new);
        let guarded = layer.layer(http()).oneshot(request(case, &url));
        let requests = &comparison.requests;
        comparison.run((case, outcome), read(plain, case, requests), read(guarded, case, requests)).await;
    }
}

fn request(case: &'static str, url: &str) -> Request<axum::body::Body> {
    let body = if case.contains("upload") { axum::body::Body::new(Source::of(case)) } else { ().into() };
    let request = match case {
        "head" => Request::head(url),
        "relative" => Request::get("/ok"),
        "short upload" => Request::put(url).header("content-length", "99"),
        _ if case.contains("upload") => Request::put(url),
        _ => Request::get(url).header("te", "trailers"),
    };
    request.body(body).expect("a request")
}

pub(super) async fn read<B: Body<Data: Debug, Error: Debug> + Unpin>(
    call: impl Future<Output = Result<Response<B>, BoxError>>,
    case: &str,
    requests: &Requests,
) -> String {
    let began = Instant::now();
    let (head, mut body) = match requests.unless_cancelled(case, call).await {
        None => return "cancelled".into(),
        Some(Err(error)) => return describe(&*error),
        Some(Ok(response)) => response.into_parts(),
    };
    let mut seen = format!("{head:?} {:?}", (head.extensions.len(), body.size_hint(), body.is_end_stream()));
    let mut next = async || poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
    match case {
        "unread" => {}
        // A shorter silence than the time so far would count as a flowing body.
        "stalled" => {
            write!(seen, "{:?}", (next().await, timeout(began.elapsed() + MOMENT, next()).await)).expect("a string");
        }
        _ => {
            while let Some(frame) = next().await {
                write!(seen, "{frame:?}").expect("a string");
            }
        }
    }
    seen
}
