//! A busy application or a delayed agent: rejections and limits hold, and load alone rejects nothing.

use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_client::{Client, Connector, Options, Permit, Rejected, Service, Standing};
use breaker_tests::harness::{Agent, PATIENCE, Patience, eventually, flush, policy};
use rustix::process::Signal;

use crate::clock::StoppedClock;
use crate::scenarios::bursts::{self, Load, located};

const PATIENT: Load = Load { deadline: PATIENCE, work: Duration::ZERO };

fn patient_client(agent: &Agent) -> Client {
    Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE))
}

/// Makes a call while the agent is stopped. The heartbeat ages in real time, so a stop that outlasts it is repeated.
async fn while_stopped<'s>(agent: &Agent, clock: &StoppedClock, service: &'s Service) -> Result<Permit<'s>, Rejected> {
    let patience = Patience::new("a call within the agent's heartbeat");
    loop {
        let began = Instant::now();
        drop(service.acquire().await);
        agent.signal(Signal::STOP);
        let answer = clock.run(service.acquire()).await;
        agent.signal(Signal::CONT);
        if began.elapsed() < Duration::from_millis(700) {
            return answer;
        }
        patience.check();
    }
}

#[test]
fn the_first_burst_of_a_process_does_not_pass_an_override() {
    bursts::the_first_burst_of_a_process_does_not_pass_an_override(PATIENT);
}

#[test]
fn bursts_fill_a_cap_exactly_and_free_it_again() {
    bursts::bursts_fill_a_cap_exactly_and_free_it_again(PATIENT);
}

#[test]
fn more_permits_than_the_queue_holds_are_all_returned() {
    bursts::more_permits_than_the_queue_holds_are_all_returned(PATIENT);
}

#[test]
fn only_a_possible_probe_asks_the_agent() {
    bursts::only_a_possible_probe_asks_the_agent(PATIENT);
}

#[tokio::test]
async fn a_delayed_agent_keeps_its_cap_and_rejects_nothing_else() {
    let config = "services: {capped: {circuit_breaker: {max_concurrent: 5}}, \
                  shadow: {circuit_breaker: {enforce: 0%, failure_threshold: 1, recovery_timeout: 10ms}}}";
    let agent = Agent::alone(config);
    let (clock, client) = (StoppedClock::new(), Client::connect(agent.socket()));
    let [capped, shadow] = ["capped", "shadow"].map(|name| client.service(name));
    located(&client, &capped).await;
    located(&client, &shadow).await;
    assert!(while_stopped(&agent, &clock, &capped).await.expect_err("no slot is confirmed").is_saturated());
    let is_returned = || async { (agent.service("capped").in_flight == 0).then_some(()) };
    clock.run(eventually("the late grant to return", is_returned)).await;
    shadow.acquire().await.expect("closed").failure("connect");
    let is_half_open = || async { (agent.service("shadow").state == State::HalfOpen).then_some(()) };
    clock.run(eventually("half-open", is_half_open)).await;
    drop(while_stopped(&agent, &clock, &shadow).await.expect("shadow mode never rejects"));
}

/// Calls `payments` while the agent is stopped for `pause`. Returns whether the call was allowed, and whether the answer
/// came before the agent resumed.
async fn call_across(pause: Duration, agent: &Agent, clock: &StoppedClock, client: &Client) -> (bool, bool) {
    agent.signal(Signal::STOP);
    let mut call = std::pin::pin!(client.acquire("payments"));
    let early = clock.run(tokio::time::timeout(pause, &mut call)).await;
    agent.signal(Signal::CONT);
    match early {
        Ok(answer) => (answer.is_ok(), true),
        Err(_) => (call.await.is_ok(), false),
    }
}

/// The same for a connected process that has not called `payments` yet.
async fn first_call(agent: &Agent, pause: Duration) -> (bool, bool) {
    eventually("a pause within the agent's heartbeat", || async {
        let (clock, client, began) = (StoppedClock::new(), Client::connect(agent.socket()), Instant::now());
        located(&client, &client.service("search")).await;
        let result = call_across(pause, agent, &clock, &client).await;
        (began.elapsed() < Duration::from_millis(900)).then_some(result)
    })
    .await
}

#[tokio::test]
async fn a_process_that_has_never_connected_waits_a_quarter_of_a_second_beyond_its_deadline() {
    let (agent, clock) = (Agent::alone(""), StoppedClock::new());
    agent.ctl(&["force-open", "payments"]).well();
    for (ms, expected) in [(200, (false, false)), (400, (true, true))] {
        let client = Client::connect(agent.socket());
        assert_eq!(call_across(Duration::from_millis(ms), &agent, &clock, &client).await, expected, "{ms} ms");
    }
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
    let client = patient_client(&agent);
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
    // The client keeps outcomes only for some seconds.
    let (clock, client) = (StoppedClock::new(), patient_client(&agent));
    let service = client.service("payments");
    for call in 0..60 {
        let permit = service.acquire().await.expect("there is no agent");
        assert!(matches!(permit.standing(), Standing::Unguarded(_)));
        if call >= 54 { permit.failure("connect") } else { permit.success() }
    }
    agent.start_again();
    flush(&client).await;
    drop(clock);
    eventually("the outcomes", || async { (agent.service("payments").window.total == 60).then_some(()) }).await;
    let status = agent.service("payments");
    assert_eq!((status.window.failed, status.state), (6, State::Closed), "no success has outdated these failures");
}

#[test]
fn threads_keep_a_cap() {
    bursts::threads_keep_a_cap(PATIENT);
}
