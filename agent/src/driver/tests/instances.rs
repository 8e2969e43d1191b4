//! The weights that a choosing client gets, and what its instances' failures do to their service.

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::instances::SIBLINGS_MAX;
use crate::recorder::events::EventFilter;

impl Stand {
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
        let mut stand = Self::with(&format!("circuit_breaker: {{{policy}}}"));
        let client = stand.connect(Some(USER));
        assert!(stand.weights(&client).is_empty());
        stand.chosen(&client, "a", "success", 10);
        stand.chosen(&client, "b", "failure", 50);
        (stand, client)
    }
}

#[test]
fn a_dead_instance_loses_its_weight_and_only_all_instances_trip_the_service() {
    for policy in ["", "failure_threshold: 3"] {
        let (mut stand, client) = Stand::with_dead_instance(policy);
        let weights = stand.weights(&client);
        assert!(weights.len() == 1 && (1..1_000).contains(&weights["b"]), "{weights:?}");
        let state = |stand: &Stand| stand.driver.engine.services().view(S).unwrap().state();
        assert_eq!(state(&stand), StateKind::Closed);
        stand.chosen(&client, "a", "failure", 10);
        assert_eq!(state(&stand), StateKind::Open);
    }
}

#[test]
fn overtaken_calls_reduce_a_weight_unless_there_is_only_one() {
    for (calls, reduced) in [(1, 0), (6, 1)] {
        let mut stand = Stand::new();
        let client = stand.connect(Some(USER));
        stand.weights(&client);
        let overtaken = ["overdue payments b 1", "chosen payments b 1 1 cancelled 50000"];
        stand.lines(&client, &overtaken.repeat(calls), false);
        for _ in 0..10 {
            stand.chosen(&client, "a", "success", 20);
            assert_eq!(stand.weights(&client).len(), reduced);
        }
        let weights = stand.driver.instances.of(S).unwrap().weights();
        assert!(weights.values().all(|of| of.calls.failed == 0.0 && !of.is_failing), "{weights:?}");
    }
}

#[test]
fn a_broken_instance_is_tested_and_stays_in_view_until_it_answers() {
    let mut stand = Stand::new();
    let client = stand.connect(Some(USER));
    stand.tests_after(&client, 10);
    stand.chosen(&client, "b", "success", 20);
    stand.chosen(&client, "b", "failure", 1);
    assert!(stand.tests_after(&client, 4).is_empty() && stand.explained().starts_with("payments: healthy"));
    for (pause, first_failure) in [(16, "30s"), (65, "1m 45s"), (65, "3m")] {
        assert_eq!(stand.tests_after(&client, pause), ["b"]);
        stand.chosen(&client, "b", "failure", 1);
        assert!(stand.tests_after(&client, 10).is_empty());
        let text = stand.explained();
        let first_failure = format!("The first known failure was {first_failure} ago");
        let parts = ["payments: degraded", "100% of its recent calls failed", "no call to it succeeds", &first_failure];
        assert!(parts.iter().all(|part| text.contains(part)) && !text.contains("weight 100%"), "{text}");
        let row = stand.driver.queries().called_instances(stand.now, S).unwrap().listed.remove(0);
        assert_eq!((&*row.instance, row.is_outlier, row.calls.failed_ppm), ("b", true, 1_000_000));
    }
    stand.chosen(&client, "b", "success", 1);
    assert!(stand.tests_after(&client, 1).is_empty() && stand.explained().starts_with("payments: healthy"));
}

#[test]
fn one_process_at_a_time_is_asked_for_a_test_until_one_makes_it() {
    let mut stand = Stand::new();
    let clients = [(); 3].map(|()| stand.connect(Some(USER)));
    let testers = |stand: &mut Stand| {
        stand.tests_after(&clients[0], 1);
        (0..clients.len()).filter(|index| !stand.tests_after(&clients[*index], 0).is_empty()).collect::<Vec<_>>()
    };
    assert!(testers(&mut stand).is_empty());
    stand.chosen(&clients[0], "b", "failure", 1);
    let mut turns: Vec<_> = (0..25).map(|_| testers(&mut stand)).skip_while(Vec::is_empty).collect();
    turns.dedup();
    assert_eq!(turns[..4], [[0], [1], [0], [2]], "only the first makes calls");
    stand.chosen(&clients[1], "b", "failure", 1);
    assert!(testers(&mut stand).is_empty());
}

