//! Measures how often health checks run, and the longest gap between them, in each group of hosts that hear each other.
//!
//! A group formed by a partition counts from then on, and inherits earlier pings by any host. The first interval, in
//! which agents find each other, is left out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::super::facts::{Facts, WorldEvent};
use super::super::roster::PathId;
use super::super::truth::Window;

/// Hosts that hear each other.
type Group = Vec<Option<usize>>;

/// Counts pings and the gaps between them.
pub(super) struct Pings {
    /// How often each service is to be pinged.
    intervals: BTreeMap<PathId, Duration>,
    last: BTreeMap<PathId, Duration>,
    last_in: BTreeMap<(PathId, Group), Duration>,
    groups: BTreeSet<Group>,
    looked: Option<Duration>,
    count: f64,
    /// The intervals elapsed, summed over services and groups.
    passed: f64,
    /// The longest time without a ping, in intervals.
    gap: f64,
}

impl Pings {
    pub(super) fn new(intervals: BTreeMap<PathId, Duration>) -> Self {
        Self {
            intervals,
            last: BTreeMap::new(),
            last_in: BTreeMap::new(),
            groups: BTreeSet::new(),
            looked: None,
            count: 0.0,
            passed: 0.0,
            gap: 0.0,
        }
    }

    pub(super) fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        match what {
            WorldEvent::Pinged { host, path } => {
                let group = facts.truth.group(*host, Window::moment(at));
                self.last.insert(*path, at);
                self.last_in.insert((*path, group), at);
                let is_counted = self.intervals.get(path).is_some_and(|interval| at >= *interval);
                self.count += f64::from(u8::from(is_counted));
            }
            WorldEvent::Sweep if !self.intervals.is_empty() => self.look(facts, at),
            _ => {}
        }
    }

    fn look(&mut self, facts: &Facts, at: Duration) {
        let live = facts.truth.live();
        let groups: BTreeSet<Group> = live.map(|host| facts.truth.group(host, Window::moment(at))).collect();
        let since = at.saturating_sub(self.looked.replace(at).unwrap_or(at));
        self.last_in.retain(|(_, group), _| groups.contains(group));
        for (path, interval) in &self.intervals {
            if at < *interval {
                continue;
            }
            let intervals = |time: Duration| time.as_secs_f64() / interval.as_secs_f64();
            self.passed += intervals(since) * groups.len() as f64;
            let last = self.last.get(path).copied().unwrap_or_default();
            for group in &groups {
                let is_new = !self.groups.contains(group);
                let last_in_group = self.last_in.entry((*path, group.clone())).or_insert(last);
                *last_in_group = if is_new { (*last_in_group).max(last) } else { *last_in_group };
                self.gap = self.gap.max(intervals(at.saturating_sub(*last_in_group)));
            }
        }
        self.groups = groups;
    }

    /// Pings of a service in an interval and a group; `None` where nothing is checked.
    pub(super) fn per_interval(&self) -> Option<f64> {
        (self.passed > 0.0).then(|| self.count / self.passed)
    }

    /// The longest time that a group left a service without, in intervals.
    pub(super) fn gap(&self) -> Option<f64> {
        (self.passed > 0.0).then_some(self.gap)
    }
}
