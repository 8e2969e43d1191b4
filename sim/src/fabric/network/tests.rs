//! Tests which datagrams each fault affects, how its hits are counted, and how long datagrams take.

use rand::SeedableRng;

use super::*;
use crate::plan::Cuts;

fn hosts(numbers: impl IntoIterator<Item = usize>) -> Vec<Endpoint> {
    numbers.into_iter().map(Endpoint::Host).collect()
}

/// Four hosts and the service `db`, seat 4.
fn network(link: Link) -> Network {
    let mut endpoints = hosts(0..4);
    endpoints.push(Endpoint::Service("db".to_owned()));
    Network::new(link, endpoints.into_iter().enumerate().map(|(seat, endpoint)| (endpoint, EndpointId(seat))).collect())
}

fn link(min_us: u64, max_us: u64, loss: f64) -> Link {
    Link { latency_min: Duration::from_micros(min_us), latency_max: Duration::from_micros(max_us), loss }
}

fn well() -> Network {
    network(link(1_000, 3_000, 0.0))
}

fn rng() -> StdRng {
    StdRng::seed_from_u64(1)
}

fn gossip(from: usize, to: usize) -> Route {
    Route { plane: Plane::Gossip, from: EndpointId(from), to: EndpointId(to) }
}

fn call(from: usize, to: usize) -> Route {
    Route { plane: Plane::Calls, from: EndpointId(from), to: EndpointId(to) }
}

const AT_ONCE: Delivery = Delivery::Once { held: Duration::ZERO };

/// Counts how many of a thousand datagrams match.
fn count(network: &mut Network, route: Route, fared: impl Fn(Delivery) -> bool) -> usize {
    let mut rng = rng();
    (0..1_000).filter(|_| fared(network.passage(route, &mut rng))).count()
}

#[test]
fn without_faults_everything_passes_and_nothing_is_drawn() {
    let (mut network, mut drawn) = (well(), rng());
    assert_eq!(network.passage(gossip(0, 1), &mut drawn), AT_ONCE);
    assert_eq!(network.passage(call(0, 4), &mut drawn), AT_ONCE);
    assert_eq!(drawn, rng());
}

#[test]
fn a_partition_cuts_both_planes_between_groups_and_the_unnamed_are_in_the_first() {
    let mut network = well();
    assert!(network.begin(7, &FaultKind::Partition { groups: vec![hosts([0, 1]), hosts([2])], cuts: Cuts::All }));
    let mut rng = rng();
    for (from, to, passes) in [(0, 1, true), (0, 2, false), (2, 0, false), (3, 0, true), (3, 2, false)] {
        assert_eq!(network.passage(gossip(from, to), &mut rng) == AT_ONCE, passes, "{from} to {to}");
    }
    assert_eq!(network.passage(call(1, 4), &mut rng), AT_ONCE);
    assert_eq!(network.passage(call(2, 4), &mut rng), Delivery::Lost);
    assert_eq!(network.passage(call(4, 2), &mut rng), Delivery::Lost, "answers are cut off too");
    assert_eq!(network.struck(7), 5);
    network.end(7);
    assert_eq!(network.passage(gossip(0, 2), &mut rng), AT_ONCE);
    assert_eq!(network.struck(7), 5, "what is over is still counted");
}

#[test]
fn a_service_can_be_in_the_second_group() {
    let mut network = well();
    let groups = vec![hosts([0]), vec![Endpoint::Host(1), Endpoint::Service("db".to_owned())]];
    network.begin(0, &FaultKind::Partition { groups, cuts: Cuts::All });
    assert_eq!(network.passage(call(0, 4), &mut rng()), Delivery::Lost);
    assert_eq!(network.passage(call(1, 4), &mut rng()), AT_ONCE);
}

#[test]
fn one_way_cuts_one_direction() {
    let mut network = well();
    network.begin(0, &FaultKind::OneWay { from: hosts([3]), to: hosts([0, 1]) });
    assert_eq!(network.passage(gossip(3, 0), &mut rng()), Delivery::Lost);
    assert_eq!(network.passage(call(3, 1), &mut rng()), Delivery::Lost);
    assert_eq!(network.passage(gossip(0, 3), &mut rng()), AT_ONCE);
    assert_eq!(network.passage(gossip(3, 2), &mut rng()), AT_ONCE);
    assert_eq!(network.struck(0), 2);
}

