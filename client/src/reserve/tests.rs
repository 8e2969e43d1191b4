//! The rule, with injected time.

use super::Admission::{Allow, Reject, WaitUntil};
use super::Ending::{Answer, Error};
use super::*;

/// A service and one of its names.
#[derive(Default)]
struct Rule(Reserve, Endpoint);

impl Rule {
    fn admit(&mut self, now: u64, usage: Usage) -> Admission {
        self.0.admit(&mut self.1, ms(now), usage)
    }

    fn end(&mut self, now: u64, usage: Usage, ending: Ending, took: u64) {
        self.0.record_end(&mut self.1, ms(now), usage, ending, ms(took));
    }

    fn share(&mut self, workers: u32, others: u32) -> Option<u32> {
        (0..workers - others).find(|&own| self.admit(0, Usage { workers, total: own + others, ..alone(own) }) != Allow)
    }
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn alone(own: u32) -> Usage {
    Usage { workers: 32, total: own, own, endpoint: own, ..Usage::default() }
}

/// A service that has answered with this latency, while it held `own` of 32 workers.
fn usually(latency: u64, own: u32) -> Rule {
    let mut rule = Rule::default();
    (0..FIRST_SAMPLES).for_each(|_| rule.end(0, alone(own), Answer, latency));
    rule
}

#[test]
fn a_service_holds_three_workers_for_each_spare_one() {
    let shares = [(1, 0), (3, 0), (32, 0), (200, 0), (32, 24), (32, 30), (32, 31)]
        .map(|(workers, others)| usually(10, 0).share(workers, others));
    assert_eq!(shares, [None, Some(2), Some(24), Some(150), Some(6), Some(1), None]);
}

#[test]
fn calls_wait_by_the_usual_latency_and_an_answer_in_time_extends_the_share() {
    for (latency, patience) in [(10, 750), (500, 2_000)] {
        let mut rule = usually(latency, 0);
        let admissions = [0, patience - 1, patience].map(|now| rule.admit(now, alone(24)));
        assert_eq!(admissions, [WaitUntil(ms(patience)), WaitUntil(ms(patience)), Reject]);
        rule.end(patience, alone(23), Answer, latency);
        assert_eq!(rule.share(32, 0), Some(28));
    }
}

#[test]
fn trial_calls_go_at_doubling_intervals_within_the_larger_share() {
    let (mut rule, mut trials) = (usually(10, 0), Vec::new());
    for now in (0..60_000).step_by(250) {
        if rule.admit(now, alone(24 + trials.len() as u32)) == Allow {
            rule.0.record_sent(&mut rule.1, ms(now));
            trials.push(now);
        }
    }
    assert_eq!(trials, [1_500, 3_000, 6_000, 12_000]);
}

#[test]
fn a_batch_or_a_new_service_fills_the_pool_unless_it_has_just_hung() {
    for mut rule in [usually(10, 31), Rule::default()] {
        assert_eq!(rule.share(32, 0), None);
        rule.end(0, alone(31), Error, 1_000);
        assert_eq!(rule.admit(0, alone(31)), WaitUntil(ms(750)));
        rule.end(0, alone(31), Answer, 10);
        assert_eq!(rule.share(32, 0), None);
    }
}

#[test]
fn a_service_that_has_just_been_slow_does_not_get_the_last_worker() {
    let (mut rule, last) = (usually(10, 0), Usage { total: 31, ..alone(0) });
    rule.end(0, last, Error, 1_000);
    assert_eq!([0, 999, 1_000].map(|now| rule.admit(now, last)), [WaitUntil(ms(750)), Reject, Allow]);
}

#[test]
fn a_slowdown_becomes_usual_only_while_the_pool_has_room() {
    for (own, becomes_usual) in [(10, true), (28, false)] {
        let mut rule = usually(10, 0);
        for now in (0..600_000).step_by(100) {
            rule.admit(now, alone(own));
            rule.end(now, alone(own - 1), Answer, 1_500);
        }
        assert_eq!(rule.0.slow() >= ms(1_500), becomes_usual);
    }
}

#[test]
fn a_hanging_name_leaves_a_worker_to_a_prompt_one_whose_answers_do_not_excuse_it() {
    let (mut rule, mut sibling) = (usually(10, 0), Endpoint::default());
    let hanging = Usage { workers: 4, ..alone(2) };
    for (now, admission) in [(1, WaitUntil(ms(751))), (751, Reject)] {
        assert_eq!(rule.0.admit(&mut sibling, ms(now), Usage { endpoint: 0, ..hanging }), Allow);
        rule.0.record_end(&mut sibling, ms(now), hanging, Answer, ms(10));
        assert_eq!(rule.admit(now, hanging), admission);
    }
    assert_eq!(rule.admit(61_000, hanging), Allow, "the sibling is no longer called");
}

#[test]
fn all_names_of_a_slow_service_share_one_wait() {
    let (Rule(mut reserve, _), full) = (usually(10, 0), Usage { endpoint: 0, ..alone(28) });
    let admissions = [0, 700, 750].map(|now| reserve.admit(&mut Endpoint::default(), ms(now), full));
    assert_eq!(admissions, [WaitUntil(ms(750)), WaitUntil(ms(750)), Reject]);
}

#[test]
fn more_calls_than_workers_release_only_their_own_service_until_it_has_room_again() {
    let mut rule = usually(10, 0);
    assert_eq!(rule.admit(0, Usage { total: 80, ..alone(23) }), Allow);
    assert_eq!(rule.admit(0, Usage { waiting: 80, own_waiting: 7, ..alone(24) }), WaitUntil(ms(750)));
    assert_eq!(rule.admit(0, Usage { waiting: 8, own_waiting: 8, ..alone(24) }), Allow);
    assert_eq!([30, 23, 30].map(|own| rule.admit(900, alone(own))), [Allow, Allow, Reject]);
}

#[test]
fn a_task_queue_rejects_only_after_ten_seconds_without_an_answer() {
    let mut rule = usually(10, 0);
    rule.0.is_task_queue = true;
    assert_eq!([0, 10_000].map(|now| rule.admit(now, alone(24))), [WaitUntil(ms(10_000)), Reject]);
    rule.end(10_000, alone(23), Answer, 10_000);
    assert_eq!(rule.admit(10_000, alone(31)), Allow);
}

#[test]
fn a_new_pool_waits_briefly_for_the_first_reply_and_starts_from_it() {
    for (own, share) in [(0, Some(24)), (31, None)] {
        let mut rule = Rule::default();
        let waits = [(0, 23), (0, 24), (250, 24)].map(|(now, own)| rule.0.awaits_agent(ms(now), alone(own)));
        assert_eq!(waits, [None, Some(ms(250)), None]);
        rule.0.adopt(usually(10, own).0.learned());
        rule.0.adopt(Learned { samples: 99, ..Learned::default() });
        assert_eq!((rule.share(32, 0), rule.0.usual), (share, ms(10)));
    }
}

#[test]
fn long_calls_are_usual_if_they_began_beside_the_first_answers() {
    for (began, is_usual) in [(900, true), (1_100, false)] {
        let mut rule = Rule::default();
        (0..FIRST_SAMPLES).for_each(|_| rule.end(1_000, alone(0), Answer, 2));
        (0..20).for_each(|_| rule.end(began + 4_000, alone(0), Answer, 4_000));
        assert_eq!(rule.0.slow() > ms(4_000), is_usual);
    }
}
