//! Tests the configuration and the gossip seeds that each agent gets.

use super::*;
use crate::plan::{FabricKind, Link, Zone};

fn run(hosts: usize, agent: &str) -> Run {
    let zone = |name: &str, hosts| Zone { name: Some(name.to_owned()), hosts };
    let scenario = Scenario {
        duration: Duration::from_secs(1),
        zones: vec![zone("east", 1), zone("west", hosts - 1)],
        link: Link { latency_min: Duration::ZERO, latency_max: Duration::ZERO, loss: 0.0 },
        agent: Config::load(agent, "agent").unwrap(),
        ..Scenario::empty()
    };
    Run { scenario, mode: Mode::Gossip, fabric: FabricKind::Memory, seed: 1 }
}

fn fabric(run: &Run) -> Fabric {
    let plan = fabric::Plan {
        topology: Default::default(),
        places: Vec::new(),
        kind: run.fabric,
        seed: 1,
        link: run.scenario.link,
        hosts: run.scenario.hosts(),
        services: Vec::new(),
        longest: Duration::from_secs(1),
        clocks: Clocks::Shared,
    };
    Fabric::new(&plan, &Recorder::hashing())
}

fn config(agent: &str, hosts: usize, mode: Mode) -> Config {
    let run = run(hosts, agent);
    config_of(1, &run.scenario.agent, &Run { mode, ..run.clone() }, &fabric(&run)).unwrap()
}

#[test]
fn a_scenarios_configuration_gets_what_differs_from_host_to_host() {
    let config = config("gossip: {interval: 200ms, cluster: blue}", 5, Mode::Gossip);
    assert_eq!(config.node.id.value.as_ref().unwrap().as_str(), node_name(1));
    assert_eq!(config.gossip.listen.value.to_string(), "192.168.0.2:7373");
    assert_eq!(
        (config.gossip.interval.value, config.gossip.cluster.value.as_str()),
        (Duration::from_millis(200), "blue")
    );
    let seeds: Vec<_> = config.gossip.seeds.value.iter().map(|seed| seed.as_str().to_owned()).collect();
    assert_eq!(seeds, ["192.168.0.1:7373", "192.168.0.2:7373", "192.168.0.3:7373"]);
    assert_eq!(self::config("", 2, Mode::Gossip).gossip.seeds.value.len(), 2);
}

#[test]
fn gossip_is_off_in_a_local_cluster_and_where_the_scenario_says_so() {
    assert!(config("", 3, Mode::Gossip).gossip.on.value);
    assert!(!config("", 3, Mode::Local).gossip.on.value);
    assert!(!config("gossip: off", 3, Mode::Gossip).gossip.on.value);
}

#[test]
fn where_a_file_says_an_agent_is_means_nothing_here() {
    let own = "gossip: {listen: '10.0.0.7:7373', advertise: '192.0.2.7:1', seeds: ['10.0.0.8:7373'], keyring: k}";
    let config = config(own, 2, Mode::Gossip);
    assert_eq!(
        (config.gossip.listen.value.to_string(), config.gossip.advertise.value),
        ("192.168.0.2:7373".to_owned(), None)
    );
}

#[test]
fn a_pool_finds_itself_and_one_host_more_is_given_everybody() {
    let of = |hosts| {
        let run = run(hosts, "");
        given(&run.scenario, &fabric(&run))
    };
    assert!(of(POOL_MAX).is_none());
    let all = of(POOL_MAX + 1).unwrap();
    assert_eq!(all.len(), POOL_MAX + 1);
    assert_eq!((all[0].node.as_str(), all[0].zone.as_deref()), (node_name(0).as_str(), Some("east")));
    assert_eq!((all[500].node.as_str(), all[500].zone.as_deref()), (node_name(500).as_str(), Some("west")));
    assert_eq!(all[500].address.to_string(), "192.168.1.245:7373");
}
