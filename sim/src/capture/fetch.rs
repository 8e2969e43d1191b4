//! Asks one agent for everything that a scenario needs.

use std::cmp::Reverse;

use breaker_agent::views::LIMIT_MAX;
use breaker_client::Client;
use breaker_client::commands::Command;
use breaker_client::views::{CallsView, HostsView, ServicesView, Traffic, ViewRequest};
use serde_json::Value;

use super::CaptureError;

/// What a cluster knows about itself.
#[derive(Debug)]
pub struct Snapshot {
    pub hosts: HostsView,
    /// The busiest top-level services.
    pub services: Vec<CallsView>,
    /// The other top-level services.
    pub left_out: Vec<String>,
    /// The agent's policy, without secrets.
    pub policy: Value,
    /// Whether the cluster is one of several pools.
    pub is_pool: bool,
}

/// Fetches the busiest `services_max` services. `progress` gets the number of those done, and of all.
///
/// # Errors
/// If the agent does not answer.
pub async fn fetch(
    client: &Client,
    services_max: usize,
    progress: impl Fn(usize, usize),
) -> Result<Snapshot, CaptureError> {
    client.check_version().await?;
    let hosts: HostsView = client.view(&ViewRequest::Hosts).await?;
    let policy = client.command(&Command::Policies).await?;
    let all: ServicesView = client.view(&ViewRequest::Services { limit: LIMIT_MAX }).await?;
    // This view covers less than five minutes, so a service without calls in it may still have some.
    let mut called: Vec<_> = all.services.iter().filter(|it| !it.service.contains('/')).collect();
    called.sort_by_key(|summary| (Reverse(calls(&summary.traffic)), &summary.service));
    let mut names: Vec<_> = called.iter().map(|summary| summary.service.clone()).collect();
    let left_out = names.split_off(services_max.min(names.len()));
    let (of, mut services) = (names.len(), Vec::new());
    for service in names {
        progress(services.len(), of);
        services.push(client.view(&ViewRequest::Calls { service }).await?);
    }
    Ok(Snapshot { hosts, services, left_out, policy, is_pool: all.pools.len() > 1 })
}

fn calls(traffic: &Traffic) -> u64 {
    traffic
        .succeeded
        .iter()
        .chain(&traffic.failed)
        .chain(&traffic.rejected)
        .fold(0, |sum, calls| sum.saturating_add(*calls))
}
