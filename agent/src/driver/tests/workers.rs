//! Reports on worker pools, and the pools that the agent counts.

use breaker_client::views::IncidentSummary;
use breaker_client::wire::workers::{
    Learned, PoolDetails, PoolKind, PoolReport, ReserveMode, SCOPE_BIT, SizeSource, WorkerNote,
};
use breaker_client::wire::{Delayed, Faults, Retry};

use super::*;

fn report(workers: u32, group: u64) -> PoolReport {
    PoolReport { service: S.into(), workers, source: SizeSource::Server, group, threads: 1, ..PoolReport::default() }
}

/// Three single-threaded processes whose service has answered quickly.
fn processes(fixture: &mut Fixture, uid: u32) -> [Client; 3] {
    [(); 3].map(|()| {
        let mut client = fixture.connect(Some(uid));
        fixture.driver.take_pool(fixture.now, client.id, report(3, 7));
        let Response::Granted(permit) = fixture.acquire(&mut client, S) else { panic!("the pool is empty") };
        fixture.report(&mut client, permit.id.unwrap(), CallReport::success());
        client
    })
}

fn decision(fixture: &mut Fixture, client: &mut Client) -> String {
    match fixture.acquire(client, S) {
        Response::Rejected(rejection) => rejection.reason.code,
        Response::Granted(_) => "granted".into(),
        other => panic!("{other:?}"),
    }
}

fn shown(fixture: &Fixture) -> Vec<String> {
    fixture.driver.queries().workers(fixture.now, Some(S)).iter().map(ToString::to_string).collect()
}

#[test]
fn the_last_process_waits_and_is_then_rejected_until_a_worker_is_free() {
    let mut fixture = Fixture::new();
    let mut pool = processes(&mut fixture, USER);
    assert_eq!(pool.each_mut().map(|client| decision(&mut fixture, client)), ["granted", "granted", "pool_wait"]);
    fixture.pass(3 * SECOND);
    assert_eq!(decision(&mut fixture, &mut pool[2]), "pool_full");
    assert_eq!(decision(&mut fixture, &mut pool[0]), "granted", "its worker is taken already");
    assert_eq!(shown(&fixture), ["payments holds 2 of 3 workers (size from the server)"]);
    let status = fixture.service(&mut pool[2], S);
    assert_eq!((status.rejected, status.reason.unwrap().code.as_str()), (1, "pool_full"));

    let [mut other_user, ..] = processes(&mut fixture, OPERATOR);
    assert_eq!(decision(&mut fixture, &mut other_user), "granted");
    fixture.driver.apply(fixture.now, Mail::Gone { connection: pool[1].id, by_shutdown: false });
    assert_eq!(decision(&mut fixture, &mut pool[2]), "granted");
}

fn assert_held(fixture: &Fixture, held: u32) {
    assert_eq!(shown(fixture), [format!("payments holds {held} of 3 workers (size from the server)")]);
}

#[test]
fn a_drilled_call_holds_a_worker_only_if_it_gets_a_permit() {
    for (fail_ppm, delay_ms) in [(1_000_000, 0), (1_000_000, 100), (0, 100)] {
        let mut fixture = Fixture::start("drills: on", GossipHealth::Running);
        let ([mut client, _second, _third], mut operator) =
            (processes(&mut fixture, USER), fixture.connect(Some(OPERATOR)));
        let faults = Faults { fail_ppm, delay_ms, hosts_ppm: 1_000_000, for_ms: 10_000 };
        let started = fixture.ask(&mut operator, Request::Drill { service: S.into(), faults });
        assert!(matches!(started, Response::Drills(_)), "{started:?}");
        // The drill's own breaker rejects the later calls.
        for _ in 0..15 {
            let response = fixture.acquire(&mut client, S);
            assert_held(&fixture, u32::from(fail_ppm == 0));
            if let Response::Delayed(Delayed { answer: Ok(permit), .. }) = response {
                fixture.report(&mut client, permit.id.unwrap(), CallReport::success());
            }
            assert_held(&fixture, 0);
        }
    }
}

