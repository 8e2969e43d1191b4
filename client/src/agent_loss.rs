//! The policy for calls while no agent answers.
//!
//! By default they go ahead, because a breaker must not cause an outage. To protect a dependency at any cost, a client
//! can keep the last known decision or reject all calls.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::error::{AskError, Rejected};
use crate::wire::FailureCode;

/// What happens to calls while no agent answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnAgentLoss {
    /// Fail open: calls are allowed, unless the [in-process breaker](crate::Client::with_local_breaker) rejects them.
    #[default]
    Open,
    /// If a service's last known decision was a rejection, its calls are rejected for this long after it. All other
    /// calls are allowed.
    LastKnown(Duration),
    /// Fail closed: calls are rejected.
    Closed,
}

/// A service's latest decision, if it was a rejection.
#[derive(Debug, Default)]
pub(crate) struct LastRejection(Mutex<Option<(Instant, Rejected)>>);

/// Logs that the agent does not answer, at most once a minute. A missing agent is logged only once until one is found.
#[derive(Debug, Default)]
pub(crate) struct LossAlarm {
    policy: OnAgentLoss,
    /// The time of the last warning, in seconds since the first plus one; 0 before the first.
    last: AtomicU64,
    first: std::sync::OnceLock<Instant>,
    /// Whether a missing agent was logged and none has been found since.
    knows: AtomicBool,
    has_local_breaker: AtomicBool,
}

impl OnAgentLoss {
    /// Returns the rejection, if any, for a call that the agent did not answer.
    pub(crate) fn rejects(self, now: Instant, why: &AskError, last: &LastRejection) -> Option<Rejected> {
        match self {
            _ if !is_loss(why) => None,
            Self::Open => None,
            Self::Closed => Some(Rejected::without_agent(why.clone())),
            Self::LastKnown(ttl) => last.known_within(now, ttl),
        }
    }
}

/// Returns whether the agent was unavailable, as opposed to the request being invalid.
pub(crate) fn is_loss(why: &AskError) -> bool {
    match why {
        AskError::Failed(failure) => failure.code == FailureCode::Busy,
        AskError::TooLarge(_) => false,
        AskError::NoAgent(_)
        | AskError::Late(_)
        | AskError::QueueFull
        | AskError::AgentFull
        | AskError::Protocol(_) => true,
    }
}

impl LastRejection {
    pub(crate) fn granted(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    pub(crate) fn record_rejection(&self, now: Instant, rejected: Rejected) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((now, rejected));
    }

    fn known_within(&self, now: Instant, ttl: Duration) -> Option<Rejected> {
        let last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (at, rejected) = last.as_ref()?;
        let age = now.saturating_duration_since(*at);
        (age < ttl).then(|| rejected.repeated_after(age))
    }
}

impl LossAlarm {
    pub(crate) fn new(policy: OnAgentLoss) -> Self {
        Self { policy, ..Self::default() }
    }

    pub(crate) fn mention_local_breaker(&self) {
        self.has_local_breaker.store(true, Ordering::Relaxed);
    }

    pub(crate) fn ring(&self, now: Instant, why: &AskError) {
        let seconds = now.saturating_duration_since(*self.first.get_or_init(|| now)).as_secs() + 1;
        let is_due = |last: u64| (last == 0 || seconds >= last + EVERY_SECONDS).then_some(seconds);
        let is_absent = matches!(why, AskError::NoAgent(_));
        if is_absent && self.knows.load(Ordering::Relaxed)
            || self.last.try_update(Ordering::Relaxed, Ordering::Relaxed, is_due).is_err()
        {
            return;
        }
        self.knows.store(is_absent, Ordering::Relaxed);
        let advice = match why {
            _ if why.may_not_connect() => {
                "grant access with a group in `socket.owner`, or `socket.mode`, in the agent's configuration"
            }
            _ if why.is_too_old() => "upgrade the agent, and restart it",
            AskError::NoAgent(_) => "start `breakerd`, or set the socket path in BREAKERD_SOCKET or in the program",
            _ => "check the agent with `breakerctl status`",
        };
        let effect = match self.policy {
            OnAgentLoss::Open | OnAgentLoss::LastKnown(_) if self.has_local_breaker.load(Ordering::Relaxed) => {
                "the local breaker decides until it is back"
            }
            OnAgentLoss::Open | OnAgentLoss::LastKnown(_) => "calls are allowed unguarded",
            OnAgentLoss::Closed => "calls are rejected until it is back",
        };
        tracing::warn!(%why, advice, "the breakerd agent is unavailable; {effect}");
    }

