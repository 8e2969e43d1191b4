//! Envoy obeys the agent, tells it of calls, and goes on when the agent is dead or silent.

use std::process::Command;
use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_tests::harness::{Ended, Folder, WebHealth, free_address};
use breaker_tests::proxies::{
    Ground, ProxyAddresses, between, changed, envoy, envoy_as_written, envoy_with, exchange, printed, wait_paced,
};
use rustix::process::Signal;
use serde_json::json;

use super::outages::{a_service_is_left_alone, a_service_is_rejected_until_probes_succeed, without_an_agent_calls_go};

/// The status of a rejected call.
const REJECTED: u16 = 429;

#[test]
fn envoy_leaves_a_failed_service_alone() {
    let answer = a_service_is_left_alone(envoy, REJECTED);
    assert!(answer.retry_after.is_some_and(|seconds| (3_000..=3_600).contains(&seconds)), "{answer:?}");
}

#[test]
fn envoy_rejects_a_service_until_probes_succeed() {
    a_service_is_rejected_until_probes_succeed(envoy, REJECTED);
}

#[test]
fn an_instance_that_fails_gets_no_calls_until_it_is_well() {
    let ground = Ground::with_keys("recovery_timeout: 1s", envoy);
    ground.instances[0].be(WebHealth::Failing);
    let is_left_out = |ground: &Ground| {
        let before = ground.answered()[0];
        let all_well = (0..6).all(|_| ground.call().status == 200);
        all_well && ground.answered()[0] == before
    };
    wait_paced("the instance to be left out", || is_left_out(&ground).then_some(()));
    assert_eq!(ground.state(), State::Closed, "the other one is well");
    ground.instances[0].be(WebHealth::Well);
    wait_paced("the instance to be back", || {
        ground.call();
        ground.service(&ground.instance(0)).filter(|status| status.state == State::Closed)
    });
    wait_paced("the instance to get calls", || (!is_left_out(&ground)).then_some(()));
}

#[test]
fn an_endpoint_that_leaves_discovery_gets_no_calls() {
    let folder = Folder::new();
    let publish = |addresses: &ProxyAddresses, count: usize| {
        let endpoints = addresses.instances.map(|instance| {
            let address = json!({"socket_address": {"address": instance.ip(), "port_value": instance.port()}});
            json!({"endpoint": {"address": address, "health_check_config": {"address": {"pipe": {"path": addresses.http}}}}})
        });
        let assignment = json!({
            "@type": "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
            "cluster_name": "payments",
            "endpoints": [{"lb_endpoints": endpoints[..count]}],
        });
        let new = folder.write("new.json", json!({"resources": [assignment]}).to_string());
        std::fs::rename(new, folder.join("endpoints.json")).expect("the folder is the test's own");
    };
    let page = printed("envoy.md");
    let source = json!({"eds_config": {"path_config_source": {"path": folder.join("endpoints.json")}}});
    let discovery = format!("    type: EDS\n    eds_cluster_config: {source}\n");
    let config = changed(&page, between(&page, "    load_assignment:", "    health_checks:"), &discovery);
    let mut started = None;
    let ground = Ground::start(|addresses| {
        publish(started.insert(addresses.clone()), 2);
        envoy_with(addresses, &config)
    });
    wait_paced("the endpoint to get calls", || (calls_to(&ground, 1) > 0).then_some(()));
    publish(&started.expect("Envoy was started"), 1);
    wait_paced("the endpoint to get no calls", || (calls_to(&ground, 1) == 0).then_some(()));
}

#[test]
fn the_health_check_does_not_end_an_outlier_ejection() {
    let config = changed(
        &printed("envoy.md"),
        "# outlier_detection: {",
        "outlier_detection: {consecutive_5xx: 2, max_ejection_percent: 50, base_ejection_time: 3600s, ",
    );
    let ground = Ground::start(|addresses| envoy_with(addresses, &config));
    // Only Envoy may eject it.
    ground.agent.ctl(&["metrics-only", &ground.instance(0)]).well();
    ground.instances[0].be(WebHealth::Failing);
    let before = ground.answered()[0];
    wait_paced("two failures", || (ground.call().status == 500 && ground.answered()[0] == before + 2).then_some(()));
    wait_paced("the ejection", || (calls_to(&ground, 0) == 0).then_some(()));
    let began = Instant::now();
    wait_paced("three health checks", || {
        assert_eq!(calls_to(&ground, 0), 0);
        (began.elapsed() > Duration::from_millis(1_500)).then_some(())
    });
}

