//! A busy application or a delayed agent: rejections and limits hold, and load alone rejects nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_client::{Client, Connector, Options, Permit, Rejected, Service, Standing, blocking};
use breaker_tests::harness::{Agent, eventually, policy, wait_for};
use rustix::process::Signal;
use tokio::task::JoinSet;

fn client(agent: &Agent) -> Client {
    Client::connect(agent.socket())
}

/// Starts tasks that each compute for a while and then acquire, and returns the permits. Together they keep the runtime
/// busy for far longer than the deadline.
async fn burst(service: &Service, tasks: usize) -> Vec<Permit<'static>> {
    let mut running = JoinSet::new();
    for _ in 0..tasks {
        let service = service.clone();
        running.spawn(async move {
            let began = Instant::now();
            while began.elapsed() < Duration::from_micros(100) {
                std::hint::spin_loop();
            }
            service.acquire().await.map(Permit::into_owned)
        });
    }
    running.join_all().await.into_iter().flatten().collect()
}

/// Makes a call while the agent is stopped. On a machine so slow that the agent counts as lost by then, it tries again.
async fn while_stopped<'s>(agent: &Agent, service: &'s Service) -> Result<Permit<'s>, Rejected> {
    eventually("a call within the agent's heartbeat", || async {
        drop(service.acquire().await);
        agent.signal(Signal::STOP);
        let began = Instant::now();
        let answer = service.acquire().await;
        agent.signal(Signal::CONT);
        (began.elapsed() < Duration::from_millis(700)).then_some(answer)
    })
    .await
}

async fn located(client: &Client, service: &Service) {
    drop(service.acquire().await);
    client.flush().await.ok();
    eventually("the slot", || async { client.query(service.path()).await.ok() }).await;
}

#[tokio::test]
async fn the_first_burst_of_a_process_does_not_pass_an_override() {
    let agent = Agent::alone("");
    agent.ctl(&["force-open", "payments"]).well();
    let client = client(&agent);
    assert_eq!(burst(&client.service("payments"), 3_000).await.len(), 0, "{:?}", client.counters());
    assert_eq!(burst(&client.service("search"), 3_000).await.len(), 3_000);
}

#[tokio::test]
async fn bursts_fill_a_cap_exactly_and_free_it_again() {
    let agent = Agent::alone(&policy("max_concurrent: 5"));
    let client = client(&agent);
    let service = client.service("payments");
    for _ in 0..3 {
        let permits = burst(&service, 3_000).await;
        assert_eq!(permits.len(), 5, "{:?}", client.counters());
        permits.into_iter().for_each(Permit::success);
    }
}

#[tokio::test]
async fn more_permits_than_the_queue_holds_are_all_returned() {
    let agent = Agent::alone(&policy("max_concurrent: 3000"));
    let client = client(&agent);
    let permits = burst(&client.service("payments"), 3_000).await;
    assert_eq!(permits.len(), 3_000);
    permits.into_iter().for_each(Permit::success);
    eventually("no call in flight", || async { (agent.service("payments").in_flight == 0).then_some(()) }).await;
}

#[tokio::test]
async fn only_a_possible_probe_asks_the_agent() {
    let agent = Agent::alone(&policy("failure_threshold: 1, recovery_timeout: 10ms, success_threshold: 1, ramp: off"));
    let client = client(&agent);
    let service = client.service("payments");
    located(&client, &service).await;
    service.acquire().await.expect("closed").failure("connect");
    eventually("half-open", || async { (agent.service("payments").state == State::HalfOpen).then_some(()) }).await;
    let asked = || {
        let counters = client.counters();
        counters.granted + counters.rejected + counters.unguarded - counters.by_page
    };
    let before = asked();
    let mut probes = burst(&service, 2_000).await;
    probes.extend(burst(&service, 2_000).await);
    assert_eq!((probes.len(), asked() - before), (1, 1), "{:?}", client.counters());
    probes.into_iter().for_each(Permit::success);
    // The next call sees the effect of this process's own probe, although the page does not show it yet.
    drop(service.acquire().await.expect("the probe has succeeded"));
}

