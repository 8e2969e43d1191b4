//! An outer guard keeps its slot of `max_concurrent`, and lends it to one inner call at a time.

use breaker_core::backlog::CallSource;
use breaker_core::outcome::Outcome::Success;
use breaker_core::policy::Policy;
use breaker_core::registry::{Answer, Ask};
use breaker_core::services::permits::{Holder, PermitId};
use proptest::prelude::*;

use crate::support::{CLIENT, Fixture};

fn limited(most: u64) -> Fixture {
    Fixture::new(Policy { max_concurrent: Some(most), ..Policy::default() })
}

fn inner(fixture: &mut Fixture, service: &str, holder: Holder, held: PermitId) -> Option<PermitId> {
    let ask = Ask { service, holder, timeout: None, is_picked: false, source: CallSource::default() };
    match fixture.context(|registry, context| registry.acquire_inside(context, ask, Some(held))).expect("it is served")
    {
        Answer::Granted(granted) => Some(granted.permit),
        Answer::Rejected(_) | Answer::Untracked => None,
    }
}

#[test]
fn a_held_slot_serves_one_inner_call_at_a_time_and_nobody_else() {
    let mut fixture = limited(1);
    let outer = fixture.permit("db");
    fixture.registry.hold_slot(CLIENT, outer);
    fixture.report(outer, Success).unwrap();
    for name in ["db", "db/orders", "db"] {
        assert!(!fixture.would_allow("db"));
        assert_eq!(inner(&mut fixture, name, Holder::Connection(2), outer), None);
        let borrower = inner(&mut fixture, name, CLIENT, outer).unwrap();
        assert_eq!(inner(&mut fixture, name, CLIENT, outer), None);
        fixture.report(borrower, Success).unwrap();
    }
    let stream = inner(&mut fixture, "db", CLIENT, outer).unwrap();
    fixture.registry.release_slot(CLIENT, outer);
    assert!(!fixture.would_allow("db"));
    fixture.report(stream, Success).unwrap();
    assert!(fixture.would_allow("db"));
}

proptest! {
    #[test]
    fn in_any_order_the_limit_holds_and_no_slot_leaks(steps in prop::collection::vec((0..6_usize, 0..4_usize), 0..60)) {
        let mut fixture = limited(2);
        let mut permits = vec![fixture.permit("db")];
        for (step, back) in steps {
            let permit = permits[permits.len().saturating_sub(back + 1)];
            match step {
                0..3 => permits.extend(inner(&mut fixture, ["db", "db/a", "db/a/b"][step], CLIENT, permit)),
                3 => fixture.registry.hold_slot(CLIENT, permit),
                4 => fixture.registry.release_slot(CLIENT, permit),
                _ => _ = fixture.report(permit, Success),
            }
            prop_assert!(fixture.registry.permits().len() <= 2);
        }
        fixture.lose(CLIENT).registry.release_slots(CLIENT);
        prop_assert!(fixture.registry.services().taken().all(|(_, service)| service.in_flight_total == 0));
    }
}