#[test]
fn an_invalid_or_repeated_report_frees_the_worker_once() {
    let mut fixture = Fixture::new();
    let mut pool = processes(&mut fixture, USER);
    let [permit, _] = [0, 1].map(|process| fixture.granted(&mut pool[process], S));
    let invalid = Request::Report { permit, call: CallReport { duration_us: Some(u64::MAX), ..CallReport::success() } };
    assert_eq!(refused(&fixture.ask(&mut pool[0], invalid)), FailureCode::InvalidArgument);
    assert_held(&fixture, 1);
    fixture.report(&mut pool[0], permit, CallReport::success());
    assert_held(&fixture, 1);
}

#[test]
fn the_policy_sets_the_limits_of_a_library_and_of_a_shared_pool() {
    for (policy, mode, max_concurrent, last, would_reject) in [
        ("enforce: 100%", ReserveMode::Enforce, 9, "pool_full", 0),
        ("enforce: 0%", ReserveMode::Shadow, 0, "granted", 1),
        ("adaptive_concurrency: off", ReserveMode::Off, 9, "granted", 0),
    ] {
        let mut fixture = Fixture::with(&format!("defaults: {{circuit_breaker: {{max_concurrent: 9, {policy}}}}}"));
        let mut pool = processes(&mut fixture, USER);
        pool.iter_mut().for_each(|client| drop(decision(&mut fixture, client)));
        fixture.pass(3 * SECOND);
        let mut late = fixture.connect(Some(USER));
        let limits = fixture.driver.take_pool(fixture.now, late.id, report(3, 7)).unwrap();
        assert_eq!((limits.mode, limits.max_concurrent), (mode, max_concurrent), "{policy}");
        assert_eq!(decision(&mut fixture, &mut late), last, "{policy}");
        assert_eq!(fixture.service(&mut late, S).would_refuse, would_reject, "{policy}");
        let in_incidents: u64 = fixture.history().incidents.iter().map(IncidentSummary::pool_full).sum();
        assert_eq!(in_incidents, would_reject, "{policy}");
    }
}

#[test]
fn a_library_s_rejections_are_shown_until_its_pool_drains() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(USER));
    let reasons = [(6, 4), (6, 0), (6, 0), (6, 0), (1, 0)].map(|(held, rejected)| {
        fixture.driver.take_pool(fixture.now, client.id, PoolReport { held, rejected, ..report(8, 0) });
        fixture.driver.take_pool(
            fixture.now,
            client.id,
            PoolReport { source: SizeSource::Default, ..report(10_000, 0) },
        );
        fixture.pass(SECOND);
        fixture.service(&mut client, S).reason.is_some()
    });
    assert_eq!((reasons, fixture.service(&mut client, S).rejected), ([true, true, true, true, false], 4));
    assert_eq!(
        shown(&fixture),
        ["payments holds 1 of 8 workers (size from the server)", "payments holds 0 of 10000 workers (default size)"]
    );
}

#[test]
fn an_unknown_pool_is_shown_as_assumed() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(USER));
    fixture.driver.take_pool(fixture.now, client.id, report(0, 0));
    decision(&mut fixture, &mut client);
    assert_eq!(shown(&fixture), ["payments holds 1 of 20 workers (assumed size)"]);
}

#[test]
fn a_full_pool_forbids_only_its_own_user_s_retries() {
    let mut fixture = Fixture::new();
    let mut clients = [USER, OPERATOR].map(|uid| fixture.connect(Some(uid)));
    fixture.driver.take_pool(fixture.now, clients[0].id, PoolReport { held: 6, rejected: 1, ..report(8, 0) });
    let on_page = |fixture: &Fixture| fixture.driver.engine.services().outlook_of(fixture.now, S).unwrap().may_retry;
    assert!(!on_page(&fixture));
    let may_retry = |response| matches!(response, Response::Granted(permit) if permit.retry == Retry::Yes);
    assert_eq!(clients.each_mut().map(|client| may_retry(fixture.acquire(client, S))), [false, true]);
    assert!(on_page(&fixture));
}

const LEARNED: Learned = Learned { samples: 100, latency_us: 30_000, shortage_ppm: 7 };

