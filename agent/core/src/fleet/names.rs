//! Finds mistakes in `fleet.pool` by comparing a gateway's two member lists. Among gateways, each is named `POOL:NODE`.

use crate::members::MemberView;
use crate::name::HostId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misnamed<'a> {
    /// A gateway of this cluster uses another name for it.
    Split { node: &'a str, pool: &'a str },
    /// A gateway of another cluster uses this one's name.
    Shared { node: &'a str },
}

/// Returns the first mistake that a gateway of the pool `own` can see in its `peers` and the other `gateways`.
pub fn misnamed<'a>(own: &str, peers: &[MemberView], gateways: &'a [MemberView]) -> Option<Misnamed<'a>> {
    let live = || gateways.iter().filter(|gateway| gateway.is_live());
    let is_connected = |peer: &MemberView| live().any(|gateway| gateway.node == gateway_id(own, peer));
    let is_gateway = |peer: &&MemberView| peer.is_live() && peer.agent.as_ref().is_some_and(|info| info.is_gateway);
    let missing: Vec<_> = peers.iter().filter(is_gateway).filter(|peer| !is_connected(peer)).collect();
    live().find_map(|gateway| {
        let (pool, node) = gateway.node.as_str().split_once(':')?;
        let is_it = |peer: &MemberView| gateway.node == gateway_id(pool, peer);
        if pool == own {
            return (!peers.iter().any(is_it)).then_some(Misnamed::Shared { node });
        }
        // Hosts of different pools may have the same name, but hardly the same start time as well.
        let is_peer = missing.iter().any(|peer| is_it(peer) && peer.incarnation == gateway.incarnation);
        is_peer.then_some(Misnamed::Split { node, pool })
    })
}

/// The id that a peer would have as a gateway of `pool`.
fn gateway_id(pool: &str, peer: &MemberView) -> HostId {
    let full_name = peer.agent.as_ref().and_then(|info| info.full_name.as_deref());
    HostId::new(&format!("{pool}:{}", full_name.unwrap_or(peer.node.as_str())))
}
