//! Every verb of the command line: its exit status, its text, its JSON.

use breaker_tests::harness::{Agent, Ended, Plan, counting_policy, policy, wait_for};
use serde_json::Value;

use crate::scenarios::commands;

#[test]
fn every_verb_answers_with_one_json_document() {
    let agent = Agent::alone(&policy("recovery_timeout: 1m"));
    let permit = agent.ctl(&["--format", "json", "check", "demo"]).well().json()["permit"].clone();
    let permit = permit.as_str().expect("a permit is a string of digits").to_owned();
    let verbs: [&[&str]; 13] = [
        &["status"],
        &["status", "--peers"],
        &["status", "demo"],
        &["status", "demo", "--peers"],
        &["check", "demo"],
        &["report", "demo", "success", "--permit", &permit],
        &["report", "demo", "failure", "--kind", "connect", "--duration", "20ms"],
        &["members"],
        &["force-open", "demo", "--for", "1h", "--reason", "drill"],
        &["disable", "demo", "--for", "1h", "--reason", "drill"],
        &["metrics-only", "demo"],
        &["reset", "demo"],
        &["force-close", "demo", "--reason", "done"],
    ];
    for verb in verbs {
        let before = [&["--format", "json"], verb].concat();
        let after = [verb, &["--format", "json"]].concat();
        for words in [before, after] {
            let ended = agent.ctl(&words);
            let is_second_report = ended.code == 14 && verb.contains(&"--permit");
            assert!(ended.code == 0 || is_second_report, "{words:?}: {ended:?}");
            assert!(matches!(ended.json(), Value::Object(_) | Value::Array(_)), "{words:?}: {ended:?}");
        }
    }
}

#[test]
fn run_leaves_standard_output_to_its_command_and_says_its_json_on_standard_error() {
    let agent = Agent::alone(&policy("failure_threshold: 1, recovery_timeout: 1m"));
    let run = |words: &[&str]| {
        let ended = agent.ctl(&[&["--format", "json", "run", "demo"], words].concat());
        let line = ended.err.lines().find(|line| line.starts_with('{')).expect("a document").to_owned();
        let document: Value = serde_json::from_str(&line).expect("it is JSON");
        (ended.code, ended.out, document)
    };
    let (code, out, document) = run(&["--", "sh", "-c", "echo hello; exit 3"]);
    assert_eq!((code, out.as_str()), (3, "hello\n"));
    assert_eq!((&document["asked"], &document["call"]["kind"]), (&"allowed".into(), &"exit_3".into()), "{document}");
    let (code, out, document) = run(&["--fallback", "echo cached", "--", "echo", "hello"]);
    assert_eq!((code, out.as_str()), (0, "cached\n"));
    assert_eq!((&document["asked"], &document["ran"]), (&"refused".into(), &"fallback".into()), "{document}");
    let (code, out, document) = run(&["--", "echo", "hello"]);
    assert_eq!((code, out.as_str(), &document["exit"]), (75, "", &75.into()), "{document}");
}

#[test]
fn reports_count_as_what_they_say() {
    let agent = Agent::alone(&counting_policy("failure_threshold: off"));
    let report = |words: &[&str]| {
        let ended = agent.ctl(&[&["--format", "json", "report", "demo"], words].concat()).well();
        ended.json()["counted"].as_u64().expect("a receipt counts")
    };
    assert_eq!(report(&["success", "--duration", "20ms"]), 1);
    assert_eq!(report(&["failure", "--kind", "connect", "--duration", "40ms"]), 1);
    assert_eq!(report(&["timeout", "--duration", "60ms"]), 1);
    assert_eq!(report(&["throttled"]), 1);
    assert_eq!(agent.ctl(&["report", "demo", "ignored"]).code, 0);
    let window = agent.service("demo").window;
    assert_eq!((window.total, window.failed, window.timeouts), (4, 3, 1), "{window:?}");
    assert_eq!(window.failure_rate_ppm, None, "below the minimum throughput nobody knows");
}

