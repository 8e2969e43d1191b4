//! A service is slow because of a dependency that another host calls: all hosts name that one as the first cause.

use std::time::Duration;

use breaker_client::wire::CallReport;
use breaker_client::{Client, Connector, Options};
use breaker_tests::harness::{Agent, Cluster, Ended, PATIENCE, eventually, flush};

/// A process that is a service itself.
fn client(agent: &Agent, service: &str) -> Client {
    Client::connect_with(Connector::path(&agent.socket()).as_service(service), &Options::with_deadline(PATIENCE))
}

#[tokio::test]
async fn the_first_cause_is_known_on_hosts_that_never_call_it() {
    let cluster = Cluster::start(2, "");
    let (shop, cart) = (client(&cluster.agents[0], "shop"), client(&cluster.agents[1], "cart"));
    let call = |ms: u64| {
        let took = |ms| CallReport::success().took(Duration::from_millis(ms));
        cart.report_unasked("stock", took(ms));
        shop.report_unasked("cart", took(ms + 10));
    };
    for _ in 0..10 {
        call(5);
    }
    flush(&cart).await;
    flush(&shop).await;
    // The slow calls must begin well after the fast ones, or the services have been slow from the start.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    let ctl = |words: &[&str]| Ended::well(cluster.agents[0].ctl(words)).out;
    let shown = eventually("the warning", || async {
        call(500);
        let shown = ctl(&["status", "cart"]);
        shown.contains("caused by stock").then_some(shown)
    });
    let shown = shown.await;
    assert!(shown.contains("latency above baseline, caused by stock") && shown.contains("p99"), "{shown}");
    let service = shop.service("cart");
    eventually("no retries", || async { (!service.acquire().await.ok()?.may_retry()).then_some(()) }).await;
    assert!(ctl(&["status"]).contains("caused by stock"));
    assert!(ctl(&["explain", "cart"]).contains("Its latency has been above the baseline"));
    assert!(ctl(&["events"]).contains("cart: latency above baseline"));
}
