//! An outer guard keeps its slot of `max_concurrent`, and lends it to one inner call at a time.

use breaker_core::backlog::CallSource;
use breaker_core::outcome::Outcome::Success;
use breaker_core::policy::Policy;
use breaker_core::registry::{Answer, Ask};
use breaker_core::services::permits::{Holder, PermitId};
use proptest::prelude::*;

use crate::support::{CLIENT, Stand};

fn limited(most: u64) -> Stand {
    Stand::new(Policy { max_concurrent: Some(most), ..Policy::default() })
}

fn inner(stand: &mut Stand, service: &str, holder: Holder, held: PermitId) -> Option<PermitId> {
    let ask = Ask { service, holder, timeout: None, is_picked: false, source: CallSource::default() };
    match stand.context(|registry, context| registry.acquire_inside(context, ask, Some(held))).expect("it is served") {
        Answer::Granted(granted) => Some(granted.permit),
        Answer::Rejected(_) | Answer::Untracked => None,
    }
}

#[test]
fn a_held_slot_serves_one_inner_call_at_a_time_and_nobody_else() {
    let mut stand = limited(1);
    let outer = stand.permit("db");
    stand.registry.hold_slot(CLIENT, outer);
    stand.report(outer, Success).unwrap();
    for name in ["db", "db/orders", "db"] {
        assert!(!stand.would_allow("db"));
        assert_eq!(inner(&mut stand, name, Holder::Connection(2), outer), None);
        let borrower = inner(&mut stand, name, CLIENT, outer).unwrap();
        assert_eq!(inner(&mut stand, name, CLIENT, outer), None);
        stand.report(borrower, Success).unwrap();
    }
    let stream = inner(&mut stand, "db", CLIENT, outer).unwrap();
    stand.registry.release_slot(CLIENT, outer);
    assert!(!stand.would_allow("db"));
    stand.report(stream, Success).unwrap();
    assert!(stand.would_allow("db"));
}

proptest! {
    #[test]
    fn in_any_order_the_limit_holds_and_no_slot_leaks(steps in prop::collection::vec((0..6_usize, 0..4_usize), 0..60)) {
        let mut stand = limited(2);
        let mut permits = vec![stand.permit("db")];
        for (step, back) in steps {
            let permit = permits[permits.len().saturating_sub(back + 1)];
            match step {
                0..3 => permits.extend(inner(&mut stand, ["db", "db/a", "db/a/b"][step], CLIENT, permit)),
                3 => stand.registry.hold_slot(CLIENT, permit),
                4 => stand.registry.release_slot(CLIENT, permit),
                _ => _ = stand.report(permit, Success),
            }
            prop_assert!(stand.registry.permits().len() <= 2);
        }
        stand.lose(CLIENT).registry.release_slots(CLIENT);
        prop_assert!(stand.registry.services().taken().all(|(_, service)| service.in_flight_total == 0));
    }
}
