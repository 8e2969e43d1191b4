//! A server of axum that does not make its callers wait for a handler that only fails. Start an agent first
//! (`cargo run --release --bin breakerd`), then `cargo run -p breaker-tests --features examples --example with_axum`.
//!
//! The handler of `/pay` answers with 502, as if what it depends on were gone. After ten failures in a row its breaker
//! opens, and callers get a rejection with a retry time, without the handler running. `/health` is not guarded.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::convert::Infallible;
use std::error::Error;

use axum::Router;
use axum::error_handling::HandleErrorLayer;
use axum::http::StatusCode;
use axum::http::header::RETRY_AFTER;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use breaker_client::layer::BreakerLayer;
use breaker_client::{CallError, Client};
use tokio::net::TcpListener;
use tower::ServiceBuilder;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::connect_default();
    let breaker = BreakerLayer::named(client, "shop/pay");
    let guard = ServiceBuilder::new().layer(HandleErrorLayer::new(reject)).layer(breaker);
    let shop = Router::new()
        .route("/pay", get(async || StatusCode::BAD_GATEWAY).layer(guard))
        .route("/health", get(async || "well"));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(axum::serve(listener, shop).into_future());

    for call in 1.. {
        let answer = reqwest::get(format!("http://{address}/pay")).await?;
        if let Some(wait) = answer.headers().get(RETRY_AFTER) {
            println!("call {call}: {}, again in {} s", answer.status(), wait.to_str()?);
            break;
        }
        println!("call {call}: {}", answer.status());
    }
    println!("health: {}", reqwest::get(format!("http://{address}/health")).await?.status());
    Ok(())
}

/// What a caller is told instead of an answer of the handler.
async fn reject(error: CallError<Infallible>) -> Response {
    let wait = match &error {
        CallError::Rejected(rejected) => rejected.retry_after().unwrap_or_default().as_secs() + 1,
        _ => 1,
    };
    (StatusCode::SERVICE_UNAVAILABLE, [(RETRY_AFTER, wait.to_string())], error.to_string()).into_response()
}
