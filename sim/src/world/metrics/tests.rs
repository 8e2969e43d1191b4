//! Each metric, on a hand-written ledger.

use breaker_agent::core::breaker::notice::HostNotice;
use breaker_agent::core::breaker::state::StateKind;

use super::super::calls::AttemptOutcome;
use super::super::ledger::Bin;
use super::super::tests::{Fixture, adopted, fault, run, started};
use super::super::{FaultEdge, HostChange, IncarnationFacts, NetworkFacts};
use super::*;
use crate::plan::{Cuts, Down, Endpoint, FaultKind, Run, Warmup};

fn down() -> FaultKind {
    FaultKind::ServiceDown { service: "a".to_owned(), mode: Down::Refuse }
}

/// An outage from 10 s to 20 s of a service that 10 hosts call.
fn outage() -> Fixture {
    let fixture = Fixture::of(&run(10, &["a"], vec![fault(10, 20, down())]));
    fixture.until(10_000).fault(0, FaultEdge::Begins);
    fixture
}

/// Writes the bins of a service from a time on.
fn write(fixture: &Fixture, from_ms: u64, bins: impl IntoIterator<Item = Bin>) {
    let service = fixture.path("a");
    let mut at = Duration::from_millis(from_ms);
    for bin in bins {
        *fixture.world.lock().facts.ledger.bin(service, at) = bin;
        at += crate::series::BIN;
    }
}

fn served(demand: u32, served: u32) -> Bin {
    Bin { demand, served, granted: demand, offered: demand, good: served, capacity: 240.0, ..Bin::default() }
}

#[test]
fn nothing_is_measured_where_nothing_was() {
    let fixture = Fixture::of(&run(2, &["a"], vec![]));
    let metrics = fixture.until(10_000).finish().metrics;
    let none =
        ["doomed_calls", "first_trip_ms", "all_protected_ms", "alert_p99_ms", "converged_within_ms", "overshoot"];
    for name in
        none.iter().chain(&["overload_seconds", "brownout_goodput", "recovered_ms", "relapses", "digest_bytes_max"])
    {
        assert_eq!(metrics[*name], None, "{name}");
    }
    for name in ["false_opens", "probes", "collapse_seconds", "queue_delay_max_ms"] {
        assert_eq!(metrics[name], Some(0.0), "{name}");
    }
}

#[test]
fn an_outage_is_told_from_its_begin_to_the_last_of_99_percent() {
    let fixture = outage();
    fixture.call(0, "a", AttemptOutcome::Failed).until(10_200).call(1, "a", AttemptOutcome::Failed).enters(
        0,
        "a",
        started(1),
    );
    fixture.until(10_300).call(9, "a", AttemptOutcome::Failed);
    (1..9).for_each(|host| {
        fixture.enters(host, "a", adopted(1));
    });
    assert_eq!(fixture.metric("all_protected_ms"), None, "nine of ten are not 99 %");
    fixture.until(10_500).changes(9, "a", StateKind::Open);
    fixture.until(12_000).call(0, "a", AttemptOutcome::Failed);
    let metrics = fixture.finish().metrics;
    assert_eq!(metrics["first_trip_ms"], Some(200.0));
    assert_eq!(metrics["all_protected_ms"], Some(500.0));
    assert_eq!(metrics["doomed_calls"], Some(3.0), "the last one was made too late");
}

#[test]
fn calls_the_scenario_itself_made_to_fail_are_doomed_too() {
    let fixture = outage();
    fixture.call(0, "a", AttemptOutcome::Made).call(0, "a", AttemptOutcome::Good).call(0, "a", AttemptOutcome::Failed);
    assert_eq!(fixture.until(15_000).metric("doomed_calls"), Some(2.0));
}

#[test]
fn crashed_hosts_need_not_reject_calls() {
    let fixture = outage();
    fixture.until(10_100).lives(9, HostChange::Crashed);
    (0..9).for_each(|host| {
        fixture.changes(host, "a", StateKind::Open);
    });
    assert_eq!(fixture.metric("all_protected_ms"), Some(100.0));
}

