//! Tests each threshold of the quorum rule at its boundary, and the purpose of each protection.

use std::time::Duration;

use super::{Criteria, Judgement, Scope, Witness, judge};
use crate::calls::spans::{SPANS, Span, Spans, span};
use crate::policy::Rate;
use crate::switches::RuleSwitches;

const BAR: Criteria = Criteria {
    trips_by_rate: true,
    threshold: Rate::percent(50),
    minimum: 20,
    shortest_span: 2,
    switches: RuleSwitches::ON,
    is_corroborated: false,
};

/// Returns the same counts in every span, as if all calls had just been made.
const fn now(calls: u32, failed: u32) -> Spans {
    [Span { calls, failed }; SPANS]
}

const NONE: Spans = now(0, 0);

fn witness(spans: &Spans) -> Witness<'static> {
    let (age, zone) = (Duration::ZERO, None);
    Witness { spans: *spans, age, zone, rate: 0, tripped: false, in_cluster_trip: false, myself: false }
}

fn judged(witnesses: &[Witness<'_>]) -> Judgement {
    judge(&BAR, None, witnesses)
}

fn without(rule: &str) -> Criteria {
    let mut switches = RuleSwitches::ON;
    *switches.named(rule).unwrap() = false;
    Criteria { switches, ..BAR }
}

#[test]
fn it_takes_the_threshold_and_one_and_a_half_roots_of_the_calls() {
    // 40 calls: 20 + 1.5 x 6.32 = 29.49.
    let (more, less) = (now(20, 15), now(20, 14));
    assert!(judged(&[witness(&more), witness(&more)]).trips);
    let missed = judged(&[witness(&more), witness(&less)]);
    assert!(!missed.trips);
    assert_eq!((missed.calls, missed.failed, missed.failed_needed), (40, 29, 30));
    assert!(judge(&without("margin"), None, &[witness(&now(20, 10)), witness(&now(20, 10))]).trips);
    assert!(!judge(&without("margin"), None, &[witness(&now(20, 10)), witness(&now(20, 9))]).trips);
}

#[test]
fn a_high_threshold_can_be_reached() {
    let needed = |percent, calls| Criteria { threshold: Rate::percent(percent), ..BAR }.failed_needed(calls);
    assert_eq!([50, 80, 90, 95, 100].map(|percent| needed(percent, 20)), [17, 19, 20, 20, 20]);
    assert_eq!([50, 80, 90, 95, 100].map(|percent| needed(percent, 10_000)), [5_150, 8_150, 9_150, 9_650, 10_000]);
    assert_eq!((needed(50, 0), needed(1, 1)), (0, 1));
    assert!(needed(100, u64::MAX) > 0, "no count overflows it");
}

#[test]
fn shortest_span_with_enough_calls_is_judged() {
    let mut spans = NONE;
    spans[3] = Span { calls: 9, failed: 9 };
    spans[4] = Span { calls: 10, failed: 10 };
    spans[5..].fill(Span { calls: 500, failed: 10 });
    let judged_at = |minimum| judge(&Criteria { minimum, ..BAR }, None, &[witness(&spans), witness(&spans)]);
    assert_eq!((judged_at(18).span, judged_at(18).trips), (span(3), true));
    // Of 20 calls 17 have to fail, and 18 have.
    assert_eq!((judged_at(20).span, judged_at(20).trips), (span(3), true));
    assert_eq!((judged_at(24).span, judged_at(24).trips), (span(4), true));
    assert_eq!((judged_at(26).span, judged_at(26).trips), (span(5), false));
    assert_eq!((judged_at(1_001).span, judged_at(1_001).trips), (span(6), false), "none has enough: the longest");
    let shorter = Criteria { shortest_span: 3, ..BAR };
    assert_eq!(judge(&shorter, None, &[witness(&now(50, 50)), witness(&now(50, 50))]).span, span(3));
    let past_the_last = Criteria { shortest_span: SPANS, ..BAR };
    assert_eq!(judge(&past_the_last, None, &[witness(&now(50, 50))]).span, span(6));
}

#[test]
fn it_takes_two_hosts_and_three_in_ten_of_those_expected() {
    let (bad, good) = (now(20, 20), now(1, 0));
    for (callers, needed) in [(2, 2), (6, 2), (7, 3), (10, 3), (11, 4), (100, 30)] {
        let crowd = |failing| -> Vec<Witness<'_>> {
            (0..callers).map(|host| witness(if host < failing { &bad } else { &good })).collect()
        };
        assert!(judged(&crowd(needed)).trips, "{needed} of {callers}");
        let missed = judged(&crowd(needed - 1));
        assert!(!missed.trips, "{} of {callers}", needed - 1);
        assert_eq!((missed.failing_hosts, missed.hosts_needed), (needed as u32 - 1, needed as u32));
        assert_eq!(missed.callers, callers as u32);
    }
    assert!(judge(&without("quorum"), None, &[witness(&bad), witness(&good)]).trips);
}

