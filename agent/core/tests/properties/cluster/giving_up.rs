//! Callers that give up are kept from a service that hangs, but not from one that is healthy.

use breaker_core::admission::discount::Discount;
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::Policy;

use super::load::{Load, failure, lasting, success};
use crate::support::{Fixture, S, three_in_a_row};

/// Tolerated failures would hide the rules below.
fn without_tolerance(routes: &[(&'static str, f64)]) -> Load {
    let mut load = Load::new(1, &Policy { degraded_mode: false, ..Policy::default() }, routes, 1);
    load.run(10, |_| success());
    load
}

#[test]
fn mostly_hanging_service_is_protected_from_callers_that_leave_early() {
    let abandoned = lasting(300, Call::of(Outcome::Abandoned));
    let mut load = without_tolerance(&[(S, 5.0), (S, 45.0)]);
    let sent = load.run(20, |call| if call.route == 0 { success() } else { abandoned.clone() })[1].failed;
    assert!(sent < 450, "{sent} of about 900 hanging calls were sent");
}
crate::needs_rule!(abandoned_runs, mostly_hanging_service_is_protected_from_callers_that_leave_early);

#[test]
fn an_exhausted_connection_pool_does_not_cost_the_calls_that_get_a_connection() {
    let exhausted = lasting(1_000, Call { outcome: Outcome::Timeout, ..failure("pool_timeout") });
    let mut load = without_tolerance(&[(S, 15.0), (S, 35.0)]);
    let rejected = load.run(20, |call| if call.route == 0 { success() } else { exhausted.clone() })[0].rejected;
    assert!(rejected < 30, "{rejected} of about 300 good calls");
}
crate::needs_rule!(pool_timeouts, an_exhausted_connection_pool_does_not_cost_the_calls_that_get_a_connection);

#[test]
fn a_process_that_exits_with_open_long_polls_does_not_cost_its_successor_calls() {
    let mut fixture = Fixture::new(three_in_a_row());
    let (began, polls) = (fixture.now, [(); 3].map(|()| fixture.permit(S)));
    assert!((0..20).all(|_| fixture.wait_ms(100).call_of(S, &success())));
    for poll in polls {
        let discount =
            Discount::of_exit(fixture.registry.services().view(S).unwrap(), fixture.now, began, Some(fixture.now));
        fixture.report(poll, discount.map_or(Outcome::Abandoned, |_| Outcome::Cancelled)).unwrap();
    }
    assert_eq!((0..10).filter(|_| !fixture.wait_ms(100).call_of(S, &success())).count(), 0);
}
crate::needs_rule!(exits, a_process_that_exits_with_open_long_polls_does_not_cost_its_successor_calls);
