//! How a call went is told along the path of its service, the deepest first.

use std::time::Duration;

use super::changes::opens;
use super::permits::Permit;
use super::service::Service;
use super::store::{Path, Store};
use super::{ONE_BY_ONE_MAX, ReportFate, Services, Turn};
use crate::core::breaker::notice::Notice;
use crate::core::breaker::state::{State, StateKind};
use crate::core::breaker::{Fate, Grant, Settled};
use crate::core::calls::counts::{Classified, Lineage, Sample};
use crate::core::calls::spans::Span;
use crate::core::name::SEGMENTS_MAX;
use crate::core::outcome::{Call, Outcome};
use crate::core::policy::Policy;
use crate::core::reason::Reason;
use crate::core::time::MonoTime;

/// Calls that have ended: one with a permit, or several that were made without asking, all alike.
#[derive(Clone, Copy, Debug)]
struct Ended<'a> {
    permit: Option<&'a Permit>,
    calls: u16,
    said: Said<'a>,
}

/// What is known of how they went.
#[derive(Clone, Copy, Debug)]
enum Said<'a> {
    By(&'a Call),
    /// The lease is over, and nobody is there who could say it.
    Nobody,
    /// A service below is out of order, by this outcome or since before.
    CountsNowhere,
}

impl Services {
    /// How a permitted call went.
    pub(crate) fn report(&mut self, turn: &mut Turn<'_>, permit: &Permit, call: &Call) -> ReportFate {
        let call = self.store.at(permit.service).understood(turn.now, call, turn.now.since(permit.since));
        self.store.at_mut(permit.service).note_end(turn.now, (&call, 1));
        self.settle_permit(turn, permit, Said::By(&call))
    }

    /// How calls went that were made without asking: so many, all alike, one after the other. How many were taken in.
    pub(crate) fn report_unasked(&mut self, turn: &mut Turn<'_>, place: u32, (call, calls): (&Call, u32)) -> u32 {
        let path = self.store.path(place);
        let understood = self.store.at(place).understood(turn.now, call, Duration::ZERO);
        self.meet(turn, path);
        let slot = self.store.at_mut(place);
        slot.note_end(turn.now, (&understood, calls));
        slot.totals.unasked += u64::from(calls);
        // Successes come by the million, and all others are taken in one by one.
        let is_good = understood.outcome == Outcome::Success;
        let taken = if is_good { calls } else { calls.min(ONE_BY_ONE_MAX) };
        slot.totals.dropped += u64::from(calls - taken);
        let (mut left, mut counted) = (taken, 0);
        while left > 0 {
            let some = if is_good { self.store.at_once(turn.now, place, left) } else { 1 };
            match self.settle_along(turn, path, Ended { permit: None, calls: some, said: Said::By(&understood) }) {
                ReportFate::Counted => counted += u32::from(some),
                // What drops one success drops all.
                ReportFate::Dropped | ReportFate::Untracked if is_good => break,
                ReportFate::Dropped | ReportFate::Untracked => {}
            }
            left -= u32::from(some);
        }
        self.store.touch(place);
        counted
    }

    /// The lease of a permit has run out, and nobody is there who could report.
    pub(crate) fn lease_over(&mut self, turn: &mut Turn<'_>, permit: &Permit) {
        self.settle_permit(turn, permit, Said::Nobody);
    }

    /// The lease of a probe has run out, and its caller is still there: another may go in its place. What the permit grants from
    /// now on.
    pub(crate) fn make_room(&mut self, permit: &Permit) -> [Grant; SEGMENTS_MAX] {
        let mut grants = permit.grants;
        for (grant, place) in grants.iter_mut().zip(self.store.path(permit.service).places()) {
            *grant = self.store.at_mut(*place).breaker.make_room(*grant);
        }
        grants
    }

    /// A permit is taken back, whose call nobody will report.
    pub(crate) fn give_back(&mut self, permit: &Permit) {
        let path = self.store.path(permit.service);
        for (grant, place) in permit.grants.iter().zip(path.places()) {
            self.store.at_mut(*place).breaker.give_back(*grant);
        }
        self.store.call_ended(path);
        self.store.touch(permit.service);
    }

