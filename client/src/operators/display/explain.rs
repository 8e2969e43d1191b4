//! Explains a service's state in sentences: what happens to its calls, since when and why, on whose evidence, where the
//! outage began, and what comes next. All functions are pure.
//!
//! The cause comes from past events, because a half-open breaker's status no longer says why it opened.

mod outlook;
mod rate_limits;

use self::outlook::{Outlook, is_saturated};
pub(crate) use self::rate_limits::RateLimiting;
use super::accounts::user;
use super::summary::{Summary, drill_notice, kind};
use crate::namespace::plain_of;
use crate::operators::text::{brief, brief_us, percent, plural};
use crate::operators::views::{LatencyBaseline, ServiceSummary, ServiceView, Verdict};
use crate::wire::{Event, OpeningStep, Reason, RecordedEvent, Recovery, Rejection, ServiceStatus, ShareChange, State};

impl Summary<'_> {
    /// Returns the sentences. The first five give the verdict, what happens to calls, why, until when, and what to do.
    /// `events` are the service's recent events, oldest first; `rejection` is the rejection that a call would get now.
    #[must_use]
    pub fn explain(
        &self,
        rejection: Option<&Rejection>,
        events: &[RecordedEvent],
        cluster: Option<&ServiceView>,
    ) -> Vec<String> {
        self.explain_with(&RateLimiting::default(), rejection, events, cluster)
    }

    pub(crate) fn explain_with(
        &self,
        rate: &RateLimiting<'_>,
        rejection: Option<&Rejection>,
        events: &[RecordedEvent],
        cluster: Option<&ServiceView>,
    ) -> Vec<String> {
        let rejection = rejection.filter(|rejection| rejection.reason.code != rate_limits::CODE);
        let service = self.status;
        let is_unrestricted = service.state == State::Closed && service.operator.is_none() && !self.is_limited();
        let allows_calls = is_unrestricted && rejection.is_none() && self.drill.is_none();
        let endpoint = cluster
            .filter(|_| allows_calls)
            .and_then(|view| view.instances.iter().find(|endpoint| may_reject(endpoint)));
        let cluster = cluster.filter(|ServiceView { summary, coverage, .. }| {
            coverage.hosts > 1 && (summary.hosts > 0 || coverage.answered < coverage.hosts)
        });
        // A cluster view knows more about other hosts than their failure digests do.
        let uses_digests = cluster.is_none_or(|view| view.summary.hosts == 0);
        let headline = self.headline().filter(|_| uses_digests || self.open_elsewhere_ms().is_none());
        let is_untripped = matches!(self.verdict(), Some(Verdict::Down | Verdict::Degraded)) && !is_open(service);
        let ancestor = rejection.filter(|rejection| plain_of(&rejection.service) != plain_of(&service.service));
        let headline = headline.map(|headline| format!("{}: {headline}.", service.service));
        let on_cluster = cluster.filter(|view| view.summary.hosts > 0).map(|view| cluster_headline(&view.summary));
        let (first, on_host) = if on_cluster.is_some() { (on_cluster, headline) } else { (headline, None) };
        let reduced = cluster.map_or(self.reduced_instances(), |view| &view.summary.reduced_instances);
        let is_unaffected = allows_calls
            && rate.rejecting.is_none()
            && reduced.is_empty()
            && self.verdict().unwrap_or_default() == Verdict::Healthy;
        let peer = cluster
            .filter(|_| is_unaffected)
            .and_then(|view| view.summary.affected_hosts.iter().find(|node| **node != view.coverage.node));
        let Outlook { until, action } = match (endpoint, peer) {
            (Some(endpoint), _) => Outlook::of_endpoint(&endpoint.service),
            (None, Some(node)) => Outlook::of_peer(&service.service, node),
            (None, None) => Outlook::of(self, rejection, ancestor.is_some(), reduced.first()),
        };
        let action =
            action.or_else(|| rate.rejecting.map(|_| "raise rate_limit, or let the callers `wait`".to_owned()));
        let of_calls = match (ancestor, endpoint) {
            (Some(rejection), _) => rejected_by_parent(service, rejection),
            (None, Some(endpoint)) => {
                format!(
                    "The breaker of {} allows calls, but that of {} can reject them.",
                    service.service, endpoint.service
                )
            }
            (None, None) if peer.is_some() && self.open_elsewhere_ms().is_none() => {
                format!("This host is not affected, and allows calls to {}.", service.service)
            }
            (None, None) => calls(self, rejection, rate),
        };
        // While the breaker restricts nothing, the worst endpoint or instance is the reason.
        let is_reason = is_unrestricted && (endpoint.is_some() || !reduced.is_empty());
        let mut instances =
            endpoint.map(cluster_headline).into_iter().chain(reduced.iter().map(|instance| format!("{instance}.")));
        let of_breaker = why(self, events);
        let (reason, of_breaker) = if is_reason { (instances.next(), of_breaker) } else { (of_breaker, None) };
        let answer = [
            first,
            Some(of_calls),
            reason,
            next(service).or(until),
            action.map(|action| format!("What to do: {action}.")),
        ];
        let details = [
            cluster.map(|view| {
                format!(
                    "This covers {}. The rest is about this host, {}.",
                    view.coverage.describe(),
                    view.coverage.node
                )
            }),
            on_host,
            of_breaker,
            self.progress().filter(|_| is_untripped).map(|progress| format!("Now: {progress}.")),
            self.drill.map(|drill| drill_notice(drill, self.passwd)),
            enforcement(self),
            warning(service, events),
            deployed(events, self.passwd),
            source(self),
            first_failure(self, uses_digests),
            last_step(service, events),
            self.still_failing().map(|ms| format!("It is still failing: the last failure here was {} ago.", brief(ms))),
        ];
        let of_cluster = cluster.filter(|view| view.summary.since.is_some()).map(|view| view.summary.sentences());
        answer
            .into_iter()
            .flatten()
            .chain(instances)
            .chain(rate.sentences(&service.service))
            .chain(of_cluster.unwrap_or_default())
            .chain(details.into_iter().flatten())
            .collect()
    }
}

