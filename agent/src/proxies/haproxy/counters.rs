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
//! | was upgraded | `hrsp_1xx`, but no more often than there were calls without a final status |
//! | was abandoned | `cli_abrt`, likewise. It is a timeout if the server answered nothing and callers waited long |
//! | was not read to its end | `srv_abrt`, beyond the responses that may have broken off |
//!
//! Uploads that their callers cancel or stop are left out. The list of sessions shows them; for a call that was in no
//! list, `bin` suggests whether it was one.
//!
//! A retried call counts by its last attempt. In TCP mode only connection failures are visible, so a session counts as
//! a success when it ends or has lasted a few seconds.

use std::time::Duration;

use super::latency::Average;
use super::sessions::SessionCounts;
use crate::core::proxy::WaitingCalls;
use crate::proxies::uploads::RequestSizes;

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
    pub(super) cli_abrt: u64,
    /// The bytes of requests, which HAProxy adds when each ends.
    pub(super) bin: u64,
    /// The average response time of recent calls in milliseconds.
    pub(super) rtime: u64,
    /// `None` for a server that speaks only TCP.
    pub(super) answers: Option<ResponseCounts>,
    pub(super) open: OpenSessions,
    pub(super) sizes: RequestSizes,
    /// `None` without a list of sessions.
    pub(super) listed: Option<SessionCounts>,
}

/// What earlier readings say about the sessions in `scur`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct OpenSessions {
    /// Those that have been counted: streams, and established TCP connections.
    counted: u64,
    /// Readings since a TCP connection last failed, or open ones were last counted.
    quiet_readings: u8,
    /// Silent uploads that ended after the counters were read, but before the sessions were listed.
    silent: u64,
}

/// Answers by the class of their status. Those of 1xx are upgrades, or are followed by another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ResponseCounts {
    pub(super) hrsp_1xx: u64,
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
    /// Abandoned by their callers while the server hung.
    pub(super) hung: u64,
    /// Timed out while their callers sent nothing. They are not reported.
    pub(super) silent: u64,
}

impl ServerCounters {
    /// Returns the outcomes between this reading and `now`, and updates the open sessions of `now`. A restart or reload
    /// of HAProxy resets the counters.
    pub(super) fn until(self, now: &mut Self, elapsed: Duration) -> Passed {
        let before = if now.is_anew_after(self) { Self::default() } else { self };
        let unconnected = more(before.econ, now.econ) + more(before.wredis, now.wredis);
        let (begun, waiting) = (more(before.calls(), now.calls()), before.uncounted());
        let Some(answers) = now.answers else { return before.of_tcp(now, waiting + begun, unconnected) };
        let known = before.answers.unwrap_or_default();
        let good = more(known.hrsp_2xx, answers.hrsp_2xx) + more(known.hrsp_3xx, answers.hrsp_3xx);
        let ignored = more(known.hrsp_4xx, answers.hrsp_4xx);
        let server_errors = more(known.hrsp_5xx, answers.hrsp_5xx);
        let responses = good + ignored + server_errors;
        let mut left = (waiting + begun).saturating_sub(responses + unconnected);
        let mut take = |events: u64| {
            let calls = events.min(left);
            left -= calls;
            calls
        };
        let broken = more(before.srv_abrt, now.srv_abrt);
        let unread = broken.saturating_sub(before.open.counted + more(known.total(), answers.total()));
        let listed = now.listed.unwrap_or_default();
        let errors = more(before.eresp, now.eresp).saturating_sub(broken);
        let silent = take(errors.min(before.open.silent + listed.ended_silent));
        let unanswered = take(errors - silent + unread);
        // An interim response is followed by a final one, so it is no upgrade if as many final ones were counted.
        let upgraded = take(more(known.hrsp_1xx, answers.hrsp_1xx).min(begun.saturating_sub(responses + unconnected)));
        let abandoned = take(more(before.cli_abrt, now.cli_abrt));
        let still_waiting = left.min(now.scur);
        now.open.counted = now.scur - still_waiting;
        now.open.silent = listed.ended_silent.saturating_sub(silent).min(still_waiting - now.waiting());
        let gave_up = abandoned.saturating_sub(listed.ended_uploading.saturating_sub(silent));
        // By Little's law, callers wait as long as it takes for the waiting calls to be abandoned.
        let waited_ms =
            (u128::from(before.waiting() + now.waiting()) * elapsed.as_millis() / 2).checked_div(gave_up.into());
        let is_hung =
            responses + upgraded == 0 && waited_ms >= Some((PATIENCE * now.rtime).max(PATIENCE_MIN_MS).into());
        let bytes_each = more(before.bin, now.bin) / (responses + unanswered + silent + abandoned).max(1);
        now.sizes = before.sizes;
        if responses > 0 && abandoned == 0 {
            now.sizes.record_answered(bytes_each);
        }
        let complete = if now.sizes.is_upload(bytes_each) { gave_up.min(listed.ended_waiting) } else { gave_up };
        let hung = if is_hung { complete } else { 0 };
        Passed { good: good + upgraded, ignored, unconnected, unanswered, server_errors, hung, silent }
    }

