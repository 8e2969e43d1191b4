//! What a host reports for cluster views.

use breaker_client::wire::{Outcome, Pick, Standing};

use super::*;
use crate::history::host_report::{Condition, Cursor, Question, ReportPage, Scope, ServiceReport};
use crate::mail::ViewMail;

impl Fixture {
    pub(super) fn report_page(&mut self, scope: Scope, cursor: Cursor) -> ReportPage {
        let (answer, mut answered) = tokio::sync::oneshot::channel();
        self.driver
            .apply(self.now, Mail::View(ViewMail::Page { peer: None, question: Question { scope, cursor }, answer }));
        answered.try_recv().unwrap()
    }

    pub(super) fn reported(&mut self) -> ServiceReport {
        self.report_page(Scope::Service(S.into()), Cursor::default()).services.remove(0)
    }

    fn calls(&mut self, client: &mut Client, service: &str, call: CallReport, calls: u32) {
        self.ask(client, Request::ReportBatch { entries: vec![entry(service, call, calls)] });
    }
}

#[test]
fn calls_fall_into_the_bucket_of_their_report_and_expire_after_five_minutes() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(USER));
    fixture.pass(Duration::from_millis(4_999));
    fixture.calls(&mut client, "payments/a", CallReport::success().took(Duration::from_millis(10)), 30);
    fixture.calls(&mut client, "payments/b", CallReport::success().took(Duration::from_millis(30)), 10);
    fixture.pass(Duration::from_millis(1));
    fixture.calls(&mut client, "payments/a", CallReport::of(Outcome::Throttled), 2);
    fixture.pass(10 * SECOND);
    let buckets = fixture.reported().buckets.unwrap();
    assert_eq!((buckets.succeeded, buckets.failed), (vec![0, 0, 0, 40], vec![0, 0, 2]));
    assert_eq!(buckets.mean_us, [0, 0, 0, 15_000]);
    fixture.pass(290 * SECOND);
    let buckets = fixture.reported().buckets.unwrap();
    assert_eq!((buckets.succeeded.len(), buckets.failed.len()), (0, 61));
}

#[test]
fn an_outage_keeps_its_start_through_failed_probes() {
    let mut fixture = Fixture::with("circuit_breaker: {recovery_timeout: 10s, backoff: {jitter: none}}");
    let mut client = fixture.connect(Some(USER));
    fixture.pass(Duration::from_nanos(1_000_400_000));
    fixture.trip(&mut client, S);
    let first = fixture.reported().trouble.unwrap();
    fixture.pass(Duration::from_nanos(10_000_700_000));
    let probe = fixture.granted(&mut client, S);
    fixture.report(&mut client, probe, CallReport::failure("connect"));
    let later = fixture.reported().trouble.unwrap();
    assert_eq!(
        (later.condition, later.since.unix_ms, later.origin),
        (Condition::Open, first.since.unix_ms, first.origin)
    );
    let states = fixture.report_page(Scope::Service(S.into()), Cursor::default()).detail.unwrap().states;
    let states: Vec<State> = states.iter().map(|change| change.state).collect();
    assert_eq!(states, [State::Closed, State::Open, State::HalfOpen, State::Open]);
}

#[test]
fn services_in_trouble_come_before_all_others() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(USER));
    (0..1_200).for_each(|number| fixture.calls(&mut client, &format!("a{number}"), CallReport::success(), 1));
    fixture.trip(&mut client, "z");
    let (mut names, mut next) = (Vec::new(), Some(Cursor::default()));
    while let Some(cursor) = next {
        let page = fixture.report_page(Scope::Services, cursor);
        names.extend(page.services.into_iter().map(|report| report.service));
        next = page.next;
    }
    assert_eq!((names.len(), names[0].as_str()), (1_201, "z"));
}

#[test]
fn rejections_by_max_concurrent_are_trouble_while_they_last() {
    let mut fixture = Fixture::with("circuit_breaker: {max_concurrent: 1}");
    let mut client = fixture.connect(Some(USER));
    fixture.granted(&mut client, S);
    (0..3).for_each(|_| assert!(matches!(fixture.acquire(&mut client, S), Response::Rejected(_))));
    fixture.pass(2 * SECOND);
    assert_eq!(fixture.reported().trouble.unwrap().condition, Condition::Saturated);
    fixture.pass(10 * SECOND);
    assert_eq!(fixture.reported().trouble, None);
}

#[test]
fn a_shadow_ramp_counts_calls_decided_from_the_page() {
    let mut fixture =
        Fixture::with("circuit_breaker: {enforce: 0%, recovery_timeout: 10s, ramp: {steps: [10%, 100%]}}");
    let mut client = fixture.connect(Some(USER));
    fixture.trip(&mut client, S);
    for _ in 0..10 {
        let services =
            vec![breaker_client::wire::Used { service: S.into(), granted: 1_000, rejected: 0, under_way: 0 }];
        fixture.ask(&mut client, Request::TellUsed { services });
        fixture.pass(SECOND);
    }
    let mut would_reject = 0;
    for _ in 0..103 {
        let request =
            Request::Acquire { service: S.into(), timeout_us: None, hold: WireHold::Connection, pick: Pick::Client };
        let Response::Granted(permit) = fixture.ask(&mut client, request) else { panic!("nothing is enforced") };
        would_reject += u64::from(permit.standing == Standing::WouldRefuse);
        fixture.report(&mut client, permit.id.unwrap(), CallReport::success());
    }
    assert!((89..=91).contains(&would_reject), "{would_reject}");
    assert_eq!(fixture.reported().trouble.unwrap().unenforced, would_reject);
}