/// Makes ten calls, and returns how many of them an instance got.
fn calls_to(ground: &Ground, instance: usize) -> u64 {
    let before = ground.answered()[instance];
    for _ in 0..10 {
        ground.call();
    }
    ground.answered()[instance] - before
}

#[test]
fn envoy_lets_calls_through_without_an_agent() {
    // The deadline must end calls to the stopped agent, and still allow a busy one to answer.
    let config = changed(&printed("envoy.md"), "breakerd, timeout: 0.1s", "breakerd, timeout: 1s");
    let mut ground = Ground::start(|addresses| envoy_as_written(addresses, &config));
    for signal in [Signal::STOP, Signal::KILL] {
        ground.agent.ctl(&["force-open", &ground.instance(0)]).well();
        wait_paced("one instance to get no calls", || {
            let before = ground.answered()[0];
            (0..6).for_each(|_| assert_eq!(ground.call().status, 200));
            (ground.answered()[0] == before).then_some(())
        });
        ground.agent.ctl(&["reset", &ground.instance(0)]).well();
        let before = ground.answered()[0];
        wait_paced("the instance to be back", || {
            (ground.call().status == 200 && ground.answered()[0] > before).then_some(())
        });
        ground.agent.ctl(&["force-open", "payments"]).well();
        wait_paced("calls to be rejected", || (ground.call().status == REJECTED).then_some(()));
        ground.agent.signal(signal);
        without_an_agent_calls_go(&ground);
        if signal == Signal::KILL {
            ground.agent.kill();
            ground.agent.start_again();
            ground.agent.ctl(&["force-open", "payments"]).well();
        } else {
            ground.agent.signal(Signal::CONT);
        }
        wait_paced("the agent to be obeyed again", || (ground.call().status == REJECTED).then_some(()));
        ground.agent.ctl(&["reset", "payments"]).well();
    }
}

#[test]
fn envoy_asks_only_while_a_service_is_restricted() {
    let admin = free_address();
    let address = format!("{{socket_address: {{address: {}, port_value: {}}}}}", admin.ip(), admin.port());
    let ground = Ground::start(|addresses| {
        envoy_with(addresses, &format!("admin: {{address: {address}}}\n{}", printed("envoy.md")))
    });
    wait_paced("Envoy to forward a call without asking", || {
        assert_eq!(ground.call().status, 200);
        let skipped = exchange(admin, "GET /stats?usedonly&filter=breakerd.disabled", &[], "");
        skipped.contains("ext_authz.breakerd.disabled: ").then_some(())
    });
    ground.agent.ctl(&["force-open", "payments"]).well();
    wait_paced("calls to be rejected", || (ground.call().status == REJECTED).then_some(()));
}

#[test]
fn garbage_in_the_log_changes_nothing() {
    let mut http = None;
    let ground = Ground::start(|addresses| {
        http = Some(addresses.http.clone());
        envoy(addresses)
    });
    let http = http.expect("Envoy was started");
    let post = |body: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--max-time", "60", "--data-binary", body, "--unix-socket"]).arg(&http);
        Ended::of(curl.arg("http://agent/v1/proxies/envoy/log")).well().out
    };
    for garbage in ["", "\u{1}\n\u{7f}", "\n\u{8}\u{12}\u{6}\u{12}\u{4}*\u{2}\n", &"\n\u{7f}".repeat(9_000)] {
        post(garbage);
    }
    assert!(post(&"x".repeat(70_000)).contains("\"status\":413"));
    assert_eq!(ground.call().status, 200);
    ground.wait_told();
}
