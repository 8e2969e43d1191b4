//! Joining the cluster and staying in it: seeds, lost peers, and the chitchat node with its restarts.

pub(super) mod chitchat_node;
pub(super) mod discovery;
pub(super) mod lost_peers;
pub(super) mod notices;
pub(super) mod rejoin;
pub(super) mod restarts;
pub(super) mod seeds;
pub(super) mod static_members;
