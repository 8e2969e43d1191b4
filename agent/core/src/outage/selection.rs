//! Chooses the incidents that stay in a full list. A rolling deploy leaves one for each instance, and those must not
//! displace an outage.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// What decides whether an incident stays.
#[derive(Clone, Copy, Debug)]
pub struct Relevance {
    /// The time since its start.
    pub age: Duration,
    pub is_of_instance: bool,
    pub is_ongoing: bool,
    pub is_retired: bool,
    /// Its failed and rejected calls.
    pub lost: u64,
}

/// Sorts incidents so that those to drop come last: those of retired instances, before them the other incidents of
/// instances that are not among the costliest of their hour, and within each class the oldest.
pub fn by_relevance<T>(incidents: Vec<T>, relevance: impl Fn(&T) -> Relevance) -> Vec<T> {
    let mut incidents: Vec<_> = incidents.into_iter().map(|incident| (relevance(&incident), false, incident)).collect();
    incidents.sort_by_key(|(of, ..)| Reverse(of.lost));
    let mut counts: BTreeMap<(u64, bool), usize> = BTreeMap::new();
    for (of, is_surplus, _) in incidents.iter_mut().filter(|(of, ..)| of.is_of_instance && !of.is_retired) {
        let count = counts.entry((of.age.as_secs() / 3_600, of.is_ongoing)).or_default();
        *count += 1;
        *is_surplus = *count > INSTANCES_PER_HOUR;
    }
    incidents.sort_by_key(|(of, is_surplus, _)| (of.is_retired, *is_surplus, of.age));
    incidents.into_iter().map(|(.., incident)| incident).collect()
}

/// For each hour, this many ongoing incidents of instances, and as many ended ones, rank with those of services.
const INSTANCES_PER_HOUR: usize = 5;
