//! The services of a scenario and their callers.
//!
//! A size can be written as a number (`240/s`, 200 calls) or relative to the demand, which is what all callers of a
//! service ask for when nothing fails: `capacity: 120%` of the demand, `warmup: {from: 30%, work: 60s}` of it, and a
//! queue that holds what the service serves in `800ms`. Numbers make a scenario of one size, shares follow `--hosts`.
//!
//! `backend-1..backend-200` names 200 services at once, with equal settings and callers; faults can name them so too.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::{Found, Section};
use breaker_agent::config::yaml::tree::{Scalar, Value, quoted};
use breaker_agent::core::name::ServiceName;
use breaker_agent::core::outcome::Kind;

use super::hosts::{Endpoints, REST, host_number};
use super::scalar::{
    count, count_of, decimal, duration, duration_of, percentage_of, rate, rate_of, required, share, switch, text,
    unknown, word,
};
use super::{pattern, routing};
use crate::metric::plain;
use crate::plan::{Callers, Service, Shape, Warmup};

/// The names of a map of services, with where each is described.
pub(super) fn names<'a>(found: &Found<'a>, zones: &[&str], findings: &mut Findings) -> BTreeMap<String, Found<'a>> {
    let mut services = BTreeMap::new();
    for (key, below) in found.entries(findings) {
        let names = expanded(&key.text).inspect_err(|wrong| findings.add(key.position, &below.key, wrong));
        for name in names.unwrap_or_default() {
            let wrong = match ServiceName::parse(&name) {
                Err(error) => Some(error.to_string()),
                Ok(_) if host_number(&name).is_some() || name == REST || zones.contains(&name.as_str()) => {
                    Some(format!("{} is already the name of a host or zone", quoted(&name)))
                }
                Ok(_) if services.contains_key(&name) => Some(format!("{} is defined twice", quoted(&name))),
                Ok(_) => None,
            };
            match wrong {
                Some(wrong) => findings.add(key.position, &below.key, wrong),
                None => drop(services.insert(name, below.clone())),
            }
        }
    }
    if services.len() > SERVICES_MAX {
        found.complain(findings, format!("expected at most {SERVICES_MAX} services, got {}", services.len()));
    }
    services
}

/// Whether a scenario reads this name as one service, and not as hosts or a range.
pub(crate) fn is_service_name(name: &str) -> bool {
    host_number(name).is_none() && name != REST && expanded(name).is_ok_and(|names| names == [name])
}

/// `backend-1..backend-3` is three names, and `web-01..web-12` twelve of two digits; any other name is itself.
fn expanded(text: &str) -> Result<Vec<String>, String> {
    let numbered = |name: &str| {
        let digits = name.len() - name.trim_end_matches(|c: char| c.is_ascii_digit()).len();
        let (stem, number) = name.split_at(name.len() - digits);
        let width = if number.starts_with('0') { digits } else { 1 };
        Some((stem.to_owned(), width, number.parse::<u32>().ok()?))
    };
    let range = text.split_once("..").and_then(|(first, last)| Some((numbered(first)?, numbered(last)?)));
    match range {
        Some(((stem, width, first), (same, of_last, last))) if stem == same => {
            if first > last {
                return Err(format!("expected the lower number first, got {}", quoted(text)));
            }
            let width = width.max(of_last);
            // Stop one past the limit, so that the caller notices the excess.
            Ok((first..=last).take(SERVICES_MAX + 1).map(|number| format!("{stem}{number:0width$}")).collect())
        }
        _ => Ok(vec![text.to_owned()]),
    }
}

