//! Guards inside guards of the same service, a parent or an instance.

use std::borrow::Cow;
use std::time::Duration;

use breaker_client::layer::BreakerLayer;
use breaker_client::middleware::BreakerMiddleware;
use breaker_client::wire::{CallReport, State};
use breaker_client::{Client, Connector, Options, blocking};
use breaker_tests::stage::{Agent, Cluster, eventually, free_address, policy};
use tower::{Layer, Service, ServiceExt, service_fn};

const OPTIONS: fn() -> Options = || Options::with_deadline(Duration::from_secs(5));

/// Counts everything, and never trips.
const COUNTING: &str = "failure_threshold: 1000, sliding_window: {size: 10m, minimum_throughput: 1000}";

/// The outer and the inner service.
const PAIRS: [(&str, &str); 3] = [("same", "same"), ("parent", "parent/a"), ("instance/a", "instance")];

fn client(agent: &Agent) -> Client {
    Client::connect_with(Connector::path(&agent.socket()), &OPTIONS())
}

fn classify<T, E>(ended: &Result<T, E>) -> CallReport {
    if ended.is_ok() { CallReport::success() } else { CallReport::failure("connect") }
}

fn top(path: &str) -> &str {
    path.split('/').next().expect("a path has a first level")
}

async fn nested(client: &Client, (outer, inner): (&str, &str), result: Result<(), ()>) -> bool {
    client.call(outer, client.call(inner, async { result }, classify), classify).await.is_ok()
}

/// The calls and the failures that the agent has counted, once it has all reports.
async fn counted(client: &Client, agent: &Agent, path: &str) -> (u64, u64) {
    eventually("a flush", || async { client.flush().await.ok() }).await;
    let window = agent.service(top(path)).window;
    (window.total, window.failed)
}

#[tokio::test]
async fn a_nested_call_counts_once() {
    for keys in [COUNTING.to_owned(), format!("{COUNTING}, max_concurrent: 1")] {
        let agent = Agent::alone(&policy(&keys));
        let client = client(&agent);
        for pair in PAIRS {
            for call in 0..30 {
                let result = if call % 3 == 0 { Err(()) } else { Ok(()) };
                assert_eq!(nested(&client, pair, result).await, result.is_ok(), "{pair:?}, {keys}");
            }
            assert_eq!(counted(&client, &agent, pair.0).await, (30, 10), "{pair:?}, {keys}");
        }
        assert_eq!(["parent/a", "instance/a"].map(|path| agent.service(path).window.failed), [10, 10]);
    }
}

#[tokio::test]
async fn a_failure_counts_once_whichever_guard_sees_it() {
    let agent = Agent::alone(&policy(COUNTING));
    let client = &client(&agent);
    let inner = |path, result: Result<(), ()>| client.call(path, async move { result }, classify);
    for _ in 0..10 {
        let swallows = async { inner("swallowed", Err(())).await.or(Ok::<(), ()>(())) };
        client.call("swallowed", swallows, classify).await.expect("it has a fallback");
        let finds = async { inner("found", Ok(())).await.map_err(drop).and(Err::<(), ()>(())) };
        client.call("found", finds, classify).await.expect_err("the response is invalid");
        let several = async {
            inner("several", Ok(())).await?;
            let (first, second) = tokio::join!(inner("several", Ok(())), inner("several", Err(())));
            first.and(second)
        };
        client.call("several", several, classify).await.expect_err("the last call fails");
    }
    assert_eq!(counted(client, &agent, "swallowed").await, (10, 10));
    assert_eq!(counted(client, &agent, "found").await, (10, 10));
    assert_eq!(counted(client, &agent, "several").await, (30, 10));
}

#[tokio::test]
async fn a_long_outer_call_does_not_shield_its_inner_calls() {
    let agent = Agent::alone(&policy("max_concurrent: 3"));
    let client = client(&agent);
    let service = client.service("payments");
    let batch = async {
        let permits = [service.acquire().await, service.acquire().await, service.acquire().await];
        assert!(permits.iter().all(Result::is_ok) && service.acquire().await.is_err(), "the cap holds");
        drop(permits);
        agent.ctl(&["force-open", "payments"]).well();
        service.acquire().await.map(drop)
    };
    service.call(batch, classify).await.expect_err("the override holds");
}

#[tokio::test]
async fn layers_middleware_and_calls_nest() {
    let agent = Agent::alone(&policy(COUNTING));
    let client = client(&agent);
    let failing = || service_fn(|(): ()| async { Err::<(), ()>(()) });
    let named = |name: &'static str| BreakerLayer::new(client.clone(), move |(): &()| Cow::Borrowed(name), classify);
    let outer = BreakerLayer::new(client.clone(), |(): &()| Cow::Borrowed("layers"), classify);
    let layers = outer.layer(named("layers").layer(failing()));
    let mut eager = named("eager").layer(failing());
    let middleware = BreakerMiddleware::new(client.clone(), |_| Cow::Borrowed("http"));
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let http = reqwest_middleware::ClientBuilder::new(http).with(middleware).build();
    let url = format!("http://{}/", free_address());
    for _ in 0..10 {
        layers.clone().oneshot(()).await.expect_err("it fails");
        // This future has its permit before the outer guard begins.
        client.call("eager", eager.call(()), classify).await.expect_err("it fails");
        client.call("http", http.get(&url).send(), classify).await.expect_err("nothing listens");
    }
    for name in ["layers", "eager", "http"] {
        assert_eq!(counted(&client, &agent, name).await, (10, 10), "{name}");
    }
}

#[test]
fn blocking_calls_nest() {
    let agent = Agent::alone(&policy(&format!("{COUNTING}, max_concurrent: 1")));
    let client = blocking::Client::connect_with(Connector::path(&agent.socket()), &OPTIONS()).unwrap();
    let service = client.service("payments");
    for result in [Ok(()), Err(()), Ok(())] {
        let three_deep = || service.call(|| service.call(|| result, classify), classify);
        assert_eq!(service.call(three_deep, classify).is_ok(), result.is_ok());
    }
    breaker_tests::stage::wait_for("a flush", || client.flush().ok());
    let window = agent.service("payments").window;
    assert_eq!((window.total, window.failed), (3, 1));
}

/// Opens each pair's service on all hosts, and waits until nested calls alone have closed it.
async fn recovers(agents: &[Agent]) {
    let clients: Vec<Client> = agents.iter().map(client).collect();
    for pair in PAIRS {
        for (result, is_closed) in [(Err(()), false), (Ok(()), true)] {
            eventually("the service to open, and to close again", || async {
                for client in &clients {
                    nested(client, pair, result).await;
                }
                let is_there = |agent: &Agent| (agent.service(top(pair.0)).state == State::Closed) == is_closed;
                if !is_closed {
                    // The parent opens only for failures that no single instance is to blame for.
                    for client in &clients {
                        client.call(top(pair.0), async { result }, classify).await.ok();
                    }
                }
                agents.iter().all(is_there).then_some(())
            })
            .await;
        }
    }
}

const RECOVERING: &str = "recovery_timeout: 200ms, ramp: off";

#[tokio::test]
async fn nested_calls_recover_on_one_host() {
    recovers(&[Agent::alone(&policy(&format!("{RECOVERING}, success_threshold: 1")))]).await;
}

#[tokio::test]
async fn nested_calls_recover_in_a_cluster() {
    recovers(&Cluster::start(2, &policy(RECOVERING)).agents).await;
}
