//! Reads the applications, and derives the rates of their calls from the requests that reach them.

use std::time::Duration;

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::{Found, Section};
use breaker_agent::config::yaml::tree::{Value, quoted};
use breaker_agent::core::name::ServiceName;

use super::hosts::{Endpoints, items};
use super::scalar::{count, duration, percentage_of, rate, required, switch, time, word};
use super::services::{self, QUEUE_MAX, WORKERS};
use super::{pattern, routing};
use crate::metric::plain;
use crate::plan::application::{Application, Step, Users};
use crate::plan::{Callers, Scenario};

/// Adds the applications and their calls to a scenario that has its other callers.
pub(super) fn add(found: &Found<'_>, places: &Endpoints, scenario: &mut Scenario, findings: &mut Findings) {
    let mut waiting = Vec::new();
    for (key, below) in found.entries(findings) {
        if waiting.len() == APPLICATIONS_MAX {
            return found.complain(findings, format!("expected at most {APPLICATIONS_MAX} applications"));
        }
        match ServiceName::parse(&key.text) {
            Ok(_) => waiting.extend(application(&key.text, &below, places, findings)),
            Err(error) => findings.add(key.position, &below.key, error.to_string()),
        }
    }
    while let Some(next) = waiting.iter().position(|it| caller_of(it, &waiting).is_none()) {
        let mut application = waiting.remove(next);
        let from_callers = scenario.demand(&application.name) / application.hosts.len() as f64;
        for step in &mut application.calls {
            let requests = from_callers + application.users.map_or(0.0, |users| users.rate);
            let rate = step.share * requests / step.instances.len() as f64;
            for callers in &mut step.instances {
                (callers.rate, callers.hosts) = (rate, application.hosts.clone());
                scenario.callers.push(callers.clone());
            }
        }
        scenario.applications.push(application);
    }
    // Each of the rest has a caller among the rest, so following the callers leads into a cycle.
    if let Some(member) = std::iter::successors(waiting.first(), |it| caller_of(it, &waiting)).nth(waiting.len()) {
        found.complain(
            findings,
            format!("expected no cycle, but the calls of {} lead back to it", quoted(&member.name)),
        );
    }
}

fn caller_of<'a>(called: &Application, among: &'a [Application]) -> Option<&'a Application> {
    among.iter().find(|it| it.reached().any(|service| *service == called.name))
}

fn application(name: &str, found: &Found<'_>, places: &Endpoints, findings: &mut Findings) -> Option<Application> {
    let section = found.section(
        &["hosts", "workers", "declares_workers", "queue", "latency", "users", "calls", "eject_after", "scope"],
        findings,
    );
    let eject_after = section.found("eject_after").map_or(Some(None), |found| time(&found, findings).map(Some));
    let all = || Some((0..places.hosts()).collect());
    let hosts = section.found("hosts").map_or_else(all, |found| places.set_of_hosts(&found, findings));
    let workers = required(found, &section, "workers", findings).and_then(|found| count(&found, findings, &WORKERS));
    let declares_workers = section.found("declares_workers").map_or(Some(true), |found| switch(&found, findings));
    let has_scope = section.found("scope").map_or(Some(false), |found| switch(&found, findings));
    let queue = section.found("queue").map_or(Some(QUEUE), |found| count(&found, findings, &(0..=QUEUE_MAX)));
    let latency = section.found("latency").map_or(Some(LATENCY), |found| time(&found, findings));
    let users = section.found("users").map_or(Some(None), |found| users(&found, findings).map(Some));
    let is_service = places.service_names().contains(&name);
    // An invalid rate of users has been reported, and then limits no call.
    let requests = users.map_or(Some(f64::INFINITY), |users| users.map(|it| it.rate)).filter(|_| !is_service);
    let calls = section.found("calls").map_or(Some(Vec::new()), |found| calls(&found, requests, places, findings));
    let (workers, users) = (workers?, users?);
    if users.is_none() && !is_service {
        found.complain(findings, format!("expected the key users, or a service named {}", quoted(name)));
        return None;
    }
    if places.instances_of(name) != [name] {
        found.complain(findings, "expected a service without instances: the hosts of an application are its instances");
        return None;
    }
    Some(Application {
        name: name.to_owned(),
        hosts: hosts?,
        workers,
        declares_workers: declares_workers?,
        has_scope: has_scope?,
        queue: queue?,
        latency: latency?,
        users,
        eject_after: eject_after?,
        calls: calls?,
    })
}