#[test]
fn news_have_spread_when_99_percent_of_the_others_took_in_the_trip_itself() {
    let fixture = outage();
    fixture.enters(0, "a", started(3)).until(10_005);
    fixture.hears(1, 2, "a", 3).hears(1, 0, "a", 2);
    (2..10).for_each(|host| {
        fixture.hears(host, 0, "a", 3);
    });
    assert_eq!(fixture.metric("alert_p99_ms"), None, "host 1 heard of it from another, and of another number");
    fixture.until(10_009).hears(1, 0, "a", 3);
    fixture.until(11_000).hears(1, 0, "a", 3);
    assert_eq!(fixture.metric("alert_p99_ms"), Some(9.0));
}

#[test]
fn an_open_that_nothing_justified_is_counted_after_a_second() {
    let fixture = Fixture::of(&run(4, &["a"], vec![]));
    fixture.until(10_000).changes(0, "a", StateKind::Open).until(11_000);
    assert_eq!(fixture.metric("false_opens"), Some(0.0));
    assert_eq!(fixture.until(11_001).metric("false_opens"), Some(1.0));
    fixture.changes(0, "a", StateKind::HalfOpen).changes(0, "a", StateKind::Open).changes(0, "a", StateKind::Closed);
    fixture.changes(1, "a", StateKind::Open).until(12_001).changes(1, "a", StateKind::Closed);
    assert_eq!(fixture.until(20_000).metric("false_opens"), Some(1.0), "the second one was open for a second only");
}

#[test]
fn an_open_has_its_reason_for_three_seconds() {
    let partition =
        FaultKind::Partition { groups: vec![vec![Endpoint::Host(1)], vec![Endpoint::Host(0)]], cuts: Cuts::All };
    let faults = [
        down(),
        partition,
        FaultKind::SickHost { hosts: vec![0], fails: 1.0 },
        FaultKind::Liar { hosts: vec![0], service: "a".to_owned() },
        FaultKind::ServiceErrors { service: "a".to_owned(), rate: 0.11, mode: Down::Refuse },
        FaultKind::ServiceSlow { service: "a".to_owned(), by: Duration::from_millis(1) },
        FaultKind::Capacity { service: "a".to_owned(), to: 0.9 },
    ];
    for what in faults {
        for (at, expected) in [(22_999, 0.0), (23_000, 1.0)] {
            let fixture = Fixture::of(&run(2, &["a"], vec![fault(10, 20, what.clone())]));
            fixture.until(10_000).fault(0, FaultEdge::Begins).until(20_000).fault(0, FaultEdge::Ends);
            fixture.until(at).changes(0, "a", StateKind::Open).until(30_000);
            assert_eq!(fixture.metric("false_opens"), Some(expected), "{what:?} at {at} ms");
        }
    }
}

#[test]
fn trouble_of_others_is_no_reason() {
    let faults = [
        FaultKind::SickHost { hosts: vec![1], fails: 1.0 },
        FaultKind::Loss { share: 0.3 },
        FaultKind::ServiceErrors { service: "a".to_owned(), rate: 0.10, mode: Down::Refuse },
        FaultKind::ServiceDown { service: "b".to_owned(), mode: Down::Hang },
    ];
    for what in faults {
        let fixture = Fixture::of(&run(2, &["a", "b"], vec![fault(10, 20, what.clone())]));
        fixture.until(10_000).fault(0, FaultEdge::Begins).until(11_000).changes(0, "a", StateKind::Open).until(15_000);
        assert_eq!(fixture.metric("false_opens"), Some(1.0), "{what:?}");
    }
}

