//! Compares the agents' views with the truth.
//!
//! During a run, `experience` records the real state of the service at each call and what its caller suffered, and the
//! views are only stored. They are judged at the end, when the outcome of hanging calls is known. `course` derives the
//! truth, `rows` and `incidents` compare with it, and `score` counts.
//!
//! **Invariant:** the truth uses no breaker state and no rule of the agent.

mod course;
pub(super) mod experience;
mod incidents;
mod names;
mod rows;
mod score;

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::views::{Coverage, HistoryView, INCIDENTS_LISTED, ServicesView};

use super::World;
use super::facts::Facts;
use super::kinds;
use super::roster::{PathId, Roster};
use super::truth::Window;
use crate::fabric::node_name;
use crate::outcome::choice::repair_time;
use course::Course;
use experience::Experience;
use incidents::ShownIncident;
use names::NameLog;
use rows::{Row, RowCheck};
use score::Score;

/// The views of a run, and the calls that they describe.
#[derive(Default)]
pub(super) struct ViewLog {
    pub(super) experience: Experience,
    pub(super) names: NameLog,
    /// By the hosts of the cluster. A fleet has several.
    clusters: BTreeMap<Vec<usize>, ClusterViews>,
}

#[derive(Default)]
struct ClusterViews {
    services: Vec<(Context, BTreeMap<PathId, Row>)>,
    incidents: Vec<(Context, Vec<ShownIncident>)>,
}

/// The circumstances of a view. Times are in seconds.
struct Context {
    at: f64,
    host: usize,
    /// The hosts that it covers, if others did not answer.
    side: Option<Vec<usize>>,
    /// It may have forgotten what began earlier, because a host stopped or its list is full.
    remembers_from: f64,
}

impl World {
    /// Whether a host's agent is running.
    pub fn is_live(&self, host: usize) -> bool {
        self.lock().facts.truth.is_live(host)
    }

    /// An agent has answered a request for the view of all services.
    pub fn viewed_services(&self, host: usize, asked: Duration, view: &ServicesView) {
        let window = Window { from: asked, to: self.now() };
        let state = &mut *self.lock();
        let Some(context) = Context::of(&state.facts, host, window, &view.coverage) else { return };
        let roster = &state.facts.roster;
        // A missing service looks healthy to an operator. Instances are often left out by design.
        let mut rows: BTreeMap<_, _> =
            roster.paths().filter(|path| roster.is_top(*path)).map(|path| (path, Row::default())).collect();
        rows.extend(
            view.services
                .iter()
                .filter_map(|row| Some((roster.find(&row.service)?, Row::of(row, &state.facts, window.to)))),
        );
        if context.side.is_none() {
            let named = view.services.iter().flat_map(|row| &row.reduced_instances);
            state.views.names.add_view(window.to, named.filter_map(|of| roster.find(&of.name())).collect());
        }
        state.views.clusters.entry(cluster_of(&state.facts, host)).or_default().services.push((context, rows));
    }

    /// An agent has answered a request for the cluster's history.
    pub fn viewed_incidents(&self, host: usize, asked: Duration, view: &HistoryView) {
        let window = Window { from: asked, to: self.now() };
        let state = &mut *self.lock();
        let context = Context::of(&state.facts, host, window, &view.coverage);
        let Some(mut context) = context.filter(|context| context.side.is_none()) else { return };
        let shown =
            view.incidents.iter().filter_map(|it| ShownIncident::of(&it.report, &state.facts.roster, context.at));
        let shown: Vec<_> = shown.collect();
        if let Some(oldest) = shown.get(INCIDENTS_LISTED - 1) {
            context.remembers_from = context.remembers_from.max(oldest.start);
        }
        state.views.clusters.entry(cluster_of(&state.facts, host)).or_default().incidents.push((context, shown));
    }
}

impl ViewLog {
    pub(super) fn judge(&self, facts: &Facts) -> Score {
        let mut score = Score::default();
        for (hosts, views) in &self.clusters {
            // The truth takes every failure for harm, while a view rightly allows for usual ones, such as one caller's.
            let is_judged = |path: &PathId| {
                counts_all_failures(&facts.roster, *path)
                    && facts.roster.usual_errors(*path) == 0.0
                    && !has_failing_caller(facts, *path)
            };
            for path in facts.roster.paths().filter(is_judged) {
                let course = Course::of(self.experience.seconds(path, hosts));
                let subject = Subject { facts, path, course: &course };
                self.judge_rows(subject, views, &mut score);
                incidents::check(subject, &views.incidents, &mut score);
            }
        }
        score
    }

