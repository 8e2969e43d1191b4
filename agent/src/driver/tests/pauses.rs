//! Instances that are no longer called retire, and a host with few calls tells outages apart.

use breaker_client::wire::IncidentReport;

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::Span;
use crate::core::cluster::peers::Channel;
use crate::core::digest::{FailureDigest, PeerReport};
use crate::core::name::HostId;
use crate::core::outage::IncidentsOf;
use crate::core::proxy::{ProxyId, ProxyKind};
use crate::history::host_report::{Cursor, Scope};
use crate::history::incidents::{INCIDENTS_MAX, merge_hosts};
use crate::mail::{GossipNews, ProxyMail};

const QUICK_RECOVERY: &str = "circuit_breaker: {recovery_timeout: 1s, ramp: off, backoff: {jitter: none}}";

/// Attempts `calls` calls at once.
fn attempt(fixture: &mut Fixture, service: &str, calls: usize, succeeds: bool) {
    let mut client = fixture.connect(Some(USER));
    for _ in 0..calls {
        if let Response::Granted(permit) = fixture.acquire(&mut client, service) {
            let call = if succeeds { CallReport::success() } else { CallReport::failure("connect") };
            fixture.report(&mut client, permit.id.unwrap(), call);
        }
    }
    fixture.disconnect(&client);
}

/// Attempts a call every `seconds` seconds.
fn repeat(fixture: &mut Fixture, service: &str, calls: usize, seconds: u32, succeeds: bool) {
    for _ in 0..calls {
        attempt(fixture, service, 1, succeeds);
        fixture.pass(seconds * SECOND);
    }
}

fn listed(fixture: &Fixture) -> Vec<IncidentReport> {
    let merged = merge_hosts(std::iter::once(fixture.driver.recorder.incidents(fixture.now, IncidentsOf::All)), &[]);
    merged.into_iter().map(|(report, _)| report).collect()
}

fn troubled(fixture: &mut Fixture) -> Vec<String> {
    let reports = fixture.report_page(Scope::Services, Cursor::default()).services;
    reports.into_iter().filter(|report| report.trouble.is_some()).map(|report| report.service).collect()
}

/// Each old instance fails, with or without a trip, while the others serve the calls.
fn deploy(fixture: &mut Fixture, instances: std::ops::Range<usize>) {
    for number in instances {
        attempt(fixture, "stock/new", 40, true);
        attempt(fixture, &format!("stock/{number}"), if number % 2 == 0 { 12 } else { 6 }, false);
        fixture.pass(SECOND);
    }
}

#[test]
fn a_deploy_retires_its_instances_and_displaces_no_outage() {
    let mut fixture = Fixture::with(QUICK_RECOVERY);
    for service in [S, "stock/repaired"] {
        attempt(&mut fixture, service, 15, false);
        fixture.pass(2 * SECOND);
        repeat(&mut fixture, service, 5, 1, true);
    }
    let has_outages = |fixture: &Fixture| {
        let listed = listed(fixture);
        assert_eq!(listed.len(), INCIDENTS_MAX);
        [S, "stock/repaired"].map(|name| listed.iter().any(|report| report.incident.service == name))
    };
    deploy(&mut fixture, 0..40);
    assert_eq!(has_outages(&fixture), [true; 2], "during the deploy");
    repeat(&mut fixture, "stock/new", 16, 2, true);
    assert_eq!(troubled(&mut fixture), [""; 0]);
    assert_eq!(has_outages(&fixture), [true; 2], "after the deploy");
    assert!(listed(&fixture).iter().all(|report| report.incident.lasted_ms.is_some_and(|ms| ms < 10_000)));
    let measures = fixture.driver.queries().measures(fixture.now, None).services;
    assert_eq!(measures.iter().filter(|service| service.is_retired).count(), 40);

    let mut restarted = Fixture::with(QUICK_RECOVERY);
    restarted.driver = restarted.driver.restored(fixture.saved(), SECOND);
    restarted.pass(2 * SECOND);
    assert_eq!((troubled(&mut restarted), has_outages(&restarted)), (Vec::new(), [true; 2]));
}

