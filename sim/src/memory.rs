//! Estimates the memory of a run, so that a scenario that is too large is refused before it starts.
//!
//! The sizes were measured as the growth of the peak resident memory in runs that vary one quantity, and rounded up.

use std::fmt;
use std::time::Duration;

use crate::cluster::POOL_MAX;
use crate::describe::count;
use crate::partition::{self, MEASURED_MAX, SIDES_MAX};
use crate::plan::application::Application;
use crate::plan::{Callers, Down, Fault, FaultKind, Scenario};
use crate::series::BIN;

/// The most resident memory of one run, in bytes.
pub const MEMORY_MAX: f64 = 8.0 * GIB;

/// Why a scenario does not fit.
#[derive(Clone, Debug, PartialEq)]
pub struct TooLarge {
    bytes: f64,
    limit: f64,
    /// What takes the most, and what to change.
    cause: String,
}

/// Checks that a scenario fits in `limit` bytes.
///
/// # Errors
/// [`TooLarge`] with the largest part of the estimate.
pub fn check(scenario: &Scenario, limit: f64) -> Result<(), TooLarge> {
    let parts = parts(scenario);
    let bytes = (BASE + parts.iter().map(|(bytes, _)| bytes).sum::<f64>()) * MARGIN;
    match parts.into_iter().max_by(|one, other| one.0.total_cmp(&other.0)) {
        Some((_, cause)) if bytes > limit => Err(TooLarge { bytes, limit, cause }),
        _ => Ok(()),
    }
}

/// Returns the bytes of each part of a run, with words for it.
fn parts(scenario: &Scenario) -> [(f64, String); 4] {
    let (hosts, seconds) = (scenario.hosts() as f64, scenario.duration.as_secs_f64());
    let sum = |of: &dyn Fn(&Callers) -> f64| scenario.callers.iter().map(of).sum::<f64>();
    let (_, peak) = scenario.demand_range();
    let tries = |line: &Callers| f64::from(1 + line.retries) * (1 + line.routing.failover.len()) as f64;
    let attempts = |line: &Callers| peak * scenario.calls_of(line) * tries(line);
    let backoff = |line: &Callers| line.routing.backoff.map_or(Duration::ZERO, |backoff| backoff.longest);
    let held = |line: &Callers| longest_call(scenario, line) + (line.pattern.hold() + backoff(line)).as_secs_f64();
    // A fan-out takes as much as one more call.
    let overhead = |line: &Callers| if line.pattern.fan_out > 1 { line.rate * callers(scenario, line) } else { 0.0 };
    let in_flight = sum(&|line| (attempts(line) + overhead(line)) * held(line).min(seconds))
        + scenario.applications.iter().map(|it| held_requests(scenario, it)).sum::<f64>();
    let failures = sum(&|line| attempts(line) * failing_time(scenario, line).min(seconds));
    let breakers = sum(&|line| callers(scenario, line));
    let peers = if scenario.hosts() > POOL_MAX { hosts * GIVEN_PEER } else { hosts * PEER + breakers * PEER_SERVICE };
    let sides =
        scenario.faults.iter().map(|fault| partition::sides(&fault.what, scenario.hosts()).len().min(SIDES_MAX));
    let sides = sides.filter(|sides| *sides > 0).take(MEASURED_MAX).sum::<usize>() as f64;
    let services = scenario.services.len() as f64;
    let history = seconds
        * ((services * SERVICE_BIN + sides * SIDE_BIN) / BIN.as_secs_f64()
            + hosts * HOST_SECOND
            + breakers * BREAKER_SECOND);
    let size = format!("{} and {}", count(hosts, "host"), count(services, "service"));
    [
        (hosts * (HOST + peers) + breakers * BREAKER, format!("the agents of {size}: use fewer of them")),
        (in_flight * CALL, format!("up to {} in flight: lower rate, timeout or retries", count(in_flight, "call"))),
        (failures * FAILURE, format!("up to {}: lower rate, or shorten the faults", count(failures, "failed call"))),
        (history, format!("the history of {size} over {seconds:.0} s: shorten the duration")),
    ]
}

/// Returns how many requests an application's workers and queues can hold.
fn held_requests(scenario: &Scenario, application: &Application) -> f64 {
    let hosts = application.hosts.len() as f64;
    let rate = scenario.demand(&application.name) + hosts * application.users.map_or(0.0, |users| users.rate);
    (hosts * (application.workers + application.queue) as f64).min(rate * scenario.duration.as_secs_f64())
}

fn callers(scenario: &Scenario, line: &Callers) -> f64 {
    (if line.hosts.is_empty() { scenario.hosts() } else { line.hosts.len() }) as f64
}

