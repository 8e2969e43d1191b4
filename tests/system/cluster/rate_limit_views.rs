//! Every host shows a rate limit and the cluster's use of it, and the limited service stays healthy.

use breaker_client::views::Verdict;
use breaker_tests::harness::{Agent, Cluster, member, wait_for};

fn limit(calls: u32) -> String {
    format!("services: {{api: {{circuit_breaker: {{max_concurrent: 50, rate_limit: {{calls: {calls}, per: 1h}}}}}}}}")
}

fn shows(agent: &Agent, words: &[&str], part: &str) -> String {
    wait_for(&format!("{words:?} to show {part:?}"), || {
        Some(agent.ctl(words).well().out).filter(|out| out.contains(part))
    })
}

#[test]
fn all_hosts_show_the_limit_and_its_use() {
    let cluster = Cluster::start(3, &limit(600));
    let [busy, quiet, idle] = &cluster.agents[..] else { panic!("there are three") };
    quiet.ctl(&["run", "api", "--", "true"]).well();
    let allowed = (0..20).filter(|_| busy.ctl(&["run", "api/orders", "--", "true"]).code == 0).count();
    let used = format!("{} used in the last period by 2 hosts", allowed + 1);

    shows(
        idle,
        &["explain", "api"],
        &format!("Rate limit: 600 calls per 1h; {used}; this host used 0 and has no share."),
    );
    shows(quiet, &["status", "api"], &format!("{used}; this host used 1 and has a share"));
    shows(idle, &["status", "--cluster", "api"], &format!("600 calls per 1h; {used}\n"));
    for words in [&["status"][..], &["status", "--cluster"]] {
        shows(busy, words, &format!("rate limit 600 calls per 1h, {} used by 2 hosts", allowed + 1));
    }
    let rejected = "Calls to api/orders beyond the rate limit of api are rejected.";
    wait_for("explain to show the rejections", || {
        busy.ctl(&["run", "api/orders", "--", "true"]);
        busy.ctl(&["explain", "api/orders"]).well().out.contains(rejected).then_some(())
    });

    let document = quiet.http_socket().get("/v1/services/api").send().json();
    assert_eq!(
        (&document["rate_limits"][0]["calls"], &document["rate_limits"][0]["share"]["used"]),
        (&600.into(), &1.into())
    );
    let metrics = busy.http_socket().get("/metrics").send().body;
    assert!(metrics.contains(r#"breakerd_rate_limit_calls{service="api",scope="cluster"} 600"#), "{metrics}");
    assert!(metrics.contains(r#"breakerd_rate_limited_calls_total{service="api/orders"}"#), "{metrics}");
    let summary = idle.service_view("api").summary;
    assert_eq!((summary.verdict, summary.since), (Verdict::Healthy, None));
}

#[test]
fn report_counts_what_shadow_mode_would_reject() {
    let cluster = Cluster::start(1, &limit(50).replace("max_concurrent: 50", "enforce: 0%"));
    let agent = &cluster.agents[0];
    for _ in 0..12 {
        agent.ctl(&["run", "api", "--", "true"]).well();
    }
    for words in [&["report"][..], &["report", "api"]] {
        shows(agent, words, "enforcing would have rejected 7 calls");
    }
}

#[test]
fn hosts_with_different_limits_are_reported() {
    let first = member("a", None, &[], &limit(600)).start();
    let second = member("b", None, &[first.gossip_address()], &limit(60)).start();
    shows(&first, &["status"], "RATE LIMITS DIFFER: rate_limit differs for api: this host has 600 calls per 1h");
    shows(&second, &["status", "--cluster"], "a: rate_limit differs for api");
}