#[test]
fn a_new_process_gets_what_the_same_pool_has_learned_of_the_whole_service() {
    let mut fixture = Fixture::new();
    let mut exchange = |uid, workers, service: &str, learned| {
        let (client, details) = (fixture.connect(Some(uid)), Some(PoolDetails { learned, ..PoolDetails::default() }));
        let report = PoolReport { service: service.into(), details, ..report(workers, 0) };
        fixture.driver.take_pool(fixture.now, client.id, report).unwrap().learned.unwrap()
    };
    exchange(USER, 8, "api/quote", LEARNED);
    let new = Learned { samples: 2, latency_us: 4_000_000, shortage_ppm: 1_000_000 };
    let replies =
        [(USER, 8), (USER, 8), (USER, 9), (OPERATOR, 8)].map(|(uid, size)| exchange(uid, size, "api/order", new));
    assert_eq!(replies, [LEARNED, LEARNED, Learned::default(), Learned::default()]);
}

/// A server whose processes announce their requests, and know the services `payments` and `db`.
struct Server(Fixture, Vec<Client>);

impl Server {
    fn start(processes: u32, threads: u32, kind: PoolKind) -> Self {
        let (mut fixture, details) = (Fixture::new(), Some(PoolDetails { learned: LEARNED, kind }));
        let clients: Vec<_> = (0..processes).map(|_| fixture.connect(Some(USER))).collect();
        for (client, service) in clients.iter().flat_map(|client| [(client, S), (client, "db")]) {
            let report = PoolReport { service: service.into(), threads, details, ..report(processes * threads, 7) };
            fixture.driver.take_pool(fixture.now, client.id, report);
        }
        Self(fixture, clients)
    }

    fn note(&mut self, process: usize, note: WorkerNote) {
        self.0.driver.apply(self.0.now, Mail::Worker { connection: self.1[process].id, note });
    }

    fn call(&mut self, process: usize, request: u64) -> String {
        self.note(process, WorkerNote::Calls { request, depth: 0 });
        decision(&mut self.0, &mut self.1[process])
    }

    fn answer(&mut self, process: usize) {
        self.note(process, WorkerNote::Calls { request: 99, depth: 0 });
        let permit = self.0.granted(&mut self.1[process], S);
        self.0.pass(SECOND / 100);
        self.0.report(&mut self.1[process], permit, CallReport::success());
    }

    fn held(&self, service: &str) -> u32 {
        self.0.driver.workers.of(service)[0].1.usage.held
    }
}

#[test]
fn a_fan_out_holds_one_worker_and_a_background_call_none() {
    let mut server = Server::start(2, 2, PoolKind::Requests);
    assert!((0..100).all(|call| server.call(0, call % 2) == "granted"));
    assert_eq!(server.held(S), 1);
    server.note(0, WorkerNote::Calls { request: 1, depth: 1 });
    server.0.granted(&mut server.1[0], "db");
    assert_eq!([S, "db"].map(|service| server.held(service)), [0, 1], "an inner call stands for its request");
    server.note(0, WorkerNote::Ended { request: 1 });
    assert_eq!([S, "db"].map(|service| server.held(service)), [0, 0]);
}

#[test]
fn a_parallel_call_to_another_service_does_not_bypass_the_reserve() {
    let mut server = Server::start(3, 1, PoolKind::Requests);
    assert_eq!([0, 1, 2].map(|process| server.call(process, 1)), ["granted", "granted", "pool_wait"]);
    server.0.granted(&mut server.1[2], "db");
    assert_eq!(server.call(2, 1), "pool_wait");
}

#[test]
fn a_process_with_its_own_queue_reserves_a_thread_during_hangs() {
    for (kind, expected) in
        [(PoolKind::RequestsByProcess, ["pool_wait", "pool_full"]), (PoolKind::Requests, ["granted"; 2])]
    {
        let mut server = Server::start(4, 2, kind);
        assert_eq!([0, 1].map(|process| server.call(process, 1)), ["granted"; 2]);
        let early = server.call(0, 2);
        server.0.pass(3 * SECOND);
        assert_eq!([early, server.call(0, 2)], expected);
        server.answer(3);
        assert_eq!(server.call(1, 2), "granted");
    }
}

