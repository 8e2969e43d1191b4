//! The metrics endpoint: its formats, what the alerts need from it, and its cost with many services.

use breaker_tests::harness::Plan;

use crate::scenarios::neighbours;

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

#[test]
#[ignore = "needs many seconds"]
fn many_services_are_read_without_keeping_a_call_waiting() {
    neighbours::many_services_are_read_without_keeping_a_call_waiting();
}