/// Whether an endpoint rejects calls, or is likely to reject the next one. A reduced weight only moves calls.
fn may_reject(endpoint: &ServiceSummary) -> bool {
    match endpoint.verdict {
        Verdict::Healthy => false,
        Verdict::Down if endpoint.reduced_instances.is_empty() => !endpoint.is_shadow,
        _ => endpoint.rates.rejected > 0.0,
    }
}

fn cluster_headline(summary: &ServiceSummary) -> String {
    let ServiceSummary { service, verdict, affected, hosts, cause, .. } = summary;
    let cause = cause.as_ref().map(|cause| format!(" ({cause})")).unwrap_or_default();
    match verdict {
        Verdict::Healthy => format!("{service}: healthy on {}.", plural(*hosts, "host")),
        _ => format!("{service}: {} on {affected} of {}{cause}.", verdict.as_str(), plural(*hosts, "host")),
    }
}

pub(crate) fn usual_latency(LatencyBaseline { p50_us, p90_us, p99_us }: LatencyBaseline) -> String {
    let [p50, p90, p99] = [p50_us, p90_us, p99_us].map(brief_us);
    format!("Baseline latency on this host: p50 {p50}, p90 {p90}, p99 {p99}.")
}

fn is_open(service: &ServiceStatus) -> bool {
    matches!(service.state, State::Open | State::HalfOpen)
}

