//! Counts the calls before, during and after a run's faults, for the comparison with its twin.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::facts::Facts;
use super::ledger::{Bin, bin_of};
use super::roster::PathId;
use crate::outcome::choice::ChoiceFigures;
use crate::outcome::totals::Totals;
use crate::outcome::twin::{Fraction, SETTLING_TIME, TwinFigures, recovery_time};

impl Facts {
    /// Returns the time from the start of the first fault to the end of the last.
    pub(super) fn trouble(&self) -> Range<Duration> {
        let (faults, end) = (|| self.truth.faults().map(|(fault, ..)| fault), self.roster.duration);
        let last = faults().map(|fault| fault.lasts.map_or(end, |lasts| fault.at + lasts)).max();
        faults().map(|fault| fault.at).min().unwrap_or(end)..last.unwrap_or(end)
    }

    pub(super) fn twin_figures(&self, totals: Totals) -> TwinFigures {
        let services: Vec<PathId> = self.roster.services().map(|(service, _)| service).collect();
        let slowest = services.iter().map(|service| self.roster.response_time(*service)).max().unwrap_or_default();
        let trouble = self.trouble();
        let during = trouble.start + SETTLING_TIME..trouble.end;
        let after = trouble.end + recovery_time(slowest)..self.roster.duration;
        let (allowed, successes) = (|bin: &Bin| (bin.granted, bin.rejected), |bin: &Bin| (bin.good, bin.failed));
        let of_service =
            |service: &PathId| (self.roster.name(*service).to_owned(), self.fraction(&[*service], &during, successes));
        let names = services.iter().map(|service| self.roster.name(*service));
        TwinFigures {
            totals,
            allowed_before: self.fraction(&services, &(Duration::ZERO..trouble.start), allowed),
            successes_during: services.iter().map(of_service).collect(),
            unrelated_during: self.ledger.unrelated_by_services.clone(),
            affected: names.filter(|name| self.is_affected(name)).map(str::to_owned).collect(),
            allowed_after: self.fraction(&services, &after, allowed),
            successes_after: self.fraction(&services, &after, successes),
            handled_after: self.handled_requests(after.start),
            choice: self.roster.judges_choice.then(|| self.choice_figures()),
        }
    }

    fn choice_figures(&self) -> ChoiceFigures {
        let lists: BTreeSet<_> = self.roster.services().filter_map(|(path, _)| self.roster.chosen_from(path)).collect();
        ChoiceFigures {
            is_ordered: lists.iter().all(|list| self.roster.is_ordered(*list)),
            trickles: lists.iter().filter_map(|list| self.trickle(*list)).collect(),
            broken: lists.iter().flat_map(|list| self.broken_instances(*list)).collect(),
            repairs: lists.iter().flat_map(|list| self.repairs(*list)).collect(),
        }
    }

    /// Leaves out the requests whose users may still wait when the run ends.
    fn handled_requests(&self, from: Duration) -> Fraction {
        let timeouts = self.roster.applications.iter().filter_map(|application| Some(application.users?.timeout));
        let bins = bin_of(from)..bin_of(self.roster.duration.saturating_sub(timeouts.max().unwrap_or_default()));
        let requests = self.ledger.requests.iter().filter(|(bin, _)| bins.contains(bin));
        requests.fold(Fraction::default(), |sum, (_, requests)| Fraction {
            part: sum.part + requests.served + requests.excused,
            all: sum.all + requests.all,
        })
    }

    fn is_affected(&self, service: &str) -> bool {
        let handlers = self.roster.applications.iter().filter(|application| application.name == service);
        let mut calls = handlers.flat_map(|application| &application.calls).flat_map(|step| &step.instances);
        self.truth.faults().any(|(fault, ..)| fault.what.service().is_some_and(|faulty| faulty == service))
            || calls.any(|callers| self.is_affected(&callers.service))
    }

    /// `split` returns the calls of a bin that are in the fraction, and the others.
    fn fraction(&self, services: &[PathId], time: &Range<Duration>, split: fn(&Bin) -> (u32, u32)) -> Fraction {
        let bins = |service: &PathId| self.ledger.bins(*service).iter().take(bin_of(time.end)).skip(bin_of(time.start));
        services.iter().flat_map(bins).map(split).fold(Fraction::default(), |sum, (part, others)| Fraction {
            part: sum.part + u64::from(part),
            all: sum.all + u64::from(part + others),
        })
    }
}
