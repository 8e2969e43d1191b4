//! hyper's client with a breaker before it. Start an agent first (`cargo run --release --bin breakerd`), then
//! `cargo run -p breaker-tests --features examples --example with_hyper`.
//!
//! The server answers with 503. After ten failures in a row the breaker opens, and calls end here, at once.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::convert::{Infallible, identity};
use std::error::Error;

use axum::Router;
use axum::http::{Request, StatusCode};
use breaker_client::layer::ClientLayer;
use breaker_client::{CallError, Client};
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::TokioExecutor;
use tokio::net::TcpListener;
use tower::{Layer, Service};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let ill = Router::new().fallback(async || StatusCode::SERVICE_UNAVAILABLE);
    tokio::spawn(axum::serve(listener, ill).into_future());

    let http = HttpClient::builder(TokioExecutor::new()).build_http();
    let mut guarded = ClientLayer::by_host(Client::connect_default(), identity).layer(http);
    for call in 1.. {
        match guarded.call(Request::get(format!("http://{address}/")).body(String::new())?).await {
            Ok(answer) => println!("call {call}: {}", answer.status()),
            Err(rejected) if matches!(rejected.downcast_ref(), Some(CallError::<Infallible>::Rejected(_))) => {
                println!("call {call}: {rejected}");
                break;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
