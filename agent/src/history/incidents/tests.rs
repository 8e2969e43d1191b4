//! One outage is one incident, however many hosts report it.

use breaker_client::wire::{Cost, Incident, IncidentReport};

use super::*;

fn merge_overlapping(hosts: Vec<Vec<IncidentReport>>) -> Vec<IncidentReport> {
    let bare = |report| HostIncident { undetected_ms: 1, ..HostIncident::from(report) };
    let merged = merge_hosts(hosts.into_iter().map(|reports| reports.into_iter().map(bare).collect()), &[]);
    merged.into_iter().map(|(report, _)| report).collect()
}

/// A host's report of an outage that tripped `ago_ms` ago.
fn report(ago_ms: u64, by: &str, noticed_ms: u64, lasted_ms: Option<u64>) -> IncidentReport {
    let incident = Incident {
        service: "pay".into(),
        ago_ms,
        noticed_by: Some(by.into()),
        noticed_ms: Some(noticed_ms),
        lasted_ms,
        recovered: lasted_ms.is_some(),
        hosts: 1,
    };
    IncidentReport { incident, first_cause: None, cost: Cost::default() }
}

#[test]
fn one_outage_on_three_hosts_is_one_incident_noticed_by_the_first() {
    let all = merge_overlapping(vec![
        vec![report(60_000, "b", 500, Some(20_000))],
        vec![report(60_100, "a", 900, Some(21_000))],
        vec![report(59_900, "c", 100, Some(20_000))],
        vec![report(3_000, "c", 100, None)],
    ]);
    let mut first = report(61_000, "a", 900, Some(21_900));
    first.incident.hosts = 3;
    assert_eq!(all, [report(3_100, "c", 100, None), first]);
}

#[test]
fn an_incident_that_spans_two_of_another_host_joins_them() {
    let rare = vec![report(30_000, "a", 0, Some(5_000)), report(90_000, "a", 0, Some(5_000))];
    let [merged] = &merge_overlapping(vec![rare, vec![report(89_000, "b", 0, Some(80_000))]])[..] else {
        panic!("not one")
    };
    assert_eq!((merged.incident.ago_ms, merged.incident.lasted_ms, merged.incident.hosts), (90_000, Some(81_000), 2));
}

#[test]
fn a_host_that_recognizes_an_incident_later_does_not_move_its_start() {
    let part = |ago_ms, undetected_ms| vec![HostIncident { undetected_ms, ..report(ago_ms, "a", 0, None).into() }];
    let merged = merge_hosts([part(60_000, 40_000), part(50_000, 3_000)].into_iter(), &[]);
    assert_eq!(merged[0].0.incident.ago_ms, 50_000);
}

#[test]
fn a_service_includes_the_hosts_that_recorded_only_its_instances() {
    let of = |service: &str, ago_ms, lasted_ms, failed| {
        let mut report = report(ago_ms, "a", 0, lasted_ms);
        (report.incident.service, report.cost.failed) = (service.into(), failed);
        report
    };
    let during = |service, failed| of(service, 59_000, Some(4_000), failed);
    for (other_host, expected) in [
        (vec![during("pay/a", 17), during("pay/b", 3)], (2, 47)),
        (vec![during("pay/a", 17), during("pay/a/x", 17)], (2, 44)),
        (vec![during("pay", 20), during("pay/a", 17)], (2, 47)),
        (vec![of("pay/a", 59_000, None, 900)], (2, 27)),
        (vec![of("pay/a", 90_000, None, 900), of("pay/b", 50_000, Some(1_000), 5), during("payroll", 9)], (1, 27)),
    ] {
        let own = vec![of("pay", 60_000, Some(5_000), 27), during("pay/a", 13)];
        let merged = merge_overlapping(vec![own, other_host.clone()]);
        let pay = merged.iter().find(|report| report.incident.service == "pay").unwrap();
        assert_eq!((pay.incident.hosts, pay.cost.failed), expected, "{other_host:?}");
    }
}

#[test]
fn separate_incidents_of_one_host_are_not_merged() {
    let told = vec![report(1_000, "a", 0, Some(500)), report(2_000, "a", 0, Some(500))];
    assert_eq!(merge_overlapping(vec![told.clone()]), told);
}
