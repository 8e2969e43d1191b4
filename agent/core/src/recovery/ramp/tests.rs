//! Tests the ramp's properties for any outcomes and peer reports, and its reactions to delays, failures and silence.

use proptest::prelude::*;

use std::sync::Arc;

use super::*;
use crate::baseline::Hits;
use crate::reason::Reason;
use crate::switches::RuleSwitches;

mod callers;

fn met(failed: bool) -> CallEnd {
    if failed { CallEnd::Failure } else { CallEnd::Success }
}

fn times(share: Rate, change: i64) -> Rate {
    Level::of(share).changed_by(change).share()
}

fn at(ms: u64) -> MonoTime {
    MonoTime::from_millis(ms)
}

fn start(share: Rate) -> RampStart {
    RampStart {
        is_shared: false,
        share,
        steps: None,
        reference: None,
        baseline: Duration::from_millis(20),
        usual: UsualLatency::default(),
        hits: Hits::default(),
        usually_failing: Rate::default(),
        harmless: Rate::default(),
        dwell: DWELL,
        credit: 0,
        switches: RuleSwitches::ON,
    }
}

fn ramp(share: u32) -> Ramp {
    Ramp::begin(at(0), start(Rate::percent(share)))
}

const LIMITS: CallLimits = CallLimits { timeout: Some(Duration::from_millis(500)), lease: Duration::from_secs(30) };

/// A fresh peer report.
fn heard(delay: u32, failed: u32) -> PeerRamp {
    let seen = (0..10).fold(Delays::default(), |seen, _| seen + Delays::delayed_by(delay));
    PeerRamp {
        share: Rate::percent(20),
        seen: Delays { failed, ..seen },
        baseline: Duration::from_millis(20),
        age: Duration::from_millis(10),
        lasted: Duration::ZERO,
    }
}

/// Checks the ramp every tenth of a second, and returns the resulting steps with their times.
fn look(ramp: &mut Ramp, ms: std::ops::Range<u64>, heard: &[PeerRamp]) -> Vec<(u64, RampStep)> {
    ms.step_by(100).filter_map(|ms| Some((ms, ramp.look(at(ms), heard)?))).collect()
}

/// Something that happens to a ramp.
#[derive(Clone, Debug)]
enum Step {
    Ask,
    /// The n-th call in flight ends.
    End(usize, bool),
    Wait(u64),
    /// Peers report this delay, and this many failures in ten calls.
    Hear(u32, u32),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => Just(Step::Ask),
        2 => (0..8_usize, any::<bool>()).prop_map(|(which, failed)| Step::End(which, failed)),
        3 => (1..300_u64).prop_map(Step::Wait),
        1 => (0..1_500_u32, 0..=10_u32).prop_map(|(delay, failed)| Step::Hear(delay, failed)),
    ];
    prop::collection::vec(step, 1..400)
}

proptest! {
    /// A share rises by at most one step per dwell (S7). It allows at most its part of the acquires, plus one call
    /// (S5).
    #[test]
    fn share_rises_one_step_per_dwell_and_bounds_the_calls(steps in steps()) {
        let (mut ramp, mut now, mut number, mut out, mut peers) = (ramp(5), 0, 0, Vec::new(), Vec::new());
        let (mut rose, mut owed) = (at(0), 1_000_000_u64);
        for step in steps {
            match step {
                Step::Ask => {
                    ramp.asked(at(0), false, 100_000, None);
                    owed += u64::from(ramp.share().ppm());
                    if ramp.admits(1_000).is_ok() {
                        number += 1;
                        ramp.granted(at(now), number, LIMITS);
                        out.push((number, now));
                        prop_assert!(owed >= 1_000_000, "one more than its share");
                        owed -= 1_000_000;
                    }
                    owed = owed.min(2_000_000);
                }
                Step::End(which, failed) => {
                    if which < out.len() {
                        let (call, began) = out.remove(which);
                        prop_assert!(ramp.ended(at(now), call, met(failed)) || now - began >= 10_000);
                    }
                }
                Step::Wait(ms) => now += ms,
                Step::Hear(delay, failed) => peers = vec![heard(delay, failed); 3],
            }
            let before = ramp.share();
            if at(now) >= ramp.next_look() && ramp.look(at(now), &peers).is_some() && ramp.share() > before {
                prop_assert!(at(now).since(rose) >= DWELL, "twice in a dwell");
                prop_assert!(ramp.share() <= times(before, STEP_MAX));
                rose = at(now);
            }
        }
    }
}

