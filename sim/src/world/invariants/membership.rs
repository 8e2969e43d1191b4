//! Checks the agents' lists of peers: hosts that can reach each other list each other as live (L11), and forget those
//! that have departed (S16).
//!
//! No key rotation, restart or change of membership may split the cluster for good.

use std::time::Duration;

use crate::fabric::{host_name, node_name};
use crate::faults::RESTART_MAX;
use crate::plan::{Fault, FaultKind};
use crate::world::facts::{Facts, WorldEvent};
use crate::world::truth::{Truth, Window};

use super::Invariant;

/// L11.
pub(super) struct AllReachEachOther;

impl Invariant for AllReachEachOther {
    fn name(&self) -> &'static str {
        "L11"
    }

    fn description(&self) -> &'static str {
        "hosts that have been running and connected for 30 s list each other as live"
    }

    fn applies(&self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> bool {
        matches!(what, WorldEvent::Polled { .. })
            && facts.roster.follows_overrides
            && !facts.truth.is_network_troubled(Window::before(at, SETTLING))
            && facts.truth.live().filter(|host| facts.truth.host(*host).since + SETTLING <= at).count() > 1
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let WorldEvent::Polled { host, status } = what else { return None };
        let Facts { truth, roster, .. } = facts;
        let is_settled = |host: &usize| {
            truth.is_live(*host) && truth.host(*host).since + SETTLING <= at && !is_stopping(truth, *host, at)
        };
        if !roster.follows_overrides || !is_settled(host) || truth.is_network_troubled(Window::before(at, SETTLING)) {
            return None;
        }
        let mut peers =
            truth.live().filter(|peer| peer != host && roster.pool(*peer) == roster.pool(*host)).filter(is_settled);
        let missing = peers.find(|peer| !status.live_peers.contains(&node_name(*peer)))?;
        Some(format!("{} does not list {} as live", host_name(*host), host_name(missing)))
    }
}

/// S16.
pub(super) struct DepartedAreForgotten;

impl Invariant for DepartedAreForgotten {
    fn name(&self) -> &'static str {
        "S16"
    }

    fn description(&self) -> &'static str {
        "a departed host is not listed as live, by agents that started later, or after ten minutes"
    }

    fn applies(&self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> bool {
        matches!(what, WorldEvent::Polled { .. })
            && facts.roster.follows_overrides
            && facts.truth.down().any(|(_, since)| since + SETTLING < at)
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let WorldEvent::Polled { host, status } = what else { return None };
        let (truth, observer) = (&facts.truth, facts.truth.host(*host));
        if !facts.roster.follows_overrides || observer.last_pause.is_some() {
            return None;
        }
        truth.down().find_map(|(peer, since)| {
            let is_live = status.live_peers.contains(&node_name(peer));
            let is_listed = is_live || status.departed_peers.contains(&node_name(peer));
            let known = since + SETTLING;
            let is_wrong = is_live && at > known || is_listed && (observer.since > known || at > known + LISTED_FOR);
            // A fault of the network can delay a host's last heartbeat for as long as it lasts.
            (is_wrong && !truth.is_network_troubled(Window { from: since, to: known })).then(|| {
                format!("{} lists {}, which departed at {} s", host_name(*host), host_name(peer), since.as_secs())
            })
        })
    }
}

/// Whether an agent was told to stop a moment ago. It announces that it leaves, and runs a little longer.
fn is_stopping(truth: &Truth, host: usize, at: Duration) -> bool {
    let told_at = |fault: &Fault| match &fault.what {
        FaultKind::Leave { hosts } => hosts.contains(&host).then_some(fault.at),
        FaultKind::RollingRestart { every } => Some(fault.at + *every * u32::try_from(host).ok()?),
        _ => None,
    };
    truth.faults().filter_map(|(fault, ..)| told_at(fault)).any(|told| Window::before(at, RESTART_MAX).has(told))
}

/// The time for the failure detector to trust a peer again after a long silence.
const SETTLING: Duration = Duration::from_secs(30);

/// How long the manual says that a departed host is listed.
const LISTED_FOR: Duration = Duration::from_secs(600);
