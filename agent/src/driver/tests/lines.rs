//! Tests the line protocol. The conformance suite tests it with the libraries; these cases need control of time or a
//! misbehaving client.

use tokio::sync::oneshot;

use super::reload::configure;
use super::*;
use crate::mail::LineExchange;
use crate::socket::line_codec;

impl Fixture {
    /// Sends lines with spaces in place of tabs, and returns the fields of the replies.
    pub(super) fn lines(&mut self, client: &Client, lines: &[&str], is_heartbeat_due: bool) -> Vec<Vec<String>> {
        let requests = lines.iter().map(|line| line_codec::parse(&line.replace(' ', "\t")).unwrap()).collect();
        let (replies, mut replied) = oneshot::channel();
        let exchange = LineExchange { requests, is_heartbeat_due, changed: Arc::default(), replies };
        self.driver.apply(self.now, Mail::Lines { connection: client.id, exchange });
        let mut text = String::new();
        replied.try_recv().unwrap().iter().for_each(|reply| line_codec::write(reply, &mut text));
        text.lines().map(|line| line.split('\t').map(str::to_owned).collect()).collect()
    }

    fn verbs(&mut self, client: &Client, lines: &[&str], is_heartbeat_due: bool) -> Vec<String> {
        self.lines(client, lines, is_heartbeat_due).into_iter().map(|mut fields| fields.remove(0)).collect()
    }
}

#[test]
fn changes_between_two_turns_are_one_decision_before_the_answers() {
    let mut fixture = Fixture::new();
    let (client, mut operator) = (fixture.connect(Some(USER)), fixture.connect(Some(OPERATOR)));
    assert_eq!(fixture.verbs(&client, &["acquire payments/a 0"], false), ["fallback", "decision", "granted"]);
    for action in [WireAction::ForceOpen, WireAction::ForceClose, WireAction::ForceOpen] {
        fixture.ask(&mut operator, operate(S, action));
    }
    let replies = fixture.lines(&client, &["sync"], false);
    let [decision, synced] = &replies[..] else { panic!("{replies:?}") };
    assert_eq!([1, 3, 8, 9].map(|field| &decision[field]), ["payments/a", "0", S, "forced_open"]);
    assert_eq!(synced, &["synced"]);
}

#[test]
fn an_idle_service_is_forgotten_unless_calls_are_in_flight() {
    let mut fixture = Fixture::new();
    let client = fixture.connect(Some(USER));
    fixture.lines(&client, &["acquire idle 0", "acquire busy 0", "used busy 1 0 1"], false);
    fixture.pass(59 * SECOND);
    assert_eq!(fixture.verbs(&client, &[], true), ["heartbeat"]);
    fixture.pass(SECOND);
    assert_eq!(fixture.lines(&client, &[], true), [["forget", "idle"], ["heartbeat", "8"]]);
}

#[test]
fn a_ticket_of_another_connection_uses_no_permit() {
    let mut fixture = Fixture::new();
    let (first, second) = (fixture.connect(Some(USER)), fixture.connect(Some(USER)));
    let ticket = fixture.lines(&first, &["acquire payments 0"], false)[2][2].clone();
    fixture.lines(&second, &[&format!("report payments {ticket} failure")], false);
    let service = fixture.driver.engine.services().view(S).unwrap();
    assert_eq!((service.in_flight, service.breaker.tally(fixture.now).counts().failed), (1, 1));
}

#[test]
fn an_invalid_name_costs_only_its_own_lines() {
    let mut fixture = Fixture::new();
    let client = fixture.connect(Some(USER));
    let lines = ["used * 1", "succeeded *  1", "acquire * 0", "succeeded payments  7 10,20,30", "sync"];
    assert_eq!(fixture.verbs(&client, &lines, false), ["error", "synced"]);
    assert_eq!(fixture.driver.engine.services().view(S).unwrap().breaker.tally(fixture.now).counts().total, 7);
}

#[test]
fn a_partly_enforced_half_open_breaker_publishes_a_rejection_code() {
    let mut fixture = Fixture::with(
        "circuit_breaker: {enforce: 10%, failure_threshold: 1, success_threshold: 1, recovery_timeout: 1s}",
    );
    let client = fixture.connect(Some(USER));
    fixture.lines(&client, &["watch payments", "report payments  failure"], false);
    fixture.pass(2 * SECOND);
    let replies = fixture.lines(&client, &["acquire payments 0"; 4], false);
    let decision = replies.iter().find(|fields| fields[0] == "decision").unwrap();
    assert_eq!([3, 9, 10].map(|field| &decision[field]), ["900000", "half_open", "not_our_probe"]);
}