proptest! {
    /// No silence, delay or failure, here or on peers, holds a share for longer than the longest stage plus a dwell
    /// (L4).
    #[test]
    fn nothing_holds_a_stage_longer_than_it_may_last(
        seconds in prop::collection::vec((0..1_500_u32, 0..=10_u32, 0..4_u64, any::<bool>()), 30..60),
        are_others_there in any::<bool>(),
    ) {
        let (mut ramp, mut since, mut number) = (ramp(10), 0, 0);
        for (second, (delay, failed, calls, fails)) in (0..).zip(seconds) {
            let peers = if are_others_there { vec![heard(delay, failed); 3] } else { Vec::new() };
            for ms in (1_000 * second..1_000 * (second + 1)).step_by(100) {
                if ms % 1_000 == 0 {
                    for _ in 0..calls {
                        number += 1;
                        ramp.granted(at(ms), number, LIMITS);
                        ramp.ended(at(ms), number, met(fails));
                    }
                }
                match ramp.look(at(ms), &peers) {
                    Some(RampStep::To { .. }) => since = ms,
                    Some(RampStep::Done | RampStep::Needless { .. } | RampStep::Failed) => return Ok(()),
                    None => {}
                }
                let longest = STAGE_MAX + DWELL;
                prop_assert!(ramp.share() == Rate::ALL || at(ms).since(at(since)) <= longest, "{} since {since}", ramp.share());
            }
        }
    }
}

#[test]
fn undelayed_ramp_ends_ten_seconds_after_its_eighth_step() {
    let mut ramp = ramp(5);
    let moves = look(&mut ramp, 0..60_000, &[heard(0, 0)]);
    let full = moves.iter().position(|(_, then)| matches!(then, RampStep::To { share: Rate::ALL, .. }));
    assert_eq!(full, Some(7), "{moves:?}");
    let (last, then) = moves[8];
    assert_eq!((last - moves[7].0, then), (10_000, RampStep::Done));
}

#[test]
fn the_first_delay_takes_back_the_last_step_and_ends_the_climb() {
    let mut ramp = ramp(20);
    assert_eq!(look(&mut ramp, 0..400, &[heard(0, 0)]).len(), 1);
    assert_eq!(ramp.share(), Rate::percent(30));
    let back = look(&mut ramp, 400..500, &[heard(150, 0)]);
    assert_eq!(
        back,
        [(400, RampStep::To { share: Rate::percent(17), why: StepCause::Delay })],
        "a queue is there already"
    );
    let then = look(&mut ramp, 500..900, &[heard(0, 0)]);
    let [(700, RampStep::To { share, why: StepCause::Borne })] = then[..] else { panic!("{then:?}") };
    assert!(share > Rate::percent(17) && share < Rate::percent(19), "{share}");
}

#[test]
fn unlimited_ramp_steps_back_only_for_an_intolerable_delay() {
    for (after, delay, back) in [(900, 150, false), (900, 900, false), (900, 1_500, true)] {
        let mut ramp = ramp(100);
        (ramp.level, ramp.before) = (Level::UNLIMITED, Level::of(Rate::percent(80)));
        look(&mut ramp, 0..after, &[heard(0, 0)]);
        let moves = look(&mut ramp, after..after + 100, &[heard(delay, 0)]);
        assert_eq!(!moves.is_empty(), back, "{delay} after {after} ms");
    }
}

