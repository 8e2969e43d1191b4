//! Where a scenario's hosts and services are: its pools, and the distances between zones and pools.

use std::ops::Range;
use std::time::Duration;

use crate::plan::{Endpoint, Scenario};

/// The default is one pool without distances.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// In the order of their hosts. Empty unless the scenario is a fleet.
    pub pools: Vec<Pool>,
    /// The additional one-way latency between two zones of a pool.
    pub between_zones: Duration,
    /// The additional one-way latency between two pools.
    pub between_pools: Duration,
}

/// One cluster of a fleet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pool {
    pub name: String,
    pub hosts: Range<usize>,
    /// How many of its first hosts are gateways.
    pub gateways: usize,
    /// The services that run here. Any other service is close to all pools.
    pub services: Vec<String>,
}

/// The location of an endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    pool: Option<usize>,
    zone: Option<String>,
}

impl Topology {
    /// The index of a host's pool; `None` outside of a fleet.
    pub fn pool_of(&self, host: usize) -> Option<usize> {
        self.pools.iter().position(|pool| pool.hosts.contains(&host))
    }

    pub fn gateways(&self) -> impl Iterator<Item = usize> {
        self.pools.iter().flat_map(|pool| pool.hosts.clone().take(pool.gateways))
    }

    /// The latency that the distance adds to a datagram.
    pub fn distance(&self, from: &Place, to: &Place) -> Duration {
        match (from, to) {
            (Place { pool: Some(a), .. }, Place { pool: Some(b), .. }) if a != b => self.between_pools,
            (Place { zone: Some(a), .. }, Place { zone: Some(b), .. }) if a != b => self.between_zones,
            _ => Duration::ZERO,
        }
    }
}

impl Scenario {
    /// The hosts that form a cluster with this one, itself included.
    pub fn cluster_of(&self, host: usize) -> Range<usize> {
        self.topology.pool_of(host).map_or(0..self.hosts(), |pool| self.topology.pools[pool].hosts.clone())
    }

    /// The places of all hosts in order, and then of the services.
    pub fn places(&self) -> Vec<Place> {
        let place = |endpoint| match endpoint {
            Endpoint::Host(host) => {
                Place { pool: self.topology.pool_of(host), zone: self.zone_of(host).map(str::to_owned) }
            }
            Endpoint::Service(name) => {
                Place { pool: self.topology.pools.iter().position(|pool| pool.services.contains(&name)), zone: None }
            }
        };
        (0..self.hosts())
            .map(Endpoint::Host)
            .chain(self.services.keys().cloned().map(Endpoint::Service))
            .map(place)
            .collect()
    }
}