// Three of a hundred hosts make nearly all calls, and fail. No other host is expected to call in so short a span.
#[test]
fn few_busy_hosts_are_no_quorum_among_infrequent_callers() {
    let bad = now(100, 100);
    let busy = Witness { rate: 300_000, ..witness(&bad) };
    let mut witnesses = vec![Witness { rate: 15, ..witness(&NONE) }; 97];
    witnesses.extend([busy; 3]);
    let missed = judged(&witnesses);
    assert!(!missed.trips);
    assert_eq!((missed.failing_hosts, missed.hosts_needed), (3, 30));
}

// Five of a hundred make all their calls of a minute at once, and fail.
#[test]
fn bursty_caller_counts_as_one_host() {
    let burst = now(20, 20);
    let mut witnesses = vec![Witness { rate: 300, ..witness(&NONE) }; 95];
    witnesses.extend([Witness { rate: 300, ..witness(&burst) }; 5]);
    let missed = judged(&witnesses);
    assert_eq!((missed.trips, missed.failing_hosts, missed.hosts_needed), (false, 5, 30));
}

// A hundred hosts call once a minute. In 16 s about 27 of them call, and all fail. The others have no call to make.
#[test]
fn infrequent_callers_represent_those_without_a_call() {
    let mut once = now(1, 1);
    once[..5].fill(Span::default());
    let crowd = |failing| -> Vec<Witness<'_>> {
        let seldom = |spans| Witness { rate: 16, ..witness(spans) };
        (0..100).map(|host| seldom(if host < failing { &once } else { &NONE })).collect()
    };
    let found = judged(&crowd(27));
    assert_eq!((found.span, found.calls, found.failed, found.trips), (span(5), 27, 27, true));
    assert!(!judged(&crowd(20)).trips, "the silence of the others counts");
}

// Healthy hosts send little: two of six fail, and the others publish only their rates.
#[test]
fn silent_healthy_hosts_outweigh_two_failing_ones() {
    let bad = now(20, 20);
    let mut witnesses = vec![Witness { rate: 78_125, age: Duration::MAX, ..witness(&NONE) }; 4];
    witnesses.extend([witness(&bad); 2]);
    let found = judged(&witnesses);
    assert_eq!((found.calls, found.failed, found.trips), (40 + 4 * 20 - 2, 40, false), "spare calls make up for two");
    let deaf_to_it = judge(&without("silence"), None, &witnesses);
    assert_eq!((deaf_to_it.calls, deaf_to_it.failed, deaf_to_it.trips), (40, 40, true));
}

#[test]
fn own_silence_and_silence_in_a_trip_imply_no_successes() {
    let bad = now(20, 20);
    let silent = Witness { rate: 100_000, ..witness(&NONE) };
    let busy = Witness { rate: 78_125, ..witness(&bad) };
    let with = |third| judged(&[busy, busy, third]);
    assert_eq!(with(silent).calls, 40 + 25);
    assert_eq!(with(Witness { in_cluster_trip: true, ..silent }).calls, 40);
    assert_eq!(with(Witness { myself: true, ..silent }).calls, 40);
    assert_eq!(with(Witness { age: Duration::MAX, ..silent }).calls, 40 + 25);
}

#[test]
fn three_tripped_hosts_in_ten_trip_the_cluster() {
    let crowd = |tripped: usize, age| -> Vec<Witness<'_>> {
        (0..10).map(|host| Witness { tripped: host < tripped, age, ..witness(&NONE) }).collect()
    };
    assert!(judged(&crowd(3, Duration::ZERO)).trips);
    assert!(!judged(&crowd(2, Duration::ZERO)).trips);
    let limit = span(SPANS - 1);
    assert!(judged(&crowd(3, limit.saturating_sub(Duration::from_nanos(1)))).trips);
    assert_eq!(judged(&crowd(3, limit)).callers, 0, "too old to be callers even");
}

