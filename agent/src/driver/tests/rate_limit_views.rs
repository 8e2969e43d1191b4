//! What operators see of a rate limit. Its rejections say nothing about the service's health.

use breaker_client::views::Verdict;

use super::*;

const ENDPOINT: &str = "payments/orders";

fn limited(scope: &str, keys: &str) -> (Fixture, Client) {
    let limit = format!("rate_limit: {{calls: 10, per: 1s, scope: {scope}}}");
    let mut fixture = Fixture::with(&format!("services: {{{S}: {{circuit_breaker: {{{limit}, {keys}}}}}}}"));
    let client = fixture.connect(Some(OPERATOR));
    (fixture, client)
}

/// Asks for 50 calls a second, and reports the allowed ones.
fn call(fixture: &mut Fixture, client: &mut Client, service: &str, calls: u32) {
    for _ in 0..calls {
        if let Response::Granted(Permit { id: Some(permit), .. }) = fixture.acquire(client, service) {
            fixture.report(client, permit, CallReport::success().took(Duration::from_millis(1)));
        }
        fixture.pass(Duration::from_millis(20));
    }
}

fn explained(fixture: &mut Fixture, service: &str) -> String {
    fixture.driver.explanation(fixture.now, None, service).unwrap().sentences("").join("\n")
}

#[test]
fn rejections_leave_the_service_healthy() {
    for keys in ["", "max_concurrent: 5", "enforce: 0%", "enforce: 0%, max_concurrent: 5"] {
        let (mut fixture, mut client) = limited("cluster", keys);
        call(&mut fixture, &mut client, S, 1_000);
        let status = fixture.service(&mut client, S);
        assert!(status.rejected + status.would_refuse > 700, "{keys}: {status:?}");
        assert_eq!(fixture.driver.own_verdicts(fixture.now, S)[0].verdict, Verdict::Healthy, "{keys}");
        let measures = fixture.driver.queries().measures(fixture.now, None).services.remove(0);
        assert_eq!((measures.rate_limited, measures.limit, measures.warning), (Some(status.rejected), None, None));
        let stats = measures.outage_stats;
        assert_eq!((stats.rejected, stats.unenforced, stats.prevented_ppm), ([0; 4], status.would_refuse, 0), "{keys}");
        assert!(fixture.driver.recorder.ledger().latest(&measures.service).is_none(), "{keys}");
    }
}

#[test]
fn explain_says_the_same_between_two_permits() {
    let (mut fixture, mut client) = limited("cluster", "");
    call(&mut fixture, &mut client, ENDPOINT, 200);
    for _ in 0..10 {
        call(&mut fixture, &mut client, ENDPOINT, 1);
        let text = explained(&mut fixture, ENDPOINT);
        assert!(text.contains("Calls to payments/orders beyond the rate limit of payments are rejected."), "{text}");
        assert!(text.contains("What to do: raise rate_limit"), "{text}");
        assert!(text.contains("Rate limit: 10 calls per 1s for all of payments; "), "{text}");
        assert!(text.contains("and has a share of 10."), "{text}");
    }
    fixture.pass(120 * SECOND);
    let text = explained(&mut fixture, S);
    assert!(
        text.contains("Calls to payments are allowed up to its rate limit.") && !text.contains("What to"),
        "{text}"
    );
}

#[test]
fn a_limit_that_is_not_enforced_says_so() {
    for keys in ["enforce: 0%", ""] {
        let (mut fixture, mut client) = limited("cluster", keys);
        if keys.is_empty() {
            fixture.ask(&mut client, operate(S, WireAction::MetricsOnly));
        }
        call(&mut fixture, &mut client, ENDPOINT, 200);
        let text = explained(&mut fixture, ENDPOINT);
        assert!(text.contains("Calls to payments/orders are allowed.") && text.contains("(not enforced)"), "{text}");
    }
}

#[test]
fn a_limit_of_each_host_has_no_share() {
    let (mut fixture, mut client) = limited("host", "");
    call(&mut fixture, &mut client, S, 1);
    let text = explained(&mut fixture, S);
    assert!(text.contains("Rate limit: 10 calls per 1s on each host; 1 used in the last period."), "{text}");
}

#[test]
fn an_untracked_name_shows_its_limit_and_another_name_shows_none() {
    let (mut fixture, mut client) = limited("cluster", "");
    assert!(explained(&mut fixture, ENDPOINT).contains("Rate limit: 10 calls per 1s for all of payments; 0 used"));
    call(&mut fixture, &mut client, "other", 1);
    assert!(!explained(&mut fixture, "other").contains("limit"));
    assert_eq!(fixture.driver.queries().rate_limits(fixture.now, None), []);
    assert_eq!(fixture.driver.queries().measures(fixture.now, None).services[0].rate_limited, None);
}
