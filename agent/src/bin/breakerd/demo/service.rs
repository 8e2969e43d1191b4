//! The demo's service: real HTTP on loopback, which fails when the script says so.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::get;
use tokio::net::TcpListener;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Well,
    /// Calls to payments fail.
    PaymentsFail,
    /// Healthy, but one host cannot reach it.
    CutOff,
    /// Every other call to search fails.
    HalfFail,
}

pub(super) struct Flaky {
    address: SocketAddr,
    condition: Arc<AtomicU8>,
}

impl Flaky {
    pub(super) async fn start() -> std::io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let (address, condition) = (listener.local_addr()?, Arc::new(AtomicU8::new(Condition::Well as u8)));
        let (seen, calls) = (Arc::clone(&condition), Arc::new(AtomicU64::new(0)));
        let answer = move |Path(service): Path<String>| {
            let condition = seen.load(Ordering::Relaxed);
            let odd = calls.fetch_add(1, Ordering::Relaxed) % 2 == 1;
            let fails = condition == Condition::PaymentsFail as u8 && service == "payments"
                || condition == Condition::HalfFail as u8 && service == "search" && odd;
            async move { if fails { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK } }
        };
        let app = Router::new().route("/{service}", get(answer));
        tokio::spawn(async move { axum::serve(listener, app).await });
        Ok(Self { address, condition })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) fn switch_to(&self, condition: Condition) {
        self.condition.store(condition as u8, Ordering::Relaxed);
    }
}
