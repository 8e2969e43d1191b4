//! Reports on worker pools, and the pools that the agent counts.

use breaker_client::views::IncidentSummary;
use breaker_client::wire::workers::{PoolReport, ReserveMode, SizeSource};
use breaker_client::wire::{Delayed, Faults};

use super::*;

fn report(workers: u32, group: u64) -> PoolReport {
    PoolReport { service: S.into(), workers, source: SizeSource::Server, group, threads: 1, ..PoolReport::default() }
}

/// Three single-threaded processes whose service has answered quickly.
fn processes(stand: &mut Stand, uid: u32) -> [Client; 3] {
    [(); 3].map(|()| {
        let mut client = stand.connect(Some(uid));
        stand.driver.take_pool(stand.now, client.id, report(3, 7));
        let Response::Granted(permit) = stand.acquire(&mut client, S) else { panic!("the pool is empty") };
        stand.report(&mut client, permit.id.unwrap(), CallReport::success());
        client
    })
}

fn decision(stand: &mut Stand, client: &mut Client) -> String {
    match stand.acquire(client, S) {
        Response::Rejected(rejection) => rejection.reason.code,
        Response::Granted(_) => "granted".into(),
        other => panic!("{other:?}"),
    }
}

fn shown(stand: &Stand) -> Vec<String> {
    stand.driver.queries().workers(stand.now, Some(S)).iter().map(ToString::to_string).collect()
}

#[test]
fn the_last_process_waits_and_is_then_rejected_until_a_worker_is_free() {
    let mut stand = Stand::new();
    let mut pool = processes(&mut stand, USER);
    assert_eq!(pool.each_mut().map(|client| decision(&mut stand, client)), ["granted", "granted", "pool_wait"]);
    stand.pass(SECOND);
    assert_eq!(decision(&mut stand, &mut pool[2]), "pool_full");
    assert_eq!(decision(&mut stand, &mut pool[0]), "granted", "its worker is taken already");
    assert_eq!(shown(&stand), ["payments holds 2 of 3 workers (size from the server)"]);
    let status = stand.service(&mut pool[2], S);
    assert_eq!((status.rejected, status.reason.unwrap().code.as_str()), (1, "pool_full"));

    let [mut other_user, ..] = processes(&mut stand, OPERATOR);
    assert_eq!(decision(&mut stand, &mut other_user), "granted");
    stand.driver.apply(stand.now, Mail::Gone { connection: pool[1].id, by_shutdown: false });
    assert_eq!(decision(&mut stand, &mut pool[2]), "granted");
}

fn assert_held(stand: &Stand, held: u32) {
    assert_eq!(shown(stand), [format!("payments holds {held} of 3 workers (size from the server)")]);
}

#[test]
fn a_drilled_call_holds_a_worker_only_if_it_gets_a_permit() {
    for (fail_ppm, delay_ms) in [(1_000_000, 0), (1_000_000, 100), (0, 100)] {
        let mut stand = Stand::start("drills: on", GossipHealth::Running);
        let ([mut client, _second, _third], mut operator) =
            (processes(&mut stand, USER), stand.connect(Some(OPERATOR)));
        let faults = Faults { fail_ppm, delay_ms, hosts_ppm: 1_000_000, for_ms: 10_000 };
        let started = stand.ask(&mut operator, Request::Drill { service: S.into(), faults });
        assert!(matches!(started, Response::Drills(_)), "{started:?}");
        // The drill's own breaker rejects the later calls.
        for _ in 0..15 {
            let response = stand.acquire(&mut client, S);
            assert_held(&stand, u32::from(fail_ppm == 0));
            if let Response::Delayed(Delayed { answer: Ok(permit), .. }) = response {
                stand.report(&mut client, permit.id.unwrap(), CallReport::success());
            }
            assert_held(&stand, 0);
        }
    }
}

#[test]
fn an_invalid_or_repeated_report_frees_the_worker_once() {
    let mut stand = Stand::new();
    let mut pool = processes(&mut stand, USER);
    let [permit, _] = [0, 1].map(|process| stand.granted(&mut pool[process], S));
    let invalid = Request::Report { permit, call: CallReport { duration_us: Some(u64::MAX), ..CallReport::success() } };
    assert_eq!(refused(&stand.ask(&mut pool[0], invalid)), FailureCode::InvalidArgument);
    assert_held(&stand, 1);
    stand.report(&mut pool[0], permit, CallReport::success());
    assert_held(&stand, 1);
}

#[test]
fn the_policy_sets_the_limits_of_a_library_and_of_a_shared_pool() {
    for (policy, mode, max_concurrent, last, would_reject) in [
        ("enforce: 100%", ReserveMode::Enforce, 9, "pool_full", 0),
        ("enforce: 0%", ReserveMode::Shadow, 0, "granted", 1),
        ("adaptive_concurrency: off", ReserveMode::Off, 9, "granted", 0),
    ] {
        let mut stand = Stand::with(&format!("defaults: {{circuit_breaker: {{max_concurrent: 9, {policy}}}}}"));
        let mut pool = processes(&mut stand, USER);
        pool.iter_mut().for_each(|client| drop(decision(&mut stand, client)));
        stand.pass(SECOND);
        let mut late = stand.connect(Some(USER));
        let limits = stand.driver.take_pool(stand.now, late.id, report(3, 7)).unwrap();
        assert_eq!((limits.mode, limits.max_concurrent), (mode, max_concurrent), "{policy}");
        assert_eq!(decision(&mut stand, &mut late), last, "{policy}");
        assert_eq!(stand.service(&mut late, S).would_refuse, would_reject, "{policy}");
        let in_incidents: u64 = stand.history().incidents.iter().map(IncidentSummary::pool_full).sum();
        assert_eq!(in_incidents, would_reject, "{policy}");
    }
}

#[test]
fn a_library_s_rejections_are_shown_until_its_pool_drains() {
    let mut stand = Stand::new();
    let mut client = stand.connect(Some(USER));
    let reasons = [(6, 4), (6, 0), (6, 0), (6, 0), (1, 0)].map(|(held, rejected)| {
        stand.driver.take_pool(stand.now, client.id, PoolReport { held, rejected, ..report(8, 0) });
        stand.driver.take_pool(stand.now, client.id, PoolReport { source: SizeSource::Default, ..report(10_000, 0) });
        stand.pass(SECOND);
        stand.service(&mut client, S).reason.is_some()
    });
    assert_eq!((reasons, stand.service(&mut client, S).rejected), ([true, true, true, true, false], 4));
    assert_eq!(
        shown(&stand),
        ["payments holds 1 of 8 workers (size from the server)", "payments holds 0 of 10000 workers (default size)"]
    );
}

#[test]
fn an_unknown_pool_is_shown_as_assumed() {
    let mut stand = Stand::new();
    let mut client = stand.connect(Some(USER));
    stand.driver.take_pool(stand.now, client.id, report(0, 0));
    decision(&mut stand, &mut client);
    assert_eq!(shown(&stand), ["payments holds 1 of 20 workers (assumed size)"]);
}
