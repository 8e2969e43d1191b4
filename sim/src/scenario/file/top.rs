//! Reads the top level of a scenario: its name, duration, hosts and links. Other modules read the sections below it.
//!
//! `--hosts` replaces the number of hosts, or distributes it over the zones in the file's proportions (largest
//! remainder, no zone empty). That happens first, so that host names and shares refer to the final cluster.

mod pools;

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::{Found, Section};
use breaker_agent::config::yaml::tree::{Node, Value, quoted};
use breaker_agent::core::switches::RuleSwitches;

use super::hosts::{Endpoints, REST, host_number};
use super::scalar::{count, duration, plain_duration, required, share, switch, word};
use super::services::{self};
use super::{Changes, agent, applications, expect, faults, instances, routing};
use crate::plan::topology::Topology;
use crate::plan::{FaultKind, Link, Scenario, Zone};
use pools::WrittenPool;

/// Reads a whole tree. The result is meaningless if any error was reported.
pub(super) fn scenario(tree: &Node, changes: &Changes, findings: &mut Findings) -> Option<Scenario> {
    let whole = Found::top(tree);
    let top = whole.section(KEYS, findings);
    let name = required(&whole, &top, "name", findings).and_then(|found| plain_name(&found, findings));
    let duration = required(&whole, &top, "duration", findings).and_then(|found| duration(&found, findings));
    let zones = zones(&whole, &top, changes.hosts, findings);
    let link = top.found("link").map_or(Some((LINK, Topology::default())), |found| link(&found, findings));
    let agent = top.found("agent").map(|found| agent::agent(&found, findings)).unwrap_or_default();
    let expect = top.found("expect").map(|found| expect::expect(&found, findings)).unwrap_or_default();
    let (switches, retired_rules) = top.found("guards").map(|found| switches(&found, findings)).unwrap_or_default();
    let ((written_pools, zones), (link, mut topology)) = (zones?, link?);
    if let Some(found) = top.found("pools") {
        topology.pools = pools::with_hosts(&found, &written_pools, &zones, findings);
    }
    let mut scenario = Scenario {
        name: name?,
        duration: duration?,
        zones,
        link,
        topology,
        agent,
        expect,
        switches,
        retired_rules,
        ..Scenario::empty()
    };
    let places = services_and_callers(&top, &mut scenario, findings);
    pools::place_services(&written_pools, &mut scenario.topology.pools, &places, findings);
    let entries = entries(&scenario);
    let stage = faults::Stage {
        callers: &scenario.callers,
        endpoints: &places,
        entries: &entries,
        duration: scenario.duration,
        seed: changes.seed,
    };
    scenario.faults = top.found("faults").map(|found| faults::faults(&found, stage, findings)).unwrap_or_default();
    scenario.measured_from = scenario.faults.first().map_or(Duration::ZERO, |fault| fault.at);
    (scenario.has_twin, scenario.judges_choice) =
        top.found("twin").map_or(Some((false, false)), |found| twin(&found, &scenario, findings))?;
    scenario.has_fixed_requests = scenario.has_twin;
    scenario.has_batches = top.found("batches").map_or(Some(false), |found| switch(&found, findings))?;
    // The share served of a shortened run assumes a constant demand, and no further losses.
    scenario.may_end_early = !scenario.has_twin
        && !scenario.faults.iter().any(|fault| matches!(fault.what, FaultKind::Demand { .. }))
        && scenario.services.values().all(|service| service.errors == 0.0);
    let has_operators = scenario.faults.iter().any(|fault| matches!(fault.what, FaultKind::Operator { .. }));
    scenario.saved_state = top.found("saved_state").map_or(Some(has_operators), |found| switch(&found, findings))?;
    Some(scenario)
}

/// Returns whether there is a twin, and whether it judges the choice of instances.
fn twin(found: &Found<'_>, scenario: &Scenario, findings: &mut Findings) -> Option<(bool, bool)> {
    let (has_twin, judges_choice) = word(found, findings, "on, choice or off", |scalar| match scalar.text.as_str() {
        "on" => Some((true, false)),
        "choice" => Some((true, true)),
        "off" => Some((false, false)),
        _ => None,
    })?;
    // An invalid caller is missing from the scenario, and has its own error.
    if judges_choice && findings.count() == 0 && scenario.callers.iter().all(|line| line.routing.choice.is_none()) {
        found.complain(findings, "expected a caller with choose: on or in_order");
    }
    Some((has_twin, judges_choice))
}

