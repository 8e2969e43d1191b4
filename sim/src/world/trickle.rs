//! Counts the calls to dead instances while their siblings have room, for [T7](crate::outcome::choice).
//!
//! An instance is *dead* if it fails all calls or answers none. It is *sound* if it is listed, and has its full capacity and no fault
//! but a delay of up to half the timeout. There is *room* if the smallest sound instance can easily carry an equal part
//! of the demand among those, or all of it in an ordered list.

use std::time::Duration;

use super::facts::Facts;
use super::ledger::{Bin, bin_of};
use super::roster::PathId;
use super::truth::Window;
use crate::outcome::choice::{NOTICE_S, Trickle};
use crate::plan::FaultKind;

impl Facts {
    /// Returns `None` if a service never had dead instances and room for long enough.
    pub(super) fn trickle(&self, list: PathId) -> Option<Trickle> {
        let instances = self.roster.covers(list);
        let seconds = (0..self.roster.duration.as_secs()).map(Duration::from_secs);
        let states: Vec<_> = seconds.map(|at| (at, self.dead_beside_room(list, at))).collect();
        let mut trickle = Trickle::default();
        // The last state of a span shows that the second before it passed without a change.
        for span in states.chunk_by(|one, next| one.1 == next.1).filter(|span| !span[0].1.is_empty()) {
            let Some([(from, dead), .., (to, _)]) = span.get(NOTICE_S..) else { continue };
            let sum = |paths: &[PathId], count: fn(&Bin) -> u32| -> u64 {
                let bins = |path: &PathId| self.ledger.bins(*path).iter().take(bin_of(*to)).skip(bin_of(*from));
                paths.iter().flat_map(bins).map(|bin| u64::from(count(bin))).sum()
            };
            let all = sum(instances, |bin| bin.granted + bin.rejected);
            let share = if self.roster.is_ordered(list) { 1.0 } else { dead.len() as f64 / instances.len() as f64 };
            trickle.all += all;
            trickle.to_dead += sum(dead, |bin| bin.granted);
            trickle.blind += share * all as f64;
            trickle.pair_seconds += (self.roster.callers(list).len() * dead.len()) as f64 * (*to - *from).as_secs_f64();
        }
        (trickle.all > 0).then_some(trickle)
    }

    /// Returns the dead instances, or none if the others have no room.
    pub(super) fn dead_beside_room(&self, list: PathId, at: Duration) -> Vec<PathId> {
        let instances = self.roster.covers(list).iter().copied();
        let sound: Vec<f64> = instances.clone().filter_map(|instance| self.sound_capacity(instance, at)).collect();
        let sharing = if self.roster.is_ordered(list) { 1.0 } else { sound.len() as f64 };
        let demand = self.roster.demand(list) * self.roster.demand_range.1;
        let has_room = sound.into_iter().reduce(f64::min).is_some_and(|least| demand <= EASY_LOAD * least * sharing);
        instances.filter(|instance| has_room && self.is_dead(*instance, at)).collect()
    }

    pub(super) fn is_dead(&self, instance: PathId, at: Duration) -> bool {
        let kills = |what: &FaultKind| {
            matches!(what, FaultKind::ServiceDown { .. } | FaultKind::ServiceErrors { rate: 1.0, .. })
        };
        // Its 404 may precede the failure, and callers do not count that.
        let answers = |what: &FaultKind| matches!(what, FaultKind::NotFound { .. });
        self.faults_of(instance, at).any(kills) && !self.faults_of(instance, at).any(answers)
    }

    /// Returns `None` for an instance that is not sound.
    pub(super) fn sound_capacity(&self, instance: PathId, at: Duration) -> Option<f64> {
        let delay = |what: &FaultKind| if let FaultKind::ServiceSlow { by, .. } = what { Some(*by) } else { None };
        let delay: Duration = self.faults_of(instance, at).map(delay).sum::<Option<_>>()?;
        let capacity = self.ledger.bins(instance).get(bin_of(at))?.capacity;
        let is_warm = capacity >= self.roster.service(instance)?.capacity;
        (is_warm && self.is_listed(instance, at) && delay <= self.roster.timeout(instance) / 2).then_some(capacity)
    }

    pub(super) fn faults_of(&self, instance: PathId, at: Duration) -> impl Iterator<Item = &FaultKind> {
        let name = self.roster.name(instance);
        self.truth
            .in_force(Window::moment(at))
            .filter(move |what| what.service() == Some(name) && !what.strikes_one_caller())
    }
}

/// The share of its capacity that an instance carries without much of a queue.
const EASY_LOAD: f64 = 0.7;
