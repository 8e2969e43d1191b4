//! An agent's restarts: incarnations, seeds, and what is kept of each.

use super::*;
use crate::fabric::{Clocks, Fabric, FabricKind, Plan};
use crate::plan::{Endpoint, Link, Mode, Run, Scenario};
use crate::trace::Recorder;

fn host(chance: u64) -> Host {
    let link = Link { latency_min: Duration::ZERO, latency_max: Duration::ZERO, loss: 0.0 };
    let plan = Plan {
        topology: Default::default(),
        places: Vec::new(),
        kind: FabricKind::Memory,
        seed: 1,
        link,
        hosts: 1,
        services: Vec::new(),
        longest: Duration::from_secs(1),
        clocks: Clocks::Shared,
    };
    let fabric = Fabric::new(&plan, &Recorder::hashing());
    let scenario = Scenario { duration: Duration::from_secs(1), zones: Vec::new(), link, ..Scenario::empty() };
    let run = Run { scenario, mode: Mode::Gossip, fabric: FabricKind::Memory, seed: 1 };
    let around = HostContext {
        clock: fabric.clock().clone(),
        world: World::new(&run, &Recorder::hashing()),
        news: News::default(),
        services: Arc::default(),
    };
    let setup = Setup { agent: None, chance, starts_after: Duration::ZERO, joins_at: None, disk: None, arrivals: None };
    Host::new(0, Arc::clone(fabric.port(&Endpoint::Host(0))), setup, around)
}

fn agent() -> AgentSetup {
    AgentSetup {
        fleet_keyring: None,
        configs: Arc::new([Default::default()]),
        zone: Some("east".to_owned()),
        keyring: Arc::new(Mutex::new(Keyring::generate(&mut StdRng::seed_from_u64(1)))),
        clock_ahead_ms: 0,
        has_batches: false,
        is_polled: false,
        given: None,
        switches: RuleSwitches::ON,
    }
}

fn next_life(host: &Host) -> Identity {
    host.begin_life(&agent(), listener::in_memory().1)
}

#[test]
fn each_life_has_the_next_incarnation_and_draws_anew() {
    let (first_host, same, other) = (host(1), host(1), host(2));
    let (first, second) = (next_life(&first_host), next_life(&first_host));
    assert_eq!((first.incarnation, second.incarnation), (1, 2));
    assert_eq!((first.node.as_str(), first.zone.as_deref()), (node_name(0).as_str(), Some("east")));
    assert_ne!(first.seed, second.seed);
    assert_eq!(first.seed, next_life(&same).seed);
    assert_ne!(first.seed, next_life(&other).seed);
}

#[test]
fn a_life_begins_above_what_gossip_took_in_the_one_before() {
    let host = host(1);
    next_life(&host);
    (host.gossip(&agent()).unwrap().on_incarnation)(7);
    assert_eq!(next_life(&host).incarnation, 8);
}

#[test]
fn a_life_that_ends_is_kept_with_what_it_counted_and_ends_once() {
    let host = host(1);
    host.end_incarnation();
    assert!(!host.is_alive() && host.ended_incarnations().is_empty());
    next_life(&host);
    assert!(host.is_alive());
    for alerts in [3, 4] {
        let names = ["seal_accepted", "gossip_alert_datagrams_sent", "gossip_writes"].map(str::to_owned);
        let counters = names.into_iter().zip([5, alerts, 2]).collect();
        host.lock().life.as_mut().unwrap().take(Duration::from_secs(alerts), counters);
    }
    host.end_incarnation();
    host.end_incarnation();
    let lives = host.ended_incarnations();
    assert_eq!(lives.len(), 1);
    let facts = &lives[0].facts;
    assert_eq!((facts.host, facts.incarnation, facts.accepted), (0, 1, 5));
    let spent = |alerts| Spent { by: Duration::from_secs(alerts), alerts, values: 2 };
    assert_eq!(facts.spent, [spent(3), spent(4)]);
    assert!(!host.is_alive());
}

#[test]
fn an_agent_is_given_all_others_or_nobody() {
    let peer =
        |node: &str| GivenPeer { node: node.to_owned(), zone: None, address: "192.168.0.1:7373".parse().unwrap() };
    assert_eq!(agent().membership("h1"), Membership::Gossiped);
    let given = AgentSetup { given: Some(["h0", "h1", "h2"].map(peer).into()), ..agent() };
    assert_eq!(given.membership("h1"), Membership::Given(vec![peer("h0"), peer("h2")]));
}

#[test]
fn a_skewed_clock_shifts_the_start_time() {
    let born =
        |clock_ahead_ms| host(1).begin_life(&AgentSetup { clock_ahead_ms, ..agent() }, listener::in_memory().1).born_ms;
    assert_eq!([born(-1_500), born(0), born(60_000)], [EPOCH_MS - 1_500, EPOCH_MS, EPOCH_MS + 60_000]);
}
