//! Checks which instances the views name as outliers, for services whose callers have connections or several processes.
//!
//! A view is wrong if it names an instance without a fault, or one that every host's lookups have lacked for 30 s. It is
//! also wrong if it omits a listed instance that has been losing its calls for 45 s, while its siblings had room.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::rows::had_fault;
use crate::outcome::InvariantOutcome;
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

    pub(crate) fn judge(&self, facts: &Facts) -> InvariantOutcome {
        let lists: Vec<_> = facts.roster.paths().filter(|path| facts.roster.has_processes(*path)).collect();
        let instances = lists.iter().flat_map(|list| facts.roster.covers(*list).iter().map(|it| (*list, *it)));
        let violation = instances.filter_map(|(list, instance)| self.first_wrong(facts, list, instance)).min();
        let violation = violation.map(|(at, text)| format!("at {:.3} s: {text}", at.as_secs_f64()));
        let applies = !lists.is_empty() && !self.views.is_empty();
        InvariantOutcome::new("V2", "the views name the instances that are sick, and no others", applies, violation)
    }

    fn first_wrong(&self, facts: &Facts, list: PathId, instance: PathId) -> Option<(Duration, String)> {
        let (roster, name) = (&facts.roster, facts.roster.name(instance));
        let missed = roster.callers(list).keys().map(|host| self.misses.get(&(instance, *host)));
        let missed_by_all = missed.collect::<Option<Vec<_>>>().and_then(|times| times.into_iter().max());
        let deaths =
            facts.deaths(list).into_iter().filter(|(dead, _)| *dead == instance && !roster.has_partial_lookups(list));
        let known: Vec<_> = deaths
            .filter_map(|(_, span)| Some(facts.first_call(instance, span.clone())? + NAMED_AFTER..span.end))
            .collect();
        let fault = |(at, named): &(Duration, BTreeSet<PathId>)| match named.contains(&instance) {
            true if !had_fault(facts, name, *at) => Some("is named, although it has no fault"),
            true if missed_by_all.is_some_and(|missed| *at > *missed + CLEARED_AFTER) => {
                Some("is named, although it has been removed")
            }
            false if facts.is_listed(instance, *at) && known.iter().any(|span| span.contains(at)) => {
                Some("is not named, although it is dead")
            }
            true | false => None,
        };
        let lasting =
            self.views.windows(WRONG_VIEWS_MIN).find(|views| views.iter().all(|view| fault(view).is_some()))?;
        Some((lasting[0].0, format!("{name} {}", fault(&lasting[0])?)))
    }
}

const NAMED_AFTER: Duration = Duration::from_secs(45);
const CLEARED_AFTER: Duration = Duration::from_secs(30);

/// A view can lag by a second or two.
const WRONG_VIEWS_MIN: usize = 2;
