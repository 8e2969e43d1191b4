//! Checks that traffic returns in time: a host whose calls would succeed rejects them for no longer than a bound (L12).
//!
//! The bound is the wait for a probe, the requests that its probes need, and the ramp. Requests are counted as they
//! arrive, so there is no slack for chance. The bound starts again when a call of this host fails or would fail. Faults
//! of other hosts or of gossip do not extend it, nor does a breaker that closes and opens again.
//!
//! Overdue calls also hold back probes, so the bound starts after their limit. S15 checks that this ends.
//!
//! Services with parents or instances are left to L2, because their waits add up.
//!
//! Its parts follow each other:
//!
//! 1. A `Retry-After`, the host's own or that of a trip's quorum, of at most 1.1 times `recovery_timeout`.
//! 2. The wait for a probe. Alone, that is `REJECTIONS` and `PAUSE`, or else the Open time. In a cluster-wide trip, it
//!    is the Open time and then `TURN` for each calling host.
//! 3. 2 + log3 N + `success_threshold` requests, one after another. N is the permits of a request, plus those that
//!    streams and outer guards hold. Streams and impatient requests do not count.
//! 4. `RAMP`, or `RAMP_AFTER_CUTS` if it began before the bound did. It may take longer with fixed steps, with a queue,
//!    or with less capacity than twice the demand.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::core::breaker::notice::{ClusterNotice, Notice};
use breaker_agent::core::breaker::state::StateKind;
use breaker_agent::core::policy::{RampPlan, Recovery};

use crate::plan::Callers;
use crate::series::BIN;
use crate::world::HostChange;
use crate::world::facts::{Facts, WorldEvent};
use crate::world::ledger::bin_of;
use crate::world::roster::{PathId, Roster};
use crate::world::truth::{JudgedBy, Viewpoint, Window};

use super::trips::{FAILING_MIN, is_quorum};
use super::{Invariant, breaker_label};

/// L12.
#[derive(Default)]
pub(super) struct Readmitted(BTreeMap<PathId, BTreeMap<usize, Episode>>);

/// A breaker from its trip until it has been closed for [`APART`].
struct Episode {
    host: usize,
    path: PathId,
    /// When the bound began.
    since: Duration,
    stage: Stage,
    /// When the host last entered a cluster trip.
    entered: Option<Duration>,
}

/// The part of the bound that is running.
#[derive(Clone, Copy)]
enum Stage {
    /// `asks` is the host's count of acquires when the bound began.
    Waiting {
        asks: u64,
        open_for: Duration,
    },
    /// A request counts if it begins after the previous one has ended, at `next`.
    Probing {
        requests: u64,
        next: Duration,
    },
    Ramping {
        since: Duration,
    },
}

impl Invariant for Readmitted {
    fn name(&self) -> &'static str {
        "L12"
    }

    fn description(&self) -> &'static str {
        "a host whose calls would succeed rejects them for at most a probe wait, its probes and a ramp"
    }

    fn applies(&self, _: &Facts, at: Duration, _: &WorldEvent<'_>) -> bool {
        self.0.values().flat_map(BTreeMap::values).any(|episode| episode.since + BIN < at)
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        match what {
            WorldEvent::Notice { host, path, notice, .. } => self.notice(facts, at, *host, *path, notice),
            WorldEvent::HostChange { host, lives: HostChange::Started } => {
                for episodes in self.0.values_mut() {
                    episodes.remove(host);
                }
            }
            WorldEvent::Sweep => {
                return self.0.iter_mut().find_map(|(path, episodes)| sweep(facts, at, *path, episodes));
            }
            _ => {}
        }
        None
    }
}

