//! A small breaker in the process, for calls that no agent decides: consecutive failures, a wait, and one probe.
//!
//! A fan-out cancels its probe when its other calls are rejected, and would never recover. So each such cancellation
//! doubles the probes that may run at once.

use std::time::Duration;

use tokio::time::Instant;

use crate::wire::{CallReport, Evidence, Outcome, Reason, Rejection, State};

/// The settings of the in-process breaker ([`crate::Client::with_local_breaker`]). By default it opens after 5
/// consecutive failures, and waits 5 seconds before a probe.
///
/// - The breaker starts half-open if the agent's breaker was open or half-open.
/// - A success or an ignored outcome resets the count of failures.
/// - A probe is not retried. Another probe may start if it is cancelled, or if it still runs after one more wait.
/// - An abandoned call counts as a timeout if no other call was answered while it ran, and it ran for twice the latest
///   latency. That threshold is at least 90 ms and at most 1 s.
/// - [`crate::OnAgentLoss`] applies before this breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalBreaker {
    failures: u32,
    wait: Duration,
}

/// The local breaker of one service.
#[derive(Debug, Default)]
pub(crate) struct LocalState {
    phase: Phase,
    /// Rises when it opens, closes or is discarded, so that earlier calls no longer count.
    generation: u64,
    /// How many answers the client had received from the agent when this state began.
    answers: u64,
    /// When the service last answered, and how long that call took.
    last_answer: Option<(Instant, Duration)>,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Closed { failures: u32 },
    Open { since: Instant },
    HalfOpen(Probes),
}

#[derive(Clone, Copy, Debug)]
struct Probes {
    /// When the first of the running probes began. After another wait, they no longer hold their slots.
    since: Instant,
    running: u32,
    slots: u32,
    /// Whether a call was rejected since the latest probe began.
    has_rejected: bool,
}

/// A call that the local breaker has allowed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalCall {
    generation: u64,
    /// For a probe, [`Probes::since`].
    probe: Option<Instant>,
}

impl LocalBreaker {
    /// Opens after this many failures or timeouts in a row, at least one, and allows a probe after each `wait`.
    #[must_use]
    pub fn new(failures: u32, wait: Duration) -> Self {
        Self { failures: failures.max(1), wait }
    }

    pub(crate) fn rejection(self, service: &str, until_probe: Duration) -> Rejection {
        let failures = match self.failures {
            1 => "a failure".to_owned(),
            failures => format!("{failures} failures in a row"),
        };
        let text = format!("the local breaker is open after {failures}, and no agent answers");
        Rejection {
            service: service.to_owned(),
            state: State::Open,
            reason: Reason { code: "local_breaker".to_owned(), text },
            evidence: Evidence::Own,
            retry_after_ms: u64::try_from(until_probe.as_nanos().div_ceil(1_000_000)).ok(),
            number: None,
            judged: None,
        }
    }
}

impl Default for LocalBreaker {
    fn default() -> Self {
        Self::new(5, Duration::from_secs(5))
    }
}

impl Default for Phase {
    fn default() -> Self {
        Self::Closed { failures: 0 }
    }
}

impl LocalState {
    /// Starts anew if the client's count of the agent's answers has risen: half-open if the agent's breaker had tripped.
    pub(crate) fn discard_if_answered(&mut self, now: Instant, answers: u64, last_known: Option<State>) {
        if std::mem::replace(&mut self.answers, answers) != answers {
            self.last_answer = None;
            self.enter(match last_known {
                Some(State::Open | State::HalfOpen) => {
                    Phase::HalfOpen(Probes { since: now, running: 0, slots: 1, has_rejected: false })
                }
                _ => Phase::default(),
            });
        }
    }

    pub(crate) fn state(&self, now: Instant, settings: LocalBreaker) -> State {
        match self.phase {
            Phase::Closed { .. } => State::Closed,
            Phase::Open { since } if now - since < settings.wait => State::Open,
            Phase::Open { .. } | Phase::HalfOpen(_) => State::HalfOpen,
        }
    }

    /// Allows a call, or returns the time until the next probe.
    pub(crate) fn acquire(&mut self, now: Instant, settings: LocalBreaker) -> Result<LocalCall, Duration> {
        let probe = match &mut self.phase {
            Phase::Closed { .. } => None,
            Phase::Open { since } if now - *since < settings.wait => return Err(settings.wait - (now - *since)),
            Phase::Open { .. } => {
                self.phase = Phase::HalfOpen(Probes { since: now, running: 1, slots: 1, has_rejected: false });
                Some(now)
            }
            Phase::HalfOpen(probes) => Some(probes.acquire(now, settings.wait)?),
        };
        Ok(LocalCall { generation: self.generation, probe })
    }

