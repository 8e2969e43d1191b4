//! An agent that returns while calls wait.

use std::os::unix::net::UnixListener;
use std::time::{Duration, Instant};
use std::{fs, thread};

use breaker_tests::harness::{Agent, policy, wait_for};

use super::application::{Language, start};
use super::waiting::forced_open;

/// A busy machine can delay any one attempt, so this bounds the median interval, at a socket that hangs up.
pub(crate) fn a_client_with_waiting_calls_reconnects_four_times_a_second(language: Language) {
    let (mut agent, mut application) = start(language, "max_concurrent: 1");
    application.learn_limits(&["pay"]);
    agent.kill();
    application.until_state("pay", "unknown");
    // The backoff grows while no call waits.
    thread::sleep(Duration::from_millis(1_200));
    application.work(4, "guard:pay:WAIT");
    application.until("a call to take the slot", |now| now.held == 1);

    fs::remove_file(agent.socket()).unwrap();
    let listener = UnixListener::bind(agent.socket()).unwrap();
    listener.set_nonblocking(true).unwrap();
    let mut intervals: [Duration; 11] = std::array::from_fn(|_| {
        let began = Instant::now();
        wait_for("an attempt to connect", || listener.accept().ok());
        began.elapsed()
    });
    intervals.sort();
    assert!(intervals[5] < Duration::from_millis(250), "{intervals:?}");
    assert_eq!(application.progress().sent, 1);
    fs::remove_file(agent.socket()).unwrap();
    drop(listener);

    agent.start_again();
    application.until_settled(&agent, 4);
    application.ask("proceed");
    assert_eq!(application.until_ended(4).count("ok"), 4);
}

pub(crate) fn waiting_calls_stop_leaving_when_the_agent_returns(language: Language) {
    let (mut agent, mut application) = forced_open(language, Agent::alone(&policy("")));
    application.work(300, "guard:pay:WAIT");
    application.ask("proceed");
    assert_eq!(application.until_settled(&agent, 300).sent, 0);
    agent.kill();
    application.until("a call to leave", |now| now.sent > 0);
    agent.start_again();
    application.until_settled(&agent, 300);
    application.until_state("pay", "forced_open");
    let sent = application.until_settled(&agent, 300).sent;
    // Without an agent, at least ten more would leave in this time.
    thread::sleep(Duration::from_millis(500));
    assert_eq!(application.progress().sent, sent);
}