#[test]
fn an_instance_retires_although_only_its_service_has_an_incident() {
    let mut fixture = Fixture::new();
    attempt(&mut fixture, "stock/new", 100, true);
    for second in 0..10 {
        for _ in 0..4 {
            attempt(&mut fixture, "stock/new", 2, true);
            attempt(&mut fixture, "stock", 1, false);
        }
        attempt(&mut fixture, "stock/old", usize::from(second >= 5), false);
        fixture.pass(SECOND);
    }
    assert_eq!(troubled(&mut fixture), ["stock", "stock/old"]);
    assert_eq!(Vec::from_iter(listed(&fixture).into_iter().map(|report| report.incident.service)), ["stock"]);
    repeat(&mut fixture, "stock/new", 35, 1, true);
    assert_eq!(troubled(&mut fixture), [""; 0]);
}

#[test]
fn an_instance_that_is_still_wanted_stays_in_trouble() {
    let mut fixture = Fixture::new();
    ["stock/polled", "stock/rare"].into_iter().for_each(|instance| attempt(&mut fixture, instance, 1, true));
    for instance in ["stock/polled", "stock/rare"] {
        attempt(&mut fixture, "stock/new", 40, true);
        attempt(&mut fixture, instance, 10, false);
    }
    for step in 1..=20 {
        repeat(&mut fixture, "stock/new", 1, 10, true);
        let (service, answer) = (ServiceName::parse("stock/polled").unwrap(), tokio::sync::oneshot::channel().0);
        let proxy = ProxyId { kind: ProxyKind::HaProxy, uid: Some(USER) };
        fixture.driver.apply(fixture.now, Mail::Proxy(proxy, ProxyMail::Guide { service, answer }));
        attempt(&mut fixture, "stock/rare", usize::from(step % 5 == 0), false);
        // Only its first long pause is taken for a removal.
        let expected = if (3..5).contains(&step) { 1 } else { 2 };
        let instances = Vec::from_iter(troubled(&mut fixture).into_iter().filter(|name| name != "stock"));
        assert!(step == 3 || instances == ["stock/polled", "stock/rare"][..expected], "step {step}: {instances:?}");
    }
    assert_eq!(Vec::from_iter(listed(&fixture).iter().map(|report| report.incident.lasted_ms)), [None; 2]);
}

#[test]
fn two_outages_are_two_incidents_with_few_calls_or_none_between_them() {
    for failures in [4, 12] {
        for (calls, seconds) in [(0, 70), (1, 40), (2, 20), (5, 4)] {
            let mut fixture = Fixture::with(QUICK_RECOVERY);
            attempt(&mut fixture, S, 30, true);
            repeat(&mut fixture, S, failures, 1, false);
            fixture.pass(if calls == 0 { seconds } else { 3 } * SECOND);
            repeat(&mut fixture, S, calls, seconds, true);
            repeat(&mut fixture, S, 5, 1, false);
            let listed = listed(&fixture);
            let [second, first] = &listed[..] else { panic!("{failures} failures, {calls} calls: {listed:#?}") };
            assert!(second.incident.ago_ms <= 5_000 && first.incident.lasted_ms < Some(25_000), "{listed:#?}");
            assert_eq!(first.cost.failed + first.cost.refused, failures as u64, "{listed:#?}");
        }
    }
}

#[test]
fn one_outage_is_one_incident_for_a_rare_caller() {
    for seconds in [20, 90] {
        let mut fixture = Fixture::new();
        repeat(&mut fixture, S, 14, seconds, false);
        let listed = listed(&fixture);
        assert_eq!(Vec::from_iter(listed.iter().map(|report| report.incident.lasted_ms)), [None], "{seconds} s");
    }
}

#[test]
fn a_recovery_on_the_peers_separates_the_outages_of_a_host_that_stays_open() {
    for (failed_between, expected) in [(0, 2), (30, 1)] {
        let mut fixture = Fixture::start("circuit_breaker: {recovery_timeout: 5m}", GossipHealth::Running);
        attempt(&mut fixture, S, 10, false);
        for second in 0..25 {
            let failed = if (5..20).contains(&second) { failed_between } else { 100 };
            let mut digest = FailureDigest::of(ServiceName::parse(S).unwrap(), StateKind::Closed);
            digest.spans[4..].fill(Span { calls: 100, failed });
            let peer_report =
                Box::new(PeerReport { host: HostId::new("b"), incarnation: second + 1, age: Duration::ZERO, digest });
            fixture.receive(GossipNews::Report { peer_report, way: Channel::State });
            fixture.pass(SECOND);
        }
        assert_eq!(listed(&fixture).len(), expected, "{:#?}", listed(&fixture));
    }
}
