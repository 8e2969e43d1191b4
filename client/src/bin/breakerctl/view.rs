//! Every other answer as text and as a document. Pure.

use std::time::SystemTime;

use breaker_client::accounts::user;
use breaker_client::documents::{Applied, NameDocument, OperatedDocument};
use breaker_client::namespace::plain_of;
use breaker_client::text::visible;
use breaker_client::wire::{
    Action, Deploy, Event, EventsPage, LIMIT_OVER, LimitExceeded, OUTLIER, OUTLIER_OVER, Permit, Receipt, Rejection,
    Reloaded, ServiceDetails, ShareChange, Standing,
};
use breaker_client::{Operation, Reach};

use super::evidence;
use super::screen::Screen;
use super::text::{brief, percent, plural, state};

/// The answer to `check` when the call may go ahead.
pub(crate) fn granted(service: &str, permit: &Permit) -> String {
    let standing = match permit.standing {
        Standing::Allowed => "",
        Standing::WouldRefuse => " (would be rejected if the policy were fully enforced)",
        Standing::Untracked => " (the agent is at a limit and does not track this call)",
    };
    match permit.id {
        None => format!("allowed{standing}\n"),
        Some(id) => format!(
            "allowed, permit {id}{standing}\nreport it within {}: breakerctl report {} OUTCOME --permit {id}\n",
            brief(permit.lease_ms),
            visible(service)
        ),
    }
}

/// The answer to `check` when the call may not go ahead: why, and where the cluster says so, on what evidence.
pub(crate) fn rejected(service: &str, rejection: &Rejection, screen: Screen) -> String {
    let why = screen.sentence(&format!("rejected: {}", rejection_sentence(service, rejection)));
    let evidence = evidence::of_rejection(rejection);
    why + &evidence.map(|evidence| screen.fact("evidence", &evidence)).unwrap_or_default()
}

/// Says which breaker rejects the call, why, and when to retry.
pub(crate) fn rejection_sentence(service: &str, rejection: &Rejection) -> String {
    let ancestor = if plain_of(&rejection.service) == plain_of(service) { "" } else { "parent " };
    let retry = rejection.retry_after_ms.map(|ms| format!("; retry after {}", brief(ms))).unwrap_or_default();
    format!("{ancestor}{} is {}: {}{retry}", rejection.service, state(rejection.state), rejection.reason.text)
}

/// What became of a report.
pub(crate) fn receipt(receipt: &Receipt) -> &'static str {
    match receipt {
        Receipt { counted: 1.., .. } => "counted\n",
        Receipt { untracked: 1.., .. } => "not counted: the agent does not track this service\n",
        Receipt { .. } => "not counted: the report is late, or the breaker ignores it in its current state\n",
    }
}

pub(crate) const FULLY_ENFORCED_PPM: u32 = 1_000_000;

/// Describes the effect of an operator's command on a service whose policy enforces this share of rejections.
pub(crate) fn operated(
    operation: &Operation,
    reach: Reach,
    is_recursive: bool,
    applied: &Applied,
    enforced_ppm: u32,
    screen: Screen,
) -> String {
    let service = visible(&operation.service);
    let what = match operation.action {
        Action::ForceOpen => format!("{service} is forced open"),
        Action::Disable => format!("The breaker of {service} is disabled"),
        Action::MetricsOnly => format!("{service} is in metrics-only mode"),
        Action::ForceClose => format!("The breaker of {service} is closed"),
        Action::Reset => format!("The breaker of {service} is reset"),
        Action::Deploy => format!("Deploy of {service} announced"),
    };
    let what = if is_recursive { format!("{what}, with all names below it,") } else { what };
    let allows_all = applied.rejecting.as_ref().is_some_and(Vec::is_empty);
    let effect = match operation.action {
        Action::ForceOpen if enforced_ppm == 0 => ", but shadow mode rejects no calls",
        Action::ForceOpen if enforced_ppm < FULLY_ENFORCED_PPM => ", but only a share of the calls is rejected",
        Action::ForceOpen => ": all calls are rejected",
        Action::Disable if allows_all => ": all calls are allowed and none is recorded",
        Action::Disable => ": this breaker neither rejects nor records calls",
        Action::MetricsOnly if allows_all => ": all calls are allowed and recorded",
        Action::MetricsOnly => ": this breaker records calls and rejects none",
        Action::ForceClose => "; any override is removed",
        Action::Reset => "; any override and backoff are removed",
        Action::Deploy => "",
    };
    let until = match operation.lasting {
        Some(lasting) => format!(" for {}", humantime::format_duration(lasting)),
        None if operation.action.holds() => " with no expiry".to_owned(),
        None => String::new(),
    };
    let done = match reach {
        Reach::Host => screen.sentence(&format!("{what} on this host{until}{effect}.")),
        Reach::Cluster => {
            screen.sentence(&format!("{what} cluster-wide{until}{effect}.")) + &screen.sentence(&confirmations(applied))
        }
    };
    let rejects_all = operation.action == Action::ForceOpen && enforced_ppm == FULLY_ENFORCED_PPM;
    let Some(names) = applied.rejecting.as_ref().filter(|_| !allows_all && !rejects_all) else { return done };
    let has_endpoints = names.iter().any(|name| name.starts_with(&format!("{}/", operation.service)));
    let can_extend = has_endpoints && !is_recursive && operation.action != Action::ForceOpen;
    let advice = if can_extend { " Add --recursive to include the endpoints." } else { "" };
    done + &screen.sentence(&format!("Calls are still rejected by {}.{advice}", first_few(names, REJECTING_MAX)))
}

