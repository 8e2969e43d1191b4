//! Captures of invented views, read back as scenarios.

use breaker_client::views::{CallsView, Coverage, HostCalls, HostSummary, HostsView, Traffic, WorkerUse};
use breaker_client::wire::Presence;
use breaker_client::wire::workers::SizeSource;
use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::plan::Scenario;
use crate::scenario::notes::notes;

const LIMITS: Limits = Limits { hosts: 12, rate: 1_000.0 };

/// A service that each `(host, caller, calls per second)` has called for five minutes.
fn service(name: &str, latency_ms: u64, streams: &[(usize, &str, u64)]) -> CallsView {
    let mut hosts: Vec<_> = streams.iter().map(|(host, ..)| *host).collect();
    hosts.sort_unstable();
    hosts.dedup();
    let of_host = |host: usize| {
        let own = streams.iter().filter(|stream| stream.0 == host);
        let callers: Vec<_> = own.map(|(_, caller, rate)| ((*caller).to_owned(), *rate)).collect();
        let succeeded = vec![5 * callers.iter().map(|(_, rate)| rate).sum::<u64>(); 60];
        let traffic =
            Traffic { step_ms: 5_000, until_ms: 1_000_000, succeeded, failed: vec![0; 60], rejected: vec![0; 60] };
        HostCalls { node: format!("node-{host:03}"), traffic, callers, is_counted: true, workers: Vec::new() }
    };
    CallsView {
        service: name.to_owned(),
        hosts: hosts.into_iter().map(of_host).collect(),
        mean_latency_us: vec![Some(latency_ms * 1_000); 60],
        latency: vec![(latency_ms * 1_000, 100)],
        ..CallsView::default()
    }
}

fn cluster(zones: &[Option<&str>], services: Vec<CallsView>) -> Snapshot {
    let host = |(host, zone): (usize, &Option<&str>)| HostSummary {
        last_contact: None,
        node: format!("node-{host:03}"),
        zone: zone.map(str::to_owned),
        presence: Presence::Live,
        version: Some("1".to_owned()),
        up_ms: None,
        services: None,
        rates: None,
        affected: 0,
        affected_services: Vec::new(),
        notices: Vec::new(),
        proxies: Vec::new(),
    };
    let coverage = Coverage { hosts: zones.len() as u64, answered: zones.len() as u64, ..Coverage::default() };
    let hosts = HostsView { coverage, hosts: zones.iter().enumerate().map(host).collect() };
    Snapshot { hosts, services, left_out: Vec::new(), policy: json!({}), is_pool: false }
}

fn captured(snapshot: &Snapshot) -> (Scenario, String) {
    let text = scenario(snapshot, LIMITS).unwrap_or_else(|error| panic!("{error}")).text;
    (File { name: "captured", text: &text }.read(&Changes::default()).unwrap(), text)
}

#[track_caller]
fn assert_near(value: f64, expected: f64) {
    assert!((value - expected).abs() <= 0.011 * expected, "{value} instead of {expected}");
}

#[test]
fn named_callers_become_tiers_with_their_rates_and_their_own_latency() {
    let checkout = service("checkout:8080", 30, &[(0, "web", 40), (1, "web", 20)]);
    let database = service("database", 40, &[(2, "checkout", 30), (2, "", 5)]);
    let (scenario, text) = captured(&cluster(&[Some("a"), Some("a"), Some("b")], vec![checkout, database]));
    let tiers: Vec<_> =
        scenario.applications.iter().map(|it| (it.name.as_str(), it.hosts.clone(), it.users.is_some())).collect();
    assert_eq!(tiers, [("web", vec![0, 1], true), ("checkout:8080", vec![2], false)], "{text}");
    assert_near(scenario.demand("checkout:8080"), 60.0);
    assert_near(scenario.demand("database"), 35.0);
    assert_eq!(
        (scenario.applications[1].latency.as_millis(), scenario.services["database"].latency.as_millis()),
        (10, 40)
    );
    let unknown = [" workers:", "queue:", "timeout:", "users:", "link:"];
    let lines = text.lines().filter(|line| unknown.iter().any(|key| line.contains(key)));
    assert!(lines.into_iter().all(|line| line.contains("# assumed")), "{text}");
}

#[test]
fn a_known_pool_replaces_the_assumed_one() {
    let mut database = service("database", 40, &[(0, "web", 30), (0, "jobs", 5)]);
    let (service, caller) = ("database".to_owned(), Some("web".to_owned()));
    database.hosts[0].workers = vec![WorkerUse {
        service,
        caller,
        workers: 4,
        source: SizeSource::Server,
        pools: 3,
        held: 1,
        waiting: 0,
        is_service_pool: false,
    }];
    let (scenario, text) = captured(&cluster(&[None], vec![database]));
    let pools: Vec<_> = scenario.applications.iter().map(|it| (it.workers, it.declares_workers)).collect();
    assert_eq!(pools, [(12, true), (32, false)], "{text}");
}

#[test]
fn incidents_and_the_start_of_the_traffic_do_not_change_the_usual_figures() {
    let mut payments = service("payments", 20, &[(0, "", 100)]);
    let traffic = &mut payments.hosts[0].traffic;
    for index in 0..60 {
        (traffic.succeeded[index], traffic.failed[index], traffic.rejected[index]) = match index {
            0..10 => (0, 0, 0),
            10 => (40, 0, 0),
            20..45 => (0, 30, 900),
            _ => (490, 10, 0),
        };
    }
    payments.mean_latency_us[20..45].fill(Some(30_000_000));
    let (scenario, text) = captured(&cluster(&[None], vec![payments]));
    assert_near(scenario.demand("payments"), 100.0);
    assert_near(scenario.services["payments"].errors, 0.02);
    assert_eq!(scenario.services["payments"].latency.as_millis(), 20);
    assert!(text.contains("without 135 s of trouble"), "{text}");
}

