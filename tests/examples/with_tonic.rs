//! A gRPC client of tonic with a breaker before its channel. Start an agent first (`cargo run --release --bin breakerd`), then
//! `cargo run -p breaker-tests --features examples --example with_tonic`.
//!
//! The server answers every question with `UNAVAILABLE`. After ten in a row the breaker opens, and calls end here, at once.

#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::convert::Infallible;
use std::error::Error;

use breaker_client::layer::ClientLayer;
use breaker_client::{CallError, Client};
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;
use tower::{Layer, service_fn};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    let address = incoming.local_addr()?;
    let stock = service_fn(|_| async { Ok::<_, Infallible>(Status::unavailable("out of order").into_http::<Body>()) });
    tokio::spawn(Server::builder().serve_with_incoming(stock, incoming));

    // Each gRPC service gets a breaker, here `shop.Stock`. A client that is made with `with_origin` gets one for its host.
    let breaker = ClientLayer::by_host(Client::connect_default(), Body::new);
    let channel = Endpoint::from_shared(format!("http://{address}"))?.connect_lazy();
    // A generated client takes the channel in the same way: `StockClient::new(breaker.layer(channel))`.
    let mut client = Grpc::new(breaker.layer(channel));
    for call in 1.. {
        client.ready().await.map_err(|error| error.to_string())?;
        let method = "/shop.Stock/Count".parse()?;
        let answer = client.unary(Request::new(()), method, ProstCodec::<(), ()>::default()).await;
        let status = answer.expect_err("nothing is available");
        let cause = status.source().and_then(|cause| cause.downcast_ref::<CallError<Infallible>>());
        if let Some(CallError::Rejected(rejected)) = cause {
            println!("call {call}: {rejected}");
            break;
        }
        println!("call {call}: {:?}, {}", status.code(), status.message());
    }
    Ok(())
}