/// Returns for how many seconds a call can be in flight.
fn longest_call(scenario: &Scenario, line: &Callers) -> f64 {
    let Some(service) = scenario.services.get(&line.service) else { return 0.0 };
    let can_hang = scenario.applications.iter().any(|it| it.name == line.service)
        || faults(scenario, line).any(|fault| {
            !matches!(
                fault.what,
                FaultKind::ServiceDown { mode: Down::Refuse, .. } | FaultKind::ServiceErrors { mode: Down::Refuse, .. }
            )
        });
    let capacity = service.warmup.map_or(service.capacity, |warmup| warmup.from.min(service.capacity));
    let can_queue = is_overloaded(scenario, line) || faults(scenario, line).next().is_some();
    let queueing = if can_queue { service.queue as f64 / capacity } else { 0.0 };
    let answered = (service.latency + scenario.link.latency_max * 2).as_secs_f64() * 1.5 + queueing;
    if can_hang { line.timeout.as_secs_f64() } else { line.timeout.as_secs_f64().min(answered) }
}

/// Returns for how many seconds all calls can fail.
fn failing_time(scenario: &Scenario, line: &Callers) -> f64 {
    let lasts = |fault: &Fault| fault.lasts.map_or(scenario.duration - fault.at, |lasts| lasts + RECOVERY);
    let time = if is_overloaded(scenario, line) { scenario.duration } else { faults(scenario, line).map(lasts).sum() };
    time.as_secs_f64()
}

fn is_overloaded(scenario: &Scenario, line: &Callers) -> bool {
    let demand = scenario.demand(&line.service);
    scenario
        .services
        .get(&line.service)
        .is_some_and(|service| demand >= service.capacity || service.latency >= line.timeout)
}

/// Returns the faults that can make these calls fail.
fn faults<'s>(scenario: &'s Scenario, line: &'s Callers) -> impl Iterator<Item = &'s Fault> {
    scenario.faults.iter().filter(|fault| match &fault.what {
        FaultKind::Partition { .. } | FaultKind::OneWay { .. } | FaultKind::SickHost { .. } => true,
        FaultKind::Demand { to, .. } => *to > 1.0,
        what => what.service() == Some(&line.service),
    })
}

/// Formats a number of bytes.
pub fn gibibytes(bytes: f64) -> String {
    format!("{} GiB", format!("{:.1}", bytes / GIB).trim_end_matches(".0"))
}

impl fmt::Display for TooLarge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (needed, limit) = (gibibytes(self.bytes), gibibytes(self.limit));
        write!(
            f,
            "the scenario may need {needed} of memory, and the limit is {limit}. The largest part is {}",
            self.cause
        )
    }
}

impl std::error::Error for TooLarge {}

const GIB: f64 = (1 << 30) as f64;

/// The factor by which an estimate is raised.
const MARGIN: f64 = 1.2;

/// Bytes of the smallest run.
const BASE: f64 = 30e6;

/// Calls can go on failing for this long after a fault.
const RECOVERY: Duration = Duration::from_secs(120);

/// Bytes of an agent, and what it keeps for each of its breakers.
const HOST: f64 = 600e3;
const BREAKER: f64 = 25e3;

/// Bytes that an agent keeps for a peer that it gossips with, for each service of that peer, and for a peer of a list.
const PEER: f64 = 16e3;
const PEER_SERVICE: f64 = 500.0;
const GIVEN_PEER: f64 = 1.5e3;

/// Bytes of a call in flight, and of the record of a failed one.
const CALL: f64 = 2.5e3;
const FAILURE: f64 = 80.0;

/// Bytes of a bin of a service and of a partition's side, and of a host's gossip records in a second.
const SERVICE_BIN: f64 = 160.0;
const SIDE_BIN: f64 = 48.0;
const HOST_SECOND: f64 = 800.0;

/// Bytes of the calls of one breaker in a second, with room for their vector to grow.
const BREAKER_SECOND: f64 = 72.0;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::builtin::BUILT_IN;
    use crate::scenario::request::Request;
    use crate::scenario::request::tests::request;

    fn checked(name: &str, hosts: usize, sets: &[&str]) -> Result<(), String> {
        let sets = sets.iter().map(|set| set.parse().unwrap()).collect();
        let run = Request { hosts: Some(hosts), sets, ..request(name) }.run().unwrap();
        check(&run.scenario, MEMORY_MAX).map_err(|error| error.to_string())
    }

    #[test]
    fn the_documented_sizes_fit() {
        for built_in in BUILT_IN {
            assert_eq!(check(&request(built_in.name).run().unwrap().scenario, MEMORY_MAX), Ok(()), "{}", built_in.name);
        }
        for (name, hosts) in [("mass-outage", 100), ("cold-recovery", 500), ("spread", 1_000)] {
            assert_eq!(checked(name, hosts, &[]), Ok(()), "{name}");
        }
        assert_eq!(checked("outage", 20, &["duration=24h"]), Ok(()));
    }

    #[test]
    fn a_refusal_names_what_takes_the_memory() {
        let hanging = ["callers.0.rate=10000/s", "callers.0.timeout=60s", "faults.0.mode=hang"];
        assert!(checked("outage", 10, &hanging).unwrap_err().contains("6,000,000 calls in flight"));
        assert!(checked("mass-outage", 10, &["duration=24h"]).unwrap_err().contains("shorten the duration"));
        assert!(checked("mass-outage", 500, &[]).unwrap_err().contains("500 hosts and 200 services"));
    }
}
