//! Totals, history and incidents follow the calls, whatever the breaker does with them.

use breaker_client::wire::{Cost, Figures, IncidentReport, Outcome, Used};

use super::*;
use crate::page::Page;

const QUICK: &str = "circuit_breaker: {ramp: off, degraded_mode: on, recovery_timeout: 10s, backoff: {jitter: none}}";

impl Fixture {
    fn batch(&mut self, client: &mut Client, service: &str, call: CallReport, calls: u32) {
        let answer = self.ask(client, Request::ReportBatch { entries: vec![entry(service, call, calls)] });
        assert!(matches!(answer, Response::Reported(_)), "{answer:?}");
    }

    fn page_reader(&mut self, service: &str) -> Client {
        self.driver.engine.outlets.page.get_or_insert_with(|| Page::create().unwrap());
        let mut client = self.connect(Some(USER));
        assert!(matches!(self.ask(&mut client, Request::Locate { service: service.into() }), Response::Located(_)));
        client
    }

    fn figures(&mut self, client: &mut Client) -> Figures {
        match self.ask(client, Request::Past { service: Some(S.into()), cluster: false }) {
            Response::Past(page) => page.stretches[0].figures,
            other => panic!("{other:?}"),
        }
    }

    fn incident_reports(&mut self, client: &mut Client) -> Vec<IncidentReport> {
        match self.ask(client, Request::Incidents { service: Some(S.into()), cluster: false }) {
            Response::Incidents(page) => page.incidents,
            other => panic!("{other:?}"),
        }
    }

    /// Waits for Open to end, and closes the breaker with good probes.
    fn recover(&mut self, client: &mut Client) {
        self.pass(10 * SECOND);
        for _ in 0..3 {
            let permit = self.granted(client, S);
            self.report(client, permit, CallReport::success());
        }
        assert_eq!(self.service(client, S).state, State::Closed);
    }

    fn reject(&mut self, client: &mut Client, service: &str, calls: u32) {
        (0..calls).for_each(|_| assert!(matches!(self.acquire(client, service), Response::Rejected(_))));
    }

    /// Rejected calls by cause: own, cluster, peer reports, operator.
    fn rejections(&self) -> [u64; 4] {
        self.driver.queries().measures(self.now, None).services[0].outage_stats.rejected
    }
}

#[test]
fn late_outcomes_of_the_page_count_everywhere_but_trip_no_instance() {
    let (mut fixture, instance) = (Fixture::with(QUICK), "payments/10.0.0.5:80");
    let mut client = fixture.page_reader(instance);
    fixture.trip(&mut client, S);
    fixture.batch(&mut client, instance, CallReport::of(Outcome::Timeout), 90);
    let status = fixture.service(&mut client, instance);
    assert_eq!((status.state, status.window.total, status.dropped), (State::Closed, 0, 90));
    let figures = fixture.figures(&mut client);
    assert_eq!((figures.calls, figures.failed), (100, 100));
    assert_eq!(fixture.incident_reports(&mut client)[0].cost.failed, 100);
}

#[test]
fn a_call_that_outlasts_its_incident_still_counts_in_it() {
    let mut fixture = Fixture::with(QUICK);
    let mut client = fixture.connect(Some(USER));
    let permit = fixture.granted(&mut client, S);
    fixture.trip(&mut client, S);
    fixture.recover(&mut client);
    fixture.pass(SECOND);
    fixture.report(&mut client, permit, CallReport::of(Outcome::Timeout));
    fixture.pass(61 * SECOND);
    fixture.trip(&mut client, S);
    let failed: Vec<u64> = fixture.incident_reports(&mut client).iter().map(|report| report.cost.failed).collect();
    assert_eq!(failed, [10, 11]);
}

#[test]
fn throttled_calls_are_failed_and_those_that_the_policy_ignores_are_not() {
    let mut fixture = Fixture::with("circuit_breaker: {ignore: [http_404]}");
    let mut client = fixture.connect(Some(USER));
    fixture.batch(&mut client, S, CallReport::of(Outcome::Throttled), 20);
    fixture.batch(&mut client, S, CallReport::failure("http_404"), 5);
    let figures = fixture.figures(&mut client);
    assert_eq!((figures.calls, figures.failed), (25, 20));
    assert_eq!(fixture.incident_reports(&mut client)[0].cost.failed, 20);
}

