//! Clients cannot skip a limit, on paths with mixed policies, overrides, hangs and waiting calls.

use std::collections::BTreeSet;
use std::time::Duration;

use breaker_core::backlog::CallSource;
use breaker_core::breaker::Admission;
use breaker_core::breaker::state::Action;
use breaker_core::calls::wait::{Wait, WaitClass};
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::{Policy, Rate};
use breaker_core::reason::Reason;
use breaker_core::registry::{Answer, Ask};

use crate::support::dice::Dice;
use crate::support::{CLIENT, Fixture, S, local_override};

const NAMES: [&str; 3] = ["a", "a/b", "a/b/c"];

fn pick<T: Copy>(dice: &mut Dice, values: &[T]) -> T {
    values[dice.below(values.len() as u64) as usize]
}

fn mixed_policies(dice: &mut Dice) -> Fixture {
    NAMES.iter().fold(Fixture::new(Policy::default()), |fixture, name| {
        let enforce = Rate::percent(pick(dice, &[100, 100, 100, 33, 0]));
        fixture.policy_for(
            name,
            Policy { enforce, max_concurrent: pick(dice, &[None, None, None, Some(5)]), ..Policy::default() },
        )
    })
}

#[test]
#[ignore = "needs an optimized build"]
fn the_outlook_never_allows_a_call_that_a_limit_rejects() {
    let mut codes = BTreeSet::new();
    for seed in 0..24 {
        let dice = &mut Dice::new(seed);
        let (mut fixture, mut in_flight) = (mixed_policies(dice), Vec::new());
        let trouble = pick(dice, &[(Outcome::Failure, 5), (Outcome::Timeout, 7_000), (Outcome::Throttled, 5)]);
        for step in 0..1_200 {
            let (now, service) = (fixture.wait_ms(dice.below(40)).now, pick(dice, &NAMES));
            if dice.below(400) == 0 {
                let action = pick(dice, &[Action::ForceOpen, Action::Disable, Action::MetricsOnly]);
                fixture.operate(service, action(local_override(Some(now + Duration::from_secs(1)))));
            }
            let wait = Wait { class: pick(dice, &[WaitClass::Immediate, WaitClass::Job]), since: now };
            let source = CallSource { can_wait: true, wait, ..CallSource::default() };
            let ask = Ask { service, holder: CLIENT, timeout: None, is_picked: false, source };
            match fixture.context(|registry, context| registry.acquire(context, ask)).unwrap() {
                Answer::Granted(granted) => {
                    let (outcome, ms) = if (400..800).contains(&step) { trouble } else { (Outcome::Success, 20) };
                    let took = Duration::from_millis(ms);
                    in_flight.push((now + took, granted.permit, Call { duration: Some(took), ..Call::of(outcome) }));
                }
                // The one exception: a turn can outlast the limit that made permits scarce.
                Answer::Rejected(rejected) if rejected.refusal.reason != Reason::WaitingTurn => {
                    let services = fixture.registry.services();
                    let outlook = services.outlook(now, services.find(service).unwrap()).unwrap();
                    assert!(outlook.needs_permit || outlook.share < Rate::ALL, "seed {seed}: {rejected:?}");
                    codes.insert(rejected.refusal.reason.code());
                }
                Answer::Rejected(_) | Answer::Untracked => {}
            }
            for (_, permit, call) in in_flight.extract_if(.., |(end, ..)| *end <= now) {
                fixture.report_call(permit, &call).unwrap();
            }
        }
    }
    for code in ["operator", "probe_failed", "pool_wait", "calls_overdue", "max_concurrent", "waiting_turn"] {
        assert!(codes.contains(code), "{code} is not among {codes:?}");
    }
}

#[test]
fn a_query_shows_that_only_shadow_mode_lifts_max_concurrent() {
    let mut fixture = Fixture::new(Policy { enforce: Rate::percent(0), max_concurrent: Some(1), ..Policy::default() });
    fixture.permit(S);
    let answer = fixture.context(|registry, context| registry.query(context.now, context.caller, S, context.policies));
    assert_eq!(answer, Ok(Ok(Admission::WouldReject)));
}
