//! Counts the calls to each instance that stays dead, and the time until its first call after the repair, for
//! [T8 and T9](crate::outcome::choice). `trickle` defines the terms.

use std::ops::Range;
use std::time::Duration;

use super::facts::Facts;
use super::ledger::bin_of;
use super::roster::PathId;
use crate::outcome::choice::{BrokenInstance, GIVE_UP_S, Repair};

impl Facts {
    pub(super) fn broken_instances(&self, list: PathId) -> Vec<BrokenInstance> {
        let describe = |(instance, span): (PathId, Range<Duration>)| {
            let from = self.first_call(instance, span.clone())? + Duration::from_secs(GIVE_UP_S as u64);
            let bins = self.ledger.bins(instance).iter().take(bin_of(span.end)).skip(bin_of(from));
            Some(BrokenInstance {
                name: self.roster.name(instance).to_owned(),
                calls: bins.map(|bin| u64::from(bin.granted)).sum(),
                lasted: span.end.checked_sub(from)?,
                hosts: self.roster.callers(list).len(),
            })
        };
        self.deaths(list).into_iter().filter_map(describe).collect()
    }

    /// Leaves out services with under a call a second, and those whose lookups may miss the instance.
    pub(super) fn repairs(&self, list: PathId) -> Vec<Repair> {
        let describe = |(instance, span): (PathId, Range<Duration>)| {
            self.first_call(instance, span.clone())?;
            let after = span.end + SECOND..self.roster.duration;
            let is_sound = |at: &Duration| self.sound_capacity(instance, *at).is_some();
            let until = seconds(after.clone()).take_while(is_sound).last()?;
            let waited = self.first_call(instance, after.start..until).unwrap_or(until) - after.start;
            Some(Repair { name: self.roster.name(instance).to_owned(), fault: after.start - span.start, waited })
        };
        let is_judged = self.roster.demand(list) >= 1.0 && !self.roster.has_partial_lookups(list);
        self.deaths(list).into_iter().filter(|_| is_judged).filter_map(describe).collect()
    }

    /// Returns the periods in which each instance of an unordered list was dead beside siblings with room.
    pub(super) fn deaths(&self, list: PathId) -> Vec<(PathId, Range<Duration>)> {
        let all = seconds(Duration::ZERO..self.roster.duration).filter(|_| !self.roster.is_ordered(list));
        let states: Vec<_> = all.map(|at| (at, self.dead_beside_room(list, at))).collect();
        let of_instance = |instance: &PathId| {
            let spans = states.chunk_by(|one, next| one.1.contains(instance) == next.1.contains(instance));
            let dead = spans.filter(|span| span[0].1.contains(instance));
            dead.map(|span| (*instance, span[0].0..span[span.len() - 1].0)).collect::<Vec<_>>()
        };
        self.roster.covers(list).iter().flat_map(of_instance).collect()
    }

    /// Returns the second in which an instance got its first call of a period.
    pub(super) fn first_call(&self, instance: PathId, period: Range<Duration>) -> Option<Duration> {
        let bins = |at: &Duration| self.ledger.bins(instance).iter().take(bin_of(*at + SECOND)).skip(bin_of(*at));
        seconds(period).find(|at| bins(at).any(|bin| bin.granted > 0))
    }
}

fn seconds(period: Range<Duration>) -> impl Iterator<Item = Duration> {
    (period.start.as_secs()..period.end.as_secs()).map(Duration::from_secs)
}

const SECOND: Duration = Duration::from_secs(1);
