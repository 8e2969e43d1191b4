//! Checks the ramp after a trip: only its share of the calls is allowed (S5), the share rises step by step (S7), and
//! every stage ends (L4).
//!
//! The share of a ramp is known from its first change on. Written steps apply exactly. Otherwise a fan-out may borrow
//! from later ones, and beside calls that wait, a ramp limits the rate instead. A call is outside the share if its
//! request has had a success since the trip.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::core::breaker::notice::Notice;
use breaker_agent::core::breaker::state::StateKind;
use breaker_agent::core::policy::Rate;
use breaker_agent::core::recovery::ramp::{BURST_MAX, DWELL, STAGE_MAX, STEP_MAX};

use crate::world::HostChange;
use crate::world::facts::{Facts, WorldEvent};
use crate::world::roster::PathId;
use crate::world::truth::HostStatus;

use super::{Invariant, breaker_label, permission};

/// S5, beside what is Open or HalfOpen.
#[derive(Default)]
pub(super) struct WithinShare {
    accounts: BTreeMap<(usize, PathId), ShareAccount>,
    opened_at: BTreeMap<(usize, PathId), Duration>,
}

/// The calls that a ramp's share has allowed so far.
#[derive(Clone, Copy, Default)]
struct ShareAccount {
    share: u64,
    /// Acquires counted so far.
    asks: u64,
    /// What may still go, in parts per million of a call.
    left: i64,
}

impl ShareAccount {
    fn settle(&mut self, asks: u64) {
        let more = i64::try_from(asks.saturating_sub(self.asks) * self.share).unwrap_or(i64::MAX);
        self.left = self.left.saturating_add(more);
        self.asks = asks;
    }
}

impl Invariant for WithinShare {
    fn name(&self) -> &'static str {
        "S5"
    }

    fn description(&self) -> &'static str {
        permission::DESCRIPTION
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        matches!(what, WorldEvent::Granted { host, path, .. } if self.accounts.contains_key(&(*host, *path)))
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let asks = |host: usize, path: PathId| {
            facts.roster.covers(path).iter().map(|service| facts.ledger.last(host, *service).asks).sum()
        };
        let adaptive_lines =
            |host, path| facts.roster.lines_to(host, path).filter(move |_| facts.roster.steps(path).is_none());
        match what {
            WorldEvent::Notice { host, path, notice: Notice::Changed(change), .. } => {
                if matches!(change.to, StateKind::Open | StateKind::ForcedOpen) {
                    self.opened_at.insert((*host, *path), at);
                }
                self.accounts.remove(&(*host, *path));
            }
            WorldEvent::Notice { host, path, notice: Notice::Share { share, .. }, .. }
                if adaptive_lines(*host, *path).all(|line| line.pattern.wait.is_zero()) =>
            {
                let asks = asks(*host, *path);
                let account =
                    self.accounts.entry((*host, *path)).or_insert(ShareAccount { asks, left: 2 * CALL, share: 0 });
                account.settle(asks);
                account.share = share.ppm().into();
            }
            WorldEvent::Granted { host, path, succeeded_at } => {
                let account = self.accounts.get_mut(&(*host, *path))?;
                account.settle(asks(*host, *path));
                if succeeded_at.is_some() && succeeded_at.as_ref() >= self.opened_at.get(&(*host, *path)) {
                    // Its acquire earns no share for other calls.
                    account.left -= account.share.cast_signed();
                    return None;
                }
                account.left -= CALL;
                let share = Rate::from_ppm(u32::try_from(account.share).unwrap_or(0)).unwrap_or_default();
                let label = breaker_label(facts, *host, *path);
                let burst = adaptive_lines(*host, *path).map(|line| line.pattern.permits()).fold(1, u32::max);
                return (account.left < -CALL * i64::from(burst.min(BURST_MAX)))
                    .then(|| format!("{label} allows more than its share of {share}"));
            }
            WorldEvent::HostChange { host, lives: HostChange::Started } => {
                self.accounts.retain(|(of, _), _| of != host);
            }
            _ => {}
        }
        None
    }
}

/// S7.
pub(super) struct StepByStep;

impl Invariant for StepByStep {
    fn name(&self) -> &'static str {
        "S7"
    }

    fn description(&self) -> &'static str {
        "a ramp rises by at most one step per dwell time"
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        let WorldEvent::Notice { notice: Notice::Share { share, .. }, before, .. } = what else { return false };
        before.share.is_some_and(|(old, _)| *share > old)
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let WorldEvent::Notice { host, path, notice: Notice::Share { share, .. }, before } = what else { return None };
        let (old, since) = before.share?;
        if *share <= old {
            return None;
        }
        let (label, lasted) = (breaker_label(facts, *host, *path), at.saturating_sub(since));
        // A resumed host takes the overdue step late and the next one on time.
        let is_on_time = at.saturating_sub(facts.truth.host(*host).since) > DWELL * 2;
        let is_wrong = *share > above(facts.roster.steps(*path), old) || is_on_time && lasted < DWELL * 9 / 10;
        is_wrong.then(|| format!("{label} rose from {old} to {share} after {} ms", lasted.as_millis()))
    }
}

/// L4.
pub(super) struct GoesOn;

impl Invariant for GoesOn {
    fn name(&self) -> &'static str {
        "L4"
    }

    fn description(&self) -> &'static str {
        "no stage of a ramp lasts longer than 10 s"
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        matches!(what, WorldEvent::Notice { notice: Notice::Share { share, .. }, .. } if *share < Rate::ALL)
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let WorldEvent::Sweep = what else { return None };
        let late = |host: usize| {
            let life = facts.truth.host(host);
            let ramps = facts.agents.paths(host).filter(|(_, breaker)| breaker.state == StateKind::Ramping);
            // At full share, the limit on calls in flight stays for as long as an overload does.
            let ramps = ramps.filter(|(_, breaker)| breaker.share.is_some_and(|(share, _)| share < Rate::ALL));
            let mut stages = ramps.filter_map(|(path, breaker)| Some((path, breaker.share?.1)));
            let is_late = |since: Duration| at.saturating_sub(since.max(life.since)) > STAGE_MAX + LOOKING;
            stages
                .find(|(_, since)| life.is == HostStatus::Up && is_late(*since))
                .map(|(path, since)| (host, path, since))
        };
        let (host, path, since) = facts.truth.live().find_map(late)?;
        Some(format!("{} has had the same share since {:.3} s", breaker_label(facts, host, path), since.as_secs_f64()))
    }
}

/// Returns the highest share allowed after `share`, with a margin for rounding.
fn above(given: Option<&[Rate]>, share: Rate) -> Rate {
    match given {
        Some(given) => given.iter().find(|step| **step > share).copied().unwrap_or(Rate::ALL),
        None => {
            let most = i64::from(share.ppm()) * (1_000_000 + STEP_MAX) / 1_000_000 + 1;
            u32::try_from(most).ok().and_then(Rate::from_ppm).unwrap_or(Rate::ALL)
        }
    }
}

/// One call, in parts per million.
const CALL: i64 = 1_000_000;

/// Slack for polling: stages are checked every 100 ms, and agent states once per bin.
const LOOKING: Duration = Duration::from_secs(1);
