//! Whose turn it is to probe: an order of hosts that all hosts compute without coordination.
//!
//! A host's rank is a hash of the cluster, the service, the cluster trip, the probe and the host. Hosts with the same
//! reports therefore agree whose probe is next, and the following one usually goes to another host. Any order is safe,
//! so the hash need not resist an attacker (`fnv`, mixed).

use crate::fnv::Fnv;
use crate::name::{HostId, ServiceName};

/// The order in which hosts probe during one cluster trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeOrder(Fnv);

impl ProbeOrder {
    /// Returns the order for cluster trip `number` of a service. `cluster` is the seed that all hosts share.
    pub fn of(cluster: u64, service: &ServiceName, number: u64) -> Self {
        Self(Fnv::of(&cluster.to_le_bytes()).with(service.as_str().as_bytes()).with(&number.to_le_bytes()))
    }

    /// Returns a host's rank for a probe. The lowest rank goes first.
    pub fn rank(self, probe: u32, host: &HostId) -> u64 {
        self.0.with(&probe.to_le_bytes()).with(host.as_str().as_bytes()).mixed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service() -> ServiceName {
        ServiceName::parse("payments").unwrap()
    }

    #[test]
    fn every_host_is_first_about_equally_often() {
        let hosts: Vec<HostId> = (0..10).map(|host| HostId::new(&format!("host-{host}"))).collect();
        let mut firsts = [0; 10];
        for probe in 0..1_000 {
            let order = ProbeOrder::of(7, &service(), 3);
            let first = (0..10).min_by_key(|host| order.rank(probe, &hosts[*host])).unwrap();
            firsts[first] += 1;
        }
        assert!(firsts.iter().all(|count| (60..140).contains(count)), "{firsts:?}");
    }

    // All builds must compute the same order, or the hosts of a mixed cluster would disagree on whose turn it is.
    #[test]
    fn the_order_is_the_same_in_every_build() {
        let order = ProbeOrder::of(7, &service(), 3);
        assert_eq!(order.rank(1, &HostId::new("a")), 8_688_538_262_617_369_535);
    }
}