#[test]
fn three_calls_end_a_climb_only_with_a_long_delay() {
    for (delay, ends) in [(150, false), (350, true)] {
        let mut ramp = ramp(20);
        look(&mut ramp, 0..700, &[heard(0, 0)]);
        let seen = (0..3).fold(Delays::default(), |seen, _| seen + Delays::delayed_by(delay));
        let few = PeerRamp { seen, baseline: Duration::ZERO, age: Duration::ZERO, ..heard(0, 0) };
        assert_eq!(!look(&mut ramp, 700..800, &[few]).is_empty(), ends, "{delay}");
    }
}

/// The probes were unusually slow, so with their latency as the baseline, only a long queue would look like a delay.
#[test]
fn first_calls_and_peers_lower_the_baseline_within_bounds() {
    let baseline = |ramp: &Ramp| ramp.baseline().as_millis();
    let mut ramp = Ramp::begin(at(0), RampStart { baseline: Duration::from_millis(60), ..start(Rate::percent(20)) });
    for (number, met, known) in [(1, CallEnd::Failure, 60), (2, CallEnd::Answer, 60), (3, CallEnd::Success, 45)] {
        ramp.granted(at(100), number, LIMITS);
        ramp.ended(at(125), number, met);
        assert_eq!(baseline(&ramp), known);
    }
    let told = |ms| PeerRamp { baseline: Duration::from_millis(ms), ..heard(0, 0) };
    for (ms, known) in [(50, 45), (0, 45), (40, 40), (1, 30)] {
        ramp.look(at(200), &[told(ms)]);
        assert_eq!(baseline(&ramp), known, "told of {ms}");
    }
    look(&mut ramp, 300..2_000, &[told(40)]);
    ramp.granted(at(2_000), 4, LIMITS);
    ramp.ended(at(2_001), 4, CallEnd::Success);
    assert_eq!(baseline(&ramp), 30, "by now there may be a queue, and calls that were answered by something before it");
}

#[test]
fn latency_as_before_the_outage_is_no_delay() {
    for (before, expected) in [(0, false), (40, true)] {
        let baseline = Duration::from_millis(4);
        let mut ramp = Ramp::begin(
            at(0),
            RampStart {
                baseline,
                usual: UsualLatency { p35: Duration::from_millis(before), ..UsualLatency::default() },
                ..start(Rate::percent(30))
            },
        );
        let mut moves = Vec::new();
        for ms in 0..20_000 {
            ramp.asked(at(0), false, 100_000, None);
            if ms % 10 == 0 && ramp.admits(100_000).is_ok() {
                ramp.granted(at(ms), ms, LIMITS);
            }
            // One in ten is answered as fast as a probe.
            ramp.ended(at(ms), ms.saturating_sub(if ms % 100 < 10 { 4 } else { 40 }), CallEnd::Success);
            if at(ms) >= ramp.next_look() {
                moves.extend(ramp.look(at(ms), &[]));
            }
        }
        let is_held_back = moves.iter().any(|step| matches!(step, RampStep::To { why: StepCause::Delay, .. }));
        assert_eq!(!is_held_back && moves.contains(&RampStep::Done), expected, "{before}: {moves:?}");
    }
}

#[test]
fn a_long_delay_lowers_the_share_and_a_short_one_keeps_it_about() {
    for (delay, expected) in [(0, 1), (250, 0), (900, -1)] {
        let mut ramp = ramp(40);
        ramp.is_climbing = false;
        look(&mut ramp, 0..400, &[heard(delay, 0)]);
        let change = i64::from(ramp.share().ppm()) - 400_000;
        assert_eq!((change / 10_000).signum(), expected, "{delay}: {change}");
    }
}

