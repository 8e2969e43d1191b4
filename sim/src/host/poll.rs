//! Reads what an agent shows to an operator: the states of its services, its deploys and its peers.

use breaker_client::wire::{Presence, WithPeers};
use breaker_client::{AskError, Client};

use crate::world::Status;

pub(super) async fn status(client: &Client) -> Result<Status, AskError> {
    let services = client.status(WithPeers::No).await?.services;
    let deployed = client.baseline(None).await?.into_iter().filter(|baseline| baseline.deploy.is_some());
    let peers = client.members().await?.into_iter().filter(|member| member.presence != Presence::Myself);
    let (live, departed): (Vec<_>, _) = peers.partition(|member| member.presence == Presence::Live);
    Ok(Status {
        states: services.into_iter().map(|service| (service.service, service.state)).collect(),
        deployed: deployed.map(|baseline| baseline.service).collect(),
        live_peers: live.into_iter().map(|member| member.node).collect(),
        departed_peers: departed.into_iter().map(|member| member.node).collect(),
    })
}
