//! Every other answer as text and as a document. Pure.

use std::time::SystemTime;

use breaker_client::documents::{Applied, NameDocument, OperatedDocument};
use breaker_client::text::visible;
use breaker_client::wire::{
    Action, Deploy, Event, EventsPage, LimitExceeded, Member, Permit, Presence, Reason, Receipt, Rejection, Reloaded,
    ServiceDetails, ShareChange, Standing,
};
use breaker_client::{Operation, Reach};

use super::evidence;
use super::screen::{Ink, Screen};
use super::table::{Cell, Column, Table};
use super::text::{brief, count, percent, state};

/// The answer to `check` when the call may go ahead.
pub(crate) fn granted(service: &str, permit: &Permit) -> String {
    let standing = match permit.standing {
        Standing::Allowed => "",
        Standing::WouldRefuse => " (would be refused if the policy were fully enforced)",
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
pub(crate) fn refused(service: &str, rejection: &Rejection, screen: Screen) -> String {
    let why = screen.sentence(&format!("refused: {}", rejection_sentence(service, rejection)));
    let evidence = evidence::of_refusal(rejection);
    why + &evidence.map(|evidence| screen.fact("evidence", &evidence)).unwrap_or_default()
}

/// Which breaker refuses, why, and when to ask again.
pub(crate) fn rejection_sentence(service: &str, rejection: &Rejection) -> String {
    let ancestor = if rejection.service == service { "" } else { " (above it)" };
    let retry = rejection.retry_after_ms.map(|ms| format!("; retry after {}", brief(ms))).unwrap_or_default();
    format!("{}{ancestor} is {}: {}{retry}", rejection.service, state(rejection.state), rejection.reason.text)
}

/// What became of a report.
pub(crate) fn receipt(receipt: &Receipt) -> &'static str {
    match receipt {
        Receipt { counted: 1.., .. } => "counted\n",
        Receipt { untracked: 1.., .. } => "not counted: the agent does not track this service\n",
        Receipt { .. } => "not counted: it came late, or the breaker takes no such report in its state\n",
    }
}

/// What an operator's action did.
pub(crate) fn operated(operation: &Operation, reach: Reach, applied: &Applied) -> String {
    let what = match operation.action {
        Action::ForceOpen => "refuses every call",
        Action::Disable => "lets every call through and records nothing",
        Action::MetricsOnly => "records and never refuses",
        Action::ForceClose => "is closed, and automatic from now on",
        Action::Reset => "is closed, its backoff forgotten, and automatic from now on",
        Action::Deploy => "is being deployed",
    };
    let holds = operation.action.holds();
    let until = match operation.lasting {
        Some(lasting) => format!(" for {}", humantime::format_duration(lasting)),
        None if holds => " until another action".to_owned(),
        None => String::new(),
    };
    let service = visible(&operation.service);
    match reach {
        Reach::Host => format!("{service} {what} on this host{until}\n"),
        Reach::Cluster => format!("{service} {what} in the cluster{until}\n{}", confirmations(applied)),
    }
}

/// On how many hosts an action is applied, and which have not confirmed it.
fn confirmations(Applied { hosts, applied, unconfirmed, .. }: &Applied) -> String {
    let counted = format!("applied on {applied} of {hosts} hosts");
    if unconfirmed.is_empty() {
        return counted + "\n";
    }
    let mut names: Vec<String> = unconfirmed.iter().take(NAMED_MAX).map(|name| visible(name).to_string()).collect();
    names.extend((unconfirmed.len() > NAMED_MAX).then(|| format!("{} more", unconfirmed.len() - NAMED_MAX)));
    format!("{counted}; not confirmed by {}\n", names.join(", "))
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
    let changed = lines("holds from now on:", &reloaded.changed);
    let restart = lines("holds after a restart of the agent:", &reloaded.restart);
    if changed.is_empty() && restart.is_empty() { "nothing has changed\n".to_owned() } else { changed + &restart }
}

/// The cluster as a table.
pub(crate) fn members(members: &[Member], notices: &[Reason], screen: Screen) -> String {
    if members.is_empty() {
        return screen.sentence("The agent knows no cluster: gossip is off.");
    }
    let columns = vec![
        Column::left("NODE", 24),
        Column::left("ZONE", 12),
        Column::left("PRESENCE", 8),
        Column::right("HEARD", 5),
        Column::right("DIGESTS", 7),
    ];
    let mut table = Table::new(columns, "ADDRESS");
    for member in members {
        table.push(vec![
            member.node.as_str().into(),
            member.zone.as_deref().unwrap_or("-").into(),
            presence(member.presence),
            member.heard_ms.map_or("-".to_owned(), brief).into(),
            count(member.digests).into(),
            member.address.as_str().into(),
        ]);
    }
    let notices = notices.iter().map(|notice| screen.inked(&notice.text, Ink::Warning));
    std::iter::once(table.render(screen)).chain(notices).collect()
}

/// An event and when it was heard.
pub(crate) fn event(at: SystemTime, event: &Event) -> String {
    let what = match event {
        Event::Transition { service, from, to, reason, retry_after_ms } => {
            let retry = retry_after_ms.map(|ms| format!("; retry after {}", brief(ms))).unwrap_or_default();
            format!("{service}: {} -> {}: {}{retry}", state(*from), state(*to), reason.text)
        }
        Event::Share { service, share_ppm, why } => {
            let why = match why {
                ShareChange::Borne => "its calls go well",
                ShareChange::Delay => "its calls are delayed",
                ShareChange::Failures => "its calls fail",
            };
            format!("{service}: {} of the calls go: {why}", percent(Some(*share_ppm)))
        }
        Event::Exceeded { service, reason } => format!("{service}: would have tripped: {}", reason.text),
        Event::Opening { service, number, step } => format!("{service}: {}", evidence::step(*number, step)),
        Event::Warning { service, over: true, .. } => format!("{service}: as usual again"),
        Event::Warning { service, first_cause, failing, .. } => {
            format!("{service}: {}", warning(service, first_cause, *failing))
        }
        Event::TooSlow { service, first_cause, exceeded } => {
            format!("{service}: {}", too_slow(service, first_cause, exceeded))
        }
        Event::Deploy { service, deploy } => format!("{service}: is being deployed, {}", self::deploy(deploy)),
        Event::Missed { events } => format!("{events} events were missed: this reader is too slow"),
    };
    format!("{}  {}\n", humantime::format_rfc3339_millis(at), visible(&what))
}

/// What has happened, a line each.
pub(crate) fn events(now: SystemTime, page: &EventsPage) -> String {
    let missed = match page.missed {
        0 => String::new(),
        missed => format!("{missed} earlier events are no longer kept\n"),
    };
    let lines = page.events.iter().map(|recorded| event(recorded.at(now), &recorded.event));
    std::iter::once(missed).chain(lines).collect()
}

/// What is unusual of a service, and why.
pub(crate) fn warning(service: &str, first_cause: &str, failing: bool) -> String {
    let what = if failing { "fails more than usual" } else { "slower than usual" };
    if first_cause == service { what.to_owned() } else { format!("{what}, because {first_cause} is") }
}

/// How slow a service is, and why.
pub(crate) fn too_slow(service: &str, first_cause: &str, exceeded: &LimitExceeded) -> String {
    if first_cause == service { exceeded.to_string() } else { format!("{exceeded}, because {first_cause} is slow") }
}

/// Who deploys a service, and for how long.
pub(crate) fn deploy(deploy: &Deploy) -> String {
    let said = deploy.reason.as_ref().map(|said| format!(": {said}")).unwrap_or_default();
    format!("for {}, by uid {}{said}", brief(deploy.ends_in_ms), deploy.uid)
}

fn presence(presence: Presence) -> Cell {
    match presence {
        Presence::Myself => Cell::inked("this", Ink::Good),
        Presence::Live => Cell::inked("live", Ink::Good),
        Presence::Silent => Cell::inked("silent", Ink::Bad),
        Presence::Left => Cell::inked("left", Ink::Special),
    }
}

/// Most hosts named in one line.
const NAMED_MAX: usize = 5;

#[cfg(test)]
mod tests;
