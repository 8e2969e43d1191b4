//! When a refusal applies: the effect of `enforce`, shadow mode and overrides on each limit.
//!
//! The lowest `enforce` from the called name up to the refusing level counts. Shadow mode enforces nothing, and
//! `disable` or `metrics-only` on any of those levels lifts the limit. Only `force-open` ignores the levels below it.

use super::request::Request;
use crate::breaker::state::StateKind;
use crate::name::SEGMENTS_MAX;
use crate::policy::Rate;
use crate::services::{Path, PermitPurpose, Service, Services};

/// How the refusals of one limit are enforced. The constants below have the value for each limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Enforcement {
    partial: Partial,
    /// Whether `adaptive_concurrency: off` lifts the limit.
    is_adaptive: bool,
    /// Whether a refusal by this limit counts as a call that full enforcement would reject. A delay does not.
    rejects: bool,
}

pub const STATE: Enforcement = Enforcement { partial: Partial::Published, is_adaptive: false, rejects: true };
pub const OVERDUE: Enforcement = Enforcement { partial: Partial::Share, is_adaptive: true, rejects: true };
pub const CONCURRENCY: Enforcement = Enforcement { partial: Partial::All, is_adaptive: false, rejects: true };
pub const RATE: Enforcement = CONCURRENCY;
pub const TURN: Enforcement = Enforcement { partial: Partial::All, is_adaptive: false, rejects: false };
/// The pace of jobs, and the wait before overdue calls reject new ones.
pub const DELAY: Enforcement = Enforcement { partial: Partial::All, is_adaptive: true, rejects: false };
/// Libraries apply the worker reserve, by the policy of the called name.
pub const RESERVE: Enforcement = Enforcement { partial: Partial::All, is_adaptive: true, rejects: true };

/// Which refusals are enforced while `enforce` is between 0 and 100 %.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Partial {
    /// The share that `enforce` gives, unless the client has already applied that share.
    Published,
    /// The share that `enforce` gives, except for calls that were already allowed despite another refusal.
    Share,
    /// All refusals, because the limit is exact, or protects the application and not the service.
    All,
}

/// The refusals of one call.
#[derive(Clone, Copy, Default)]
pub(super) struct Refusals {
    /// Whether a fully enforced policy would reject the call.
    pub(super) would_reject: bool,
    /// For each level: whether its state refuses the call.
    pub(super) refusing_states: [bool; SEGMENTS_MAX],
    /// For each level: the number of refusals that count towards its enforced share.
    pub(super) draws: [u8; SEGMENTS_MAX],
}

impl Enforcement {
    /// The `enforce` that applies to a level's refusals; `None` if the limit is lifted.
    pub fn share(self, services: &Services, path: Path, level: usize) -> Option<Rate> {
        self.governing_level(services, path, level).map(|by| services.at(path.slots()[by]).breaker.policy().enforce)
    }

    /// Whether any of a level's refusals are enforced.
    pub fn applies(self, services: &Services, path: Path, level: usize) -> bool {
        self.share(services, path, level) > Some(Rate::percent(0))
    }

    /// Returns `purpose` if this limit is still enforced with `enforce` at `share`. Otherwise a permit only tracks the
    /// call.
    pub(super) fn purpose(self, service: &Service, share: Rate, purpose: PermitPurpose) -> PermitPurpose {
        let is_enforced = match self.partial {
            Partial::Published => share == Rate::ALL,
            Partial::Share | Partial::All => share > Rate::percent(0) && !service.never_rejects(),
        };
        if is_enforced { purpose } else { PermitPurpose::Tracking }
    }

    fn governing_level(self, services: &Services, path: Path, level: usize) -> Option<usize> {
        let at = |level: usize| services.at(path.slots()[level]);
        if self == STATE && at(level).state() == StateKind::ForcedOpen {
            return Some(level);
        }
        let is_lifted = (0..level).any(|below| at(below).never_rejects())
            || self != STATE && at(level).never_rejects()
            || self.is_adaptive && !at(level).breaker.policy().adaptive_concurrency;
        (0..=level).rev().min_by_key(|level| at(*level).breaker.policy().enforce).filter(|_| !is_lifted)
    }
}

impl Refusals {
    /// Adds the refusal of a level. Returns whether it is enforced.
    #[cold]
    pub(super) fn add(&mut self, of: Enforcement, services: &Services, request: &Request, level: usize) -> bool {
        let at = |level: usize| services.at(request.path.slots()[level]);
        let (was_spared, mut by) = (self.would_reject, of.governing_level(services, request.path, level));
        if of == STATE {
            // An application that has closed its own breaker obeys only an operator.
            by.take_if(|_| request.source.is_lifted && at(level).state() != StateKind::ForcedOpen);
            self.refusing_states[level] = true;
            self.would_reject |= !request.source.is_lifted;
        } else {
            self.would_reject |= of.rejects && by.is_some();
        }
        let Some(by) = by else { return false };
        let share = at(by).breaker.policy().enforce;
        match of.partial {
            Partial::All => share > Rate::percent(0),
            Partial::Published if request.is_picked && share < Rate::ALL => false,
            Partial::Share if was_spared => false,
            Partial::Published | Partial::Share => {
                self.draws[by] += 1;
                at(by).breaker.would_enforce(self.draws[by])
            }
        }
    }
}