#[test]
fn a_server_has_its_reserve_before_the_first_answer() {
    let (detected, stated) = (SizeSource::Server, SizeSource::Option);
    for (source, request, last) in
        [(detected, 1, "pool_wait"), (stated, 1 | SCOPE_BIT, "pool_wait"), (stated, 1, "granted")]
    {
        let mut fixture = Fixture::new();
        let clients = [(); 3].map(|()| fixture.connect(Some(USER)));
        for client in &clients {
            fixture.driver.take_pool(fixture.now, client.id, PoolReport { source, ..report(3, 7) });
        }
        let mut server = Server(fixture, clients.into());
        assert_eq!([0, 1, 2].map(|process| server.call(process, request)), ["granted", "granted", last]);
    }
}

/// Makes one attempt of a call with this wait.
fn attempt(fixture: &mut Fixture, client: &Client, wait: Duration) -> String {
    let asker = fixture.driver.asker(client.id).waiting(wait.as_micros() as u64);
    match fixture.driver.acquire(fixture.now, asker, S, None, WireHold::Connection, Pick::Agent) {
        Ok(Response::Rejected(rejection)) => rejection.reason.code,
        Ok(Response::Granted(_)) => "granted".into(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_short_wait_learns_when_a_shared_pool_has_lost_its_patience() {
    let mut server = Server::start(3, 1, PoolKind::Requests);
    assert_eq!([0, 1].map(|process| server.call(process, 1)), ["granted"; 2]);
    assert_eq!(attempt(&mut server.0, &server.1[2], SECOND), "pool_wait");
    server.0.pass(3 * SECOND);
    assert_eq!(attempt(&mut server.0, &server.1[2], SECOND), "pool_full");
}

#[test]
fn a_short_wait_ends_once_overdue_calls_outlast_a_pause() {
    let (mut fixture, details) = (Fixture::new(), Some(PoolDetails::default()));
    let mut client = fixture.connect(Some(USER));
    fixture.driver.take_pool(fixture.now, client.id, PoolReport { details, ..report(0, 0) });
    let mut codes = Vec::new();
    for call in 0..90 {
        if call < 50 {
            let permit = fixture.granted(&mut client, S);
            if call < 30 {
                fixture.report(&mut client, permit, CallReport::success());
            }
        } else {
            codes.push(attempt(&mut fixture, &client, SECOND));
        }
        fixture.pass(if call < 50 { SECOND / 50 } else { SECOND / 10 });
    }
    codes.retain(|code| code != "granted");
    codes.dedup();
    assert_eq!(codes, ["calls_overdue", "pool_full"]);
    assert_eq!(attempt(&mut fixture, &client, 4 * SECOND), "calls_overdue");
}

#[test]
fn virtual_threads_and_service_pools_tolerate_a_brief_hang() {
    let seconds_allowed = |(workers, kind, connections)| {
        let (mut fixture, details) = (Fixture::new(), Some(PoolDetails { learned: LEARNED, kind }));
        let mut client = fixture.connect(Some(USER));
        let report = PoolReport { source: SizeSource::Default, details, connections, ..report(workers, 0) };
        let allowed = (0..1_000).take_while(|call| {
            fixture.driver.take_pool(fixture.now, client.id, report.clone());
            let Response::Granted(permit) = fixture.acquire(&mut client, S) else { return false };
            if *call < 30 {
                fixture.report(&mut client, permit.id.unwrap(), CallReport::success());
            }
            fixture.pass(SECOND / 10);
            true
        });
        (allowed.count() - 30) / 10
    };
    let (plain, light) = (PoolKind::Unknown, PoolKind::VirtualThreads);
    let pools = [(10_000, plain, None), (10_000, light, None), (10_000, plain, Some(10)), (0, plain, Some(10))];
    assert_eq!(pools.map(seconds_allowed), [1, 15, 35, 31]);
}

#[test]
fn a_service_s_own_pool_is_shown_while_it_is_full() {
    let mut fixture = Fixture::new();
    let client = fixture.connect(Some(USER));
    for (rejected, text) in [(0, "200 workers (size from the server)"), (1, "10 connections (configured size)")] {
        let report = PoolReport { held: 7, rejected, connections: Some(10), ..report(200, 0) };
        fixture.driver.take_pool(fixture.now, client.id, report);
        assert_eq!(shown(&fixture), [format!("payments holds 7 of {text}")]);
    }
}