impl Readmitted {
    fn notice(&mut self, facts: &Facts, at: Duration, host: usize, path: PathId, notice: &Notice) {
        if !facts.roster.is_top(path) || facts.roster.covers(path) != [path] {
            return;
        }
        let episodes = self.0.entry(path).or_default();
        let new = || Episode { host, path, since: at, stage: Stage::first(facts, host, path), entered: None };
        match notice {
            Notice::Changed(change) => match change.to {
                StateKind::Open | StateKind::HalfOpen | StateKind::Ramping => {
                    let episode = episodes.entry(host).or_insert_with(new);
                    // A cluster trip is announced before its Open time.
                    if episode.since == at {
                        episode.restart(facts, at);
                    }
                }
                StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => _ = episodes.remove(&host),
                StateKind::Closed => {}
            },
            Notice::Cluster(ClusterNotice::Entered { from: None, .. }) => {
                let episode = episodes.entry(host).or_insert_with(new);
                // A host distrusts the next cluster trip only if none of its own calls failed in this one.
                if facts.ledger.last(host, path).failed.map(|failed| failed + EVIDENCE) >= episode.entered {
                    episode.restart(facts, at);
                }
                episode.entered = Some(at);
            }
            _ => {}
        }
    }
}

fn sweep(facts: &Facts, at: Duration, path: PathId, episodes: &mut BTreeMap<usize, Episode>) -> Option<String> {
    let Facts { truth, roster, agents, ledger, .. } = facts;
    episodes.retain(|host, _| {
        agents.at(*host, path).is_some_and(|it| it.state != StateKind::Closed || at < it.since + APART)
    });
    let window = Window::before(at, BIN);
    let is_unwell = truth.is_unwell(roster, path, Viewpoint { by: JudgedBy::Itself, window });
    let is_limited = episodes.keys().any(|host| ledger.last(*host, path).limited >= Some(window.from));
    episodes.iter_mut().find_map(|(&host, episode)| {
        let last = ledger.last(host, path);
        // In a cluster trip, a host whose own calls may still hang waits for the trial of the peer that has the turn.
        let awaits_trial = is_limited
            && agents.number(host, path).is_some()
            && last.limited.is_some_and(|limited| limited + roster.longest_call(path) >= at);
        let would_fail = is_unwell
            || awaits_trial
            || !truth.is_live(host)
            || last.failed.max(last.waits_until).max(last.limited) >= Some(window.from)
            || truth.is_cut(roster, host, path, window)
            || truth.is_made_to_fail(roster, host, path, window);
        if would_fail {
            episode.restart(facts, at);
            return None;
        }
        episode.advance(facts, at);
        episode.violation(facts, at)
    })
}

impl Stage {
    fn first(facts: &Facts, host: usize, path: PathId) -> Self {
        Self::Waiting { asks: facts.ledger.last(host, path).asks, open_for: facts.agents.of(host, path).open_for }
    }
}

impl Episode {
    fn restart(&mut self, facts: &Facts, at: Duration) {
        (self.since, self.stage) = (at, Stage::first(facts, self.host, self.path));
    }

    fn advance(&mut self, facts: &Facts, at: Duration) {
        let (roster, host, path) = (&facts.roster, self.host, self.path);
        let last = facts.ledger.last(host, path);
        self.stage = match self.stage {
            Stage::Waiting { asks, open_for } if self.has_waited(facts, at, last.asks - asks, open_for) => {
                let successes = roster.policy(path).half_open.verdict.probes();
                Stage::Probing { requests: 2 + u64::from(triplings(roster, host, path)) + successes, next: at }
            }
            Stage::Probing { requests, next }
                if last.patient_request >= Some(next) && !self.is_bound_by_peers(facts, at) =>
            {
                let next = at + hold(roster, host, path) + roster.response_time(path) * 2;
                if requests > 1 {
                    Stage::Probing { requests: requests - 1, next }
                } else {
                    Stage::Ramping { since: next }
                }
            }
            stage => stage,
        };
    }

    fn has_waited(&self, facts: &Facts, at: Duration, asks: u64, open_for: Duration) -> bool {
        let (waited, roster) = (at - self.since, &facts.roster);
        if facts.agents.number(self.host, self.path).is_some() {
            let turn = TURN.mul_f64(roster.callers(self.path).len() as f64).clamp(TURN_MIN, TURN_MAX);
            return waited >= open_for + turn;
        }
        let probes_early = roster.policy(self.path).recovery == Recovery::Adaptive;
        waited >= open_for || probes_early && asks > REJECTIONS && waited >= PAUSE
    }

