//! Divides a limit among the hosts, by their demand.
//!
//! Calls without a wait come first, then those with a brief one, and then jobs, but each later class keeps a tenth. The
//! hosts divide the part of a class by max-min fairness: none gets more than it needs, and the others get equal parts.
//! What nobody needs is divided evenly, as room for an increase.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::digest::Liveness;
use crate::members::MemberView;
use crate::name::HostId;
use crate::policy::Rate;
use crate::time::MonoTime;

/// What the member list says about hosts that may be making calls although their reports do not arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    pub(super) has_peers: bool,
    /// The part of a limit up to which the hosts on this side of a possible partition may raise their total.
    pub(super) ceiling: Rate,
    /// Until when a new agent may not have found its peers.
    pub discovers_until: MonoTime,
}

impl Default for Membership {
    fn default() -> Self {
        Self { has_peers: false, ceiling: Rate::ALL, discovers_until: MonoTime::START }
    }
}

impl Membership {
    /// A crash and a partition look the same. So the ceiling is in proportion to the live hosts, unless they are a
    /// majority and have waited for the others.
    pub fn update(&mut self, members: &[MemberView], replaced: &BTreeSet<HostId>) {
        let is_missing = |member: &&MemberView| member.liveness == Liveness::Silent && !replaced.contains(&member.node);
        let missing = members.iter().filter(is_missing).count() as u64;
        let live = 1 + members.iter().filter(|member| member.is_live()).count() as u64;
        let has_waited = members.iter().filter(is_missing).all(|member| member.last_contact >= HELD_FOR);
        self.has_peers = live + missing > 1;
        self.ceiling = Rate::of(live, live + missing).filter(|_| live <= missing || !has_waited).unwrap_or(Rate::ALL);
    }
}

/// The demand of one host, by class.
pub(super) type Demands = [Option<Rate>; 3];

/// Returns this host's part of `budget` for each class, and the most that all calls without a wait may have.
pub(super) fn divide(budget: Rate, own: Demands, peers: &[Demands]) -> ([Rate; 3], Rate) {
    let demands: [Vec<u64>; 3] = std::array::from_fn(|class| {
        peers.iter().chain([&own]).filter_map(|host| host[class]).map(|demand| demand.ppm().into()).collect()
    });
    let totals = demands.each_ref().map(|hosts| hosts.iter().sum::<u64>());
    let (budget, mut shares) = (u64::from(budget.ppm()), [0; 3]);
    let reserved = |class: usize| totals[class + 1..].iter().map(|later| (budget / 10).min(*later)).sum::<u64>();
    let mut left = budget;
    for class in 0..shares.len() {
        let part = totals[class].min(left - reserved(class));
        shares[class] = fair_level(part, &demands[class]).min(own[class].map_or(0, |demand| demand.ppm().into()));
        left -= part;
    }
    let room = left / demands.iter().map(Vec::len).sum::<usize>().max(1) as u64;
    let shares = std::array::from_fn(|class| own[class].map_or(Rate::default(), |_| of_ppm(shares[class] + room)));
    (shares, of_ppm(budget - reserved(0)))
}

/// The most that any host gets when `part` is divided among these demands.
fn fair_level(mut part: u64, demands: &[u64]) -> u64 {
    let mut demands = demands.to_vec();
    demands.sort_unstable();
    for (index, demand) in demands.iter().enumerate() {
        let even = part / (demands.len() - index) as u64;
        if *demand > even {
            return even;
        }
        part -= demand;
    }
    u64::MAX
}

/// Adds shares, up to the whole.
pub(super) fn total(shares: impl IntoIterator<Item = Rate>) -> Rate {
    of_ppm(shares.into_iter().map(|share| u64::from(share.ppm())).sum())
}

fn of_ppm(ppm: u64) -> Rate {
    Rate::of(ppm, Rate::ALL.ppm().into()).unwrap_or(Rate::ALL)
}

/// How long the share of a silent host stays reserved. It outlasts a restart or a short loss of the network.
pub(super) const HELD_FOR: Duration = Duration::from_secs(30);
