//! The worker pool: waiting, nesting, modes and reports.

use std::io::ErrorKind;
use std::time::Duration;

use breaker_client::wire::workers::SizeSource;
use breaker_client::{AcquireOptions, CallReport, Client, Connector, Options, Permit, deadline, request};
use futures_util::future::join_all;
use tokio::io::DuplexStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::fake::{Reaction, RequestLog, WELCOME, friendly, in_memory};

const MS: Duration = Duration::from_millis(1);

/// Returns a client whose service has answered promptly so far.
async fn pool(workers: u32, service: &str) -> (Client, RequestLog) {
    let (client, log) = in_memory(&Options::default(), WELCOME, friendly);
    let client = client.with_workers(workers);
    for _ in 0..20 {
        client.acquire(service).await.expect("the pool is empty").success();
    }
    (client, log)
}

async fn burst<'c>(client: &'c Client, service: &str, calls: usize) -> Vec<Permit<'c>> {
    join_all((0..calls).map(|_| client.acquire(service))).await.into_iter().flatten().collect()
}

#[tokio::test(start_paused = true)]
async fn a_hang_stops_at_the_share_and_is_reported_until_it_ends() {
    let ((client, mut log), began) = (pool(8, "pay").await, Instant::now());
    let held = burst(&client, "pay", 8).await;
    sleep(MS).await;
    let rejected = client.acquire("pay").await.unwrap_err();
    assert_eq!((held.len(), began.elapsed(), client.counters().rejected), (6, 3_001 * MS, 3));
    assert_eq!((&*rejected.rejection().unwrap().reason.code, rejected.retry_after()), ("pool_full", None));
    sleep(1_500 * MS).await;
    drop(held);
    sleep(60_000 * MS).await;
    let reports = log.pool_reports();
    assert!(reports.iter().all(|of| (of.workers, of.source) == (8, SizeSource::Option)));
    let counts: Vec<_> = reports.iter().map(|of| (of.held, of.rejected)).collect();
    assert_eq!(counts, [(1, 0), (6, 0), (6, 0), (6, 2), (6, 0), (6, 1), (6, 0), (0, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_with_its_caller_or_with_another_call() {
    let ((client, _log), began) = (pool(8, "pay").await, Instant::now());
    let mut held = burst(&client, "pay", 6).await;
    timeout(10 * MS, client.acquire("pay")).await.unwrap_err();
    deadline::within(100 * MS, client.acquire("pay")).await.unwrap_err();
    assert_eq!(began.elapsed(), 100 * MS);
    let cancel = async { held.remove(0).cancel() };
    let (first, second, ()) = tokio::join!(client.acquire("pay"), client.acquire("pay"), cancel);
    assert!(first.is_ok() && second.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_fan_out_does_not_wait() {
    let ((client, _log), began) = (pool(8, "pay").await, Instant::now());
    assert_eq!((burst(&client, "pay", 50).await.len(), began.elapsed()), (50, Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn nested_guards_hold_one_worker() {
    for outer in ["pay", "page"] {
        let (client, _log) = pool(8, "pay").await;
        let work = || async {
            let permit = client.acquire("pay").await;
            sleep(4_000 * MS).await;
            permit.map(Permit::success)
        };
        let results = join_all((0..7).map(|_| client.call(outer, work(), |_| CallReport::success()))).await;
        assert_eq!(results.iter().flatten().count(), 6, "inside {outer}");
    }
}

#[tokio::test(start_paused = true)]
async fn shadow_mode_only_counts() {
    let (client, mut log) = pool(8, "shadow").await;
    let held = burst(&client, "shadow", 8).await;
    sleep(3_000 * MS).await;
    assert_eq!((held.len(), burst(&client, "shadow", 3).await.len()), (8, 3));
    sleep(2_000 * MS).await;
    assert_eq!(log.pool_reports().iter().map(|of| of.would_reject).sum::<u32>(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_test_double_keeps_no_reserve() {
    let client = breaker_client::testing::FakeAgent::new().client().with_workers(8);
    let held = burst(&client, "pay", 8).await;
    sleep(3_000 * MS).await;
    assert_eq!((held.len(), burst(&client, "pay", 3).await.len()), (8, 3));
}

#[tokio::test(start_paused = true)]
async fn the_last_max_concurrent_limits_a_pool_of_unknown_size() {
    let (client, mut log) = in_memory(&Options::default(), WELCOME, |_| Reaction::Nothing);
    let client = client.with_unknown_workers();
    let held = burst(&client, "limited", 5).await;
    assert_eq!((held.len(), log.pool_reports()[0].source), (2, SizeSource::Assumed));
    assert!(client.acquire("limited").await.unwrap_err().is_saturated());
    let patient = client.acquire_with("limited", AcquireOptions { wait: 200 * MS, ..AcquireOptions::default() });
    let (permit, ()) = tokio::join!(patient, async {
        sleep(100 * MS).await;
        drop(held);
    });
    assert!(permit.is_ok());
}

#[tokio::test(start_paused = true)]
async fn neither_a_crowd_of_scopes_nor_the_calls_of_one_wait() {
    let (client, _log) = pool(8, "pay").await;
    let began = Instant::now();
    let timed = async || (client.acquire("pay").await, began.elapsed());
    let requests = join_all((0..20).map(|_| request::scope(timed()))).await;
    assert!(requests.iter().all(|(permit, waited)| permit.is_ok() && waited.is_zero()));

    let (client, _log) = pool(8, "pay").await;
    let call = async |number| {
        sleep(50 * MS * number).await;
        client.acquire("pay").await
    };
    assert_eq!(request::scope(join_all((0..20).map(call))).await.iter().flatten().count(), 20);
}

/// Queries two tables 300 times each, in 30 s, through ten connections. Those that begin with `stuck` hang from second 5
/// to 20. Returns the calls of each that were rejected, and those that took over a second.
async fn query_tables(client: &Client, stuck: &str) -> [(usize, usize); 2] {
    let (connections, began) = (Semaphore::new(10), Instant::now());
    let query = async |table: &str, at: Duration| {
        sleep(at).await;
        let work = async {
            let _connection = connections.acquire().await;
            if table.starts_with(stuck) && at >= 5_000 * MS {
                sleep_until(began + 19_980 * MS).await;
            }
            sleep(10 * MS).await;
            Ok::<_, std::io::Error>((began + at).elapsed())
        };
        client.call(table, work, |_| CallReport::success()).await.ok()
    };
    let load = async |table, offset: u32| {
        let took = join_all((0..300).map(|number| query(table, (100 * number + offset) * MS))).await;
        (300 - took.iter().flatten().count(), took.iter().flatten().filter(|took| **took > 1_000 * MS).count())
    };
    tokio::join!(load("db/orders", 0), load("db/products", 50)).into()
}

#[tokio::test(start_paused = true)]
async fn a_locked_table_leaves_connections_to_another() {
    for is_own_pool in [true, false] {
        let (client, mut log) = in_memory(&Options::default(), WELCOME, friendly);
        let client = client.with_workers(if is_own_pool { 200 } else { 10 });
        let _db = is_own_pool.then(|| client.service("db").with_pool(10));
        let [(rejected, stuck), products] = query_tables(&client, "db/orders").await;
        assert_eq!((rejected, stuck, products), (143, 7, (0, 0)));
        assert_eq!(log.pool_reports()[0].connections, is_own_pool.then_some(10));
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_that_the_service_s_pool_rides_out_loses_no_call() {
    let (client, _log) = in_memory(&Options::default(), WELCOME, friendly);
    let _db = client.service("db").with_pool(10);
    assert_eq!(query_tables(&client, "db").await.map(|(rejected, _)| rejected), [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_background_task_rejects_only_the_calls_with_a_wait() {
    let absent = Connector::new(|| async { Err::<DuplexStream, _>(ErrorKind::NotFound.into()) });
    let (client, background) = Client::unspawned(absent, &Options::default());
    let (client, background) = (client.with_workers(8), tokio::spawn(background));
    for _ in 0..20 {
        client.acquire("pay").await.expect("the pool is empty").success();
    }
    let (mut held, job) = (burst(&client, "pay", 6).await, client.clone().with_wait(3_600_000 * MS));
    let began = Instant::now();
    let timed = async |client: &Client| (client.acquire("pay").await.is_ok(), began.elapsed());
    let stop = async {
        sleep(10 * MS).await;
        background.abort();
        sleep(190 * MS).await;
        held.remove(0).cancel();
    };
    let (call, (is_job_sent, job_waited), ()) = tokio::join!(timed(&client), timed(&job), stop);
    assert_eq!((call, is_job_sent), ((true, 200 * MS), false));
    assert!((10 * MS..200 * MS).contains(&job_waited));
}
