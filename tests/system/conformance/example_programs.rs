//! Runs the example programs. The compatibility checks use this too.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use breaker_tests::harness::{Agent, HttpClient, Web, free_address, policy, wait_until};

use super::application::START_MAX;

/// An application whose `/price` is the answer of `payments`, or `fallback`.
pub(crate) struct Shop {
    child: Child,
    url: String,
}

impl Shop {
    pub(crate) fn start(command: &mut Command, agent: &Agent, payments: &Web) -> Self {
        let address = free_address();
        command.env("BREAKERD_SOCKET", agent.socket()).env("PAYMENTS_URL", payments.url());
        command.env("HOST", address.ip().to_string()).env("PORT", address.port().to_string());
        let shop = Self { child: command.stdout(Stdio::null()).spawn().unwrap(), url: format!("http://{address}") };
        let answers = || HttpClient::tcp(&shop.url).get("/price").try_send().ok();
        wait_until("the example to start", START_MAX, answers);
        shop
    }

    pub(crate) fn price(&self) -> String {
        let response = HttpClient::tcp(&self.url).get("/price").send();
        assert_eq!(response.status, 200, "{}", response.body);
        response.body
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Runs each Rust example with an agent of its own, and checks its first line and its last ones.
pub(crate) fn assert_rust_examples(program: impl Fn(&str) -> PathBuf) {
    let said: [(&str, &[&str]); 5] = [
        ("guarded_http", &["503", "rejected", "200", "rejected"]),
        ("with_hyper", &["503", "rejected"]),
        ("with_axum", &["502", "503 Service Unavailable, again in", "200"]),
        ("with_opentelemetry", &["span checkout: no events", "span checkout: breaker.rejected service=payments"]),
        ("with_tonic", &["Unavailable, out of order", "rejected"]),
    ];
    for (name, expected) in said {
        // A probe must not come between an example's rejections.
        let agent = Agent::alone(&policy("recovery_timeout: 1h"));
        let ended = Command::new(program(name)).env("BREAKERD_SOCKET", agent.socket()).output().expect("it starts");
        let said = String::from_utf8_lossy(&ended.stdout);
        assert!(ended.status.success(), "{name}: {said}\n{}", String::from_utf8_lossy(&ended.stderr));
        let lines: Vec<&str> = said.lines().collect();
        let (first, last) = (lines.first().into_iter(), lines.iter().rev().take(expected.len() - 1).rev());
        for (line, answer) in first.chain(last).zip(expected) {
            assert!(line.contains(answer), "{line:?} is not {answer}:\n{said}");
        }
    }
}
