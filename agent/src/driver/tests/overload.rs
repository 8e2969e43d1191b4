//! What operators see while calls are limited without a trip.

use breaker_client::explain::explain;

use super::*;
use crate::core::outage::IncidentsOf;
use crate::history::host_report::Condition;
use crate::history::metrics::Measures;

const STEP: Duration = Duration::from_millis(20);

fn answer(stand: &mut Stand, client: &mut Client, took: Duration) {
    stand.ask(client, Request::ReportBatch { entries: vec![entry(S, CallReport::success().took(took), 1)] });
    stand.pass(STEP);
}

fn with_baseline() -> (Stand, Client) {
    let mut stand = Stand::new();
    let mut client = stand.connect(Some(USER));
    (0..600).for_each(|_| answer(&mut stand, &mut client, STEP));
    (stand, client)
}

fn measures(stand: &Stand) -> Measures {
    stand.driver.queries().measures(stand.now, None).services.remove(0)
}

#[test]
fn a_service_is_degraded_while_overdue_calls_limit_it() {
    let (mut stand, mut client) = with_baseline();
    let mut permits = Vec::new();
    for _ in 0..150 {
        if let Response::Granted(permit) = stand.acquire(&mut client, S) {
            permits.extend(permit.id);
        }
        stand.pass(STEP);
    }
    let (status, metrics) = (stand.service(&mut client, S), measures(&stand));
    let text = explain(&status, None, None, &[]).join(" ");
    assert!(text.starts_with("payments: degraded. Calls to payments are limited"), "{text}");
    assert_eq!((status.state, metrics.limit), (State::Closed, Some("calls_overdue")));
    assert!(metrics.overdue.abs_diff(permits.len() as u64) <= 1);
    assert_eq!(stand.reported().trouble.unwrap().condition, Condition::Hanging(metrics.overdue));

    for permit in permits {
        stand.report(&mut client, permit, CallReport::success());
    }
    stand.pass(3 * SECOND);
    assert_eq!(stand.service(&mut client, S).reason, None);
    assert_eq!((measures(&stand).limit, measures(&stand).overdue), (None, 0));
}

#[test]
fn an_overload_is_neither_a_trip_nor_a_recovery() {
    let (mut stand, mut client) = with_baseline();
    (0..200).for_each(|call| answer(&mut stand, &mut client, STEP * call / 2));
    let status = stand.service(&mut client, S);
    let text = explain(&status, None, None, &[]).join(" ");
    assert!(text.contains("overload") && !text.contains("trip") && !text.contains("recover"), "{text}");
    assert_eq!((status.state, measures(&stand).limit), (State::Ramping, Some("overloaded")));
    let trouble = stand.reported().trouble.unwrap();
    assert_eq!((&trouble.condition, trouble.trigger()), (&Condition::Slow, None));

    for _ in 0..6_000 {
        let response = stand.acquire(&mut client, S);
        stand.pass(STEP);
        if let Response::Granted(Permit { id: Some(permit), .. }) = response {
            stand.report(&mut client, permit, CallReport::success());
        }
    }
    let Measures { limit, outage_stats, totals, .. } = measures(&stand);
    assert_eq!((limit, outage_stats.trips, outage_stats.recovered, outage_stats.prevented_ppm), (None, 0, 0, 0));
    assert_eq!(outage_stats.refused[0], totals.rejected);
    let incidents = stand.driver.recorder.incidents(stand.now, IncidentsOf::All);
    let shown: Vec<_> = incidents.iter().map(|of| (of.cost.refused, of.recovered)).collect();
    assert_eq!(shown, [(totals.rejected, true)]);
}
