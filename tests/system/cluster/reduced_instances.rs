//! Every view names an instance with a reduced weight, and its service does not read down.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like the tests themselves")]

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;

use breaker_client::views::{BadCalls, ServiceSummary, Verdict};
use breaker_client::wire::CallReport;
use breaker_tests::harness::{Agent, Cluster, policy, wait_for};
use serde_json::json;

/// Sends lines as a library that chooses between two instances of `pay`. Spaces stand for tabs.
fn send(agent: &Agent, lines: &str) -> UnixStream {
    let mut stream = UnixStream::connect(agent.socket()).unwrap();
    let lines = format!("choosing pay 2\nwatch pay\n{lines}sync\n").replace(' ', "\t");
    stream.write_all(&[b"BRKD\x02\x80\x02\x80", lines.as_bytes()].concat()).unwrap();
    assert!(BufReader::new(&stream).split(b'\n').any(|line| line.unwrap().starts_with(b"synced")));
    stream
}

fn calls(instance: &str, outcome: &str, calls: usize) -> String {
    format!("chosen pay {instance} 1 0 {outcome} 1000\nreport pay  {outcome} 1000\n").repeat(calls)
}

fn reduced_on(agent: &Agent, hosts: u32) -> ServiceSummary {
    wait_for("a reduced weight", || {
        let mut services = agent.cluster_view().services.into_iter();
        services.find(|of| of.service == "pay" && of.reduced_instances.iter().any(|reduced| reduced.hosts == hosts))
    })
}

fn metrics(agent: &Agent) -> String {
    agent.http_socket().get("/metrics").send().body
}