/// Returns the lines that mark instances, such as `out b`.
fn marks(stand: &mut Stand, client: &Client) -> Vec<String> {
    let lines = stand.lines(client, &["choosing payments 2"], false).into_iter();
    lines.filter(|line| line[0] == "out" || line[0] == "test").map(|line| format!("{} {}", line[0], line[2])).collect()
}

/// `b` has failed twice, and is due for a test.
fn with_instance_out(policy: &str) -> (Stand, Client) {
    let (mut stand, client) = Stand::with_dead_instance(policy);
    stand.lines(&client, &["lookup payments pay:80 0 a,b"], false);
    stand.tests_after(&client, 10);
    stand.chosen(&client, "b", "failure", 1);
    stand.tests_after(&client, 45);
    (stand, client)
}

#[test]
fn an_instance_that_is_out_keeps_the_weight_that_other_balancers_follow() {
    let (mut stand, client) = with_instance_out("");
    assert_eq!(stand.weights(&client)["b"], 1_000_000);
    assert_eq!(marks(&mut stand, &client), ["out b", "test b"]);
    stand.lines(&client, &["testing payments b"], false);
    stand.pass(SECOND);
    assert_eq!(marks(&mut stand, &client), ["out b"]);
    stand.chosen(&client, "b", "success", 1);
    stand.pass(SECOND);
    assert!(marks(&mut stand, &client).is_empty());
}

#[test]
fn no_instance_is_out_in_shadow_mode_or_while_its_service_is_open() {
    let (mut stand, client) = with_instance_out("enforce: 0%");
    assert!(marks(&mut stand, &client).is_empty());
    let (mut stand, client) = with_instance_out("");
    stand.chosen(&client, "b", "failure", 1);
    // After steady traffic, quick failures are tolerated for 5 s.
    let has_opened = (0..20).any(|_| {
        stand.pass(SECOND / 2);
        stand.chosen(&client, "a", "failure", 3);
        stand.driver.engine.services().view(S).unwrap().state() == StateKind::Open
    });
    assert!(has_opened);
    assert!(marks(&mut stand, &client).is_empty());
}

#[test]
fn events_say_that_an_outlier_has_left_the_dns_answer_or_is_its_only_address() {
    for (answer, end) in [("a,c", "has left the DNS answer"), ("b", "is the only address in the DNS answer")] {
        let (mut stand, client) = with_instance_out("");
        stand.lines(&client, &[&format!("lookup payments pay:80 0 {answer}")], false);
        assert!(stand.tests_after(&client, 25).is_empty() && stand.explained().starts_with("payments: healthy"));
        stand.tests_after(&client, 30);
        let events = outlier_events(&stand, S, VERSIONS.max);
        assert!(events[1].starts_with(&format!("payments/b outlier_over: it {end}, and")), "{events:?}");
    }
}

fn outlier_events(stand: &Stand, service: &str, version: u16) -> Vec<String> {
    let service = ServiceName::parse(service).unwrap();
    let filter =
        EventFilter { service: Some(&service), after: None, within_ms: None, limit: 9, version: Some(version) };
    let events = stand.driver.recorder.events().page(stand.now, filter).events.into_iter();
    let text = |event| match event {
        Event::Exceeded { service, reason } => Some(format!("{service} {}: {}", reason.code, reason.text)),
        _ => None,
    };
    events.filter_map(|recorded| text(recorded.event)).collect()
}

#[test]
fn events_record_when_an_instance_is_named_and_cleared() {
    for (is_repaired, end) in [(true, "it answers again"), (false, "it is no longer called")] {
        let (mut stand, client) = Stand::with_dead_instance("");
        stand.tests_after(&client, 60);
        assert_eq!(outlier_events(&stand, S, VERSIONS.max).len(), 1);
        stand.chosen(&client, "b", "success", is_repaired.into());
        stand.tests_after(&client, 240);
        let events = outlier_events(&stand, S, VERSIONS.max);
        let [named, cleared] = &events[..] else { panic!("{events:?}") };
        assert!(named.starts_with("payments/b outlier: 100% of its recent calls failed, against 0%"), "{named}");
        assert!(cleared.starts_with(&format!("payments/b outlier_over: {end}, and was one for ")), "{cleared}");
        assert_eq!(outlier_events(&stand, "payments/b", VERSIONS.max), events);
        assert!(outlier_events(&stand, "payments/a", VERSIONS.max).is_empty());
    }
}

