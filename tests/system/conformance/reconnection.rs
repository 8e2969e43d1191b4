//! An agent that returns while calls wait.

use std::os::unix::net::UnixListener;
use std::time::{Duration, Instant};
use std::{fs, thread};

use breaker_tests::harness::{Agent, policy, wait_for};

use super::application::{Language, start};
use super::waiting::forced_open;

/// Load only lengthens an interval, and without waiting calls none is that short.
pub(crate) fn a_client_with_waiting_calls_shortens_its_pauses_between_connections(language: Language) {
    reconnect(language, |next_interval| {
        wait_for("three short intervals in a row", || (0..3).all(|_| next_interval() < INTERVAL_MAX).then_some(()));
    });
}

pub(crate) const INTERVAL_MAX: Duration = Duration::from_millis(250);

/// Lets `observe` time a client's attempts to connect, at a socket that hangs up, while calls wait.
pub(crate) fn reconnect(language: Language, observe: impl FnOnce(&dyn Fn() -> Duration)) {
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
    observe(&|| {
        let began = Instant::now();
        wait_for("an attempt to connect", || listener.accept().ok());
        began.elapsed()
    });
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
