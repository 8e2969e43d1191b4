//! The pools of a fleet: `pools: {eu: {hosts: 20}, us: {zones: {us-a: 10, us-b: 10}, gateways: 3, services: [pay]}}`.
//!
//! A pool without zones is one zone of its own name.

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::Found;

use super::{HOSTS_MAX, is_group_name, named_zones};
use crate::cluster::POOL_MAX;
use crate::plan::Zone;
use crate::plan::topology::Pool;
use crate::scenario::file::hosts::{Endpoints, items};
use crate::scenario::file::scalar::count;
use crate::scenario::file::services::service_named;

/// A pool as written, before `--hosts` is applied.
pub(super) struct WrittenPool<'a> {
    name: String,
    zones: usize,
    gateways: usize,
    services: Option<Found<'a>>,
}

/// Reads the pools, and the zones of all of them in order.
pub(super) fn read<'a>(found: &Found<'a>, findings: &mut Findings) -> Option<(Vec<WrittenPool<'a>>, Vec<Zone>)> {
    let (mut pools, mut zones) = (Vec::new(), Vec::<Zone>::new());
    for (key, below) in found.entries(findings) {
        let section = below.section(&["hosts", "zones", "gateways", "services"], findings);
        let own = match (section.found("hosts"), section.found("zones")) {
            (Some(hosts), None) => {
                vec![Zone { name: Some(key.text.clone()), hosts: count(&hosts, findings, &(1..=POOL_MAX))? }]
            }
            (None, Some(named)) => named_zones(&named, findings)?,
            _ => {
                below.complain(findings, "expected either the key hosts or zones");
                return None;
            }
        };
        let is_taken = |name: &String| {
            zones.iter().any(|zone| zone.name.as_ref() == Some(name))
                || pools.iter().any(|pool: &WrittenPool<'_>| pool.name == *name)
        };
        if !is_group_name(&key.text)
            || is_taken(&key.text)
            || own.iter().filter_map(|zone| zone.name.as_ref()).any(is_taken)
        {
            below.complain(
                findings,
                "expected plain names for the pool and its zones that no other pool, zone or host has",
            );
            return None;
        }
        let gateways =
            section.found("gateways").map_or(Some(GATEWAYS), |found| count(&found, findings, &(1..=GATEWAYS_MAX)))?;
        pools.push(WrittenPool {
            name: key.text.clone(),
            zones: own.len(),
            gateways,
            services: section.found("services"),
        });
        zones.extend(own);
    }
    if !(1..=POOLS_MAX).contains(&pools.len()) || zones.iter().map(|zone| zone.hosts).sum::<usize>() > HOSTS_MAX {
        found.complain(findings, format!("expected 1 to {POOLS_MAX} pools with at most {HOSTS_MAX} hosts together"));
        return None;
    }
    Some((pools, zones))
}

/// Assigns the hosts of the final zones to the pools. Their services follow with [`place_services`].
pub(super) fn with_hosts(
    found: &Found<'_>,
    written: &[WrittenPool<'_>],
    zones: &[Zone],
    findings: &mut Findings,
) -> Vec<Pool> {
    let (mut zones, mut end) = (zones.iter(), 0);
    let pool = |of: &WrittenPool<'_>| {
        let first = end;
        end += zones.by_ref().take(of.zones).map(|zone| zone.hosts).sum::<usize>();
        Pool { name: of.name.clone(), hosts: first..end, gateways: of.gateways, services: Vec::new() }
    };
    let pools: Vec<_> = written.iter().map(pool).collect();
    if let Some(large) = pools.iter().find(|pool| pool.hosts.len() > POOL_MAX) {
        found.complain(
            findings,
            format!("expected at most {POOL_MAX} hosts in a pool, got {} in {}", large.hosts.len(), large.name),
        );
    }
    pools
}

pub(super) fn place_services(
    written: &[WrittenPool<'_>],
    pools: &mut [Pool],
    endpoints: &Endpoints,
    findings: &mut Findings,
) {
    for (pool, listed) in pools.iter_mut().zip(written) {
        let named = listed.services.iter().flat_map(items);
        pool.services = named.filter_map(|item| service_named(&item, endpoints, findings)).flatten().collect();
    }
}

const GATEWAYS: usize = 2;

/// As many as a host listens to.
const GATEWAYS_MAX: usize = 8;

const POOLS_MAX: usize = 32;