#[test]
fn shares_strike_about_as_often_as_asked_and_never_calls() {
    let share = 0.2;
    for (what, fared) in [
        (FaultKind::Loss { share }, (|passage| passage == Delivery::Lost) as fn(Delivery) -> bool),
        (FaultKind::Duplicate { share }, |passage| passage == Delivery::Twice { held: Duration::ZERO }),
        (FaultKind::Reorder { share }, |passage| matches!(passage, Delivery::Once { held } if !held.is_zero())),
    ] {
        let mut network = well();
        network.begin(3, &what);
        let struck = count(&mut network, gossip(0, 1), fared);
        assert!((150..=250).contains(&struck), "{what:?} struck {struck}");
        assert_eq!(network.struck(3), struck as u64, "{what:?}");
        assert_eq!(count(&mut network, call(0, 4), |passage| passage == AT_ONCE), 1_000, "{what:?}");
    }
}

#[test]
fn a_link_that_loses_does_so_without_a_fault() {
    let mut network = network(link(1_000, 1_000, 0.05));
    let lost = count(&mut network, gossip(0, 1), |passage| passage == Delivery::Lost);
    assert!((25..=80).contains(&lost), "{lost}");
    assert_eq!(count(&mut network, call(0, 4), |passage| passage == Delivery::Lost), 0);
}

#[test]
fn all_faults_that_strike_one_datagram_count() {
    let mut network = well();
    network.begin(1, &FaultKind::Loss { share: 1.0 });
    network.begin(2, &FaultKind::Partition { groups: vec![hosts([0]), hosts([1])], cuts: Cuts::All });
    network.begin(3, &FaultKind::Delay { by: Duration::from_millis(200) });
    assert_eq!(network.passage(gossip(0, 1), &mut rng()), Delivery::Lost);
    assert_eq!([1, 2, 3].map(|index| network.struck(index)), [1, 1, 1]);
}

#[test]
fn holds_add_up_and_both_copies_are_held() {
    let mut network = well();
    network.begin(0, &FaultKind::Delay { by: Duration::from_millis(200) });
    network.begin(1, &FaultKind::Delay { by: Duration::from_millis(10) });
    network.begin(2, &FaultKind::Duplicate { share: 1.0 });
    assert_eq!(network.passage(gossip(0, 1), &mut rng()), Delivery::Twice { held: Duration::from_millis(210) });
    assert_eq!(network.passage(call(0, 4), &mut rng()), AT_ONCE);
}

#[test]
fn dead_gossip_is_that_of_the_named_hosts_and_ends() {
    let mut network = well();
    network.begin(5, &FaultKind::GossipDead { hosts: vec![2] });
    assert!(network.refuses_gossip(EndpointId(2)) && !network.refuses_gossip(EndpointId(1)));
    assert_eq!(network.struck(5), 1);
    network.end(5);
    assert!(!network.refuses_gossip(EndpointId(2)));
}

#[test]
fn faults_of_others_are_not_the_networks() {
    let mut network = well();
    assert!(!network.begin(0, &FaultKind::Crash { hosts: vec![0], restart_after: None }));
    assert!(!network.begin(1, &FaultKind::Capacity { service: "db".to_owned(), to: 0.5 }));
    assert_eq!(network.passage(gossip(0, 1), &mut rng()), AT_ONCE);
}

#[test]
fn delays_stay_within_the_link_and_keep_its_mean() {
    for (min_us, max_us) in [(1_000, 3_000), (1_200, 1_200), (1_500, 2_250), (2_000, 2_000)] {
        let (network, mut rng) = (network(link(min_us, max_us, 0.0)), rng());
        let steps: Vec<_> = (0..20_000).map(|_| network.steps(Duration::ZERO, &mut rng)).collect();
        let (floor, ceiling) = (min_us / 1_000, max_us.div_ceil(1_000));
        assert!(steps.iter().all(|steps| (floor..=ceiling).contains(steps)), "{min_us} to {max_us}");
        let mean = steps.iter().sum::<u64>() as f64 / steps.len() as f64;
        let expected = (min_us + max_us) as f64 / 2_000.0;
        assert!((mean - expected).abs() < 0.03, "{mean} instead of {expected}");
    }
}

#[test]
fn nothing_arrives_in_the_step_it_was_sent_in() {
    let (network, mut rng) = (network(link(0, 100, 0.0)), rng());
    assert!((0..1_000).all(|_| network.steps(Duration::ZERO, &mut rng) == 1));
}
