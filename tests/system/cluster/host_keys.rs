//! The policy keys that act outside the breaker, after a trip on one host and in a cluster trip of three.

use breaker_client::fallback::Answer;
use breaker_client::wire::{CallReport, State};
use breaker_client::{Client, Connector, Options};
use breaker_tests::harness::{Agent, Cluster, PATIENCE, eventually, flush};

const CONFIG: &str = "
circuit_breaker: {recovery_timeout: 2m, cluster: {recovery_timeout: 1m}}
services:
  prices: {circuit_breaker: {fallback: {strategy: default_value, value: [7]}}}
  hidden: {circuit_breaker: {monitoring: {metrics_enabled: false}}}
  muted: {circuit_breaker: {monitoring: {alerts_enabled: false}}}
";

const SERVICES: [&str; 3] = ["prices", "hidden", "muted"];

fn connect(agent: &Agent) -> Client {
    Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE))
}

#[tokio::main(flavor = "current_thread")]
async fn fail_until_open(agent: &Agent, name: &str) {
    let client = connect(agent);
    eventually("the service to open", || async {
        if let Ok(permit) = client.service(name).acquire().await {
            permit.report(CallReport::failure("http_503"));
        }
        flush(&client).await;
        (agent.service(name).state == State::Open).then_some(())
    })
    .await;
}

#[tokio::main(flavor = "current_thread")]
async fn prices(agent: &Agent) -> Answer<Vec<u8>> {
    let client = connect(agent);
    let prices = client.service("prices").configured::<Vec<u8>>(Vec::len).await.expect("the fallback is a list");
    prices.call("", |_| async { Ok::<_, ()>(vec![1]) }, |_| CallReport::success()).await.expect("the fallback answers")
}

#[test]
fn fallback_and_monitoring_apply_on_every_host() {
    for hosts in [1, 3] {
        let cluster = Cluster::start(hosts, CONFIG);
        for agent in &cluster.agents {
            for name in SERVICES {
                fail_until_open(agent, name);
            }
        }
        for agent in &cluster.agents {
            assert_eq!(prices(agent), Answer::Default(vec![7]));
            let metrics = agent.http_socket().get("/metrics").send().body;
            let has = |metric: &str| SERVICES.map(|name| metrics.contains(&format!("{metric}{{service=\"{name}\"")));
            assert_eq!(has("breakerd_state"), [true, false, true], "{metrics}");
            assert_eq!(has("breakerd_alerts_muted"), [false, false, true], "{metrics}");
        }
    }
}