/// What happens to its calls.
fn calls(summary: &Summary<'_>, rejection: Option<&Rejection>, rate: &RateLimiting<'_>) -> String {
    let ServiceStatus { service: name, state, recovery, .. } = summary.status;
    match (state, recovery) {
        (State::ForcedOpen, _) if summary.is_shadow() => format!("{name} is forced open, but its calls are allowed."),
        (State::ForcedOpen, _) => format!("{name} is forced open: all calls are rejected."),
        (State::Disabled, _) => format!("The breaker of {name} is disabled: it neither rejects nor records calls."),
        (State::MetricsOnly, _) => format!("{name} is in metrics-only mode: its breaker rejects no calls."),
        (State::Closed, _) if summary.drill.is_some() => {
            format!("Calls to {name} are allowed, except those that a drill rejects.")
        }
        _ if summary.reason_code() == Some("application_breaker") => {
            format!("An application's own breaker rejects its calls to {name}. Other processes are not affected.")
        }
        _ if summary.is_shadow() => format!("Calls to {name} are allowed."),
        _ if summary.reason_code() == Some("pool_full") => {
            format!("Calls to {name} are limited to its share of the caller's pool.")
        }
        _ if summary.is_overdue() => {
            format!("Calls to {name} are limited until the overdue calls end or it answers again.")
        }
        (State::Closed, _) if is_saturated(summary, rejection) => {
            format!("Calls to {name} beyond max_concurrent are rejected.")
        }
        (State::Closed, _) if summary.open_elsewhere_ms().is_some() => {
            "This host has not called it recently, and may reject the next call.".to_owned()
        }
        (State::Closed | State::Ramping, None | Some(Recovery::Ramping { share_ppm: 1_000_000, .. })) => {
            rate.calls(name).unwrap_or_else(|| format!("Calls to {name} are allowed."))
        }
        (State::Closed | State::Ramping, Some(Recovery::Ramping { share_ppm, .. })) => {
            format!("{} of calls to {name} are allowed.", percent(Some(*share_ppm)))
        }
        (State::Open, _) => format!("Calls to {name} are rejected."),
        (State::HalfOpen, _) | (_, Some(Recovery::Waiting { .. } | Recovery::Probing { .. })) => {
            format!("Calls to {name} are rejected, except for probes.")
        }
    }
}

fn rejected_by_parent(service: &ServiceStatus, rejection: &Rejection) -> String {
    format!(
        "Calls to {} are rejected by its parent {}: {}.",
        service.service,
        rejection.service,
        plain(&rejection.reason)
    )
}

/// What a fully enforced policy would have done.
fn enforcement(summary: &Summary<'_>) -> Option<String> {
    let calls = summary.status.would_refuse;
    match summary.details?.enforced_ppm {
        0 if calls == 0 => {
            Some("Shadow mode (enforce: 0%): this host has seen no call that it would reject.".to_owned())
        }
        0 => Some(format!("Shadow mode (enforce: 0%): this host would have rejected {}.", plural(calls, "call"))),
        1_000_000.. => None,
        ppm => Some(format!(
            "The policy is enforced for {} of calls: at 100%, this host would have rejected {}.",
            percent(Some(ppm)),
            plural(calls, "more call")
        )),
    }
}

/// Whether its calls deviate from the baseline, and which service is the cause.
fn warning(service: &ServiceStatus, events: &[RecordedEvent]) -> Option<String> {
    let last =
        events.iter().rev().find(|recorded| matches!(recorded.event, Event::Warning { .. } | Event::TooSlow { .. }))?;
    let ago = brief(last.ago_ms);
    let (what, first_cause) = match &last.event {
        Event::Warning { first_cause, failing: true, over: false, .. } => {
            (format!("Its failure rate has been above the baseline for {ago}"), first_cause)
        }
        Event::Warning { first_cause, over: false, .. } => {
            (format!("Its latency has been above the baseline for {ago}"), first_cause)
        }
        Event::TooSlow { first_cause, exceeded, .. } => {
            (format!("Its latency has been above the policy's limit for {ago} ({exceeded})"), first_cause)
        }
        _ => return None,
    };
    let cause = if *first_cause == service.service { String::new() } else { format!(", caused by {first_cause}") };
    Some(format!("{what}{cause}."))
}

