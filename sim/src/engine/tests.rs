//! Tests whole runs of small clusters on both fabrics: agents start, crash and are queried, faults take effect, and the
//! cost of gossip is reported. Two runs in one process may differ (tokio counts its runtimes), so nothing here compares
//! traces.

use breaker_agent::config::Config;

use super::*;
use crate::plan::{
    Callers, Cuts, Down, Endpoint, FabricKind, Fault, FaultKind, Link, Mode, Scenario, Service, Shape, Zone,
};

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

fn millis(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn plan(fabric: FabricKind, hosts: usize, faults: Vec<Fault>) -> Run {
    let service = Service {
        capacity: 1_000.0,
        latency: millis(2),
        shape: Shape::default(),
        queue: 100,
        warmup: None,
        errors: 0.0,
    };
    let callers = Callers {
        service: "db".to_owned(),
        rate: 5.0,
        timeout: millis(500),
        declares_timeout: true,
        uses_workers: false,
        is_blocking: false,
        routing: Default::default(),
        pattern: Default::default(),
        retries: 0,
        hosts: Vec::new(),
    };
    let scenario = Scenario {
        measured_from: faults.first().map_or(Duration::ZERO, |fault| fault.at),
        duration: secs(6),
        zones: vec![Zone { name: Some("east".to_owned()), hosts }],
        link: Link { latency_min: millis(1), latency_max: millis(3), loss: 0.0 },
        agent: Config::load("gossip: {interval: 200ms}", "agent").unwrap(),
        services: BTreeMap::from([("db".to_owned(), service)]),
        callers: vec![callers],
        faults,
        ..Scenario::empty()
    };
    Run { scenario, mode: Mode::Gossip, fabric, seed: 1 }
}

fn done(plan: &Run) -> Outcome {
    run(plan, &Recorder::hashing(), &mut |_| {}).unwrap()
}

fn count(outcome: &Outcome, name: &str) -> u64 {
    outcome.counters.get(name).copied().unwrap_or_default()
}

const KINDS: [FabricKind; 2] = [FabricKind::Turmoil, FabricKind::Memory];

#[test]
fn agents_gossip_and_are_asked_in_the_end() {
    for fabric in KINDS {
        let outcome = done(&plan(fabric, 3, Vec::new()));
        assert_eq!((outcome.hosts, outcome.mode.as_str(), outcome.sim_seconds), (3, "gossip", 6.0));
        assert!(count(&outcome, "calls_granted") > 30, "{:?}", outcome.counters);
        // What agents count and what the network counts is the same, but for the last step.
        assert!(count(&outcome, "seal_sent").abs_diff(count(&outcome, "network_sent")) <= 10);
        assert!(count(&outcome, "seal_received").abs_diff(count(&outcome, "network_received")) <= 10);
        assert!(outcome.metrics["datagrams_per_host_s"] > Some(1.0), "{:?}", outcome.metrics);
        assert!(outcome.invariants.iter().all(|invariant| invariant.held), "{:?}", outcome.invariants);
        assert_eq!(outcome.metrics["spread_p99_ms"], None, "nothing happened that could spread");
    }
}

#[test]
fn a_local_cluster_has_no_gossip_and_an_oracle_no_agents() {
    for fabric in KINDS {
        let local = done(&Run { mode: Mode::Local, ..plan(fabric, 2, Vec::new()) });
        assert_eq!((count(&local, "network_sent"), local.mode.as_str()), (0, "local"));
        assert!(count(&local, "calls_granted") > 10);
        let oracle = done(&Run { mode: Mode::Oracle, ..plan(fabric, 2, Vec::new()) });
        assert_eq!((count(&oracle, "network_sent"), count(&oracle, "calls_granted")), (0, 0));
    }
}

/// The calls counted as spared should match those that fail without breakers.
#[test]
#[ignore = "needs an optimized build"]
fn agents_know_how_many_failed_calls_they_spared() {
    let outage = |mode| {
        let down = FaultKind::ServiceDown { service: "db".to_owned(), mode: Down::Refuse };
        let fault = Fault { at: secs(5), lasts: Some(secs(20)), what: down };
        let mut run = Run { mode, ..plan(FabricKind::Memory, 6, vec![fault]) };
        run.scenario.duration = secs(30);
        done(&run).metrics
    };
    let (with, without) = (outage(Mode::Gossip), outage(Mode::Unguarded));
    let failed = |metrics: &BTreeMap<String, Option<f64>>| metrics["failed_calls"].unwrap();
    let (spared, truth) = (with["spared_calls"].unwrap(), failed(&without) - failed(&with));
    assert!(truth > 300.0 && (spared / truth - 1.0).abs() < 0.2, "{spared} of {truth}");
}

#[test]
fn every_fault_of_hosts_and_network_strikes() {
    let hosts = |numbers: &[usize]| numbers.iter().map(|host| Endpoint::Host(*host)).collect::<Vec<_>>();
    let share = 0.3;
    for fabric in KINDS {
        let mut faults = vec![
            FaultKind::Partition { groups: vec![hosts(&[0]), hosts(&[1, 2])], cuts: Cuts::All },
            FaultKind::OneWay { from: hosts(&[2]), to: hosts(&[1]) },
            FaultKind::Loss { share },
            FaultKind::Duplicate { share },
            FaultKind::Reorder { share },
            FaultKind::Delay { by: millis(20) },
            FaultKind::GossipDead { hosts: vec![2] },
            FaultKind::RollingRestart { every: millis(100) },
            FaultKind::Crash { hosts: vec![1], restart_after: Some(secs(1)) },
        ];
        if fabric == FabricKind::Memory {
            faults.push(FaultKind::Pause { hosts: vec![0] });
        }
        let faults = faults.into_iter().zip(1..).map(|(what, edge)| {
            let lasts =
                (!matches!(what, FaultKind::RollingRestart { .. } | FaultKind::Crash { .. })).then_some(millis(1_500));
            Fault { at: millis(1_000 + 200 * edge), lasts, what }
        });
        let plan = plan(fabric, 3, faults.collect());
        let (recorder, mut progress) = (Recorder::hashing(), |_| {});
        let mut engine = Engine::new(&plan, &recorder, &mut progress).unwrap();
        engine.go_on().unwrap();
        let of_network = (0..plan.scenario.faults.len()).map(|index| engine.cluster.fabric.struck(index));
        let struck: Vec<_> = of_network.zip(&engine.struck).map(|(network, host)| network + host).collect();
        assert!(struck.iter().all(|struck| *struck > 0), "{fabric:?}: {struck:?}");
    }
}

#[test]
fn every_life_is_told_with_no_more_accepted_than_delivered() {
    for fabric in KINDS {
        let crash = FaultKind::Crash { hosts: vec![1], restart_after: Some(millis(700)) };
        let rolling = FaultKind::RollingRestart { every: millis(300) };
        let faults = [(2_000, crash), (3_500, rolling)].map(|(at, what)| Fault { at: millis(at), lasts: None, what });
        let plan = plan(fabric, 3, faults.to_vec());
        let (recorder, mut progress) = (Recorder::hashing(), |_| {});
        let mut engine = Engine::new(&plan, &recorder, &mut progress).unwrap();
        engine.go_on().unwrap();
        engine.ask_all().unwrap();
        let (facts, _) = engine.facts();
        let lives: Vec<_> = facts.lives.iter().map(|life| (life.host, life.incarnation)).collect();
        assert_eq!(lives, [(0, 1), (0, 2), (1, 1), (1, 2), (1, 3), (2, 1), (2, 2)], "{fabric:?}");
        for life in &facts.lives {
            assert!(life.accepted > 0 && life.accepted <= life.delivered_distinct, "{fabric:?}: {life:?}");
            let asked: Vec<_> = life.spent.iter().map(|spent| spent.by).collect();
            assert!(asked.last().is_some_and(|last| *last > millis(500)), "{fabric:?}: {life:?}");
            assert!(asked.windows(2).all(|pair| pair[1] - pair[0] <= ASKED_EVERY), "{fabric:?}: {asked:?}");
        }
        let replayed = engine.cluster.traffic().replayed;
        assert!(replayed > 50, "{fabric:?}: {replayed}");
    }
}

#[test]
fn impossible_plan_fails_before_the_run_starts() {
    let pause = Fault { at: secs(1), lasts: Some(secs(1)), what: FaultKind::Pause { hosts: vec![0] } };
    let said = |plan: &Run| run(plan, &Recorder::hashing(), &mut |_| {}).unwrap_err().to_string();
    assert!(said(&plan(FabricKind::Turmoil, 2, vec![pause])).contains("memory fabric"));
}

#[test]
fn counter_that_only_a_bug_raises_is_a_violation() {
    let scenario = plan(FabricKind::Memory, 2, Vec::new()).scenario;
    assert!(no_bugs(&BTreeMap::from([("seal_sent".to_owned(), 7)]), &scenario).held);
    let broken = no_bugs(&BTreeMap::from([("seal_forged".to_owned(), 7)]), &scenario);
    assert_eq!((broken.held, broken.first_violation.as_deref()), (false, Some("seal_forged: 7")));
}

#[test]
fn the_cost_of_rest_is_that_of_rest_or_of_the_whole_run() {
    let sent = |sent| Traffic { sent, ..Traffic::default() };
    let meter = Meter { settled: Some((secs(5), sent(100))), rested: Some((secs(15), sent(300))), ..Meter::default() };
    assert_eq!(meter.rest(secs(60), sent(9_000)), (sent(200), 10.0));
    let short = Meter { rested: Some((secs(6), sent(120))), ..meter };
    assert_eq!(short.rest(secs(60), sent(9_000)), (sent(9_000), 60.0));
    assert_eq!(Meter::default().rest(Duration::ZERO, sent(1)), (sent(1), 0.001));
}
