//! What a partition separates: its sides, and which calls it blocks.

use crate::plan::{Cuts, Endpoint, FaultKind};

/// Returns the hosts on each side of a partition; nothing for other faults. A one-way partition has its senders, its
/// receivers and the other hosts as sides.
pub fn sides(what: &FaultKind, hosts: usize) -> Vec<Vec<usize>> {
    let sides = match what {
        FaultKind::Partition { groups, .. } => groups.iter().map(|group| hosts_of(group)).collect(),
        FaultKind::OneWay { from, to } => {
            let (from, to) = (hosts_of(from), hosts_of(to));
            let others = (0..hosts).filter(|host| !from.contains(host) && !to.contains(host)).collect();
            vec![from, to, others]
        }
        _ => Vec::new(),
    };
    sides.into_iter().filter(|side| !side.is_empty()).collect()
}

/// Returns whether a fault blocks a host's calls to a service, or the responses.
pub fn blocks_calls(what: &FaultKind, host: usize, service: &str) -> bool {
    let has_host = |group: &Vec<Endpoint>| group.contains(&Endpoint::Host(host));
    let has_service =
        |group: &Vec<Endpoint>| group.iter().any(|it| matches!(it, Endpoint::Service(name) if name == service));
    match what {
        FaultKind::Partition { cuts: Cuts::Gossip, .. } => false,
        // A service that no group names belongs to the first.
        FaultKind::Partition { groups, .. } => {
            groups.iter().position(has_host) != groups.iter().position(has_service).or(Some(0))
        }
        FaultKind::OneWay { from, to } => has_host(from) && has_service(to) || has_service(from) && has_host(to),
        _ => false,
    }
}

/// Returns the hosts among some endpoints.
pub fn hosts_of(group: &[Endpoint]) -> Vec<usize> {
    let host = |endpoint: &Endpoint| match endpoint {
        Endpoint::Host(host) => Some(*host),
        Endpoint::Service(_) => None,
    };
    group.iter().filter_map(host).collect()
}

/// The most partitions of a run that are measured side by side.
pub const MEASURED_MAX: usize = 8;

/// The most sides that are measured for one partition. Further groups count as one.
pub const SIDES_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn pay() -> Endpoint {
        Endpoint::Service("pay".to_owned())
    }

    #[test]
    fn a_service_is_on_the_side_that_names_it_or_on_the_first() {
        let blocked = |cuts, service| {
            let groups = vec![vec![Endpoint::Host(0)], vec![Endpoint::Host(1), pay()]];
            [0, 1].map(|host| blocks_calls(&FaultKind::Partition { groups: groups.clone(), cuts }, host, service))
        };
        assert_eq!(blocked(Cuts::All, "pay"), [true, false]);
        assert_eq!(blocked(Cuts::Calls, "search"), [false, true]);
        assert_eq!(blocked(Cuts::Gossip, "pay"), [false, false]);
    }

    #[test]
    fn a_one_way_partition_blocks_calls_in_either_direction() {
        let host = vec![Endpoint::Host(1)];
        for (from, to) in [(host.clone(), vec![pay()]), (vec![pay()], host)] {
            let fault = FaultKind::OneWay { from, to };
            assert_eq!([0, 1].map(|host| blocks_calls(&fault, host, "pay")), [false, true]);
            assert_eq!(sides(&fault, 3), [vec![1], vec![0, 2]]);
        }
    }
}
