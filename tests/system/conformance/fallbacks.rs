//! The policy's fallback.

use std::time::{Duration, Instant};

use breaker_tests::harness::{Agent, wait_for};

use super::application::{Application, Language, NO_TRIPS, rejection};

/// A configuration with these fallbacks, in which failures trip nothing.
fn config(fallbacks: &[(&str, &str)]) -> String {
    let entry =
        |(service, keys): &(&str, &str)| format!("  {service}: {{circuit_breaker: {{fallback: {{{keys}}}}}}}\n");
    let services: String = fallbacks.iter().map(entry).collect();
    format!("circuit_breaker: {{failure_threshold: off, failure_criteria: {{error_rate: off}}}}\nservices:\n{services}")
}

impl Application {
    fn store(&mut self, service: &str, key: &str, value: &str) {
        assert_eq!(self.ask(&format!("fallback {service} {key} ok {value} -")), format!("fresh {value}"));
    }

    /// Makes a call that fails. Returns the value from the cache and its age, or `None` if the failure came through.
    fn recall_with_age(&mut self, service: &str, key: &str) -> Option<(String, Duration)> {
        match self.ask(&format!("fallback {service} {key} fail - -")).split(' ').collect::<Vec<_>>()[..] {
            ["cached", value, ms] => Some((value.to_owned(), Duration::from_millis(ms.parse().unwrap()))),
            ["failed"] => None,
            ref answer => panic!("{service} {key}: {answer:?}"),
        }
    }

    /// The cached value, or an empty string.
    fn recall(&mut self, service: &str, key: &str) -> String {
        self.recall_with_age(service, key).unwrap_or_default().0
    }

    fn until_counted(&mut self, agent: &Agent, kind: &str, tried: u32, answered: u32) {
        for (metric, count) in [("fallbacks", tried), ("fallbacks_answered", answered)] {
            let series = format!("breakerd_{metric}_total{{service=\"pay\",kind=\"{kind}\"}} ");
            wait_for(&format!("{series}{count}"), || {
                self.flush();
                let metrics = agent.http_socket().get("/metrics").send().body;
                metrics
                    .lines()
                    .find_map(|line| line.strip_prefix(&series)?.parse().ok())
                    .filter(|of: &f64| *of == f64::from(count))
            });
        }
    }
}

pub(crate) fn the_last_good_response_is_served_within_its_limits(language: Language) {
    let mut agent = Agent::alone(&config(&[
        ("pay", "strategy: cached_response, max_age: 10m"),
        ("few", "strategy: cached_response, max_age: 10m, max_entries: 2"),
        ("small", "strategy: cached_response, max_age: 10m, max_bytes: 1000"),
        ("brief", "strategy: cached_response, max_age: 200ms"),
    ]));
    let mut application = Application::connected(language, &agent);
    application.store("pay", "a", "1");
    assert_eq!(application.recall("pay", "a"), "1");
    let began = Instant::now();
    application.store("pay", "a", "2");
    assert!(application.ask("fallback pay a timeout - own").starts_with("cached 2 "));
    assert_eq!(application.ask("fallback pay b fail - own"), "own");
    assert_eq!([application.recall("pay", "b"), application.recall("few", "a")], ["", ""]);
    assert_eq!(application.call("pay", "fail"), "failed", "a call must opt in");
    application.until_counted(&agent, "cached", 4, 2);
    application.until_counted(&agent, "degraded", 1, 1);

    for key in ["a", "b", "a", "c"] {
        application.store("few", key, key);
    }
    assert_eq!(["a", "b", "c"].map(|key| application.recall("few", key)), ["a", "", "c"]);
    for (key, bytes) in [("a", 400), ("b", 400), ("c", 400), ("b", 1_001)] {
        application.store("small", key, &"x".repeat(bytes));
    }
    assert_eq!(["a", "b", "c"].map(|key| application.recall("small", key).len()), [0, 0, 400]);
    application.store("brief", "a", "1");
    wait_for("the response to expire", || application.recall("brief", "a").is_empty().then_some(()));

    agent.ctl(&["force-open", "pay"]).well();
    application.until_rejected("pay");
    assert!(application.ask("fallback pay a ok 3 -").starts_with("cached 2 "));
    rejection(&application.ask("fallback pay b ok 3 -"));

    agent.kill();
    application.until_state("pay", "unknown");
    let (value, age) = application.recall_with_age("pay", "a").unwrap();
    assert!(value == "2" && (Duration::from_millis(190)..=began.elapsed()).contains(&age), "{value} {age:?}");
    agent.start_again();
    application.flush();
    application.until_rejected("pay");
    assert_eq!(application.recall("pay", "a"), "2");
}

pub(crate) fn a_negative_answer_evicts_its_entry(language: Language) {
    let agent = Agent::alone(&config(&[("pay", "strategy: cached_response, max_age: 10m")]));
    let mut application = Application::connected(language, &agent);
    let actions = ["ignored", "cancelled", "timeout", "fail"];
    for action in actions {
        application.store("pay", action, "1");
    }
    for action in actions {
        application.ask(&format!("fallback pay {action} {action} - -"));
    }
    assert_eq!(actions.map(|key| application.recall("pay", key)), ["", "1", "1", "1"]);
    assert_eq!(application.ask("fallback pay ignored ignored - own"), "failed");
    application.store("pay", "ignored", "2");
    assert_eq!(application.recall("pay", "ignored"), "2");
}

