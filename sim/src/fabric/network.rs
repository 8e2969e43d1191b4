//! Decides whether a datagram is lost, duplicated or delayed. Both fabrics use this one model.
//!
//! The model is a pure value. It knows the active faults, decides on one datagram at a time, and counts each fault's
//! hits, because a fault with no effect tests nothing. Gossip datagrams can be lost, duplicated or delayed. Calls model
//! lossless streams, so only partitions affect them.
//!
//! A delay is uniform between the link's bounds plus what the distance and faults add. It is rounded to the fabric's
//! step by chance (up with the probability of the fraction), so that the mean stays right; it is one step at least.
//!
//! **Invariant:** it draws only for faults that hold, in order of their index, from the sender's own generator: what
//! happens to one host's datagrams does not depend on how many another one sends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use super::STEP;
use crate::plan::topology::{Place, Topology};
use crate::plan::{Cuts, Endpoint, FaultKind, Link};

/// An endpoint's number: hosts first, then services in order of name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EndpointId(pub(super) usize);

/// The kind of traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Plane {
    /// Between agents.
    Gossip,
    /// Between gateways. Faults of gossip affect it too.
    Fleet,
    /// Between callers and services.
    Calls,
}

/// A datagram's sender, receiver and plane.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    pub(super) plane: Plane,
    pub(super) from: EndpointId,
    pub(super) to: EndpointId,
}

/// Whether a datagram arrives, and with how much extra delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    Lost,
    Once { held: Duration },
    Twice { held: Duration },
}

/// The network and its active faults.
#[derive(Clone, Debug)]
pub(super) struct Network {
    link: Link,
    topology: Topology,
    places: Vec<Place>,
    endpoint_ids: BTreeMap<Endpoint, EndpointId>,
    faults: BTreeMap<usize, NetworkFault>,
    struck: BTreeMap<usize, u64>,
}

/// An active fault.
#[derive(Clone, Debug)]
enum NetworkFault {
    /// The group of each endpoint. Unlisted endpoints are in the first.
    Partition(Vec<usize>, Cuts),
    OneWay {
        from: BTreeSet<EndpointId>,
        to: BTreeSet<EndpointId>,
    },
    Loss(f64),
    Duplicate(f64),
    Reorder(f64),
    Delay(Duration),
    GossipDead(BTreeSet<EndpointId>),
}

/// What a fault does to one datagram.
enum Effect {
    Lose,
    Double,
    Hold(Duration),
}

impl Network {
    /// A network where nothing is wrong.
    pub(super) fn new(link: Link, endpoint_ids: BTreeMap<Endpoint, EndpointId>) -> Self {
        let (topology, places) = Default::default();
        Self { link, topology, places, endpoint_ids, faults: BTreeMap::new(), struck: BTreeMap::new() }
    }

    /// Adds the latencies between the endpoints' places.
    pub(super) fn with_distances(self, topology: Topology, places: Vec<Place>) -> Self {
        Self { topology, places, ..self }
    }

    /// Activates a fault, and returns whether it is a network fault.
    pub(super) fn begin(&mut self, index: usize, what: &FaultKind) -> bool {
        let fault = match what {
            FaultKind::Partition { groups, cuts } => NetworkFault::Partition(self.group_of_each(groups), *cuts),
            FaultKind::OneWay { from, to } => NetworkFault::OneWay { from: self.seats_of(from), to: self.seats_of(to) },
            FaultKind::Loss { share } => NetworkFault::Loss(*share),
            FaultKind::Duplicate { share } => NetworkFault::Duplicate(*share),
            FaultKind::Reorder { share } => NetworkFault::Reorder(*share),
            FaultKind::Delay { by } => NetworkFault::Delay(*by),
            FaultKind::GossipDead { hosts } => {
                NetworkFault::GossipDead(hosts.iter().map(|host| EndpointId(*host)).collect())
            }
            FaultKind::ServiceDown { .. }
            | FaultKind::ServiceErrors { .. }
            | FaultKind::NotFound { .. }
            | FaultKind::RateLimit { .. }
            | FaultKind::PerHost { .. }
            | FaultKind::ServiceSlow { .. }
            | FaultKind::Capacity { .. }
            | FaultKind::Demand { .. }
            | FaultKind::SickHost { .. }
            | FaultKind::Liar { .. }
            | FaultKind::Crash { .. }
            | FaultKind::Pause { .. }
            | FaultKind::RollingRestart { .. }
            | FaultKind::Operator { .. }
            | FaultKind::Join { .. }
            | FaultKind::Leave { .. }
            | FaultKind::ClockSkew { .. } => return false,
        };
        self.faults.insert(index, fault);
        true
    }

