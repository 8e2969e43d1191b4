//! The overview: a few figures for each service of this host, the agent's notices, and the cluster's most urgent services.

use std::time::Duration;

use axum::extract::{Extension, State};
use axum::response::Response as Answer;
use breaker_client::views::ServicesView;
use breaker_client::wire::{GossipHealth, HostProxy, Member, Presence, Quantiles, Reason, WarningStatus, WithPeers};
use schemars::JsonSchema;
use serde::Serialize;

use super::cluster::SERVICES;
use super::context::ApiContext;
use super::payload::{json, off_thread};
use super::problem::Problem;
use super::rights::Asker;
use crate::history::metrics::Measures;

/// The agent, its peers and its services.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Overview {
    agent: Agent,
    /// How many other agents there are.
    members: MemberCounts,
    /// The agent's own problems.
    notices: Vec<Reason>,
    /// The proxies of all hosts, in order of host.
    proxies: Vec<HostProxy>,
    /// This host's services without retired endpoints, in order of name.
    services: Vec<Service>,
    /// The services of all hosts, as `/v1/cluster/services` lists them by default.
    cluster: ServicesView,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Agent {
    node: String,
    zone: Option<String>,
    version: String,
    gossip: GossipHealth,
    deaf: bool,
    sick: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
struct MemberCounts {
    live: usize,
    silent: usize,
    left: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Service {
    service: String,
    state: &'static str,
    /// Milliseconds in this state.
    since_ms: u64,
    /// Milliseconds until the state, or the share, may change by itself.
    next_ms: Option<u64>,
    /// The share of calls that is allowed during recovery, in parts per million.
    share_ppm: Option<u32>,
    /// The failed share of its last calls; `null` if they were too few.
    failed_ppm: Option<u32>,
    /// How long calls of the last minute or two took.
    latency: Option<Quantiles>,
    /// Whether its latency or failure rate is above the baseline.
    warning: Option<WarningStatus>,
    /// Calls that ended since it is tracked.
    calls: u64,
    /// Calls that were rejected.
    refused: u64,
    /// The estimated number of failures that an open breaker avoided. Other rejections have no estimate.
    spared: f64,
}

pub(super) async fn overview(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
) -> Result<Answer, Problem> {
    let agent = context.queries(asker).status(None, 1, WithPeers::No).await?.agent;
    let members = context.queries(asker).members().await?;
    let (notices, proxies) =
        (context.queries(asker).notices().await?, context.queries(asker).mesh(None).await?.proxies);
    let services = context.measures(asker).await?;
    let cluster = context.views.services(String::new(), SERVICES).await?;
    let overview = move || Overview {
        agent: Agent {
            node: agent.node,
            zone: agent.zone,
            version: agent.version,
            gossip: agent.gossip,
            deaf: agent.deaf,
            sick: agent.sick,
        },
        members: MemberCounts::of(&members),
        notices,
        proxies,
        services: services.iter().filter(|service| service.is_used() && !service.is_retired).map(Service::of).collect(),
        cluster,
    };
    off_thread(move || json(&overview())).await
}

impl MemberCounts {
    fn of(members: &[Member]) -> Self {
        let count = |presence| members.iter().filter(|member| member.presence == presence).count();
        Self { live: count(Presence::Live), silent: count(Presence::Silent), left: count(Presence::Left) }
    }
}

impl Service {
    fn of(measures: &Measures) -> Self {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Self {
            service: measures.service.to_string(),
            state: measures.state.as_str(),
            since_ms: ms(measures.since),
            next_ms: measures.next.map(ms),
            share_ppm: measures.share_ppm,
            failed_ppm: measures.failed_ppm,
            latency: measures.latency,
            warning: measures.warning.clone(),
            calls: measures.totals.ended.all(),
            refused: measures.totals.rejected,
            spared: measures.outage_stats.prevented_ppm as f64 / 1e6,
        }
    }
}