pub(crate) fn the_cache_answers_only_failures_of_the_service(language: Language) {
    let cached = "strategy: cached_response, max_age: 10m";
    let agent = Agent::alone(&config(&[("pay", cached), ("plain", "strategy: default_value, value: x")]));
    agent.ctl(&["force-open", "closed-down"]).well();
    let mut application = Application::connected(language, &agent);
    let answered = ["busy", "pay:busy,denied", "host:busy,denied", "host:fail,denied", "closed-down:ok,denied"];
    let denied = [
        "denied",
        "forbidden",
        "pay:denied,denied",
        "host:denied,denied",
        "pay:busy,forbidden",
        "pay:busy,pay:unpaid,denied",
        "pay:busy,pay:ok,denied",
        "pay:busy,pay:denied,denied",
        "host:busy,pay:ok,denied",
    ];
    for steps in answered {
        application.store("pay", steps, "1");
        let answer = application.ask(&format!("fallback pay {steps} {steps} - own"));
        assert!(answer.starts_with("cached 1 "), "{steps}: {answer}");
    }
    for steps in denied {
        application.store("pay", steps, "1");
        assert_eq!(application.ask(&format!("fallback pay {steps} {steps} - own")), "own", "{steps}");
    }
    application.until_counted(&agent, "cached", 14, 5);
    application.until_counted(&agent, "degraded", 9, 9);
    assert_eq!(application.ask("fallback pay a denied - -"), "failed");

    application.store("plain", "a", "1");
    assert_eq!(application.ask("fallback plain a denied - own"), "default x");
    assert_eq!(application.counted(&agent, "plain"), (2, 1), "it is still a failure");

    agent.ctl(&["force-open", "pay"]).well();
    application.until_rejected("pay");
    assert_eq!(answered.map(|key| application.recall("pay", key)), ["1"; 5]);
    for key in denied {
        rejection(&application.ask(&format!("fallback pay {key} ok 2 -")));
    }
}

pub(crate) fn the_cache_answers_errors_that_the_policy_lists(language: Language) {
    let config = |lists: &str| {
        format!("circuit_breaker: {{{NO_TRIPS}, fallback: {{strategy: cached_response, max_age: 10m}}, {lists}}}")
    };
    let agent = Agent::alone(&config("exceptions: [connect, timeout]"));
    let mut application = Application::connected(language, &agent);
    let mut is_answered = |action: &str| {
        application.store("pay", "a", "1");
        application.ask(&format!("fallback pay a {action} - -")).starts_with("cached 1 ")
    };
    assert!(!is_answered("denied"));
    // Rust's errors have no names that a policy could list.
    let has_names = !matches!(language, Language::Rust);
    for (lists, expected) in [
        ("exceptions: [com.example.DeniedException]", has_names),
        ("exceptions: [AppError], ignore: [DeniedError]", false),
        ("exceptions: [AppError, OSError, IOException]", has_names),
    ] {
        agent.plan().folder().write("config.yaml", config(lists));
        agent.ctl(&["reload"]).well();
        wait_for(lists, || (is_answered("denied") == expected).then_some(()));
        assert!(!is_answered("forbidden"), "{lists}");
    }
}

pub(crate) fn the_default_value_follows_reloads(language: Language) {
    let default = |value: &str| config(&[("pay", &format!("strategy: default_value, value: {value}"))]);
    let agent = Agent::alone(&default("größe"));
    agent.ctl(&["force-open", "pay"]).well();
    let mut application = Application::connected(language, &agent);
    assert_eq!(application.ask("fallback pay a ok 1 own"), "default größe");
    application.until_counted(&agent, "default", 1, 1);
    agent.ctl(&["force-close", "pay"]).well();
    application.until_state("pay", "closed");
    application.store("pay", "a", "1");

    let longest = "x".repeat(16_382);
    for (config, answer) in [(default(&longest), format!("default {longest}")), ("{}".to_owned(), "own".to_owned())] {
        agent.plan().folder().write("config.yaml", config);
        agent.ctl(&["reload"]).well();
        wait_for("the new fallback", || (application.ask("fallback pay a fail - own") == answer).then_some(()));
    }
}

/// All languages share one agent, because the notice takes ten seconds.
#[test]
fn only_a_fallback_that_no_library_uses_raises_a_notice() {
    let agent = Agent::alone("circuit_breaker: {fallback: {strategy: default_value, value: x}}");
    for language in [Language::Rust, Language::Python, Language::Java, Language::Node, Language::Go] {
        let mut application = Application::connected(language, &agent);
        application.store(&format!("opted-in-{language:?}").to_lowercase(), "a", "1");
        application.call(&format!("plain-{language:?}").to_lowercase(), "ok");
        application.flush();
    }
    // It names the first service in alphabetical order.
    wait_for("the notice of all five services", || {
        // Each look starts a process.
        std::thread::sleep(Duration::from_millis(200));
        let status = agent.ctl(&["--format", "json", "status"]).out;
        (status.contains("plain-go is called") && status.contains("other services affected: 4")).then_some(())
    });
}
