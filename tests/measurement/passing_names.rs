//! A stop saves a full table of services within its time limit.

use breaker_client::wire::CallReport;
use breaker_tests::harness::{Agent, policy, wait_for};
use rustix::process::Signal;

#[test]
fn incidents_and_totals_survive_floods_before_and_after_a_restart() {
    let mut agent = Agent::alone(&policy("failure_threshold: 1"));
    // Only its incident sets this service apart from the flood.
    agent.report(&["payments"], &CallReport::failure("connect"), 1);
    agent.ctl(&["force-close", "payments"]).well();
    agent.report(&["quiet"], &CallReport::success(), 3);
    for flood in ["users", "visits"] {
        let names = Vec::from_iter((0..10_500).map(|number| format!("{flood}/{number}")));
        agent.report(&names, &CallReport::success(), 1);
        agent.signal(Signal::TERM);
        agent.wait_end();
        agent.start_again();
        let incidents = agent.ctl(&["--format", "json", "incidents", "payments"]).well().json();
        assert_eq!(incidents["incidents"].as_array().map(Vec::len), Some(1), "{incidents}");
        wait_for("the quiet service's history", || {
            let history = agent.ctl(&["--format", "json", "history", "quiet", "--here"]).well().json();
            history["stretches"].as_array()?.iter().any(|stretch| stretch["figures"]["calls"] == 3).then_some(())
        });
        // A parent without calls or children is not saved.
        assert!((9_999..=10_000).contains(&agent.connect().status().agent.services));
    }
}
