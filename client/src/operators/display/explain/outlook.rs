//! Says how long a service's trouble affects its calls, and what an operator can do.

use crate::operators::display::summary::Summary;
use crate::operators::views::{ReducedInstance, Verdict};
use crate::wire::{Rejection, State};

pub(super) struct Outlook {
    /// Used if no probe, step or expiry is scheduled.
    pub(super) until: Option<String>,
    pub(super) action: Option<String>,
}

impl Outlook {
    pub(super) fn of_endpoint(name: &str) -> Self {
        Self { until: None, action: Some(format!("see `breakerctl explain {}`", quoted(name))) }
    }

    pub(super) fn of_peer(name: &str, node: &str) -> Self {
        Self { until: None, action: Some(format!("run `breakerctl explain {}` on {node}", quoted(name))) }
    }

    pub(super) fn of(
        summary: &Summary<'_>,
        rejection: Option<&Rejection>,
        is_by_parent: bool,
        reduced: Option<&ReducedInstance>,
    ) -> Self {
        let name = quoted(&summary.status.service);
        let allow_all = format!(
            "`breakerctl metrics-only {name} --for 10m` allows all calls, but slow ones can then take all workers"
        );
        let is_troubled = matches!(summary.verdict(), Some(Verdict::Down | Verdict::Degraded));
        let (until, action) = match (rejection, summary.status.state, summary.reason_code()) {
            (Some(rejection), ..) if is_by_parent => {
                (Some("the parent allows calls"), format!("see `breakerctl explain {}`", quoted(&rejection.service)))
            }
            _ if summary.status.operator.is_some() => {
                (None, format!("`breakerctl force-close {name}` ends the override; add --cluster for all hosts"))
            }
            _ if summary.drill.is_some() => {
                (Some("the drill ends"), "`breakerctl drill --end` stops the drill".to_owned())
            }
            (_, _, Some("application_breaker")) => {
                (Some("that breaker closes"), "check the service, or close that breaker in the application".to_owned())
            }
            _ if summary.is_shadow() && is_troubled => {
                (None, "check the service; shadow mode rejects nothing".to_owned())
            }
            (_, _, Some("pool_full" | "calls_overdue")) => (
                Some("the service answers promptly again"),
                format!("find out why the service is slow, or shorten the timeout; {allow_all}"),
            ),
            (_, _, Some("overloaded")) => (None, format!("add capacity, or reduce the load; {allow_all}")),
            (_, State::Open | State::HalfOpen, _) => {
                (None, format!("repair the service, and traffic returns by itself; {allow_all}"))
            }
            (_, State::Ramping, _) => (None, format!("wait; `breakerctl force-close {name}` ends the ramp")),
            _ if is_saturated(summary, rejection) => {
                (Some("fewer calls are in flight"), "raise max_concurrent, or let the callers `wait`".to_owned())
            }
            _ if is_troubled && reduced.is_none() => {
                (None, format!("check the service; `breakerctl status {name}` lists its errors and latency"))
            }
            _ => {
                let Some(instance) = reduced else { return Self { until: None, action: None } };
                let remedy = if instance.is_needed {
                    ", and check the load of its siblings"
                } else {
                    "; its calls return by themselves"
                };
                (
                    Some("the instance answers like its siblings"),
                    format!("repair or replace {}{remedy}", instance.name()),
                )
            }
        };
        Self { until: until.map(|until| format!("This lasts until {until}.")), action: Some(action) }
    }
}

pub(super) fn is_saturated(summary: &Summary<'_>, rejection: Option<&Rejection>) -> bool {
    let cause = summary.health.as_ref().and_then(|health| health.cause.as_deref());
    rejection.is_some_and(|rejection| rejection.reason.code == "max_concurrent")
        || cause == Some("max_concurrent reached")
}

/// A name as one word of a shell command. Applications choose names, and operators paste these commands.
fn quoted(name: &str) -> String {
    let is_plain = name.chars().all(|letter| letter.is_alphanumeric() || "/._:-".contains(letter));
    if is_plain { name.to_owned() } else { format!("'{}'", name.replace('\'', r"'\''")) }
}
