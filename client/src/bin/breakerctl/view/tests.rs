//! The exact texts and documents.
//!
//! Scripts read both, so each is written out whole where it is short, and by its keys where it is long.

use std::time::Duration;

use breaker_client::documents::{AnswerDocument, EventDocument};
use breaker_client::wire::{
    Entry, Evidence, JudgementStatus, Member, OpeningStep, Presence, Reason, Retry, Scope, State,
};
use serde_json::{Value, json};

use super::*;
use crate::screen::Palette;

/// A terminal's default width.
const PLAIN: Screen = Screen { palette: Palette::Plain, width: Some(80) };

fn written(of: &impl serde::Serialize) -> Value {
    serde_json::to_value(of).unwrap()
}

fn rejection(service: &str) -> Rejection {
    Rejection {
        service: service.into(),
        state: State::Open,
        reason: Reason { code: "failure_rate".into(), text: "failure rate 60 % >= 50 %".into() },
        evidence: Evidence::Own,
        retry_after_ms: Some(12_500),
        number: None,
        judged: None,
    }
}

fn permit(id: Option<u64>, standing: Standing) -> Permit {
    Permit { id, standing, lease_ms: 30_000, timeout_us: None, slow_us: None, retry: Retry::Yes }
}

#[test]
fn a_permit_is_printed_so_that_it_can_be_reported() {
    assert_eq!(
        granted("payments", &permit(Some(u64::MAX), Standing::Allowed)),
        "allowed, permit 18446744073709551615\nreport it within 30s: breakerctl report payments OUTCOME --permit \
         18446744073709551615\n"
    );
    let document = written(&AnswerDocument::granted("payments", &permit(Some(u64::MAX), Standing::WouldRefuse), None));
    assert_eq!(document["permit"], "18446744073709551615");
    assert_eq!(document["standing"], "would_refuse");
    assert!(granted("a", &permit(None, Standing::Untracked)).starts_with("allowed (the agent is at a limit"));
    let untracked = written(&AnswerDocument::granted("a", &permit(None, Standing::Untracked), None));
    assert_eq!(untracked["permit"], Value::Null);
}

#[test]
fn rejection_shows_the_breaker_reason_and_retry_time() {
    let own = "rejected: payments is open: failure rate 60 % >= 50 %; retry after 12.5s\n";
    assert_eq!(rejected("payments", &rejection("payments"), Screen::PIPE), own);
    let above = "rejected: parent payments is open: failure rate 60 % >= 50 %; retry after 12.5s\n";
    assert_eq!(rejected("payments/1", &rejection("payments"), Screen::PIPE), above);
    let document = written(&AnswerDocument::rejected("payments", &rejection("payments"), None));
    assert_eq!((&document["allowed"], &document["rejection"]["state"]), (&json!(false), &json!("open")));
}

#[test]
fn rejection_by_the_cluster_shows_its_evidence() {
    let judged = JudgementStatus {
        trips: true,
        scope: Scope::All,
        span_ms: 16_384,
        calls: 80,
        failed: 61,
        failed_needed: 54,
        failing_hosts: 9,
        standing_hosts: 0,
        hosts_needed: 6,
        callers: 20,
        first_hand_good: false,
    };
    let by_cluster =
        Rejection { evidence: Evidence::Cluster, number: Some(3), judged: Some(judged), ..rejection("payments") };
    let expected = "\
rejected: payments is open: failure rate 60 % >= 50 %; retry after 12.5s
  evidence calls on this host and its peers, cluster trip 3: 61 of 80 calls
           failed in 16.3s (threshold 54) on 9 of 20 hosts (threshold 6)
";
    assert_eq!(rejected("payments", &by_cluster, PLAIN), expected);
    let document = written(&AnswerDocument::rejected("payments", &by_cluster, None));
    assert_eq!((&document["rejection"]["number"], &document["rejection"]["evidence"]), (&json!(3), &json!("cluster")));
    assert_eq!(document["rejection"]["judged"]["failing_hosts"], 9);
    let by_breakers = JudgementStatus { failed: 29, standing_hosts: 9, ..judged };
    let by_breakers = Rejection { judged: Some(by_breakers), ..by_cluster.clone() };
    let expected = "breakers tripped on 9 of 20 hosts (threshold 6); 29 of 80 calls failed in 16.3s\n";
    let text = rejected("payments", &by_breakers, Screen::PIPE);
    assert!(text.ends_with(expected), "{text}");
    let on_peer_reports = Rejection { evidence: Evidence::Hearsay, ..by_cluster };
    let expected = "\n  evidence calls on other hosts, cluster trip 3: 61 of 80 calls";
    assert!(rejected("payments", &on_peer_reports, PLAIN).contains(expected));
}

#[test]
fn a_receipt_says_what_became_of_the_report() {
    let of = |counted, dropped, untracked| receipt(&Receipt { counted, dropped, untracked });
    assert_eq!(of(1, 0, 0), "counted\n");
    assert!(of(0, 1, 0).starts_with("not counted: the report is late"));
    assert!(of(0, 0, 1).starts_with("not counted: the agent does not track"));
}

#[test]
fn an_action_says_what_it_did_and_for_how_long() {
    let of = |action, lasting| {
        operated(
            &Operation { service: "a".into(), action, lasting, reason: None },
            Reach::Host,
            false,
            &Applied::new(&[], &[], &[]),
            FULLY_ENFORCED_PPM,
            PLAIN,
        )
    };
    assert_eq!(
        of(Action::ForceOpen, Some(Duration::from_secs(600))),
        "a is forced open on this host for 10m: all calls are rejected.\n"
    );
    assert!(of(Action::MetricsOnly, None).starts_with("a is in metrics-only mode on this host with no expiry:"));
    assert_eq!(of(Action::ForceClose, None), "The breaker of a is closed on this host; any override is removed.\n");
}