    /// Counts an outcome, and returns whether the state has changed.
    pub(crate) fn report(
        &mut self,
        now: Instant,
        settings: LocalBreaker,
        call: LocalCall,
        report: &CallReport,
    ) -> bool {
        let took = Duration::from_micros(report.duration_us.unwrap_or_default());
        if matches!(report.outcome, Outcome::Success | Outcome::Ignored) {
            self.last_answer = Some((now, took));
        }
        if call.generation != self.generation {
            return false;
        }
        let is_healthy = match report.outcome {
            Outcome::Success | Outcome::Ignored => Some(true),
            Outcome::Failure | Outcome::Timeout => Some(false),
            Outcome::Throttled => call.is_probe().then_some(false),
            Outcome::Abandoned => self.has_hung(now, took).then_some(false),
            Outcome::Cancelled => None,
        };
        match (&mut self.phase, is_healthy) {
            (Phase::Closed { failures }, Some(true)) => *failures = 0,
            (Phase::Closed { failures }, Some(false)) if *failures + 1 < settings.failures => *failures += 1,
            (Phase::Closed { .. } | Phase::HalfOpen(_), Some(false)) => self.enter(Phase::Open { since: now }),
            (Phase::HalfOpen(_), Some(true)) => self.enter(Phase::default()),
            (Phase::HalfOpen(probes), None) if call.probe == Some(probes.since) => probes.cancel(),
            (Phase::Closed { .. } | Phase::HalfOpen(_), None) | (Phase::Open { .. }, _) => {}
        }
        call.generation != self.generation
    }

    /// Returns whether a call that is abandoned after `took` counts as a timeout.
    fn has_hung(&self, now: Instant, took: Duration) -> bool {
        match self.last_answer {
            Some((at, latency)) => now - at >= took && took >= (latency * 2).clamp(HANG_MIN, HANG_MAX),
            None => took >= HANG_MIN,
        }
    }

    fn enter(&mut self, phase: Phase) {
        (self.phase, self.generation) = (phase, self.generation + 1);
    }
}

impl Probes {
    fn acquire(&mut self, now: Instant, wait: Duration) -> Result<Instant, Duration> {
        if self.running == 0 || now - self.since >= wait {
            (self.since, self.running) = (now, 0);
        }
        self.has_rejected = self.running >= self.slots;
        if self.has_rejected {
            return Err(wait - (now - self.since));
        }
        self.running += 1;
        Ok(self.since)
    }

    fn cancel(&mut self) {
        self.running = self.running.saturating_sub(1);
        if std::mem::take(&mut self.has_rejected) {
            self.slots = (self.slots * 2).min(PROBES_MAX);
        }
    }
}

impl LocalCall {
    pub(crate) fn is_probe(self) -> bool {
        self.probe.is_some()
    }
}

/// The bounds of the time after which an abandoned call counts as a timeout. Few callers have a timer below 100 ms.
const HANG_MIN: Duration = Duration::from_millis(90);
const HANG_MAX: Duration = Duration::from_secs(1);

/// The widest fan-out that recovers.
const PROBES_MAX: u32 = 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_secs(5);

    #[test]
    fn a_probe_that_outlasts_the_wait_frees_no_later_slot_but_can_close() {
        let (settings, start, mut local) = (LocalBreaker::new(0, WAIT), Instant::now(), LocalState::default());
        let call = local.acquire(start, settings).unwrap();
        assert!(local.report(start, settings, call, &CallReport::failure("connect")));
        assert_eq!(local.acquire(start + WAIT / 5, settings).unwrap_err(), WAIT * 4 / 5);
        let [first, second, _] = [1, 2, 3].map(|waits| local.acquire(start + WAIT * waits, settings).unwrap());
        let now = start + WAIT * 3;
        local.report(now, settings, first, &CallReport::of(Outcome::Cancelled));
        assert_eq!(local.acquire(now, settings).unwrap_err(), WAIT);
        local.report(now, settings, second, &CallReport::success());
        assert_eq!(local.state(now, settings), State::Closed);
    }

    #[test]
    fn a_throttled_call_counts_only_as_a_probe() {
        let (settings, start, mut local) = (LocalBreaker::new(1, WAIT), Instant::now(), LocalState::default());
        let throttled = CallReport::of(Outcome::Throttled);
        let call = local.acquire(start, settings).unwrap();
        assert!(!local.report(start, settings, call, &throttled));
        assert!(local.report(start, settings, call, &CallReport::failure("connect")));
        let probe = local.acquire(start + WAIT, settings).unwrap();
        local.report(start + WAIT, settings, probe, &throttled);
        assert_eq!(local.state(start + WAIT, settings), State::Open);
    }

    #[test]
    fn an_abandoned_call_is_compared_with_the_last_answer() {
        let (settings, start, ms) = (LocalBreaker::new(1, WAIT), Instant::now(), Duration::from_millis);
        for (latency, limit) in [(1, 90), (200, 400), (3_000, 1_000)] {
            let opens = [(limit, limit), (limit - 1, limit), (limit, limit - 1)].map(|(took, since_answer)| {
                let mut local = LocalState::default();
                let call = local.acquire(start, settings).unwrap();
                local.report(start, settings, call, &CallReport::success().took(ms(latency)));
                local.report(
                    start + ms(since_answer),
                    settings,
                    call,
                    &CallReport::of(Outcome::Abandoned).took(ms(took)),
                )
            });
            assert_eq!(opens, [true, false, false], "{latency} ms");
        }
    }

    #[test]
    fn an_abandoned_call_counts_only_after_a_wait_and_before_the_agent_answers() {
        let (settings, now) = (LocalBreaker::new(1, Duration::MAX), Instant::now());
        for (ms, answers, opens) in [(89, 0, false), (90, 0, true), (90, 1, false)] {
            let mut local = LocalState::default();
            let call = local.acquire(now, settings).unwrap();
            local.discard_if_answered(now, answers, None);
            local.report(now, settings, call, &CallReport::of(Outcome::Abandoned).took(Duration::from_millis(ms)));
            assert_eq!(local.acquire(now, settings).is_err(), opens, "{ms} ms, {answers} answers");
        }
    }
}
