//! An agent, a gRPC application, and the server that it calls.

use std::process::Command;

use breaker_tests::harness::{Agent, library_program, wait_for};
use breaker_tests::tidy::root;

use super::server::Server;
use crate::application::{Application, java, node, python, timeless_policy};

#[derive(Clone, Copy, Debug)]
pub(super) enum Adapter {
    Go,
    Python,
    PythonAio,
    Node,
    Java,
}

impl Adapter {
    fn command(self) -> Command {
        let mut command = match self {
            Self::Go => Command::new(library_program("conformance-grpc-go")),
            Self::Python | Self::PythonAio => python(),
            Self::Node => node(),
            Self::Java => java(),
        };
        match self {
            Self::Go => &mut command,
            Self::Python | Self::PythonAio => command
                .args(["-m", "tests.grpc_conformance"])
                .args(matches!(self, Self::PythonAio).then_some("aio"))
                .current_dir(root().join("client/python")),
            Self::Node => command.arg(root().join("client/node/test/grpc-conformance.mjs")),
            Self::Java => command.arg(format!("@{}", library_program("conformance-grpc-java").display())),
        };
        command
    }
}

/// The deadline, the wait and the cancellation of a call, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    pub(super) deadline: u32,
    pub(super) wait: u32,
    pub(super) cancel: u32,
}

pub(super) const PLAIN: Times = Times { deadline: 0, wait: 0, cancel: 0 };

pub(super) struct Stage {
    pub(super) application: Application,
    pub(super) agent: Agent,
    pub(super) server: Server,
}

impl Stage {
    /// Returns once the application has reached both the agent and the server. The keys are those of the policy.
    pub(super) fn start(adapter: Adapter, keys: &str) -> Self {
        let agent = Agent::alone(&timeless_policy(keys));
        let application = Application::run(adapter.command(), &agent.socket(), &[("OTEL_SERVICE_NAME", "")]);
        let mut stage = Self { application, agent, server: Server::start() };
        assert_eq!(stage.call("warm.Server", "bidi", PLAIN, "reply,0"), "0 1 -");
        stage.force_open("warm.Agent");
        stage
    }

    /// Returns once the application rejects the service's calls.
    pub(super) fn force_open(&mut self, service: &str) {
        self.agent.ctl(&["force-open", service]).well();
        wait_for("a rejection", || self.call(service, "unary", PLAIN, "reply,0").starts_with("14 ").then_some(()));
    }

    pub(super) fn begin(&self, service: &str, kind: &str, Times { deadline, wait, cancel }: Times, steps: &str) {
        let address = self.server.address;
        self.application.send(&format!("call {address} /{service}/Get {kind} {deadline} {wait} {cancel} {steps}"));
    }

    pub(super) fn call(&mut self, service: &str, kind: &str, times: Times, steps: &str) -> String {
        self.begin(service, kind, times, steps);
        self.application.receive(steps)
    }

    /// Starts the application's server, and returns its port.
    pub(super) fn serve(&mut self) -> String {
        self.application.ask(&format!("serve {}", self.server.address))
    }

    pub(super) fn call_served(&mut self, port: &str, method: &str, steps: &str) -> String {
        self.application.ask(&format!("call 127.0.0.1:{port} {method} unary 0 0 0 {steps}"))
    }

    /// Waits for the outcomes of this many calls to a service, and returns all of them, such as `success 2`.
    pub(super) fn outcomes(&self, service: &str, calls: u32) -> String {
        let series = format!("breakerd_calls_total{{service=\"{service}\",outcome=\"");
        wait_for(&format!("{calls} outcomes of {service}"), || {
            let metrics = self.agent.http_socket().get("/metrics").send().body;
            let counts = metrics.lines().filter_map(|line| line.strip_prefix(&series)?.split_once("\"} "));
            let seen: Vec<_> = counts
                .map(|(outcome, calls)| (outcome, calls.parse::<f64>().unwrap()))
                .filter(|(_, calls)| *calls > 0.0)
                .collect();
            let is_complete = seen.iter().map(|(_, calls)| calls).sum::<f64>() >= calls.into();
            is_complete.then(|| Vec::from_iter(seen.iter().map(|(of, calls)| format!("{of} {calls}"))).join(", "))
        })
    }
}
