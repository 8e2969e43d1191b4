//! Tests the invariants that apply while a service recovers: on the ramp, and at the end of a cluster trip.

use breaker_agent::core::policy::Rate;
use breaker_agent::core::recovery::ramp::StepCause;

use super::*;

fn share(percent: u32) -> Notice {
    Notice::Share { share: Rate::percent(percent), why: StepCause::Borne }
}

/// Returns `hosts` hosts that have been ramping since 5 s, at this share.
fn ramping(hosts: usize, percent: u32) -> Fixture {
    let fixture = fixture(hosts, vec![]);
    fixture.until(5_000);
    for host in 0..hosts {
        fixture.changes(host, "a", StateKind::Ramping).notice(host, "a", &share(percent));
    }
    fixture
}

#[test]
fn s5_a_ramp_permits_its_share_and_what_was_saved_up() {
    for (calls, expected) in [(6, false), (7, true)] {
        let fixture = ramping(2, 50);
        for _ in 0..calls {
            fixture.call(0, "a", AttemptOutcome::Good);
        }
        assert_eq!(breaks(&fixture, "S5"), expected, "{calls} calls for as many questions, at a half");
    }
}

#[tokio::test]
async fn s5_only_a_success_since_the_trip_exempts_a_request_from_the_share() {
    for (has_scope, succeeds_again, expected) in [(true, true, false), (true, false, true), (false, true, true)] {
        let fixture = fixture(2, vec![]);
        let request = async {
            fixture.call(0, "a", AttemptOutcome::Good).until(1_000).changes(0, "a", StateKind::Open);
            fixture.until(5_000).changes(0, "a", StateKind::Ramping).notice(0, "a", &share(10));
            for _ in 0..10 {
                fixture.call(0, "a", if succeeds_again { AttemptOutcome::Good } else { AttemptOutcome::Failed });
            }
        };
        crate::world::scopes::run(has_scope, request).await;
        assert_eq!(breaks(&fixture, "S5"), expected, "{has_scope}, {succeeds_again}");
    }
}

#[test]
fn s5_a_new_life_knows_nothing_of_a_share() {
    let fixture = ramping(2, 10);
    fixture.lives(0, HostChange::Crashed).lives(0, HostChange::Started);
    for _ in 0..20 {
        fixture.call(0, "a", AttemptOutcome::Good);
    }
    assert!(!breaks(&fixture, "S5"));
}

#[test]
fn s7_a_share_rises_by_half_and_not_twice_in_a_dwell() {
    for (after, to, expected) in [(300, 15, false), (300, 16, true), (250, 15, true), (100, 5, false)] {
        let fixture = ramping(2, 10);
        fixture.until(5_000 + after).notice(0, "a", &share(to));
        assert_eq!(breaks(&fixture, "S7"), expected, "to {to} % after {after} ms");
    }
}

#[test]
fn l4_no_stage_lasts_longer_than_ten_seconds() {
    let fixture = ramping(2, 10);
    assert!(!breaks(fixture.until(15_900), "L4"));
    assert!(breaks(fixture.until(16_200), "L4"));
}
