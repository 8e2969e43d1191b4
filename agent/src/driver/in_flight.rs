//! Calls in flight that clients granted using the page, as each connection last reported them.
//!
//! They hold no permits, so they are not released one by one. A connection's counts are dropped when it closes.

pub(super) mod waiting;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::core::backlog::{CallSource, InFlightChange};
use crate::core::name::ServiceName;
use crate::mail::ConnectionId;

/// Calls in flight, by connection and summed by service.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    reported: BTreeMap<ConnectionId, BTreeMap<ServiceName, u32>>,
    sums: BTreeMap<ServiceName, u64>,
    /// The number of counts stored, over all connections.
    len: usize,
}

impl InFlight {
    /// Records a report of `granted` new calls and of all `calls` in flight. Returns what has changed.
    pub(super) fn report(
        &mut self,
        connection: ConnectionId,
        service: &ServiceName,
        granted: u32,
        calls: u32,
    ) -> InFlightChange {
        let (before, after) = self.update(connection, service, calls);
        // After a reconnect, calls are in flight whose start was never reported.
        let began = granted.min(u32::MAX - before).max(after.saturating_sub(before));
        InFlightChange { began, ended: before + began - after, source: CallSource::default() }
    }

    /// Sets a connection's count for a service, unless the table is full. Returns the counts before and after.
    fn update(&mut self, connection: ConnectionId, service: &ServiceName, calls: u32) -> (u32, u32) {
        let services = self.reported.entry(connection).or_default();
        let before = match services.entry(service.clone()) {
            Entry::Occupied(reported) if calls == 0 => {
                self.len -= 1;
                reported.remove()
            }
            Entry::Occupied(mut reported) => reported.insert(calls),
            Entry::Vacant(vacant) if calls > 0 && self.len < ENTRIES_MAX => {
                self.len += 1;
                vacant.insert(calls);
                0
            }
            Entry::Vacant(_) => return (0, 0),
        };
        self.change(service, before, calls);
        (before, calls)
    }

    /// Removes and returns the counts of a closed connection.
    pub(super) fn end(&mut self, connection: ConnectionId) -> BTreeMap<ServiceName, u32> {
        let counts = self.reported.remove(&connection).unwrap_or_default();
        for (service, calls) in &counts {
            self.len -= 1;
            self.change(service, *calls, 0);
        }
        counts
    }

    /// The services to which a connection has calls in flight.
    pub(super) fn services(&self, connection: ConnectionId) -> impl Iterator<Item = &ServiceName> {
        self.reported.get(&connection).into_iter().flat_map(BTreeMap::keys)
    }

    pub(super) fn is_full(&self) -> bool {
        self.len >= ENTRIES_MAX
    }

    /// Calls to a service that are in flight.
    pub(super) fn of(&self, service: &ServiceName) -> u64 {
        self.sums.get(service).copied().unwrap_or_default()
    }

    fn change(&mut self, service: &ServiceName, before: u32, now: u32) {
        let sum = self.of(service) - u64::from(before) + u64::from(now);
        if sum == 0 {
            self.sums.remove(service);
        } else {
            self.sums.insert(service.clone(), sum);
        }
    }
}

/// Most counts stored: the same limit as for permits.
const ENTRIES_MAX: usize = crate::core::registry::PERMITS_MAX;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        Tell(u64, usize, u32),
        End(u64),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let tell = (0..3_u64, 0..3_usize, 0..4_u32).prop_map(|(who, service, calls)| Step::Tell(who, service, calls));
        prop::collection::vec(prop_oneof![4 => tell, 1 => (0..3_u64).prop_map(Step::End)], 0..60)
    }

    proptest! {
        #[test]
        fn the_sum_is_what_each_that_is_still_there_told_last(steps in steps()) {
            let names = ["a", "b", "b/c"].map(|name| ServiceName::parse(name).unwrap());
            let (mut in_flight, mut reported) = (InFlight::default(), [[0_u32; 3]; 3]);
            for step in steps {
                match step {
                    Step::Tell(who, service, calls) => {
                        in_flight.update(ConnectionId(who), &names[service], calls);
                        reported[who as usize][service] = calls;
                    }
                    Step::End(who) => {
                        in_flight.end(ConnectionId(who));
                        reported[who as usize] = [0; 3];
                    }
                }
                for (service, name) in names.iter().enumerate() {
                    prop_assert_eq!(in_flight.of(name), reported.iter().map(|of| u64::from(of[service])).sum::<u64>());
                }
                prop_assert_eq!(in_flight.len, reported.iter().flatten().filter(|calls| **calls > 0).count());
            }
        }
    }
}
