//! The example programs. Those for Java, Node and Go are built from their packages outside the repository.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like the tests themselves")]

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use breaker_client::State;
use breaker_tests::harness::{
    Agent, Cluster, HttpClient, Web, WebHealth, example, free_address, library_program, policy, wait_for, wait_until,
};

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
        wait_until("the example to start", std::time::Duration::from_secs(120), answers);
        shop
    }

    pub(crate) fn price(&self) -> String {
        let response = HttpClient::tcp(&self.url).get("/price").send();
        assert_eq!(response.status, 200, "{}", response.body);
        response.body
    }

    fn falls_back(&self) -> bool {
        self.price().starts_with("fallback")
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

#[test]
#[ignore = "needs the examples that tests/libraries builds"]
fn three_applications_fall_back_together_and_return_along_the_ramp() {
    // A step lasts a third of a second, so a slow machine needs many to see calls during the ramp.
    let steps = Vec::from_iter((0..16).map(|step| format!("{}%", 40 + step))).join(", ");
    let cluster = Cluster::start(3, &policy(&format!("recovery_timeout: 2s, ramp: {{steps: [{steps}]}}")));
    let payments = Web::start();
    let [mut java, mut node] = ["java", "node"].map(Command::new);
    java.args(["-XX:TieredStopAtLevel=1", "-jar"]).arg(library_program("example-java.jar"));
    node.arg(library_program("example-node/server.mjs"));
    let commands = [java, node, Command::new(library_program("example-go"))];
    let shops: Vec<Shop> = commands
        .into_iter()
        .zip(&cluster.agents)
        .map(|(mut command, agent)| Shop::start(&mut command, agent, &payments))
        .collect();
    let all_are = |state| cluster.agents.iter().all(|agent| agent.service("payments").state == state);
    assert!(!shops.iter().any(Shop::falls_back) && all_are(State::Closed));

    payments.be(WebHealth::Failing);
    wait_for("all hosts to reject calls", || {
        assert!(shops.iter().all(Shop::falls_back));
        cluster.agents.iter().all(|agent| agent.service("payments").rejected >= 20).then_some(())
    });

    payments.be(WebHealth::Well);
    let watch_ramp = |shop: &Shop, agent: &Agent| {
        let (mut allowed, mut rejected) = (false, false);
        wait_until("the recovery", std::time::Duration::from_secs(120), || {
            let state = agent.service("payments").state;
            let fallbacks = (0..10).filter(|_| shop.falls_back()).count();
            allowed |= state == State::Ramping && fallbacks < 10;
            rejected |= state == State::Ramping && fallbacks > 0;
            (state == State::Closed).then_some(())
        });
        assert!(allowed && rejected, "the ramp allows some calls ({allowed}) and rejects some ({rejected})");
    };
    std::thread::scope(|scope| {
        for (shop, agent) in shops.iter().zip(&cluster.agents) {
            scope.spawn(move || watch_ramp(shop, agent));
        }
    });
    wait_for("all to answer", || (!shops.iter().any(Shop::falls_back)).then_some(()));
}

#[test]
#[ignore = "needs a build of the examples"]
fn the_examples_do_what_they_say() {
    assert_rust_examples(example);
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
        let agent = Agent::alone("");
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
