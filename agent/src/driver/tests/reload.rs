//! Tests reloading the policies of tracked services: which state is kept, which is reset, and who may request a reload.

use super::*;
use crate::config::Update;

pub(super) fn configure(fixture: &mut Fixture, yaml: &str) {
    let config = Config::load(yaml, "test.yaml").map_err(|errors| errors.to_string());
    let config = config.map(|config| Update::new(config, &fixture.driver.engine.config));
    fixture.driver.apply(fixture.now, Mail::Reading);
    fixture.driver.apply(fixture.now, Mail::Configure(config));
}

#[test]
fn windows_stay_unless_theirs_has_another_shape() {
    let mut fixture = Fixture::with("{}");
    let mut client = fixture.connect(Some(USER));
    let entries = vec![entry("a", CallReport::failure("connect"), 5), entry("b/c", CallReport::failure("connect"), 5)];
    fixture.ask(&mut client, Request::ReportBatch { entries });
    configure(
        &mut fixture,
        "services: {b: {circuit_breaker: {sliding_window: {size: 50}}}, a: {circuit_breaker: {failure_threshold: 6}}}",
    );
    let [a, b, c] = ["a", "b", "b/c"].map(|name| fixture.service(&mut client, name).window.failed);
    assert_eq!((a, b, c), (5, 0, 0), "a policy holds for all below its service");
    let more = vec![entry("a", CallReport::failure("connect"), 1), entry("b/c", CallReport::failure("connect"), 3)];
    fixture.ask(&mut client, Request::ReportBatch { entries: more });
    assert_eq!(fixture.service(&mut client, "a").state, State::Open, "the sixth is enough now");
    assert_eq!(fixture.service(&mut client, "b").window.failed, 3);
}

#[test]
fn reload_keeps_states_and_recovery_follows_the_new_policy() {
    let mut fixture = Fixture::with("circuit_breaker: {backoff: {jitter: none}, ramp: off}");
    let mut root = fixture.connect(Some(0));
    fixture.trip(&mut root, "open");
    fixture.ask(&mut root, operate("held", WireAction::Disable));
    configure(&mut fixture, "circuit_breaker: {success_threshold: 1, ramp: off, sliding_window: {size: 9}}");
    assert_eq!(fixture.service(&mut root, "held").state, State::Disabled);
    fixture.pass(29 * SECOND);
    assert_eq!(fixture.service(&mut root, "open").state, State::Open, "until when was said already");
    fixture.pass(SECOND);
    let permit = fixture.granted(&mut root, "open");
    fixture.report(&mut root, permit, CallReport::success());
    assert_eq!(fixture.service(&mut root, "open").state, State::Closed, "one probe is enough now");
}

#[test]
fn reload_rejects_unlisted_services_and_ignores_invalid_files() {
    let mut fixture = Fixture::with("{}");
    let mut client = fixture.connect(Some(USER));
    fixture.granted(&mut client, "a");
    configure(&mut fixture, "circuit_breaker: {no_such_key: 1}");
    fixture.granted(&mut client, "a");
    configure(&mut fixture, "{unknown_services: refuse, services: {b: {}}}");
    assert_eq!(refused(&fixture.acquire(&mut client, "a")), FailureCode::UnknownService);
    fixture.granted(&mut client, "b");
}

#[test]
fn only_operators_may_ask_for_it_and_some_agents_have_nothing_to_read() {
    let mut fixture = Fixture::new();
    for (uid, expected) in [(USER, FailureCode::NotPermitted), (0, FailureCode::InvalidArgument)] {
        let mut client = fixture.connect(Some(uid));
        assert_eq!(refused(&fixture.ask(&mut client, Request::Reload)), expected);
        assert_eq!(refused(&fixture.ask(&mut client, Request::Log { filter: "debug".into() })), expected);
    }
}

#[test]
fn a_learned_policy_holds_over_a_reload_as_long_as_the_configuration_allows_it() {
    let mut fixture = Fixture::with("circuit_breaker: {tune: {failure_threshold: 3..9}}");
    let mut client = fixture.connect(Some(AGENT));
    let mut failures_until_open = |fixture: &mut Fixture, service: &str| {
        (1..).find(|_| {
            let permit = fixture.granted(&mut client, service);
            fixture.report(&mut client, permit, CallReport::failure("http_503"));
            fixture.service(&mut client, service).state == State::Open
        })
    };
    let service = |name| ServiceName::parse(name).unwrap();
    fixture.driver.apply(fixture.now, Mail::Tune { service: service("a"), policy: "{failure_threshold: 5}" });
    fixture.driver.apply(fixture.now, Mail::Tune { service: service("b"), policy: "{failure_threshold: 5}" });
    assert_eq!(failures_until_open(&mut fixture, "a"), Some(5));
    for (yaml, expected) in [("{tune: {failure_threshold: 3..9}}", 5), ("{tune: {failure_threshold: 7..9}}", 10)] {
        configure(&mut fixture, &format!("circuit_breaker: {yaml}"));
        assert_eq!(
            fixture.driver.engine.config.policy_of(&service("b")).conditions.failure_threshold,
            Some(expected),
            "{yaml}"
        );
    }
}

#[test]
fn a_large_table_is_updated_in_steps_and_the_answer_waits_for_the_last() {
    let mut fixture = Fixture::new();
    fixture.driver.engine.outlets.reload = Some(Arc::default());
    let mut client = fixture.connect(Some(USER));
    let entries = (0..1_000).map(|number| entry(&format!("s{number}"), CallReport::success(), 1)).collect();
    fixture.ask(&mut client, Request::ReportBatch { entries });
    let updated = |fixture: &Fixture| {
        let services = fixture.driver.engine.services().taken();
        services.filter(|(_, service)| service.breaker.policy().conditions.failure_threshold == Some(4)).count()
    };
    let (answer, mut answered) = tokio::sync::oneshot::channel();
    fixture.driver.apply(fixture.now, Mail::Question { uid: Some(0), service: None, request: Request::Reload, answer });
    configure(&mut fixture, "circuit_breaker: {failure_threshold: 4}");
    assert!((1..1_000).contains(&updated(&fixture)) && answered.try_recv().is_err());
    fixture.pass(SECOND);
    assert_eq!(updated(&fixture), 1_000);
    assert!(matches!(answered.try_recv(), Ok(Response::Reloaded(_))));
}