/// What a service is like, given the calls a second that its callers make. They are unknown if a caller is invalid, and a
/// size that depends on them then adds no error of its own.
///
/// Returns it with its `failure_kind`.
pub(super) fn service(
    found: &Found<'_>,
    demand: Option<f64>,
    findings: &mut Findings,
) -> Option<(Service, Option<String>)> {
    let section = found.section(&SERVICE_KEYS, findings);
    let errors = section.found("errors").map_or(Some(0.0), |found| share(&found, findings));
    let kind = section.found("failure_kind").map_or(Some(None), |found| {
        let read = |scalar: &Scalar| Kind::parse(&scalar.text).is_ok().then(|| Some(scalar.text.clone()));
        word(&found, findings, "a kind of failure such as OperationalError", read)
    });
    let latency = section.found("latency").map_or(Some(LATENCY), |found| duration(&found, findings));
    let shape = shape(&section, findings);
    let capacity = match (section.found("workers"), section.found("capacity")) {
        (None, _) => calls_a_second(&required(found, &section, "capacity", findings)?, demand, findings),
        (Some(_), None) => {
            shape.zip(latency).and_then(|(shape, median)| Some(shape.workers? as f64 / shape.mean(median)))
        }
        (Some(_), Some(capacity)) => {
            capacity.complain(findings, "expected capacity or workers: a pool's capacity follows from its latency");
            None
        }
    };
    let queue = section.found("queue").map_or(Some(QUEUE), |found| queue(&found, capacity, findings));
    let warmup = section.found("warmup").map(|found| warmup(&found, demand, findings));
    let warmup = warmup.map_or(Some(None), |warmup| warmup.map(Some));
    let (capacity, latency, shape, queue) = (capacity?, latency?, shape?, queue?);
    Some((Service { capacity, latency, shape, queue, warmup: warmup?, errors: errors? }, kind?))
}

fn shape(section: &Section<'_>, findings: &mut Findings) -> Option<Shape> {
    let default = Shape::default();
    let workers = section.found("workers").map_or(Some(None), |found| count(&found, findings, &WORKERS).map(Some));
    let spread = section.found("spread").map_or(Some(default.spread), |found| {
        let read = |scalar: &Scalar| decimal(&scalar.text).filter(|spread| (0.0..=2.0).contains(spread));
        word(&found, findings, "a number from 0 to 2, such as 0.3", read)
    });
    let cache_hits = section.found("cache_hits").map_or(Some(default.cache_hits), |found| share(&found, findings));
    Some(Shape { workers: workers?, spread: spread?, cache_hits: cache_hits?, ..default })
}

/// A rate, or a share of the demand.
fn calls_a_second(found: &Found<'_>, demand: Option<f64>, findings: &mut Findings) -> Option<f64> {
    let expected =
        "a rate above zero such as 240/s, up to 100000/s, or a percentage of the demand such as 120%, up to 10000%";
    let share = |scalar: &Scalar| percentage_of(scalar).filter(|share| *share > 0.0);
    match word(found, findings, expected, |scalar| {
        rate_of(scalar).map(Size::Absolute).or_else(|| share(scalar).map(Size::Relative))
    })? {
        Size::Absolute(rate) => Some(rate),
        Size::Relative(share) => of_demand(found, share, demand?, findings),
    }
}

/// A size as it is written.
enum Size {
    Absolute(f64),
    /// A factor of a rate.
    Relative(f64),
}

fn of_demand(found: &Found<'_>, factor: f64, demand: f64, findings: &mut Findings) -> Option<f64> {
    if demand <= 0.0 {
        found.complain(findings, "expected an absolute size: nobody calls this service, so it has no demand");
    }
    (demand > 0.0).then_some(factor * demand)
}

fn queue(found: &Found<'_>, capacity: Option<f64>, findings: &mut Findings) -> Option<usize> {
    let expected = format!("a number of calls from 0 to {QUEUE_MAX}, or the time to serve them such as 800ms");
    let calls = |scalar: &Scalar| count_of(scalar).filter(|calls| *calls <= QUEUE_MAX).map(|calls| calls as f64);
    match word(found, findings, &expected, |scalar| calls(scalar).map(Size::Absolute).or_else(|| seconds(scalar)))? {
        Size::Absolute(calls) => Some(calls as usize),
        Size::Relative(seconds) => {
            calls_within(found, (seconds * capacity?).ceil(), capacity?, 0.0..=QUEUE_MAX as f64, findings)
                .map(|calls| calls as usize)
        }
    }
}

