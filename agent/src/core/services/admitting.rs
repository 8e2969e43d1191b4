//! One call asks along the path of its service: every level grants it, or none does.

use std::time::Duration;

use super::permits::{Permit, Permits};
use super::store::Path;
use super::users::Caller;
use super::{Answer, Ask, Granted, Rejected, Rulings, Services, Turn, Unserved};
use crate::core::breaker::state::StateKind;
use crate::core::breaker::{Admission, Grant, Refusal};
use crate::core::name::SEGMENTS_MAX;
use crate::core::policy::Rate;
use crate::core::reason::Reason;
use crate::core::recovery::ramp::CallLimits;
use crate::core::time::MonoTime;

impl Services {
    /// May a call go ahead? Without `permits` there is no room for one more.
    pub(crate) fn admit(
        &mut self,
        turn: &mut Turn<'_>,
        place: u32,
        ask: Ask<'_>,
        permits: Option<&mut Permits>,
    ) -> Answer {
        let path = self.store.path(place);
        self.meet(turn, path);
        self.note_asked(turn, path, ask.is_picked);
        let has_room = permits.is_some();
        let answer = match (self.asked_along(turn, path, ask.is_picked, has_room), permits) {
            (Err(rejected), _) => {
                self.store.at_mut(place).totals.rejected += 1;
                Answer::Rejected(rejected)
            }
            (Ok(how), Some(permits)) => Answer::Granted(self.grant_along(turn, path, how, ask, permits)),
            (Ok(_), None) => Answer::Untracked,
        };
        self.store.touch(place);
        answer
    }

    /// Somebody wants a call.
    fn note_asked(&mut self, turn: &mut Turn<'_>, path: Path, is_picked: bool) {
        for place in path.places() {
            let slot = self.store.at_mut(*place);
            slot.last_asked = Some(turn.now);
            if slot.state() != StateKind::Closed {
                slot.breaker.asked(turn.now, is_picked);
                self.half_open_if_over(turn, *place);
            }
        }
    }

    /// Asks each level, the top first: where it refuses, nobody below need be bothered.
    fn asked_along(
        &mut self,
        turn: &Turn<'_>,
        path: Path,
        is_picked: bool,
        has_room: bool,
    ) -> Result<[Admission; SEGMENTS_MAX], Rejected> {
        let mut how = [Admission::Allowed; SEGMENTS_MAX];
        for (level, place) in path.places().iter().enumerate().rev() {
            if let Err(refusal) = self.admission(*place, (turn.now, turn.caller), has_room) {
                if let Some(by) = self.store.enforced_by(path, level) {
                    let breaker = &mut self.store.at_mut(by).breaker;
                    // Who has picked the call himself has picked it for what is not enforced, too.
                    let is_unenforced = is_picked && breaker.policy().enforce < Rate::ALL;
                    if !is_unenforced && breaker.enforce() {
                        return Err(self.rejected(*place, refusal));
                    }
                }
                how[level] = Admission::WouldRefuse;
            }
        }
        self.store.saturation(path).map_or(Ok(how), Err)
    }

    /// Would a call be let through, and how? Changes nothing; a service nobody has asked for would be.
    pub(crate) fn query(
        &self,
        by: (MonoTime, Caller),
        service: &str,
        has_room: bool,
        rulings: &dyn Rulings,
    ) -> Result<Result<Admission, Rejected>, Unserved> {
        let Some(place) = self.nearest(service, rulings)? else { return Ok(Ok(Admission::Allowed)) };
        let (path, mut how) = (self.store.path(place), Admission::Allowed);
        for (level, place) in path.places().iter().enumerate().rev() {
            let Err(refusal) = self.admission(*place, by, has_room) else { continue };
            if self.store.enforced_by(path, level).is_some_and(|by| self.store.at(by).breaker.would_enforce()) {
                return Ok(Err(self.rejected(*place, refusal)));
            }
            how = Admission::WouldRefuse;
        }
        Ok(self.store.saturation(path).map_or(Ok(how), Err))
    }

    /// As the breaker says, and in an opening the order of probes. Without room for one more permit only states that need
    /// none let a call through.
    fn admission(&self, place: u32, (now, caller): (MonoTime, Caller), has_room: bool) -> Result<(), Refusal> {
        let slot = self.store.at(place);
        if slot.goes_on_for(caller) {
            return Ok(());
        }
        slot.breaker.admission(now)?;
        let refused = |reason, until: Option<MonoTime>| {
            Err(Refusal { state: slot.state(), reason, retry_after: until.map(|until| until.since(now)) })
        };
        if let Some(opening) = slot.opening()
            && let Err(at) = self.cluster.probe_turn(now, slot, opening)
        {
            return refused(Reason::NotOurProbe { number: opening.number() }, at);
        }
        let lacks_permit = !has_room && matches!(slot.state(), StateKind::Open | StateKind::HalfOpen);
        if lacks_permit { refused(Reason::PermitsOut, None) } else { Ok(()) }
    }

    fn rejected(&self, by: u32, refusal: Refusal) -> Rejected {
        Rejected { service: self.store.at(by).name.clone(), refusal }
    }

    fn grant_along(
        &mut self,
        turn: &mut Turn<'_>,
        path: Path,
        how: [Admission; SEGMENTS_MAX],
        ask: Ask<'_>,
        permits: &mut Permits,
    ) -> Granted {
        let policy = self.store.at(path.places()[0]).breaker.policy();
        let timeout = ask.timeout.or(policy.timeout);
        // A lease never ends before the call may.
        let lease = policy.half_open.permit_lease.max(timeout.unwrap_or(Duration::ZERO));
        let known_for = if ask.holder.is_there() { Duration::MAX } else { lease };
        let limits = CallLimits { timeout, lease: known_for };
        let mut grants = [Grant::Unenforced; SEGMENTS_MAX];
        let mut is_probe = false;
        for (level, place) in path.places().iter().enumerate() {
            let slot = self.store.at_mut(*place);
            // The calls of whoever goes on are none of those that the state lets through.
            if how[level] == Admission::WouldRefuse || slot.goes_on_for(turn.caller) {
                continue;
            }
            if slot.opening().is_some() {
                is_probe = true;
                grants[level] = self.grant_probe(turn, *place);
                continue;
            }
            let (grant, notice) = slot.breaker.grant(turn.now, limits);
            is_probe |= slot.state() == StateKind::HalfOpen;
            grants[level] = grant;
            if notice.is_some() {
                self.tell(turn, *place, notice);
            }
        }
        let place = path.places()[0];
        let slot = self.store.at_mut(place);
        let refused = how.contains(&Admission::WouldRefuse);
        slot.totals.granted += 1;
        slot.totals.would_refuse += u64::from(refused);
        self.store.call_began(path);
        let until = turn.now + lease;
        let permit =
            permits.issue(Permit { holder: ask.holder, since: turn.now, until, service: place, grants, is_probe });
        let how = if refused { Admission::WouldRefuse } else { Admission::Allowed };
        Granted {
            permit,
            how,
            lease,
            timeout,
            slow: self.store.slow(path, timeout),
            may_retry: self.store.may_retry(path, turn.caller),
        }
    }
}