/// On how many hosts an action is applied, and which have not confirmed it.
fn confirmations(Applied { hosts, applied, unconfirmed, .. }: &Applied) -> String {
    let counted = format!("Applied on {applied} of {}", plural(*hosts, "host"));
    if unconfirmed.is_empty() {
        return counted + ".";
    }
    format!("{counted}; not confirmed by {}.", first_few(unconfirmed, NAMED_MAX))
}

fn first_few(all: &[String], most: usize) -> String {
    let mut names: Vec<String> = all.iter().take(most).map(|name| visible(name).to_string()).collect();
    names.extend((all.len() > most).then(|| format!("{} more", all.len() - most)));
    names.join(", ")
}

pub(crate) fn operated_document<'a>(
    operation: &'a Operation,
    details: Option<&'a ServiceDetails>,
) -> OperatedDocument<'a> {
    OperatedDocument {
        service: &operation.service,
        action: operation.action,
        for_ms: operation.lasting.map(|lasting| u64::try_from(lasting.as_millis()).unwrap_or(u64::MAX)),
        reason: operation.reason.as_deref(),
        name: details.map(NameDocument::of),
    }
}

/// What reading the configuration again has changed.
pub(crate) fn reloaded(reloaded: &Reloaded) -> String {
    let lines = |title: &str, changes: &[String]| {
        let changes: String = changes.iter().map(|change| format!("  {}\n", visible(change))).collect();
        if changes.is_empty() { changes } else { format!("{title}\n{changes}") }
    };
    let changed = lines("Applied:", &reloaded.changed);
    let restart = lines("Needs a restart:", &reloaded.restart);
    if changed.is_empty() && restart.is_empty() { "No changes.\n".to_owned() } else { changed + &restart }
}

/// An event and when it was heard.
pub(crate) fn event(at: SystemTime, event: &Event, passwd: &str) -> String {
    let what = match event {
        Event::Transition { service, from, to, reason, retry_after_ms } => {
            let retry = retry_after_ms.map(|ms| format!("; retry after {}", brief(ms))).unwrap_or_default();
            format!("{service}: {} -> {}: {}{retry}", state(*from), state(*to), reason.text)
        }
        Event::Share { service, share_ppm, why } => {
            let share = percent(Some(*share_ppm));
            match why {
                ShareChange::Borne if *share_ppm >= 1_000_000 => {
                    format!("{service}: ramping up: target share {share}; calls in flight may still be limited")
                }
                ShareChange::Borne => format!("{service}: ramping up: target share {share}"),
                ShareChange::Delay => format!("{service}: ramping down: target share {share}, because latency rose"),
                ShareChange::Failures => format!("{service}: ramping down: target share {share}, because calls failed"),
            }
        }
        Event::Exceeded { service, reason } if reason.code == LIMIT_OVER => {
            format!("{service}: no longer rejecting calls: {}", reason.text)
        }
        Event::Exceeded { service, reason } if reason.code == OUTLIER => {
            format!("{service}: became an outlier: {}", reason.text)
        }
        Event::Exceeded { service, reason } if reason.code == OUTLIER_OVER => {
            format!("{service}: no longer an outlier: {}", reason.text)
        }
        Event::Exceeded { service, reason } if event.is_of_limit() => {
            format!("{service}: rejecting calls ({}): {}", reason.code, reason.text)
        }
        Event::Exceeded { service, reason } => format!("{service}: would have tripped: {}", reason.text),
        Event::Opening { service, number, step } => format!("{service}: {}", evidence::step(*number, step)),
        Event::Warning { service, over: true, .. } => format!("{service}: back to baseline"),
        Event::Warning { service, first_cause, failing, .. } => {
            format!("{service}: {}", warning(service, first_cause, *failing))
        }
        Event::TooSlow { service, first_cause, exceeded } => {
            format!("{service}: {}", too_slow(service, first_cause, exceeded))
        }
        Event::Deploy { service, deploy } => {
            format!("{service}: deploy {}", self::deploy(deploy, &user(passwd, deploy.uid)))
        }
        Event::Missed { events } => format!("{events} events were dropped: the output is not read fast enough"),
    };
    format!("{}  {}\n", humantime::format_rfc3339_millis(at), visible(&what))
}

/// What has happened, a line each.
pub(crate) fn events(now: SystemTime, page: &EventsPage, passwd: &str) -> String {
    let missed = match page.missed {
        0 => String::new(),
        missed => format!("{missed} earlier events are no longer kept\n"),
    };
    let lines = page.events.iter().map(|recorded| event(recorded.at(now), &recorded.event, passwd));
    std::iter::once(missed).chain(lines).collect()
}

/// What is unusual of a service, and why.
pub(crate) fn warning(service: &str, first_cause: &str, failing: bool) -> String {
    let what = if failing { "failure rate above baseline" } else { "latency above baseline" };
    if first_cause == service { what.to_owned() } else { format!("{what}, caused by {first_cause}") }
}

/// How slow a service is, and why.
pub(crate) fn too_slow(service: &str, first_cause: &str, exceeded: &LimitExceeded) -> String {
    if first_cause == service { exceeded.to_string() } else { format!("{exceeded}, caused by {first_cause}") }
}

/// Who deploys a service, and for how long.
pub(crate) fn deploy(deploy: &Deploy, user: &str) -> String {
    let said = deploy.reason.as_ref().map(|said| format!(": {said}")).unwrap_or_default();
    format!("announced by {user}, ends in {}{said}", brief(deploy.ends_in_ms))
}

/// Most hosts named in one line.
const NAMED_MAX: usize = 5;

/// Most rejecting endpoints named in the text.
const REJECTING_MAX: usize = 20;

#[cfg(test)]
mod tests;
