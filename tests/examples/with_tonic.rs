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
use tonic::service::InterceptorLayer;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};
use tonic::{Request, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tower::Layer;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    let address = incoming.local_addr()?;
    let (_, health) = tonic_health::server::health_reporter();
    let ill = InterceptorLayer::new(|_: Request<()>| Err::<Request<()>, _>(Status::unavailable("out of order")));
    tokio::spawn(Server::builder().layer(ill).add_service(health).serve_with_incoming(incoming));

    // Requests of such a client name no host: there is a breaker for each gRPC service. `HealthClient::with_origin` names one, for
    // services that several hosts offer.
    let breaker = ClientLayer::by_host(Client::connect_default(), Body::new);
    let channel = Endpoint::from_shared(format!("http://{address}"))?.connect_lazy();
    let mut client = HealthClient::new(breaker.layer(channel));
    for call in 1.. {
        let answer = client.check(HealthCheckRequest::default()).await;
        let status = answer.expect_err("nothing is available");
        let cause = status.source().and_then(|cause| cause.downcast_ref::<CallError<Infallible>>());
        if let Some(CallError::Rejected(refused)) = cause {
            println!("call {call}: {refused}");
            break;
        }
        println!("call {call}: {:?}, {}", status.code(), status.message());
    }
    Ok(())
}
