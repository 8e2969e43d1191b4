//! A healthy service gets its traffic back whatever the shape of its callers, and a hanging one stays protected.
//!
//! Each shape has a service of its own, which counts the requests. All of them share one outage, to save time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use breaker_tests::harness::{Agent, Cluster, wait_until};

use super::application::{Application, Language};
use super::service::{DEADLINE, Service};

/// The commands of callers that must recover, and the requests that each makes. `URL` stands for the service.
const SHAPES: [(&str, usize); 6] = [
    ("fan-out URL/ok guarded", 5),
    ("fan-out URL/ok bare", 5),
    ("detached URL/ok", 1),
    ("hold URL/silent text/event-stream", 1),
    ("hold URL/events */*", 1),
    ("hold URL/stalled */*", 1),
];

/// The default policy, which probes early.
pub(crate) const DEFAULTS: &str = "circuit_breaker: {}";
/// The streams that are opened before any ordinary request. They are more than a service has probes.
const STREAMS: usize = 5;
/// A service has recovered once this many rounds in a row have succeeded on all hosts.
const GOOD_ROUNDS: usize = 5;
/// The hanging services are called for at least this many rounds.
const ROUNDS_MIN: usize = 80;
/// The shortest round. It sets the rate of the calls.
const ROUND: Duration = Duration::from_millis(50);
/// The probes of an outage begin with short gaps.
const FIRST_PROBES: u64 = 12;
/// After that, a cluster trip has one probe each 0.4 s, and each of three hosts may add one each 2 s.
const PROBES_PER_SECOND: u64 = 4;

pub(crate) fn only_healthy_services_recover_on_one_agent(language: Language) {
    only_healthy_services_recover(language, &[Agent::alone(DEFAULTS)]);
}

/// Starved agents can end a cluster's trip early, so its hanging services are left to a measurement and the simulator.
pub(crate) fn healthy_services_recover_on_three_agents(language: Language) {
    recover_beside(language, &Cluster::start(3, DEFAULTS).agents, |_, _| Vec::new());
}

/// Returns the rounds of calls that the recovery took.
pub(crate) fn only_healthy_services_recover(language: Language, agents: &[Agent]) -> usize {
    recover_beside(language, agents, trip_hanging_services)
}

/// Services that hang, each with the command of its callers.
type Hanging = Vec<(Arc<Service>, &'static str)>;

fn trip_hanging_services(hosts: &mut [Application], agents: &[Agent]) -> Hanging {
    let (silent, stalled, command) = (Service::start(), Service::start(), "impatient URL/stalled 2000");
    let stall = |hosts: &mut [Application]| (0..12).for_each(|_| _ = stalled.call(hosts, command, "ok"));
    stall(hosts);
    let mut stalled_at = Instant::now();
    silent.fail_until_tripped(hosts, agents);
    wait_until("stalled bodies to trip", DEADLINE, || {
        let is_protected = stalled.is_protected(agents);
        // A busy process can give a request up before its body stalls.
        if !is_protected && stalled_at.elapsed() > Duration::from_secs(5) {
            stall(hosts);
            stalled_at = Instant::now();
        }
        is_protected.then_some(())
    });
    stalled.requests.store(0, Ordering::SeqCst);
    vec![(silent, "impatient URL/silent 300"), (stalled, command)]
}

fn recover_beside(language: Language, agents: &[Agent], hang: fn(&mut [Application], &[Agent]) -> Hanging) -> usize {
    let mut hosts: Vec<_> = agents.iter().map(|agent| Application::start(language, &agent.socket())).collect();
    let mut waiting: Vec<_> =
        SHAPES.iter().map(|&(command, requests)| (Service::start(), command, requests, 0)).collect();

    // A first call loads code, which would use up the time of an impatient one.
    assert!(Service::start().call(&mut hosts, "fan-out URL/ok guarded", "200"));
    waiting.iter().for_each(|(service, ..)| service.fail_until_tripped(&mut hosts, agents));
    // These come last, because a library remembers a stalled body for only 25 s.
    let hanging = hang(&mut hosts, agents);

    let (began, mut rounds) = (Instant::now(), 0);
    while !waiting.is_empty() || rounds < ROUNDS_MIN || hanging.iter().any(|(service, _)| service.requests() == 0) {
        assert!(!waiting.is_empty() || began.elapsed() < DEADLINE, "a hanging service gets no probe");
        let round = Instant::now();
        waiting.retain_mut(|(service, shape, requests, good_rounds)| {
            let before = service.requests();
            assert!(began.elapsed() < DEADLINE, "`{shape}`: {before} requests, {:?}", service.states(agents));
            let command = if shape.starts_with("hold") && before >= STREAMS { "get URL/ok" } else { shape };
            let is_good =
                service.call(&mut hosts, command, "200") && service.requests() - before >= *requests * hosts.len();
            *good_rounds = if is_good { *good_rounds + 1 } else { 0 };
            *good_rounds < GOOD_ROUNDS
        });
        for (service, command) in &hanging {
            service.call(&mut hosts, command, "ok");
        }
        rounds += 1;
        thread::sleep(ROUND.saturating_sub(round.elapsed()));
    }
    for (service, command) in &hanging {
        let (arrived, calls) = (service.requests(), rounds * hosts.len());
        let probes = FIRST_PROBES + PROBES_PER_SECOND * began.elapsed().as_secs();
        assert!(arrived as u64 <= probes, "`{command}`: {arrived} of {calls} calls, limit {probes}");
        assert!(service.is_protected(agents), "`{command}`: {:?}", service.states(agents));
    }
    rounds
}