const CACHED: &str = "services: {payments: {circuit_breaker: {fallback: {strategy: cached_response, max_age: 2s}}}}";

#[test]
fn watch_brings_the_fallback_and_the_state_without_a_call() {
    let mut fixture = Fixture::with(CACHED);
    let client = fixture.connect(Some(USER));
    let replies = fixture.lines(&client, &["watch payments", "watch payments", "watch *"], false);
    let [fallback, decision] = &replies[..] else { panic!("{replies:?}") };
    assert_eq!(fallback, &["fallback", S, "cached_response", "2000000", "1000", "16777216", ""]);
    assert_eq!(decision[9], "closed");
    assert!(!fixture.driver.engine.services().view(S).unwrap().was_called());
    assert!(!fixture.verbs(&client, &["acquire payments 1000000"], false).contains(&"fallback".to_owned()));
}

#[test]
fn a_reload_pushes_the_errors_that_a_cache_may_answer() {
    let mut fixture = Fixture::with(CACHED);
    let client = fixture.connect(Some(USER));
    fixture.lines(&client, &["watch payments", "watch search"], false);
    let lists = "circuit_breaker: {exceptions: [com.example.ShopException, 'a,b', Error], ignore: [no_access_error]}";
    configure(&mut fixture, &format!("{CACHED}\n{lists}"));
    let lines = fixture.lines(&client, &[], false);
    let pushed: Vec<_> = lines.iter().filter(|line| line[0] == "fallback").map(|line| [&line[1], &line[7]]).collect();
    assert_eq!(pushed, [[S, "shop,ab,error,!noaccess"]]);
}

