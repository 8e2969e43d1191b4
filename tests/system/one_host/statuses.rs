//! A policy can count a status that is ignored by default.

use std::future::ready;

use axum::http::{HeaderMap, StatusCode};
use breaker_client::classify::{grpc_answer, http_answer};
use breaker_client::{CallReport, Client, Connector, Options, Outcome};
use breaker_tests::harness::{Agent, PATIENCE, counting_policy, flush};

#[tokio::test]
async fn only_a_listed_status_counts_and_nested_guards_count_it_once() {
    let keys = "exceptions: [http_402, grpc_9], failure_threshold: off, failure_criteria: {error_rate: off}";
    let agent = Agent::alone(&counting_policy(keys));
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    for (name, report, counted) in [
        ("unpaid", http_answer(StatusCode::PAYMENT_REQUIRED, &HeaderMap::new()), 15),
        ("precondition", grpc_answer(9), 15),
        ("missing", http_answer(StatusCode::NOT_FOUND, &HeaderMap::new()), 0),
        ("declined", CallReport::of(Outcome::Ignored), 0),
    ] {
        let call = || client.call(name, ready(Ok::<(), ()>(())), |_| report.clone());
        for _ in 0..5 {
            call().await.unwrap();
            client.call(name, call(), |_| CallReport::success()).await.unwrap();
            let permit = client.acquire(name).await.unwrap();
            call().await.unwrap();
            permit.report(report.clone());
        }
        flush(&client).await;
        let window = agent.service(name).window;
        assert_eq!((window.total, window.failed), (counted, counted), "{name}");
    }
}