    /// Deactivates a fault.
    pub(super) fn end(&mut self, index: usize) {
        self.faults.remove(&index);
    }

    /// Returns how often a network fault took effect.
    pub(super) fn struck(&self, index: usize) -> u64 {
        self.struck.get(&index).copied().unwrap_or_default()
    }

    /// What becomes of a datagram.
    pub(super) fn passage(&mut self, route: Route, rng: &mut StdRng) -> Delivery {
        let mut is_lost = route.plane != Plane::Calls && strikes(self.link.loss, rng);
        let places = self.places.get(route.from.0).zip(self.places.get(route.to.0));
        let mut held = places.map_or(Duration::ZERO, |(from, to)| self.topology.distance(from, to));
        let mut is_doubled = false;
        for (index, fault) in &self.faults {
            let Some(effect) = fault.effect(route, rng) else { continue };
            *self.struck.entry(*index).or_default() += 1;
            match effect {
                Effect::Lose => is_lost = true,
                Effect::Double => is_doubled = true,
                Effect::Hold(by) => held += by,
            }
        }
        match (is_lost, is_doubled) {
            (true, _) => Delivery::Lost,
            (false, false) => Delivery::Once { held },
            (false, true) => Delivery::Twice { held },
        }
    }

    /// Returns whether a host's gossip is dead, and counts a hit if so.
    pub(super) fn refuses_gossip(&mut self, of: EndpointId) -> bool {
        let is_dead = |fault: &NetworkFault| matches!(fault, NetworkFault::GossipDead(hosts) if hosts.contains(&of));
        let dead: Vec<_> = self.faults.iter().filter(|(_, fault)| is_dead(fault)).map(|(index, _)| *index).collect();
        for index in &dead {
            *self.struck.entry(*index).or_default() += 1;
        }
        !dead.is_empty()
    }

    /// Returns a datagram's transit time in steps, including the extra delay `held`.
    pub(super) fn steps(&self, held: Duration, rng: &mut StdRng) -> u64 {
        let Link { latency_min, latency_max, .. } = self.link;
        let spread = latency_max.saturating_sub(latency_min);
        let delay = held + latency_min + spread.mul_f64(rng.random());
        let step = STEP.as_nanos();
        let (whole, rest) = (delay.as_nanos() / step, delay.as_nanos() % step);
        #[expect(clippy::cast_precision_loss, reason = "a step has a million nanoseconds")]
        let up = rng.random::<f64>() < rest as f64 / step as f64;
        u64::try_from(whole).unwrap_or(u64::MAX).saturating_add(u64::from(up)).max(1)
    }

    fn seats_of(&self, endpoints: &[Endpoint]) -> BTreeSet<EndpointId> {
        endpoints.iter().filter_map(|endpoint| self.endpoint_ids.get(endpoint)).copied().collect()
    }

    fn group_of_each(&self, groups: &[Vec<Endpoint>]) -> Vec<usize> {
        let mut group_of = vec![0; self.endpoint_ids.len()];
        for (group, endpoints) in groups.iter().enumerate() {
            for EndpointId(seat) in self.seats_of(endpoints) {
                group_of[seat] = group;
            }
        }
        group_of
    }
}

impl NetworkFault {
    /// What it does to a datagram on this route, if it strikes.
    fn effect(&self, route: Route, rng: &mut StdRng) -> Option<Effect> {
        let is_gossip = route.plane != Plane::Calls;
        match self {
            Self::Partition(group_of, cuts) => {
                let is_spared = *cuts == if is_gossip { Cuts::Calls } else { Cuts::Gossip };
                (!is_spared && group_of.get(route.from.0) != group_of.get(route.to.0)).then_some(Effect::Lose)
            }
            Self::OneWay { from, to } => (from.contains(&route.from) && to.contains(&route.to)).then_some(Effect::Lose),
            Self::Loss(share) => (is_gossip && strikes(*share, rng)).then_some(Effect::Lose),
            Self::Duplicate(share) => (is_gossip && strikes(*share, rng)).then_some(Effect::Double),
            Self::Reorder(share) => {
                (is_gossip && strikes(*share, rng)).then(|| Effect::Hold(REORDER_MAX.mul_f64(rng.random())))
            }
            Self::Delay(by) => is_gossip.then_some(Effect::Hold(*by)),
            // This fault acts on the sockets instead.
            Self::GossipDead(_) => None,
        }
    }
}

fn strikes(share: f64, rng: &mut StdRng) -> bool {
    share > 0.0 && rng.random::<f64>() < share
}

/// The longest delay of a reordered datagram. Many others overtake it, yet it is far below the 3 s after which its
/// sender counts as silent.
const REORDER_MAX: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests;
