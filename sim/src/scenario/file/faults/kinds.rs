//! The kinds of faults: the key of each, what may stand beside it, and how its value is read.
//!
//! A fault of services that names a range of them (`backend-1..backend-200`) is as many faults.

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::{Found, Section};
use breaker_agent::config::yaml::tree::Value;

use super::super::groups;
use super::super::services::service_named;
use super::Reader;
use super::operations::{clock_skew, join, leave, operator};
use crate::plan::{Cuts, Down, FaultKind, HostEffect};
use crate::scenario::file::scalar::{duration, percentage_of, rate, required, share, text, unknown, word};

/// A kind of fault.
pub(super) struct Kind {
    pub(super) key: &'static str,
    /// A second key that this kind knows.
    pub(super) beside: Option<&'static str>,
    pub(super) length: Length,
    pub(super) read: for<'a, 'f> fn(&mut Reader<'a, 'f>, &Found<'a>, &Section<'a>) -> Option<Vec<FaultKind>>,
}

/// Whether a fault has a `for`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Length {
    /// Without it, the fault stays.
    Free,
    /// It is required, for this reason.
    Needed(&'static str),
    /// It is not allowed; the text says what to write instead.
    None(&'static str),
}

pub(super) const KINDS: &[Kind] = &[
    Kind { key: "service_down", beside: Some("mode"), length: Length::Free, read: service_down },
    Kind { key: "service_errors", beside: Some("mode"), length: Length::Free, read: service_errors },
    Kind { key: "not_found", beside: None, length: Length::Free, read: not_found },
    Kind { key: "rate_limit", beside: Some("retry_after"), length: Length::Free, read: rate_limit },
    Kind { key: "service_slow", beside: None, length: Length::Free, read: service_slow },
    Kind { key: "capacity", beside: None, length: Length::Free, read: capacity },
    Kind { key: "demand", beside: None, length: Length::Free, read: demand },
    Kind { key: "partition", beside: Some("only"), length: Length::Free, read: partition },
    Kind { key: "one_way", beside: None, length: Length::Free, read: one_way },
    Kind { key: "sick_host", beside: Some("fails"), length: Length::Free, read: sick_host },
    Kind { key: "liar", beside: Some("service"), length: Length::Free, read: liar },
    Kind { key: "loss", beside: None, length: Length::Free, read: loss },
    Kind { key: "duplicate", beside: None, length: Length::Free, read: duplicate },
    Kind { key: "reorder", beside: None, length: Length::Free, read: reorder },
    Kind { key: "delay", beside: None, length: Length::Free, read: delay },
    Kind { key: "crash", beside: Some("restart_after"), length: Length::None(CRASH_INSTEAD), read: crash },
    Kind { key: "pause", beside: None, length: Length::Needed(PAUSE_NEEDS), read: pause },
    Kind { key: "rolling_restart", beside: None, length: Length::None(ROLLING_INSTEAD), read: rolling_restart },
    Kind { key: "gossip_dead", beside: None, length: Length::Free, read: gossip_dead },
    Kind { key: "operator", beside: None, length: Length::Free, read: operator },
    Kind { key: "join", beside: None, length: Length::None("use leave to stop the hosts again"), read: join },
    Kind { key: "leave", beside: None, length: Length::None("use crash if the hosts restart"), read: leave },
    Kind { key: "clock_skew", beside: None, length: Length::None("it lasts for the whole run"), read: clock_skew },
];

const CRASH_INSTEAD: &str = "set restart_after if the host restarts";
const PAUSE_NEEDS: &str = "use crash for a host that never resumes";
const ROLLING_INSTEAD: &str = "it ends with the last host";

fn service_down<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, section: &Section<'a>) -> Option<Vec<FaultKind>> {
    let services = service_named(value, reader.stage.endpoints, reader.findings);
    let mode = mode(reader, section)?;
    Some(services?.into_iter().map(|service| FaultKind::ServiceDown { service, mode }).collect())
}

fn mode<'a>(reader: &mut Reader<'a, '_>, section: &Section<'a>) -> Option<Down> {
    section.found("mode").map_or(Some(Down::Refuse), |found| {
        word(&found, reader.findings, "refuse or hang", |scalar| match scalar.text.as_str() {
            "refuse" => Some(Down::Refuse),
            "hang" => Some(Down::Hang),
            _ => None,
        })
    })
}

