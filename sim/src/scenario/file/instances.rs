//! Reads the instances of a service, and divides the service among them.

use std::ops::RangeInclusive;

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::Found;
use breaker_agent::config::yaml::tree::{Value, quoted};
use breaker_agent::core::name::ServiceName;

use super::hosts::items;
use super::scalar::{count, text};
use crate::plan::{Service, Shape, Warmup};

/// Returns the full names of a service's instances; none if it has no such key, or an invalid one.
pub(super) fn names(service: &str, found: &Found<'_>, findings: &mut Findings) -> Vec<String> {
    let Value::Map(entries) = &found.node.value else { return Vec::new() };
    let written = entries.iter().find(|(key, _)| key.text == "instances");
    written.and_then(|(key, node)| read(service, &found.below(&key.text, node), findings)).unwrap_or_default()
}

fn read(service: &str, found: &Found<'_>, findings: &mut Findings) -> Option<Vec<String>> {
    let last_parts: Vec<String> = if matches!(found.node.value, Value::List(_)) {
        let name = |item: &Found<'_>| text(item, findings, "the name of an instance").map(str::to_owned);
        items(found).iter().map(name).collect::<Option<_>>()?
    } else {
        (1..=count(found, findings, &INSTANCES)?).map(|number| number.to_string()).collect()
    };
    if !INSTANCES.contains(&last_parts.len()) {
        found.complain(findings, format!("expected {} to {} instances", INSTANCES.start(), INSTANCES.end()));
        return None;
    }
    let mut names = Vec::new();
    for last in last_parts {
        let name = format!("{service}/{last}");
        let error = match ServiceName::parse(&name) {
            Err(error) => error.to_string(),
            Ok(_) if last.contains('/') => format!("expected a name without '/', got {}", quoted(&last)),
            Ok(_) if names.contains(&name) => format!("{} is listed twice", quoted(&last)),
            Ok(_) => {
                names.push(name);
                continue;
            }
        };
        found.complain(findings, error);
        return None;
    }
    Some(names)
}

/// Returns one of a service's equal instances. Workers and places in the queue are rounded up.
pub(super) fn part_of(service: Service, instances: usize) -> Service {
    let parts = instances as f64;
    let workers = service.shape.workers.map(|workers| workers.div_ceil(instances));
    let share = workers.zip(service.shape.workers).map_or(1.0 / parts, |(own, all)| own as f64 / all as f64);
    Service {
        capacity: service.capacity * share,
        shape: Shape { workers, ..service.shape },
        queue: service.queue.div_ceil(instances),
        warmup: service.warmup.map(|Warmup { from, work }| Warmup { from: from / parts, work: work / parts }),
        ..service
    }
}

const INSTANCES: RangeInclusive<usize> = 2..=64;
