//! The callers of one service at one moment, as they are heard: who counts, what they saw, and in which openings they are.
//!
//! Left out are the sick, and those where an operator decides. This host is one of them like any other, unless
//! it is sick itself.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::core::breaker::notice::WayIn;

use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::{SPANS, Span, Spans, index_of, span};
use crate::core::cluster::evidence::{Criteria, QUORUM_MIN, Witness, judge, quorum};
use crate::core::cluster::peers::{CallingPeer, Cutoff, OpeningNumbers};
use crate::core::digest::Phase;
use crate::core::judgement::{Judgement, Scope};
use crate::core::name::ServiceName;
use crate::core::policy::{DEFAULT_ERROR_RATE, Policy, Rate};
use crate::core::services::opening::{Entering, Opening};
use crate::core::services::service::Service;
use crate::core::services::together::Cluster;
use crate::core::services::together::ramps::{NEWCOMER, SharedRamp, ramp_of};
use crate::core::time::MonoTime;

/// See the file's head.
pub(crate) struct Callers<'a> {
    cluster: &'a Cluster,
    callers: Vec<CallingPeer<'a>>,
    /// What this host knows by itself.
    own: Witness<'a>,
    /// The opening it is in.
    opening: Option<&'a Opening>,
    /// Whether its own calls count.
    is_fit: bool,
    pub(super) bar: Criteria,
    numbers: OpeningNumbers,
    past: Cutoff,
    /// How many are in each opening, this host included.
    inside: BTreeMap<u64, usize>,
}

impl Cluster {
    /// The callers of a service now, from where it is tracked or not, with what this host has seen of it.
    pub(crate) fn look<'a>(
        &'a self,
        now: MonoTime,
        name: &'a ServiceName,
        here: Option<(&'a Service, Spans)>,
    ) -> Callers<'a> {
        let (slot, seen) = here.map_or_else(Default::default, |(slot, seen)| (Some(slot), seen));
        let numbers = self.peers.of(name).map(|known| known.numbers).unwrap_or_default();
        let callers: Vec<_> = self.peers.callers(now, name).filter(|caller| self.is_fit(*caller)).collect();
        let opening = slot.and_then(Service::opening);
        let own = Witness {
            spans: seen,
            age: Duration::ZERO,
            zone: self.settings.zone.as_deref(),
            rate: slot.map_or(0, |slot| slot.cluster.spans.rate(now)),
            standing: slot.is_some_and(|slot| slot.cluster.is_standing(&slot.breaker)),
            in_opening: opening.is_some(),
            myself: true,
        };
        let is_held = slot.is_some_and(|slot| matches!(slot.state(), StateKind::ForcedOpen | StateKind::Disabled));
        let is_fit = !is_held && !self.is_sick();
        let mut inside = BTreeMap::new();
        let ours = opening.filter(|_| is_fit).map(Opening::number);
        for number in callers.iter().filter_map(|caller| caller.stay()).map(|stay| stay.number).chain(ours) {
            *inside.entry(number).or_default() += 1;
        }
        let (bar, past) = (self.bar(slot), numbers.past(now));
        Callers { cluster: self, callers, own, opening, is_fit, bar, numbers, past, inside }
    }

    /// Whether what a peer says counts.
    pub(crate) fn is_fit(&self, caller: CallingPeer<'_>) -> bool {
        !(caller.is_held() || self.settings.guards.sick_host && caller.is_sick())
    }

    fn bar(&self, slot: Option<&Service>) -> Criteria {
        let default = Policy::default();
        let policy = slot.map_or(&default, |slot| slot.breaker.policy());
        let threshold = policy.conditions.error_rate.unwrap_or(DEFAULT_ERROR_RATE);
        let (minimum, shortest_span) = (policy.minimum_throughput, self.settings.shortest_span);
        Criteria { threshold, minimum, shortest_span, guards: self.settings.guards }
    }
}

