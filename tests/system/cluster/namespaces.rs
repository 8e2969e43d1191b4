//! Services of the same name in several namespaces, called through the command line, HTTP, a proxy's route and a library.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use breaker_client::wire::{CallReport, Faults, State};
use breaker_client::{Client, Connector, Options, Permit};
use breaker_tests::harness::{Agent, Cluster, PATIENCE, eventually, flush, member, policy, wait_for};
use serde_json::json;

fn run(agent: &Agent, namespace: &str, service: &str, command: &str) -> i32 {
    agent.ctl(&["run", "--namespace", namespace, service, "--", command]).code
}

#[test]
fn a_cluster_opens_a_service_only_in_its_namespace() {
    // No host makes enough calls in this window to trip by itself.
    let cluster = Cluster::start(3, "circuit_breaker: {failure_threshold: off, sliding_window: {size: 1ms}}");
    wait_for("a cluster trip on all hosts", || {
        for agent in &cluster.agents {
            run(agent, "test", "api", "false");
        }
        let is_open = |agent: &Agent| agent.service("test*api").cluster.is_some_and(|of| of.opening.is_some());
        cluster.agents.iter().all(is_open).then_some(())
    });
    let agent = &cluster.agents[0];
    assert_eq!(["live", ""].map(|namespace| run(agent, namespace, "api", "true")), [0, 0]);
    let worst = &agent.cluster_view().services[0];
    assert_eq!((&*worst.service, worst.namespace.as_deref()), ("test*api", Some("test")));
    let status = agent.ctl(&["-n", "test", "--format", "json", "status", "api"]).well().json();
    assert_eq!(status["services"][0]["namespace"], "test");
    let metrics = agent.http_socket().get("/metrics").send().body;
    for labels in [r#"{service="live*api",service_namespace="live"}"#, r#"{service="api"}"#] {
        assert!(metrics.contains(labels), "{metrics}");
    }
}

#[test]
fn applications_on_different_hosts_with_one_breaker_name_raise_a_notice() {
    let cluster = Cluster::start(3, "");
    let claim = |host: usize, application: &str| {
        let mut stream = UnixStream::connect(cluster.agents[host].socket()).unwrap();
        stream.write_all(&[b"BRKD\x02\x80\x02\x80claim\tdefault\t", application.as_bytes(), b"\n"].concat()).unwrap();
        stream
    };
    let is_raised = |agent: &Agent| agent.notices().iter().any(|notice| notice.code == "name_collision");
    let (_carts, tax) = ([claim(0, "cart"), claim(1, "cart")], claim(2, "tax"));
    wait_for("the notice on all hosts", || cluster.agents.iter().all(is_raised).then_some(()));
    drop(tax);
    wait_for("its end, with one application on two hosts", || (!cluster.agents.iter().any(is_raised)).then_some(()));
}

#[test]
fn a_health_check_that_covers_no_caller_raises_a_notice() {
    let agent = Agent::alone("services: {api: {circuit_breaker: {health_check: {command: ['true']}}}}");
    let is_raised = || agent.notices().iter().any(|notice| notice.code == "health_check_bypassed");
    run(&agent, "test", "api", "true");
    wait_for("the notice", || is_raised().then_some(()));
    run(&agent, "", "api", "true");
    wait_for("its end", || (!is_raised()).then_some(()));
}

#[test]
fn an_override_stays_in_its_namespace_unless_the_service_is_shared() {
    let mut cluster = Cluster::start(2, "services: {db: {circuit_breaker: {shared: true}}, mail: {}}");
    assert_eq!(cluster.agents[0].ctl(&["-n", "test", "force-open", "db"]).code, 2);
    assert_eq!(cluster.agents[0].service("db").state, State::Closed);
    for (namespace, service, full) in [("test", "api", "test*api"), ("", "db", "db")] {
        let words = ["-n", namespace, "--format", "json", "force-open", service, "--cluster"];
        assert_eq!(cluster.agents[0].ctl(&words).well().json()["service"], full);
        wait_for("the peer", || (cluster.agents[1].service(full).state == State::ForcedOpen).then_some(()));
    }
    cluster.agents.iter_mut().for_each(Agent::kill);
    let agent = &mut cluster.agents[0];
    agent.start_again();
    let calls = [("test", "api/a"), ("live", "api/a"), ("live", "db/a"), ("live", "mail")];
    assert_eq!(calls.map(|(namespace, service)| run(agent, namespace, service, "true")), [75, 0, 75, 0]);
    let warning = agent.ctl(&["force-open", "mail"]).well().err;
    assert!(warning.contains("other namespaces: live*mail"), "{warning}");
}