    fn settle_permit(&mut self, turn: &mut Turn<'_>, permit: &Permit, said: Said<'_>) -> ReportFate {
        let path = self.store.path(permit.service);
        self.store.call_ended(path);
        let told = self.settle_along(turn, path, Ended { permit: Some(permit), calls: 1, said });
        self.store.touch(permit.service);
        told
    }

    /// Tells every level of a path, the deepest first. Once one opens by this outcome, or has dropped it while it was Open,
    /// HalfOpen, Ramping or Disabled, the outcome counts at none above.
    fn settle_along(&mut self, turn: &mut Turn<'_>, path: Path, mut ended: Ended<'_>) -> ReportFate {
        let mut told = ReportFate::Counted;
        for level in 0..path.places().len() {
            let (fate, has_opened) = self.settle_at(turn, path, level, ended);
            let slot = self.store.at_mut(path.places()[level]);
            if has_opened || slot.withholds(fate) {
                ended.said = Said::CountsNowhere;
            }
            if fate == Fate::Dropped {
                slot.totals.dropped += u64::from(ended.calls);
                if level == 0 {
                    told = ReportFate::Dropped;
                }
            }
        }
        told
    }

    /// Tells one level of a path. Whether it has opened by this.
    #[inline]
    fn settle_at(&mut self, turn: &mut Turn<'_>, path: Path, level: usize, ended: Ended<'_>) -> (Fate, bool) {
        let place = path.places()[level];
        let judged = ended.judged(self.store.at(place).breaker.policy(), self.store.lineage(path, level));
        let grant = ended.permit.map(|permit| permit.grants[level]);
        if let Some(Grant::Probe(serial)) = grant {
            let fate = self.settle_probe(turn, place, serial, judged);
            return (fate, matches!(fate, Fate::Probe(sample) if sample.is_failure()));
        }
        if matches!(self.store.at(place).breaker.state(), State::HalfOpen { .. }) {
            let back = self.cluster.back(turn.now, self.store.at(place), None);
            self.store.at_mut(place).breaker.back = back;
        }
        let goes_on = self.store.at(place).goes_on_for(turn.caller);
        let breaker = &mut self.store.at_mut(place).breaker;
        let Settled { fate, mut notice } = match grant {
            _ if goes_on => self.settle_aside(turn, place, judged),
            Some(grant) => breaker.settle(turn.now, grant, judged, turn.rng),
            None => breaker.settle_unasked(turn.now, judged, turn.rng),
        };
        if let Fate::InWindow(sample) = fate
            && !goes_on
        {
            if sample.is_failure() {
                self.unwell.insert(place);
            }
            self.store.note_in_window(turn.now, path, level, sample);
            let slot = self.store.at_mut(place);
            if matches!(slot.state(), StateKind::Closed | StateKind::Open)
                && let Some(reason) = slot.users.note(turn.now, turn.caller, sample, turn.rng)
                && notice.is_none()
            {
                notice = self.open_for_one(turn, place, reason);
            }
        }
        if notice.is_none() && self.store.at(place).breaker.would_trip.is_some() {
            notice = self.judge_parts(turn, place);
        }
        let opens = opens(notice.as_ref());
        let testified = match fate {
            Fate::InWindow(sample) | Fate::Probe(sample) => self.store.testify(turn.now, path, level, sample),
            Fate::Answered | Fate::Nowhere | Fate::Dropped => None,
        };
        // Without a notice only what holds for a while can have moved the deadline.
        if notice.is_some() || self.store.at(place).breaker.policy().conditions.sustained.is_some() {
            self.tell(turn, place, notice);
        }
        let fails = testified.is_some_and(|calls| calls.failed > 0);
        (fate, fails && self.judge_failure(turn, place) || opens)
    }

    /// An own call failed: what is judged now, and what is told. Whether the service has opened by this.
    #[cold]
    fn judge_failure(&mut self, turn: &mut Turn<'_>, place: u32) -> bool {
        let before = self.store.at(place).state();
        self.unwell.insert(place);
        self.consider(turn, place);
        self.alert_failure(turn, place);
        self.cluster.keep_promise(turn.now, place, self.store.at(place));
        self.cluster.examine_soon(turn.now);
        before != StateKind::Open && self.store.at(place).state() == StateKind::Open
    }