/// Whether it is being deployed.
fn deployed(events: &[RecordedEvent], passwd: &str) -> Option<String> {
    let deploys = events.iter().rev().filter_map(|recorded| match &recorded.event {
        Event::Deploy { deploy, .. } => Some((recorded.ago_ms, deploy)),
        _ => None,
    });
    let (ago, deploy) = deploys.take(1).find(|(ago, deploy)| *ago < deploy.ends_in_ms)?;
    let reason = deploy.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    Some(format!("A deploy was announced by {} {} ago{reason}.", user(passwd, deploy.uid), brief(ago)))
}

/// Why the breaker is in its state.
fn why(summary: &Summary<'_>, events: &[RecordedEvent]) -> Option<String> {
    let service = summary.status;
    if let Some(operator) = &service.operator {
        let reason = operator.reason.as_ref().map_or("; no reason given".to_owned(), |reason| format!(": {reason}"));
        return Some(format!("Set by {} {} ago{reason}.", user(summary.passwd, operator.uid), brief(service.since_ms)));
    }
    if let Some(parent) = summary.counted_under() {
        return Some(format!("It is an instance, whose calls are counted under {parent}."));
    }
    let window = &service.window;
    let recent = match summary.all_calls().unwrap_or((window.failed, window.total)) {
        (_, 0) => "No call has completed recently".to_owned(),
        // The window omits failures that are confined to an instance.
        (failed, calls) if summary.all_calls().is_none() && !summary.reduced_instances().is_empty() => {
            format!("The breaker's window has {} in {}", plural(failed, "failure"), plural(calls, "call"))
        }
        (failed, calls) => format!("{failed} of the last {} failed", plural(calls, "call")),
    };
    let reason = service.reason.as_ref().map(|reason| format!("Reason: {}.", plain(reason)));
    match (service.state, &service.reason) {
        _ if summary.open_elsewhere_ms().is_some() => None,
        _ if summary.is_limited() => reason,
        _ if service.is_degraded() => {
            let retries =
                if summary.is_shadow() { "" } else { " Quick failures may be retried while retries succeed." };
            Some(format!("{recent}. The breaker is tolerating failures until calls stop succeeding.{retries}"))
        }
        _ if summary.reason_code() == Some("application_breaker") => {
            Some(format!("{recent}. The agent's breaker is closed."))
        }
        // After a restart, `since_ms` counts from the agent's start.
        (State::Closed, reason) if reason.as_ref().is_none_or(|reason| reason.code == "before_restart") => {
            Some(format!("{recent}. The breaker is closed."))
        }
        (State::Closed, Some(reason)) => {
            Some(format!("{recent}. The breaker closed {} ago: {}.", brief(service.since_ms), plain(reason)))
        }
        _ => last_trip(events).or(reason),
    }
}

/// Describes the latest trip, ignoring failed probes.
fn last_trip(events: &[RecordedEvent]) -> Option<String> {
    events.iter().rev().find_map(|recorded| match &recorded.event {
        Event::Transition {
            from: State::Closed | State::Ramping | State::MetricsOnly,
            to: State::Open,
            reason,
            ..
        } => Some(format!("The breaker opened {} ago: {}.", brief(recorded.ago_ms), plain(reason))),
        _ => None,
    })
}

/// On whose evidence the breaker is open.
fn source(summary: &Summary<'_>) -> Option<String> {
    let source = match summary.cluster_trip() {
        _ if !is_open(summary.status) => return None,
        Some(_) if summary.is_on_peer_reports() => "failed calls on other hosts. This host's own calls did not fail",
        Some(_) => "failed calls on this host and its peers",
        None if summary.status.is_refused_for_its_checks() => "health checks. No real call has failed",
        None => "calls on this host",
    };
    Some(format!("Source: {source}."))
}