#[test]
fn a_pause_does_not_lower_a_rate_and_bursts_give_their_mean() {
    let [mut paused, mut bursts] = ["paused", "bursts"].map(|name| service(name, 5, &[(0, "", 60)]));
    paused.hosts[0].traffic.succeeded[15..45].fill(0);
    (0..60).filter(|index| index % 12 != 5).for_each(|index| bursts.hosts[0].traffic.succeeded[index] = 0);
    let (scenario, _) = captured(&cluster(&[None], vec![paused, bursts]));
    assert_near(scenario.demand("paused"), 60.0);
    assert_near(scenario.demand("bursts"), 5.08);
}

#[test]
fn every_request_needs_a_service_that_gets_more_calls_than_there_are_requests() {
    let mut database = service("db", 5, &[(0, "api", 25)]);
    database.hosts[0].is_counted = false;
    let (scenario, text) = captured(&cluster(&[None], vec![service("api", 9, &[(0, "", 20)]), database]));
    assert_eq!(scenario.applications[0].calls.iter().map(|step| step.share).collect::<Vec<_>>(), [1.0, 0.25]);
    assert!(text.contains("no recent counts by caller") && text.contains("cannot tell its callers apart"), "{text}");
}

#[test]
fn a_service_that_was_never_well_keeps_its_demand_and_is_named() {
    let mut down = service("down", 20, &[(0, "", 10)]);
    let traffic = &mut down.hosts[0].traffic;
    std::mem::swap(&mut traffic.succeeded, &mut traffic.rejected);
    let (scenario, text) = captured(&cluster(&[None], vec![down, service("well", 5, &[(0, "", 7)])]));
    assert_near(scenario.demand("down"), 10.0);
    assert_near(scenario.demand("well"), 7.0);
    assert!(text.contains("without usual figures: down."), "{text}");
}

#[test]
fn a_large_cluster_keeps_its_proportions_and_says_how_it_was_scaled() {
    let zones: Vec<_> = (0..120).map(|host| Some(if host % 3 == 0 { "small" } else { "large" })).collect();
    let web: Vec<_> = (0..119).map(|host| (host, "web", 20)).collect();
    let (scenario, text) =
        captured(&cluster(&zones, vec![service("api", 9, &web), service("db", 5, &[(119, "api", 1_190)])]));
    assert_eq!(scenario.zones.iter().map(|zone| zone.hosts).collect::<Vec<_>>(), [8, 4]);
    assert_near(scenario.demand("api"), 238.0);
    assert_near(scenario.demand("db"), 119.0);
    assert!(text.contains("from 120 hosts to 12") && text.contains("10%"), "{text}");
}

#[test]
fn the_policy_follows_renamed_services_and_causes_no_warning() {
    let mut database = service("db", 5, &[(0, "rest", 20)]);
    database.instances = vec!["10.0.0.1:5432".to_owned(), "[::1]:5432".to_owned()];
    let mut snapshot = cluster(&[Some("db"), Some("h1")], vec![service("rest", 9, &[(1, "", 10)]), database]);
    snapshot.policy = json!({"services": {
        "rest": {"circuit_breaker": {"recovery_timeout": "7s"}},
        "db": {"circuit_breaker": {"exceptions": ["OperationalError"]}},
        "gone": {"circuit_breaker": {"recovery_timeout": "8s"}},
    }});
    let (scenario, text) = captured(&snapshot);
    assert_eq!(notes(&scenario), Vec::<String>::new(), "{text}");
    assert_eq!(scenario.agent.names().collect::<std::collections::BTreeSet<_>>(), ["db", "rest-service"].into());
    assert_near(scenario.demand("db/[::1]:5432"), 10.0);
}

#[test]
fn a_cluster_without_calls_is_refused() {
    let idle = service("idle", 5, &[(0, "", 0)]);
    assert!(matches!(scenario(&cluster(&[None], vec![idle]), LIMITS), Err(CaptureError::NoTraffic)));
}

const NAMES: [&str; 10] = ["a", "b", "c:80", "h0", "null", "a1..a3", "team*b", "#\"ü':{", "12", "50%"];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn any_call_graph_gives_a_scenario_with_its_demand(
        zones in prop::collection::vec(prop::option::of(prop::sample::select(&NAMES[..])), 1..30),
        calls in prop::collection::vec((0..NAMES.len(), 0..=NAMES.len(), 0..30_usize, 1..300_u64), 1..25),
    ) {
        let of = |(index, name): (usize, &&str)| {
            let own = calls.iter().filter(|call| call.0 == index);
            let streams: Vec<_> = own.map(|(_, caller, host, rate)| (host % zones.len(), *NAMES.get(*caller).unwrap_or(&""), *rate)).collect();
            service(name, 10, &streams)
        };
        let (scenario, text) = captured(&cluster(&zones, NAMES.iter().enumerate().map(of).collect()));
        let real = calls.iter().map(|call| call.3).sum::<u64>() as f64;
        let expected = (real * scenario.hosts() as f64 / zones.len() as f64).min(LIMITS.rate);
        let demand: f64 = scenario.services.keys().map(|service| scenario.demand(service)).sum();
        prop_assert!((demand - expected).abs() < 0.06 * expected, "{demand} instead of {expected}\n{text}");
    }
}