#[test]
fn exit_statuses_are_those_of_the_manual() {
    let agent = Agent::alone(&format!(
        "unknown_services: refuse\nservices: {{known: {{{}}}}}",
        policy("failure_threshold: 2, recovery_timeout: 10m")
    ));
    let expected: [(&[&str], i32); 12] = [
        (&["check", "known"], 0),
        (&["check", "unknown"], 11),
        (&["status", "unknown"], 11),
        (&["report", "unknown", "success"], 11),
        (&["force-open", "unknown"], 11),
        (&["check", "not a name"], 2),
        (&["check"], 2),
        (&["report", "known", "perhaps"], 2),
        (&["reset", "known", "--for", "1m"], 2),
        (&["report", "known", "success", "--permit", "12345"], 14),
        (&["run", "known", "--", "/no/such/command"], 127),
        (&["run", "known", "--", "/etc/passwd"], 126),
    ];
    for (words, code) in expected {
        let ended = agent.ctl(words);
        assert_eq!(ended.code, code, "{words:?}: {ended:?}");
        assert_eq!(ended.err.is_empty(), code == 0, "an error says so on standard error: {ended:?}");
    }
    assert_eq!(agent.service("known").window.total, 0, "a command that cannot be started says nothing of the service");
    for _ in 0..2 {
        assert_eq!(agent.ctl(&["run", "known", "--", "false"]).code, 1);
    }
    assert_eq!(agent.ctl(&["check", "known"]).code, 10);
    assert_eq!(agent.ctl(&["run", "known", "--", "true"]).code, 75);
}

#[test]
fn without_an_agent_run_warns_and_runs_and_everything_else_says_so() {
    commands::without_an_agent_run_warns_and_runs_and_everything_else_says_so();
}

#[test]
fn a_stopped_agent_costs_the_command_line_its_deadline_and_no_more() {
    commands::a_stopped_agent_costs_the_command_line_its_deadline_and_no_more();
}

#[test]
fn text_fits_the_terminal_and_takes_all_it_needs_in_a_pipe() {
    let plan = Plan::new(&"n".repeat(64), &policy("failure_threshold: 1")).flags(&["--gossip-listen", "off"]);
    let agent = plan.start();
    let long = format!("{}/{}", "a".repeat(60), "ä".repeat(30));
    assert_eq!(agent.ctl(&["run", &long, "--", "false"]).code, 1);
    let reason = "because ".repeat(20);
    agent.ctl(&["force-open", "demo", "--for", "1h", "--reason", &reason]).well();
    for words in [&["status"][..], &["status", "--peers"], &["status", &long], &["status", "demo"], &["members"]] {
        for columns in [40, 80, 120] {
            let shown = Ended::in_terminal(columns, &mut agent.ctl_command(words)).well().out;
            let widest = shown.lines().map(|line| line.chars().count()).max();
            assert!(widest.is_some_and(|widest| widest <= columns.into()), "{words:?} takes {widest:?}:\n{shown}");
        }
    }
    let shown = agent.ctl(&["status"]).well().out;
    assert!(shown.contains(&long) && shown.contains(reason.trim()), "{shown}");
}

#[test]
fn a_terminal_gets_colours_unless_it_was_told_otherwise() {
    let agent = Agent::alone("");
    agent.ctl(&["check", "demo"]).well();
    for words in [&["status"][..], &["--help"], &["fly"]] {
        let shown = |no_color| {
            let mut command = agent.ctl_command(words);
            Ended::in_terminal(80, command.env("TERM", "xterm-256color").env("NO_COLOR", no_color)).out
        };
        assert!(shown("").contains('\u{1b}'), "{words:?}");
        assert!(!shown("1").contains('\u{1b}'), "{words:?}: {:?}", shown("1"));
    }
}

#[test]
fn status_says_how_a_service_fails_since_when_and_what_was_misspelt() {
    let agent = Agent::alone("circuit_breaker: {failure_threshold: 3, exceptions: [connect, http_999], enforce: 0%}");
    for _ in 0..3 {
        agent.ctl(&["report", "shop/refunds", "failure", "--kind", "connect"]).well();
    }
    let table = agent.ctl(&["status"]).well().out;
    assert!(table.contains("shadow mode") && table.contains("http_999"), "{table}");
    for service in ["shop/refunds", "shop"] {
        let shown = agent.ctl(&["status", service]).well().out;
        assert!(shown.contains("  failures 3 connect, last "), "{shown}");
        assert!(!shown.contains("unknown"), "it was reported on: {shown}");
        let first =
            shown.lines().find(|line| line.starts_with("  first    connect, ") && line.ends_with("ago on alone"));
        assert!(first.is_some(), "{shown}");
    }
}

