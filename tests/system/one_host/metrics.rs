//! The metrics endpoint: its formats, what the alerts need from it, and its cost with many services.

use std::time::{Duration, Instant};

use breaker_client::wire::{BatchEntry, CallReport, Request};
use breaker_tests::harness::{HttpClient, Plan, Timing};
use breaker_tests::timed;

#[test]
fn metrics_show_shadow_mode_and_unguarded_calls_in_both_formats() {
    let config = "services: {trial: {circuit_breaker: {enforce: 0%}}}";
    let agent = Plan::new("web-07", config).flags(&["--gossip-listen", "off"]).start();
    for service in ["pay", "trial", "trial/10.0.0.5:80"] {
        assert_eq!(agent.ctl(&["run", service, "--", "true"]).code, 0);
    }
    assert_ne!(agent.ctl(&["check", "not a name"]).code, 0);
    for media_type in ["text/plain", "application/openmetrics-text"] {
        let response = agent.http_socket().get("/metrics").header("accept", media_type).send();
        assert!(response.header("content-type").unwrap().starts_with(media_type));
        let series = |name: &str| response.body.lines().filter(|line| line.starts_with(name)).collect::<Vec<_>>();
        let shadow = series("breakerd_shadow_mode");
        assert!(shadow.iter().all(|line| line.contains(r#"{service="trial"#)), "{shadow:?}");
        assert!(shadow.contains(&r#"breakerd_shadow_mode{service="trial/10.0.0.5:80"} 1.0"#), "{shadow:?}");
        let mut unguarded = series("breakerd_unguarded_total");
        unguarded.retain(|line| !line.ends_with(" 0.0"));
        assert_eq!(unguarded, [r#"breakerd_unguarded_total{cause="name"} 1.0"#]);
    }
}

/// Ten thousand services are read in a fraction of the time between two readings, and calls go on meanwhile.
fn many_services_are_read_without_keeping_a_call_waiting() -> [Timing; 1] {
    let flags = ["--gossip-listen", "off", "--http-listen", "127.0.0.1:0"];
    let agent = Plan::new("web-07", "").flags(&flags).start();
    let mut client = agent.connect();
    for hundred in 0..100 {
        let entry = |number| BatchEntry {
            service: format!("team-{hundred}-service-{number}"),
            call: CallReport::success(),
            repeat: 1,
        };
        client.ask(Request::ReportBatch { entries: (0..99).map(entry).collect() });
    }
    let http = HttpClient::tcp(&agent.http());
    let started = Instant::now();
    let read = std::thread::spawn(move || http.get("/metrics").send().body);
    let (mut slowest, mut asked) = (Duration::ZERO, 0);
    while !read.is_finished() {
        let began = Instant::now();
        client.ask(Request::Query { service: "team-1-service-1".to_owned() });
        slowest = slowest.max(began.elapsed());
        asked += 1;
    }
    let (text, took) = (read.join().expect("the scrape succeeds"), started.elapsed());
    assert_eq!(text.matches(r#"state="closed"} 1"#).count(), 9_900);
    assert!(text.ends_with("# EOF\n") && asked > 20, "{asked} answers during the scrape");
    [Timing { step: "the slowest call", took: slowest, limit: took / 5 }]
}

timed!(lengthy: many_services_are_read_without_keeping_a_call_waiting);
