//! Tests incidents, which record the failures that callers saw, whether or not a breaker tripped.

use breaker_client::views::{HistoryQuery, INCIDENTS_LISTED};
use breaker_client::wire::{IncidentReport, Outcome, Presence};

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::Span;
use crate::core::cluster::peers::Channel;
use crate::core::digest::{FailureDigest, PeerReport};
use crate::core::name::HostId;
use crate::core::outage::IncidentsOf;
use crate::history::host_report::ReportPeer;
use crate::history::incidents::merge_hosts;
use crate::mail::{GossipNews, Roster, RosterHost, ViewMail};
use crate::runner::Runner;
use crate::views::Views;

const STEP: Duration = Duration::from_millis(100);

/// Attempts ten calls a second, spread over `services`. Returns how many failed, and how many were rejected.
fn call(fixture: &mut Fixture, services: &[&str], seconds: usize, outcome: impl Fn(usize) -> CallReport) -> (u64, u64) {
    let (mut client, mut failed, mut rejected) = (fixture.connect(Some(USER)), 0, 0);
    for number in 0..seconds * 10 {
        if let Response::Granted(permit) = fixture.acquire(&mut client, services[number % services.len()]) {
            failed += u64::from(outcome(number).outcome != Outcome::Success);
            fixture.report(&mut client, permit.id.unwrap(), outcome(number));
        } else {
            rejected += 1;
        }
        fixture.pass(STEP);
    }
    (failed, rejected)
}

/// Fails this many of every seven calls.
fn failing(of_seven: usize) -> impl Fn(usize) -> CallReport {
    move |number| {
        if number % 7 < of_seven { CallReport::failure("http_503") } else { CallReport::success() }.took(STEP / 10)
    }
}

/// The only incident, and the code of its origin.
fn only_incident(fixture: &Fixture) -> (IncidentReport, String) {
    let mut all = merge_hosts(std::iter::once(fixture.driver.recorder.incidents(fixture.now, IncidentsOf::All)), &[]);
    assert_eq!(all.len(), 1, "{all:#?}");
    let (report, mut notes) = all.remove(0);
    (report, notes.remove(0).origin.unwrap().code)
}

#[test]
#[ignore = "needs an optimized build"]
fn an_incident_covers_all_failures_with_or_without_a_trip() {
    for (policy, of_seven, has_trip) in [
        ("{}", 2, false),
        ("{}", 5, false),
        ("{}", 7, true),
        ("{enforce: 0%}", 5, false),
        ("{degraded_mode: on, failure_threshold: 9}", 5, true),
    ] {
        let mut fixture = Fixture::with(&format!("circuit_breaker: {policy}"));
        call(&mut fixture, &[S], 30, failing(0));
        let (failed, rejected) = call(&mut fixture, &[S], 120, failing(of_seven));
        assert_eq!(fixture.reported().trouble.unwrap().since.ago_ms, 120_000, "{policy}, {of_seven}");
        let (_, rejected_later) = call(&mut fixture, &[S], 100, failing(0));
        let (IncidentReport { incident, cost, .. }, _) = only_incident(&fixture);
        assert_eq!((cost.failed, cost.refused), (failed, rejected + rejected_later), "{policy}, {of_seven}");
        assert_eq!((incident.ago_ms, incident.noticed_ms.is_some()), (220_000, has_trip), "{policy}, {of_seven}");
        assert!(
            (119_000..=121_000 + 300 * rejected_later).contains(&incident.lasted_ms.unwrap()),
            "{policy}: {rejected} and {rejected_later} rejected, {incident:?}"
        );
        assert_eq!(fixture.reported().trouble, None);
    }
}

