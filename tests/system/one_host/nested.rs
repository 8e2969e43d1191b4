//! Guards inside guards of the same service, a parent or an instance.

use std::borrow::Cow;
use std::time::Duration;

use breaker_client::layer::BreakerLayer;
use breaker_client::middleware::BreakerMiddleware;
use breaker_client::wire::{CallReport, State};
use breaker_client::{Client, Connector, EnclosingGuards, Options, blocking};
use breaker_tests::harness::{Agent, Cluster, PATIENCE, eventually, flush, free_address, policy};
use reqwest_retry::RetryTransientMiddleware;
use reqwest_retry::policies::ExponentialBackoff;
use tower::{Layer, Service, ServiceExt, service_fn};

const OPTIONS: fn() -> Options = || Options::with_deadline(PATIENCE);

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

/// How the inner guard is placed in the outer one.
#[derive(Clone, Copy, Debug)]
enum Form {
    Call,
    Spawned,
    /// The outer guard is a permit from `acquire`.
    Held,
}

async fn nested(client: &Client, form: Form, (outer, inner): (&str, &'static str), result: Result<(), ()>) -> bool {
    let inner = {
        let client = client.clone();
        async move { client.call(inner, async { result }, classify).await }
    };
    match form {
        Form::Call => client.call(outer, inner, classify).await.is_ok(),
        Form::Spawned => {
            let spawning = async { tokio::spawn(EnclosingGuards::current().around(inner)).await.expect("no panic") };
            client.call(outer, spawning, classify).await.is_ok()
        }
        Form::Held => {
            let Ok(permit) = client.acquire(outer).await else { return false };
            let ended = inner.await;
            permit.report(classify(&ended));
            ended.is_ok()
        }
    }
}

/// The calls and the failures that the agent has counted, once it has all reports.
async fn counted(client: &Client, agent: &Agent, path: &str) -> (u64, u64) {
    flush(client).await;
    let window = agent.service(top(path)).window;
    (window.total, window.failed)
}

#[tokio::test]
async fn a_nested_call_counts_once() {
    let capped = format!("{COUNTING}, max_concurrent: 1");
    for (form, keys) in [Form::Call, Form::Spawned].into_iter().flat_map(|form| [(form, COUNTING), (form, &capped)]) {
        let agent = Agent::alone(&policy(keys));
        let client = client(&agent);
        for pair in PAIRS {
            assert_eq!(
                count_a_third_failing(&client, &agent, form, pair).await,
                (30, 10),
                "{form:?}, {pair:?}, {keys}"
            );
        }
        assert_eq!(["parent/a", "instance/a"].map(|path| agent.service(path).window.failed), [10, 10]);
    }
}

async fn count_a_third_failing(client: &Client, agent: &Agent, form: Form, pair: (&str, &'static str)) -> (u64, u64) {
    for call in 0..30 {
        let result = if call % 3 == 0 { Err(()) } else { Ok(()) };
        assert_eq!(nested(client, form, pair, result).await, result.is_ok(), "{form:?}, {pair:?}");
    }
    counted(client, agent, pair.0).await
}

#[tokio::test]
async fn a_guard_inside_a_held_permit_counts_once() {
    let agent = Agent::alone(&policy(COUNTING));
    let client = client(&agent);
    for (pair, expected) in PAIRS.into_iter().zip([(30, 10), (30, 10), (60, 20)]) {
        assert_eq!(count_a_third_failing(&client, &agent, Form::Held, pair).await, expected, "{pair:?}");
    }
    // The guard of a parent cannot report for the instance, so that permit still reports.
    assert_eq!(["parent/a", "instance/a"].map(|path| agent.service(path).window.failed), [10, 10]);
}

#[tokio::test]
async fn a_held_permit_counts_beside_other_calls() {
    let agent = Agent::alone(&policy(COUNTING));
    let client = client(&agent);
    let fail = |path| {
        let client = client.clone();
        async move { client.call(path, async { Err::<(), ()>(()) }, classify).await.expect_err("it fails") }
    };
    for _ in 0..10 {
        fail("payments/a").await;
        client.acquire("payments/a").await.expect("closed").failure("after a guard");
        let permit = client.acquire("payments/a").await.expect("closed");
        tokio::spawn(fail("payments/a")).await.expect("no panic");
        permit.failure("beside another task");
        let permit = client.acquire("payments/a").await.expect("closed");
        fail("payments/b").await;
        permit.failure("beside a sibling");
    }
    assert_eq!(counted(&client, &agent, "payments").await, (60, 60));
}

#[tokio::test]
async fn a_held_probe_covers_one_guard_of_its_task_at_a_time() {
    let agent = Agent::alone(&policy(&format!("{RECOVERING}, failure_threshold: 1, success_threshold: 1")));
    let client = client(&agent);
    let service = client.service("payments");
    service.acquire().await.expect("closed").failure("connect");
    eventually("half-open", || async { (agent.service("payments").state == State::HalfOpen).then_some(()) }).await;
    let _probe = eventually("the probe", || async { service.acquire().await.ok() }).await;
    let call = |service: breaker_client::Service| async move {
        let slow = async {
            tokio::task::yield_now().await;
            Ok::<(), ()>(())
        };
        service.call(slow, classify).await.is_ok()
    };
    assert_eq!(tokio::join!(call(service.clone()), call(service.clone())), (true, false));
    assert!(!tokio::spawn(call(service.clone())).await.expect("no panic"), "another task");
    assert!(tokio::spawn(EnclosingGuards::current().around(call(service.clone()))).await.expect("no panic"));
    service.acquire().await.expect_err("a second permit is another call");
}

#[tokio::test]
async fn a_retry_middleware_counts_on_either_side() {
    let agent = Agent::alone(&policy(COUNTING));
    let client = client(&agent);
    let breaker = |name: &'static str| BreakerMiddleware::new(client.clone(), move |_| Cow::Borrowed(name));
    let retry = || {
        let backoff = ExponentialBackoff::builder().retry_bounds(Duration::ZERO, Duration::ZERO);
        RetryTransientMiddleware::new_with_policy(backoff.build_with_max_retries(2))
    };
    let http = || {
        let http = reqwest::Client::builder().no_proxy().timeout(Duration::from_millis(50));
        reqwest_middleware::ClientBuilder::new(http.build().unwrap())
    };
    let hanging = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (dead, hanging) = (free_address().to_string(), hanging.local_addr().unwrap().to_string());
    agent.ctl(&["force-open", "other"]).well();
    for (name, http, address, failures) in [
        ("outside", http().with(breaker("outside")).with(retry()), &dead, 1),
        ("inside", http().with(retry()).with(breaker("inside")), &dead, 3),
        ("hanging", http().with(breaker("hanging")).with(retry()), &hanging, 1),
        ("healthy", http().with(breaker("healthy")).with(retry()).with(breaker("other")), &dead, 0),
    ] {
        http.build().get(format!("http://{address}/")).send().await.expect_err("no response");
        assert_eq!(counted(&client, &agent, name).await, (failures, failures), "{name}");
    }
    assert_eq!(agent.service("hanging").window.timeouts, 1);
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
async fn a_long_probe_does_not_shield_its_inner_calls() {
    for use_page in [true, false] {
        let agent = Agent::alone(&policy(&format!("{RECOVERING}, failure_threshold: 1")));
        let client = Client::connect_with(Connector::path(&agent.socket()), &Options { use_page, ..OPTIONS() });
        let service = client.service("payments");
        service.acquire().await.expect("closed").failure("connect");
        eventually("half-open", || async { (agent.service("payments").state == State::HalfOpen).then_some(()) }).await;
        let inner = || service.call(async { Ok::<(), ()>(()) }, classify);
        let batch = || async {
            inner().await.expect("it shares the probe");
            agent.ctl(&["force-open", "payments"]).well();
            eventually("the override to hold", || async { inner().await.err() }).await;
            Ok::<(), ()>(())
        };
        eventually("the probe", || async { service.call(batch(), classify).await.ok() }).await;
    }
}

#[tokio::test]
async fn the_rejection_of_an_optional_service_hides_no_failure() {
    let agent = Agent::alone(&policy(COUNTING));
    let client = client(&agent);
    agent.ctl(&["force-open", "ads"]).well();
    let page = async {
        client.acquire("ads").await.expect_err("it is open");
        Err::<(), ()>(())
    };
    client.call("shop", page, classify).await.expect_err("it fails");
    assert_eq!(counted(&client, &agent, "shop").await, (1, 1));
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
    let in_a_thread = || {
        let guards = EnclosingGuards::current();
        let inner = || guards.run(|| service.call(|| Err::<(), ()>(()), classify));
        std::thread::scope(|threads| threads.spawn(inner).join().expect("no panic"))
    };
    service.call(in_a_thread, classify).expect_err("it fails");
    client.flush_timeout(PATIENCE).unwrap();
    let window = agent.service("payments").window;
    assert_eq!((window.total, window.failed), (4, 2));
}

/// Opens each pair's service on all hosts, and waits until nested calls alone have closed it.
async fn recovers(agents: &[Agent]) {
    let clients: Vec<Client> = agents.iter().map(client).collect();
    for (form, pair) in
        [Form::Call, Form::Spawned, Form::Held].into_iter().flat_map(|form| PAIRS.map(|pair| (form, pair)))
    {
        for (result, is_closed) in [(Err(()), false), (Ok(()), true)] {
            eventually("the service to open, and to close again", || async {
                // A look starts processes. On a busy machine, one call for each would be too few to trip.
                for client in clients.iter().cycle().take(10 * clients.len()) {
                    nested(client, form, pair, result).await;
                    if !is_closed {
                        // The parent opens only for failures that no single instance is to blame for.
                        client.call(top(pair.0), async { result }, classify).await.ok();
                    }
                    flush(client).await;
                }
                let is_there = |agent: &Agent| (agent.service(top(pair.0)).state == State::Closed) == is_closed;
                agents.iter().all(is_there).then_some(())
            })
            .await;
        }
    }
}

const RECOVERING: &str = "recovery_timeout: 200ms, ramp: off";

#[tokio::test]
#[ignore = "needs many seconds"]
async fn nested_calls_recover_on_one_host() {
    recovers(&[Agent::alone(&policy(&format!("{RECOVERING}, success_threshold: 1")))]).await;
}

#[tokio::test]
#[ignore = "needs many seconds"]
async fn nested_calls_recover_in_a_cluster() {
    recovers(&Cluster::start(2, &policy(RECOVERING)).agents).await;
}
