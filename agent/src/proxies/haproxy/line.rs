//! The line that answers an agent check.
//!
//! HAProxy changes only what the line mentions. So each line gives the state and, if up, the weight, whatever the
//! previous line said.

use crate::core::breaker::state::StateKind;
use crate::core::proxy::Guidance;

/// Formats the reply for a weight in percent. An unknown service is up: no reply would leave a server down whose calls
/// were rejected before the agent forgot it.
pub(super) fn line(weight: u32, guidance: Option<&Guidance>) -> String {
    let Some(guidance) = guidance.filter(|_| weight == 0) else { return format!("up {weight}%\n") };
    let state = match guidance.state {
        StateKind::Open => "open",
        StateKind::HalfOpen => "half-open",
        StateKind::ForcedOpen => "forced open",
        StateKind::Closed | StateKind::Ramping | StateKind::Disabled | StateKind::MetricsOnly => "refused",
    };
    let Some(rejection) = &guidance.rejection else { return format!("down #{state}\n") };
    // A newline in an operator's reason would end the reply.
    let reason: String =
        rejection.reason.chars().map(|c| if c.is_control() { ' ' } else { c }).take(REASON_MAX).collect();
    match rejection.retry_after {
        Some(after) => format!("down #{state}: {reason}, retry in {}s\n", after.as_millis().div_ceil(1_000)),
        None => format!("down #{state}: {reason}\n"),
    }
}

/// Longest reason in characters: HAProxy shows it on its page and in a line of its log.
const REASON_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::core::policy::Rate;
    use crate::core::proxy::ProxyRejection;

    fn rejected(state: StateKind, reason: &str, retry_after: Option<Duration>) -> String {
        let rejection = Some(ProxyRejection { reason: reason.to_owned(), retry_after });
        line(
            0,
            Some(&Guidance {
                state,
                own_state: state,
                share: Rate::percent(0),
                weight: Rate::ALL,
                spread: Rate::percent(0),
                enforced: Rate::ALL,
                is_limited: false,
                rejection,
            }),
        )
    }

    #[test]
    fn a_rejection_gives_its_reason_and_duration_on_one_line() {
        let open = rejected(StateKind::Open, "10 failures in a row (limit 10)", Some(Duration::from_millis(11_001)));
        assert_eq!(open, "down #open: 10 failures in a row (limit 10), retry in 12s\n");
        assert_eq!(rejected(StateKind::HalfOpen, "3 probes out", None), "down #half-open: 3 probes out\n");
        assert_eq!(rejected(StateKind::ForcedOpen, "deploy\r\nup 100%", None), "down #forced open: deploy  up 100%\n");
        assert_eq!(rejected(StateKind::Open, &"ö".repeat(9_000), None).chars().count(), "down #open: \n".len() + 200);
    }

    #[test]
    fn an_allowed_server_is_up_with_its_weight() {
        let state = StateKind::Ramping;
        let guidance = Guidance {
            state,
            own_state: state,
            share: Rate::ALL,
            weight: Rate::ALL,
            spread: Rate::percent(0),
            enforced: Rate::ALL,
            is_limited: false,
            rejection: None,
        };
        assert_eq!(line(100, None), "up 100%\n");
        assert_eq!(line(1, Some(&guidance)), "up 1%\n");
    }
}
