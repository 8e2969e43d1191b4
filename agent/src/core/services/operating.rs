//! What is done to breakers from outside: operators' actions, another configuration, and transitions that recorded sequences
//! ask for.
//!
//! An operator's word beats everything for as long as it lasts, and then the service is in its opening again, if that still
//! goes on. Who closes by hand means all openings that are known by then, and their numbers are left.

use std::time::Duration;

use super::settings::ClusterSettings;
use super::{ReportFate, Services, Turn, Unserved};
use crate::core::breaker::Breaker;
use crate::core::breaker::notice::Notice;
use crate::core::breaker::state::Action;
use crate::core::reason::Reason;

impl Services {
    /// Carries out an operator's action. Returns whether there was room to track the service.
    pub fn operate(&mut self, turn: &mut Turn<'_>, service: &str, action: Action) -> Result<ReportFate, Unserved> {
        let closes = match &action {
            Action::ForceClose(word) | Action::Reset(word) => Some(Reason::Operator(word.clone())),
            Action::ForceOpen(_) | Action::Disable(_) | Action::MetricsOnly(_) | Action::Deploy(_) => None,
        };
        let deploy = if let Action::Deploy(hold) = &action { Some(hold.clone()) } else { None };
        let told = self.transition(turn, service, |breaker, turn| breaker.operate(turn.now, action))?;
        if let (Some(reason), Some(place)) = (closes, self.store.find(service)) {
            self.leave_by_hand(turn, place, reason);
        }
        // All below it is deployed with it.
        if let (Some(hold), Some(place)) = (deploy, self.store.find(service)) {
            let below: Vec<u32> = self.store.below(place).collect();
            for place in below {
                self.store.at_mut(place).breaker.deploy = Some(Box::new(hold.clone()));
            }
        }
        Ok(told)
    }

    /// Opens a service's breaker, for the given time or as long as the backoff says; counts for the backoff.
    pub fn open(&mut self, turn: &mut Turn<'_>, service: &str, wait: Option<Duration>) -> Result<ReportFate, Unserved> {
        self.transition(turn, service, |breaker, turn| breaker.open(turn.now, wait, turn.rng))
    }

    /// Puts a service's breaker into HalfOpen.
    pub fn half_open(&mut self, turn: &mut Turn<'_>, service: &str) -> Result<ReportFate, Unserved> {
        self.transition(turn, service, |breaker, turn| breaker.half_open(turn.now))
    }

    /// Changes a breaker from outside.
    fn transition(
        &mut self,
        turn: &mut Turn<'_>,
        service: &str,
        act: impl FnOnce(&mut Breaker, &mut Turn<'_>) -> Option<Notice>,
    ) -> Result<ReportFate, Unserved> {
        let Some(place) = self.resolve(turn, service)? else { return Ok(ReportFate::Untracked) };
        let notice = act(&mut self.store.at_mut(place).breaker, turn);
        self.tell(turn, place, notice);
        self.store.touch(place);
        Ok(ReportFate::Counted)
    }

    /// From now on these rules hold, for services that are tracked too. Returns how many of them begin a new window, because theirs
    /// has another shape or counts other kinds of failure; all others go on where they are.
    pub fn reconfigure(&mut self, turn: &mut Turn<'_>, settings: ClusterSettings) -> usize {
        self.cluster.settings = ClusterSettings { guards: self.cluster.settings.guards, ..settings };
        let places: Vec<u32> = self.store.taken().map(|(place, _)| place).collect();
        let mut begun_anew = 0;
        for place in places {
            let slot = self.store.at_mut(place);
            let ruling = turn.rulings.ruling(&slot.name);
            slot.is_admitted = ruling.is_admitted;
            slot.users.judge_by(&ruling.policy);
            begun_anew += usize::from(slot.breaker.judge_by(&ruling.policy));
            // Its deadlines and what is decided about its calls may be others.
            self.pass_on(turn, place, None);
        }
        begun_anew
    }
}