#[test]
fn earlier_releases_get_no_events_of_outliers() {
    let (mut stand, client) = Stand::with_dead_instance("");
    stand.tests_after(&client, 1);
    assert_eq!([21, 22].map(|version| outlier_events(&stand, S, version).len()), [0, 1]);
    assert!(stand.driver.recorder.events().highlights("payments/b", 9).is_empty());
}

#[test]
fn an_outlier_that_refuses_connections_has_that_as_its_first_failure() {
    let mut stand = Stand::new();
    let client = stand.connect(Some(USER));
    stand.lines(&client, &["report payments  timeout 1000"], false);
    for _ in 0..3 {
        stand.tests_after(&client, 10);
        stand.lines(&client, &["chosen payments b 1 0 failure  connect"], false);
    }
    let text = stand.explained();
    assert!(text.contains("The first known failure was 20s ago on me (connect)"), "{text}");
}

#[test]
fn no_test_is_asked_for_in_shadow_mode_or_while_the_service_or_the_instance_is_open() {
    for (policy, forced, tests) in [("", "other", 1), ("enforce: 0%", "other", 0), ("", S, 0), ("", "payments/b", 0)] {
        let mut stand = Stand::with(&format!("circuit_breaker: {{{policy}}}"));
        let (client, mut operator) = (stand.connect(Some(USER)), stand.connect(Some(OPERATOR)));
        stand.tests_after(&client, 1);
        stand.chosen(&client, "b", "failure", 1);
        stand.ask(&mut operator, operate(forced, WireAction::ForceOpen));
        assert_eq!(stand.tests_after(&client, 20).len(), tests, "{policy} {forced}");
    }
}

#[test]
fn the_shown_failure_rate_includes_the_calls_to_an_open_instance() {
    let mut stand = Stand::new();
    let client = stand.connect(Some(USER));
    for _ in 0..20 {
        let (healthy, sick) = ("report payments/a  success 1000", "report payments/b  failure 1000");
        stand.lines(&client, &[[healthy; 7].as_slice(), &[sick; 3]].concat(), false);
        stand.pass(SECOND / 4);
    }
    assert_eq!(stand.driver.engine.services().view("payments/b").unwrap().state(), StateKind::Open);
    let explanation = stand.driver.explanation(stand.now, None, S).unwrap();
    let summary = explanation.status.summary(&explanation.status.page.services[0], "");
    assert_eq!(summary.failure_rate(), (Some(300_000), 200));
    assert!(stand.explained().contains("60 of the last 200 calls failed"), "{}", stand.explained());
}

#[test]
fn explain_counts_second_attempts_and_the_requests_that_they_saved() {
    let (mut stand, client) = Stand::with_dead_instance("");
    stand.lines(
        &client,
        &["repeated payments failed 1", "repeated payments late 0", "repeated payments late 1"],
        false,
    );
    let text = stand.driver.explanation(stand.now, None, S).unwrap().sentences("").concat();
    assert!(text.contains("3 second attempts saved 2 requests: 1 of 1 after a failure, and 1 of 2 for late"), "{text}");
}

#[test]
fn weights_stay_equal_in_shadow_mode_when_turned_off_and_under_disable() {
    for policy in ["enforce: 0%", "instance_weights: off", ""] {
        let (mut stand, client) = Stand::with_dead_instance(policy);
        let mut operator = stand.connect(Some(OPERATOR));
        if policy.is_empty() {
            stand.ask(&mut operator, operate(S, WireAction::Disable));
        }
        assert!(stand.weights(&client).is_empty(), "{policy}");
        stand.ask(&mut operator, operate("payments/a", WireAction::ForceOpen));
        let pushed = stand.lines(&client, &[], false);
        assert_eq!(pushed[0], ["weight", S, "a", "0", "0", "1"], "{policy}");
    }
}

#[test]
#[ignore = "needs much computation"]
fn lengthy_instances_are_limited_and_forgotten_and_take_no_place_of_a_service() {
    let mut stand = Stand::new();
    let client = stand.connect(Some(USER));
    (0..=SIBLINGS_MAX).for_each(|pod| stand.chosen(&client, &format!("pod-{pod}"), "success", 1));
    assert_eq!(stand.driver.instances.of(S).unwrap().called().len(), SIBLINGS_MAX);
    assert_eq!(stand.driver.engine.services().tracked(), 1);
    stand.pass(121 * SECOND);
    assert!(stand.driver.instances.of(S).is_none());
}
