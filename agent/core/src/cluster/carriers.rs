//! Picks the few hosts that relay an item, so that it outlives its origin without every host carrying it.
//!
//! This is rendezvous hashing: hosts are ranked by a hash of the item's name and their own. Hosts with the same member
//! list agree without coordination, and each item gets different carriers.

use crate::fnv::Fnv;
use crate::name::HostId;

/// Whether this host is among the first `most` carriers of `thing`.
pub fn is_carrier(most: usize, thing: &str, me: &HostId, others: &[HostId]) -> bool {
    let rank = |host: &HostId| Fnv::of(thing.as_bytes()).with(host.as_str().as_bytes()).mixed();
    others.iter().filter(|other| rank(other) < rank(me)).count() < most
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_thing_has_as_many_carriers_as_wanted() {
        let hosts: Vec<HostId> = (0..20).map(|host| HostId::new(&format!("host-{host}"))).collect();
        for thing in ["keys", "payments", "cart"] {
            for most in [0, 3, 20, 30] {
                let carriers = hosts.iter().filter(|me| {
                    let others: Vec<HostId> = hosts.iter().filter(|other| other != me).cloned().collect();
                    is_carrier(most, thing, me, &others)
                });
                assert_eq!(carriers.count(), most.min(20), "{thing}");
            }
        }
    }
}
