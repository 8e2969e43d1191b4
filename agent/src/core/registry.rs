//! The calls of one agent: who may make one, how it went, and everything in the order in which it is due.
//!
//! Nothing is hidden in time: [`Registry::advance`] does what is due, each thing at its own moment and in order, and
//! [`Registry::deadline`] says when it wants to be called next. Too early or twice is harmless.

use super::breaker::Admission;
use super::digest::FailureDigest;
use super::name::ServiceName;
use super::outcome::Call;
use super::services::permits::{Holder, PermitId, Permits};
use super::services::users::Caller;
use super::services::{Answer, Ask, Effects, Rejected, ReportFate, Rulings, Services, Settings, Turn, Unserved};
use super::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registry {
    services: Services,
    permits: Permits,
    permits_max: usize,
    untracked: u64,
}

/// The permit is not out: never given, used, or its lease has run out. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownPermit;

impl Registry {
    pub fn new(settings: Settings) -> Self {
        let permits_max = settings.permits_max;
        Self { services: Services::new(settings), permits: Permits::default(), permits_max, untracked: 0 }
    }

    pub fn services(&self) -> &Services {
        &self.services
    }

    /// Its services as they are at the time of this turn.
    pub fn services_at(&mut self, turn: &mut Turn<'_>) -> &mut Services {
        self.advance(turn);
        &mut self.services
    }

    /// What happened and has not been carried out.
    pub fn effects(&mut self) -> &mut Effects {
        &mut self.services.effects
    }

    /// Has told anew what is decided about the calls to a service.
    pub fn decide_anew(&mut self, service: &str) {
        self.services.effects.decided.extend(self.services.place(service));
    }

    pub fn digests(&mut self, now: MonoTime, most: usize) -> Vec<FailureDigest> {
        self.services.digests(now, most)
    }

    pub fn permits(&self) -> &Permits {
        &self.permits
    }

    pub fn service_of(&self, permit: PermitId) -> Option<&ServiceName> {
        self.permits.peek(permit).map(|permit| self.services.name_at(permit.service))
    }

    /// How often a call was let through without being tracked.
    pub fn untracked(&self) -> u64 {
        self.untracked
    }

    /// May this call go ahead?
    pub fn acquire(&mut self, turn: &mut Turn<'_>, ask: Ask<'_>) -> Result<Answer, Unserved> {
        self.advance(turn);
        self.reclaim(turn.now, HAND_STEPS);
        let has_room = self.permits.has_room(self.permits_max);
        let (place, permits) = match self.services.resolve(turn, ask.service)? {
            Some(place) => (Some(place), Some(&mut self.permits).filter(|_| has_room)),
            // Not tracked itself, it is still refused where an ancestor is.
            None => (self.services.nearest(ask.service, turn.rulings)?, None),
        };
        let answer = place.map_or(Answer::Untracked, |place| self.services.admit(turn, place, ask, permits));
        self.untracked += u64::from(answer == Answer::Untracked);
        Ok(answer)
    }

    /// Would a call be let through, and how? No side effect; a service nobody has asked for would be.
    pub fn query(
        &self,
        by: (MonoTime, Caller),
        service: &str,
        rulings: &dyn Rulings,
    ) -> Result<Result<Admission, Rejected>, Unserved> {
        self.services.query(by, service, self.permits.has_room(self.permits_max), rulings)
    }

    /// How a permitted call went. Uses the permit up.
    pub fn report(&mut self, turn: &mut Turn<'_>, permit: PermitId, call: &Call) -> Result<ReportFate, UnknownPermit> {
        self.advance(turn);
        let permit = self.permits.take_valid(permit, turn.now).ok_or(UnknownPermit)?;
        // Root may report for others.
        if let Holder::User(uid) = permit.holder {
            turn.caller = Caller::User(uid);
        }
        Ok(self.services.report(turn, &permit, call))
    }

    /// How calls went that were made without asking: so many, all alike, one after the other. How many were taken in; the
    /// others were dropped. `None` where the service is not tracked.
    pub fn report_unasked(
        &mut self,
        turn: &mut Turn<'_>,
        service: &str,
        (call, calls): (&Call, u32),
    ) -> Result<Option<u32>, Unserved> {
        self.advance(turn);
        let Some(place) = self.services.resolve(turn, service)? else {
            self.untracked += u64::from(calls);
            return Ok(None);
        };
        Ok(Some(self.services.report_unasked(turn, place, (call, calls))))
    }

    /// When something happens by itself next.
    pub fn deadline(&self) -> Option<MonoTime> {
        [self.services.deadline(), self.permits.deadline()].into_iter().flatten().min()
    }

    /// Does all that is due, each at its own moment, in order.
    #[inline]
    pub fn advance(&mut self, turn: &mut Turn<'_>) {
        if self.deadline().is_some_and(|at| at <= turn.now) {
            self.catch_up(turn);
        }
    }

    #[cold]
    fn catch_up(&mut self, turn: &mut Turn<'_>) {
        while let Some(at) = self.deadline().filter(|at| *at <= turn.now) {
            let mut then = turn.of(at, Caller::Nobody);
            // Leases first: a probe whose caller has vanished is a failed probe, not one that HalfOpen waited for in vain.
            match self.permits.overdue_probe(at) {
                Some(permit) => self.end_lease(&mut then, permit),
                None => self.services.expire(&mut then),
            }
        }
    }

    /// The lease of a probe is over. Somebody who is still there keeps the permit, and only makes room for another probe.
    fn end_lease(&mut self, turn: &mut Turn<'_>, id: PermitId) {
        let Some(permit) = self.permits.peek(id).copied() else { return };
        match permit.holder {
            Holder::Connection(_) => self.permits.outlive_lease(id, self.services.make_room(&permit)),
            Holder::User(uid) => {
                self.permits.take(id);
                turn.caller = Caller::User(uid);
                self.services.lease_over(turn, &permit);
            }
        }
    }

    /// Looks at so many places where permits are kept, the next ones in turn, and takes back those whose lease has run
    /// out without a verdict.
    pub fn reclaim(&mut self, now: MonoTime, places: usize) {
        for _ in 0..places {
            if let Some(permit) = self.permits.take_stale(now, self.permits_max) {
                self.services.give_back(&permit);
            }
        }
    }
}

/// Most permits out in one agent: about 12 MB. A thousand clients with a hundred calls in flight each stay below.
pub const PERMITS_MAX: usize = 131_072;

/// Two steps for each grant: the hand comes round before the table can have doubled.
const HAND_STEPS: usize = 2;
