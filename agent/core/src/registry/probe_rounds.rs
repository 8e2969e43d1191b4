//! Tells the [probe rounds](crate::recovery::probe_round) and ramps of a path which calls end without a verdict.

use super::{Ask, Registry};
use crate::admission::discount::Discount;
use crate::admission::state;
use crate::breaker::state::StateKind;
use crate::breaker::{Grant, ProbeSpacing};
use crate::calls::counts::{Classified, Sample};
use crate::outcome::Call;
use crate::reason::Reason;
use crate::recovery::probe_round::is_early;
use crate::services::own_probes::is_good_probe;
use crate::services::permits::{Permit, PermitId};
use crate::services::users::Caller;
use crate::services::{Context, Path, SlotId};
use crate::time::MonoTime;

impl Registry {
    /// Adds a granted probe to its rounds.
    #[cold]
    pub(super) fn begin_probe(&mut self, now: MonoTime, id: PermitId, path: Path, grants: &[Grant], ask: Ask<'_>) {
        let patience = self.services.at(path.slots()[0]).answer_times.patience();
        for (slot, _) in path.slots().iter().zip(grants).filter(|(_, grant)| **grant != Grant::Unenforced) {
            if self.services.at(*slot).state() == StateKind::HalfOpen {
                self.services.at_mut(*slot).round.begin(now, id.as_u64(), patience);
                if ask.needs_answer_now() {
                    self.services.at_mut(*slot).breaker.spacing.began();
                }
                if state::admits(&self.cluster, self.services.at(*slot), now, Caller::Nobody, true).is_err() {
                    self.services.at_mut(*slot).round.note_limited();
                }
            }
        }
    }

    /// Ends a call in its rounds. Returns why its failure must not count, if there is a reason.
    #[cold]
    pub(super) fn end_probe(&mut self, now: MonoTime, id: PermitId, permit: &Permit, call: &Call) -> Option<Discount> {
        let (switches, probe) = (self.cluster.settings.switches, id.as_u64());
        let (took, patience) = (now.since(permit.since), self.services.at(permit.service).answer_times.patience());
        let discount = Discount::of_recovery(&mut self.services, now, probe, permit, call);
        if discount == Some(Discount::Remnant) {
            return discount;
        }
        for slot in self.services.path(permit.service).slots() {
            let service = self.services.at_mut(*slot);
            let judged =
                if discount.is_some() { Classified::Nowhere } else { Sample::judge(service.breaker.policy(), call) };
            match judged {
                _ if now.since(service.breaker.since()) < took => {}
                Classified::Counts(sample) if sample.is_failure() => service.breaker.spacing.failed(now),
                Classified::Counts(_) | Classified::Answered => service.breaker.spacing = ProbeSpacing::default(),
                Classified::Nowhere | Classified::Vanished(_) => service.breaker.spacing.withdrawn(),
            }
            match judged {
                Classified::Answered => service.round.succeeded(probe),
                Classified::Counts(sample) if is_good_probe(service.breaker.policy(), sample) => {
                    service.round.succeeded(probe);
                }
                Classified::Nowhere if switches.fresh_evidence && permit.is_probe => {
                    service.round.inconclusive(now, probe, took, patience);
                }
                Classified::Counts(_) | Classified::Nowhere | Classified::Vanished(_) => service.round.failed(probe),
            }
        }
        discount
    }

    /// Takes a permit that was returned unused out of its ramps.
    #[cold]
    pub(super) fn return_to_ramps(&mut self, now: MonoTime, permit: &Permit) {
        if is_early(now.since(permit.since), self.services.at(permit.service).answer_times.patience()) {
            for (slot, grant) in self.services.path(permit.service).slots().iter().zip(permit.grants) {
                self.services.at_mut(*slot).breaker.return_to_ramp(now, grant);
            }
        }
    }

    /// Closes a service whose probes have ended without a verdict for `half_open.max_wait`.
    pub(super) fn close_if_unrefuted(&mut self, context: &mut Context<'_>, slot: SlotId) {
        let service = self.services.at(slot);
        let max_wait = service.breaker.policy().half_open.max_wait;
        if service.round.inconclusive_since(context.now).is_some_and(|since| context.now >= since + max_wait) {
            self.take_part(context, slot, |part| part.close_without_verdict(Reason::NoFailures));
        }
    }
}
