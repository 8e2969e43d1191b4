//! Applies the errors and quotas of single hosts. As in a gateway, a call that they stop uses no capacity of the service.
//!
//! As with a sick host, the recovery metrics leave out what these hosts lose, and the oracle does not pace them.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use super::World;
use super::roster::PathId;
use super::truth::Window;
use crate::plan::HostEffect;

impl World {
    /// Returns the effect that stops a call, if any does, and the time until the caller could learn of it.
    pub(super) fn intercept(
        &self,
        from @ (host, _): (usize, Option<&str>),
        service: PathId,
        rng: &mut StdRng,
    ) -> Option<(HostEffect, Duration)> {
        let at = self.now();
        let state = &mut *self.lock();
        let (truth, name) = (&state.facts.truth, state.facts.roster.name(service));
        let mut effects =
            truth.host_effects(from, name, at).filter(|_| !truth.blocks_calls(host, name, Window::moment(at)));
        let (fault, effect) = effects.find(|(fault, effect)| match *effect {
            HostEffect::Errors { rate, .. } => rng.random_bool(rate),
            HostEffect::Quota { to, .. } => state.quotas.entry((*fault, host)).or_default().throttles(at, to),
        })?;
        state.bit[fault] += 1;
        Some((effect, state.facts.roster.round_trip))
    }
}
