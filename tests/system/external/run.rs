//! `breakerctl run` with a real curl.

use breaker_tests::harness::{Agent, Web};

#[test]
fn a_list_of_kinds_catches_a_refused_connection_whoever_reports_it() {
    let agent = Agent::alone(
        "circuit_breaker: {failure_threshold: 2, recovery_timeout: 1h, exceptions: [ConnectionRefusedError]}",
    );
    let mut web = Web::start();
    let url = web.url();
    web.stop();
    let call = || agent.ctl(&["run", "shop", "--", "curl", "-sS", "--fail", "--max-time", "60", &url]).code;
    assert_eq!([call(), call(), call()], [7, 7, 75]);
    for _ in 0..2 {
        agent.ctl(&["report", "mail", "failure", "--kind", "connect"]).well();
    }
    assert_eq!(agent.ctl(&["check", "mail"]).code, 10);
}
