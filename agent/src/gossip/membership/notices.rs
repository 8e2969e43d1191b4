//! Notices that explain why this agent cannot reach its peers. They appear in the status and once in the log.
//!
//! Two agents that cannot communicate cannot compare notes, so each reports what it sees: seeds that never answered,
//! and unusable datagrams. Anyone can send those, so they are reported only if they come from a seed or no peer is
//! live. Strangers therefore cause no notices in a working cluster. An agent that is too old is always reported: it has
//! our key, and it can look live because other peers relay its state.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::Reason;

use super::lost_peers::Missing;
use super::seeds::Seed;
use crate::core::name::HostId;
use crate::notices::notice;
use crate::seal::Refusal;

/// What an agent sees of its cluster.
#[derive(Clone, Debug)]
pub(crate) struct Connectivity<'a> {
    pub(crate) node: &'a str,
    /// Where peers reach this agent.
    pub(crate) here: SocketAddr,
    pub(crate) cluster: &'a str,
    /// Whether the grace period after startup is over.
    pub(crate) has_begun: bool,
    /// Excludes this agent.
    pub(crate) seeds: Vec<Seed>,
    /// Addresses of seeds that have ever answered.
    pub(crate) answered: Vec<SocketAddr>,
    /// Addresses of live peers.
    pub(crate) live: Vec<SocketAddr>,
    /// Set if all known peers have been silent for a while.
    pub(crate) missing: Option<Missing>,
    /// Whether no peer has answered this agent's exchanges for a while.
    pub(crate) is_unanswered: bool,
    /// Senders of unusable datagrams.
    pub(crate) refused: Vec<(SocketAddr, Refusal)>,
    /// Our values of the settings that should match on all hosts.
    pub(crate) settings: Arc<str>,
    /// Peers with different settings, and their values.
    pub(crate) differing_settings: Vec<(HostId, Arc<str>)>,
    /// Another agent with the name of this one.
    pub(crate) namesake: Option<SocketAddr>,
    /// Running hosts that do not fit in the member list.
    pub(crate) excluded: usize,
}

