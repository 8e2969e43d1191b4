//! Ends a fleet-wide override that operators have lifted pool by pool, so that a new pool does not apply it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::overrides::ClusterOverride;
use crate::name::ServiceName;
use crate::time::MonoTime;

/// Since when no pool has applied each override, by its service and stamp.
#[derive(Clone, Debug, Default)]
pub struct Lifted(BTreeMap<(ServiceName, u64), MonoTime>);

impl Lifted {
    /// Takes the overrides that no known pool applies now. Returns those that have ended, marked as expired.
    pub fn update(&mut self, now: MonoTime, unused: impl Iterator<Item = ClusterOverride>) -> Vec<ClusterOverride> {
        let (before, mut ended) = (std::mem::take(&mut self.0), Vec::new());
        // A gateway that started after the command may not know of a pool that has it and is cut off.
        for entry in unused.filter(|entry| entry.age < now.since(MonoTime::START)) {
            let key = (entry.service.clone(), entry.number);
            let since = before.get(&key).copied().unwrap_or(now);
            self.0.insert(key, since);
            ended
                .extend((now.since(since) >= CONFIRMED_AFTER).then_some(ClusterOverride { is_expired: true, ..entry }));
        }
        ended
    }
}

/// Longer than a gateway needs to notice that a pool is cut off, so that a stale summary ends nothing.
const CONFIRMED_AFTER: Duration = Duration::from_secs(8);