#[test]
fn hosts_agree_when_all_share_one_cluster_trip_or_none() {
    let fixture = outage();
    (0..9).for_each(|host| {
        fixture.enters(host, "a", started(1));
    });
    fixture.enters(9, "a", started(2)).until(20_000).fault(0, FaultEdge::Ends).until(21_000);
    assert_eq!(fixture.metric("converged_within_ms"), None);
    fixture.enters(9, "a", started(3));
    (0..9).for_each(|host| {
        fixture.enters(host, "a", adopted(3));
    });
    let within = |ms: f64| {
        let within = fixture.metric("converged_within_ms").unwrap();
        assert!((ms..=ms + 100.0).contains(&within), "{within}");
    };
    fixture.until(22_000);
    within(1_000.0);
    fixture.closes(0, "a").until(23_000);
    assert_eq!(fixture.metric("converged_within_ms"), None, "what held for a while was no agreement");
    (1..10).for_each(|host| {
        fixture.closes(host, "a");
    });
    fixture.until(24_000);
    within(3_000.0);
}

#[test]
fn probes_are_the_calls_let_through_half_open() {
    let fixture = outage();
    fixture.enters(0, "a", started(1)).until(12_000).half_opens(0, "a");
    fixture.probes(0, "a", 1).call(0, "a", AttemptOutcome::Good).call(1, "a", AttemptOutcome::Good);
    assert_eq!(fixture.metric("probes"), Some(1.0));
}

#[test]
fn load_is_judged_in_sliding_seconds_since_the_service_is_back() {
    let fixture = outage();
    write(&fixture, 19_000, vec![Bin { offered: 1_000, delay: Duration::from_secs(9), ..served(20, 0) }; 10]);
    let burst = (0..40).map(|bin| Bin { offered: if bin == 15 { 120 } else { 20 }, ..served(20, 20) });
    write(&fixture, 20_000, burst);
    fixture.until(20_000).fault(0, FaultEdge::Ends);
    let (overshoot, overload) = (fixture.metric("overshoot").unwrap(), fixture.metric("overload_seconds").unwrap());
    assert!((overshoot - 300.0 / 240.0).abs() < 1e-9, "{overshoot}");
    assert!((overload - 1.0).abs() < 1e-9, "the burst is in ten sliding seconds: {overload}");
}

#[test]
fn calls_that_wait_nearly_as_long_as_their_callers_are_a_collapse() {
    let fixture = outage();
    let delays = [399, 400, 401, 450, 10];
    let bins = delays.map(|ms| Bin { delay: Duration::from_millis(ms), ..served(20, 20) });
    write(&fixture, 20_000, bins);
    let probe = Bin { granted: 1, probes: 1, delay: Duration::from_millis(450), ..Bin::default() };
    write(&fixture, 21_000, [probe]);
    fixture.until(20_000).fault(0, FaultEdge::Ends);
    assert_eq!(fixture.metric("queue_delay_max_ms"), Some(450.0));
    assert_eq!(fixture.metric("collapse_seconds"), Some(0.2));
}

#[test]
fn recovered_is_the_start_of_the_first_five_full_seconds() {
    let fixture = outage();
    // Three seconds of nothing, a full second that does not last, and from 5 s on all.
    let lost = std::iter::repeat_n(served(20, 0), 30);
    let full = std::iter::repeat_n(served(20, 20), 10);
    let again = std::iter::repeat_n(served(20, 0), 10);
    let well = std::iter::repeat_n(served(20, 20), 200);
    write(&fixture, 20_000, lost.chain(full).chain(again).chain(well));
    fixture.until(20_000).fault(0, FaultEdge::Ends);
    let metrics = fixture.finish().metrics;
    assert_eq!(metrics["recovered_ms"], Some(5_000.0));
    assert_eq!(metrics["oracle_recovered_ms"], Some(0.0));
    assert_eq!(metrics["recovered_excess_ms"], Some(5_000.0));
    assert_eq!(metrics["relapses"], Some(0.0));
    // Four seconds of nothing, less what the oracle loses: none.
    let lost = metrics["lost_demand_seconds"].unwrap();
    assert!((lost - 4.0).abs() < 1e-9, "{lost}");
}

