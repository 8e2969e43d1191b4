//! Trips, overrides, windows and history survive a restart, and a damaged state file does no harm.

use std::fs;
use std::time::Duration;

use breaker_client::wire::{CallReport, State};
use breaker_tests::harness::{Agent, Plan, counting_policy, policy, wait_for};
use rustix::process::Signal;

fn restart(agent: &mut Agent) {
    agent.signal(Signal::TERM);
    assert!(agent.wait_end().success());
    agent.start_again();
}

#[test]
fn baseline_latency_is_explained_and_survives_a_restart() {
    let mut agent = Agent::alone(&policy("failure_threshold: 5"));
    for (ms, calls) in [(300, 30), (2, 170)] {
        agent.report(&["cached"], &CallReport::success().took(Duration::from_millis(ms)), calls);
    }
    let shown =
        |agent: &Agent| agent.http_socket().get("/v1/services/cached").send().json()["latency_baseline"].clone();
    let expected = serde_json::json!({"p50_us": 2_000, "p90_us": 299_008, "p99_us": 299_008});
    wait_for("the baseline", || (shown(&agent) == expected).then_some(()));
    restart(&mut agent);
    assert_eq!(shown(&agent), expected);
    let text = agent.ctl(&["explain", "cached"]).well().out;
    assert!(text.contains("Baseline latency on this host: p50 2") && text.contains("p90 299ms"), "{text}");
}

#[test]
fn a_restart_forgets_nothing() {
    let mut agent = Agent::alone(&counting_policy("failure_threshold: 5, recovery_timeout: 10m"));
    for _ in 0..5 {
        assert_eq!(agent.ctl(&["run", "dead", "--", "false"]).code, 1);
    }
    for _ in 0..4 {
        assert_eq!(agent.ctl(&["run", "shaky", "--", "false"]).code, 1);
    }
    agent.ctl(&["disable", "held", "--for", "1h", "--reason", "deploy"]).well();
    let before = agent.ctl(&["events", "--format", "json"]).well().json();
    restart(&mut agent);

    let dead = agent.service("dead");
    assert_eq!((dead.state, dead.granted), (State::Open, 5));
    assert!(dead.reason.expect("why").text.contains("5 failures in a row"));
    assert!(dead.retry_after_ms.is_some_and(|ms| (500_000..600_000).contains(&ms)), "{:?}", dead.retry_after_ms);
    assert_eq!(agent.ctl(&["run", "dead", "--", "true"]).code, 75, "it is rejected as before");
    let held = agent.service("held").operator.expect("an operator spoke");
    assert!(held.reason.as_deref() == Some("deploy") && held.ends_in_ms.is_some_and(|ms| ms > 3_000_000), "{held:?}");
    assert_eq!(agent.service("shaky").window.failed, 4);
    assert_eq!(agent.ctl(&["run", "shaky", "--", "false"]).code, 1);
    assert_eq!(agent.service("shaky").state, State::Open, "the fifth failure in a row");

    let after = agent.ctl(&["events", "--format", "json"]).well().json();
    let ids = |page: &serde_json::Value| -> Vec<String> {
        let events = page["events"].as_array().expect("a list").iter();
        events.map(|event| event["id"].as_str().expect("an id").to_owned()).collect()
    };
    assert!(ids(&after).starts_with(&ids(&before)) && ids(&after).len() == ids(&before).len() + 1, "{after}");
}

#[test]
fn override_and_open_time_expire_while_the_agent_is_stopped() {
    let mut agent =
        Agent::alone(&policy("failure_threshold: 2, recovery_timeout: 300ms, success_threshold: 1, ramp: off"));
    agent.report(&["dead"], &CallReport::failure("connect"), 2);
    agent.ctl(&["force-open", "held", "--for", "3s"]).well();
    agent.signal(Signal::TERM);
    agent.wait_end();
    let ended = std::time::Instant::now();
    wait_for("the times to be over", || (ended.elapsed() > Duration::from_millis(3_200)).then_some(()));
    agent.start_again();
    assert_eq!(agent.service("held").state, State::Closed);
    assert_eq!(agent.ctl(&["run", "dead", "--", "true"]).code, 0, "it is probed");
    assert_eq!(agent.service("dead").state, State::Closed);
}

#[test]
fn a_damaged_file_is_set_aside_and_another_hosts_is_not_taken() {
    let mut agent = Agent::alone(&policy("failure_threshold: 1, recovery_timeout: 10m"));
    assert_eq!(agent.ctl(&["run", "dead", "--", "false"]).code, 1);
    agent.signal(Signal::TERM);
    agent.wait_end();
    let file = agent.plan().folder().join("a.state");
    let bytes = fs::read(&file).expect("it was written");
    fs::write(&file, &bytes[..bytes.len() / 2]).expect("it is ours");
    agent.start_again();
    assert_eq!(agent.service("dead").state, State::Closed);
    assert!(agent.log().contains("a.state.damaged"), "{}", agent.log());
    assert!(agent.plan().folder().join("a.state.damaged").exists());

    let other = Plan::new("other", "").flags(&["--gossip-listen", "off"]);
    other.folder().write("a.state", bytes);
    let other = other.start();
    assert_eq!(other.service("dead").state, State::Closed);
    let notice = other.notices().remove(0);
    assert!(notice.code == "state_set_aside" && notice.text.contains("this agent is other"), "{notice:?}");
}

#[test]
fn acknowledged_commands_survive_a_crash() {
    let mut agent = Agent::alone("");
    agent.ctl(&["force-open", "old"]).well();
    restart(&mut agent);
    for words in [&["force-close", "old"][..], &["force-open", "new"], &["disable", "all", "--cluster"]] {
        // On a busy machine the answer can come first, and then says so.
        wait_for("it to be saved", || (!agent.ctl(words).well().err.contains("not saved")).then_some(()));
    }
    agent.kill();
    agent.start_again();
    let states = ["old", "new", "all"].map(|service| agent.service(service).state);
    assert_eq!(states, [State::Closed, State::ForcedOpen, State::Disabled]);
}

#[test]
fn a_state_file_that_cannot_be_written_shows_in_the_answer_and_the_status() {
    let plan = Plan::new("a", "").flags(&["--gossip-listen", "off"]);
    // No file can be created under this name, whoever runs the test.
    let obstacle = plan.folder().join("a.state.new");
    fs::create_dir(&obstacle).expect("it is ours");
    let mut agent = plan.start();
    wait_for("the notice", || agent.notices().iter().find(|notice| notice.code == "state_unsaved").map(drop));
    let answer = agent.ctl(&["force-open", "pay"]).well();
    assert!(answer.err.contains("warning: cannot save to") && answer.err.contains("a.state"), "{answer:?}");
    assert_eq!(agent.service("pay").state, State::ForcedOpen);

    fs::remove_dir(&obstacle).expect("it is ours");
    agent.ctl(&["disable", "cart"]).well();
    wait_for("the notice to go", || agent.notices().is_empty().then_some(()));
    agent.kill();
    agent.start_again();
    assert_eq!(agent.service("pay").state, State::ForcedOpen, "it was saved later");
}