#[test]
fn growing_delay_lowers_the_share_and_shrinking_delay_raises_it() {
    for (before, delay, rises) in [(150, 150, true), (0, 250, false), (900, 900, false), (1_500, 900, true)] {
        let mut ramp = ramp(40);
        ramp.is_climbing = false;
        look(&mut ramp, 0..400, &[heard(before, 0)]);
        let share = ramp.share();
        look(&mut ramp, 400..700, &[heard(delay, 0)]);
        assert_eq!(ramp.share() > share, rises, "{before}, {delay}: {share}, {}", ramp.share());
    }
}

/// Grants calls that fail at once.
fn fail(ramp: &mut Ramp, ms: u64, numbers: std::ops::Range<u64>) {
    for number in numbers {
        ramp.granted(at(ms), number, LIMITS);
        assert!(ramp.ended(at(ms), number, CallEnd::Failure));
    }
}

/// The service was down only briefly, and has lost half of its capacity.
#[test]
fn a_first_share_that_is_too_much_is_halved() {
    for (first, then) in [(80, 340_000), (23, 195_500)] {
        let mut ramp = ramp(first);
        let moves = look(&mut ramp, 0..200, &[heard(500, 0)]);
        assert_eq!(moves[0].1, RampStep::To { share: Rate::from_ppm(then).unwrap(), why: StepCause::Delay });
    }
}

#[test]
fn excess_failures_cut_an_affected_hosts_share_by_a_fifth() {
    for (own, others, change) in [(0, 0, 1), (1, 0, 1), (0, 9, 0), (1, 9, -1)] {
        let mut ramp = ramp(20);
        assert_eq!(look(&mut ramp, 0..700, &[heard(0, 0); 4]).len(), 2, "what fails from now on was well before");
        let share = ramp.share();
        fail(&mut ramp, 890, 0..own);
        look(&mut ramp, 900..1_000, &[heard(0, others); 4]);
        assert_eq!(ramp.share().cmp(&share) as i32, change, "{own} own ones, {others} of 10 elsewhere");
        assert!(change >= 0 || ramp.share() == times(share, FAILING));
    }
}

#[test]
fn only_load_dependent_failures_keep_the_share_low() {
    // Of 400 calls a second, either all but 160 fail, or three in five.
    for (depends_on_load, expected) in [(true, 400_000..600_000), (false, 1_000_000..1_000_001)] {
        let (mut ramp, mut number, mut shares) = (ramp(100), 0, Vec::new());
        for ms in (0..9_000).step_by(50) {
            let sent = u64::from(ramp.share().ppm()) * 20 / 1_000_000;
            let good = if depends_on_load { sent.min(8) } else { sent * 2 / 5 };
            for call in 0..sent {
                number += 1;
                ramp.granted(at(ms), number, LIMITS);
                ramp.ended(at(ms), number, met(call >= good));
            }
            ramp.look(at(ms), &[]);
            shares.push(ramp.share().ppm());
        }
        let settled = shares[120..].iter().sum::<u32>() / 60;
        assert!(expected.contains(&settled), "{shares:?}");
    }
}

#[test]
fn old_failures_do_not_hold_a_ramp_without_calls() {
    let mut ramp = ramp(80);
    fail(&mut ramp, 290, 0..20);
    look(&mut ramp, 300..400, &[]);
    assert!(ramp.share() < Rate::percent(80));
    look(&mut ramp, 400..8_000, &[]);
    assert_eq!(ramp.share(), Rate::ALL);
}

#[test]
fn hanging_calls_end_the_climb_unless_peers_are_healthy() {
    for (peers, goes_back) in [(vec![], true), (vec![heard(0, 0)], false)] {
        let mut ramp = ramp(50);
        (1..=3).for_each(|number| ramp.granted(at(0), number, LIMITS));
        assert!(look(&mut ramp, 0..100, &peers).is_empty(), "a tenth of what can be borne is not over");
        assert_eq!(ramp.look(at(100), &peers).is_some(), goes_back);
    }
}