    /// Whether a trip's quorum was asked to wait. While gossip is disturbed, a host may count fewer callers.
    fn is_bound_by_peers(&self, facts: &Facts, at: Duration) -> bool {
        let Facts { roster, truth, ledger, .. } = facts;
        let callers = || roster.callers(self.path).keys().copied();
        let waits = |host: usize| ledger.last(host, self.path).waits_until > Some(at);
        let waiting = callers().filter(|host| waits(*host)).collect();
        let live = callers().filter(|host| truth.is_live(*host)).collect();
        let binds = is_quorum(roster, self.host, &waiting, &live)
            || waiting.len() >= FAILING_MIN && truth.is_network_troubled(Window::moment(at));
        binds && at < self.since + roster.policy(self.path).recovery_timeout.mul_f64(1.1)
    }

    fn violation(&self, facts: &Facts, at: Duration) -> Option<String> {
        let Stage::Ramping { since } = self.stage else { return None };
        let (host, path) = (self.host, self.path);
        let breaker = facts.agents.at(host, path)?;
        let was_ramping = breaker.state == StateKind::Ramping && breaker.since < self.since;
        let ramp = if was_ramping { RAMP_AFTER_CUTS } else { RAMP };
        let due = since + ramp;
        facts.ledger.last(host, path).rejected.filter(|rejected| *rejected > due.max(at - BIN))?;
        let is_late = breaker.rejects()
            || breaker.state == StateKind::Ramping && can_climb(facts, Window::before(at, ramp), path);
        is_late.then(|| {
            let (label, state) = (breaker_label(facts, host, path), breaker.state.as_str());
            let (since, due) = (self.since.as_secs_f64(), due.as_secs_f64());
            format!("{label} is {state} and rejects calls that would have succeeded since {since:.1} s; the bound ended at {due:.1} s")
        })
    }
}

/// Whether nothing has held a ramp back lately: the service had twice the capacity needed, and no queue.
fn can_climb(facts: &Facts, window: Window, path: PathId) -> bool {
    let (policy, demand) = (facts.roster.policy(path), facts.roster.demand(path) * facts.roster.demand_range.1);
    let mut bins = facts.ledger.bins(path).iter().take(bin_of(window.to)).skip(bin_of(window.from));
    policy.ramp == RampPlan::Adaptive
        && policy.max_concurrent.is_none()
        && bins.all(|bin| bin.capacity >= 2.0 * demand && bin.delay < QUEUED)
}

/// Returns how often a host's probes must triple until a request fits beside the permits that others hold.
pub(super) fn triplings(roster: &Roster, host: usize, path: PathId) -> u32 {
    let permits = |line: &Callers| f64::from(line.pattern.permits());
    let held = |line: &Callers| permits(line) * line.rate * line.pattern.hold().as_secs_f64();
    let widest = roster.lines_to(host, path).map(permits).fold(1.0, f64::max);
    (widest + roster.lines_to(host, path).map(held).sum::<f64>()).log(3.0).ceil() as u32
}

/// Returns how long a host's requests can hold a probe without waiting for the service.
pub(super) fn hold(roster: &Roster, host: usize, path: PathId) -> Duration {
    roster.lines_to(host, path).map(|line| line.pattern.hold()).max().unwrap_or_default()
}

/// A breaker that opened alone probes after this many rejections and this pause.
const REJECTIONS: u64 = 10;
const PAUSE: Duration = Duration::from_secs(1);

/// In a cluster trip, a host probes after this time for each calling host, within these limits.
const TURN: Duration = Duration::from_millis(500);
const TURN_MIN: Duration = Duration::from_secs(2);
const TURN_MAX: Duration = Duration::from_secs(60);

/// With few calls, a ramp takes thirteen steps of a quarter until its limit is lifted, each of up to 0.4 s.
const RAMP: Duration = Duration::from_millis(5_200);

/// A ramp that failures have cut needs five calm stages to climb again, and up to eleven more steps from 2 %.
const RAMP_AFTER_CUTS: Duration = Duration::from_millis(11_600);

/// A wait in the queue that can end a ramp's climb.
const QUEUED: Duration = Duration::from_millis(10);

/// A failure this long before a cluster trip is part of it.
const EVIDENCE: Duration = Duration::from_secs(4);

/// After this long closed, a trip has a bound of its own.
const APART: Duration = Duration::from_secs(30);