impl Connectivity<'_> {
    /// Returns the notices, the most certain cause first.
    pub(crate) fn notices(&self) -> Vec<Reason> {
        let refused = self.refused.iter().filter(|(from, why)| *why == Refusal::TooOld || self.matters(*from));
        let mut notices: Vec<Reason> = Vec::new();
        for notice in refused.map(|(from, why)| self.refusal(*from, why)) {
            // One address of each kind is enough to begin with.
            if notices.iter().all(|other| other.code != notice.code) {
                notices.push(notice);
            }
        }
        let others = [
            self.namesake(),
            self.excluded(),
            self.silent_seeds(),
            self.missing(),
            self.unanswered(),
            self.settings_differ(),
        ];
        notices.extend(others.into_iter().flatten());
        notices
    }

    /// Whether unusable datagrams from this address deserve a notice.
    fn matters(&self, from: SocketAddr) -> bool {
        let is_seed = self.seeds.iter().any(|seed| seed.addresses.contains(&from));
        self.live.is_empty() || is_seed && !self.live.contains(&from)
    }

    fn refusal(&self, from: SocketAddr, why: &Refusal) -> Reason {
        let (version, here, ours) = (env!("CARGO_PKG_VERSION"), self.here, self.cluster);
        let (code, text) = match why {
            Refusal::UnknownKey(id) => (
                "keys_differ",
                format!(
                    "encrypts gossip with key {id}, which is not in this agent's keyring: install it here with \
                     `breakerctl keys install`, or give both the same keyring"
                ),
            ),
            Refusal::OtherChoice(id) => (
                "keys_differ",
                format!(
                    "encrypts gossip with key {id} and cannot decrypt this agent's: run `breakerctl keys use {id}` \
                     on this host"
                ),
            ),
            Refusal::OtherSecret => (
                "keys_differ",
                "and this agent have different keys with the same ID: give both the same keyring".to_owned(),
            ),
            Refusal::Sealed => {
                ("keys_differ", "uses a keyring and this agent does not: set gossip.keyring on this host".to_owned())
            }
            Refusal::Unsealed => {
                ("keys_differ", "uses no keyring and this agent does: set gossip.keyring on that host".to_owned())
            }
            Refusal::NotUnderstood => (
                "versions_differ",
                format!(
                    "sends gossip that this version ({version}) does not understand: run the same release on all hosts"
                ),
            ),
            Refusal::TooOld => (
                "versions_differ",
                "runs a release that is too old for this cluster: upgrade it to 0.2.5 or later".to_owned(),
            ),
            Refusal::Unheard => {
                ("answers_lost", format!("reaches this host but receives no replies: allow UDP from {here} to {from}"))
            }
            Refusal::OtherCluster(theirs) => {
                let theirs = theirs.as_ref().map_or("another cluster".to_owned(), |name| format!("cluster {name}"));
                let mend = "set the same gossip.cluster on both, or remove the seed";
                ("clusters_differ", format!("belongs to {theirs} and this agent to {ours}: {mend}"))
            }
        };
        notice(code, format!("{from} {text}"))
    }

    fn namesake(&self) -> Option<Reason> {
        let (at, node) = (self.namesake?, self.node);
        let text = format!(
            "another agent, at {at}, also has the ID {node}, so neither sees the other: set a unique node.id on \
                 each"
        );
        Some(notice("name_taken", text))
    }

    fn excluded(&self) -> Option<Reason> {
        let (live, excluded) = (self.live.len(), self.excluded);
        let text = format!(
            "the member list is full with {live} live peers, so this agent ignores the state of {excluded} more: split \
             the cluster with gossip.cluster, or shorten node.id"
        );
        (excluded > 0).then(|| notice("limit_members", text))
    }

    fn silent_seeds(&self) -> Option<Reason> {
        let is_silent = |seed: &&Seed| seed.addresses.iter().all(|at| !self.answered.contains(at));
        let silent: Vec<&Seed> = self.seeds.iter().filter(is_silent).collect();
        if !self.has_begun || silent.is_empty() {
            return None;
        }
        let mut names: Vec<String> = silent.iter().take(NAMED_MAX).map(|seed| self.name(seed)).collect();
        if silent.len() > NAMED_MAX {
            names.push(format!("{} more", silent.len() - NAMED_MAX));
        }
        let (all, answered, names) = (self.seeds.len(), self.seeds.len() - silent.len(), names.join(", "));
        let text = format!(
            "{answered} of {all} seeds have responded; no response from {names}: check that breakerd runs there \
             with the same keyring, and that UDP is allowed in both directions"
        );
        Some(notice("seeds_unreached", text))
    }

    fn name(&self, seed: &Seed) -> String {
        let is_beyond = !seed.addresses.is_empty() && seed.addresses.iter().all(|at| !at.ip().is_loopback());
        match seed.written.as_str() {
            name if seed.addresses.is_empty() => format!("{name} (name not found)"),
            name if self.here.ip().is_loopback() && is_beyond => {
                format!("{name} (not on loopback, which requires gossip.listen and a keyring)")
            }
            name => name.to_owned(),
        }
    }

    fn settings_differ(&self) -> Option<Reason> {
        let (node, theirs) = self.differing_settings.first()?;
        let more = match self.differing_settings.len() - 1 {
            0 => String::new(),
            more => format!(" ({more} more agents also differ)"),
        };
        let text = format!(
            "{node} has {theirs}{more}, but this agent has {}: use the same settings on all hosts",
            self.settings
        );
        Some(notice("settings_differ", text))
    }

    fn unanswered(&self) -> Option<Reason> {
        let text = format!(
            "peers were heard, but none answers this agent, so it misses overrides and failures: allow outgoing \
             UDP from {}",
            self.here
        );
        (self.is_unanswered && self.missing.is_none()).then(|| notice("gossip_unanswered", text))
    }

    fn missing(&self) -> Option<Reason> {
        let Missing { peers, since } = self.missing?;
        let since = humantime::format_duration(Duration::from_secs(since.as_secs()));
        let text = format!(
            "none of the {peers} known peers is reachable (last contact {since} ago): this agent decides alone and \
             keeps retrying"
        );
        Some(notice("peers_missing", text))
    }
}

/// Most seeds named in one notice.
const NAMED_MAX: usize = 3;

#[cfg(test)]
mod tests;