#[test]
fn check_without_acquire_passes_only_at_full_share() {
    let (mut all, part) = (ramp(100), ramp(50));
    assert_eq!((all.admits(1_000), part.admits(1_000)), (Ok(()), Err(Reason::Ramping { share: part.share() })));
    all.granted(at(0), 1, LIMITS);
    assert_eq!(all.admits(1_000), Ok(()));
}

#[test]
fn share_grows_when_idle_but_waits_for_calls_in_flight() {
    let mut silent = ramp(10);
    let moves = look(&mut silent, 0..2_000, &[]);
    assert!(matches!(moves[5], (1_800, RampStep::To { share: Rate::ALL, .. })), "{moves:?}");
    let mut waits = Ramp::begin(at(0), RampStart { baseline: Duration::from_millis(100), ..start(Rate::percent(10)) });
    waits.granted(at(0), 1, CallLimits { timeout: None, ..LIMITS });
    look(&mut waits, 0..1_000, &[]);
    assert!(waits.share() < Rate::percent(11), "{}", waits.share());
}

#[test]
fn given_steps_are_taken_one_after_the_other_and_back() {
    let steps: Arc<[Rate]> = [10, 25, 50].map(Rate::percent).into();
    let mut ramp = Ramp::begin(at(0), RampStart { steps: Some(steps), ..start(Rate::percent(10)) });
    let shares = |moves: Vec<(u64, RampStep)>| -> Vec<Rate> {
        moves
            .into_iter()
            .filter_map(|(_, then)| if let RampStep::To { share, .. } = then { Some(share) } else { None })
            .collect()
    };
    let up = shares(look(&mut ramp, 0..2_000, &[heard(50, 0)]));
    assert_eq!(up, [25, 50, 100].map(Rate::percent));
    let down = shares(look(&mut ramp, 2_000..4_000, &[heard(500, 0)]));
    assert_eq!(down, [50, 25, 10].map(Rate::percent));
}

#[test]
fn first_share_falls_with_outage_length_and_demand() {
    let (second, long) = (Duration::from_secs(1), Duration::from_secs(3_600));
    let after = |away| RampStart::first_share(away, 1_000_000, None);
    assert_eq!(
        [Duration::ZERO, second, 2 * second, 4 * second, long].map(after),
        [100, 100, 50, 25, 23].map(Rate::percent)
    );
    let wanted = |demand| RampStart::first_share(long, demand, None);
    assert_eq!([0, 5_000, 10_000, 100_000].map(wanted), [100, 100, 50, 23].map(Rate::percent));
    assert_eq!(RampStart::first_share(Duration::ZERO, 1_000_000, Some(&[Rate::percent(10)])), Rate::percent(10));
}

#[test]
fn in_flight_limit_follows_the_share_plus_two_spare_calls() {
    let mut ramp = ramp(50);
    let mut granted = 0;
    for _ in 0..100 {
        ramp.asked(at(0), false, 100_000, None);
        if ramp.admits(100_000).is_ok() {
            granted += 1;
            ramp.granted(at(0), granted, LIMITS);
        }
    }
    assert_eq!(granted, 4, "half of 100 a second for half the target of 83 ms, and two");
    assert_eq!(ramp.admits(100_000), Err(Reason::RampBusy { in_flight: 4 }));
    assert!(ramp.ended(at(10), 1, CallEnd::Nothing));
    ramp.asked(at(0), false, 100_000, None);
    assert_eq!(ramp.admits(100_000), Ok(()));
}

#[test]
fn a_third_of_the_calls_decides_about_the_delay() {
    let seen = |delays: &[u32]| delays.iter().fold(Delays::default(), |seen, delay| seen + Delays::delayed_by(*delay));
    assert_eq!(Delays::default().delay(), 0);
    assert!(seen(&[0, 0, 1_900, 1_900]).delay() < 50, "two sorts of calls");
    assert!(seen(&[300; 7]).delay() >= 200);
    assert_eq!(seen(&[5_000]).delayed[DELAY_CLASSES - 1], 1);
}
