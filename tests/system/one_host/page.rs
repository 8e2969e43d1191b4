//! Calls decided by the agent's page: the same breaker, without asking it.

use std::time::Duration;

use breaker_client::wire::{Evidence, Outcome, State};
use breaker_client::{Client, Connector, Options, Standing};
use breaker_tests::harness::{Agent, LONG_WINDOW, PATIENCE, eventually, flush, policy, wait_for};
use rustix::process::Signal;
use tokio::runtime::Builder;

use crate::scenarios::agent_loss::{self, by_page};

fn client(agent: &Agent) -> Client {
    Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE))
}

#[tokio::test]
async fn calls_go_without_a_question_and_every_one_is_counted() {
    let agent = Agent::alone(&policy(LONG_WINDOW));
    let client = client(&agent);
    let service = client.service("payments");
    let first = by_page(&client, &service).await;
    for _ in 0..100_000 {
        let permit = service.acquire().await.expect("allowed");
        assert_eq!((permit.standing(), permit.may_retry(), permit.lease()), (&Standing::Allowed, true, None));
        permit.success();
    }
    let calls = first + 100_000;
    eventually("all outcomes", || async { (agent.service("payments").window.total == calls).then_some(()) }).await;
    let told = agent.service("payments");
    assert_eq!((told.granted, told.window.failed, told.dropped), (calls, 0, 0), "{told:?}");
    let counters = client.counters();
    assert!(counters.by_page >= 100_000 && counters.unguarded == 0 && counters.reports_lost == 0, "{counters:?}");
}

/// As a program does that ends right after a call.
#[tokio::test]
async fn flush_delivers_all_outcomes() {
    let agent = Agent::alone(&policy(LONG_WINDOW));
    let client = client(&agent);
    let service = client.service("payments");
    for calls in 1..=300 {
        let permit = service.acquire().await.expect("allowed");
        match calls % 3 {
            0 => permit.failure("http_503"),
            _ => permit.success(),
        }
        if calls % 50 == 0 {
            flush(&client).await;
            let window = agent.service("payments").window;
            assert_eq!((window.total, window.failed), (calls, calls / 3));
        }
    }
    assert!(client.counters().by_page > 0, "{:?}", client.counters());
    drop(agent);
    client.flush().await.expect_err("nobody is told");
}

/// A program that ends stops its runtime before the client's own task has had another turn.
#[test]
fn outcomes_reported_before_the_runtime_ends_are_delivered() {
    let agent = Agent::alone(&policy(LONG_WINDOW));
    for (round, flavor) in
        [Builder::new_current_thread, Builder::new_multi_thread].into_iter().cycle().take(10).enumerate()
    {
        let name = format!("payments-{round}");
        let runtime = flavor().enable_all().build().expect("a runtime starts");
        let calls = runtime.block_on(async {
            let client = client(&agent);
            let service = client.service(&name);
            let first = by_page(&client, &service).await;
            for _ in 0..100 {
                service.acquire().await.expect("allowed").success();
            }
            for _ in 0..5 {
                service.acquire().await.expect("allowed").failure("http_503");
            }
            first + 105
        });
        drop(runtime);
        wait_for("all outcomes", || {
            let window = agent.service(&name).window;
            ((window.total, window.failed) == (calls, 5)).then_some(())
        });
    }
}

#[tokio::test]
async fn failures_open_it_for_every_client_of_the_host_at_once() {
    let agent = Agent::alone(&policy("failure_threshold: 3, recovery_timeout: 1h"));
    let (failing, other) = (client(&agent), client(&agent));
    let (service, watched) = (failing.service("payments"), other.service("payments"));
    by_page(&failing, &service).await;
    by_page(&other, &watched).await;
    for _ in 0..3 {
        service.acquire().await.expect("allowed").failure("http_503");
    }
    let rejected = eventually("the other to be rejected", || async { watched.acquire().await.err() }).await;
    assert_eq!((rejected.state(), rejected.evidence(), rejected.rejection()), (State::Open, Evidence::Own, None));
    let wait = rejected.retry_after().expect("a matter of time");
    assert!(wait > Duration::from_mins(50) && wait <= Duration::from_hours(1), "{wait:?}");
    // The page has no room for a reason, so the client has asked once.
    eventually("the reason", || async {
        let rejected = watched.acquire().await.expect_err("it is open");
        rejected.to_string().contains("payments are rejected: 3 failures in a row").then_some(())
    })
    .await;
    let before = agent.service("payments").rejected;
    assert!(service.acquire().await.is_err());
    eventually("rejections to be told", || async { (agent.service("payments").rejected > before).then_some(()) }).await;
}

/// An override takes effect at once, and one on a parent applies to its children.
#[tokio::test]
async fn an_operator_is_obeyed_by_those_who_do_not_ask() {
    let agent = Agent::alone("");
    let client = client(&agent);
    let service = client.service("payments/10.0.0.5:8080");
    by_page(&client, &service).await;
    agent.ctl(&["force-open", "payments", "--for", "10m"]).well();
    let rejected = eventually("a rejection", || async { service.acquire().await.err() }).await;
    assert_eq!((rejected.state(), rejected.evidence()), (State::ForcedOpen, Evidence::Operator));
    agent.ctl(&["force-close", "payments"]).well();
    eventually("calls to go again", || async { service.acquire().await.ok().map(drop) }).await;
}

