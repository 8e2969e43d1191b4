//! Checks that an outage is detected quickly (L1): if a service is dead for all its callers, 99 % of them must reject
//! calls to it after few failed calls.
//!
//! "Few" is three times the minimum throughput or a quarter second of demand, whichever is more, plus the calls in
//! flight when the service died or when 99 % began to reject. Failed calls are retried at once, so the call rate is
//! demand times attempts. Only an isolated outage is judged: no other fault during it or in the minute before, and all
//! hosts running and known to each other. A scenario's own bound on failed calls replaces this one. In a fleet, each
//! pool has a minimum of its own. The calls of a fan-out fail together on one host, so they count as one. Callers that
//! leave early are no evidence at first, so each host may lose a run of their calls too.
//!
//! A library avoids a dead instance instead of rejecting it, so T7 replaces this check where a twin judges the choice.

use std::collections::BTreeSet;
use std::time::Duration;

use breaker_agent::core::calls::abandonments::{LONG_WAIT, MANY};

use crate::plan::FaultKind;
use crate::world::facts::{Facts, NetworkFacts, WorldEvent};
use crate::world::roster::PathId;
use crate::world::truth::Window;

use super::Invariant;

/// L1.
#[derive(Default)]
pub(super) struct Protected {
    outages: Vec<TotalOutage>,
}

/// A service that is dead for all.
struct TotalOutage {
    fault: usize,
    service: PathId,
    from: Duration,
    in_flight: usize,
    end: OutageProgress,
}

enum OutageProgress {
    /// Too few callers reject calls so far.
    Awaited,
    /// 99 % of the callers reject calls; `in_flight` calls were pending then.
    Rejected { at: Duration, in_flight: usize },
    /// The outage ended first. If the service hung, the `in_flight` calls fail afterwards.
    Over { at: Duration, in_flight: usize },
    /// Another fault interfered.
    Clouded,
}

impl Invariant for Protected {
    fn name(&self) -> &'static str {
        "L1"
    }

    fn description(&self) -> &'static str {
        "when down for all callers, 99 % of hosts reject it within max(3 x minimum, 0.25 s x demand) failed calls"
    }

    fn applies_at_end(&self, _: &NetworkFacts) -> bool {
        self.outages.iter().any(|outage| !matches!(outage.end, OutageProgress::Clouded))
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        match what {
            WorldEvent::Fault => self.apply_edge(facts, at),
            WorldEvent::HostChange { .. } => self.awaited().for_each(|outage| outage.end = OutageProgress::Clouded),
            WorldEvent::Notice { .. } | WorldEvent::Limited { .. } => {
                self.awaited().for_each(|outage| outage.look(facts, at));
            }
            _ => {}
        }
        None
    }

    fn finish(&mut self, facts: &Facts, at: Duration, _: &NetworkFacts) -> Option<String> {
        self.outages.iter().find_map(|outage| outage.broken(facts, at))
    }
}

impl Protected {
    fn awaited(&mut self) -> impl Iterator<Item = &mut TotalOutage> {
        self.outages.iter_mut().filter(|outage| matches!(outage.end, OutageProgress::Awaited))
    }

    fn apply_edge(&mut self, facts: &Facts, at: Duration) {
        for outage in self.awaited() {
            let (_, _, ended) = facts.truth.faults().nth(outage.fault).expect("invariant: it began");
            let in_flight = facts.ledger.in_flight(outage.service);
            outage.end = if ended.is_some() { OutageProgress::Over { at, in_flight } } else { OutageProgress::Clouded };
        }
        for (fault, (span, begun, _)) in facts.truth.faults().enumerate() {
            let FaultKind::ServiceDown { service, .. } = &span.what else { continue };
            let Some(service) = facts.roster.find(service).filter(|_| begun == Some(at)) else { continue };
            if is_clear(facts, at, service) && !self.outages.iter().any(|outage| outage.fault == fault) {
                let in_flight = facts.ledger.in_flight(service);
                self.outages.push(TotalOutage { fault, service, from: at, in_flight, end: OutageProgress::Awaited });
            }
        }
    }
}

