//! How long calls take, as the agent shows it, though clients time only some of them.

use std::time::{Duration, Instant};

use breaker_client::{AcquireOptions, Client, MeasuredBy};
use breaker_tests::harness::{Agent, policy, wait_for};
use serde_json::Value;

/// Calls of 10 to 110 ms, all alike often: half take 60 ms or less, 95 % take 105 ms or less.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_timed_now_and_then_is_near_what_all_calls_take() {
    for judged in ["off", "50%"] {
        let agent =
            Agent::alone(&policy(&format!("failure_criteria: {{slow_call_rate: {judged}, slow_call_duration: 1m}}")));
        let client = Client::connect(agent.socket());
        let service = client.service("shop");
        let options = AcquireOptions { measured_by: MeasuredBy::Caller, ..AcquireOptions::default() };
        let began = Instant::now();
        for turn in 0_u64.. {
            for place in 0..20 {
                // Every place once in a hundred calls, in an order without a pattern that the samples could follow.
                let ms = 10 + (turn * 20 + place) * 61 % 101;
                let permit = service.acquire_with(options).await.expect("it is closed");
                permit.success_after(Duration::from_millis(ms));
            }
            if began.elapsed() > Duration::from_secs(3) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let quantile = |latency: &Value, name: &str| latency[name].as_f64().expect("a number") / 1e3;
        wait_for("quantiles near the true ones", || {
            let status: Value =
                serde_json::from_str(&agent.ctl(&["--format", "json", "status", "shop"]).well().out).ok()?;
            let latency = &status["services"][0]["latency"];
            let (p50, p95) = (quantile(latency, "p50_us"), quantile(latency, "p95_us"));
            assert!((51.0..69.0).contains(&p50) && (99.0..112.0).contains(&p95), "judged {judged}: {latency}");
            Some(())
        });
    }
}