#[test]
fn the_successes_of_peers_separate_the_outages_of_a_quiet_host() {
    for (reported, successes_of_peer, expected) in [(S, 0, 1), (S, 100, 2), ("payments/a", 100, 2)] {
        let policy = "circuit_breaker: {recovery_timeout: 1s, ramp: off, backoff: {jitter: none}}";
        let mut fixture = Fixture::start(policy, GossipHealth::Running);
        // After a partial outage, this host's few successes prove nothing.
        call(&mut fixture, &[S], 2, failing(5));
        call(&mut fixture, &["payments/a"], 2, failing(0));
        fixture.pass(25 * SECOND);
        let mut digest = FailureDigest::of(ServiceName::parse(reported).unwrap(), StateKind::Closed);
        digest.spans[5..].fill(Span { calls: successes_of_peer, failed: 0 });
        let peer_report = Box::new(PeerReport { host: HostId::new("b"), incarnation: 1, age: Duration::ZERO, digest });
        fixture.receive(GossipNews::Report { peer_report, way: Channel::State });
        call(&mut fixture, &[S], 1, failing(7));
        assert_eq!(fixture.driver.recorder.incidents(fixture.now, IncidentsOf::All).len(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_list_of_incidents_has_every_hosts_part() {
    let names: Vec<String> = (0..150).map(|number| format!("service-{number}")).collect();
    let mut fixtures = [Fixture::new(), Fixture::new()];
    // Each host's latest incidents are the other's earliest.
    for (host, fixture) in fixtures.iter_mut().enumerate() {
        let mut client = fixture.connect(Some(USER));
        for number in 0..names.len() {
            fixture.trip(&mut client, &names[if host == 0 { number } else { names.len() - 1 - number }]);
            fixture.pass(Duration::from_millis(1));
        }
    }
    let (_mailbox, views) = views_of(fixtures);
    let polled = views.history(None, 0, true).await.unwrap();
    for view in [polled, views.full_history(&HistoryQuery::new(None, true)).await.unwrap()] {
        let hosts: Vec<u64> = view.incidents.iter().map(|summary| summary.report.incident.hosts).collect();
        assert_eq!(hosts, [2; INCIDENTS_LISTED]);
    }
}

/// Returns the views of the first host, whose peer is the second. They work while the mailbox is kept.
pub(super) fn views_of(mut fixtures: [Fixture; 2]) -> (mpsc::Sender<Mail>, Views) {
    let (mailbox, mut mails) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(Mail::View(mail)) = mails.recv().await {
            match mail {
                ViewMail::Roster { answer } => drop(answer.send(roster_of_two())),
                ViewMail::Page { peer, question, answer } => {
                    let fixture = &mut fixtures[usize::from(peer.is_some())];
                    answer.send(fixture.report_page(question.scope, question.cursor)).unwrap();
                }
                ViewMail::Digests { answer, .. } => drop(answer.send(Vec::new())),
                _ => panic!("a view sends no other mail"),
            }
        }
    });
    let views = Views::new(&mailbox, Runner::Inline);
    (mailbox, views)
}

fn roster_of_two() -> Roster {
    let host = |node: &str, presence, address| RosterHost {
        last_contact: None,
        id: HostId::new(node),
        node: node.into(),
        zone: None,
        presence,
        address,
    };
    let peer = ReportPeer::at(([127, 0, 0, 1], 1).into());
    Roster { hosts: vec![host("a", Presence::Myself, None), host("b", Presence::Live, Some(peer))], unix_ms: 0 }
}

#[test]
fn a_slowdown_is_an_incident() {
    let mut fixture = Fixture::with("circuit_breaker: {adaptive_concurrency: false}");
    call(&mut fixture, &[S], 30, failing(0));
    call(&mut fixture, &[S], 60, |_| CallReport::success().took(STEP * 4));
    call(&mut fixture, &[S], 60, failing(0));
    let (IncidentReport { incident, .. }, code) = only_incident(&fixture);
    assert_eq!(code, "slow");
    assert!(
        incident.ago_ms.abs_diff(120_000) <= 2_000 && incident.lasted_ms.unwrap().abs_diff(60_000) <= 3_000,
        "{incident:?}"
    );
}

#[test]
fn a_hang_is_an_incident_and_its_late_timeouts_start_no_other() {
    let mut fixture = Fixture::new();
    call(&mut fixture, &[S], 30, failing(0));
    let (mut client, mut stuck) = (fixture.connect(Some(USER)), Vec::new());
    for _ in 0..50 {
        if let Response::Granted(permit) = fixture.acquire(&mut client, S) {
            stuck.extend(permit.id);
        }
        fixture.pass(STEP);
    }
    let (_, rejected_later) = call(&mut fixture, &[S], 24, failing(0));
    for permit in &stuck {
        fixture.report(&mut client, *permit, CallReport::of(Outcome::Timeout).took(27 * SECOND));
    }
    call(&mut fixture, &[S], 2, failing(0));
    let (IncidentReport { incident, cost, .. }, code) = only_incident(&fixture);
    assert_eq!(
        (code.as_str(), cost.failed, cost.failed + cost.refused),
        ("hanging", stuck.len() as u64, 50 + rejected_later)
    );
    assert!(incident.ago_ms.abs_diff(31_000) <= 200 && incident.lasted_ms.is_some(), "{incident:?}");
}

#[test]
fn a_slowdown_ends_with_its_last_call_if_calls_stop() {
    let mut fixture = Fixture::with("circuit_breaker: {adaptive_concurrency: false}");
    call(&mut fixture, &[S], 30, failing(0));
    call(&mut fixture, &[S], 10, |_| CallReport::success().took(STEP * 4));
    (0..90).for_each(|_| fixture.pass(SECOND));
    let (IncidentReport { incident, .. }, _) = only_incident(&fixture);
    assert!(incident.lasted_ms.unwrap().abs_diff(10_000) <= 2_000, "{incident:?}");
}

#[test]
fn the_timeouts_of_a_past_hang_open_nothing_after_calls_have_stopped() {
    for (answered_seconds, expected) in [(12, StateKind::Closed), (0, StateKind::Open)] {
        let mut fixture = Fixture::new();
        call(&mut fixture, &[S], 30, failing(0));
        let mut client = fixture.connect(Some(USER));
        let mut stuck: Vec<u64> = (0..20).map(|_| fixture.granted(&mut client, S)).collect();
        for _ in 0..30 {
            if let Response::Granted(permit) = fixture.acquire(&mut client, S) {
                stuck.extend(permit.id);
            }
            fixture.pass(STEP);
        }
        call(&mut fixture, &[S], answered_seconds, failing(0));
        (answered_seconds..25).for_each(|_| fixture.pass(SECOND));
        stuck.iter().for_each(|permit| _ = fixture.report(&mut client, *permit, CallReport::of(Outcome::Timeout)));
        fixture.pass(2 * SECOND);
        assert_eq!(fixture.driver.engine.services().view(S).unwrap().state(), expected);
        assert_eq!(fixture.reported().trouble.is_some(), expected == StateKind::Open);
        assert_eq!(only_incident(&fixture).0.cost.failed, stuck.len() as u64);
    }
}

/// Thirty calls get stuck and the next is answered, so nothing is limited. Few calls follow.
#[test]
fn timeouts_of_a_hang_that_has_ended_do_not_trip() {
    for (answered_at, hangs_at, expected) in [
        (Some(10), None, StateKind::Closed),
        (Some(25), None, StateKind::Closed),
        (None, None, StateKind::Open),
        (Some(10), Some(20), StateKind::Open),
        (Some(25), Some(20), StateKind::Open),
    ] {
        let mut fixture = Fixture::new();
        call(&mut fixture, &[S], 30, failing(0));
        let mut client = fixture.connect(Some(USER));
        let stuck: Vec<u64> = (0..30).map(|_| fixture.granted(&mut client, S)).collect();
        fixture.pass(STEP);
        for second in 0..30 {
            if second == 0 || answered_at == Some(second) {
                let permit = fixture.granted(&mut client, S);
                fixture.report(&mut client, permit, failing(0)(0));
            } else if hangs_at == Some(second) {
                fixture.granted(&mut client, S);
            }
            (0..10).for_each(|_| fixture.pass(STEP));
            assert_eq!(fixture.driver.engine.services().view(S).unwrap().backlog_reason(), None);
        }
        stuck.iter().for_each(|permit| _ = fixture.report(&mut client, *permit, CallReport::of(Outcome::Timeout)));
        let state = fixture.driver.engine.services().view(S).unwrap().state();
        assert_eq!(state, expected, "answered at {answered_at:?}, hangs at {hangs_at:?}");
    }
}

#[test]
fn failures_belong_to_one_instance_or_to_their_service() {
    let names: Vec<String> = (0..50).map(|number| format!("{S}/{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for (instances, of_seven, expected) in [(7, 1, names[0]), (50, 2, S)] {
        let mut fixture = Fixture::new();
        call(&mut fixture, &names[..instances], 60, failing(0));
        let (failed, _) = call(&mut fixture, &names[..instances], 60, failing(of_seven));
        let (IncidentReport { incident, cost, .. }, _) = only_incident(&fixture);
        assert_eq!((incident.service.as_str(), cost.failed), (expected, failed));
    }
}

#[test]
fn a_service_that_trips_after_its_instance_keeps_the_first_failure_as_its_start() {
    let mut fixture = Fixture::new();
    call(&mut fixture, &["payments/a"], 30, failing(0));
    let (of_instance, _) = call(&mut fixture, &["payments/a"], 5, failing(7));
    let (direct, _) = call(&mut fixture, &[S], 5, failing(7));
    let own = fixture.driver.recorder.incidents(fixture.now, IncidentsOf::Service(&ServiceName::parse(S).unwrap()));
    let (report, _) = merge_hosts(std::iter::once(own), &[]).remove(0);
    assert_eq!((report.incident.ago_ms, report.cost.failed), (10_000, of_instance + direct));
}

#[test]
fn an_incident_without_a_trip_continues_after_a_restart() {
    let mut fixture = Fixture::new();
    call(&mut fixture, &[S], 30, failing(0));
    let (before, _) = call(&mut fixture, &[S], 30, failing(1));
    let saved = fixture.saved();
    let mut fixture = Fixture::new();
    fixture.driver = fixture.driver.restored(saved, SECOND);
    let (after, _) = call(&mut fixture, &[S], 30, failing(1));
    let (IncidentReport { incident, cost, .. }, _) = only_incident(&fixture);
    assert_eq!((incident.ago_ms, incident.lasted_ms, cost.failed), (61_000, None, before + after));
}
