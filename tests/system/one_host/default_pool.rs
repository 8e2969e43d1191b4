//! The Rust client's default pool, which counts its calls exactly only while it is busy.

use breaker_client::{Client, Connector, Options};
use breaker_tests::harness::{Agent, PATIENCE, eventually, policy};

#[tokio::test]
async fn calls_that_the_page_decided_count_for_the_reserve_until_they_end() {
    let mut agent = Agent::alone(&policy(""));
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let (service, mut held) = (client.service("payments"), Vec::new());
    service.acquire().await.unwrap().success();
    client.flush_timeout(PATIENCE).await.unwrap();
    for _ in 0..3 {
        for _ in 0..2_500 {
            held.push(service.acquire().await.unwrap());
        }
        client.flush_timeout(PATIENCE).await.unwrap();
    }
    assert_eq!(client.counters().by_page, 7_500);

    agent.kill();
    let rejected = service.acquire().await.unwrap_err().to_string();
    assert!(rejected.contains("slow calls hold 7500 of 10000 workers"), "{rejected}");
    held.drain(..5_000).for_each(breaker_client::Permit::success);
    eventually("a free worker", || async { service.acquire().await.ok() }).await.success();
}