fn service_errors<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, section: &Section<'a>) -> Option<Vec<FaultKind>> {
    let mode = mode(reader, section);
    let (((services, rate), hosts), mode) = of_callers(reader, value, "rate", share).zip(mode)?;
    let fault = |service| match hosts.clone() {
        Some((hosts, caller)) => {
            FaultKind::PerHost { service, hosts, caller, effect: HostEffect::Errors { rate, mode } }
        }
        None => FaultKind::ServiceErrors { service, rate, mode },
    };
    Some(services.into_iter().map(fault).collect())
}

fn not_found<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    let services = service_named(value, reader.stage.endpoints, reader.findings)?;
    Some(services.into_iter().map(|service| FaultKind::NotFound { service }).collect())
}

fn rate_limit<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, section: &Section<'a>) -> Option<Vec<FaultKind>> {
    let wait = section.found("retry_after").map_or(Some(None), |found| duration(&found, reader.findings).map(Some));
    let (((services, to), hosts), retry_after) = of_callers(reader, value, "to", rate).zip(wait)?;
    let fault = |service| match hosts.clone() {
        Some((hosts, caller)) => {
            FaultKind::PerHost { service, hosts, caller, effect: HostEffect::Quota { to, retry_after } }
        }
        None => FaultKind::RateLimit { service, to, retry_after },
    };
    Some(services.into_iter().map(fault).collect())
}

fn service_slow<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    let (services, by) = of_service(reader, value, "by", duration)?;
    Some(services.into_iter().map(|service| FaultKind::ServiceSlow { service, by }).collect())
}

fn capacity<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    let (services, to) = of_service(reader, value, "to", share)?;
    Some(services.into_iter().map(|service| FaultKind::Capacity { service, to }).collect())
}

/// `300%`, or `{service: NAME, to: 300%}`.
fn demand<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    let factor = |found: &Found<'_>, findings: &mut Findings| {
        word(found, findings, "a percentage of the usual demand such as 300%, up to 10000%", percentage_of)
    };
    if !matches!(value.node.value, Value::Map(_)) {
        return Some(vec![FaultKind::Demand { target: None, to: factor(value, reader.findings)? }]);
    }
    let section = value.section(&["service", "to"], reader.findings);
    let to = required(value, &section, "to", reader.findings).and_then(|found| factor(&found, reader.findings));
    let service = required(value, &section, "service", reader.findings)?;
    let name = text(&service, reader.findings, "the name of a service or an application")?;
    let entries: Vec<_> = reader.stage.entries.iter().map(String::as_str).collect();
    if !entries.contains(&name) {
        unknown(&service, reader.findings, "service with callers or application with users named", name, &entries);
        return None;
    }
    Some(vec![FaultKind::Demand { target: Some(name.to_owned()), to: to? }])
}

/// The services of a fault, and its strength.
type Target<T> = (Vec<String>, T);

type Read<T> = fn(&Found<'_>, &mut Findings) -> Option<T>;

/// `{service: NAME, KEY: VALUE}`.
fn of_service<'a, T>(reader: &mut Reader<'a, '_>, value: &Found<'a>, key: &str, read: Read<T>) -> Option<Target<T>> {
    let section = value.section(&["service", key], reader.findings);
    target(reader, value, &section, key, read)
}

/// The hosts that a fault singles out, and the name of one caller on them.
type Victims = (Vec<usize>, Option<String>);

/// The same, with optional `hosts` and `caller`.
fn of_callers<'a, T>(
    reader: &mut Reader<'a, '_>,
    value: &Found<'a>,
    key: &str,
    read: Read<T>,
) -> Option<(Target<T>, Option<Victims>)> {
    let section = value.section(&["service", key, "hosts", "caller"], reader.findings);
    let hosts = section.found("hosts").map(|found| reader.stage.endpoints.set_of_hosts(&found, reader.findings));
    let caller = section.found("caller").map(|found| named_caller(reader, &found));
    let target = target(reader, value, &section, key, read)?;
    let victims = match (hosts, caller) {
        (None, None) => None,
        (Some(hosts), None) => Some((hosts?, None)),
        (None, Some(caller)) => Some(caller?),
        (Some(hosts), Some(caller)) => Some((hosts?, caller?.1)),
    };
    Some((target, victims))
}

