//! Retries beyond the budget, while they help.

use std::future::ready;
use std::time::Duration;

use breaker_client::{CallReport, Client, Connector, Options, RetryPolicy};
use breaker_tests::harness::{Agent, PATIENCE, policy};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Makes a thousand requests, and returns how many were served, and their retries. `fails` gets a request's number.
async fn run(failure: CallReport, mut fails: impl FnMut(u32) -> bool) -> (u32, u32) {
    let agent = Agent::alone(&policy("failure_threshold: off, failure_criteria: {error_rate: off}"));
    let service =
        Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE)).service("pay");
    let classify = |result: &Result<(), ()>| if result.is_ok() { CallReport::success() } else { failure.clone() };
    let policy = RetryPolicy { pause: Duration::ZERO, ..RetryPolicy::default() };
    let (mut served, mut retries) = (0, 0);
    for request in 0..1_000 {
        let mut is_retry = false;
        let attempt = || {
            retries += u32::from(std::mem::replace(&mut is_retry, true));
            ready(if fails(request) { Err(()) } else { Ok(()) })
        };
        served += u32::from(service.call_with_retry(policy, attempt, classify).await.is_ok());
    }
    (served, retries)
}

fn at_random(share: f64) -> impl FnMut(u32) -> bool {
    let mut rng = StdRng::seed_from_u64(1);
    move |_| rng.random_bool(share)
}

/// A tenth of the requests, and ten more.
const BUDGET: u32 = 110;

#[tokio::test]
async fn random_errors_are_served_almost_as_with_plain_retries() {
    for (share, plain) in [(0.2, 992), (0.4, 936)] {
        // Only a quick failure earns a retry.
        let quick = CallReport::failure("http_500").took(Duration::from_millis(1));
        let (served, _) = run(quick, at_random(share)).await;
        assert!(served >= plain - 50, "{served} at {share}");
    }
}

#[tokio::test]
async fn signs_of_overload_earn_nothing() {
    let error = || CallReport::failure("http_500");
    for failure in [
        CallReport::failure("http_503"),
        error().took(Duration::from_secs(5)),
        error().retry_after(Duration::from_millis(1)),
    ] {
        let (_, retries) = run(failure.clone(), at_random(0.4)).await;
        assert!(retries <= BUDGET, "{retries} for {failure:?}");
    }
}

#[tokio::test]
async fn a_failing_route_and_a_dead_service_keep_the_budget() {
    let (_, of_route) = run(CallReport::failure("http_500"), |request| request % 5 < 2).await;
    let (_, of_dead) = run(CallReport::failure("connect"), |request| request >= 100).await;
    let trials = 3 + 600 / 50;
    assert!(of_route <= BUDGET + trials && of_dead <= BUDGET, "{of_route}, {of_dead}");
}