#[test]
fn first_hand_good_needs_three_calls_below_half_the_threshold() {
    let bad = now(40, 40);
    let first_hand = |criteria: &Criteria, calls, failed| {
        let own = now(calls, failed);
        judge(criteria, None, &[Witness { myself: true, ..witness(&own) }, witness(&bad)]).first_hand_good
    };
    assert!(first_hand(&BAR, 3, 0) && first_hand(&BAR, 5, 1));
    assert!(!first_hand(&BAR, 2, 0) && !first_hand(&BAR, 4, 1));
    assert!(!first_hand(&without("first_hand"), 3, 0));
    // The earlier successes are only in spans longer than the judged one.
    let mut own = now(2, 2);
    own[3..].fill(Span { calls: 1_000, failed: 2 });
    let found = judged(&[Witness { myself: true, ..witness(&own) }, witness(&bad), witness(&bad)]);
    assert_eq!((found.span, found.first_hand_good), (span(2), false));
}

fn zones<'a>(hosts: &[(usize, &'a str, &'a Spans)]) -> Vec<Witness<'a>> {
    let of = |(count, zone, spans): &(usize, &'a str, &'a Spans)| {
        std::iter::repeat_n(Witness { zone: Some(*zone), ..witness(spans) }, *count)
    };
    hosts.iter().flat_map(of).collect()
}

#[test]
fn a_zones_trouble_stays_there_however_large_the_zone_is() {
    let (bad, fair, unlucky) = (now(10, 10), now(10, 1), now(2, 1));
    let witnesses = zones(&[(14, "east", &bad), (5, "west", &fair), (1, "west", &unlucky)]);
    let (east, west) = (judge(&BAR, Some("east"), &witnesses), judge(&BAR, Some("west"), &witnesses));
    assert_eq!((east.trips, east.scope, east.callers), (true, Scope::Zone, 14));
    assert_eq!((west.trips, west.scope, west.callers), (false, Scope::Zone, 6));
}

#[test]
fn a_zone_with_two_callers_judges_with_all_others() {
    let bad = now(10, 10);
    let witnesses = zones(&[(4, "east", &bad), (2, "west", &NONE)]);
    let west = judge(&BAR, Some("west"), &witnesses);
    assert_eq!((west.trips, west.scope, west.callers), (true, Scope::All, 6));
}

#[test]
fn one_zone_or_none_at_all_is_judged_once() {
    let bad = now(20, 20);
    assert_eq!(judged(&[witness(&bad), witness(&bad)]).scope, Scope::All);
    let witnesses = zones(&[(2, "east", &bad)]);
    assert_eq!(judge(&BAR, Some("east"), &witnesses).scope, Scope::All);
    assert_eq!(judge(&BAR, Some("west"), &witnesses).scope, Scope::All);
    let nobody = judge(&BAR, None, &[]);
    assert_eq!((nobody.trips, nobody.callers, nobody.calls, nobody.span), (false, 0, 0, span(6)));
}

#[test]
fn more_than_anybody_can_have_called_overflows_nothing() {
    let most = now(u32::MAX, u32::MAX);
    let loud = Witness { rate: u32::MAX, ..witness(&most) };
    let aged = Witness { age: Duration::from_millis(10), ..loud };
    assert!(judged(&vec![loud; 5_000]).trips);
    assert!(judged(&vec![aged; 5_000]).trips);
    let more_failed_than_called = now(0, u32::MAX);
    assert_eq!(judged(&[witness(&more_failed_than_called); 3]).failed, 0);
}

#[test]
fn after_a_trip_in_another_pool_four_failures_on_two_hosts_suffice() {
    let trips = |witnesses: &[Witness<'_>]| judge(&BAR.corroborated(), None, witnesses).trips;
    let (idle, failing) = (witness(&NONE), |calls| witness(&now(calls, calls)));
    assert!(trips(&[[failing(2); 2].as_slice(), &[idle; 30]].concat()));
    assert!(!trips(&[failing(2), failing(1)]));
    assert!(!trips(&[failing(9), idle]), "one host does not decide for others");
    assert!(trips(&[failing(4)]), "but the only caller decides for itself");
    assert!(!trips(&[failing(2), failing(2), witness(&now(3, 0))]), "successes win");
}