#[test]
fn an_override_that_rejects_calls_is_an_incident_but_no_trip() {
    let mut fixture = Fixture::with(QUICK);
    let mut root = fixture.connect(Some(0));
    fixture.batch(&mut root, S, CallReport::failure("http_503"), 2);
    fixture.ask(&mut root, operate(S, WireAction::ForceOpen));
    assert_eq!(fixture.incident_reports(&mut root), []);
    fixture.pass(SECOND);
    fixture.reject(&mut root, S, 20);
    fixture.pass(SECOND);
    fixture.ask(&mut root, operate(S, WireAction::ForceClose));
    // A client reports the page's last rejections a moment later.
    fixture.pass(SECOND / 10);
    let services = vec![Used { service: S.into(), granted: 0, rejected: 4, under_way: 0 }];
    fixture.ask(&mut root, Request::TellUsed { services });
    let [IncidentReport { incident, cost, .. }] = &fixture.incident_reports(&mut root)[..] else { panic!("not one") };
    assert_eq!((incident.lasted_ms, incident.recovered, &incident.noticed_by), (Some(2_000), false, &None));
    assert_eq!((*cost, fixture.rejections()), (Cost { failed: 0, refused: 24, spared_ppm: 0 }, [0, 0, 0, 24]));
    let figures = fixture.figures(&mut root);
    assert_eq!((figures.refused, figures.trips, figures.recovered), (24, 0, 0));
}

#[test]
fn calls_in_flight_fail_on_disconnect_but_not_on_shutdown() {
    for (by_shutdown, failed) in [(false, 1), (true, 0)] {
        let mut fixture = Fixture::new();
        let mut client = fixture.connect(Some(USER));
        fixture.granted(&mut client, S);
        fixture.pass(Duration::from_secs(1));
        fixture.driver.apply(fixture.now, Mail::Gone { connection: client.id, by_shutdown });
        let service = fixture.driver.engine.services().view(S).unwrap();
        assert_eq!(service.breaker.tally(fixture.now).counts().failed, failed);
    }
}

#[test]
fn rejections_by_the_concurrency_limit_are_in_the_metrics() {
    let mut fixture = Fixture::with("circuit_breaker: {max_concurrent: 1}");
    let mut client = fixture.connect(Some(USER));
    fixture.granted(&mut client, S);
    fixture.reject(&mut client, S, 3);
    fixture.pass(2 * SECOND);
    assert_eq!((fixture.rejections(), fixture.incident_reports(&mut client)[0].cost.refused), ([3, 0, 0, 0], 3));
}

#[test]
fn the_incidents_of_a_service_include_its_instances_and_no_namesake() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(USER));
    for service in ["payments/10.0.0.5:80", "payments-eu"] {
        fixture.trip(&mut client, service);
        fixture.reject(&mut client, service, 7);
    }
    let reports = fixture.incident_reports(&mut client);
    let listed: Vec<_> = reports.iter().map(|report| (report.incident.service.as_str(), report.cost.refused)).collect();
    assert_eq!((listed, fixture.figures(&mut client).refused), (vec![("payments/10.0.0.5:80", 7)], 7));
}

#[test]
fn the_death_of_a_partly_failing_service_continues_its_incident() {
    let mut fixture = Fixture::with(QUICK);
    let mut client = fixture.connect(Some(USER));
    fixture.trip(&mut client, S);
    fixture.recover(&mut client);
    let step = SECOND / 10;
    for call in 0..600 {
        fixture.pass(step);
        let report =
            if call % 5 == 1 || call % 5 == 3 { CallReport::failure("http_503") } else { CallReport::success() };
        fixture.batch(&mut client, S, report, 1);
    }
    assert_eq!(fixture.service(&mut client, S).reason.unwrap().code, "degraded");
    let mut failed = 0;
    while fixture.service(&mut client, S).state == State::Closed {
        fixture.pass(step);
        fixture.batch(&mut client, S, CallReport::failure("connect"), 1);
        failed += 1;
    }
    let [report] = &fixture.incident_reports(&mut client)[..] else { panic!("not one") };
    assert_eq!((report.cost.failed, report.incident.ago_ms), (10 + 240 + failed, 70_000 + failed * 100));
}