fn users(found: &Found<'_>, findings: &mut Findings) -> Option<Users> {
    let section = found.section(&["rate", "timeout"], findings);
    let rate = required(found, &section, "rate", findings).and_then(|found| rate(&found, findings));
    let timeout = section.found("timeout").map_or(Some(USER_TIMEOUT), |found| duration(&found, findings));
    Some(Users { rate: rate?, timeout: timeout? })
}

/// `requests` is the rate per host, if all of them come from users.
fn calls(found: &Found<'_>, requests: Option<f64>, places: &Endpoints, findings: &mut Findings) -> Option<Vec<Step>> {
    if !matches!(found.node.value, Value::List(_)) {
        found.refuse(findings, "a list of calls");
        return None;
    }
    let mut calls = Vec::new();
    for item in items(found) {
        calls.extend(steps(&item, requests, places, findings).unwrap_or_default());
        if calls.len() > CALLS_MAX {
            found.complain(findings, format!("expected at most {CALLS_MAX} calls"));
            return None;
        }
    }
    Some(calls)
}

/// Reads one call, or one for each service of a range.
fn steps(found: &Found<'_>, requests: Option<f64>, places: &Endpoints, findings: &mut Findings) -> Option<Vec<Step>> {
    let keys = ["service", "share", "rate", "optional", "timeout", "declares_timeout", "retries", "blocking"];
    let section = found.section(&[&keys[..], &routing::KEYS, &pattern::KEYS].concat(), findings);
    let is_optional = section.found("optional").map_or(Some(false), |found| switch(&found, findings));
    let share = share(&section, requests, findings);
    let call = services::call(&section, places, findings);
    let names = services::written_services(&required(found, &section, "service", findings)?, places, findings)?;
    let (share, is_optional, call) = (share?, is_optional?, Callers { uses_workers: true, ..call? });
    let step = |service: &String| {
        Some(Step { share, is_optional, instances: routing::balanced(found, &call, service, places, findings)? })
    };
    names.iter().map(step).collect()
}

/// Reads the share of the requests that make a call. A `rate` gives it too.
fn share(section: &Section<'_>, requests: Option<f64>, findings: &mut Findings) -> Option<f64> {
    match (section.found("share"), section.found("rate")) {
        (None, None) => Some(1.0),
        (Some(found), None) => word(&found, findings, "a percentage above 0%, up to 100%", |scalar| {
            percentage_of(scalar).filter(|share| *share > 0.0 && *share <= 1.0)
        }),
        (share, Some(found)) => {
            let rate = rate(&found, findings)?;
            let error = match requests {
                _ if share.is_some() => "expected either share or rate, got both".to_owned(),
                None => {
                    "expected share: only an application that has users and is not a service takes a rate".to_owned()
                }
                Some(requests) if rate > requests => {
                    format!(
                        "expected at most the users' rate of {}/s; fan_out adds calls to a request",
                        plain(requests)
                    )
                }
                Some(requests) => return Some(rate / requests),
            };
            found.complain(findings, error);
            None
        }
    }
}

const QUEUE: usize = 100;
const LATENCY: Duration = Duration::from_millis(5);
const USER_TIMEOUT: Duration = Duration::from_secs(2);

/// These limits keep the calls of all applications to about as many as a scenario's other callers.
pub(crate) const APPLICATIONS_MAX: usize = 32;
pub(crate) const CALLS_MAX: usize = 32;
