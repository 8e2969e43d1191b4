//! The weights that a choosing client gets, and what its instances' failures do to their service.

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::instances::SIBLINGS_MAX;
use crate::recorder::events::EventFilter;

impl Fixture {
    fn chosen(&mut self, client: &Client, instance: &str, outcome: &str, calls: usize) {
        let lines = [format!("chosen {S} {instance} 1 0 {outcome} 1000"), format!("report {S}  {outcome} 1000")];
        for _ in 0..calls {
            self.lines(client, &[&lines[0], &lines[1]], false);
        }
    }

    /// Offers two instances, and returns those that the reply lists.
    fn weights(&mut self, client: &Client) -> BTreeMap<String, u32> {
        self.pass(SECOND);
        let lines = self.lines(client, &["choosing payments 2"], false).into_iter();
        lines.filter(|line| line[0] == "weight").map(|line| (line[2].clone(), line[3].parse().unwrap())).collect()
    }

    /// Calls the healthy instance once a second, and returns the instances that the agent wants tested.
    fn tests_after(&mut self, client: &Client, seconds: u32) -> Vec<String> {
        for _ in 0..seconds {
            self.chosen(client, "a", "success", 1);
            self.weights(client);
        }
        let lines = self.lines(client, &["choosing payments 2"], false).into_iter();
        lines.filter(|line| line[0] == "test").map(|line| line[2].clone()).collect()
    }

    fn explained(&mut self) -> String {
        self.driver.explanation(self.now, None, S).unwrap().sentences("").join("\n")
    }

    fn with_dead_instance(policy: &str) -> (Self, Client) {
        let mut fixture = Self::with(&format!("circuit_breaker: {{{policy}}}"));
        let client = fixture.connect(Some(USER));
        assert!(fixture.weights(&client).is_empty());
        fixture.chosen(&client, "a", "success", 10);
        fixture.chosen(&client, "b", "failure", 50);
        (fixture, client)
    }
}

#[test]
fn a_dead_instance_loses_its_weight_and_only_all_instances_trip_the_service() {
    for policy in ["", "failure_threshold: 3"] {
        let (mut fixture, client) = Fixture::with_dead_instance(policy);
        let weights = fixture.weights(&client);
        assert!(weights.len() == 1 && (1..1_000).contains(&weights["b"]), "{weights:?}");
        let state = |fixture: &Fixture| fixture.driver.engine.services().view(S).unwrap().state();
        assert_eq!(state(&fixture), StateKind::Closed);
        fixture.chosen(&client, "a", "failure", 10);
        assert_eq!(state(&fixture), StateKind::Open);
    }
}

#[test]
fn overtaken_calls_reduce_a_weight_unless_there_is_only_one() {
    for (calls, reduced) in [(1, 0), (6, 1)] {
        let mut fixture = Fixture::new();
        let client = fixture.connect(Some(USER));
        fixture.weights(&client);
        let overtaken = ["overdue payments b 1", "chosen payments b 1 1 cancelled 50000"];
        fixture.lines(&client, &overtaken.repeat(calls), false);
        for _ in 0..10 {
            fixture.chosen(&client, "a", "success", 20);
            assert_eq!(fixture.weights(&client).len(), reduced);
        }
        let weights = fixture.driver.instances.of(S).unwrap().weights();
        assert!(weights.values().all(|of| of.calls.failed == 0.0 && !of.is_failing), "{weights:?}");
    }
}

#[test]
fn a_broken_instance_is_tested_and_stays_in_view_until_it_answers() {
    let mut fixture = Fixture::new();
    let client = fixture.connect(Some(USER));
    fixture.tests_after(&client, 10);
    fixture.chosen(&client, "b", "success", 20);
    fixture.chosen(&client, "b", "failure", 1);
    assert!(fixture.tests_after(&client, 4).is_empty() && fixture.explained().starts_with("payments: healthy"));
    for (pause, first_failure) in [(16, "30s"), (65, "1m 45s"), (65, "3m")] {
        assert_eq!(fixture.tests_after(&client, pause), ["b"]);
        fixture.chosen(&client, "b", "failure", 1);
        assert!(fixture.tests_after(&client, 10).is_empty());
        let text = fixture.explained();
        let first_failure = format!("The first known failure was {first_failure} ago");
        let parts = ["payments: degraded", "100% of its recent calls failed", "no call to it succeeds", &first_failure];
        assert!(parts.iter().all(|part| text.contains(part)) && !text.contains("weight 100%"), "{text}");
        let row = fixture.driver.queries().called_instances(fixture.now, S).unwrap().listed.remove(0);
        assert_eq!((&*row.instance, row.is_outlier, row.calls.failed_ppm), ("b", true, 1_000_000));
    }
    fixture.chosen(&client, "b", "success", 1);
    assert!(fixture.tests_after(&client, 1).is_empty() && fixture.explained().starts_with("payments: healthy"));
}