#[test]
fn saved_waiting_time_is_that_of_the_failed_calls() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(USER));
    fixture.calls(&mut client, S, CallReport::success().took(Duration::from_millis(1)), 9);
    fixture.calls(&mut client, S, CallReport::of(Outcome::Timeout).took(3 * SECOND), 10);
    (0..8).for_each(|_| assert!(matches!(fixture.acquire(&mut client, S), Response::Rejected(_))));
    fixture.pass(30 * SECOND);
    let probe = fixture.granted(&mut client, S);
    fixture.pass(3 * SECOND);
    fixture.report(&mut client, probe, CallReport::of(Outcome::Timeout).took(3 * SECOND));
    assert!(matches!(fixture.acquire(&mut client, S), Response::Rejected(_)));
    let stats = fixture.driver.queries().measures(fixture.now, None).services[0].outage_stats;
    assert!(stats.prevented_ppm > 0);
    assert_eq!((stats.timed_prevented_ppm, stats.prevented_us), (stats.prevented_ppm, 3 * stats.prevented_ppm));
}

#[test]
fn a_rarely_called_service_is_judged_by_its_last_calls() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(USER));
    for call in [vec![CallReport::success(); 2], vec![CallReport::failure("connect"); 4]].concat() {
        fixture.calls(&mut client, S, call, 1);
        fixture.pass(12 * SECOND);
    }
    let report = fixture.reported();
    let trouble = report.trouble.unwrap();
    assert_eq!((report.window, trouble.condition, trouble.since.ago_ms), ((4, 4), Condition::Failing, 48_000));
}

#[test]
fn an_override_that_allows_all_calls_does_not_hide_their_failures() {
    for action in [WireAction::MetricsOnly, WireAction::Disable] {
        let mut fixture = Fixture::new();
        let mut client = fixture.connect(Some(OPERATOR));
        fixture.ask(&mut client, operate(S, action));
        fixture.pass(6 * SECOND);
        fixture.calls(&mut client, S, CallReport::failure("http_503"), 1);
        assert!(matches!(fixture.reported().trouble.unwrap().condition, Condition::Overridden(_)));
        fixture.calls(&mut client, S, CallReport::failure("http_503"), 20);
        fixture.pass(2 * SECOND);
        assert_eq!(fixture.reported().trouble.unwrap().condition, Condition::Failing, "{action:?}");
    }
}

#[test]
fn hanging_calls_are_trouble_until_one_completes() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(USER));
    let permit = fixture.granted(&mut client, S);
    let services = vec![breaker_client::wire::Waiting { service: S.into(), calls: 7, for_ms: 1_000 }];
    fixture.ask(&mut client, Request::TellWaiting { services });
    fixture.pass(31 * SECOND);
    assert_eq!(fixture.reported().trouble.unwrap().condition, Condition::Hanging(8));
    fixture.report(&mut client, permit, CallReport::success());
    assert_eq!(fixture.reported().trouble, None);
}

#[test]
fn shadow_mode_records_a_stall_that_fills_the_pool() {
    for (stalled, expected) in [(3, 0), (40, 1)] {
        let mut fixture = Fixture::with("circuit_breaker: {enforce: 0%}");
        let mut client = fixture.connect(Some(USER));
        for _ in 0..60 {
            fixture.calls(&mut client, S, CallReport::success().took(SECOND / 50), 10);
            fixture.pass(SECOND);
        }
        fixture.calls(&mut client, S, CallReport::success().took(4 * SECOND), stalled);
        let incidents = fixture.driver.recorder.incidents(fixture.now, crate::core::outage::IncidentsOf::All);
        assert_eq!(incidents.iter().filter_map(|of| of.shadow).map(|of| of.pool_full).sum::<u64>(), expected);
    }
}

#[test]
fn shadow_mode_counts_the_calls_beyond_max_concurrent() {
    let mut fixture = Fixture::with("circuit_breaker: {enforce: 0%, max_concurrent: 2}");
    let mut client = fixture.connect(Some(USER));
    fixture.send(&mut client, vec![acquire(S, WireHold::Connection); 5]);
    let status = fixture.service(&mut client, S);
    assert_eq!((status.granted, status.would_refuse), (5, 3));
}

#[tokio::test(start_paused = true)]
async fn thousands_of_services_of_a_peer_arrive_in_pages() {
    let mut busy = Fixture::new();
    let mut client = busy.connect(Some(USER));
    for number in 0..2_000 {
        let (call, calls) =
            if number < 1_400 { (CallReport::success(), 1) } else { (CallReport::failure("connect"), 10) };
        busy.calls(&mut client, &format!("service-{number:04}"), call, calls);
    }
    let (_mailbox, views) = incidents::views_of([Fixture::new(), busy]);
    let view = views.services(String::new(), 100).await.unwrap();
    assert_eq!((view.matching, view.counts.down, view.counts.healthy, view.coverage.truncated), (2_000, 600, 1_400, 0));
}
