//! Secrets in the configuration reach operators only, and a replaced token stops working.

use breaker_tests::harness::{Agent, Folder, HttpClient, Plan, wait_for};
use serde_json::json;

const OLD: &str = "old-0123456789abcdef";
const NEW: &str = "new-0123456789abcdef";

fn agent(config: &str) -> Agent {
    Plan::new("web-07", config).flags(&["--gossip-listen", "off", "--http-listen", "127.0.0.1:0"]).start()
}

#[test]
fn only_operators_see_secrets_and_the_log_has_none() {
    let config = |secret: &str| {
        let check = format!("{{command: ['/no/such/program --key {secret}'], interval: 200ms}}");
        format!("services: {{db: {{circuit_breaker: {{health_check: {check}}}}}}}")
    };
    let agent = agent(&config("hunter2"));
    agent.plan().folder().write("config.yaml", config("hunter3"));
    agent.ctl(&["reload"]).well();
    wait_for("a failed check", || agent.log().contains("No such file").then_some(()));
    for path in ["/v1/config", "/v1/config?service=db", "/v1/services", "/v1/services/db", "/v1/events", "/metrics"] {
        let response = HttpClient::tcp(&agent.http()).get(path).send();
        assert!(response.status == 200 && !response.body.contains("hunter"), "{path}: {}", response.body);
    }
    assert!(agent.http_socket().get("/v1/config").send().body.contains("hunter3"));
    assert!(agent.log().contains("health_check.command: changed") && !agent.log().contains("hunter"));
}

#[test]
fn a_reload_adds_replaces_and_removes_the_token() {
    let (agent, folder) = (agent("{}"), Folder::new());
    let reload = |config: &str| {
        agent.plan().folder().write("config.yaml", config);
        agent.ctl(&["reload"])
    };
    let statuses = || {
        let request = || HttpClient::tcp(&agent.http()).post("/v1/acquire", &json!({"service": "a"}));
        [OLD, NEW].map(|token| request().header("Authorization", &format!("Bearer {token}")).send().status)
    };
    let config = format!("http: {{token_file: '{}'}}", folder.write("token", OLD).display());
    assert!(!reload(&config).well().out.contains("restart"));
    assert_eq!(statuses(), [200, 401]);
    folder.write("token", NEW);
    assert!(reload(&config).well().out.contains("the token has changed"));
    assert_eq!(statuses(), [401, 200]);
    folder.write("token", "short");
    assert!(reload(&config).err.contains("http.token_file"));
    assert_eq!(statuses(), [401, 200], "a failed reload changes nothing");
    reload("{}").well();
    assert_eq!(statuses(), [403, 403]);
}
