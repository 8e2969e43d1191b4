//! Real agents share a `rate_limit`. The core's tests and the simulator check the rates and the faults.

use std::time::{Duration, Instant};

use breaker_client::{Client, Connector, Options};
use breaker_tests::harness::{Agent, Cluster, PATIENCE, wait_for};

fn limit(value: &str) -> String {
    format!("services: {{api: {{circuit_breaker: {{rate_limit: {value}}}}}}}")
}

fn run(agent: &Agent, namespace: &str, service: &str) -> i32 {
    agent.ctl(&["run", "--namespace", namespace, service, "--", "true"]).code
}

fn reload(agent: &Agent, from: &str, to: &str) {
    let path = agent.plan().folder().join("config.yaml");
    let text = std::fs::read_to_string(&path).expect("the agent has a file");
    std::fs::write(&path, text.replace(from, to)).expect("the file can be written");
    agent.ctl(&["reload"]).well();
}

fn difference(agent: &Agent) -> Option<String> {
    agent.notices().into_iter().find(|notice| notice.code == "rate_limits_differ").map(|notice| notice.text)
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_on_three_hosts_share_one_limit() {
    let cluster = Cluster::start(3, &limit("{calls: 30, per: 1s}"));
    let job = |agent: &Agent| {
        let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
        tokio::spawn(async move {
            let api = client.service("api").with_wait(PATIENCE);
            for _ in 0..40 {
                api.run(async { Ok::<_, std::io::Error>(()) }).await.unwrap().unwrap();
            }
        })
    };
    let began = Instant::now();
    for job in cluster.agents.iter().map(job).collect::<Vec<_>>() {
        job.await.unwrap();
    }
    // Separate limits would need 1.3 s, and a shared one needs 4 s.
    assert!(began.elapsed() >= Duration::from_secs(3), "{:?}", began.elapsed());
}

#[test]
fn each_namespace_has_its_own_limit_unless_the_name_is_shared() {
    let agent = Agent::alone(
        "circuit_breaker: {rate_limit: {calls: 1, per: 1h}}\nservices: {db: {circuit_breaker: {shared: true}}}",
    );
    let calls = [("test", "api"), ("live", "api"), ("test", "api/a"), ("test", "db"), ("live", "db")];
    assert_eq!(calls.map(|(namespace, service)| run(&agent, namespace, service)), [0, 0, 75, 0, 75]);
}

#[test]
fn reload_adds_and_removes_a_limit() {
    let agent = Agent::alone(&limit("off"));
    assert_eq!(run(&agent, "", "api"), 0);
    reload(&agent, "off}}", "{calls: 1, per: 1h}}}");
    assert_eq!([(); 2].map(|()| run(&agent, "", "api")), [0, 75]);
    reload(&agent, "{calls: 1, per: 1h}", "off");
    assert_eq!(run(&agent, "", "api"), 0);
}

#[test]
#[ignore = "needs many seconds"]
fn hosts_with_different_limits_both_raise_a_notice() {
    let cluster = Cluster::start(2, &limit("{calls: 600, per: 1m}"));
    let [first, second] = &cluster.agents[..] else { unreachable!() };
    reload(second, "calls: 600", "calls: 60");
    let text = wait_for("the notice without a call", || difference(second).and(difference(first)));
    assert!(text.contains("api: this host has 600 calls per 1m, and b has 60 calls per 1m"), "{text}");
    reload(second, "{calls: 60, per: 1m}", "off");
    assert_eq!(run(second, "", "api"), 0);
    wait_for("the caller without a limit", || difference(first).filter(|text| text.contains("b has none")));
    reload(second, "rate_limit: off", "rate_limit: {calls: 600, per: 1m}");
    wait_for("the end of both", || difference(first).or(difference(second)).is_none().then_some(()));
}
