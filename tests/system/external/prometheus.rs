//! A real Prometheus reads a real agent: every query of the shipped dashboard has an answer there, and the shipped alerts pass
//! their own tests. Muted and unpublished services are what their policies say.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use breaker_client::wire::CallReport;
use breaker_tests::harness::{Agent, Ended, Folder, Plan, free_address};
use breaker_tests::proxies::wait_paced;
use breaker_tests::tidy::root;
use serde_json::{Value, json};

const CONFIG: &str = "
circuit_breaker: {failure_threshold: 3, recovery_timeout: 1h}
services:
  hidden: {circuit_breaker: {monitoring: {metrics_enabled: false}}}
  muted: {circuit_breaker: {monitoring: {alerts_enabled: false}}}
";

/// A Prometheus that reads one agent once a second; ended on drop.
struct Prometheus {
    child: Child,
    address: String,
    _folder: Folder,
}

impl Prometheus {
    fn start(agent: &Agent) -> Self {
        let (folder, own) = (Folder::new(), free_address().to_string());
        let target = agent.http().replace("http://", "");
        let config = json!({
            "global": {"scrape_interval": "1s", "scrape_timeout": "1s"},
            "rule_files": [root().join("agent/packaging/prometheus/alerts.yaml")],
            "scrape_configs": [{"job_name": "breakerd", "static_configs": [{"targets": [target]}]}],
        });
        let config = folder.write("prometheus.yaml", config.to_string());
        let mut command = Command::new("prometheus");
        command.arg(format!("--config.file={}", config.display())).arg(format!("--web.listen-address={own}"));
        command.arg(format!("--storage.tsdb.path={}", folder.join("data").display()));
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let child = child.expect("prometheus is missing: `apt-get install prometheus`");
        Self { child, address: own, _folder: folder }
    }

    /// What a query gives, or why it gives nothing.
    fn query(&self, query: &str) -> Result<Vec<Value>, String> {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--max-time", "60", "--get", "--data-urlencode", &format!("query={query}")]);
        let ended = Ended::of(curl.arg(format!("http://{}/api/v1/query", self.address)));
        let answer: Value = serde_json::from_str(&ended.out).map_err(|_not_up| ended.err)?;
        let result = answer["data"]["result"].as_array().cloned();
        result.ok_or_else(|| answer["error"].to_string())
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn dashboard() -> Vec<String> {
    let text = std::fs::read_to_string(root().join("agent/packaging/grafana/breakerd.json")).expect("it is shipped");
    let dashboard: Value = serde_json::from_str(&text).expect("a dashboard is JSON");
    let panels = dashboard["panels"].as_array().expect("it has panels").clone();
    let queries = panels.iter().flat_map(|panel| panel["targets"].as_array().cloned().unwrap_or_default());
    let query = |target: Value| target["expr"].as_str().expect("a target has a query").to_owned();
    queries.map(query).collect()
}

#[test]
fn prometheus_reads_what_the_dashboard_and_the_alerts_ask_for() {
    let flags = ["--gossip-listen", "off", "--http-listen", "127.0.0.1:0"];
    let agent = Plan::new("web-07", CONFIG).flags(&flags).start();
    for service in ["pay", "hidden", "muted"] {
        for _ in 0..4 {
            assert_ne!(agent.ctl(&["run", service, "--", "false"]).code, 0);
        }
    }
    let prometheus = Prometheus::start(&agent);
    let value = |query: &str| prometheus.query(query).ok()?.first()?["value"][1].as_str()?.parse::<f64>().ok();
    // A scrape that times out makes all series stale, so the queries look back.
    let last = |series: &str| value(&format!("last_over_time({series}[1h])"));
    wait_paced("Prometheus to have read the agent", || {
        (last(r#"breakerd_state{service="pay",state="open"}"#) == Some(1.0)).then_some(())
    });
    assert_eq!(last(r#"breakerd_calls_total{service="pay",outcome="failure"}"#), Some(3.0));
    assert_eq!(last(r#"breakerd_not_permitted_calls_total{service="pay",evidence="own"}"#), Some(1.0));
    assert_eq!(last(r#"breakerd_failed_calls_prevented_total{service="pay"}"#), Some(0.5), "it may be back");
    assert_eq!(last("breakerd_alerts_muted"), Some(1.0));
    assert_eq!(prometheus.query(r#"last_over_time(breakerd_state{service="hidden"}[1h])"#), Ok(Vec::new()));
    assert_eq!(
        value("max_over_time(scrape_samples_scraped[1h]) - max_over_time(scrape_samples_post_metric_relabeling[1h])"),
        Some(0.0),
        "none is there twice"
    );

    let queries = dashboard();
    assert!(queries.len() >= 12, "{queries:?}");
    for query in queries {
        let query = query.replace("$namespace", ".*");
        let query = query.replace("$service", ".*").replace("$__range", "1m").replace("$__rate_interval", "10s");
        prometheus.query(&query).unwrap_or_else(|error| panic!("{query}: {error}"));
    }
    let rejecting = r#"count(count by (service) (last_over_time(breakerd_state{state=~"open|half_open"}[1h]) == 1))"#;
    assert_eq!(value(rejecting), Some(2.0), "pay and muted");
}

#[test]
fn promtool_accepts_the_metrics() {
    let agent = Plan::new("web-07", CONFIG).flags(&["--gossip-listen", "off"]).start();
    agent.report(&["pay", r#"a"b\c"#], &CallReport::success().took(Duration::from_millis(10)), 25);
    let metrics = agent.http_socket().get("/metrics").send().body;
    assert!(metrics.contains("breakerd_latency_seconds{"), "{metrics}");
    let folder = Folder::new();
    let file = std::fs::File::open(folder.write("metrics.txt", metrics)).unwrap();
    let output = Command::new("promtool").args(["check", "metrics"]).stdin(file).output();
    let output = output.expect("promtool is missing: `apt-get install prometheus`");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn the_alerts_pass_their_tests() {
    let mut promtool = Command::new("promtool");
    promtool.args(["test", "rules", "alerts.test.yaml"]).current_dir(root().join("agent/packaging/prometheus"));
    let output = promtool.output().expect("promtool is missing: `apt-get install prometheus`");
    assert!(output.status.success(), "{output:?}");
}
