//! HTTP behind the breaker, in the two ways that most Rust programs make it: reqwest with a middleware, and a service with
//! a layer of tower. Start an agent first (`cargo run --release --bin breakerd`), then
//! `cargo run -p breaker-tests --features examples --example guarded_http`.
//!
//! A little server answers `/well` well and `/ill` with 503. After ten failures in a row the breaker of `ill` opens, and from
//! then on its calls end here, at once.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::borrow::Cow;
use std::error::Error;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};

use breaker_client::classify::http_answer;
use breaker_client::layer::BreakerLayer;
use breaker_client::middleware::{BreakerMiddleware, Never};
use breaker_client::wire::CallReport;
use breaker_client::{CallError, Client};
use reqwest::Url;
use tower_layer::Layer;
use tower_service::Service;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let address = serve()?;
    let breaker = Client::connect_default();

    let plain = reqwest::Client::new();
    let guarded = reqwest_middleware::ClientBuilder::new(plain.clone())
        .with(BreakerMiddleware::new(breaker.clone(), |request| Cow::Borrowed(&request.url().path()[1..])))
        .build();
    for call in 1.. {
        match guarded.get(format!("http://{address}/ill")).send().await {
            Ok(answer) => println!("reqwest, call {call}: {}", answer.status()),
            Err(reqwest_middleware::Error::Middleware(error)) => match error.downcast_ref::<CallError<Never>>() {
                Some(CallError::Rejected(rejected)) => {
                    println!("reqwest, call {call}: {rejected}");
                    break;
                }
                _ => return Err(error.into()),
            },
            Err(error) => return Err(error.into()),
        }
    }

    // reqwest's client is a service too.
    let layer =
        BreakerLayer::new(breaker, |request: &reqwest::Request| Cow::Borrowed(&request.url().path()[1..]), judge);
    let mut layered = layer.layer(plain);
    for path in ["well", "ill"] {
        let request = reqwest::Request::new(reqwest::Method::GET, Url::parse(&format!("http://{address}/{path}"))?);
        match layered.call(request).await {
            Ok(answer) => println!("tower, {path}: {}", answer.status()),
            Err(CallError::Rejected(rejected)) => println!("tower, {path}: {rejected}"),
            Err(error) => return Err(error.to_string().into()),
        }
    }
    Ok(())
}

/// Reports the status, so that a 503 is a failure and a 403 is not. A cache answers only the former.
fn judge(ended: &Result<reqwest::Response, reqwest::Error>) -> CallReport {
    match ended {
        Ok(answer) => http_answer(answer.status(), answer.headers()),
        Err(error) => CallReport::of_error(error, "connect"),
    }
}

/// A server in a thread of its own that knows two paths.
fn serve() -> std::io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 1_024];
            let read = stream.read(&mut request).unwrap_or(0);
            let status = if request[..read].starts_with(b"GET /well") { "200 OK" } else { "503 Service Unavailable" };
            // A caller who has gone needs no answer.
            let answer = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
            stream.write_all(answer.as_bytes()).ok();
        }
    });
    Ok(address)
}