    fn judge_rows(&self, subject: Subject<'_>, views: &ClusterViews, score: &mut Score) {
        let mut sides = BTreeMap::new();
        let mut check = RowCheck::new(subject);
        for (context, rows) in &views.services {
            let Some(row) = rows.get(&subject.path) else { continue };
            let side = context.side.as_ref().map(|hosts| {
                &*sides.entry(hosts).or_insert_with(|| Course::of(self.experience.seconds(subject.path, hosts)))
            });
            check.see(context, row, side, score);
        }
    }
}

impl Context {
    /// Returns `None` if the view says that it lacks hosts or services, and it is unknown which.
    fn of(facts: &Facts, host: usize, window: Window, coverage: &Coverage) -> Option<Self> {
        let (truth, cluster) = (&facts.truth, cluster_of(facts, host));
        let live: Vec<_> = cluster.iter().copied().filter(|peer| truth.is_live(*peer)).collect();
        let group = truth.group(host, window);
        let has_answered =
            |peer: &usize| truth.group(*peer, window) == group && !coverage.missing.contains(&node_name(*peer));
        let side: Option<Vec<_>> =
            (coverage.answered < live.len() as u64).then(|| live.into_iter().filter(has_answered).collect());
        let is_known = side.as_ref().is_none_or(|side| side.len() as u64 == coverage.answered);
        let was_paused = truth.host(host).last_pause.is_some_and(|at| window.has(at));
        let stopped = cluster.iter().filter(|peer| truth.host(**peer).lives > 1 || !truth.is_live(**peer));
        let remembers_from = stopped.map(|peer| truth.host(*peer).since).max().unwrap_or_default().as_secs_f64();
        let context = Self { at: window.to.as_secs_f64(), host, side, remembers_from };
        (is_known && !was_paused && coverage.truncated == 0).then_some(context)
    }
}

/// A service in one cluster, with its truth.
#[derive(Clone, Copy)]
struct Subject<'a> {
    facts: &'a Facts,
    path: PathId,
    course: &'a Course,
}

impl Subject<'_> {
    /// An instance that callers avoid is known to be repaired only at its next call.
    fn dates_repair(self, end: f64) -> bool {
        let Self { facts: Facts { truth, roster, .. }, path, .. } = self;
        let is_chosen = |name| roster.find(name).and_then(|instance| roster.chosen_from(instance)) == Some(path);
        let faults = truth.faults().filter(|(fault, ..)| fault.what.service().is_some_and(is_chosen));
        faults.filter_map(|(_, began, ended)| began.zip(ended)).any(|(began, ended)| {
            (ended.as_secs_f64()..(ended + repair_time(ended - began)).as_secs_f64()).contains(&end)
        })
    }

    /// Whether an operator has given a command for it by then. Commands start and end incidents, and L10 checks them.
    fn is_operated(self, at: f64) -> bool {
        let levels = self.facts.roster.levels(self.path).iter();
        levels.flat_map(|path| self.facts.overrides.on(*path)).any(|(_, command)| command.at.as_secs_f64() <= at)
    }
}

/// A policy can declare that some failed calls are no failures. Views then rightly differ from what callers suffered.
fn counts_all_failures(roster: &Roster, path: PathId) -> bool {
    let errors = roster.covers(path).iter().flat_map(|service| kinds::errors_of(roster.failure_kind(*service)));
    errors.chain(["timeout"]).all(|kind| kinds::is_counted(roster.policy(path), kind))
}

fn has_failing_caller(Facts { truth, roster, .. }: &Facts, path: PathId) -> bool {
    let faults = truth.faults().map(|(fault, ..)| &fault.what).filter(|what| what.strikes_one_caller());
    faults.filter_map(|what| roster.find(what.service()?)).any(|service| roster.covers(path).contains(&service))
}

fn cluster_of(facts: &Facts, host: usize) -> Vec<usize> {
    let roster = &facts.roster;
    (0..roster.hosts()).filter(|peer| roster.pool(*peer) == roster.pool(host)).collect()
}

fn seconds(millis: u64) -> f64 {
    millis as f64 / 1e3
}

#[cfg(test)]
mod tests;
