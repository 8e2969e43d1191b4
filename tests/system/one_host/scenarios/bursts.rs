//! Many calls at once: overrides, caps and probes hold exactly.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_client::{Client, Connector, Options, Permit, Service, blocking};
use breaker_tests::harness::{Agent, PATIENCE, eventually, policy, wait_for};
use tokio::task::JoinSet;

/// How long the application waits for its agent, and how busy it is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) deadline: Duration,
    /// What each task of a burst computes before it acquires.
    pub(crate) work: Duration,
}

impl Load {
    fn client(self, agent: &Agent) -> Client {
        Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(self.deadline))
    }

    /// Starts tasks that each compute and then acquire, and returns the permits.
    async fn burst(self, service: &Service, tasks: usize) -> Vec<Permit<'static>> {
        let mut running = JoinSet::new();
        for _ in 0..tasks {
            let service = service.clone();
            running.spawn(async move {
                let began = Instant::now();
                while began.elapsed() < self.work {
                    std::hint::spin_loop();
                }
                service.acquire().await.map(Permit::into_owned)
            });
        }
        running.join_all().await.into_iter().flatten().collect()
    }
}

/// Waits until the client has the slot of a service.
pub(crate) async fn located(client: &Client, service: &Service) {
    drop(service.acquire().await);
    client.flush_timeout(PATIENCE).await.ok();
    eventually("the slot", || async { client.query(service.path()).await.ok() }).await;
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn the_first_burst_of_a_process_does_not_pass_an_override(load: Load) {
    let agent = Agent::alone("");
    agent.ctl(&["force-open", "payments"]).well();
    let client = load.client(&agent);
    assert_eq!(load.burst(&client.service("payments"), 3_000).await.len(), 0, "{:?}", client.counters());
    assert_eq!(load.burst(&client.service("search"), 3_000).await.len(), 3_000);
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn bursts_fill_a_cap_exactly_and_free_it_again(load: Load) {
    let agent = Agent::alone(&policy("max_concurrent: 5"));
    let client = load.client(&agent);
    let service = client.service("payments");
    for _ in 0..3 {
        let permits = load.burst(&service, 3_000).await;
        assert_eq!(permits.len(), 5, "{:?}", client.counters());
        permits.into_iter().for_each(Permit::success);
    }
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn more_permits_than_the_queue_holds_are_all_returned(load: Load) {
    let agent = Agent::alone(&policy("max_concurrent: 3000"));
    let client = load.client(&agent);
    let permits = load.burst(&client.service("payments"), 3_000).await;
    assert_eq!(permits.len(), 3_000);
    permits.into_iter().for_each(Permit::success);
    eventually("no call in flight", || async { (agent.service("payments").in_flight == 0).then_some(()) }).await;
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn only_a_possible_probe_asks_the_agent(load: Load) {
    let agent = Agent::alone(&policy("failure_threshold: 1, recovery_timeout: 10ms, success_threshold: 1, ramp: off"));
    let client = load.client(&agent);
    let service = client.service("payments");
    located(&client, &service).await;
    service.acquire().await.expect("closed").failure("connect");
    eventually("half-open", || async { (agent.service("payments").state == State::HalfOpen).then_some(()) }).await;
    let asked = || {
        let counters = client.counters();
        counters.granted + counters.rejected + counters.unguarded - counters.by_page
    };
    let before = asked();
    let mut probes = load.burst(&service, 2_000).await;
    probes.extend(load.burst(&service, 2_000).await);
    assert_eq!((probes.len(), asked() - before), (1, 1), "{:?}", client.counters());
    probes.into_iter().for_each(Permit::success);
    // The next call sees the effect of this process's own probe, although the page does not show it yet.
    drop(service.acquire().await.expect("the probe has succeeded"));
}

pub(crate) fn threads_keep_a_cap(load: Load) {
    let agent = Agent::alone(&policy("max_concurrent: 5"));
    let client =
        blocking::Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(load.deadline))
            .expect("a thread starts");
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
