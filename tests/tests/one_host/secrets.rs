//! Secrets in the configuration reach operators only, a replaced token stops working, and proxy logs count for their sender.

use std::os::unix::net::UnixDatagram;
use std::process::Command;

use breaker_client::wire::State;
use breaker_tests::stage::{Agent, Folder, HttpClient, Plan, require_root, wait_for};
use rustix::thread::{Uid, set_thread_uid};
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

#[test]
#[ignore = "needs root"]
fn another_users_nginx_log_does_not_block_successful_calls() {
    require_root();
    let folder = Folder::new();
    let log = folder.join("nginx.log");
    assert!(Command::new("chmod").arg("755").arg(folder.join(".")).status().expect("chmod runs").success());
    let agent = agent(&format!("proxies: {{nginx: {{log: '{}'}}}}", log.display()));
    let call = || agent.ctl(&["run", "payments", "--", "true"]).code;
    assert_eq!([call(), call(), call()], [0; 3]);
    let other_user = std::thread::spawn(move || {
        set_thread_uid(Uid::from_raw(12_345)).expect("root may change its user");
        let socket = UnixDatagram::unbound().expect("a socket can be created");
        for _ in 0..60 {
            let line = b"<190>Dec 23 20:13:17 web-07 nginx: payments||unix:/a|503|0.001|0.001";
            socket.send_to(line, &log).expect("every user may log");
        }
    });
    other_user.join().expect("the lines are sent");
    wait_for("the service to open", || (agent.service("payments").state == State::Open).then_some(()));
    assert_eq!(call(), 0);
}