#[test]
fn force_open_does_not_claim_rejections_that_the_policy_does_not_enforce() {
    let operation = Operation { service: "a".into(), action: Action::ForceOpen, lasting: None, reason: None };
    let of = |enforced_ppm| operated(&operation, Reach::Host, false, &Applied::new(&[], &[], &[]), enforced_ppm, PLAIN);
    assert!(of(0).contains("shadow mode rejects no calls"), "{}", of(0));
    assert!(of(250_000).contains("only a share"), "{}", of(250_000));
}

#[test]
fn an_event_is_one_line_and_one_flat_document() {
    let at = SystemTime::UNIX_EPOCH + Duration::from_millis(1_500);
    let reason = Reason { code: "failure_rate".into(), text: "failure\nrate".into() };
    let transition = Event::Transition {
        service: "a".into(),
        from: State::Closed,
        to: State::Open,
        reason,
        retry_after_ms: Some(30_000),
    };
    let line = "1970-01-01T00:00:01.500Z  a: closed -> open: failure?rate; retry after 30s\n";
    assert_eq!(event(at, &transition, ""), line);
    let document = written(&EventDocument::now(&transition, at));
    assert_eq!(document["at"], "1970-01-01T00:00:01.500Z");
    assert_eq!(document["transition"]["to"], "open");
    assert!(event(at, &Event::Missed { events: 3 }, "").contains("3 events were dropped"));
}

#[test]
fn cluster_trip_steps_use_the_wording_of_status() {
    let judged = JudgementStatus {
        trips: true,
        scope: Scope::Zone,
        span_ms: 256,
        calls: 40,
        failed: 31,
        failed_needed: 30,
        failing_hosts: 4,
        standing_hosts: 0,
        hosts_needed: 2,
        callers: 5,
        first_hand_good: false,
    };
    let entered = |how, from, evidence| OpeningStep::Entered { how, from, evidence, judged };
    let calls = "31 of 40 calls failed in 256ms (threshold 30) on 4 of 5 hosts in this zone (threshold 2)";
    let reason = Reason { code: "probes_succeeded".into(), text: "3 probes succeeded".into() };
    let steps = [
        (entered(Entry::Started, None, Evidence::Cluster), format!(" started: {calls}")),
        (entered(Entry::Joined, Some(2), Evidence::Cluster), format!(" joined, from trip 2: {calls}")),
        (entered(Entry::Adopted, None, Evidence::Hearsay), format!(" adopted on peer reports: {calls}")),
        (
            OpeningStep::Capped { refused: 4, used: 8 },
            " not joined: 4 of 8 services are already open on peer reports alone".to_owned(),
        ),
        (OpeningStep::HalfOpen, ", probing".to_owned()),
        (OpeningStep::ProbeClaimed { probe: 2 }, ", probe 2 claimed".to_owned()),
        (OpeningStep::ProbeOver { probe: 2, good: true }, ", probe 2 succeeded".to_owned()),
        (OpeningStep::ProbeOver { probe: 2, good: false }, ", probe 2 failed".to_owned()),
        (OpeningStep::Left { reason }, " closed: 3 probes succeeded".to_owned()),
    ];
    for (step, text) in steps {
        let step = Event::Opening { service: "pay".into(), number: 3, step };
        assert_eq!(
            event(SystemTime::UNIX_EPOCH, &step, ""),
            format!("1970-01-01T00:00:00.000Z  pay: cluster trip 3{text}\n")
        );
    }
    let probe =
        Event::Opening { service: "a".into(), number: 3, step: OpeningStep::ProbeOver { probe: 2, good: true } };
    let document = written(&EventDocument::now(&probe, SystemTime::UNIX_EPOCH));
    assert_eq!(document["opening"]["step"]["probe_over"], json!({ "probe": 2, "good": true }));
}

#[test]
fn ramp_event_names_its_number_as_the_target() {
    let of = |share_ppm, why| event(SystemTime::UNIX_EPOCH, &Event::Share { service: "a".into(), share_ppm, why }, "");
    assert!(of(340_000, ShareChange::Borne).ends_with("a: ramping up: target share 34%\n"));
    assert!(of(1_000_000, ShareChange::Borne).ends_with("100%; calls in flight may still be limited\n"));
    assert!(of(250_000, ShareChange::Delay).ends_with("ramping down: target share 25%, because latency rose\n"));
}

#[test]
fn an_agent_that_knows_no_peer_says_that_its_count_may_be_too_low() {
    let member = |node: &str, presence| Member {
        node: node.into(),
        zone: None,
        address: String::new(),
        incarnation: 1,
        presence,
        heard_ms: None,
        digests: 0,
    };
    let members = [member("a", Presence::Myself), member("b", Presence::Silent), member("c", Presence::Left)];
    let notices = [Reason { code: "seeds_unreached".into(), text: "0 of 2 seeds".into() }];
    let applied = Applied::new(&members, &members[1..2], &notices);
    assert_eq!(confirmations(&applied), "Applied on 1 of 2 hosts; not confirmed by b.");
    assert_eq!(applied.isolated, None);
    assert_eq!(Applied::new(&members[..1], &[], &notices).isolated.as_deref(), Some("0 of 2 seeds"));
    let notices = [Reason { code: "hosts_missing".into(), text: "d vanished".into() }];
    assert_eq!(Applied::new(&members, &[], &notices).isolated.as_deref(), Some("d vanished"));
}