#[test]
fn a_misspelt_name_is_answered_with_the_near_ones() {
    let agent = Agent::alone("unknown_services: refuse\nservices: {payments: {}}");
    let refused = agent.ctl(&["check", "paymnets"]);
    assert_eq!(refused.code, 11);
    assert!(refused.err.contains("did you mean payments?"), "{refused:?}");

    let agent = Agent::alone("");
    agent.ctl(&["report", "payments", "success"]).well();
    for words in [&["status", "paymnets"][..], &["disable", "paymnets"], &["check", "paymnets"]] {
        let ended = agent.ctl(words).well();
        assert!((ended.out + &ended.err).contains("did you mean payments?"), "{words:?}");
    }
    assert_eq!(agent.ctl(&["check", "payments"]).well().err, "");
}

#[test]
fn a_rejection_names_the_level_that_rejects() {
    let agent = Agent::alone("");
    agent.ctl(&["check", "shop/refunds"]).well();
    agent.ctl(&["force-open", "shop", "--reason", "stocktaking"]).well();
    for (words, code) in [
        (&["check", "shop/refunds"][..], 10),
        (&["run", "shop/refunds", "--", "true"], 75),
        (&["status", "shop/refunds"], 0),
    ] {
        let ended = agent.ctl(words);
        assert_eq!(ended.code, code, "{ended:?}");
        let said = ended.out + &ended.err;
        assert!(said.contains("parent shop is forced-open: ") && said.contains("stocktaking"), "{said}");
    }
    assert!(agent.ctl(&["status"]).well().out.contains("parent shop is forced-open"));
}

#[test]
fn months_are_not_minutes() {
    let agent = Agent::alone("");
    for words in [
        &["force-open", "demo", "--for", "10M"][..],
        &["--deadline", "1M", "status"],
        &["report", "demo", "success", "--duration", "1M"],
    ] {
        assert_eq!(agent.ctl(words).code, 2, "{words:?}");
    }
}

#[test]
fn a_deploy_is_told_and_ends() {
    let agent = Agent::alone("");
    let said = agent.ctl(&["deploy", "payments", "--for", "1h", "--reason", "release 1.2"]).well();
    assert_eq!(said.out, "Deploy of payments announced cluster-wide for 1h.\nApplied on 1 of 1 host.\n");
    assert!(said.err.contains("detection: adaptive"), "{said:?}");
    assert!(agent.ctl(&["status", "payments"]).well().out.contains("release 1.2"));
    assert!(agent.ctl(&["events", "payments"]).well().out.contains("deploy announced by "));
    let document = agent.ctl(&["--format", "json", "status", "payments"]).json();
    assert!(document["services"][0]["deploy"]["ends_in_ms"].as_u64().is_some_and(|ms| ms <= 3_600_000), "{document}");
    assert_eq!(agent.ctl(&["deploy", "payments", "--for", "2d"]).code, 2);
}

#[test]
fn every_command_prints_the_same_verdict() {
    let agent = Agent::alone(&counting_policy("recovery_timeout: 10m"));
    let failure = breaker_client::CallReport::failure("http_503");

    agent.ctl(&["force-open", "ads"]).well();
    for (service, calls, state, verdict) in [
        ("fine", Some((&breaker_client::CallReport::success(), 20)), "closed", "healthy"),
        ("dead", Some((&failure, 10)), "open", "down"),
        ("rare", Some((&failure, 8)), "closed", "down"),
        ("ads", None, "forced_open", "overridden"),
    ] {
        // A verdict rests on recent calls.
        if let Some((call, repeat)) = calls {
            agent.report(&[service], call, repeat);
        }
        wait_for(verdict, || (agent.service_view(service).summary.verdict.as_str() == verdict).then_some(()));
        for command in
            [&["status"][..], &["status", service], &["explain", service], &["status", "--cluster"], &["top"]]
        {
            let text = agent.ctl(command).well().out;
            assert!(
                text.lines().any(|line| line.starts_with(service) && line.contains(verdict)),
                "{command:?}: {text}"
            );
        }
        let document = agent.http_socket().get(&format!("/v1/services/{service}")).send().json();
        assert_eq!([&document["state"], &document["health"]["verdict"]], [state, verdict]);
    }
}
