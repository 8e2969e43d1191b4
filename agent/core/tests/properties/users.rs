//! What users of one host can do to each other by what they report: nothing.

use breaker_core::outcome::Outcome::{self, Cancelled, Failure, Success, Timeout};
use breaker_core::outcome::{Call, Kind};
use breaker_core::services::users::Caller;
use proptest::prelude::*;

use crate::support::{Fixture, half_of, three_in_a_row};

const NAMES: [&str; 4] = ["a", "a/b", "a/c", "d"];

/// The user whose calls all go one way, whatever the others say.
const HONEST: Caller = Caller::User(7);

#[derive(Clone, Debug)]
enum Step {
    /// The honest user calls.
    Call(usize),
    /// Another user acquires, and reports this outcome.
    Permitted(u32, usize, Outcome),
    /// Another user reports this outcome without a permit.
    Unasked(u32, usize, Outcome),
    Wait(u64),
}

fn any_step() -> impl Strategy<Value = Step> {
    let name = || 0..NAMES.len();
    let outcome = || prop_oneof![6 => Just(Failure), 3 => Just(Success), 1 => Just(Timeout), 1 => Just(Cancelled)];
    prop_oneof![
        3 => name().prop_map(Step::Call),
        4 => (0_u32..3, name(), outcome()).prop_map(|(user, at, outcome)| Step::Permitted(user, at, outcome)),
        4 => (0_u32..3, name(), outcome()).prop_map(|(user, at, outcome)| Step::Unasked(user, at, outcome)),
        2 => (0_u64..1_500).prop_map(Step::Wait),
    ]
}

fn others_do(fixture: &mut Fixture, step: &Step) {
    match *step {
        Step::Permitted(user, at, outcome) => {
            fixture.caller = Caller::User(user);
            fixture.call(NAMES[at], outcome);
        }
        Step::Unasked(user, at, outcome) => {
            fixture.caller = Caller::User(user);
            fixture.report_unasked(NAMES[at], outcome);
        }
        Step::Wait(ms) => drop(fixture.wait_ms(ms).advance()),
        Step::Call(_) => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    #[ignore = "needs an optimized build"]
    fn healthy_user_is_never_rejected_for_other_users_reports(
        steps in prop::collection::vec(any_step(), 1..120),
        by_rate in any::<bool>(),
    ) {
        let mut fixture = Fixture::new(if by_rate { half_of(8, 4) } else { three_in_a_row() });
        for step in steps {
            if let Step::Call(at) = step {
                fixture.caller = HONEST;
                prop_assert!(fixture.would_allow(NAMES[at]), "{} would be rejected", NAMES[at]);
                prop_assert!(fixture.call(NAMES[at], Success), "{} is rejected", NAMES[at]);
            }
            others_do(&mut fixture, &step);
        }
    }

    #[test]
    #[ignore = "needs an optimized build"]
    fn other_users_reports_do_not_delay_rejecting_a_failing_user(
        steps in prop::collection::vec(any_step(), 1..120),
    ) {
        let mut fixture = Fixture::new(three_in_a_row());
        // A probe that fails without a known cause may be excused a few times, as an inner guard's rejection.
        let failure = Call { kind: Some(Kind::parse("connect").unwrap()), ..Call::of(Failure) };
        let mut failed = 0;
        for step in steps {
            match step {
                Step::Call(_) => {
                    fixture.caller = HONEST;
                    failed = if fixture.call_of("d", &failure) { failed + 1 } else { 0 };
                    prop_assert!(failed <= 4, "{failed} calls in a row failed");
                }
                // When it is over another's good probe may close it.
                Step::Wait(_) => failed = 0,
                _ => {}
            }
            others_do(&mut fixture, &step);
        }
    }
}
