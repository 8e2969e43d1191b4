//! Closing a client whose calls wait.

use std::thread;
use std::time::Duration;

use breaker_tests::harness::{Agent, policy};
use rustix::process::Signal;

use super::application::{Application, Language};
use super::waiting::{forced_open, results};
use super::workload::LONG_WAIT_MS;

pub(crate) fn closing_rejects_waiting_calls(language: Language) {
    let (agent, mut application) = forced_open(language, Agent::alone(&policy("")));
    application.work(40, "guard:pay:WAIT");
    application.ask(&format!("queue pay 2 {LONG_WAIT_MS}"));
    application.until_settled(&agent, 42);
    application.ask("proceed");
    application.ask("close-client");
    let progress = application.until_ended(40);
    assert_eq!((progress.sent, progress.count("operator")), (0, 40), "{progress:?}");
    assert_eq!(results(&mut application, 2), "operator operator");
    application.finish();
}

pub(crate) fn closing_rejects_a_call_whose_attempt_is_unanswered(language: Language) {
    let (agent, mut application) = forced_open(language, Agent::alone(&policy("")));
    application.work(4, "guard:pay:WAIT");
    application.until_settled(&agent, 4);
    application.ask("proceed");
    agent.signal(Signal::STOP);
    // Attempts are at most 100 ms apart.
    thread::sleep(Duration::from_millis(120));
    application.ask("close-client");
    let progress = application.until_ended(4);
    assert_eq!((progress.sent, progress.count("operator") + progress.count("unconfirmed")), (0, 4), "{progress:?}");
}

pub(crate) fn closing_sends_calls_that_only_the_reserve_holds(language: Language) {
    let agent = Agent::alone(&policy(""));
    let mut application = Application::with_workers(language, &agent.socket(), "8");
    application.learn_limits(&["pay"]);
    application.work(8, "guard:pay:0");
    application.until("the pool to fill", |now| now.held == 6);
    // The other two wait for 750 ms, which nothing shows.
    thread::sleep(Duration::from_millis(100));
    application.ask("close-client");
    application.ask("proceed");
    let progress = application.until_ended(8);
    assert_eq!((progress.sent, progress.count("ok"), progress.count("pool_full")), (8, 8, 0), "{progress:?}");
}