/// Returns the services and applications that get requests from outside.
fn entries(scenario: &Scenario) -> Vec<String> {
    let called = scenario.callers.iter().filter(|line| !line.uses_workers && line.rate > 0.0);
    let used = scenario.applications.iter().filter(|application| application.users.is_some());
    let names = called.map(|line| line.named_service()).chain(used.map(|application| application.name.as_str()));
    let mut names: Vec<_> = names.map(str::to_owned).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Callers are read first, because a service's size can be relative to its demand.
fn services_and_callers(top: &Section<'_>, scenario: &mut Scenario, findings: &mut Findings) -> Endpoints {
    let pools = &scenario.topology.pools;
    let zones = scenario.zones.iter().filter_map(|zone| zone.name.as_deref());
    let zones: Vec<_> = zones.chain(pools.iter().map(|pool| pool.name.as_str())).collect();
    let names = top.found("services").map(|found| services::names(&found, &zones, findings)).unwrap_or_default();
    let places = Endpoints::new(&scenario.zones, with_instances(&names, findings)).with_pools(pools);
    let errors = findings.count();
    scenario.callers =
        top.found("callers").map(|found| services::callers(&found, &places, findings)).unwrap_or_default();
    if let Some(found) = top.found("applications") {
        applications::add(&found, &places, scenario, findings);
    }
    let is_demand_known = findings.count() == errors;
    for (name, found) in names {
        let parts = places.instances_of(&name);
        let demand = is_demand_known.then(|| routing::sizing_demand(scenario, &parts));
        let Some((service, kind)) = services::service(&found, demand, findings) else { continue };
        scenario.balanced.extend((parts.len() > 1).then_some(name));
        let mut traits = instances::traits(&found, findings).into_iter();
        for part in &parts {
            let equal = instances::part_of(service, parts.len());
            scenario.services.insert(part.clone(), traits.next().map_or(equal, |traits| traits.apply(equal)));
            scenario.failure_kinds.extend(kind.clone().map(|kind| (part.clone(), kind)));
        }
    }
    routing::add_standby_callers(scenario);
    places
}

/// Returns each service with its instances, and each instance without any.
fn with_instances(names: &BTreeMap<String, Found<'_>>, findings: &mut Findings) -> BTreeMap<String, Vec<String>> {
    let mut all = BTreeMap::new();
    for (name, found) in names {
        let instances = instances::names(name, found, findings);
        if let Some(twice) = instances.iter().find(|instance| names.contains_key(*instance)) {
            found.complain(findings, format!("{} is defined twice", quoted(twice)));
        }
        if !instances.is_empty() && all.len() + instances.len() > services::SERVICES_MAX {
            found.complain(findings, format!("expected at most {} services and instances", services::SERVICES_MAX));
            all.insert(name.clone(), Vec::new());
            continue;
        }
        all.extend(instances.iter().map(|instance| (instance.clone(), Vec::new())));
        all.insert(name.clone(), instances);
    }
    all
}

fn plain_name(found: &Found<'_>, findings: &mut Findings) -> Option<String> {
    let expected = "a name of 1 to 64 letters, digits, dots, dashes or underscores";
    word(found, findings, expected, |scalar| is_plain(&scalar.text).then(|| scalar.text.clone()))
}

fn is_plain(text: &str) -> bool {
    (1..=NAME_MAX).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
}

/// Whether it can name a zone or a pool.
pub(crate) fn is_group_name(text: &str) -> bool {
    is_plain(text) && host_number(text).is_none() && text != REST
}

/// The pools, if there are any, and the zones or the one that has no name.
fn zones<'a>(
    whole: &Found<'_>,
    top: &Section<'a>,
    wanted: Option<usize>,
    findings: &mut Findings,
) -> Option<(Vec<WrittenPool<'a>>, Vec<Zone>)> {
    let (pools, mut zones) = match (top.found("pools"), top.found("hosts").or_else(|| top.found("zones"))) {
        (None, _) => (Vec::new(), zones_of_cluster(whole, top, findings)?),
        (Some(found), None) => pools::read(&found, findings)?,
        (Some(_), Some(other)) => {
            other.complain(findings, "with pools, expected hosts and zones inside each pool");
            return None;
        }
    };
    if let Some(wanted) = wanted {
        if wanted < zones.len() {
            let places = format!("{} zones need one host each, but only {wanted} hosts are requested", zones.len());
            top.found("zones").or_else(|| top.found("pools"))?.complain(findings, places);
            return None;
        }
        spread(&mut zones, wanted);
    }
    Some((pools, zones))
}

fn zones_of_cluster(whole: &Found<'_>, top: &Section<'_>, findings: &mut Findings) -> Option<Vec<Zone>> {
    Some(match (top.found("hosts"), top.found("zones")) {
        (Some(found), None) => vec![Zone { name: None, hosts: count(&found, findings, &(1..=HOSTS_MAX))? }],
        (None, Some(found)) => named_zones(&found, findings)?,
        (Some(_), Some(zones)) => {
            zones.complain(findings, "expected either hosts or zones, got both");
            return None;
        }
        // A value that is not a map has already been reported.
        (None, None) if !matches!(whole.node.value, Value::Map(_) | Value::Nothing) => return None,
        (None, None) => {
            whole.complain(findings, "expected the key hosts or zones");
            return None;
        }
    })
}

