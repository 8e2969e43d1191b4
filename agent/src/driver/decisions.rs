//! What is decided, written where clients read it.
//!
//! Only for services that a client has asked the place of. Everything that changes what is done with calls passes through the
//! registry's effects, and what holds for a service holds for all below it.

use breaker_client::wire::{
    BATCH_MAX, Decision, Failure, FailureCode, Located, Permits, Response, Retry, TENANT_MAX, UNDER_WAY_MAX, Used,
};

use super::{Driver, answers, evidence, words};
use crate::core::name::top_of;
use crate::core::services::Outlook;
use crate::core::services::users::Caller;
use crate::core::time::MonoTime;
use crate::mail::ConnectionId;

impl Driver {
    /// Where a client finds what is decided about a service.
    pub(super) fn locate(&mut self, now: MonoTime, caller: Caller, service: &str) -> Result<Response, Failure> {
        let (registry, mut turn) = self.engine.turn_of(now, caller);
        let located = registry.locate(&mut turn, service).map_err(answers::failed)?;
        let none = || {
            let text = "this agent has no page, or cannot keep the service there: ask for each call".to_owned();
            answers::failure(FailureCode::Busy, text)
        };
        let located = located.filter(|_| self.engine.outlets.page.is_some()).ok_or_else(none)?;
        self.write_decisions(now);
        let tenant = self.write_decision(now, located.place).ok_or_else(none)?;
        Ok(Response::Located(Located {
            place: located.place,
            tenant,
            timeout_us: located.timeout.map(words::micros),
            slow_us: located.slow.map(words::micros),
        }))
    }

    /// How many calls clients have decided about by the page.
    pub(super) fn take_used(
        &mut self,
        now: MonoTime,
        connection: ConnectionId,
        services: &[Used],
    ) -> Result<Response, Failure> {
        if services.len() > BATCH_MAX {
            let text = format!("at most {BATCH_MAX} services are told of at once, these are {}", services.len());
            return Err(answers::failure(FailureCode::InvalidArgument, text));
        }
        if let Some(Used { service, under_way, .. }) = services.iter().find(|used| used.under_way > UNDER_WAY_MAX) {
            let text =
                format!("{under_way} calls to {service} are said to be under way, at most {UNDER_WAY_MAX} can be");
            return Err(answers::failure(FailureCode::InvalidArgument, text));
        }
        // All are looked at before one is taken in, so that nothing is if anything is wrong.
        for Used { service, .. } in services {
            self.engine
                .registry
                .query(now, Caller::Nobody, service, &*self.engine.config)
                .map_err(answers::failed)?
                .ok();
        }
        for Used { service, granted, rejected, under_way } in services {
            // That calls have ended is no demand for others.
            if (*granted, *rejected) != (0, 0) {
                let (registry, mut turn) = self.engine.turn(now);
                let used = registry.used(&mut turn, service, *granted, *rejected);
                used.map_err(answers::failed)?;
            }
            if *rejected > 0 {
                self.ledger.record_refused(&self.engine, &self.failures, now, service, *rejected);
            }
            if let Some(view) = self.engine.services().view(service) {
                self.under_way.tell(connection, &view.name, *under_way);
            }
            self.engine.counters.calls_granted.add(u64::from(*granted));
            self.engine.counters.calls_rejected.add(u64::from(*rejected));
        }
        Ok(Response::Done)
    }

    /// Writes anew what has changed since the last time.
    pub(super) fn write_decisions(&mut self, now: MonoTime) {
        let mut decided = std::mem::take(&mut self.engine.registry.effects().decided);
        if self.engine.outlets.page.is_none() || decided.is_empty() {
            return;
        }
        decided.sort_unstable();
        decided.dedup();
        for place in decided {
            let below: Vec<u32> = self.engine.services().below(place).collect();
            for place in std::iter::once(place).chain(below) {
                if self.engine.outlets.page.as_ref().is_some_and(|page| page.is_taken(place)) {
                    self.write_decision(now, place);
                }
            }
        }
    }

    /// The number of the service whose decision was written; `None` if none is there.
    fn write_decision(&mut self, now: MonoTime, place: u32) -> Option<u32> {
        let outlook = self.engine.services().outlook(now, place);
        let mut decision = outlook.as_ref().map(|outlook| self.decision(now, outlook));
        if let Some(decision) = &mut decision
            && self.drills.is_drilled(self.engine.services().name_at(place).as_str())
        {
            decision.permits = Permits::Needed;
        }
        let page = self.engine.outlets.page.as_mut()?;
        let Some(decision) = decision else {
            page.clear(place);
            return None;
        };
        page.write(place, &decision, outlook.and_then(|outlook| outlook.until));
        Some(decision.tenant)
    }

    fn decision(&self, now: MonoTime, outlook: &Outlook) -> Decision {
        let place = self.engine.services().opening_view(now, outlook.by.as_str());
        let evidence = evidence::whose(outlook.state, place.as_ref());
        Decision {
            share_ppm: outlook.share.ppm(),
            permits: if outlook.needs_permit { Permits::Needed } else { Permits::Needless },
            retry: self.retry(outlook.by.as_str(), outlook.may_retry),
            state: words::state(outlook.state),
            evidence,
            generation: 0,
            tenant: self.tenant(outlook.serial),
        }
    }

    /// Whether calls may be tried again: not while there is a warning, because retries are what makes a slow service a dead one.
    pub(super) fn retry(&self, service: &str, may_retry: bool) -> Retry {
        if may_retry && !self.warnings.is_warned(top_of(service)) { Retry::Yes } else { Retry::No }
    }

    /// The number by which clients know a service. In each life they begin elsewhere, so that who still holds one of the life
    /// before does not take another's decisions for his own.
    fn tenant(&self, serial: u32) -> u32 {
        let [a, b, c, d, ..] = self.engine.identity.seed;
        let from = u64::from(u32::from_le_bytes([a, b, c, d]));
        u32::try_from((from + u64::from(serial)) % u64::from(TENANT_MAX)).unwrap_or_default() + 1
    }
}
