//! One outage is one incident, however many hosts report it.

use breaker_client::wire::{Cost, Incident, IncidentReport};

use super::*;

fn merge_overlapping(hosts: Vec<Vec<IncidentReport>>) -> Vec<IncidentReport> {
    let bare = |report| NotedIncident { report, note: IncidentNote::default(), undetected_ms: 0 };
    let merged = merge_noted(hosts.into_iter().map(|reports| reports.into_iter().map(bare).collect()));
    merged.into_iter().map(|(report, _)| report).collect()
}

/// A host's report of an outage that began `ago_ms` ago.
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
    let mut first = report(60_100, "a", 900, Some(21_000));
    first.incident.hosts = 3;
    assert_eq!(all, [report(3_000, "c", 100, None), first]);
}

#[test]
fn what_one_host_tells_apart_stays_apart() {
    let told = vec![report(1_000, "a", 0, Some(500)), report(2_000, "a", 0, Some(500))];
    assert_eq!(merge_overlapping(vec![told.clone()]), told);
}
