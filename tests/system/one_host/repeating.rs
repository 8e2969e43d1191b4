//! Repeatable calls: what the agent counts, and the limits that a second attempt obeys.

use std::future::{pending, ready};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use breaker_client::middleware::BreakerMiddleware;
use breaker_client::{CallError, CallReport, Client, Connector, Options, Outcome, Service, blocking};
use breaker_tests::harness::{Agent, PATIENCE, Web, flush, policy};
use tokio::time::{Instant, sleep, timeout};

const TWO: [&str; 2] = ["a", "b"];

/// Counts everything, and never trips.
const COUNTING: &str = "failure_threshold: 1000, sliding_window: {size: 10m, minimum_throughput: 1000}";

fn start(keys: &str) -> (Agent, Client, Service) {
    let agent = Agent::alone(&policy(&format!("{COUNTING}{keys}")));
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let service = client.service("pay");
    (agent, client, service)
}

fn classify<T, E>(result: &Result<T, E>) -> CallReport {
    if result.is_ok() { CallReport::success() } else { CallReport::failure("connect") }
}

fn fail_on_primary(instance: &&'static str) -> Result<&'static str, &'static str> {
    if *instance == "a" { Err(instance) } else { Ok(instance) }
}

/// Makes ten calls, and returns a time after which a call is surely late.
async fn warm_up(service: &Service) -> Duration {
    let began = Instant::now();
    for _ in 0..10 {
        service.repeatable().choose(&TWO, |_| ready(Ok::<(), ()>(())), classify).await.expect("it is allowed");
    }
    began.elapsed() + Duration::from_millis(50)
}

fn metric(agent: &Agent, name: &str, label: &str) -> f64 {
    // The blocking HTTP client cannot run inside a runtime.
    let scrape = || agent.http_socket().get("/metrics").send().body;
    let metrics = std::thread::scope(|scope| scope.spawn(scrape).join()).expect("the agent answers");
    let line = metrics.lines().find(|line| line.starts_with(name) && line.contains(label));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or_default()
}

/// Returns the second attempts with this cause, and the requests that they saved.
fn second_attempts(agent: &Agent, cause: &str) -> [f64; 2] {
    ["breakerd_second_attempts_total", "breakerd_second_attempts_saved_total"].map(|name| metric(agent, name, cause))
}

#[tokio::test]
async fn a_loser_counts_nothing_even_between_other_guards() {
    for keys in ["", ", max_concurrent: 5"] {
        let (agent, client, service) = start(keys);
        warm_up(&service).await;
        let call = tokio::spawn(async move {
            let instances = TWO.map(String::from);
            let make = |instance: &String| {
                let hangs = instance == "a";
                service.call(async move { if hangs { pending().await } else { Ok::<(), ()>(()) } }, classify)
            };
            service.call(service.repeatable().choose_in_order(&instances, make, classify), classify).await
        });
        timeout(PATIENCE, call).await.unwrap().unwrap().unwrap();
        flush(&client).await;
        let window = agent.service("pay").window;
        assert_eq!((window.total, window.failed, second_attempts(&agent, "late")), (11, 0, [1.0, 1.0]), "{keys}");
    }
}

#[tokio::test]
async fn a_frozen_server_loses_its_connection_and_the_winner_keeps_its_body() {
    let ((agent, client, service), web) = (start(", timeout: 30s"), Web::start());
    let (service, frozen) = (service.with_pool(4), tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap());
    let urls = [format!("http://{}/", frozen.local_addr().unwrap()), web.url()];
    let http = reqwest_middleware::ClientBuilder::new(reqwest::Client::builder().no_proxy().build().unwrap())
        .with(BreakerMiddleware::new(client.clone(), |_| "pay".into()))
        .build();
    warm_up(&service).await;
    let response = service.repeatable().choose_in_order(&urls, |url| http.get(url).send(), classify).await.unwrap();
    response.text().await.unwrap();
    let closed = async { tokio::io::copy(&mut frozen.accept().await?.0, &mut tokio::io::sink()).await };
    timeout(PATIENCE, closed).await.unwrap().unwrap();
    flush(&client).await;
    let window = agent.service("pay").window;
    assert_eq!((web.requests(), window.total, window.failed), (1, 11, 0));
}

#[tokio::test]
async fn a_second_attempt_without_room_neither_waits_nor_counts_as_rejected() {
    for (keys, pool) in [(", max_concurrent: 1", 100), ("", 1)] {
        let (agent, client, service) = start(keys);
        let (service, calls) = (service.with_wait(PATIENCE).with_pool(pool), AtomicU32::new(0));
        let late = warm_up(&service).await;
        let make = |_| async {
            calls.fetch_add(1, Ordering::Relaxed);
            sleep(late).await;
            Ok::<(), ()>(())
        };
        service.repeatable().choose(&TWO, make, classify).await.unwrap();
        flush(&client).await;
        assert_eq!(
            (calls.into_inner(), client.counters().rejected, agent.service("pay").rejected),
            (1, 0, 0),
            "{keys}"
        );
    }
}

#[tokio::test]
async fn a_failure_is_repeated_in_the_slot_of_an_outer_guard() {
    let (agent, client, service) = start(", max_concurrent: 1");
    let call = service.repeatable().choose_in_order(&TWO, |instance| ready(fail_on_primary(instance)), classify);
    assert_eq!(service.call(call, classify).await.unwrap(), "b");
    flush(&client).await;
    assert_eq!(["success", "failure"].map(|outcome| metric(&agent, "breakerd_calls_total", outcome)), [1.0, 1.0]);
    assert_eq!(second_attempts(&agent, "failed"), [1.0, 1.0]);
}

#[tokio::test]
async fn only_a_closed_breaker_allows_a_second_attempt() {
    for verb in ["force-open", "disable"] {
        let (agent, _, service) = start("");
        let make = |instance| {
            assert_eq!(agent.ctl(&[verb, "pay", "--for", "10m", "--reason", "test"]).code, 0);
            ready(fail_on_primary(instance))
        };
        let result = service.repeatable().choose_in_order(&TWO, make, classify).await;
        assert!(matches!(result, Err(CallError::Failed("a"))), "{verb}: {result:?}");
    }
}

#[test]
fn a_blocking_call_is_repeated_after_a_failure_but_not_after_a_timeout() {
    let agent = Agent::alone(&policy(COUNTING));
    let client =
        blocking::Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE)).unwrap();
    let service = client.service("pay");
    assert_eq!(service.repeatable().choose_in_order(&TWO, fail_on_primary, classify).unwrap(), "b");
    for result in [
        service.repeatable().choose_in_order(&TWO, |instance| Err(*instance), classify),
        service.repeatable().choose_in_order(&TWO, fail_on_primary, |_| CallReport::of(Outcome::Timeout)),
        service.repeatable().choose(&["a", "a"], fail_on_primary, classify),
    ] {
        assert!(matches!(result, Err(CallError::Failed("a"))), "{result:?}");
    }
    client.flush_timeout(PATIENCE).unwrap();
    assert_eq!(second_attempts(&agent, "failed"), [2.0, 1.0]);
}
