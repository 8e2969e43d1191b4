//! Tests a gateway's table of pools, and the outages that hosts store.

use super::*;
use crate::cluster::other_regions::OtherRegions;
use crate::members::AgentInfo;
use crate::recovery::ramp::Delays;

fn at(seconds: u64) -> MonoTime {
    MonoTime::from_millis(seconds * 1_000)
}

fn name(text: &str) -> ServiceName {
    ServiceName::parse(text).unwrap()
}

fn down(service: &str) -> RegionService {
    let condition = RegionCondition::Down;
    RegionService {
        service: name(service),
        condition,
        is_tripped: true,
        affected: 5,
        callers: 5,
        since_ms: None,
        demand: 7,
        delays: Delays::default(),
    }
}

/// A gateway is named after its pool, with a digit.
fn report(gateway: &str, hosts: u32, services: &[&str]) -> RegionReport {
    let (pool, services) = (gateway[..2].into(), services.iter().copied().map(down).collect());
    RegionReport { pool, gateway: HostId::new(gateway), version: (1, 1), hosts, services, omitted: 0 }
}

fn members(all: &[(&str, Liveness)]) -> Vec<MemberView> {
    let member = |(port, (node, liveness)): (u16, &(&str, Liveness))| MemberView {
        node: HostId::new(node),
        zone: None,
        address: ([127, 0, 0, 1], port).into(),
        incarnation: 1,
        liveness: *liveness,
        last_contact: Duration::ZERO,
        digests: 0,
        agent: None,
    };
    (1..).zip(all).map(member).collect()
}

fn fleet(reports: Vec<RegionReport>) -> Fleet {
    let live = members(&reports.iter().map(|report| (report.gateway.as_str(), Liveness::Live)).collect::<Vec<_>>());
    let mut fleet = Fleet::default();
    assert!(reports.into_iter().all(|report| fleet.receive(at(0), report)));
    fleet.update_members(at(0), &live);
    fleet
}

#[test]
fn outages_count_each_other_pool_once_and_only_global_services() {
    let gateways = ["eu1", "us1", "us2", "ap1"];
    let fleet = fleet(gateways.map(|gateway| report(gateway, 5, &["pay", "db"])).into());
    let outages = fleet.outages(at(0), "eu", |service| service.as_str() == "pay");
    assert_eq!(
        outages,
        Outages::from([(name("pay"), Outage { tripped_pools: 2, demand: 14, delays: Delays::default() })])
    );
}

#[test]
fn a_gateway_that_has_lost_its_pool_does_not_speak_for_it() {
    let fleet = fleet(vec![report("us1", 20, &[]), report("us2", 1, &["pay"])]);
    assert_eq!(fleet.pools()["us"].gateway.as_str(), "us1");
}

#[test]
fn a_delayed_report_does_not_replace_a_newer_one() {
    let mut fleet = fleet(vec![RegionReport { version: (2, 0), ..report("us1", 5, &[]) }]);
    assert!(!fleet.receive(at(0), RegionReport { version: (1, 99), ..report("us1", 5, &["pay"]) }));
    assert!(fleet.outages(at(0), "eu", |_| true).is_empty());
}

#[test]
fn a_silent_pool_is_unreachable_and_one_that_shut_down_is_gone() {
    let mut fleet = fleet(vec![report("us1", 5, &["pay"]), report("ap1", 5, &["pay"])]);
    fleet.update_members(at(9), &members(&[("ap1", Liveness::Left), ("us1", Liveness::Silent)]));
    assert!(fleet.outages(at(0), "eu", |_| true).is_empty());
    fleet.update_members(at(900), &[]);
    assert_eq!(Vec::from_iter(fleet.unreachable(at(900))), [("us", Duration::from_secs(900))]);
}

#[test]
fn a_pool_that_shuts_down_with_an_override_still_counts() {
    let mut overridden = report("ap1", 5, &["pay"]);
    overridden.services[0].condition = RegionCondition::Overridden;
    let mut fleet = fleet(vec![report("us1", 5, &["db"]), overridden]);
    assert_eq!(["pay", "db"].map(|service| fleet.is_automatic_elsewhere(at(0), "eu", &name(service))), [false, true]);
    fleet.update_members(at(9), &members(&[("ap1", Liveness::Left), ("us1", Liveness::Live)]));
    assert_eq!(Vec::from_iter(fleet.unreachable(at(9))), [("ap", Duration::from_secs(9))]);
    assert!(!fleet.is_automatic_elsewhere(at(9), "eu", &name("pay")));
}

#[test]
fn a_report_keeps_start_times_and_is_urgent_only_for_a_new_condition() {
    let mut own = report("eu1", 5, &[]);
    assert!(own.update(5, vec![down("pay")], Some(10)));
    assert!(!own.update(5, vec![RegionService { demand: 9, ..down("pay") }], Some(20)));
    assert_eq!((own.services[0].since_ms, own.version), (Some(10), (1, 3)));
    own.update(5, (0..70).map(|n| down(&format!("s{n}"))).collect(), None);
    assert_eq!((own.services.len(), own.omitted), (SERVICES_MAX, 6));
}

#[test]
fn outage_lasts_until_all_gateways_withdraw_it_or_fall_silent() {
    let (mut pools, outage) =
        (OtherRegions::default(), Outage { tripped_pools: 1, demand: 7, delays: Delays::default() });
    let gateway = Some(([127, 0, 0, 1], 1).into());
    for from in [None, gateway] {
        pools.receive(at(0), from, Outages::from([(name("pay"), outage)]));
    }
    pools.receive(at(1), gateway, Outages::new());
    assert_eq!([3, 4].map(|second| pools.outage(at(second), &name("pay"))), [outage, Outage::default()]);
}

#[test]
fn the_delays_of_other_ramps_add_up_while_they_are_fresh() {
    let services = vec![RegionService { delays: Delays::delayed_by(500), ..down("pay") }];
    let fleet =
        fleet(["us1", "ap1"].map(|of| RegionReport { services: services.clone(), ..report(of, 5, &[]) }).into());
    assert_eq!([0, 1].map(|second| fleet.outages(at(second), "eu", |_| true)[&name("pay")].delays.calls()), [2, 0]);
}

#[test]
fn a_pool_whose_gateway_returns_under_another_name_is_forgotten() {
    let mut fleet = fleet(vec![report("su1", 5, &[])]);
    let mut both = members(&[("su1", Liveness::Silent), ("us1", Liveness::Live)]);
    both[1].address = both[0].address;
    fleet.update_members(at(9), &both);
    assert_eq!(fleet.unreachable(at(9)).count(), 0);
}

#[test]
fn gateway_detects_split_and_shared_pool_names() {
    let mut peers = members(&[("a", Liveness::Live)]);
    peers[0].agent = Some(AgentInfo { is_gateway: true, ..AgentInfo::default() });
    let live = |names: &[&str]| members(&Vec::from_iter(names.iter().map(|name| (*name, Liveness::Live))));
    assert_eq!(misnamed("eu", &peers, &live(&["eu:a", "us:a", "us:b"])), None);
    assert_eq!(misnamed("eu", &peers, &live(&["ue:a"])), Some(Misnamed::Split { node: "a", pool: "ue" }));
    assert_eq!(misnamed("eu", &peers, &live(&["eu:a", "eu:b"])), Some(Misnamed::Shared { node: "b" }));

    let long = "n".repeat(200);
    peers[0].agent = Some(AgentInfo { full_name: Some(long.as_str().into()), ..AgentInfo::default() });
    assert_eq!(misnamed("eu", &peers, &live(&[&format!("eu:{long}")])), None);
}
