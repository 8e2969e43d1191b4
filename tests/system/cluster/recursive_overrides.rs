//! Overrides and `explain` name the endpoints that reject calls, and `--recursive` includes them.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like the tests themselves")]

use breaker_client::wire::{CallReport, State};
use breaker_tests::harness::{Agent, Cluster, member, policy, wait_for};
use serde_json::{Value, json};

const POLICY: &str = "failure_threshold: 2, recovery_timeout: 10m";

fn run(agent: &Agent, command: &str) -> String {
    let out = agent.ctl(&command.split(' ').collect::<Vec<_>>()).well().out;
    out.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn rejecting(agent: &Agent, command: &str) -> Value {
    serde_json::from_str::<Value>(&run(agent, &format!("--format json {command}"))).unwrap()["rejecting"].take()
}

fn trip(agent: &Agent, name: &str) {
    agent.report(&[name], &CallReport::failure("connect"), 2);
    assert_eq!(agent.service(name).state, State::Open);
}

/// The states of names after a call, which makes them known.
fn states<const N: usize>(agent: &Agent, names: [&str; N]) -> [State; N] {
    agent.report(&names, &CallReport::success(), 1);
    names.map(|name| agent.service(name).state)
}

#[test]
fn every_override_names_what_still_rejects() {
    let agent = Agent::alone(&policy(POLICY));
    trip(&agent, "api-2/quote");
    for verb in ["disable", "metrics-only", "force-close", "reset"] {
        trip(&agent, "api/quote");
        let text = run(&agent, &format!("{verb} api"));
        assert!(text.contains("still rejected by api/quote. Add --recursive") && !text.contains("all calls"), "{text}");
        assert_eq!(rejecting(&agent, &format!("{verb} api")), json!(["api/quote"]));
        assert_eq!(rejecting(&agent, &format!("{verb} api --recursive")), json!([]));
        run(&agent, "run api/quote -- true");
        run(&agent, "reset api --recursive");
    }
    assert_eq!(agent.service("api-2/quote").state, State::Open);
    run(&agent, "force-open api");
    assert!(run(&agent, "disable api/quote").ends_with("Calls are still rejected by api."));
}

#[test]
fn explain_names_an_open_endpoint_unless_its_policy_is_not_enforced() {
    for (enforce, expected) in
        [("100%", "that of api/quote can reject them. api/quote: down"), ("0%", "Calls to api are allowed.")]
    {
        let agent = Agent::alone(&policy(&format!("{POLICY}, enforce: {enforce}")));
        trip(&agent, "api/quote");
        let text = run(&agent, "explain api");
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn latest_command_wins_for_present_and_later_names_across_a_crash() {
    let mut agent = Agent::alone(&policy(POLICY));
    for command in ["force-open api/a", "disable api --recursive", "force-open api/b", "force-close api/c"] {
        run(&agent, command);
    }
    for later in ["api/c/1", "api/d/1"] {
        let expected = [State::Disabled, State::ForcedOpen, State::Closed, State::Disabled];
        assert_eq!(states(&agent, ["api/a", "api/b", "api/c", later]), expected);
        agent.kill();
        agent.start_again();
    }
    run(&agent, "force-close api");
    assert_eq!(states(&agent, ["api/a", "api/b", "api/e"]), [State::Closed, State::ForcedOpen, State::Closed]);
    run(&agent, "force-close api --recursive");
    trip(&agent, "api/f");
    run(&agent, "disable other");
    assert_eq!(states(&agent, ["api/b", "api/f"]), [State::Closed, State::Open], "a force-close acts once");
}

#[test]
fn timed_override_ends_for_all_names() {
    let agent = Agent::alone(&policy(POLICY));
    trip(&agent, "api/a");
    run(&agent, "disable api --recursive --for 200ms");
    wait_for("its end", || (agent.service("api/a").state == State::Closed).then_some(()));
    assert_eq!(states(&agent, ["api", "api/b"]), [State::Closed; 2]);
}

#[test]
fn cluster_wide_override_reaches_the_endpoints_of_other_and_later_hosts() {
    let cluster = Cluster::start(2, &policy(POLICY));
    let (first, second) = (&cluster.agents[0], &cluster.agents[1]);
    let join = |node| member(node, Some(&cluster.ring), &[second.gossip_address()], &policy(POLICY)).start();
    let all_follow = |agents: &[&Agent], expected| {
        let follows = |agent: &&Agent| states(agent, ["api", "api/a", "api/b", "api/c"]) == expected;
        wait_for("all to follow", || agents.iter().all(follows).then_some(()));
    };
    run(second, "force-open api/a");
    wait_for("the peer's report", || (rejecting(first, "disable api --cluster") == json!(["api/a"])).then_some(()));
    assert_eq!(rejecting(first, "disable api"), json!([]));

    for command in ["force-open api/b", "disable api --recursive", "force-open api/c"] {
        run(first, &format!("{command} --cluster"));
    }
    let late = join("late");
    all_follow(&[first, second, &late], [State::Disabled, State::Disabled, State::Disabled, State::ForcedOpen]);

    // The overrides that were replaced stay ended when the recursive command is replaced too.
    run(&late, "force-close api --recursive --cluster");
    run(&late, "metrics-only api --cluster");
    all_follow(
        &[first, second, &late, &join("last")],
        [State::MetricsOnly, State::Closed, State::Closed, State::Closed],
    );
}
