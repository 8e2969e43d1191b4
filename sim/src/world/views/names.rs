//! Checks which instances the views name as outliers, for services whose callers have connections or several processes.
//!
//! A view is wrong if it names an instance without a fault of its own, or one that every host's lookups have lacked for 30 s. It is
//! also wrong if it omits a listed instance that has been losing its calls for 45 s, while its siblings had room.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::rows::fault_start;
use crate::outcome::InvariantOutcome;
use crate::plan::FaultKind;
use crate::world::facts::Facts;
use crate::world::roster::PathId;

#[derive(Default)]
pub(crate) struct NameLog {
    /// The outliers of each view that covers all hosts.
    views: Vec<(Duration, BTreeSet<PathId>)>,
    /// Each host's first lookup after an instance was removed.
    misses: BTreeMap<(PathId, usize), Duration>,
}

impl NameLog {
    pub(super) fn add_view(&mut self, at: Duration, named: BTreeSet<PathId>) {
        self.views.push((at, named));
    }

    pub(crate) fn add_miss(&mut self, at: Duration, host: usize, instance: PathId) {
        self.misses.entry((instance, host)).or_insert(at);
    }

    /// Returns the verdict, and how often a view was wrong about an instance.
    pub(crate) fn judge(&self, facts: &Facts) -> (InvariantOutcome, (String, Option<f64>)) {
        let lists: Vec<_> = facts.roster.paths().filter(|path| facts.roster.has_processes(*path)).collect();
        let instances = lists.iter().flat_map(|list| facts.roster.covers(*list).iter().map(|it| (*list, *it)));
        let wrong: Vec<_> = instances.flat_map(|(list, instance)| self.wrong_views(facts, list, instance)).collect();
        let violation = wrong.iter().min().map(|(at, text)| format!("at {:.3} s: {text}", at.as_secs_f64()));
        let applies = !lists.is_empty() && !self.views.is_empty();
        let says = "the views name the instances that are sick, and no others";
        let metric = ("wrong_outliers".to_owned(), applies.then_some(wrong.len() as f64));
        (InvariantOutcome::new("V2", says, applies, violation), metric)
    }

    fn wrong_views(&self, facts: &Facts, list: PathId, instance: PathId) -> Vec<(Duration, String)> {
        let (roster, name) = (&facts.roster, facts.roster.name(instance));
        let missed = roster.callers(list).keys().map(|host| self.misses.get(&(instance, *host)));
        let missed_by_all = missed.collect::<Option<Vec<_>>>().and_then(|times| times.into_iter().max());
        let deaths =
            facts.deaths(list).into_iter().filter(|(dead, _)| *dead == instance && !roster.has_partial_lookups(list));
        let known: Vec<_> = deaths
            .filter_map(|(_, span)| Some(facts.first_call(instance, span.clone())? + NAMED_AFTER..span.end))
            .collect();
        let fault = |(at, named): &(Duration, BTreeSet<PathId>)| match named.contains(&instance) {
            true if fault_start(facts, name, *at).is_none() => Some("is named, although it has no fault"),
            true if are_all_slow(facts, list, *at) => Some("is named, although its siblings are as slow"),
            true if missed_by_all.is_some_and(|missed| *at > *missed + CLEARED_AFTER) => {
                Some("is named, although it has been removed")
            }
            false if facts.is_listed(instance, *at) && known.iter().any(|span| span.contains(at)) => {
                Some("is not named, although it is dead")
            }
            true | false => None,
        };
        let lasting = self.views.windows(WRONG_VIEWS_MIN).filter(|views| views.iter().all(|it| fault(it).is_some()));
        lasting.filter_map(|views| Some((views[0].0, format!("{name} {}", fault(&views[0])?)))).collect()
    }
}

fn are_all_slow(facts: &Facts, list: PathId, at: Duration) -> bool {
    let is_slow = |instance: &PathId| {
        facts.faults_of(*instance, at).map(|what| matches!(what, FaultKind::ServiceSlow { .. })).min() == Some(true)
    };
    facts.roster.covers(list).iter().all(is_slow)
}

const NAMED_AFTER: Duration = Duration::from_secs(45);
const CLEARED_AFTER: Duration = Duration::from_secs(30);

/// A view can lag by a second or two.
const WRONG_VIEWS_MIN: usize = 2;