/// Names the first known failure, unless the outage is known to be older.
fn first_failure(summary: &Summary<'_>, uses_digests: bool) -> Option<String> {
    let first = summary.details?.first_failure.as_ref()?;
    let is_known = first.kind.is_some() || uses_digests || !summary.reduced_instances().is_empty();
    if Some(first.ago_ms) < summary.open_elsewhere_ms() || !is_known {
        return None;
    }
    let kind = first.kind.as_deref().map(|name| format!(" ({})", kind(name))).unwrap_or_default();
    Some(format!("The first known failure was {} ago on {}{kind}.", brief(first.ago_ms), first.node))
}

/// Describes the latest step or setback of the recovery.
fn last_step(service: &ServiceStatus, events: &[RecordedEvent]) -> Option<String> {
    if !matches!(service.state, State::Open | State::HalfOpen | State::Ramping) {
        return None;
    }
    let is_trip = |event: &Event| {
        matches!(
            event,
            Event::Opening { step: OpeningStep::Entered { .. }, .. }
                | Event::Transition { from: State::Closed, to: State::Open | State::Ramping, .. }
        )
    };
    events.iter().rev().take_while(|recorded| !is_trip(&recorded.event)).find_map(|recorded| {
        let ago = brief(recorded.ago_ms);
        match (&recorded.event, service.recovery) {
            (Event::Share { share_ppm, why, .. }, Some(Recovery::Ramping { share_ppm: allowed_ppm, .. })) => {
                Some(ramp_step(*share_ppm, allowed_ppm, *why, &ago))
            }
            (Event::Transition { from: State::HalfOpen, to: State::Open, reason, .. }, _) => {
                Some(format!("The breaker reopened {ago} ago: {}.", plain(reason)))
            }
            _ => None,
        }
    })
}

/// A ramp has a target share and a limit on calls in flight. `allowed_ppm` is the part of the calls that passes both.
fn ramp_step(target_ppm: u32, allowed_ppm: u32, why: ShareChange, ago: &str) -> String {
    let target = percent(Some(target_ppm));
    let step = match why {
        ShareChange::Borne => format!("rose to {target} {ago} ago"),
        ShareChange::Delay => format!("was cut to {target} {ago} ago, because latency rose"),
        ShareChange::Failures => format!("was cut to {target} {ago} ago, because calls failed"),
    };
    let is_limited = allowed_ppm / 10_000 < target_ppm / 10_000;
    let limit = if is_limited { " The limit on calls in flight allows fewer." } else { "" };
    format!("The ramp's target share {step}.{limit}")
}

/// What happens next, and when.
fn next(service: &ServiceStatus) -> Option<String> {
    if let Some(operator) = &service.operator {
        return Some(match operator.ends_in_ms {
            Some(ms) => format!("The override expires in {}.", brief(ms)),
            None => "The override does not expire.".to_owned(),
        });
    }
    Some(match service.recovery? {
        Recovery::Waiting { ms: 0 } => "The next call will be a probe.".to_owned(),
        Recovery::Waiting { ms } if service.is_refused_for_its_checks() => {
            format!("Probing starts when a health check passes, or at most {} after the next call.", brief(ms))
        }
        Recovery::Waiting { ms } => format!("The next probe is in {}.", brief(ms)),
        Recovery::Probing { good, needed } => {
            format!("Traffic returns after {} ({good} so far).", plural(needed, "successful probe"))
        }
        Recovery::Ramping { share_ppm: 1_000_000, next_ms } => {
            format!("The breaker closes in {} if the service keeps up.", brief(next_ms))
        }
        Recovery::Ramping { next_ms: 0, .. } => "The next increase comes when enough calls have completed.".to_owned(),
        Recovery::Ramping { next_ms, .. } => format!("The next increase is in {} if calls succeed.", brief(next_ms)),
    })
}

/// A reason as a part of a sentence.
fn plain(reason: &Reason) -> &str {
    reason.text.trim_end_matches('.')
}

#[cfg(test)]
mod tests;
