//! The demo's service: real HTTP on loopback, which fails or hangs when the script says so.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::sync::watch;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Well,
    /// Calls to payments fail.
    PaymentsFail,
    /// Calls to catalog get no answer until the condition changes.
    CatalogHangs,
    /// Healthy, but one host cannot reach it.
    CutOff,
    /// Every other call to search fails.
    HalfFail,
    /// Calls to one instance of stock fail.
    InstanceFails,
}

pub(super) struct Flaky {
    address: SocketAddr,
    condition: watch::Sender<Condition>,
}

impl Flaky {
    pub(super) async fn start() -> std::io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let (address, searches) = (listener.local_addr()?, Arc::new(AtomicU64::new(0)));
        let (condition, mut seen) = watch::channel(Condition::Well);
        let answer = move |Path(service): Path<String>| async move {
            let odd = service == "search" && searches.fetch_add(1, Ordering::Relaxed) % 2 == 1;
            let condition = seen.wait_for(|now| *now != Condition::CatalogHangs || service != "catalog").await;
            match (condition.as_deref(), service.as_str(), odd) {
                (Ok(Condition::PaymentsFail), "payments", _)
                | (Ok(Condition::InstanceFails), "stock-2", _)
                | (Ok(Condition::HalfFail), "search", true) => StatusCode::SERVICE_UNAVAILABLE,
                _ => StatusCode::OK,
            }
        };
        let app = Router::new().route("/{service}", get(answer));
        tokio::spawn(async move { axum::serve(listener, app).await });
        Ok(Self { address, condition })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) fn switch_to(&self, condition: Condition) {
        self.condition.send_replace(condition);
    }
}
