//! Closing a client whose calls wait.

use std::thread;
use std::time::{Duration, Instant};

use breaker_tests::harness::{Agent, policy};
use rustix::process::Signal;

use super::application::{Application, FINITE_DEADLINE, Language};
use super::waiting::{forced_open, results};
use super::workers::teach_latency;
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
    let agent = Agent::alone(&policy(""));
    agent.ctl(&["force-open", "pay"]).well();
    let mut application = Application::with_variables(language, &agent.socket(), &[FINITE_DEADLINE]);
    application.until_state("pay", "forced_open");
    application.work(4, "guard:pay:WAIT");
    application.until_settled(&agent, 4);
    application.ask("proceed");
    let began = Instant::now();
    agent.signal(Signal::STOP);
    // Attempts are at most 100 ms apart.
    thread::sleep(Duration::from_millis(120));
    application.send("close-client");
    let silence = began.elapsed();
    application.receive("close-client");
    let progress = application.until_ended(4);
    assert_eq!(progress.sent + progress.count("operator") + progress.count("unconfirmed"), 4, "{progress:?}");
    // Only the loss of the agent may release a call. That takes 1.5 s from the last heartbeat, which comes each 0.5 s.
    assert!(progress.sent == 0 || silence >= Duration::from_secs(1), "{progress:?} after {silence:?}");
}

pub(crate) fn closing_sends_calls_that_only_the_reserve_holds(language: Language) {
    let agent = Agent::alone(&policy(""));
    teach_latency(&agent, 8, "pay", Duration::from_mins(15));
    let mut application = Application::with_workers(language, &agent.socket(), "8");
    application.learn_limits(&["pay"]);
    application.work(8, "guard:pay:0");
    application.until("the pool to fill", |now| now.held == 6);
    // The other two wait for an hour, which nothing shows.
    thread::sleep(Duration::from_millis(100));
    application.ask("close-client");
    application.ask("proceed");
    let progress = application.until_ended(8);
    assert_eq!((progress.sent, progress.count("ok"), progress.count("pool_full")), (8, 8, 0), "{progress:?}");
}
