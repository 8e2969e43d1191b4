//! One draw of a trial: plays calls through the caller's pool and a breaker, and counts what they change.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::{AddAssign, Range};
use std::time::Duration;

use super::pool::Pool;
use super::score::{Score, ScoredCalls};
use crate::config::Config;
use crate::core::breaker::state::StateKind;
use crate::core::outcome::{Call, Outcome};
use crate::core::services::permits::PermitId;
use crate::core::time::MonoTime;
use crate::replay::Replay;

/// The counts of one draw.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) spared: u64,
    pub(super) lost: u64,
    /// The time that bad calls no longer took.
    pub(super) saved_ms: u64,
    pub(super) trips: u64,
    pub(super) false_trips: u64,
}

/// A caller and its breaker at some point in the calls. Times are milliseconds since the first call.
pub(super) struct Run<'a> {
    scored: &'a ScoredCalls<'a>,
    breaker: Replay<'a>,
    pool: Option<Pool>,
    timeout_ms: u64,
    /// How many calls sooner the first early probe of each trip comes.
    probe_shift: u32,
    /// Each call's end time, index and permit.
    in_flight: BinaryHeap<Reverse<(u64, usize, Option<PermitId>)>>,
    /// The calls rejected since the trip; `None` while the breaker is closed.
    trip: Option<Tally>,
    /// The counts since [`Run::play`] last returned.
    tally: Tally,
}

impl<'a> Run<'a> {
    pub(super) fn new(config: &'a Config, scored: &'a ScoredCalls<'a>) -> Self {
        let timeout = config.policy_of(&scored.service).timeout;
        Self {
            scored,
            breaker: Replay::enforcing(config, &scored.service),
            pool: scored.workers.map(Pool::new),
            timeout_ms: timeout.and_then(|timeout| timeout.as_millis().try_into().ok()).unwrap_or(u64::MAX),
            probe_shift: 0,
            in_flight: BinaryHeap::new(),
            trip: None,
            tally: Tally::default(),
        }
    }

    /// Returns a copy that continues with other jitter and other early probes.
    pub(super) fn branch(&self, seed: u64, probe_shift: u32) -> Self {
        let (breaker, pool, in_flight) = (self.breaker.fork(seed), self.pool.clone(), self.in_flight.clone());
        Self { breaker, pool, probe_shift, in_flight, ..*self }
    }

    pub(super) fn is_tripped(&self) -> bool {
        self.trip.is_some()
    }

    /// Plays the next calls, and returns their counts.
    pub(super) fn play(&mut self, step: Range<usize>) -> Tally {
        let count = self.scored.scores.len();
        for index in step.clone() {
            let now_ms = self.began_ms(index);
            match &mut self.pool {
                Some(pool) => pool.enter(now_ms, index),
                None => self.send(now_ms, index),
            }
            self.serve_pool(now_ms);
            self.pass(if index + 1 < count { self.began_ms(index + 1) } else { u64::MAX });
        }
        if step.end == count {
            self.end_trip();
        }
        std::mem::take(&mut self.tally)
    }

    fn began_ms(&self, index: usize) -> u64 {
        let calls = &self.scored.calls.calls;
        calls[index].began_ms - calls[0].began_ms
    }

    fn took_ms(&self, index: usize) -> u64 {
        self.scored.calls.calls[index].took_ms.into()
    }

    /// Ends the calls and the waits that are due until this time, in their order.
    fn pass(&mut self, until_ms: u64) {
        loop {
            let end = self.in_flight.peek().map(|Reverse(call)| *call);
            let deadline_ms = self.pool.as_ref().and_then(Pool::deadline_ms);
            let next_ms = end.map(|(at, ..)| at).into_iter().chain(deadline_ms).min();
            let Some(now_ms) = next_ms.filter(|at| *at <= until_ms) else { return };
            if let Some((_, index, permit)) = end.filter(|(at, ..)| *at == now_ms) {
                self.in_flight.pop();
                self.end(now_ms, index, permit);
            }
            self.serve_pool(now_ms);
        }
    }

    /// Decides the calls that wait for a worker, and sends the pool's report.
    fn serve_pool(&mut self, now_ms: u64) {
        while let Some(pool) = &mut self.pool {
            if let Some(update) = pool.report(now_ms) {
                self.breaker.update_pool(MonoTime::from_millis(now_ms), update);
            }
            match pool.decide(now_ms, self.breaker.may_limit()) {
                Some((index, true)) => self.send(now_ms, index),
                Some((index, false)) => self.reject(now_ms, index),
                None => return,
            }
        }
    }

    fn send(&mut self, now_ms: u64, index: usize) {
        let answer = self.breaker.begin(MonoTime::from_millis(now_ms));
        self.follow_state();
        let Some(permit) = answer else { return self.reject(now_ms, index) };
        self.in_flight.push(Reverse((now_ms + self.took_ms(index).min(self.timeout_ms), index, permit)));
        if let Some(pool) = &mut self.pool {
            pool.begin(now_ms);
        }
    }

    fn reject(&mut self, now_ms: u64, index: usize) {
        let saved_ms = self.took_ms(index).saturating_sub(now_ms - self.began_ms(index));
        let rejected = match self.scored.scores[index] {
            Score::Good => Tally { lost: 1, ..Tally::default() },
            Score::Bad(_) => Tally { spared: 1, saved_ms, ..Tally::default() },
            Score::Neutral => Tally::default(),
        };
        self.tally += rejected;
        self.trip.iter_mut().for_each(|trip| *trip += rejected);
    }

    fn end(&mut self, now_ms: u64, index: usize, permit: Option<PermitId>) {
        let (now, logged) = (MonoTime::from_millis(now_ms), &self.scored.calls.calls[index]);
        let cut_ms = self.took_ms(index).saturating_sub(self.timeout_ms);
        let took = Duration::from_millis(self.took_ms(index) - cut_ms);
        match self.scored.scores[index] {
            Score::Good => self.tally.lost += u64::from(cut_ms > 0),
            Score::Bad(_) => self.tally.saved_ms += cut_ms,
            Score::Neutral => {}
        }
        match permit {
            Some(permit) if cut_ms > 0 => {
                self.breaker.end(now, permit, &Call { duration: Some(took), ..Call::of(Outcome::Timeout) });
            }
            Some(permit) => self.scored.calls.end(logged, &mut self.breaker, now, permit),
            None => {}
        }
        if let Some(pool) = &mut self.pool {
            pool.end(now_ms, if cut_ms > 0 { Outcome::Timeout } else { logged.call().outcome }, took);
        }
        self.follow_state();
    }

    fn follow_state(&mut self) {
        if self.breaker.state() == StateKind::Closed {
            self.end_trip();
        } else if self.trip.is_none() {
            self.tally.trips += 1;
            self.trip = Some(Tally::default());
            self.breaker.add_rejected(self.probe_shift);
        }
    }

    fn end_trip(&mut self) {
        self.tally.false_trips += u64::from(self.trip.take().is_some_and(|trip| trip.lost > trip.spared));
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.spared += other.spared;
        self.lost += other.lost;
        self.saved_ms += other.saved_ms;
        self.trips += other.trips;
        self.false_trips += other.false_trips;
    }
}
