//! Reads the keys that say where a call goes, and expands a call to a service into one for each of its instances.

use std::ops::RangeInclusive;

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::{Found, Section};
use breaker_agent::config::yaml::tree::quoted;
use breaker_client::instances::Order;

use super::hosts::{Endpoints, items};
use super::scalar::{count, plain_duration, switch, text, unknown, word};
use crate::plan::pattern::Pattern;
use crate::plan::routing::{Backoff, Connections, Routing};
use crate::plan::{Callers, Scenario};

pub(super) const KEYS: [&str; 5] = ["backoff", "balance", "choose", "failover", "repeatable"];

/// `retries` is the caller's, or `None` if that is invalid.
pub(super) fn read(
    section: &Section<'_>,
    retries: Option<usize>,
    endpoints: &Endpoints,
    findings: &mut Findings,
) -> Option<Routing> {
    let backoff = section.found("backoff").map_or(Some(None), |found| backoff(&found, retries, findings).map(Some));
    let failover = section.found("failover").map_or(Some(Vec::new()), |found| failover(&found, endpoints, findings));
    let choice = section.found("choose").map_or(Some(None), |found| choice(&found, findings));
    let is_repeatable = section.found("repeatable").map_or(Some(false), |found| repeatable(&found, choice?, findings));
    let connections = section.found("balance").map_or(Some(None), |found| balance(&found, choice?, findings).map(Some));
    Some(Routing {
        choice: choice?.or(connections?.map(|_| Order::Any)),
        connections: connections?,
        is_repeatable: is_repeatable?,
        failover: failover?,
        backoff: backoff?,
        ..Routing::default()
    })
}

fn choice(found: &Found<'_>, findings: &mut Findings) -> Option<Option<Order>> {
    word(found, findings, "on, in_order or off", |scalar| match scalar.text.as_str() {
        "on" => Some(Some(Order::Any)),
        "in_order" => Some(Some(Order::Preference)),
        "off" => Some(None),
        _ => None,
    })
}

fn balance(found: &Found<'_>, choice: Option<Order>, findings: &mut Findings) -> Option<Connections> {
    if choice.is_some() {
        found.complain(findings, "expected either choose or balance, got both");
        return None;
    }
    let section = found.section(&["keep_alive", "serial", "addresses"], findings);
    let are_kept = section.found("keep_alive").map_or(Some(true), |found| switch(&found, findings));
    let is_serial = section.found("serial").map_or(Some(false), |found| switch(&found, findings));
    let addresses = section.found("addresses").map_or(Some(usize::MAX), |found| count(&found, findings, &ADDRESSES));
    Some(Connections { are_kept: are_kept?, is_serial: is_serial?, addresses: addresses? })
}

fn repeatable(found: &Found<'_>, choice: Option<Order>, findings: &mut Findings) -> Option<bool> {
    let is_repeatable = switch(found, findings)?;
    if is_repeatable && choice.is_none() {
        found.complain(findings, "expected choose: on or in_order, because only a choice is repeated");
        return None;
    }
    Some(is_repeatable)
}

fn backoff(found: &Found<'_>, retries: Option<usize>, findings: &mut Findings) -> Option<Backoff> {
    let backoff = word(found, findings, "the first and the longest wait such as 100ms..2s, or one wait", |scalar| {
        let (first, longest) = scalar.text.split_once("..").unwrap_or((&scalar.text, &scalar.text));
        let (first, longest) = (plain_duration(first)?, plain_duration(longest)?);
        (!first.is_zero() && first <= longest).then_some(Backoff { first, longest })
    })?;
    if retries == Some(0) {
        found.complain(findings, "expected retries of 1 or more: only a retry waits");
        return None;
    }
    Some(backoff)
}

fn failover(found: &Found<'_>, endpoints: &Endpoints, findings: &mut Findings) -> Option<Vec<Vec<String>>> {
    let items = items(found);
    if items.len() > FAILOVER_MAX {
        found.complain(findings, format!("expected at most {FAILOVER_MAX} services"));
        return None;
    }
    let instances = |item: &Found<'_>| {
        let name = text(item, findings, "the name of a service")?;
        if !endpoints.service_names().contains(&name) {
            unknown(item, findings, "service", name, &endpoints.service_names());
            return None;
        }
        Some(endpoints.instances_of(name))
    };
    items.iter().map(instances).collect()
}

/// Returns a stream for each instance of a service, with an equal part of the rate.
pub(super) fn balanced(
    found: &Found<'_>,
    call: &Callers,
    service: &str,
    endpoints: &Endpoints,
    findings: &mut Findings,
) -> Option<Vec<Callers>> {
    let instances = endpoints.instances_of(service);
    if call.routing.failover.contains(&instances) {
        found.complain(findings, format!("expected another service than {} as the failover", quoted(service)));
        return None;
    }
    if call.routing.choice.is_some() && instances.len() == 1 {
        found.complain(findings, format!("expected instances of {} to choose from", quoted(service)));
        return None;
    }
    let of = |(position, instance): (usize, &String)| {
        let other_instances = instances.iter().filter(|other| *other != instance).cloned().collect();
        Callers {
            service: instance.clone(),
            rate: call.rate / instances.len() as f64,
            pattern: Pattern { workers: call.pattern.workers.map(|all| all.div_ceil(instances.len())), ..call.pattern },
            routing: Routing { other_instances, position, ..call.routing.clone() },
            ..call.clone()
        }
    };
    Some(instances.iter().enumerate().map(of).collect())
}

/// Adds a stream without a rate for each failover, so that its hosts count as callers of that service.
pub(super) fn add_standby_callers(scenario: &mut Scenario) {
    let mut standby: Vec<Callers> = Vec::new();
    for line in &scenario.callers {
        for service in line.routing.failover.iter().flatten() {
            if !standby.iter().any(|known| known.service == *service && known.hosts == line.hosts) {
                standby.push(Callers {
                    service: service.clone(),
                    rate: 0.0,
                    routing: Routing::default(),
                    ..line.clone()
                });
            }
        }
    }
    scenario.callers.extend(standby);
}

/// Returns the calls per second that relative sizes refer to. A standby without callers has the demand of its primaries.
pub(super) fn sizing_demand(scenario: &Scenario, instances: &[String]) -> f64 {
    let own: f64 = instances.iter().map(|instance| scenario.demand(instance)).sum();
    let fails_over = |line: &&Callers| line.routing.failover.iter().any(|target| target == instances);
    if own > 0.0 { own } else { scenario.callers.iter().filter(fails_over).map(|line| scenario.calls_of(line)).sum() }
}

const FAILOVER_MAX: usize = 4;
const ADDRESSES: RangeInclusive<usize> = 1..=64;
