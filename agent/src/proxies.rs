//! The integration with this host's proxies: HAProxy, Envoy and nginx.
//!
//! HAProxy's agent checks are answered here. Outcomes are read from HAProxy's statistics and the logs of Envoy and nginx
//! (`attempt`, `log_batch`), and sent to the driver. nginx reads the decisions from files. Envoy's requests arrive over
//! HTTP (`http/proxies`). The decisions are in `core/src/proxy`.
//!
//! It runs as a separate task: if it fails, the breakers keep working.

pub mod attempt;
mod driver_handle;
pub(crate) mod envoy;
mod haproxy;
pub mod log_batch;
mod nginx;
pub(crate) mod uploads;

// The parsers, for the fuzz targets.
pub use envoy::{log::LineReader as EnvoyLines, otlp::bodies as otlp_bodies};
pub use haproxy::{HaproxySessions, checked_service, haproxy_statistics};
pub use nginx::read as nginx_line;

use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::config::ProxyDoor;
use crate::core::proxy::{ProxyId, ProxyKind};
use crate::counters::Counters;
use crate::mail::Mail;

pub(crate) use driver_handle::DriverHandle;
pub use nginx::{NginxEndpoints, responder as nginx_responder};

/// The sockets shared with proxies.
#[derive(Debug, Default)]
pub struct Doors {
    /// For HAProxy's agent checks.
    pub agent_check: Option<TcpListener>,
    pub haproxy: Option<ProxyDoor>,
    pub nginx: Option<NginxEndpoints>,
}

/// Serves proxies until told to stop. `uid` is the agent's own user.
pub async fn run(
    doors: Doors,
    agent_checks_max: usize,
    mailbox: mpsc::Sender<Mail>,
    happened: watch::Receiver<u64>,
    counters: Arc<Counters>,
    uid: Option<u32>,
    stop: CancellationToken,
) {
    let driver = DriverHandle { mailbox, counters };
    // The agent itself fetches HAProxy's statistics, from an address in its configuration.
    let proxy = ProxyId { kind: ProxyKind::HaProxy, uid: Some(uid.unwrap_or(0)) };
    let Doors { agent_check, haproxy, nginx } = doors;
    let all = async {
        tokio::join!(
            if_some(agent_check, |listener| haproxy::answer_checks(listener, agent_checks_max, proxy, driver.clone())),
            if_some(haproxy, |door| haproxy::learn(door, proxy, driver.clone())),
            if_some(nginx, |endpoints| nginx::serve(endpoints, happened, driver.clone())),
        )
    };
    stop.run_until_cancelled(all).await;
}

async fn if_some<T, F: Future<Output = ()>>(door: Option<T>, serve: impl FnOnce(T) -> F) {
    if let Some(door) = door {
        serve(door).await;
    }
}
