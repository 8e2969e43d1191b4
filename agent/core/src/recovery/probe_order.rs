//! Whose turn it is to probe: an order of hosts that all hosts compute without coordination.
//!
//! A host's rank is a hash of the cluster, the service, the opening, the probe and the host. Hosts with the same
//! reports therefore agree whose probe is next, and the next one falls to another. Any order is safe, so the hash need
//! not resist an attacker (`fnv`, mixed).

use crate::fnv::Fnv;
use crate::name::{HostId, ServiceName};

/// The order of one opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeOrder(Fnv);

impl ProbeOrder {
    /// Returns the order for opening `number` of a service. `cluster` is the seed that all hosts share.
    pub fn of(cluster: u64, service: &ServiceName, number: u64) -> Self {
        Self(Fnv::of(&cluster.to_le_bytes()).with(service.as_str().as_bytes()).with(&number.to_le_bytes()))
    }

    /// Where a host stands in line for a probe: the lowest is first.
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

    // Builds must agree: another hash would tear a cluster of two builds apart.
    #[test]
    fn the_order_is_the_same_in_every_build() {
        let order = ProbeOrder::of(7, &service(), 3);
        assert_eq!(order.rank(1, &HostId::new("a")), 8_688_538_262_617_369_535);
    }
}