    /// Somebody calls a service, and so all above it.
    #[inline]
    pub(super) fn meet(&mut self, turn: &mut Turn<'_>, path: Path) {
        for place in path.places() {
            let slot = self.store.at_mut(*place);
            if slot.users.meet(turn.now, turn.caller, &slot.breaker) && slot.goes_on_for_some() {
                self.pass_on(turn, *place, None);
            }
        }
    }

    /// Opens the service because the calls of this user alone are a reason.
    #[cold]
    fn open_for_one(&mut self, turn: &mut Turn<'_>, place: u32, reason: Reason) -> Option<Notice> {
        let slot = self.store.at_mut(place);
        // One of the services below may be to blame, which has a breaker for that.
        if slot.breaker.is_parent {
            slot.users.excuse(turn.now, turn.caller);
            return None;
        }
        slot.users.for_one = true;
        slot.breaker.trip_for(turn.now, reason, turn.rng)
    }

    /// Takes in how a call went of a user whose calls go on while the service is refused to others.
    #[cold]
    pub(super) fn settle_aside(&mut self, turn: &mut Turn<'_>, place: u32, judged: Classified) -> Settled {
        let sample = match judged {
            Classified::Counts(sample) => sample,
            Classified::Answered => return Settled::quietly(Fate::Answered),
            Classified::Nowhere | Classified::Vanished(_) => return Settled::quietly(Fate::Nowhere),
        };
        let slot = self.store.at_mut(place);
        slot.users.note(turn.now, turn.caller, sample, turn.rng);
        let good = slot.users.good_calls(turn.now, turn.caller);
        let notice = slot.breaker.close_unprobed(turn.now, good);
        if notice.is_none() && !slot.goes_on_for(turn.caller) {
            self.pass_on(turn, place, None);
        }
        Settled { fate: Fate::InWindow(sample), notice }
    }
}

impl Store {
    /// Adds an outcome to the host's own testimony, and to what each child has put into it.
    #[inline]
    fn testify(&mut self, now: MonoTime, path: Path, level: usize, sample: Sample) -> Option<Span> {
        let calls = self.at_mut(path.places()[level]).cluster.testify(now, sample)?;
        for (depth, below) in path.places()[..level].iter().enumerate() {
            let share = &mut self.at_mut(*below).shares[level - depth - 1];
            share.spans.get_or_insert_default().record(now, calls);
        }
        if level > 0 && calls.failed > 0 {
            self.suspect(now, path, level);
        }
        Some(calls)
    }

    /// Notes in each child what it has put into the window of this level.
    fn note_in_window(&mut self, now: MonoTime, path: Path, level: usize, sample: Sample) {
        let place = path.places()[level];
        for (depth, below) in path.places()[..level].iter().enumerate() {
            let mut share = std::mem::take(&mut self.at_mut(*below).shares[level - depth - 1]);
            let breaker = &self.at(place).breaker;
            share.record(now, sample, breaker.run(), breaker.policy());
            self.at_mut(*below).shares[level - depth - 1] = share;
        }
    }
}

impl Service {
    /// Whether an outcome that it has not taken in counts at none above it either: it is out of order, or records nothing.
    fn withholds(&self, fate: Fate) -> bool {
        let taken_in = matches!(fate, Fate::InWindow(_) | Fate::Probe(_) | Fate::Answered);
        // Nothing is recorded of a disabled one, here or above.
        !taken_in && !matches!(self.state(), StateKind::Closed | StateKind::ForcedOpen | StateKind::MetricsOnly)
    }
}

impl Ended<'_> {
    fn judged(self, policy: &Policy, lineage: Lineage) -> Classified {
        match self.said {
            Said::CountsNowhere => Classified::Nowhere,
            Said::Nobody => Classified::Vanished(lineage),
            Said::By(call) => match Sample::judge(policy, call) {
                Classified::Counts(mut sample) => {
                    sample.lineage = lineage;
                    Classified::Counts(sample.times(self.calls))
                }
                judged => judged,
            },
        }
    }
}