fn warmup(found: &Found<'_>, demand: Option<f64>, findings: &mut Findings) -> Option<Warmup> {
    let section = found.section(&["from", "work"], findings);
    let from = required(found, &section, "from", findings);
    let work = required(found, &section, "work", findings);
    let from = calls_a_second(&from?, demand, findings);
    let expected =
        format!("a number of calls from 1 to {WORK_MAX}, or the time of the demand that makes them such as 60s");
    let (work, calls) = (work?, |scalar: &Scalar| decimal(&scalar.text).filter(|work| (1.0..=WORK_MAX).contains(work)));
    let work =
        match word(&work, findings, &expected, |scalar| seconds(scalar).or_else(|| calls(scalar).map(Size::Absolute)))?
        {
            Size::Absolute(calls) => calls,
            Size::Relative(seconds) => {
                let calls = of_demand(&work, seconds, demand?, findings)?;
                calls_within(&work, calls, demand?, 1.0..=WORK_MAX, findings)?
            }
        };
    Some(Warmup { from: from?, work })
}

fn seconds(scalar: &Scalar) -> Option<Size> {
    duration_of(scalar).map(|time| Size::Relative(time.as_secs_f64()))
}

/// Checks the number of calls that a time amounts to at `rate`.
fn calls_within(
    found: &Found<'_>,
    calls: f64,
    rate: f64,
    range: RangeInclusive<f64>,
    findings: &mut Findings,
) -> Option<f64> {
    if !range.contains(&calls) {
        let (least, most) = range.clone().into_inner();
        found.complain(
            findings,
            format!("expected {least} to {most} calls, but this time is {} calls at {}/s", plain(calls), plain(rate)),
        );
    }
    range.contains(&calls).then_some(calls)
}

/// Reads the callers, expanding ranges of services.
pub(super) fn callers(found: &Found<'_>, places: &Endpoints, findings: &mut Findings) -> Vec<Callers> {
    let Value::List(nodes) = &found.node.value else {
        if found.node.value != Value::Nothing {
            found.refuse(findings, "a list of callers");
        }
        return Vec::new();
    };
    let mut callers = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        let line = found.below(&index.to_string(), node);
        let processes = callers.iter().map(|line: &Callers| line.routing.processes.end).max().unwrap_or(0);
        callers.extend(callers_of(&line, places, processes, findings).unwrap_or_default());
        if callers.len() > CALLERS_MAX {
            found.complain(findings, format!("expected at most {CALLERS_MAX} callers, a service each"));
            return Vec::new();
        }
    }
    callers
}

/// `processes` counts those of the preceding callers.
fn callers_of(
    found: &Found<'_>,
    places: &Endpoints,
    processes: usize,
    findings: &mut Findings,
) -> Option<Vec<Callers>> {
    let keys = [
        "service",
        "rate",
        "timeout",
        "declares_timeout",
        "retries",
        "hosts",
        "blocking",
        "workers",
        "processes",
        "name",
    ];
    let section = found.section(&[&keys[..], &routing::KEYS, &pattern::KEYS].concat(), findings);
    let service = required(found, &section, "service", findings);
    let rate_found = required(found, &section, "rate", findings);
    let call = call(&section, places, findings);
    let hosts = section.found("hosts").map_or(Some(Vec::new()), |found| places.set_of_hosts(&found, findings));
    let services = written_services(&service?, places, findings);
    let workers = section.found("workers").map_or(Some(None), |found| count(&found, findings, &WORKERS).map(Some));
    let own =
        section.found("processes").map_or(Some(0), |found| own_processes(&found, call.as_ref()?, processes, findings));
    let name = section
        .found("name")
        .map_or(Some(None), |found| text(&found, findings, "a name").map(|it| Some(it.to_owned())));
    let mut line = Callers { rate: rate(&rate_found?, findings)?, hosts: hosts?, ..call? };
    line.pattern.workers = workers?;
    (line.routing.processes, line.routing.caller) = (processes..processes + own?, name?);
    let balanced = |service: &String| routing::balanced(found, &line, service, places, findings);
    Some(services?.iter().map(balanced).collect::<Option<Vec<_>>>()?.concat())
}

