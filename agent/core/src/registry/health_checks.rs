//! How health checks affect breakers.
//!
//! - Failed pings open a service's breaker, unless real calls succeed: those of this host since the pings began to
//!   fail (`driver/checks` looks at these), or those of other hosts.
//! - While pings fail and nobody calls, the service stays Open, so that the first call is rejected too. After that
//!   call it is probed at the usual time, because a check can be wrong.
//! - A successful ping ends the wait, so that the next real call probes. It closes only a breaker that is unused.

use super::Registry;
use crate::breaker::state::State;
use crate::name::ServiceName;
use crate::reason::Reason;
use crate::services::{Context, Elsewhere};

impl Registry {
    /// Handles a service whose pings all fail, with no successful local call since they began to.
    pub fn pings_fail(&mut self, context: &mut Context<'_>, name: &ServiceName, reason: Reason) {
        self.advance(context);
        let Ok(Some(slot)) = self.resolve(context, name.as_str()) else { return };
        // A peer that is open without calls, as after a restart, neither fails nor succeeds.
        let others_are_well = self.cluster.others_are_well(context.now, self.services.at(slot))
            && self.cluster.health_elsewhere(context.now, self.services.at(slot)) == Elsewhere::Healthy;
        if !others_are_well {
            self.services.at_mut(slot).check_failed = Some(context.now);
        }
        let service = self.services.at(slot);
        let notice = match service.breaker.state() {
            State::Closed | State::Open { .. } if others_are_well => return,
            State::Closed => self.services.at_mut(slot).breaker.trip_for(context.now, reason, context.rng),
            State::Open { .. } if service.last_asked.is_none_or(|at| at < service.breaker.since()) => {
                self.services.at_mut(slot).breaker.extend_open(context.now);
                None
            }
            State::Open { .. } | State::HalfOpen { .. } | State::ClusterTrip { .. } | State::Ramping(_) => return,
            State::ForcedOpen(_) | State::Disabled(_) | State::MetricsOnly { .. } => return,
        };
        self.own_change(context, slot, notice);
    }

    /// Ends the wait in Open after a successful ping.
    pub fn ping_succeeded(&mut self, context: &mut Context<'_>, name: &ServiceName) {
        self.advance(context);
        let Some(slot) = self.services.find(name.as_str()) else { return };
        let service = self.services.at_mut(slot);
        let is_wanted = service.is_wanted(context.now);
        service.breaker.end_wait(context.now);
        if let Some(cluster_trip) = service.cluster_trip_mut() {
            cluster_trip.probes.end_wait();
            self.propagate(context, slot, None);
            self.take_part(context, slot, |part| part.expire());
        } else {
            let is_open = service.breaker.half_open_due().is_some();
            let notice = if is_open && is_wanted { service.breaker.half_open(context.now) } else { None };
            self.own_change(context, slot, notice);
        }
        self.review(context, slot, Elsewhere::Healthy);
    }
}
