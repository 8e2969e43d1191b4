//! What people read, word for word.

use super::*;
use crate::operators::views::HostVerdict;
use crate::wire::{EventId, Evidence, FirstFailure, Known, Operator, ServiceDetails, WindowStatus};

/// Explains a service, with the verdict that an agent would give it.
fn explain(
    status: &ServiceStatus,
    details: Option<&ServiceDetails>,
    rejection: Option<&Rejection>,
    events: &[RecordedEvent],
) -> Vec<String> {
    let summary = Summary { status, details, health: None, drill: None, passwd: "" };
    let verdict = match status.state {
        State::Open | State::HalfOpen => Some(Verdict::Down),
        State::Ramping => Some(Verdict::Recovering),
        _ => summary.is_limited().then_some(Verdict::Degraded),
    };
    let health =
        verdict.map(|verdict| HostVerdict { verdict, lasted_ms: Some(status.since_ms), ..HostVerdict::default() });
    Summary { health, ..summary }.explain(rejection, events, None)
}

fn service(state: State, recovery: Option<Recovery>) -> ServiceStatus {
    ServiceStatus {
        state,
        since_ms: 2_000,
        reason: Some(reason("recovery timeout expired, probing")),
        recovery,
        window: WindowStatus { total: 40, failed: 3, ..WindowStatus::default() },
        ..ServiceStatus::uncalled("payments")
    }
}

fn reason(text: &str) -> Reason {
    Reason { code: "test".into(), text: text.into() }
}

fn history(ago_ms: u64, event: Event) -> RecordedEvent {
    RecordedEvent { id: EventId::default(), ago_ms, event }
}

fn change(ago_ms: u64, from: State, to: State, why: &str) -> RecordedEvent {
    history(
        ago_ms,
        Event::Transition { service: "payments".into(), from, to, reason: reason(why), retry_after_ms: None },
    )
}

fn details(enforced_ppm: u32) -> ServiceDetails {
    ServiceDetails {
        service: "payments".into(),
        known: Known::Called,
        similar: Vec::new(),
        enforced_ppm,
        failures: Vec::new(),
        first_failure: Some(FirstFailure { node: "web-02".into(), kind: Some("http_503".into()), ago_ms: 9_000 }),
        unseen: Vec::new(),
    }
}

#[test]
fn a_service_that_is_probed_still_says_why_it_was_opened() {
    let probed = service(State::HalfOpen, Some(Recovery::Probing { good: 1, needed: 3 }));
    let events = [
        change(90_000, State::Closed, State::Open, "an older trouble"),
        change(80_000, State::HalfOpen, State::Closed, "3 probes decided for closing"),
        change(8_000, State::Closed, State::Open, "10 failures in a row (limit 10)"),
        change(5_000, State::Open, State::HalfOpen, "recovery timeout expired, probing"),
        change(4_000, State::HalfOpen, State::Open, "a probe failed"),
    ];
    assert_eq!(
        explain(&probed, Some(&details(1_000_000)), None, &events),
        [
            "payments: down for 2s.",
            "Calls to payments are rejected, except for probes.",
            "The breaker opened 8s ago: 10 failures in a row (limit 10).",
            "Traffic returns after 3 successful probes (1 so far).",
            "What to do: repair the service, and traffic returns by itself; `breakerctl metrics-only payments --for 10m` \
             allows all calls, but slow ones can then take all workers.",
            "Source: calls on this host.",
            "The first known failure was 9s ago on web-02 (HTTP 503).",
            "The breaker reopened 4s ago: a probe failed.",
        ]
    );
    assert!(!explain(&probed, None, None, &events[..3]).iter().any(|sentence| sentence.contains("reopened")));
}

#[test]
fn a_share_that_was_cut_says_what_cut_it() {
    let ramping = service(State::Ramping, Some(Recovery::Ramping { share_ppm: 250_000, next_ms: 600 }));
    let share = |why| history(300, Event::Share { service: "payments".into(), share_ppm: 250_000, why });
    let said = |why| explain(&ramping, None, None, &[share(why)]).join(" ");
    assert!(said(ShareChange::Delay).contains("target share was cut to 25% 300ms ago, because latency rose."));
    assert!(said(ShareChange::Failures).contains("because calls failed."));
    assert!(said(ShareChange::Borne).ends_with("rose to 25% 300ms ago."));
    assert!(said(ShareChange::Borne).contains("The next increase is in 600ms if calls succeed."));
    let all = history(300, Event::Share { service: "payments".into(), share_ppm: 1_000_000, why: ShareChange::Borne });
    let limited = explain(&ramping, None, None, &[all]).join(" ");
    assert!(limited.contains("25% of calls to payments are allowed."), "{limited}");
    assert!(limited.contains("rose to 100% 300ms ago. The limit on calls in flight allows fewer."), "{limited}");
}

#[test]
fn an_operator_is_named_with_what_ends_the_word() {
    let operator = |ends_in_ms| Some(Operator { uid: 7, reason: Some("deploy".into()), ends_in_ms });
    let forced = ServiceStatus { operator: operator(Some(60_000)), ..service(State::ForcedOpen, None) };
    let said = explain(&forced, None, None, &[]);
    assert_eq!(said[1..3], ["Set by uid 7 2s ago: deploy.", "The override expires in 60s."]);
    let forced = ServiceStatus { operator: operator(None), ..forced };
    assert!(explain(&forced, None, None, &[])[3].contains("breakerctl force-close payments"));
}

#[test]
fn explanation_names_a_rejecting_parent_and_shadow_mode() {
    let rejection = Rejection {
        service: "shop".into(),
        state: State::Open,
        reason: reason("a probe failed"),
        evidence: Evidence::Own,
        retry_after_ms: None,
        number: None,
        judged: None,
    };
    let closed = service(State::Closed, None);
    let said = explain(&closed, None, Some(&rejection), &[]);
    assert_eq!(said[0], "Calls to payments are rejected by its parent shop: a probe failed.");
    let shadow =
        explain(&ServiceStatus { would_refuse: 175, ..service(State::Open, None) }, Some(&details(0)), None, &[]);
    let expected =
        ["Calls to payments are allowed.", "Shadow mode (enforce: 0%): this host would have rejected 175 calls."];
    assert_eq!([&shadow[1], &shadow[4]], expected);
}

#[test]
fn hang_is_explained_in_five_sentences_with_a_quoted_command() {
    let reason = Some(Reason { code: "pool_full".into(), text: "slow calls hold 6 of 8 workers".into() });
    let hanging = ServiceStatus { service: "shop*db".into(), reason, ..service(State::Closed, None) };
    let answer = explain(&hanging, None, None, &[]).into_iter().take(5).collect::<String>();
    for part in ["are limited", "6 of 8 workers", "until the service answers", "metrics-only 'shop*db'"] {
        assert!(answer.contains(part), "{answer}");
    }
}