    /// Returns the change in the calls without a response, after [`Self::until`]. A TCP session has no response to wait
    /// for, and an idle server has nothing to report.
    pub(super) fn waiting_until(self, now: Self) -> Option<WaitingCalls> {
        let [waited, waiting] = [self, now].map(Self::waiting);
        let known = if now.is_anew_after(self) { 0 } else { self.answers?.total() };
        let [began, ended, answered] =
            [more(waited, waiting), more(waiting, waited), more(known, now.answers?.total())]
                .map(|calls| u32::try_from(calls).unwrap_or(u32::MAX));
        let latency = Duration::from_millis(now.rtime).min(LATENCY_MAX);
        (waited > 0 || waiting > 0 || answered > 0).then_some(WaitingCalls { began, ended, answered, latency })
    }

    /// How long the server needs for the calls that wait at `now`, at the rate of its responses since this reading.
    pub(super) fn backlog_at(self, now: Self, elapsed: Duration) -> Option<Duration> {
        let responses = more(self.answers?.total(), now.answers?.total());
        let seconds = elapsed.as_secs_f64() * now.waiting() as f64 / responses as f64;
        Duration::try_from_secs_f64(seconds).ok().filter(|_| responses >= RATE_RESPONSES_MIN)
    }

    /// Whether `now` has HTTP calls without a response.
    pub(super) fn has_unanswered_at(self, mut now: Self) -> bool {
        self.until(&mut now, Duration::ZERO);
        now.answers.is_some() && now.uncounted() > 0
    }

    fn uncounted(self) -> u64 {
        self.scur.saturating_sub(self.open.counted)
    }

    /// The calls that wait for the server.
    fn waiting(self) -> u64 {
        self.uncounted().min(self.listed.map_or(u64::MAX, |listed| listed.waiting))
    }

    /// `uncounted` is the number of sessions in this interval that had not been counted before.
    fn of_tcp(self, now: &mut Self, uncounted: u64, unconnected: u64) -> Passed {
        let is_quiet = unconnected == 0 && now.wretr == self.wretr && now.scur > self.open.counted;
        let quiet_readings = if is_quiet { self.open.quiet_readings + 1 } else { 0 };
        now.open = match quiet_readings {
            ESTABLISHED_AFTER.. => OpenSessions { counted: now.scur, ..OpenSessions::default() },
            _ => OpenSessions { counted: self.open.counted.min(now.scur), quiet_readings, silent: 0 },
        };
        let good = uncounted.saturating_sub(now.scur - now.open.counted + unconnected);
        Passed { good, unconnected, ..Passed::default() }
    }

    /// Returns `None` for a server that speaks only TCP.
    pub(super) fn average(self) -> Option<Average> {
        Some(Average { responses: self.answers?.total(), ms: self.rtime.min(LATENCY_MAX.as_secs() * 1_000) })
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

impl ResponseCounts {
    fn total(self) -> u64 {
        [self.hrsp_1xx, self.hrsp_2xx, self.hrsp_3xx, self.hrsp_4xx, self.hrsp_5xx]
            .into_iter()
            .fold(0, u64::saturating_add)
    }
}

impl Passed {
    /// Calls that count against the service.
    pub(super) fn failures(self) -> u64 {
        self.unconnected + self.unanswered + self.server_errors + self.hung
    }

    /// Divides each count by `part`, keeping nonzero counts above zero.
    pub(super) fn one_of(self, part: u64) -> Self {
        Self {
            good: self.good.div_ceil(part),
            ignored: self.ignored.div_ceil(part),
            unconnected: self.unconnected.div_ceil(part),
            unanswered: self.unanswered.div_ceil(part),
            server_errors: self.server_errors.div_ceil(part),
            hung: self.hung.div_ceil(part),
            silent: self.silent.div_ceil(part),
        }
    }
}

/// By how much a counter has grown.
fn more(before: u64, now: u64) -> u64 {
    now.saturating_sub(before)
}

/// An abandoned call is a timeout if it lasted this many average response times, as for a client.
const PATIENCE: u64 = 3;
const PATIENCE_MIN_MS: u64 = 100;

/// Fewer responses in a reading show neither a server's rate nor its mean latency.
const RATE_RESPONSES_MIN: u64 = 5;

/// Bounds the latency that is taken from the statistics.
const LATENCY_MAX: Duration = Duration::from_secs(3_600);

/// Readings without a connection error after which open TCP sessions are established: above usual connect timeouts.
const ESTABLISHED_AFTER: u8 = 6;

#[cfg(test)]
mod tests;