impl Callers<'_> {
    /// Whether there are enough hosts that can fail at all: most outcomes need no more than this.
    pub(crate) fn may_trip(&self) -> bool {
        let own = self.is_fit && self.fails_here();
        let failing = self.callers.iter().filter(|caller| fails(**caller, self.past));
        let needed = if self.bar.guards.quorum { QUORUM_MIN } else { 1 };
        failing.take(needed).count() + usize::from(own) >= needed
    }

    pub(crate) fn fails_here(&self) -> bool {
        self.own.standing || self.own.spans[SPANS - 1].failed > 0
    }

    /// Whether time alone may lead to another decision.
    pub(crate) fn may_change(&self) -> bool {
        self.enterable().next().is_some() || self.opening.is_none() && self.may_trip()
    }

    /// What the callers have seen together.
    pub(crate) fn judged(&self) -> Judgement {
        self.judged_by(&self.bar)
    }

    /// What they have seen since the first of them entered this opening, and in the judged span at least. In that a busy host
    /// has too few calls now and then: of twelve that call a hundred times a second, and of which eight do not reach the
    /// service, one or two of the other four would refuse it as well.
    pub(crate) fn judged_since(&self, number: u64, judged: &Judgement) -> Judgement {
        let been = self.been(number);
        let since = (0..SPANS).rev().find(|index| span(*index) <= been).unwrap_or_default();
        let shortest_span = since.max(index_of(judged.span).into());
        Judgement { trips: false, ..self.judged_by(&Criteria { minimum: 0, shortest_span, ..self.bar }) }
    }

    fn judged_by(&self, bar: &Criteria) -> Judgement {
        let mut voices: Vec<Witness<'_>> = self.callers.iter().map(|caller| self.voice(*caller)).collect();
        voices.extend(self.is_fit.then_some(self.own));
        judge(bar, self.own.zone, &voices)
    }

    /// The ramp that more than half of the callers are on, for one that has only begun to call. How its own calls go says
    /// nothing: they would go well for each alone.
    pub(crate) fn to_ramp_along(&self, now: MonoTime, slot: &Service) -> Option<SharedRamp> {
        if slot.cluster.spans.calling_for(now) >= NEWCOMER {
            return None;
        }
        let ramp_of = |caller: &CallingPeer<'_>| {
            ramp_of(&caller.told?.0.digest).filter(|(number, _)| *number > self.past.left_number)
        };
        let (ramping, all) = self.count(|caller| ramp_of(caller).is_some());
        let mut ramps: Vec<(u64, Rate)> = self.callers.iter().filter_map(ramp_of).collect();
        let number = ramps.iter().map(|(number, _)| *number).max().filter(|_| ramping * 2 > all)?;
        ramps.sort_by_key(|(_, share)| *share);
        Some(SharedRamp { number, share: ramps[ramps.len() / 2].1 })
    }

    /// The highest number that enough of the callers are in, of those this host may enter: as many as would convince it that
    /// the service fails, or two where its own calls have failed since. It counts itself with them where it is in a lower one,
    /// or returns to one that was closed by hand: else the other of two hosts would never be enough.
    pub(crate) fn to_adopt(&self) -> Option<u64> {
        let is_enough = |number: &u64| {
            let (there, all) = self.count(|caller| caller.stay().is_some_and(|stay| stay.number == *number));
            let is_with = self.is_fit && (self.opening.is_some() || *number <= self.numbers.left);
            there + usize::from(is_with) >= if self.fails_since(*number) { QUORUM_MIN } else { quorum(all) }
        };
        self.enterable().rev().filter(|_| self.bar.guards.adoption).find(is_enough)
    }

    /// How many of the callers that are judged together are such, and how many there are.
    fn count(&self, is_such: impl Fn(&CallingPeer<'_>) -> bool) -> (usize, usize) {
        let is_near = |caller: &&CallingPeer<'_>| caller.word.zone.as_deref() == self.own.zone;
        let here = self.callers.iter().filter(is_near).count() + usize::from(self.is_fit);
        let such = self.callers.iter().filter(|caller| is_such(caller));
        match Scope::of(here, self.size()) {
            Scope::Zone => (such.filter(is_near).count(), here),
            Scope::All => (such.count(), self.size()),
        }
    }

    /// Whether own calls have failed since others entered this opening.
    fn fails_since(&self, number: u64) -> bool {
        let been = self.been(number);
        let since = (self.bar.shortest_span..SPANS).find(|index| span(*index) >= been).unwrap_or(SPANS - 1);
        let Span { calls, failed } = self.own.spans[since];
        failed > 0 && self.bar.threshold.is_reached_by(failed.into(), calls.into())
    }

    /// The number of the opening to enter where own judgement says so: the highest that anybody is in and this host may enter, or a
    /// new one.
    pub(crate) fn to_enter(&self) -> (u64, WayIn) {
        let started = || (self.numbers.highest.saturating_add(1), WayIn::Started);
        self.enterable().next_back().map_or_else(started, |number| (number, WayIn::Joined))
    }

    /// What brings this host into an opening.
    pub(crate) fn entering(&self, number: u64, how: WayIn, judged: Judgement) -> Entering {
        let own_failed = self.own_calls(judged.span).failed > 0 || self.own.standing;
        let before = self.opening.map(|opening| opening.entering.on_hearsay);
        let on_hearsay = before.unwrap_or(!own_failed);
        let hosts = u32::try_from(self.inside.get(&number).copied().unwrap_or(0)).unwrap_or(u32::MAX);
        Entering { number, how, hosts, judged, on_hearsay, been: self.been(number) }
    }

    /// The own calls of a span.
    pub(crate) fn own_calls(&self, length: Duration) -> Span {
        self.own.spans[usize::from(index_of(length))]
    }

    /// How long the first of those in an opening has been there.
    fn been(&self, number: u64) -> Duration {
        let stays = self.callers.iter().filter_map(|caller| Some((caller.stay()?, caller.told?.1)));
        let there = stays.filter(|(stay, _)| stay.number == number);
        let been = there.map(|(stay, age)| {
            let open = if stay.phase == Phase::Open { Duration::ZERO } else { self.cluster.settings.recovery_timeout };
            stay.age.saturating_add(age).saturating_add(open)
        });
        been.max().unwrap_or_default()
    }

    /// Openings that somebody is in and this host may enter, in order: those after its own that are not over.
    fn enterable(&self) -> impl DoubleEndedIterator<Item = u64> + '_ {
        let own = self.opening.map(Opening::number);
        let is_over = |number: u64| self.bar.guards.reentry && self.is_over(number);
        self.inside.keys().copied().filter(move |number| Some(*number) > own && !is_over(*number))
    }

    /// Whether an opening is over for this host.
    fn is_over(&self, number: u64) -> bool {
        let OpeningNumbers { left, closed, closed_by_hand, .. } = self.numbers;
        // Once one host has closed it the others soon will, though they have not said so yet. A host that is in an opening
        // itself may still gather with them.
        let others_close = self.opening.is_none() && number <= closed;
        // An operator has closed it here and own calls have failed since: without him this host would still be in it.
        let goes_on = closed_by_hand == Some(number) && self.own.spans[SPANS - 1].failed > 0;
        others_close || number <= left && !goes_on
    }

    /// All live callers, this host included.
    fn size(&self) -> usize {
        self.callers.len() + usize::from(self.is_fit)
    }

    fn voice<'b>(&self, caller: CallingPeer<'b>) -> Witness<'b> {
        let (spans, age) = caller.spans(self.past);
        Witness {
            spans,
            age,
            zone: caller.word.zone.as_deref(),
            rate: caller.rate,
            standing: caller.is_standing(self.past),
            in_opening: caller.stay().is_some(),
            myself: false,
        }
    }
}

/// Whether a peer's own calls speak against the service at all.
pub(crate) fn fails(caller: CallingPeer<'_>, past: Cutoff) -> bool {
    let (spans, age) = caller.spans(past);
    age < span(SPANS - 1) && (caller.is_standing(past) || spans[SPANS - 1].failed > 0)
}
