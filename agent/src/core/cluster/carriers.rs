//! Which few hosts pass a thing on, so that it outlives the one it comes from and not every host needs to carry it.
//!
//! They are those whose names, hashed with that of the thing, come first: hosts that know the same others agree on them without
//! a word, and for another thing they are others.

use crate::core::fnv::Fnv;
use crate::core::name::HostId;

/// Whether this host is among so many that pass it on.
pub fn is_carrier(most: usize, thing: &str, me: &HostId, others: &[HostId]) -> bool {
    let place = |host: &HostId| Fnv::of(thing.as_bytes()).with(host.as_str().as_bytes()).mixed();
    others.iter().filter(|other| place(other) < place(me)).count() < most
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
