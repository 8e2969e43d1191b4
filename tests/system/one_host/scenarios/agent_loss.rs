//! The agent is killed or stopped under a client of the library, and calls go on.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use breaker_client::{AcquireOptions, AskError, CallReport, Client, Connector, Counters, Options, Service, Standing};
use breaker_tests::harness::{Agent, PATIENCE, Timing, eventually};
use rustix::process::Signal;

/// What a busy machine with two cores may add to a deadline.
const SLACK: Duration = Duration::from_millis(500);

/// A client that asks the agent about every call.
fn asking_client(agent: &Agent) -> Client {
    let options = Options { seed: 7, use_page: false, ..Options::with_deadline(PATIENCE) };
    Client::connect_with(Connector::path(&agent.socket()), &options)
}

/// Makes a call that must be allowed.
async fn call(client: &Client) {
    assert_eq!(client.call("demo", async { Ok::<_, ()>(1) }, |_| CallReport::success()).await, Ok(1));
}

/// Calls until the agent need not be asked any more. How many calls that took.
pub(crate) async fn by_page(client: &Client, service: &Service) -> u64 {
    let before = client.counters();
    eventually("calls to go by the page", || async {
        service.acquire().await.expect("allowed").success();
        (client.counters().by_page > before.by_page).then_some(())
    })
    .await;
    client.counters().granted - before.granted
}

/// The agent is killed in the middle of calls and comes back; the application sees neither an error nor a delay.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn an_agent_killed_and_back_again_costs_no_call() -> [Timing; 1] {
    let mut agent = Agent::alone("");
    let client = asking_client(&agent);
    for _ in 0..20 {
        call(&client).await;
    }
    assert_eq!(client.counters().unguarded, 0);
    let held = client.acquire("demo").await.expect("allowed");
    agent.kill();
    let mut slowest = Duration::ZERO;
    for _ in 0..200 {
        let began = Instant::now();
        call(&client).await;
        slowest = slowest.max(began.elapsed());
    }
    let counters = client.counters();
    assert_eq!((counters.granted, counters.unguarded), (21, 200), "{counters:?}");
    assert!(counters.connects_failed < 50, "not every call tries to connect: {counters:?}");
    held.success();
    let unguarded = client.acquire("demo").await.expect("fails open");
    assert!(matches!(unguarded.standing(), Standing::Unguarded(AskError::NoAgent(_))), "{unguarded:?}");

    agent.start_again();
    eventually("calls to be guarded again", || async {
        call(&client).await;
        (client.counters().granted > 21).then_some(())
    })
    .await;
    assert!(client.counters().reports_lost >= 1, "what was known of the old life is lost, and counted");
    [Timing { step: "the slowest call without an agent", took: slowest, limit: SLACK }]
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn an_agent_that_does_not_answer_costs_the_deadline_and_no_more() -> Vec<Timing> {
    let agent = Agent::alone("");
    let client = asking_client(&agent);
    call(&client).await;
    agent.signal(Signal::STOP);
    let mut timings = Vec::new();
    for deadline in [Duration::from_millis(5), Duration::from_millis(100)] {
        let options = AcquireOptions { deadline: Some(deadline), ..AcquireOptions::default() };
        let began = Instant::now();
        let permit = client.acquire_with("demo", options).await.expect("fails open");
        let took = began.elapsed();
        assert!(took >= deadline, "{took:?} of {deadline:?}");
        timings.push(Timing { step: "a call", took, limit: deadline + SLACK });
        assert_eq!(permit.standing(), &Standing::Unguarded(AskError::Late(deadline)));
    }
    assert_eq!(client.counters().late, 2);
    agent.signal(Signal::CONT);
    eventually("calls to be guarded again", || async {
        client.acquire("demo").await.is_ok_and(|permit| permit.standing() == &Standing::Allowed).then_some(())
    })
    .await;
    eventually("late grants to be given back", || async { (agent.counter("permits_out") == 0).then_some(()) }).await;
    timings
}

/// Threads call without a pause while the agent is killed and comes back.
#[tokio::main(flavor = "multi_thread", worker_threads = 3)]
pub(crate) async fn an_agent_killed_in_the_middle_of_a_million_calls_costs_none_of_them() -> Vec<Timing> {
    let mut agent = Agent::alone("");
    let deadline = Duration::from_millis(100);
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(deadline));
    by_page(&client, &client.service("payments")).await;
    let stop = std::sync::Arc::new(AtomicBool::new(false));
    let callers: Vec<_> = (0..2)
        .map(|_| {
            let (service, stop) = (client.service("payments"), stop.clone());
            tokio::spawn(async move {
                let (mut calls, mut slowest) = (0_u64, Duration::ZERO);
                while !stop.load(Ordering::Relaxed) || calls < 500_000 {
                    let asked = Instant::now();
                    service.acquire().await.expect("no call is rejected").success();
                    slowest = slowest.max(asked.elapsed());
                    calls += 1;
                    if calls.is_multiple_of(1_024) {
                        tokio::task::yield_now().await;
                    }
                }
                (calls, slowest)
            })
        })
        .collect();
    // It stands still for a moment first, so that there are calls of which it has not heard.
    agent.signal(Signal::STOP);
    let stopped = client.counters().by_page;
    eventually("calls meanwhile", || async { (client.counters().by_page > stopped + 1_000).then_some(()) }).await;
    agent.kill();
    eventually("calls without a word", || async { (client.counters().unguarded > 0).then_some(()) }).await;
    let unheard = |counters: Counters| counters.reports_lost + counters.reports_failed;
    eventually("what was not heard to be said", || async { (unheard(client.counters()) > 0).then_some(()) }).await;
    agent.start_again();
    let before = client.counters().by_page;
    eventually("calls by the new page", || async { (client.counters().by_page > before + 1_000).then_some(()) }).await;
    stop.store(true, Ordering::Relaxed);
    let mut timings = Vec::new();
    for caller in callers {
        let (calls, slowest) = caller.await.expect("no caller dies");
        assert!(calls >= 500_000, "{calls} calls");
        timings.push(Timing { step: "the slowest call", took: slowest, limit: deadline + SLACK });
    }
    timings
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn calls_become_unguarded_while_the_agent_is_stopped() -> [Timing; 1] {
    let agent = Agent::alone("");
    let options = Options::with_deadline(Duration::from_millis(50));
    let client = Client::connect_with(Connector::path(&agent.socket()), &options);
    let service = client.service("payments");
    by_page(&client, &service).await;
    agent.signal(Signal::STOP);
    let began = Instant::now();
    eventually("the agent to be missed", || async {
        let permit = service.acquire().await.expect("calls go on");
        matches!(permit.standing(), Standing::Unguarded(_)).then_some(())
    })
    .await;
    let took = began.elapsed();
    agent.signal(Signal::CONT);
    by_page(&client, &service).await;
    [Timing { step: "the detection", took, limit: Duration::from_secs(4) }]
}
