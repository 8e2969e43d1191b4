//! How long calls take, as the agent shows it, though clients time only some of them.

use std::cell::Cell;
use std::time::Duration;

use breaker_client::{AcquireOptions, Client, Connector, MeasuredBy, Options};
use breaker_tests::harness::{Agent, PATIENCE, eventually, policy};

/// Calls of 10 to 110 ms, all alike often: half take 60 ms or less, 95 % take 105 ms or less.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sampled_latency_quantiles_are_near_the_true_ones() {
    for judged in ["off", "50%"] {
        let agent =
            Agent::alone(&policy(&format!("failure_criteria: {{slow_call_rate: {judged}, slow_call_duration: 1m}}")));
        let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
        let service = client.service("shop");
        let options = AcquireOptions { measured_by: MeasuredBy::Caller, ..AcquireOptions::default() };
        // The calls continue until the samples suffice, however few a busy machine takes in a second.
        let turns = Cell::new(0_u64);
        eventually("quantiles near the true ones", || async {
            let first = turns.replace(turns.get() + 1_000);
            for turn in first..turns.get() {
                for index in 0..20 {
                    // Each duration occurs once in about 100 calls, in an order that the sampling cannot follow.
                    let ms = 10 + (turn * 20 + index) * 61 % 101;
                    let permit = service.acquire_with(options).await.expect("it is closed");
                    permit.success_after(Duration::from_millis(ms));
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            let status = agent.ctl(&["--format", "json", "status", "shop"]).well().json();
            let quantile = |name: &str| Some(status["services"][0]["latency"][name].as_f64()? / 1e3);
            ((51.0..69.0).contains(&quantile("p50_us")?) && (99.0..112.0).contains(&quantile("p95_us")?)).then_some(())
        })
        .await;
    }
}