fn own_processes(found: &Found<'_>, call: &Callers, earlier: usize, findings: &mut Findings) -> Option<usize> {
    let own = count(found, findings, &(1..=PROCESSES_MAX))?;
    if call.routing.choice.is_none() {
        found.complain(findings, "expected choose or balance, because only those depend on the process");
    } else if earlier + own > PROCESSES_MAX {
        found.complain(findings, format!("expected at most {PROCESSES_MAX} processes for all callers together"));
    }
    (call.routing.choice.is_some() && earlier + own <= PROCESSES_MAX).then_some(own)
}

/// Reads how a call is made. The result has no service, rate or hosts yet.
pub(super) fn call(section: &Section<'_>, places: &Endpoints, findings: &mut Findings) -> Option<Callers> {
    let timeout = section.found("timeout").map_or(Some(TIMEOUT), |found| duration(&found, findings));
    let declares_timeout = section.found("declares_timeout").map_or(Some(true), |found| switch(&found, findings));
    let retries = section.found("retries").map_or(Some(0), |found| count(&found, findings, &RETRIES));
    let is_blocking = section.found("blocking").map_or(Some(false), |found| switch(&found, findings));
    let routing = routing::read(section, retries, places, findings);
    Some(Callers {
        service: String::new(),
        rate: 0.0,
        pattern: pattern::read(section, timeout, findings)?,
        timeout: timeout?,
        declares_timeout: declares_timeout?,
        retries: u32::try_from(retries?).ok()?,
        routing: routing?,
        is_blocking: is_blocking?,
        hosts: Vec::new(),
        uses_workers: false,
    })
}

/// The services a word names. A service with instances stands for those.
pub(super) fn service_named(found: &Found<'_>, places: &Endpoints, findings: &mut Findings) -> Option<Vec<String>> {
    Some(written_services(found, places, findings)?.iter().flat_map(|name| places.instances_of(name)).collect())
}

/// The services a word names: one, or a range.
pub(super) fn written_services(found: &Found<'_>, places: &Endpoints, findings: &mut Findings) -> Option<Vec<String>> {
    let names = expanded(text(found, findings, "the name of a service")?);
    let names = names.inspect_err(|wrong| found.complain(findings, wrong)).ok()?;
    let known = places.service_names();
    if let Some(missing) = names.iter().find(|name| !known.contains(&name.as_str())) {
        unknown(found, findings, "service", missing, &known);
        return None;
    }
    Some(names)
}

const SERVICE_KEYS: [&str; 10] = [
    "capacity",
    "workers",
    "latency",
    "spread",
    "cache_hits",
    "queue",
    "warmup",
    "instances",
    "errors",
    "failure_kind",
];

/// The default: a nearby service.
const LATENCY: Duration = Duration::from_millis(20);

/// The default: more than clients with typical timeouts wait for.
const QUEUE: usize = 1_000;

/// The sizes of a worker pool.
pub(super) const WORKERS: RangeInclusive<usize> = 1..=100_000;

/// On each host. Each has a client of its own.
const PROCESSES_MAX: usize = 64;

/// The default call timeout.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Most services: five times the largest scenario built in; each is a host of its own on the simulated network.
pub(super) const SERVICES_MAX: usize = 1_000;

/// Most lines of callers once expanded: one for each service.
pub(super) const CALLERS_MAX: usize = 1_000;

/// Longest queue: at 100,000 calls a second, ten seconds of them.
pub(super) const QUEUE_MAX: usize = 1_000_000;

/// Most work of a warm-up: a day at ten thousand calls a second.
const WORK_MAX: f64 = 1e9;

/// More retries than ten only multiply an outage.
pub(super) const RETRIES: RangeInclusive<usize> = 0..=10;