#[test]
fn one_process_at_a_time_is_asked_for_a_test_until_one_makes_it() {
    let mut fixture = Fixture::new();
    let clients = [(); 3].map(|()| fixture.connect(Some(USER)));
    let testers = |fixture: &mut Fixture| {
        fixture.tests_after(&clients[0], 1);
        (0..clients.len()).filter(|index| !fixture.tests_after(&clients[*index], 0).is_empty()).collect::<Vec<_>>()
    };
    assert!(testers(&mut fixture).is_empty());
    fixture.chosen(&clients[0], "b", "failure", 1);
    let mut turns: Vec<_> = (0..25).map(|_| testers(&mut fixture)).skip_while(Vec::is_empty).collect();
    turns.dedup();
    assert_eq!(turns[..4], [[0], [1], [0], [2]], "only the first makes calls");
    fixture.chosen(&clients[1], "b", "failure", 1);
    assert!(testers(&mut fixture).is_empty());
}

/// Returns the lines that mark instances, such as `out b`.
fn marks(fixture: &mut Fixture, client: &Client) -> Vec<String> {
    let lines = fixture.lines(client, &["choosing payments 2"], false).into_iter();
    lines.filter(|line| line[0] == "out" || line[0] == "test").map(|line| format!("{} {}", line[0], line[2])).collect()
}

/// `b` has failed twice, and is due for a test.
fn with_instance_out(policy: &str) -> (Fixture, Client) {
    let (mut fixture, client) = Fixture::with_dead_instance(policy);
    fixture.lines(&client, &["lookup payments pay:80 0 a,b"], false);
    fixture.tests_after(&client, 10);
    fixture.chosen(&client, "b", "failure", 1);
    fixture.tests_after(&client, 45);
    (fixture, client)
}

#[test]
fn an_instance_that_is_out_keeps_the_weight_that_other_balancers_follow() {
    let (mut fixture, client) = with_instance_out("");
    assert_eq!(fixture.weights(&client)["b"], 1_000_000);
    assert_eq!(marks(&mut fixture, &client), ["out b", "test b"]);
    fixture.lines(&client, &["testing payments b"], false);
    fixture.pass(SECOND);
    assert_eq!(marks(&mut fixture, &client), ["out b"]);
    fixture.chosen(&client, "b", "success", 1);
    fixture.pass(SECOND);
    assert!(marks(&mut fixture, &client).is_empty());
}

#[test]
fn no_instance_is_out_in_shadow_mode_or_while_its_service_is_open() {
    let (mut fixture, client) = with_instance_out("enforce: 0%");
    assert!(marks(&mut fixture, &client).is_empty());
    let (mut fixture, client) = with_instance_out("");
    fixture.chosen(&client, "b", "failure", 1);
    // After steady traffic, quick failures are tolerated for 5 s.
    let has_opened = (0..20).any(|_| {
        fixture.pass(SECOND / 2);
        fixture.chosen(&client, "a", "failure", 3);
        fixture.driver.engine.services().view(S).unwrap().state() == StateKind::Open
    });
    assert!(has_opened);
    assert!(marks(&mut fixture, &client).is_empty());
}

#[test]
fn outlier_events_report_changes_of_the_dns_answer() {
    for (answer, end) in [("a,c", "has left the DNS answer"), ("b", "is the only address in the DNS answer")] {
        let (mut fixture, client) = with_instance_out("");
        fixture.lines(&client, &[&format!("lookup payments pay:80 0 {answer}")], false);
        assert!(fixture.tests_after(&client, 25).is_empty() && fixture.explained().starts_with("payments: healthy"));
        fixture.tests_after(&client, 30);
        let events = outlier_events(&fixture, S);
        assert!(events[1].starts_with(&format!("payments/b outlier_over: it {end}, and")), "{events:?}");
    }
}

fn outlier_events(fixture: &Fixture, service: &str) -> Vec<String> {
    let service = ServiceName::parse(service).unwrap();
    let filter = EventFilter { service: Some(&service), after: None, within_ms: None, limit: 9 };
    let events = fixture.driver.recorder.events().page(fixture.now, filter).events.into_iter();
    let text = |event| match event {
        Event::Exceeded { service, reason } => Some(format!("{service} {}: {}", reason.code, reason.text)),
        _ => None,
    };
    events.filter_map(|recorded| text(recorded.event)).collect()
}

#[test]
fn events_record_when_an_instance_is_named_and_cleared() {
    for (is_repaired, end) in [(true, "it answers again"), (false, "it is no longer called")] {
        let (mut fixture, client) = Fixture::with_dead_instance("");
        fixture.tests_after(&client, 60);
        assert_eq!(outlier_events(&fixture, S).len(), 1);
        fixture.chosen(&client, "b", "success", is_repaired.into());
        fixture.tests_after(&client, 240);
        let events = outlier_events(&fixture, S);
        let [named, cleared] = &events[..] else { panic!("{events:?}") };
        assert!(named.starts_with("payments/b outlier: 100% of its recent calls failed, against 0%"), "{named}");
        assert!(cleared.starts_with(&format!("payments/b outlier_over: {end}, and was one for ")), "{cleared}");
        assert_eq!(outlier_events(&fixture, "payments/b"), events);
        assert!(outlier_events(&fixture, "payments/a").is_empty());
    }
}

