//! Derives call outcomes from HAProxy's counters for one server.
//!
//! HAProxy counts events, and one call can be several: a retry is a session of its own, a connection that the server resets
//! counts as two errors, and an answer that breaks off is an answer and an error. Here each call counts once, by how it ended:
//!
//! | the call | counted from |
//! |---|---|
//! | was answered | the class of its status (`hrsp_2xx` …), also if the answer broke off |
//! | found no connection | `econ`, or `wredis` if another server was tried then |
//! | was not answered, or not in time | `eresp`, but no more often than there were calls without an answer |
//!
//! A retried call counts by its last attempt. In TCP mode only connection failures are visible, so every completed
//! session counts as a success.

use breaker_client::wire::{CallReport, Outcome};

use crate::mail::ProxiedCalls;

/// The counters of a server since HAProxy began, by the names of their columns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ServerCounters {
    pub(super) scur: u64,
    pub(super) stot: u64,
    pub(super) econ: u64,
    pub(super) eresp: u64,
    pub(super) wretr: u64,
    pub(super) wredis: u64,
    pub(super) srv_abrt: u64,
    /// `None` for a server that speaks only TCP.
    pub(super) answers: Option<ResponseCounts>,
}

/// Answers by the class of their status. Those of 1xx are followed by another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ResponseCounts {
    pub(super) hrsp_2xx: u64,
    pub(super) hrsp_3xx: u64,
    pub(super) hrsp_4xx: u64,
    pub(super) hrsp_5xx: u64,
}

/// How the calls between two readings ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Passed {
    pub(super) good: u64,
    /// The caller's fault, which says nothing of the service.
    pub(super) ignored: u64,
    pub(super) unconnected: u64,
    pub(super) unanswered: u64,
    pub(super) server_errors: u64,
}

impl ServerCounters {
    /// Returns the outcomes between this reading and `now`. A restart or reload of HAProxy resets the counters.
    pub(super) fn until(self, now: Self) -> Passed {
        let before = if now.is_anew_after(self) { Self::default() } else { self };
        let unconnected = more(before.econ, now.econ) + more(before.wredis, now.wredis);
        let Some(answers) = now.answers else {
            let ended = more(before.calls().saturating_sub(before.scur), now.calls().saturating_sub(now.scur));
            return Passed { good: ended.saturating_sub(unconnected), unconnected, ..Passed::default() };
        };
        let known = before.answers.unwrap_or_default();
        let good = more(known.hrsp_2xx, answers.hrsp_2xx) + more(known.hrsp_3xx, answers.hrsp_3xx);
        let ignored = more(known.hrsp_4xx, answers.hrsp_4xx);
        let server_errors = more(known.hrsp_5xx, answers.hrsp_5xx);
        let errors = more(before.eresp, now.eresp).saturating_sub(more(before.srv_abrt, now.srv_abrt));
        let begun = before.scur + more(before.calls(), now.calls());
        let open = begun.saturating_sub(good + ignored + server_errors + unconnected);
        Passed { good, ignored, unconnected, unanswered: errors.min(open), server_errors }
    }

    fn is_anew_after(self, before: Self) -> bool {
        let answered = |counters: Self| counters.answers.map_or(0, |answers| answers.hrsp_2xx);
        self.stot < before.stot || answered(self) < answered(before)
    }

    /// Calls sent to this server, not counting retries.
    fn calls(self) -> u64 {
        self.stot.saturating_sub(self.wretr)
    }
}

impl Passed {
    /// Calls that count against the service.
    pub(super) fn failures(self) -> u64 {
        self.unconnected + self.unanswered + self.server_errors
    }

    /// Divides each count by `part`, keeping nonzero counts above zero.
    pub(super) fn one_of(self, part: u64) -> Self {
        Self {
            good: self.good.div_ceil(part),
            ignored: self.ignored.div_ceil(part),
            unconnected: self.unconnected.div_ceil(part),
            unanswered: self.unanswered.div_ceil(part),
            server_errors: self.server_errors.div_ceil(part),
        }
    }

    /// Converts the counts into reports for the driver. Their order is unknown and consecutive failures can trip a
    /// breaker, so the successes are spread evenly among the failures.
    pub(super) fn reports_for(self, service: &str) -> Vec<ProxiedCalls> {
        let failures = self.failures();
        let run = failures.div_ceil(self.good + 1).max(1);
        let runs = failures.div_ceil(run).max(1);
        let mut told = Vec::new();
        let mut tell = |call: CallReport, calls: u64| {
            if calls > 0 {
                let calls = u32::try_from(calls).unwrap_or(u32::MAX);
                told.push(ProxiedCalls { service: service.to_owned(), call, calls });
            }
        };
        let kinds = [("connect", self.unconnected), ("no_answer", self.unanswered), ("http_5xx", self.server_errors)];
        for number in 0..runs {
            // The range of failures in this run, across all kinds.
            let (first, last) = (number * run, ((number + 1) * run).min(failures));
            let mut begins = 0;
            for (kind, count) in kinds {
                let ends = begins + count;
                tell(CallReport::failure(kind), last.min(ends).saturating_sub(first.max(begins)));
                begins = ends;
            }
            let gone = |runs_before: u64| (self.good * runs_before).div_ceil(runs);
            tell(CallReport::success(), gone(number + 1) - gone(number));
        }
        tell(CallReport::of(Outcome::Ignored), self.ignored);
        told
    }
}

/// By how much a counter has grown.
fn more(before: u64, now: u64) -> u64 {
    now.saturating_sub(before)
}

#[cfg(test)]
mod tests;
