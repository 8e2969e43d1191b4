//! The HTTP interface as other programs use it: curl with the manual's commands, and schemathesis.

use std::process::{Command, Stdio};

use breaker_tests::harness::{Agent, Ended, Folder, Plan, policy};
use breaker_tests::tidy::root;
use serde_json::Value;

fn agent(config: &str) -> Agent {
    Plan::new("web-07", config).flags(&["--gossip-listen", "off", "--http-listen", "127.0.0.1:0"]).start()
}

#[test]
fn every_line_of_the_manual_with_curl_works() {
    let agent = agent(&policy("failure_threshold: 3"));
    let page = std::fs::read_to_string(root().join("agent/docs/http.md")).expect("there is a page");
    let page = page.replace("\\\n", "");
    let lines: Vec<&str> = page.lines().filter_map(|line| line.strip_prefix("$ ")).collect();
    assert!(lines.len() >= 6, "{lines:?}");
    let mut permit = String::new();
    for line in lines {
        let socket = agent.plan().folder().join("a.http.sock");
        let line =
            line.replace("/run/breakerd/http.sock", &socket.display().to_string()).replace("47244640256", &permit);
        let ended = Ended::of(Command::new("sh").args(["-c", &line])).well();
        assert!(!ended.out.contains("\"detail\""), "{line}: {}", ended.out);
        let answer: Value = serde_json::from_str(&ended.out).unwrap_or_default();
        permit = answer["permit"].as_str().map_or(permit, str::to_owned);
    }
    assert!(!permit.is_empty(), "one of them asks for a permit");
}

/// Names have rules that no schema says, so valid data may be refused; everything else must be as the description has it.
#[test]
fn schemathesis_finds_no_answer_that_the_description_does_not_have() {
    let folder = Folder::new();
    let token = folder.write("token", "0123456789abcdef\n");
    let agent = agent(&format!("http: {{token_file: '{}'}}\n", token.display()));
    let mut command = Command::new("schemathesis");
    command.args(["run", &format!("{}/v1/openapi.json", agent.http()), "--seed", "1", "--max-examples", "25"]);
    command.args([
        "--header",
        "Authorization: Bearer 0123456789abcdef",
        "--exclude-checks",
        "positive_data_acceptance",
        // These do not work over TCP.
        "--exclude-tag",
        "proxies",
    ]);
    command.args(["--request-timeout", "60", "--suppress-health-check", "too_slow"]);
    let output = command.current_dir(folder.join(".")).stdin(Stdio::null()).output();
    let output = output.expect("schemathesis is missing: `pip install schemathesis`");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}