fn named_caller<'a>(reader: &mut Reader<'a, '_>, found: &Found<'a>) -> Option<Victims> {
    let (name, callers) = (text(found, reader.findings, "the name of a caller")?, reader.stage.callers);
    let Some(line) = callers.iter().find(|line| line.routing.caller.as_deref() == Some(name)) else {
        let mut known: Vec<_> = callers.iter().filter_map(|line| line.routing.caller.as_deref()).collect();
        known.dedup();
        unknown(found, reader.findings, "caller", name, &known);
        return None;
    };
    let hosts = if line.hosts.is_empty() { (0..reader.stage.endpoints.hosts()).collect() } else { line.hosts.clone() };
    Some((hosts, Some(name.to_owned())))
}

fn target<'a, T>(
    reader: &mut Reader<'a, '_>,
    value: &Found<'a>,
    section: &Section<'a>,
    key: &str,
    read: Read<T>,
) -> Option<Target<T>> {
    let service = required(value, section, "service", reader.findings);
    let amount = required(value, section, key, reader.findings);
    let services = service_named(&service?, reader.stage.endpoints, reader.findings);
    let amount = read(&amount?, reader.findings);
    Some((services?, amount?))
}

fn partition<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, section: &Section<'a>) -> Option<Vec<FaultKind>> {
    let groups = groups::partition(reader.stage.endpoints, value, reader.findings);
    let cuts = section.found("only").map_or(Some(Cuts::All), |found| {
        word(&found, reader.findings, "gossip or calls", |scalar| match scalar.text.as_str() {
            "gossip" => Some(Cuts::Gossip),
            "calls" => Some(Cuts::Calls),
            _ => None,
        })
    });
    Some(vec![FaultKind::Partition { groups: groups?, cuts: cuts? }])
}

fn one_way<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    let section = value.section(&["from", "to"], reader.findings);
    let from = required(value, &section, "from", reader.findings);
    let to = required(value, &section, "to", reader.findings);
    let [from, to] = groups::ends(reader.stage.endpoints, &[from?, to?], reader.findings)?;
    Some(vec![FaultKind::OneWay { from, to }])
}

fn sick_host<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, section: &Section<'a>) -> Option<Vec<FaultKind>> {
    let hosts = reader.stage.endpoints.set_of_hosts(value, reader.findings);
    let fails = section.found("fails").map_or(Some(1.0), |found| share(&found, reader.findings));
    Some(vec![FaultKind::SickHost { hosts: hosts?, fails: fails? }])
}

fn liar<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, section: &Section<'a>) -> Option<Vec<FaultKind>> {
    let hosts = reader.stage.endpoints.set_of_hosts(value, reader.findings);
    let service = required(&reader.line, section, "service", reader.findings)?;
    let services = service_named(&service, reader.stage.endpoints, reader.findings)?;
    let hosts = hosts?;
    Some(services.into_iter().map(|service| FaultKind::Liar { hosts: hosts.clone(), service }).collect())
}

fn loss<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    Some(vec![FaultKind::Loss { share: share(value, reader.findings)? }])
}

fn duplicate<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    Some(vec![FaultKind::Duplicate { share: share(value, reader.findings)? }])
}

fn reorder<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    Some(vec![FaultKind::Reorder { share: share(value, reader.findings)? }])
}

fn delay<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    Some(vec![FaultKind::Delay { by: only(reader, value, "by")? }])
}

fn crash<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, section: &Section<'a>) -> Option<Vec<FaultKind>> {
    let hosts = reader.stage.endpoints.set_of_hosts(value, reader.findings);
    let after = section.found("restart_after").map(|found| duration(&found, reader.findings));
    Some(vec![FaultKind::Crash { hosts: hosts?, restart_after: after.map_or(Some(None), |after| after.map(Some))? }])
}

fn pause<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    Some(vec![FaultKind::Pause { hosts: reader.stage.endpoints.set_of_hosts(value, reader.findings)? }])
}

fn gossip_dead<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    Some(vec![FaultKind::GossipDead { hosts: reader.stage.endpoints.set_of_hosts(value, reader.findings)? }])
}

fn rolling_restart<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, _: &Section<'a>) -> Option<Vec<FaultKind>> {
    Some(vec![FaultKind::RollingRestart { every: only(reader, value, "every")? }])
}

/// `{KEY: DURATION}`.
fn only<'a>(reader: &mut Reader<'a, '_>, value: &Found<'a>, key: &str) -> Option<std::time::Duration> {
    let section = value.section(&[key], reader.findings);
    let below = required(value, &section, key, reader.findings)?;
    duration(&below, reader.findings)
}