#[tokio::test]
async fn a_delayed_agent_keeps_its_cap_and_rejects_nothing_else() {
    let config = "services: {capped: {circuit_breaker: {max_concurrent: 5}}, \
                  shadow: {circuit_breaker: {enforce: 0%, failure_threshold: 1, recovery_timeout: 10ms}}}";
    let agent = Agent::alone(config);
    let client = client(&agent);
    let [capped, shadow] = ["capped", "shadow"].map(|name| client.service(name));
    located(&client, &capped).await;
    located(&client, &shadow).await;
    assert!(while_stopped(&agent, &capped).await.expect_err("no slot is confirmed").is_saturated());
    eventually("the late grant to return", || async { (agent.service("capped").in_flight == 0).then_some(()) }).await;
    shadow.acquire().await.expect("closed").failure("connect");
    eventually("half-open", || async { (agent.service("shadow").state == State::HalfOpen).then_some(()) }).await;
    drop(while_stopped(&agent, &shadow).await.expect("shadow mode never rejects"));
}

/// Makes a process's first call to `payments` while the agent is stopped for `pause`. Returns whether it was allowed,
/// and whether the answer came before the agent resumed.
async fn first_call(agent: &Agent, pause: Duration) -> (bool, bool) {
    eventually("a pause within the agent's heartbeat", || async {
        let client = client(agent);
        located(&client, &client.service("search")).await;
        agent.signal(Signal::STOP);
        let began = Instant::now();
        let mut call = std::pin::pin!(client.acquire("payments"));
        let early = tokio::time::timeout(pause, &mut call).await;
        agent.signal(Signal::CONT);
        let result = match early {
            Ok(answer) => (answer.is_ok(), true),
            Err(_) => (call.await.is_ok(), false),
        };
        (began.elapsed() < Duration::from_millis(900)).then_some(result)
    })
    .await
}

#[tokio::test]
async fn a_first_call_waits_for_a_stopped_agent_only_if_that_may_reject_it() {
    let pause = Duration::from_millis(600);
    let agent = Agent::alone("");
    agent.ctl(&["force-open", "payments"]).well();
    assert_eq!(first_call(&agent, pause).await, (false, false));
    agent.ctl(&["reset", "payments"]).well();
    assert_eq!(first_call(&agent, pause).await, (true, true));
    assert_eq!(first_call(&Agent::alone(&policy("max_concurrent: 5")), pause).await, (true, false));
}

#[tokio::test]
async fn an_idle_service_is_decided_by_the_page_that_the_client_has() {
    let agent = Agent::alone("");
    agent.ctl(&["force-open", "payments"]).well();
    let client = client(&agent);
    let service = client.service("payments");
    located(&client, &service).await;
    for is_watched in [true, false] {
        let shown = format!("is_watched: {is_watched}");
        eventually("the service to become idle", || async { format!("{service:?}").contains(&shown).then_some(()) })
            .await;
    }
    let before = client.counters().by_page;
    assert!(service.acquire().await.is_err());
    assert_eq!(client.counters().by_page, before + 1);
    eventually("both rejections", || async { (agent.service("payments").rejected == 2).then_some(()) }).await;
}

#[tokio::test]
async fn outcomes_of_unguarded_calls_reach_the_next_agent() {
    let mut agent = Agent::alone(&policy("sliding_window: {size: 10m}"));
    agent.kill();
    let client = client(&agent);
    let service = client.service("payments");
    for call in 0..60 {
        let permit = service.acquire().await.expect("there is no agent");
        assert!(matches!(permit.standing(), Standing::Unguarded(_)));
        if call >= 54 { permit.failure("connect") } else { permit.success() }
    }
    agent.start_again();
    eventually("the agent", || async { client.query("payments").await.ok() }).await;
    client.flush().await.ok();
    eventually("the outcomes", || async { (agent.service("payments").window.total == 60).then_some(()) }).await;
    let status = agent.service("payments");
    assert_eq!((status.window.failed, status.state), (6, State::Closed), "no success has outdated these failures");
}

#[test]
fn threads_keep_a_cap() {
    let agent = Agent::alone(&policy("max_concurrent: 5"));
    let client = blocking::Client::connect_with(Connector::path(&agent.socket()), &Options::default()).unwrap();
    let (allowed, asked) = (Arc::new(AtomicU64::new(0)), AtomicU64::new(0));
    std::thread::scope(|threads| {
        for _ in 0..64 {
            threads.spawn(|| {
                let service = client.service("payments");
                let permit = service.acquire();
                allowed.fetch_add(permit.is_ok().into(), SeqCst);
                asked.fetch_add(1, SeqCst);
                wait_for("all threads", || (asked.load(SeqCst) == 64).then_some(()));
            });
        }
    });
    assert_eq!(allowed.load(SeqCst), 5);
}
