//! Tests callers that differ in their distance from the service, in their timeouts, and in whether they report
//! outcomes.

use super::*;

/// Calls ten times a second for the given time, with latencies from `took`, beside these peers.
fn call(
    ramp: &mut Ramp,
    seconds: u64,
    limits: CallLimits,
    took: impl Fn(u64) -> u64,
    heard: &[PeerRamp],
) -> Vec<RampStep> {
    let mut out: Vec<(u64, u64)> = Vec::new();
    let mut moves = Vec::new();
    for ms in (0..seconds * 1_000).step_by(10) {
        out.retain(|(number, ends)| *ends > ms || !ramp.ended(at(ms), *number, CallEnd::Success));
        if ms % 100 == 0 {
            ramp.asked(at(0), false, 100_000, None);
            if ramp.admits(10_000).is_ok() {
                ramp.granted(at(ms), ms, limits);
                out.push((ms, ms + took(ms)));
            }
            moves.extend(ramp.look(at(ms), heard));
        }
    }
    moves
}

fn patient_for(ms: u64) -> CallLimits {
    CallLimits { timeout: Some(Duration::from_millis(ms)), ..LIMITS }
}

/// A ramp whose baseline comes from a nearer host's probes, and peers that keep reporting that baseline.
fn near(baseline: u64) -> (Ramp, Vec<PeerRamp>) {
    let baseline = Duration::from_millis(baseline);
    let ramp = Ramp::begin(at(0), RampStart { baseline, ..start(Rate::percent(30)) });
    (ramp, vec![PeerRamp { seen: Delays::default(), baseline, ..heard(0, 0) }; 3])
}

#[test]
fn distant_host_reaches_the_full_share() {
    let (mut ramp, heard) = near(1);
    call(&mut ramp, 30, LIMITS, |ms| 80 + ms % 7, &heard);
    assert_eq!(ramp.share(), Rate::ALL);
}

#[test]
fn usual_latency_near_the_timeout_is_no_delay() {
    for (baseline, patience, spread) in [(900, 1_000, 100), (300, 500, 200)] {
        let (mut ramp, heard) = near(baseline);
        let took = |ms: u64| baseline * 4 / 5 + ms / 100 * 37 % spread;
        let moves = call(&mut ramp, 60, patient_for(patience), took, &heard);
        assert_eq!(moves.last(), Some(&RampStep::Done), "{baseline} of {patience}: {moves:?}");
    }
}

#[test]
fn ramp_fails_if_calls_are_delayed_at_any_share() {
    let mut ramp = ramp(10);
    let untested = look(&mut ramp.clone(), 0..60_000, &[heard(1_500, 0)]);
    assert!(untested.iter().all(|(_, then)| *then != RampStep::Failed), "peers alone: {untested:?}");
    ramp.granted(at(0), 1, LIMITS);
    ramp.ended(at(300), 1, CallEnd::Success);
    let moves = look(&mut ramp, 300..60_000, &[heard(1_500, 0)]);
    assert!(moves.iter().any(|(_, then)| *then == RampStep::Failed), "{moves:?}");
    assert!(ramp.share() >= SHARE_LEAST, "{}", ramp.share());
}

#[test]
fn failures_do_not_keep_a_share_up_that_is_too_large() {
    let mut ramp = ramp(40);
    ramp.is_climbing = false;
    look(&mut ramp, 0..700, &[heard(900, 3)]);
    assert!(ramp.share() < Rate::percent(40));
}

#[test]
fn cancelled_call_counts_only_if_it_was_late() {
    let unlimited = CallLimits { timeout: None, ..LIMITS };
    for (ms, calls) in [(100, 0), (450, 1)] {
        let mut ramp = ramp(10);
        ramp.granted(at(0), 1, unlimited);
        assert!(ramp.ended(at(ms), 1, CallEnd::Nothing));
        assert_eq!((ramp.seen(at(ms)).calls(), ramp.seen(at(ms)).failed), (calls, 0), "after {ms} ms");
    }
}

#[test]
fn unreported_call_barely_cuts_the_share_and_expires_in_ten_seconds() {
    let mut ramp = ramp(100);
    ramp.granted(at(0), 1, LIMITS);
    look(&mut ramp, 0..2_000, &[]);
    assert!(ramp.share() >= Rate::percent(90), "{}", ramp.share());
    assert!(!ramp.out.is_empty());
    ramp.look(at(10_000), &[]);
    assert!(ramp.out.is_empty());
}

#[test]
fn short_timeout_does_not_lower_the_limit_for_others() {
    let mut ramp = ramp(50);
    (1..=2).for_each(|number| ramp.granted(at(0), number, patient_for(5_000)));
    ramp.granted(at(0), 10, patient_for(50));
    ramp.asked(at(0), true, 100_000, None);
    assert_eq!(ramp.admits(100_000), Ok(()), "half of 100 a second for 41 ms, and two");
}

#[test]
fn hanging_calls_count_towards_the_limit_until_a_later_call_succeeds() {
    let mut ramp = ramp(50);
    (1..=4).for_each(|number| ramp.granted(at(0), number, LIMITS));
    ramp.look(at(399), &[]);
    assert_eq!(ramp.out.counted(), 4);
    ramp.look(at(400), &[]);
    assert_eq!(ramp.out.counted(), 3, "one is excused, so that there can be a later call");
    ramp.granted(at(400), 5, LIMITS);
    ramp.ended(at(420), 5, CallEnd::Success);
    ramp.look(at(450), &[]);
    assert_eq!(ramp.out.counted(), 0);
}

#[test]
fn excessive_peer_counts_are_scaled_down() {
    let lie = Delays { delayed: [0, 0, 0, 0, 0, u32::MAX], failed: u32::MAX };
    assert_eq!(lie.at_most(500), Delays { delayed: [0, 0, 0, 0, 0, 500], failed: 500 });
    let few = Delays::delayed_by(300) + Delays { failed: 1, ..Delays::default() };
    assert_eq!(few.at_most(500), few);
    assert_eq!(Delays::default().at_most(0), Delays::default());
}

#[test]
fn a_fan_out_wider_than_the_limit_gets_all_its_calls_back() {
    for (width, every_ms, cancels) in [(5, 50, true), (20, 50, true), (20, 500, true), (20, 500, false)] {
        let demand = u32::try_from(width * 1_000_000 / every_ms).unwrap();
        let mut ramp = Ramp::begin(at(0), start(Rate::percent(50)).with_reference(0, demand));
        let is_served = (0..10_000).step_by(50).any(|ms| {
            ramp.look(at(ms), &[]);
            let mut granted = 0;
            for _ in 0..if ms % every_ms == 0 { width } else { 0 } {
                ramp.asked(at(ms), false, demand, None);
                if ramp.verdict_at(at(ms)) == Some(Ok(())) {
                    ramp.granted(at(ms), ms + granted, LIMITS);
                    granted += 1;
                }
            }
            let end = if cancels && granted < width { CallEnd::Nothing } else { CallEnd::Success };
            (0..granted).for_each(|call| _ = ramp.ended(at(ms + 20), ms + call, end));
            granted == width
        });
        assert!(is_served, "{width} calls each {every_ms} ms, cancels: {cancels}");
    }
}