    /// An agent was found.
    pub(crate) fn end(&self) {
        self.knows.store(false, Ordering::Relaxed);
    }
}

const EVERY_SECONDS: u64 = 60;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Evidence, Failure, Reason, Rejection, State, Word};

    #[test]
    fn on_agent_loss_decides_which_calls_are_rejected() {
        let now = Instant::now();
        let (gone, last) = (AskError::QueueFull, LastRejection::default());
        let wrong = AskError::Failed(Failure { code: FailureCode::InvalidName, text: String::new() });
        let ttl = Duration::from_secs(10);
        let rejects = |mode: OnAgentLoss, after, why| mode.rejects(now + after, why, &last).is_some();
        assert!(!rejects(OnAgentLoss::Open, Duration::ZERO, &gone));
        assert!(rejects(OnAgentLoss::Closed, Duration::ZERO, &gone));
        assert!(!rejects(OnAgentLoss::Closed, Duration::ZERO, &wrong), "the name will never be guarded");
        assert!(!rejects(OnAgentLoss::LastKnown(ttl), Duration::ZERO, &gone), "nothing is known");
        last.record_rejection(now, Rejected::by_page(Word::NOBODY, 0));
        assert!(rejects(OnAgentLoss::LastKnown(ttl), ttl - Duration::from_nanos(1), &gone));
        assert!(!rejects(OnAgentLoss::LastKnown(ttl), ttl, &gone));
        last.granted();
        assert!(!rejects(OnAgentLoss::LastKnown(ttl), Duration::ZERO, &gone));
    }

    #[test]
    fn a_repeated_rejection_keeps_its_code_and_counts_down() {
        let (now, last) = (Instant::now(), LastRejection::default());
        let rejection = Rejection {
            service: "payments".into(),
            state: State::Open,
            reason: Reason { code: "failure_rate".into(), text: String::new() },
            evidence: Evidence::Own,
            retry_after_ms: Some(5_000),
            number: None,
            judged: None,
        };
        last.record_rejection(now, Rejected::with_reason(rejection));
        for (age, left) in [(0, 5), (2, 3), (9, 0)] {
            let rejected = last.known_within(now + Duration::from_secs(age), Duration::MAX).unwrap();
            assert_eq!((&*rejected.code(), rejected.retry_after()), ("failure_rate", Some(Duration::from_secs(left))));
        }
    }

    #[test]
    fn the_log_hears_of_it_once_a_minute() {
        let (alarm, start) = (LossAlarm::default(), Instant::now());
        let rings = |after| {
            let before = alarm.last.load(Ordering::Relaxed);
            alarm.ring(start + Duration::from_secs(after), &AskError::QueueFull);
            alarm.last.load(Ordering::Relaxed) != before
        };
        assert_eq!([0, 1, 59, 60, 61, 119, 120].map(rings), [true, false, false, true, false, false, true]);
    }

    #[test]
    fn that_there_is_no_agent_is_said_once_until_there_is_one() {
        let (alarm, start) = (LossAlarm::default(), Instant::now());
        let rings = |after| {
            let before = alarm.last.load(Ordering::Relaxed);
            alarm.ring(start + Duration::from_secs(after), &AskError::NoAgent("nobody listens".into()));
            alarm.last.load(Ordering::Relaxed) != before
        };
        assert_eq!([0, 60, 600].map(rings), [true, false, false]);
        alarm.end();
        assert_eq!([601, 700].map(rings), [true, false]);
    }
}
