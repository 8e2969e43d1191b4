//! Tests when a host's own successful calls forbid a cluster trip (S1), with the boundaries to the millisecond.

use super::*;

/// Two hosts have failed calls, which is reason enough; host 0 has made so many good ones since. All at 10 s.
fn good_calls(count: usize) -> Fixture {
    let fixture = fixture(10, vec![]);
    fixture.until(10_000).call(1, "a", AttemptOutcome::Failed).call(2, "a", AttemptOutcome::Failed);
    calls_well(&fixture, 0, "a", count);
    fixture
}

fn calls_well(fixture: &Fixture, host: usize, service: &str, count: usize) {
    for _ in 0..count {
        fixture.call(host, service, AttemptOutcome::Good);
    }
}

#[test]
fn s1_three_good_calls_of_its_own_keep_a_host_out_however_it_enters() {
    for entered in [started(1), adopted(1)] {
        for (count, expected) in [(2, false), (3, true)] {
            let fixture = good_calls(count);
            fixture.until(10_100).enters(0, "a", entered);
            assert_eq!(breaks(&fixture, "S1"), expected, "{count} good calls");
        }
    }
}

#[test]
fn s1_successes_count_from_their_report_until_whole_buckets_end() {
    for (at, expected) in [(10_009, false), (10_010, true), (10_192, true), (10_193, false)] {
        let fixture = good_calls(3);
        fixture.until(at).enters(0, "a", started(1));
        assert_eq!(breaks(&fixture, "S1"), expected, "at {at} ms");
    }
}

#[test]
fn s1_a_failed_call_of_its_own_is_a_reason_until_it_is_forgotten() {
    for (at, expected) in [(10_330, false), (10_331, true)] {
        let fixture = good_calls(0);
        fixture.call(0, "a", AttemptOutcome::Failed).until(10_250);
        calls_well(&fixture, 0, "a", 3);
        fixture.until(at).enters(0, "a", started(1));
        assert_eq!(breaks(&fixture, "S1"), expected, "at {at} ms");
    }
}

#[test]
fn s1_evidence_from_before_a_close_or_restart_is_forgotten() {
    for (since, expected) in [(9_770, true), (9_771, false)] {
        for closes in [true, false] {
            let fixture = fixture(10, vec![]);
            fixture.until(9_000).enters(0, "a", adopted(1)).lives(1, HostChange::Crashed).until(since);
            fixture.closes(0, "a").lives(1, HostChange::Started).until(10_000);
            let host = usize::from(!closes);
            calls_well(&fixture, host, "a", 3);
            fixture.until(10_100).enters(host, "a", adopted(2));
            assert_eq!(breaks(&fixture, "S1"), expected, "host {host} since {since} ms");
        }
    }
}

#[test]
fn s1_of_more_good_calls_than_are_remembered_the_oldest_are_forgotten() {
    for (count, expected) in [(13, true), (14, false)] {
        let fixture = good_calls(3);
        fixture.until(10_100);
        // The agent has not been told of these.
        calls_well(&fixture, 0, "a", count);
        fixture.enters(0, "a", started(1));
        assert_eq!(breaks(&fixture, "S1"), expected, "{count} more");
    }
}

#[test]
fn s1_a_member_moves_whatever_its_probes_say() {
    let fixture = fixture(10, vec![]);
    fixture.until(5_000).enters(0, "a", adopted(1)).until(10_000);
    calls_well(&fixture, 0, "a", 3);
    fixture.until(10_100).enters(0, "a", adopted(2));
    assert!(!breaks(&fixture, "S1"));
}

#[test]
fn s1_of_what_has_children_nothing_is_promised() {
    let fixture = Fixture::of(&run(3, &["a/x"], vec![]));
    fixture.until(10_000);
    calls_well(&fixture, 0, "a/x", 3);
    fixture.until(10_100).enters(0, "a", adopted(1));
    assert!(!breaks(&fixture, "S1"));
    fixture.enters(0, "a/x", adopted(1));
    assert!(breaks(&fixture, "S1"));
}

#[test]
fn s1_ignores_the_calls_of_a_sick_host() {
    for (outlier, expected) in [(true, false), (false, true)] {
        let fixture = good_calls(3);
        fixture.say(0, HostNotice::Outlier(true)).say(0, HostNotice::Outlier(outlier)).until(10_100).enters(
            0,
            "a",
            started(1),
        );
        assert_eq!(breaks(&fixture, "S1"), expected);
    }
}
