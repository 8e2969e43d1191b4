//! Reads the instances of a service, and divides the service among them.

use std::ops::RangeInclusive;
use std::time::Duration;

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::Found;
use breaker_agent::config::yaml::tree::{Value, quoted};
use breaker_agent::core::name::ServiceName;

use super::hosts::items;
use super::scalar::{count, percentage_of, text, time, word};
use crate::plan::{Service, Shape, Warmup};

/// How an instance differs from an equal part of its service.
pub(super) struct Traits {
    /// It multiplies the capacity, and divides the latency.
    speed: f64,
    distance: Duration,
    listed: (Duration, Duration),
}

impl Traits {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        let section = found.section(&["speed", "distance", "listed_from", "listed_until"], findings);
        let speed = section.found("speed").map_or(Some(1.0), |found| {
            word(&found, findings, "a percentage from 10% to 1000%", |scalar| {
                percentage_of(scalar).filter(|speed| (0.1..=10.0).contains(speed))
            })
        });
        let [distance, from, until] =
            [("distance", Duration::ZERO), ("listed_from", Duration::ZERO), ("listed_until", Duration::MAX)]
                .map(|(key, default)| section.found(key).map_or(Some(default), |found| time(&found, findings)));
        if from? >= until? {
            found.complain(findings, "expected listed_from before listed_until");
            return None;
        }
        Some(Self { speed: speed?, distance: distance?, listed: (from?, until?) })
    }

    pub(super) fn apply(self, part: Service) -> Service {
        Service {
            capacity: part.capacity * self.speed,
            latency: part.latency.div_f64(self.speed),
            shape: Shape { distance: self.distance, listed: self.listed, ..part.shape },
            warmup: part.warmup.map(|warmup| Warmup { from: warmup.from * self.speed, ..warmup }),
            ..part
        }
    }
}

/// Returns the full names of a service's instances; none if it has no such key, or an invalid one.
pub(super) fn names(service: &str, found: &Found<'_>, findings: &mut Findings) -> Vec<String> {
    written(found).and_then(|found| read(service, &found, findings)).unwrap_or_default()
}

/// Returns the traits of a service's instances in their order; none unless they are written as a map.
pub(super) fn traits(found: &Found<'_>, findings: &mut Findings) -> Vec<Traits> {
    let Some(map) = written(found).filter(|found| matches!(found.node.value, Value::Map(_))) else { return Vec::new() };
    map.entries(findings).into_iter().filter_map(|(_, below)| Traits::read(&below, findings)).collect()
}

fn written<'a>(service: &Found<'a>) -> Option<Found<'a>> {
    let Value::Map(entries) = &service.node.value else { return None };
    entries.iter().find(|(key, _)| key.text == "instances").map(|(key, node)| service.below(&key.text, node))
}

fn read(service: &str, found: &Found<'_>, findings: &mut Findings) -> Option<Vec<String>> {
    let last_parts: Vec<String> = if matches!(found.node.value, Value::List(_)) {
        let name = |item: &Found<'_>| text(item, findings, "the name of an instance").map(str::to_owned);
        items(found).iter().map(name).collect::<Option<_>>()?
    } else if let Value::Map(entries) = &found.node.value {
        entries.iter().map(|(key, _)| key.text.clone()).collect()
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

/// Returns one of a service's equal instances. Workers and slots in the queue are rounded up.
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
