//! What operators see while calls are limited without a trip.

use super::*;
use crate::core::outage::IncidentsOf;
use crate::history::host_report::Condition;
use crate::history::metrics::Measures;

const STEP: Duration = Duration::from_millis(20);

fn answer(fixture: &mut Fixture, client: &mut Client, took: Duration) {
    fixture.ask(client, Request::ReportBatch { entries: vec![entry(S, CallReport::success().took(took), 1)] });
    fixture.pass(STEP);
}

fn with_baseline() -> (Fixture, Client) {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(USER));
    (0..600).for_each(|_| answer(&mut fixture, &mut client, STEP));
    (fixture, client)
}

fn measures(fixture: &Fixture) -> Measures {
    fixture.driver.queries().measures(fixture.now, None).services.remove(0)
}

#[test]
fn a_service_is_degraded_while_overdue_calls_limit_it() {
    let (mut fixture, mut client) = with_baseline();
    let mut permits = Vec::new();
    for _ in 0..150 {
        if let Response::Granted(permit) = fixture.acquire(&mut client, S) {
            permits.extend(permit.id);
        }
        fixture.pass(STEP);
    }
    let (status, metrics) = (fixture.service(&mut client, S), measures(&fixture));
    let text = fixture.driver.explanation(fixture.now, None, S).unwrap().sentences("").join(" ");
    assert!(text.starts_with("payments: degraded for 3s (hanging calls). Calls to payments are limited"), "{text}");
    assert_eq!((status.state, metrics.limit), (State::Closed, Some("calls_overdue")));
    assert!(metrics.overdue.abs_diff(permits.len() as u64) <= 1);
    assert_eq!(fixture.reported().trouble.unwrap().condition, Condition::Hanging(metrics.overdue));

    for permit in permits {
        fixture.report(&mut client, permit, CallReport::success());
    }
    fixture.pass(3 * SECOND);
    assert_eq!(fixture.service(&mut client, S).reason, None);
    assert_eq!((measures(&fixture).limit, measures(&fixture).overdue), (None, 0));
}

#[test]
fn an_overload_is_neither_a_trip_nor_a_recovery() {
    let (mut fixture, mut client) = with_baseline();
    (0..200).for_each(|call| answer(&mut fixture, &mut client, STEP * call / 2));
    let status = fixture.service(&mut client, S);
    let text = fixture.driver.explanation(fixture.now, None, S).unwrap().sentences("").join(" ");
    assert!(text.contains("overload") && !text.contains("trip") && !text.contains("recover"), "{text}");
    assert_eq!((status.state, measures(&fixture).limit), (State::Ramping, Some("overloaded")));
    let trouble = fixture.reported().trouble.unwrap();
    assert_eq!((&trouble.condition, trouble.trigger()), (&Condition::Slow, None));

    for _ in 0..6_000 {
        let response = fixture.acquire(&mut client, S);
        fixture.pass(STEP);
        if let Response::Granted(Permit { id: Some(permit), .. }) = response {
            fixture.report(&mut client, permit, CallReport::success());
        }
    }
    let Measures { limit, outage_stats, totals, .. } = measures(&fixture);
    assert_eq!((limit, outage_stats.trips, outage_stats.recovered, outage_stats.prevented_ppm), (None, 0, 0, 0));
    assert_eq!(outage_stats.rejected[0], totals.rejected);
    let incidents = fixture.driver.recorder.incidents(fixture.now, IncidentsOf::All);
    let shown: Vec<_> = incidents.iter().map(|of| (of.cost.rejected, of.recovered)).collect();
    assert_eq!(shown, [(totals.rejected, true)]);
}