#[test]
fn events_of_outliers_are_no_highlights() {
    let (mut fixture, client) = Fixture::with_dead_instance("");
    fixture.tests_after(&client, 1);
    assert_eq!(outlier_events(&fixture, S).len(), 1);
    assert!(fixture.driver.recorder.events().highlights("payments/b", 9).is_empty());
}

#[test]
fn an_outlier_that_refuses_connections_has_that_as_its_first_failure() {
    let mut fixture = Fixture::new();
    let client = fixture.connect(Some(USER));
    fixture.lines(&client, &["report payments  timeout 1000"], false);
    for _ in 0..3 {
        fixture.tests_after(&client, 10);
        fixture.lines(&client, &["chosen payments b 1 0 failure  connect"], false);
    }
    let text = fixture.explained();
    assert!(text.contains("The first known failure was 20s ago on me (connect)"), "{text}");
}

#[test]
fn no_instance_is_tested_in_shadow_mode_or_while_open() {
    for (policy, forced, tests) in [("", "other", 1), ("enforce: 0%", "other", 0), ("", S, 0), ("", "payments/b", 0)] {
        let mut fixture = Fixture::with(&format!("circuit_breaker: {{{policy}}}"));
        let (client, mut operator) = (fixture.connect(Some(USER)), fixture.connect(Some(OPERATOR)));
        fixture.tests_after(&client, 1);
        fixture.chosen(&client, "b", "failure", 1);
        fixture.ask(&mut operator, operate(forced, WireAction::ForceOpen));
        assert_eq!(fixture.tests_after(&client, 20).len(), tests, "{policy} {forced}");
    }
}

#[test]
fn the_shown_failure_rate_includes_the_calls_to_an_open_instance() {
    let mut fixture = Fixture::new();
    let client = fixture.connect(Some(USER));
    for _ in 0..20 {
        let (healthy, sick) = ("report payments/a  success 1000", "report payments/b  failure 1000");
        fixture.lines(&client, &[[healthy; 7].as_slice(), &[sick; 3]].concat(), false);
        fixture.pass(SECOND / 4);
    }
    assert_eq!(fixture.driver.engine.services().view("payments/b").unwrap().state(), StateKind::Open);
    let explanation = fixture.driver.explanation(fixture.now, None, S).unwrap();
    let summary = explanation.status.summary(&explanation.status.page.services[0], "");
    assert_eq!(summary.failure_rate(), (Some(300_000), 200));
    assert!(fixture.explained().contains("60 of the last 200 calls failed"), "{}", fixture.explained());
}

#[test]
fn explain_counts_second_attempts_and_the_requests_that_they_saved() {
    let (mut fixture, client) = Fixture::with_dead_instance("");
    fixture.lines(
        &client,
        &["repeated payments failed 1", "repeated payments late 0", "repeated payments late 1"],
        false,
    );
    let text = fixture.driver.explanation(fixture.now, None, S).unwrap().sentences("").concat();
    assert!(text.contains("3 second attempts saved 2 requests: 1 of 1 after a failure, and 1 of 2 for late"), "{text}");
}

#[test]
fn weights_stay_equal_in_shadow_mode_when_turned_off_and_under_disable() {
    for policy in ["enforce: 0%", "instance_weights: off", ""] {
        let (mut fixture, client) = Fixture::with_dead_instance(policy);
        let mut operator = fixture.connect(Some(OPERATOR));
        if policy.is_empty() {
            fixture.ask(&mut operator, operate(S, WireAction::Disable));
        }
        assert!(fixture.weights(&client).is_empty(), "{policy}");
        fixture.ask(&mut operator, operate("payments/a", WireAction::ForceOpen));
        let pushed = fixture.lines(&client, &[], false);
        assert_eq!(pushed[0], ["weight", S, "a", "0", "0", "1"], "{policy}");
    }
}

#[test]
fn instances_are_limited_expire_and_take_no_service_slot() {
    let mut fixture = Fixture::new();
    let client = fixture.connect(Some(USER));
    (0..=SIBLINGS_MAX).for_each(|pod| fixture.chosen(&client, &format!("pod-{pod}"), "success", 1));
    assert_eq!(fixture.driver.instances.of(S).unwrap().called().len(), SIBLINGS_MAX);
    assert_eq!(fixture.driver.engine.services().tracked(), 1);
    fixture.pass(121 * SECOND);
    assert!(fixture.driver.instances.of(S).is_none());
}
