//! The call of a stream that is not reported at its headers.

use std::time::Duration;

use tokio::time::Instant;

use super::EARLY;
use super::read::Read;
use crate::call::permit::HeldPermit;
use crate::fast_path::stalls::Stage;
use crate::fast_path::strikes::StreamEnd;
use crate::wire::{CallReport, Outcome};

#[derive(Debug)]
pub(super) struct DeferredCall {
    held: HeldPermit,
    /// The outcome at the headers.
    success: CallReport,
    /// Whether an early break would be a failure.
    awaits_break: bool,
    /// Whether it is deferred because it may stall, or during recovery because its guard may fail.
    awaits_stall: bool,
    is_recovering: bool,
    is_overdue: bool,
    is_in_flight: bool,
}

impl DeferredCall {
    /// Defers the call, or else reports it.
    pub(super) fn begin(stage: Stage, held: HeldPermit, report: CallReport) -> Option<Self> {
        let (now, is_recovering, streams) = (stage.began, held.is_recovering(), held.entry().streams());
        let awaits_break = streams.strikes().defer_outcomes();
        let awaits_stall = match streams.stalls() {
            stalls if is_recovering => stalls.is_stalling() || stalls.is_troubled(now),
            mut stalls => stalls.can_stall(now, stage),
        };
        let Some(client) = held.entry().client().filter(|_| awaits_break || awaits_stall) else {
            held.established(report);
            return None;
        };
        let success = held.so_far(Outcome::Success);
        let mut permit = held.defer(&client, &report);
        if !is_recovering {
            permit.free_slot();
        }
        permit.set_resting(true);
        let held = permit.into();
        Some(Self { held, success, awaits_break, awaits_stall, is_recovering, is_overdue: false, is_in_flight: false })
    }

    /// Returns whether its success may become due without a read.
    pub(super) fn has_time_limit(&self, now: Instant, stage: Stage) -> bool {
        self.awaits_break || self.is_recovering && now - stage.began < EARLY
    }

    /// Returns whether the guards around it would hold a recovering service's permit after its end.
    pub(super) fn waits_for_guards(&self) -> bool {
        self.is_recovering && self.awaits_stall
    }

    /// Updates whether the call is in flight, and returns whether its success is due.
    pub(super) fn review(&mut self, now: Instant, stage: Stage, read: Option<&Read>, has_new_data: bool) -> bool {
        let (streams, has_lasted) = (self.held.entry().streams(), now - stage.began >= EARLY);
        if has_lasted && std::mem::take(&mut self.awaits_break) {
            streams.strikes().record(now, stage.began, StreamEnd::Healthy);
        }
        let mut stalls = streams.stalls();
        let can_stall = self.awaits_stall && stalls.can_stall(now, stage);
        let is_waiting = read.is_some_and(Read::is_waiting);
        let is_late = stalls.is_late(now, stage, read.map_or(Duration::ZERO, |read| read.waited(now)));
        let is_suspect = can_stall && is_waiting && !stalls.is_excused(now, stage);
        if std::mem::replace(&mut self.is_overdue, is_suspect && is_late) != self.is_overdue {
            stalls.count_overdue(self.is_overdue);
        }
        let is_in_flight = is_suspect && (is_late || stage.first_data.is_none() && stalls.is_stalling());
        drop(stalls);
        if std::mem::replace(&mut self.is_in_flight, is_in_flight) != is_in_flight {
            self.held.set_resting(!is_in_flight);
        }
        let has_worked = has_lasted && (has_new_data || self.is_recovering && !is_waiting && !is_late);
        !self.has_time_limit(now, stage) && (!can_stall || has_worked)
    }

    /// Reports the success of a stream that stays open.
    pub(super) fn establish(self, stage: Stage) {
        self.record_report(stage, Outcome::Success);
        self.held.established(self.success);
    }

    /// Reports a stream that has ended. `stall` is its last wait, if it has stalled.
    pub(super) fn end(self, stage: Stage, end: StreamEnd, stall: Option<Duration>) {
        if self.is_overdue {
            self.held.entry().streams().stalls().count_overdue(false);
        }
        let duration_us = self.success.duration_us;
        let call = match stall {
            Some(wait) => CallReport::of(Outcome::Timeout).took(Duration::from_micros(duration_us.unwrap_or(0)) + wait),
            None if self.awaits_break && end == StreamEnd::BrokeEarly => {
                CallReport { duration_us, ..CallReport::failure("stream_broken") }
            }
            None => self.success.clone(),
        };
        self.record_report(stage, call.outcome);
        if self.awaits_stall || stall.is_some() { self.held.report(call) } else { self.held.established(call) }
    }

    fn record_report(&self, stage: Stage, outcome: Outcome) {
        if self.is_recovering {
            let has_worked = outcome == Outcome::Success && stage.first_data.is_some();
            self.held.entry().streams().stalls().record_kept(has_worked);
        }
    }
}