#[test]
fn every_host_names_a_dead_instance_with_its_share_and_the_reason() {
    let cluster = Cluster::start(3, "");
    let [first, second, idle] = &cluster.agents[..] else { panic!("there are three") };
    for agent in [first, second] {
        send(agent, &(calls("a", "success", 20) + &calls("b", "failure", 20)));
    }
    let summary = reduced_on(idle, 2);
    let [reduced] = &summary.reduced_instances[..] else { panic!("{summary:?}") };
    assert_eq!((summary.verdict, summary.affected, reduced.instance.as_str()), (Verdict::Degraded, 2, "b"));
    assert_eq!((reduced.calls.failed_ppm, reduced.siblings), (1_000_000, Some(BadCalls::default())));
    assert!(
        reduced.is_applied && reduced.is_failing && !reduced.is_needed && reduced.weight_ppm < 500_000,
        "{reduced:?}"
    );

    let local = ["status", "status pay", "status pay/b", "explain pay/b"].map(|command| (first, command));
    let remote = ["status --cluster", "status pay --cluster", "explain pay", "explain pay/b"];
    for (agent, command) in local.into_iter().chain(remote.map(|command| (idle, command))) {
        send(first, &calls("b", "failure", 5));
        let shown = agent.ctl(&command.split(' ').collect::<Vec<_>>()).well();
        for words in ["degraded", "pay/b gets ", "100% of its recent calls failed, against 0% for its siblings"] {
            assert!(shown.out.contains(words) && shown.err.is_empty(), "{command}: {shown:?}");
        }
    }
    let status = first.ctl(&["--format", "json", "status"]).well().json();
    assert_eq!(status["services"][0]["health"]["reduced_instances"][0]["instance"], "b");
    assert!(metrics(first).contains(r#"breakerd_instance_share{service="pay",service_instance="b",reason="failed"}"#));
    assert_eq!(first.log().matches("outlier instance: pay/b gets ").count(), 1);
    assert!(first.ctl(&["explain", "pay/a"]).well().out.contains("calls are counted under pay"));
}

#[test]
fn events_and_every_dashboard_show_that_an_instance_was_named() {
    let cluster = Cluster::start(2, "");
    let [caller, idle] = &cluster.agents[..] else { panic!("there are two") };
    send(caller, &(calls("a", "success", 20) + &calls("b", "failure", 20)));
    reduced_on(idle, 1);
    let listed = caller.ctl(&["events", "pay"]).well().out;
    assert!(listed.contains("pay/b: became an outlier: 100% of its recent calls failed"), "{listed}");
    let stored = caller.http_socket().get("/v1/events?service=pay").send().json();
    let event = &stored["events"][0]["exceeded"];
    assert_eq!((&event["service"], &event["reason"]["code"]), (&json!("pay/b"), &json!("outlier")));
    for agent in &cluster.agents {
        wait_for("the event in the service's view", || {
            let view = agent.http_socket().get("/v1/cluster/service?service=pay").send().json();
            view["events"][0]["text"].as_str()?.starts_with("pay/b became an outlier: 100% of its").then_some(())
        });
    }
}

#[test]
fn stated_failure_rate_excludes_the_healthy_past_on_every_host() {
    let cluster = Cluster::start(3, "");
    let [first, second, spared] = &cluster.agents[..] else { panic!("there are three") };
    for agent in &cluster.agents {
        send(agent, &(calls("a", "success", 90) + &calls("b", "success", 90)));
    }
    for agent in [first, second] {
        send(agent, &calls("b", "failure", 12));
    }
    assert_eq!(reduced_on(spared, 3).reduced_instances[0].calls.failed_ppm, 1_000_000);
    for agent in &cluster.agents {
        let shown = agent.ctl(&["status", "pay"]).well().out;
        assert!(shown.contains("100% of its recent calls failed"), "{shown}");
    }
}

#[test]
fn a_host_lists_the_instances_that_it_calls() {
    let agent = Agent::alone("");
    send(&agent, &(calls("a", "success", 30) + &calls("b", "success", 10)));
    let listed = || agent.http_socket().get("/v1/instances?service=pay").send().json()["listed"].clone();
    let healthy = listed();
    assert_eq!((&healthy[0]["instance"], &healthy[0]["mean_latency_us"]), (&json!("a"), &json!(1000)));
    assert!((740_000..760_000).contains(&healthy[0]["share_ppm"].as_u64().unwrap()), "{healthy}");

    send(&agent, &calls("b", "failure", 10));
    reduced_on(&agent, 1);
    let printed = ["status", "explain"].map(|verb| agent.ctl(&["--format", "json", verb, "pay"]).well().json());
    for listed in [&listed(), &printed[0]["services"][0]["instances"]["listed"], &printed[1]["instances"]["listed"]] {
        let sick = ["instance", "is_outlier", "calls", "mean_latency_us"].map(|field| &listed[0][field]);
        assert_eq!(json!(sick), json!(["b", true, {"failed_ppm": 1_000_000, "slow_ppm": 0}, null]));
    }
    let shown = agent.ctl(&["status", "pay"]).well().out;
    let rows: Vec<Vec<_>> = shown.lines().rev().take(2).map(|row| row.split_whitespace().collect()).collect();
    assert_eq!((rows[0][0], &rows[0][2..]), ("a", &["100%", "0%", "0%", "1ms"][..]), "{shown}");
    assert_eq!((rows[1][0], &rows[1][3..]), ("b", &["100%", "0%", "-", "outlier"][..]), "{shown}");
}

#[test]
fn views_name_an_instance_that_was_left_after_one_failure_or_forced_open() {
    let agent = Agent::alone("");
    let explained = || agent.ctl(&["explain", "pay"]).well().out;
    send(&agent, &(calls("a", "success", 30) + &calls("b", "success", 30) + &calls("b", "failure", 1)));
    assert!(explained().contains("Instance b on this host: last call failed, "), "{}", explained());
    send(&agent, &calls("b", "success", 1));
    assert!(!explained().contains("Instance b"), "{}", explained());
    send(&agent, "overdue\tpay\ta\t1\nchosen\tpay\ta\t1\t1\tcancelled\t50000\n");
    assert!(explained().contains("Instance a on this host: last call was late, "), "{}", explained());
    agent.ctl(&["force-open", "pay/b", "--for", "1m"]).well();
    assert!(explained().contains("Instance b on this host: forced open."), "{}", explained());
    assert_eq!(agent.http_socket().get("/v1/instances?service=pay").send().json()["listed"][1]["weight_ppm"], 0);
}

#[test]
fn a_long_list_keeps_the_instances_with_failures() {
    let agent = Agent::alone("");
    let lines: Vec<_> = (0..3_000).map(|pod| calls(&format!("pod-{pod}"), "success", 1)).collect();
    send(&agent, &(calls("z", "failure", 1) + &lines.concat()));
    let list = agent.http_socket().get("/v1/instances?service=pay").send().json();
    assert_eq!((&list["listed"][99]["instance"], &list["omitted"]), (&json!("z"), &json!(2_901)));
    assert!(agent.ctl(&["status", "pay"]).well().out.ends_with("and 2901 more\n"));
}

#[test]
fn a_dead_primary_is_not_down_until_its_backup_fails_too() {
    let agent = Agent::alone("");
    send(&agent, &calls("primary", "failure", 20));
    let summary = reduced_on(&agent, 1);
    assert_eq!((summary.verdict, summary.reduced_instances[0].siblings), (Verdict::Degraded, None));
    send(&agent, &calls("backup", "failure", 20));
    assert_eq!(agent.service_view("pay").summary.verdict, Verdict::Down);
}

#[test]
fn shadow_mode_shows_the_real_share_and_what_the_weight_would_be() {
    let agent = Agent::alone(&policy("enforce: 0%"));
    let summary = wait_for("the measured share", || {
        send(&agent, &(calls("a", "success", 10) + "overdue pay b 30\n"));
        Some(reduced_on(&agent, 1)).filter(|of| (700_000..800_000).contains(&of.reduced_instances[0].share_ppm))
    });
    assert_eq!((summary.verdict, summary.cause.as_deref()), (Verdict::Degraded, Some("slow calls")));
    assert!(summary.is_shadow && summary.progress.unwrap().contains("(weight would be "));
}

#[test]
fn reduced_endpoint_is_degraded_and_open_endpoint_only_degrades_its_service() {
    let agent = Agent::alone(&policy("recovery_timeout: 10m"));
    let verdicts = || ["pay", "pay/b"].map(|name| agent.service_view(name).summary.verdict);
    agent.report(&["pay/b"], &CallReport::success(), 1);
    send(&agent, &(calls("a", "success", 50) + "overdue pay b 10\n"));
    reduced_on(&agent, 1);
    assert_eq!(verdicts(), [Verdict::Degraded; 2]);
    send(&agent, &("report pay/b  failure 1000\n".to_owned() + &calls("a", "success", 5)).repeat(20));
    assert_eq!(verdicts(), [Verdict::Degraded, Verdict::Down]);
}

#[test]
fn too_many_instances_raise_a_notice() {
    let agent = Agent::alone("");
    let lines: Vec<_> = (0..=4_000).map(|pod| format!("chosen pay pod-{pod} 1 0 success 1000\n")).collect();
    send(&agent, &lines.concat());
    wait_for("the notice", || agent.notices().into_iter().find(|notice| notice.code == "limit_instances"));
}

#[test]
fn a_service_whose_calls_only_hang_has_metrics() {
    let agent = Agent::alone("");
    let _connection = send(&agent, "used pay 0 0 6 0 0\n");
    wait_for("the calls in flight", || metrics(&agent).find(r#"breakerd_calls_in_flight{service="pay"} 6"#));
}