impl TotalOutage {
    fn look(&mut self, facts: &Facts, at: Duration) {
        let rejects = |host: &&usize| facts.is_protected(**host, self.service, self.from);
        let callers = facts.roster.callers(self.service);
        if callers.keys().filter(rejects).count() * 100 >= callers.len() * 99 {
            self.end = OutageProgress::Rejected { at, in_flight: facts.ledger.in_flight(self.service) };
        }
    }

    fn broken(&self, facts: &Facts, now: Duration) -> Option<String> {
        let (until, in_flight) = match self.end {
            OutageProgress::Rejected { at, in_flight } | OutageProgress::Over { at, in_flight } => (at, in_flight),
            OutageProgress::Awaited => (now, facts.ledger.in_flight(self.service)),
            OutageProgress::Clouded => return None,
        };
        let failed = facts.ledger.failed(self.service);
        let failed = failed.iter().filter(|call| !call.is_made && call.to >= self.from && call.from <= until).count();
        let attempts = f64::from(1 + facts.roster.retries(self.service));
        let rate = facts.roster.peak_rate(self.service) * attempts;
        let minimum = facts.roster.minimum(self.service) as f64;
        let pools: BTreeSet<_> =
            facts.roster.callers(self.service).keys().map(|host| facts.roster.pool(*host)).collect();
        let fan_out = facts.roster.patterns(self.service).map(|pattern| pattern.fan_out).max().unwrap_or(1);
        let mut impatience = facts.roster.patterns(self.service).filter_map(|pattern| pattern.impatient);
        let runs =
            facts.roster.callers(self.service).values().map(|rate| (rate * LONG_WAIT.as_secs_f64()).max(MANY.into()));
        let uncounted = if impatience.any(|impatient| impatient.after < LONG_WAIT) { runs.sum() } else { 0.0 };
        let most = (3.0 * minimum * pools.len() as f64).max(DETECTION * rate) * f64::from(fan_out)
            + uncounted
            + (self.in_flight + in_flight) as f64;
        (failed as f64 > most).then(|| {
            let (name, from) = (facts.roster.name(self.service), self.from.as_secs_f64());
            let end = if matches!(self.end, OutageProgress::Rejected { .. }) {
                "rejected it"
            } else {
                "would have rejected it"
            };
            format!(
                "{name} died at {from:.3} s, and {failed} calls failed before 99 % of hosts {end}, at most {most:.0}"
            )
        })
    }
}

/// Returns whether an outage that begins now is isolated.
fn is_clear(facts: &Facts, at: Duration, service: PathId) -> bool {
    let gossips = facts.roster.mode.is_clustered();
    let callers = facts.roster.callers(service);
    let others = facts.truth.faults().filter(|(_, begun, ended)| {
        begun.is_some_and(|begun| begun < at) && ended.is_none_or(|ended| ended + REMEMBERED > at)
    });
    let acquainted = |host: &usize| facts.truth.is_live(*host) && facts.truth.host(*host).since + ACQUAINTED <= at;
    let alone = facts.truth.in_force(Window::moment(at)).all(|what| matches!(what, FaultKind::ServiceDown { .. }));
    let is_judged_by_t7 = facts.roster.judges_choice && facts.roster.chosen_from(service).is_some();
    gossips
        && !is_judged_by_t7
        && !facts.roster.bounded.contains("doomed_calls")
        && alone
        && others.count() == 0
        && callers.len() > 1
        && callers.keys().all(acquainted)
        && callers.keys().all(|host| !facts.agents.rejects(*host, service))
}

/// Seconds of demand that may be lost until it is noticed.
const DETECTION: f64 = 0.25;

/// What the longest span remembers of an earlier fault.
const REMEMBERED: Duration = Duration::from_secs(70);

/// The time until hosts know each other and their call rates, which they publish every few seconds.
const ACQUAINTED: Duration = Duration::from_secs(5);
