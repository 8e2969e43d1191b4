//! Stores the outages of global services in other pools (regions of the fleet), as this pool's gateways report them.
//!
//! Gateways repeat their reports every second, and the reports expire. So a pool that loses its gateways soon judges
//! alone again.

use ::core::net::SocketAddr;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::name::ServiceName;
use crate::recovery::ramp::Delays;
use crate::time::MonoTime;

/// The state of a global service in the other pools.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outage {
    /// The pools in which its breaker is open.
    pub tripped_pools: u32,
    /// The calls per 1,000 s that those pools and the recovering ones want to make.
    pub demand: u64,
    /// The delays and failures of the latest calls in those pools' ramps.
    pub delays: Delays,
}

pub type Outages = BTreeMap<ServiceName, Outage>;

/// The latest outages from each gateway of this pool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OtherRegions(BTreeMap<Option<SocketAddr>, (MonoTime, Outages)>);

impl OtherRegions {
    /// Replaces what a gateway has reported. `None` is this host.
    pub fn receive(&mut self, now: MonoTime, gateway: Option<SocketAddr>, outages: Outages) {
        self.0.retain(|from, (at, _)| *from != gateway && now.since(*at) < VALID_FOR);
        if !outages.is_empty() && self.0.len() < SENDERS_MAX {
            self.0.insert(gateway, (now, outages));
        }
    }

    /// Returns the worst outage of a service that any gateway has recently reported.
    pub fn outage(&self, now: MonoTime, service: &ServiceName) -> Outage {
        let recent = self.0.values().filter(|(at, _)| now.since(*at) < VALID_FOR);
        recent
            .filter_map(|(_, outages)| outages.get(service).copied())
            .max_by_key(|of| (of.tripped_pools, of.demand))
            .unwrap_or_default()
    }

    /// The newest report of the other pools' ramps, and its age.
    pub fn delays(&self, now: MonoTime, service: &ServiceName) -> Option<(Delays, Duration)> {
        let reports = self.0.values().filter_map(|(at, outages)| Some((outages.get(service)?.delays, now.since(*at))));
        reports.filter(|(delays, _)| delays.calls() > 0).min_by_key(|(_, age)| *age)
    }
}

/// How long a gateway's report is valid. It allows for the loss of two repetitions.
const VALID_FOR: Duration = Duration::from_millis(3_500);

/// Most gateways of one pool that a host listens to. They all report the same.
const SENDERS_MAX: usize = 8;