#[test]
fn a_reload_pushes_the_changed_fallbacks_in_batches() {
    let mut fixture = Fixture::with(CACHED);
    let client = fixture.connect(Some(USER));
    for name in (0..65).map(|number| format!("s{number}")).chain([S.to_owned()]) {
        fixture.lines(&client, &[&format!("watch {name}")], false);
    }
    let default = r#"circuit_breaker: {fallback: {strategy: default_value, value: ["a\tb\n"]}}"#;
    configure(&mut fixture, &format!("{CACHED}\n{default}"));
    let [first, second] = [(); 2].map(|()| fixture.lines(&client, &[], false));
    assert_eq!(first.iter().filter(|line| line[0] == "fallback").count(), 64);
    assert_eq!(second, [["fallback", "s9", "default_value", "", "", "", r#"["a\tb\n"]"#]]);
}

#[test]
fn a_fallback_that_no_caller_uses_raises_a_notice() {
    let mut fixture = Fixture::with(CACHED);
    let mut client = fixture.connect(Some(USER));
    let is_raised_after = |fixture: &mut Fixture, client: &Client, line, seconds: u32| {
        fixture.lines(client, &[line], false);
        fixture.pass(seconds * SECOND);
        fixture.notices() == ["fallback_unused"]
    };
    for (line, seconds, is_raised) in [
        ("watch payments", 15, false),
        ("used search 1", 15, false),
        ("used payments/a 1", 9, false),
        ("sync", 6, true),
        ("sync", 600, false),
        ("used payments/a 1 0 0 1 1", 15, true),
        ("used payments 0 0 0 0 0 1", 3, false),
        ("used payments/a 1", 15, false),
    ] {
        assert_eq!(is_raised_after(&mut fixture, &client, line, seconds), is_raised, "{seconds} s after {line}");
    }
    configure(&mut fixture, "circuit_breaker: {fallback: {strategy: feature_off}}");
    assert!(is_raised_after(&mut fixture, &client, "used payments 1", 15), "the new one is not used");
    fixture.ask(&mut client, Request::Fallback { service: S.into() });
    assert!(!is_raised_after(&mut fixture, &client, "used payments 1", 3));
    assert!(is_raised_after(&mut fixture, &client, "used search 1", 15));
    configure(&mut fixture, "{}");
    assert!(!is_raised_after(&mut fixture, &client, "used search 1", 3));
}

#[test]
fn a_parents_limit_does_not_hide_the_state_of_a_recovering_instance() {
    let mut fixture = Fixture::with("circuit_breaker: {max_concurrent: 50, backoff: {jitter: none}}");
    let mut client = fixture.connect(Some(USER));
    fixture.lines(&client, &["succeeded payments/b  100", "succeeded payments/c  100"], false);
    fixture.trip(&mut client, "payments/a");
    fixture.pass(31 * SECOND);
    let replies = fixture.lines(&client, &["watch payments", "watch payments/a"], false);
    assert_eq!([&replies[2][9], &replies[3][9]], ["closed", "half_open"]);
}

#[test]
fn a_decision_says_whether_the_file_has_an_entry_and_whether_it_is_enforced() {
    let mut fixture = Fixture::with("services: {'*': {}, 'shop**': {}, payments: {}}");
    let client = fixture.connect(Some(USER));
    let roles = |replies: Vec<Vec<String>>| -> Vec<String> {
        let decisions = replies.iter().filter(|line| line[0] == "decision");
        decisions.map(|line| format!("{} {}", line[1], line[14..].join(" "))).collect()
    };
    let replies = fixture.lines(&client, &["watch payments/a", "watch search", "watch shop*cart"], false);
    assert_eq!(roles(replies), ["payments/a 1 0 1000000", "search 0 0 1000000", "shop*cart 0 0 1000000"]);
    configure(&mut fixture, "services: {payments: {circuit_breaker: {enforce: 0%}}, search: {}}");
    let replies = roles(fixture.lines(&client, &[], false));
    assert_eq!(replies[..2], ["payments/a 1 1 0", "search 1 0 1000000"]);
}

#[test]
fn two_applications_with_one_breaker_name_raise_a_notice_unless_it_is_shared() {
    let mut fixture = Fixture::with("services: {payments: {circuit_breaker: {shared: true}}}");
    let [cart, replica, tax] = [(); 3].map(|()| fixture.connect(Some(USER)));
    for (client, line, is_raised) in [
        (&cart, "claim default cart", false),
        (&replica, "claim default cart", false),
        (&cart, "claim payments cart", false),
        (&tax, "claim payments tax", false),
        (&tax, "claim tax*default tax", false),
        (&tax, "claim default tax", true),
    ] {
        fixture.lines(client, &[line], false);
        fixture.pass(2 * SECOND);
        assert_eq!(fixture.notices() == ["name_collision"], is_raised, "{line}");
    }
    fixture.driver.apply(fixture.now, Mail::Gone { connection: tax.id, by_shutdown: false });
    fixture.pass(2 * SECOND);
    assert!(fixture.notices().is_empty());
}

#[test]
fn an_applications_own_breaker_is_shown_and_rejects_no_other_call() {
    let mut fixture = Fixture::new();
    let (application, mut other) = (fixture.connect(Some(USER)), fixture.connect(Some(USER)));
    fixture.lines(&application, &["succeeded payments  20", "report payments  failure", "own payments 1 70"], false);
    assert!(fixture.reported().trouble.is_some());
    assert_eq!(
        fixture.driver.recorder.incidents(fixture.now, crate::core::outage::IncidentsOf::All)[0].cost.rejected,
        70
    );
    fixture.granted(&mut other, S);
    let status = fixture.service(&mut other, S);
    assert_eq!((status.state, status.rejected), (State::Closed, 70));
    assert_eq!(status.reason.unwrap().code, "application_breaker");
    fixture.pass(3 * SECOND);
    assert_eq!(fixture.service(&mut other, S).reason, None);
}

#[test]
fn a_lifted_call_passes_a_trip_but_no_limit_or_override() {
    let mut fixture = Fixture::with("circuit_breaker: {max_concurrent: 1}");
    let mut client = fixture.connect(Some(OPERATOR));
    fixture.trip(&mut client, S);
    fixture.ask(&mut client, operate("search", WireAction::ForceOpen));
    let lines = ["acquire payments 0", "acquire payments 0 0 1", "acquire payments 0 0 1", "acquire search 0 0 1"];
    let answers = lines.map(|line| fixture.verbs(&client, &[line], false).pop().unwrap());
    assert_eq!(answers, ["rejected", "granted", "rejected", "rejected"]);
    assert_eq!(fixture.service(&mut client, S).would_refuse, 0);
}

#[test]
fn lag_excuses_the_calls_that_its_connection_has_already_reported() {
    for (lag, is_limited) in [(&[][..], true), (&["lag 1000000"][..], false)] {
        let mut fixture = Fixture::new();
        let client = fixture.connect(Some(USER));
        fixture.lines(
            &client,
            &["acquire payments 0", "succeeded payments  100 1000,1000", "used payments 50 0 50"],
            false,
        );
        fixture.pass(SECOND);
        fixture.lines(&client, &[&["used payments 0 0 50"], lag].concat(), false);
        fixture.pass(SECOND / 2);
        assert_eq!(fixture.driver.engine.services().view(S).unwrap().backlogs.limited_since().is_some(), is_limited);
    }
}