/// Successes and failures in any order, each heard before the next, end in the same states with and without the page.
#[tokio::test]
#[ignore = "needs many seconds"]
async fn the_page_decides_as_the_agent_does() {
    let keys = "failure_threshold: 4, recovery_timeout: 1h, sliding_window: {type: count, size: 20, \
                minimum_throughput: 5}, failure_criteria: {error_rate: 60%}";
    let agent = Agent::alone(&policy(keys));
    let asking = Options { use_page: false, ..Options::with_deadline(PATIENCE) };
    let clients = [client(&agent), Client::connect_with(Connector::path(&agent.socket()), &asking)];
    for seed in 0..12_u64 {
        let mut states = Vec::new();
        for (which, client) in clients.iter().enumerate() {
            let name = format!("{which}-{seed}");
            let service = client.service(&name);
            // So that both begin alike: the first ones ask, and are not counted.
            eventually("the service to be known", || async {
                service.acquire().await.expect("allowed").cancel();
                (which == 1 || service.acquire().await.is_ok_and(|permit| permit.lease().is_none())).then_some(())
            })
            .await;
            let mut trace = Vec::new();
            // As many as the window holds, so that each is seen to arrive.
            for step in 0..20_u64 {
                let fails = (seed * 977 + step * step * 31 + step * 7) % 11 < 6;
                match service.acquire().await {
                    Ok(permit) if fails => permit.failure("http_503"),
                    Ok(permit) => permit.success(),
                    Err(_) => {
                        trace.push((step, State::Open, 0, 0));
                        break;
                    }
                }
                let heard = eventually("the outcome", || async {
                    let told = agent.service(&name);
                    let is_reachable = told.window.total == step + 1 || told.state == State::Open;
                    is_reachable.then_some((step, told.state, told.window.failed, told.window.consecutive_failures))
                });
                trace.push(heard.await);
            }
            states.push(trace);
        }
        assert_eq!(states[0], states[1], "seed {seed}");
    }
}

#[test]
fn an_agent_killed_in_the_middle_of_a_million_calls_costs_none_of_them() {
    agent_loss::an_agent_killed_in_the_middle_of_a_million_calls_costs_none_of_them();
}

#[test]
fn calls_become_unguarded_while_the_agent_is_stopped() {
    agent_loss::calls_become_unguarded_while_the_agent_is_stopped();
}

/// Where a policy judges by how long calls take, they are timed, by the library or by who makes them.
#[tokio::test]
async fn slow_calls_are_told_from_fast_ones() {
    let keys = "failure_criteria: {slow_call_rate: 100%, slow_call_duration: 100ms}";
    let agent = Agent::alone(&policy(&format!("{keys}, {LONG_WINDOW}")));
    let client = client(&agent);
    let service = client.service("payments");
    let first = by_page(&client, &service).await;
    flush(&client).await;
    let slow_before = agent.service("payments").window.slow;
    for (calls, took) in [(7, 50), (5, 150)] {
        for _ in 0..calls {
            service.acquire().await.expect("allowed").success_after(Duration::from_millis(took));
        }
    }
    let permit = service.acquire().await.expect("allowed");
    assert_eq!(permit.slow_after(), Some(Duration::from_millis(100)));
    std::thread::sleep(Duration::from_millis(110));
    permit.success();
    let calls = first + 13;
    eventually("all outcomes", || async { (agent.service("payments").window.total == calls).then_some(()) }).await;
    let window = agent.service("payments").window;
    assert_eq!(window.slow, slow_before + 6, "{window:?}");
}

