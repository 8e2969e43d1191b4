//! Reads the faults of a cluster's operation: operators' commands, hosts that join and leave, and skewed clocks.

use breaker_agent::config::yaml::section::{Found, Section, one_of};
use breaker_client::wire::Action;

use super::super::services::service_named;
use super::Reader;
use crate::plan::{Command, FaultKind};
use crate::scenario::file::agent::agent;
use crate::scenario::file::scalar::{duration, required, text, time};

/// `{run: force-open, service: payments, host: h1}`. The command runs on each host named, or on h0.
pub(super) fn operator<'a>(
    reader: &mut Reader<'a, '_>,
    value: &Found<'a>,
    line: &Section<'a>,
) -> Option<Vec<FaultKind>> {
    let section = value.section(&["run", "service", "host", "agent"], reader.findings);
    let endpoints = reader.stage.endpoints;
    let hosts = section.found("host").map_or(Some(vec![0]), |found| endpoints.set_of_hosts(&found, reader.findings))?;
    let run = required(value, &section, "run", reader.findings)?;
    let names: Vec<&str> = Command::ACTIONS.iter().map(|(name, _)| *name).chain(["reload", "rotate-keys"]).collect();
    let name = text(&run, reader.findings, &one_of(&names))?;
    let action = Command::ACTIONS.iter().find(|(known, _)| *known == name).map(|(_, action)| *action);
    let commands = match (action, name) {
        (Some(action), _) => {
            let service = required(value, &section, "service", reader.findings)?;
            let services = service_named(&service, endpoints, reader.findings)?;
            services.into_iter().map(|service| Command::ClusterOverride { action, service }).collect()
        }
        (None, "reload") => {
            vec![Command::Reload(section.found("agent").map(|found| Box::new(agent(&found, reader.findings))))]
        }
        (None, "rotate-keys") => vec![Command::RotateKeys],
        (None, _) => {
            run.refuse(reader.findings, &one_of(&names));
            return None;
        }
    };
    if let Some(found) = section.found("agent").filter(|_| name != "reload") {
        found.complain(reader.findings, format!("{name} takes no configuration"));
    }
    match (action, line.found("for"), section.found("service")) {
        (None, _, Some(service)) => service.complain(reader.findings, format!("{name} takes no service")),
        (Some(Action::Deploy), None, _) => {
            reader.line.complain(reader.findings, "expected the key for: a deploy needs a duration");
        }
        (_, Some(length), _) if !action.is_some_and(Action::holds) => {
            length.complain(reader.findings, format!("{name} has no duration"));
        }
        _ => {
            let on = |host| commands.iter().map(move |command| FaultKind::Operator { host, command: command.clone() });
            return Some(hosts.into_iter().flat_map(on).collect());
        }
    }
    None
}

pub(super) fn join<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    Some(vec![FaultKind::Join { hosts: reader.stage.endpoints.set_of_hosts(value, reader.findings)? }])
}

pub(super) fn leave<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    Some(vec![FaultKind::Leave { hosts: reader.stage.endpoints.set_of_hosts(value, reader.findings)? }])
}

/// `{hosts: h3, ahead: 1h}` or `{hosts: h3, behind: 500ms}`.
pub(super) fn clock_skew<'a>(
    reader: &mut Reader<'a, '_>,
    value: &Found<'a>,
    line: &Section<'a>,
) -> Option<Vec<FaultKind>> {
    let at = line.found("at")?;
    // An invalid time has already been reported.
    if time(&at, &mut Default::default()).is_some_and(|at| !at.is_zero()) {
        at.complain(reader.findings, "expected 0s: a clock is skewed for the whole run");
        return None;
    }
    let section = value.section(&["hosts", "ahead", "behind"], reader.findings);
    let hosts = required(value, &section, "hosts", reader.findings)?;
    let hosts = reader.stage.endpoints.set_of_hosts(&hosts, reader.findings)?;
    let (by, sign) = match (section.found("ahead"), section.found("behind")) {
        (Some(by), None) => (by, 1),
        (None, Some(by)) => (by, -1),
        (None, None) | (Some(_), Some(_)) => {
            value.complain(reader.findings, "expected either ahead or behind");
            return None;
        }
    };
    let ahead_ms = sign * i64::try_from(duration(&by, reader.findings)?.as_millis()).ok()?;
    Some(vec![FaultKind::ClockSkew { hosts, ahead_ms }])
}
