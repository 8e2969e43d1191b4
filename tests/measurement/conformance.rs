//! The rules of the conformance suite whose subject is real time, for each of the five libraries.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like the tests themselves")]

use std::time::{Duration, Instant};

use breaker_tests::harness::{Agent, Cluster, Folder, policy, wait_for};
use rustix::process::Signal;

use suite::application::{Application, Language};
use suite::{reconnection, recovery, workers};

#[expect(dead_code, reason = "the conformance suite uses the rest")]
#[path = "../system/conformance"]
mod suite {
    pub(crate) mod application;
    pub(crate) mod reconnection;
    pub(crate) mod recovery;
    mod service;
    mod waiting;
    pub(crate) mod workers;
    mod workload;
}

macro_rules! measurements {
    ($($module:ident: $language:ident),*) => {$(
        mod $module {
            measurements!($language;
                an_absent_agent_delays_no_call,
                a_hung_agent_delays_a_call_only_briefly,
                a_client_with_waiting_calls_reconnects_four_times_a_second,
                healthy_services_recover_soon,
                a_burst_of_slow_calls_that_answer_loses_nothing,
                the_first_burst_of_a_process_waits_for_what_the_agent_knows,
                without_a_size_the_first_burst_in_a_hang_is_rejected
            );
        }
    )*};
    ($language:ident; $($case:ident),*) => {$(
        #[test]
        fn $case() {
            super::$case(super::Language::$language);
        }
    )*};
}

measurements!(rust: Rust, python: Python, java: Java, node: Node, go: Go);

/// A first call waits for up to a second. This is still before an agent counts as lost.
const WAIT_MAX: Duration = Duration::from_millis(1_400);
/// Several times what a recovery takes.
const ROUNDS_MAX: usize = 400;

fn ask_promptly(application: &mut Application, command: &str) -> String {
    let began = Instant::now();
    let answer = application.ask(command);
    assert!(began.elapsed() < WAIT_MAX, "`{command}` took {:?}", began.elapsed());
    answer
}

fn an_absent_agent_delays_no_call(language: Language) {
    let folder = Folder::new();
    let mut application = Application::with_default_deadline(language, &folder.join("none.sock"));
    assert_eq!(application.call("pay", "ok"), "ok");
    assert_eq!(ask_promptly(&mut application, "call pay ok 200"), "ok");
}

fn a_hung_agent_delays_a_call_only_briefly(language: Language) {
    let agent = Agent::alone("");
    agent.ctl(&["force-open", "pay"]).well();
    let mut application = Application::with_default_deadline(language, &agent.socket());
    application.until_rejected("pay");
    application.flush();
    agent.signal(Signal::STOP);
    assert_eq!(ask_promptly(&mut application, "call search ok 1"), "ok");
    wait_for("the rejection to expire", || (ask_promptly(&mut application, "call pay ok 1") == "ok").then_some(()));
}

fn a_client_with_waiting_calls_reconnects_four_times_a_second(language: Language) {
    reconnection::reconnect(language, |next_interval| {
        let mut intervals = [(); 11].map(|()| next_interval());
        intervals.sort();
        assert!(intervals[5] < reconnection::INTERVAL_MAX, "{intervals:?}");
    });
}

fn healthy_services_recover_soon(language: Language) {
    let alone = recovery::only_healthy_services_recover(language, &[Agent::alone(recovery::DEFAULTS)]);
    let together = recovery::only_healthy_services_recover(language, &Cluster::start(3, recovery::DEFAULTS).agents);
    assert!(alone.max(together) <= ROUNDS_MAX, "{alone} rounds on one agent, and {together} on three");
}

fn a_burst_of_slow_calls_that_answer_loses_nothing(language: Language) {
    for scope in ["plain", "scoped"] {
        let (_agent, mut application) = workers::start(language, &policy(""), "10", &["db/orders", "db/products"]);
        assert_eq!(application.ask(&format!("requests db/orders 60 1 350 {scope}")), "60", "{scope}");
    }
}

fn the_first_burst_of_a_process_waits_for_what_the_agent_knows(language: Language) {
    let (agent, _earlier) = workers::start(language, &policy(""), "8", &["pay"]);
    let mut application = Application::with_workers(language, &agent.socket(), "8");
    application.call("stock", "ok");
    application.flush();
    workers::assert_hang_stops_at_the_share(&mut application);
}

fn without_a_size_the_first_burst_in_a_hang_is_rejected(language: Language) {
    let (_agent, [_first, mut second], _) = workers::hang_without_a_size(language);
    let allowed: u64 = second.ask("burst pay 10").parse().unwrap();
    assert!(allowed <= 4, "{allowed}");
}