/// However they end, and also while nobody begins another.
#[tokio::test]
async fn calls_that_have_not_ended_are_known_to_the_agent() {
    let agent = Agent::alone("");
    let client = client(&agent);
    let service = client.service("payments");
    by_page(&client, &service).await;
    let mut hanging = Vec::new();
    for _ in 0..5 {
        hanging.push(service.acquire().await.expect("allowed"));
    }
    let known = async |calls: u64| {
        eventually("the calls under way", || async { (agent.service("payments").in_flight == calls).then_some(()) })
            .await;
    };
    known(5).await;
    let ends: [fn(breaker_client::Permit<'_>); 4] = [
        |permit| drop(permit),
        |permit| permit.success(),
        |permit| permit.timeout(),
        |permit| drop(permit.into_owned()),
    ];
    for (left, end) in (1..5).rev().zip(ends) {
        end(hanging.pop().expect("as many as there are ends"));
        known(left).await;
    }
    drop(hanging);
    known(0).await;
}

#[tokio::test]
async fn dropped_ignored_and_cancelled_calls_do_not_reach_the_window() {
    let agent = Agent::alone(&policy(LONG_WINDOW));
    let client = client(&agent);
    let service = client.service("payments");
    let first = by_page(&client, &service).await;
    drop(service.acquire().await.expect("allowed"));
    service.acquire().await.expect("allowed").ignored();
    service.acquire().await.expect("allowed").report(breaker_client::wire::CallReport::of(Outcome::Cancelled));
    service.acquire().await.expect("allowed").into_owned().success();
    eventually("the grants to be told", || async { (agent.service("payments").granted == first + 4).then_some(()) })
        .await;
    assert_eq!(agent.service("payments").window.total, first + 1);
}

/// All workers hang in their calls, and nobody begins another meanwhile.
#[tokio::test]
async fn calls_that_outlast_idle_services_are_counted() {
    let agent = Agent::alone(&policy(LONG_WINDOW));
    let client = client(&agent);
    // Let another service take the first slot, which an entry without a ticket also points to.
    by_page(&client, &client.service("another")).await;
    let service = client.service("payments");
    let first = by_page(&client, &service).await;
    let mut hanging = Vec::new();
    for _ in 0..3 {
        hanging.push(service.acquire().await.expect("allowed"));
    }
    // Nothing to wait for: idle time is the subject. After two seconds without a call a client forgets a service, but not one
    // whose calls have not ended.
    tokio::time::sleep(Duration::from_millis(2_100)).await;
    let well = hanging.pop().expect("three");
    hanging.into_iter().for_each(breaker_client::Permit::timeout);
    well.success();
    service.acquire().await.expect("allowed").cancel();
    let calls = first + 3;
    eventually("all outcomes", || async { (agent.service("payments").window.total == calls).then_some(()) }).await;
    assert_eq!(agent.service("payments").window.timeouts, 2);
}

/// What one call says must not cost the outcomes of others.
#[tokio::test]
async fn an_odd_word_is_made_to_fit() {
    let agent = Agent::alone(&policy(&format!("failure_criteria: {{slow_call_rate: 100%}}, {LONG_WINDOW}")));
    let client = client(&agent);
    let service = client.service("payments");
    let first = by_page(&client, &service).await;
    service.acquire().await.expect("allowed").failure(&"two\nlines ".repeat(100));
    service.acquire().await.expect("allowed").success_after(Duration::MAX);
    service.acquire().await.expect("allowed").failure("");
    let calls = first + 3;
    eventually("all outcomes", || async { (agent.service("payments").window.total == calls).then_some(()) }).await;
    assert_eq!((agent.service("payments").window.failed, client.counters().reports_failed), (2, 0));
}

/// Every fifth call fails, with thousands of calls between two reports.
#[tokio::test]
async fn failures_between_successes_are_no_row_of_failures() {
    let agent = Agent::alone(&policy(LONG_WINDOW));
    let client = client(&agent);
    let service = client.service("payments");
    let first = by_page(&client, &service).await;
    for call in 0..20_000 {
        let permit = service.acquire().await.expect("a fifth of the calls trips nothing");
        if call % 5 == 0 {
            permit.failure("http_503");
        } else {
            permit.success();
        }
        if call % 100 == 0 {
            // The client's own task has its turn.
            tokio::time::sleep(Duration::from_micros(200)).await;
        }
    }
    let calls = first + 20_000;
    eventually("all outcomes", || async { (agent.service("payments").window.total == calls).then_some(()) }).await;
    assert_eq!((agent.service("payments").state, agent.service("payments").window.failed), (State::Closed, 4_000));
}

#[tokio::test]
async fn failures_during_a_pause_of_the_agent_keep_their_successes() {
    let agent = Agent::alone(&policy(LONG_WINDOW));
    let client = client(&agent);
    let service = client.service("payments");
    by_page(&client, &service).await;
    agent.signal(Signal::STOP);
    // The first round's report stays unanswered, so the second one's waits.
    for pause in [Duration::from_millis(150), Duration::from_secs(2)] {
        for call in 0..200 {
            let permit = service.acquire().await.expect("the breaker is closed");
            if call % 10 == 5 { permit.failure("http_503") } else { permit.success() }
        }
        tokio::time::sleep(pause).await;
    }
    agent.signal(Signal::CONT);
    flush(&client).await;
    assert_eq!(agent.service("payments").state, State::Closed);
}

/// The runtime that watched the page ends, and the client lives on.
#[test]
fn a_page_that_nobody_watches_does_not_decide() {
    let mut agent = Agent::alone("");
    let watching = tokio::runtime::Runtime::new().expect("a runtime starts");
    let client = watching.block_on(async { client(&agent) });
    watching.block_on(by_page(&client, &client.service("payments")));
    agent.ctl(&["force-open", "payments"]).well();
    let rejected = || async { client.acquire("payments").await.err().map(drop) };
    watching.block_on(eventually("a rejection", rejected));
    drop(watching);
    agent.kill();
    let other = tokio::runtime::Runtime::new().expect("a runtime starts");
    let permit = other.block_on(client.acquire("payments")).expect("there is no agent");
    assert!(matches!(permit.standing(), Standing::Unguarded(_)), "{permit:?}");
}