fn named_zones(found: &Found<'_>, findings: &mut Findings) -> Option<Vec<Zone>> {
    let mut zones = Vec::new();
    for (key, below) in found.entries(findings) {
        if !is_group_name(&key.text) {
            let what = "expected a zone's name of letters, digits, dots, dashes or underscores, and not that of a host";
            findings.add(key.position, &below.key, format!("{what}, got {}", quoted(&key.text)));
            return None;
        }
        let hosts = count(&below, findings, &(1..=HOSTS_MAX))?;
        zones.push(Zone { name: Some(key.text.clone()), hosts });
    }
    let hosts: usize = zones.iter().map(|zone| zone.hosts).sum();
    if zones.is_empty() || zones.len() > ZONES_MAX || hosts > HOSTS_MAX {
        found.complain(findings, format!("expected 1 to {ZONES_MAX} zones with at most {HOSTS_MAX} hosts together"));
        return None;
    }
    Some(zones)
}

/// Scales the zones to `wanted` hosts, keeping their proportions.
fn spread(zones: &mut [Zone], wanted: usize) {
    let all: usize = zones.iter().map(|zone| zone.hosts).sum();
    let spare = wanted - zones.len();
    let exact: Vec<_> = zones.iter().map(|zone| (zone.hosts * spare) / all).collect();
    let mut by_remainder: Vec<_> = (0..zones.len()).collect();
    by_remainder.sort_by_key(|index| (std::cmp::Reverse((zones[*index].hosts * spare) % all), *index));
    let left = spare - exact.iter().sum::<usize>();
    for (zone, exact) in zones.iter_mut().zip(exact) {
        zone.hosts = 1 + exact;
    }
    for index in by_remainder.into_iter().take(left) {
        zones[index].hosts += 1;
    }
}

fn link(found: &Found<'_>, findings: &mut Findings) -> Option<(Link, Topology)> {
    let section = found.section(&["latency", "loss", "between_zones", "between_pools"], findings);
    let [between_zones, between_pools] = ["between_zones", "between_pools"]
        .map(|key| section.found(key).map_or(Some(Duration::ZERO), |found| distance(&found, findings)));
    let latency = section.found("latency").map(|found| latency(&found, findings));
    let loss = section.found("loss").map_or(Some(LINK.loss), |found| share(&found, findings));
    let (latency_min, latency_max) = latency.unwrap_or(Some((LINK.latency_min, LINK.latency_max)))?;
    let topology = Topology { pools: Vec::new(), between_zones: between_zones?, between_pools: between_pools? };
    Some((Link { latency_min, latency_max, loss: loss? }, topology))
}

fn distance(found: &Found<'_>, findings: &mut Findings) -> Option<Duration> {
    let parse = |text: &str| plain_duration(text).filter(|latency| *latency <= LATENCY_MAX);
    word(found, findings, "a latency such as 40ms, up to 10s", |scalar| parse(&scalar.text))
}

/// `1ms..3ms`, or one that never varies.
fn latency(found: &Found<'_>, findings: &mut Findings) -> Option<(Duration, Duration)> {
    word(found, findings, "a latency such as 2ms or 1ms..3ms, up to 10s", |scalar| {
        let (shortest, longest) = scalar.text.split_once("..").unwrap_or((&scalar.text, &scalar.text));
        let both = (plain_duration(shortest)?, plain_duration(longest)?);
        (both.0 <= both.1 && both.1 <= LATENCY_MAX).then_some(both)
    })
}

/// Reads the key `guards`. Returns the rule switches, and any retired rules that the scenario names.
fn switches(found: &Found<'_>, findings: &mut Findings) -> (RuleSwitches, Vec<&'static str>) {
    let mut switches = RuleSwitches::ON;
    let known: Vec<&'static str> = RuleSwitches::NAMES.iter().copied().chain(GONE).collect();
    let section = found.section(&known, findings);
    for name in known {
        let Some(found) = section.found(name) else { continue };
        let is_on = switch(&found, findings);
        if let (Some(is_on), Some(rule)) = (is_on, switches.named(name)) {
            *rule = is_on;
        }
    }
    (switches, GONE.into_iter().filter(|name| section.found(name).is_some()).collect())
}

/// The retired rules. Scenarios that name them still run.
const GONE: [&str; 11] = [
    "join_cap",
    "own_cut",
    "deaf",
    "median",
    "replay",
    "hearsay",
    "hash_jitter",
    "deaf_probes",
    "own_pace",
    "patience",
    "max_stay",
];

const KEYS: &[&str] = &[
    "name",
    "duration",
    "hosts",
    "zones",
    "pools",
    "link",
    "agent",
    "services",
    "callers",
    "applications",
    "faults",
    "expect",
    "guards",
    "twin",
    "batches",
    "saved_state",
];

/// The default: lossless links within one data centre.
const LINK: Link = Link { latency_min: Duration::from_millis(1), latency_max: Duration::from_millis(3), loss: 0.0 };

/// Longest latency: far beyond any timeout of gossip or callers.
pub(super) const LATENCY_MAX: Duration = Duration::from_secs(10);

/// Most hosts: agents of so many fit in memory, and gossip is made for half as many.
pub const HOSTS_MAX: usize = 1_000;

/// Most zones: a region has three or four.
pub(crate) const ZONES_MAX: usize = 16;

/// Longest name of a scenario or zone, as of the agent's own names.
const NAME_MAX: usize = 64;
