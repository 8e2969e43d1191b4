//! The middleware, with the ways in which reqwest sends a request and reads a response.

use std::cell::Cell;
use std::time::{Duration, Instant};

use breaker_client::Outcome::{self, Abandoned, Cancelled, Failure, Ignored, Success, Timeout};
use breaker_client::middleware::BreakerMiddleware;
use breaker_tests::harness::PATIENCE;
use reqwest::{Body, Response};
use reqwest_middleware::{ClientBuilder, Result};
use tokio::io::AsyncReadExt;
use tokio::time::{sleep, timeout};

use super::server::{self, MOMENT, Requests, TIMEOUT};
use super::{Comparison, Source, describe};

const CASES: [(&str, &str, Outcome); 25] = [
    ("headers", "ok?a=1", Success),
    ("head", "head", Success),
    ("post", "ok", Success),
    ("post", "redirect", Success),
    ("upload", "ok", Success),
    ("failing upload", "ok", Cancelled),
    ("short upload", "ok", Cancelled),
    ("cancelled upload", "ok", Cancelled),
    ("upload past the timeout", "ok", Cancelled),
    ("cancelled after the upload", "hang", Abandoned),
    ("cancelled", "hang", Abandoned),
    ("timeout", "hang", Timeout),
    ("timeout", "stall", Timeout),
    ("read late, after the timeout", "ok", Success),
    ("read late", "ok", Success),
    ("dropped late", "stall", Success),
    ("one chunk", "events", Success),
    ("stopped download", "drip", Success),
    ("upgrade", "upgrade", Success),
    ("empty", "empty", Success),
    ("404", "missing", Ignored),
    ("503", "down", Failure),
    ("redirect loop", "loop", Ignored),
    ("no response", "close", Failure),
    ("broken body", "broken", Failure),
];

#[test]
fn the_middleware_changes_nothing() {
    // Several cases wait for seconds, so each has a thread.
    std::thread::scope(|threads| {
        for (case, path, outcome) in CASES {
            threads.spawn(move || compare(case, path, outcome));
        }
    });
}

#[tokio::main(flavor = "multi_thread", worker_threads = 1)]
async fn compare(case: &'static str, path: &str, outcome: Outcome) {
    let comparison = Comparison::new();
    // Starts the client's tasks before any are counted.
    comparison.client.flush_timeout(PATIENCE).await.ok();
    let url = format!("http://{}/{path}", server::start(comparison.requests.clone()).await);
    let http = || ClientBuilder::new(reqwest::Client::builder().no_proxy().build().expect("a client"));
    let began = Cell::new(Instant::now());
    let call = async |http| {
        began.set(Instant::now());
        send(http, case, &url, &comparison.requests).await.unwrap_or_else(|error| {
            let kinds = [error.is_timeout(), error.is_body(), error.is_decode(), error.is_request()];
            format!("{} {kinds:?} {:?}", describe(&error), error.status())
        })
    };
    let guarded = http().with(BreakerMiddleware::by_host(comparison.client.clone()));
    let report = comparison.run((case, outcome), call(http()), call(guarded)).await;
    if case.contains("late") {
        let latency = Duration::from_micros(report.duration_us.expect("it is timed"));
        assert!(latency + TIMEOUT < began.get().elapsed(), "the reader's delay is no latency: {case}: {report:?}");
    }
}

async fn send(http: ClientBuilder, case: &'static str, url: &str, requests: &Requests) -> Result<String> {
    let http = http.build();
    let request = match case {
        "headers" => http.delete(url).basic_auth("me", Some("secret")).header("tag", "a").header("tag", "b"),
        "head" => http.head(url),
        "post" => http.post(url).body("order"),
        "one chunk" => http.get(url).header("accept", "text/event-stream"),
        "upgrade" => http.get(url).header("connection", "upgrade").header("upgrade", "test"),
        "short upload" => http.put(url).header("content-length", "99").body(Body::wrap(Source::of(case))),
        _ if case.contains("upload") => http.put(url).body(Body::wrap(Source::of(case))),
        _ => http.get(url),
    };
    let request = if case.contains("timeout") { request.timeout(TIMEOUT) } else { request };
    let Some(response) = requests.unless_cancelled(case, request.send()).await.transpose()? else {
        return Ok("cancelled".into());
    };
    let details = (response.version(), response.content_length(), response.remote_addr(), response.extensions().len());
    let head = format!("{response:?} {details:?}");
    Ok(head + &read(response.error_for_status()?, case).await?)
}

async fn read(mut response: Response, case: &str) -> Result<String> {
    if case.contains("late") {
        sleep(TIMEOUT + MOMENT).await;
    }
    Ok(match case {
        "dropped late" => String::new(),
        "one chunk" => format!("{:?}", response.chunk().await?),
        "upgrade" => format!("{:?}", response.upgrade().await?.read_u32().await),
        "stopped download" => {
            for _ in 0..8 {
                response.chunk().await?;
            }
            format!("{:?}", timeout(Duration::ZERO, response.bytes()).await)
        }
        _ => response.text().await?,
    })
}