#[test]
fn callers_that_state_no_namespace_are_in_that_of_the_agent() {
    let plan = member("pod", None, &[], &policy("failure_threshold: 1, recovery_timeout: 10m"));
    let agent = plan.variable("BREAKERD_NAMESPACE", "test").start();
    let http = agent.http_socket();
    http.post("/v1/report", &json!({"service": "api", "outcome": "failure"})).send();
    http.post("/v1/report", &json!({"service": "db", "outcome": "failure", "namespace": "live"})).send();
    assert_eq!(["test*api", "live*db"].map(|full| agent.service(full).state), [State::Open; 2]);
    let acquire = |namespace| http.post("/v1/acquire", &json!({"service": "api", "namespace": namespace})).send();
    assert_eq!(acquire("").json()["rejection"]["service"], "api");
    assert_eq!(acquire("live").json()["allowed"], true);
    assert_eq!(acquire("a b").status, 400);
    let ask = |service| http.get("/v1/proxies/envoy/ask").header("x-breaker-service", service).send().status;
    assert_eq!(["api", "db", "live*db"].map(ask), [429, 200, 200]);
    assert_eq!(agent.ctl(&["run", "api", "--", "true"]).code, 75);
    assert_eq!(run(&agent, "", "api", "true"), 0);
    assert_eq!(agent.ctl(&["--namespace=", "--format", "json", "force-open", "mail"]).well().json()["service"], "mail");
    assert_eq!(["", "test"].map(|namespace| run(&agent, namespace, "mail", "true")), [75, 0]);
    let hint = agent.ctl(&["incidents", "db"]).well().err;
    assert!(hint.contains("live*db"), "{hint}");
}

fn client(agent: &Agent, namespace: &str, service: &str) -> Client {
    let connector = Connector::path(&agent.socket()).in_namespace(namespace).as_service(service);
    Client::connect_with(connector, &Options::with_deadline(PATIENCE))
}

#[tokio::test]
async fn a_chain_is_followed_within_its_namespace() {
    let cluster = Cluster::start(2, "");
    let (shop, cart) = (client(&cluster.agents[0], "test", "shop"), client(&cluster.agents[1], "test", "cart"));
    let call = |ms: u64| {
        let took = |ms| CallReport::success().took(Duration::from_millis(ms));
        cart.report_unasked("stock", took(ms));
        shop.report_unasked("cart", took(ms + 10));
    };
    (0..10).for_each(|_| call(5));
    flush(&cart).await;
    flush(&shop).await;
    // The slow calls must begin well after the fast ones, or the services have been slow from the start.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    eventually("the first cause", || async {
        call(500);
        cluster.agents[0].ctl(&["status", "test*cart"]).out.contains("caused by test*stock").then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_drill_fails_calls_only_in_its_namespace() {
    let cluster = Cluster::start(2, "drills: on");
    let [peer, test, live] =
        [(0, "test"), (1, "test"), (1, "live")].map(|(host, name)| client(&cluster.agents[host], name, "shop"));
    let call = async |client: &Client| client.service("api").acquire().await.map(Permit::success);
    let faults = Faults { fail_ppm: 1_000_000, delay_ms: 0, hosts_ppm: 1_000_000, for_ms: 600_000 };
    eventually("the drill to begin", || async {
        call(&test).await.ok();
        test.drill("api", faults).await.ok()
    })
    .await;
    eventually("a drilled call", || async { call(&test).await.err() }).await;
    let heard = eventually("the peer to hear of it", || async { peer.drills().await.ok()?.pop() }).await;
    assert_eq!(heard.service, "test*api");
    assert_eq!(call(&live).await, Ok(()));
}