#[test]
fn errors_the_scenario_injects_are_no_lost_demand_and_no_outage() {
    let errors = FaultKind::ServiceErrors { service: "a".to_owned(), rate: 0.5, mode: Down::Refuse };
    let fixture = Fixture::of(&run(10, &["a"], vec![fault(10, 20, down()), fault(5, 60, errors)]));
    fixture.until(5_000).fault(1, FaultEdge::Begins);
    fixture.until(10_000).fault(0, FaultEdge::Begins);
    write(&fixture, 20_000, vec![Bin { excused: 10, ..served(20, 10) }; 450]);
    fixture.until(20_000).fault(0, FaultEdge::Ends);
    fixture.until(60_000).fault(1, FaultEdge::Ends);
    assert_eq!(fixture.metric("recovered_ms"), Some(0.0));
    assert_eq!(fixture.metric("lost_demand_seconds"), Some(0.0));
}

#[test]
fn a_relapse_is_counted_once_until_all_is_well_again() {
    let fixture = outage();
    let well = || std::iter::repeat_n(served(20, 20), 100);
    let lost = || std::iter::repeat_n(served(20, 2), 30);
    write(&fixture, 20_000, well().chain(lost()).chain(well()).chain(lost()).chain(well()));
    fixture.until(20_000).fault(0, FaultEdge::Ends);
    assert_eq!(fixture.metric("relapses"), Some(2.0));
    let summary = fixture.finish().summary;
    assert!(summary.ends_with("after the fault, did not last"), "{summary}");
}

#[test]
fn a_service_that_is_still_down_has_not_recovered() {
    let fixture = outage();
    write(&fixture, 10_000, vec![served(20, 20); 300]);
    let metrics = fixture.until(30_000).finish().metrics;
    assert_eq!((metrics["recovered_ms"], metrics["oracle_recovered_ms"], metrics["relapses"]), (None, None, None));
}

#[test]
fn the_oracle_of_a_cold_service_needs_the_time_it_takes_to_warm_up() {
    let mut run = run(10, &["a"], vec![fault(10, 20, down())]);
    let service = run.scenario.services.get_mut("a").unwrap();
    (service.capacity, service.warmup) = (240.0, Some(Warmup { from: 60.0, work: 2_400.0 }));
    let fixture = Fixture::of(&run);
    fixture.until(10_000).fault(0, FaultEdge::Begins);
    write(&fixture, 20_000, vec![served(20, 0); 400]);
    fixture.until(20_000).fault(0, FaultEdge::Ends);
    let oracle = fixture.metric("oracle_recovered_ms").unwrap();
    // It serves 200/s after 16 s, and 98.5 % of that over five seconds a little before.
    assert!((14_000.0..16_000.0).contains(&oracle), "{oracle}");
}

#[test]
fn goodput_of_a_brownout_is_the_share_of_the_possible() {
    let what = FaultKind::Capacity { service: "a".to_owned(), to: 0.5 };
    let fixture = Fixture::of(&run(10, &["a"], vec![fault(10, 20, what)]));
    fixture.until(10_000).fault(0, FaultEdge::Begins);
    fixture.until(20_000).fault(0, FaultEdge::Ends);
    write(&fixture, 10_000, vec![Bin { capacity: 120.0, ..served(20, 9) }; 100]);
    write(&fixture, 20_000, vec![served(20, 0); 100]);
    assert_eq!(fixture.metric("brownout_goodput"), Some(0.75));
}

#[test]
fn network_metrics_are_reported_only_with_gossip() {
    let network = NetworkFacts {
        gossip_bytes_per_host_s: 25_000.0,
        digest_bytes_max: 70,
        lives: vec![IncarnationFacts::default()],
        ..NetworkFacts::default()
    };
    for (mode, expected) in [(Mode::Gossip, Some(25_000.0)), (Mode::Local, None)] {
        let fixture = Fixture::of(&Run { mode, ..run(2, &["a"], vec![]) });
        let metrics = fixture.world.finish(fixture.now(), &network).metrics;
        assert_eq!(metrics["gossip_bytes_per_host_s"], expected);
        assert_eq!(metrics["digest_bytes_max"], expected.map(|_| 70.0));
    }
}

#[test]
fn a_deaf_host_is_no_trip() {
    let fixture = outage();
    fixture.say(0, HostNotice::Isolated(true));
    assert_eq!(fixture.metric("first_trip_ms"), None);
}
