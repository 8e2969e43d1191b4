//! Tests the table of permits against a plain list.

use std::time::Duration;

use proptest::prelude::*;

use super::{Holder, Permit, PermitId, Permits};
use crate::breaker::Grant;
use crate::calls::wait::WaitClass;
use crate::name::SEGMENTS_MAX;
use crate::services::SlotId;
use crate::time::MonoTime;

/// The permit limit in these tests.
const LIMIT: usize = 20;

#[derive(Clone, Debug)]
enum Step {
    Issue { holder: Holder, lease_ms: u64, is_probe: bool },
    Take(usize),
    TakeOf(Holder),
    Overdue,
    Stale,
    Wait(u64),
}

fn any_holder() -> impl Strategy<Value = Holder> {
    prop_oneof![(0_u64..3).prop_map(Holder::Connection), (0_u32..2).prop_map(Holder::User)]
}

fn any_step() -> impl Strategy<Value = Step> {
    let is_probe = any::<bool>();
    prop_oneof![
        6 => (any_holder(), 0_u64..50, is_probe)
            .prop_map(|(holder, lease_ms, is_probe)| Step::Issue { holder, lease_ms, is_probe }),
        3 => any::<prop::sample::Index>().prop_map(|index| Step::Take(index.index(1_000))),
        1 => any_holder().prop_map(Step::TakeOf),
        2 => Just(Step::Overdue),
        3 => Just(Step::Stale),
        2 => (0_u64..30).prop_map(Step::Wait),
    ]
}

fn permit(holder: Holder, until: MonoTime, is_probe: bool) -> Permit {
    Permit {
        caller: crate::services::users::Caller::Nobody,
        holder,
        since: MonoTime::START,
        until,
        service: SlotId(0),
        grants: [Grant::Unenforced; SEGMENTS_MAX],
        is_probe,
        unenforced: None,
        is_in_flight: true,
        class: WaitClass::Immediate,
    }
}

proptest! {
    #[test]
    fn each_permit_is_used_up_once_and_only_by_what_may(steps in prop::collection::vec(any_step(), 0..200)) {
        let (mut permits, mut now) = (Permits::default(), MonoTime::START);
        let mut ever: Vec<(PermitId, Permit)> = Vec::new();
        let mut out: Vec<(PermitId, Permit)> = Vec::new();
        for step in steps {
            let taken = match step {
                Step::Issue { holder, lease_ms, is_probe } => {
                    let fresh = permit(holder, now + Duration::from_millis(lease_ms), is_probe);
                    let id = permits.issue(fresh);
                    prop_assert!(ever.iter().all(|(other, _)| *other != id), "numbers are never used twice");
                    prop_assert_eq!(PermitId::from_u64(id.as_u64()), id);
                    ever.push((id, fresh));
                    out.push((id, fresh));
                    None
                }
                Step::Take(at) if ever.is_empty() => {
                    prop_assert_eq!(permits.take(PermitId::from_u64(at as u64)), None);
                    None
                }
                Step::Take(at) => {
                    let id = ever[at % ever.len()].0;
                    let expected = out.iter().find(|(other, _)| *other == id).map(|(_, permit)| *permit);
                    prop_assert_eq!(permits.peek(id).copied(), expected);
                    prop_assert_eq!(permits.take(id), expected);
                    out.retain(|(other, _)| *other != id);
                    None
                }
                Step::TakeOf(holder) => {
                    let taken = permits.any_of(holder).and_then(|id| permits.take(id));
                    prop_assert_eq!(taken.is_some(), out.iter().any(|(_, permit)| permit.holder == holder));
                    prop_assert!(taken.is_none_or(|permit| permit.holder == holder));
                    taken
                }
                Step::Overdue => {
                    let probes = out.iter().filter(|(_, permit)| permit.is_probe);
                    let first = probes.map(|(_, permit)| permit.until).min();
                    prop_assert_eq!(permits.deadline(), first);
                    let id = permits.overdue_probe(now);
                    let overdue = id.and_then(|id| permits.peek(id).copied());
                    prop_assert_eq!(overdue.map(|permit| permit.until), first.filter(|until| *until <= now));
                    match (id, overdue) {
                        (Some(id), Some(permit)) if permit.holder.is_connected() => {
                            permits.outlive_lease(id, permit.grants);
                            let known = out.iter_mut().find(|(other, _)| *other == id).expect("it is out");
                            known.1.is_probe = false;
                            None
                        }
                        (Some(id), _) => permits.take(id),
                        (None, _) => None,
                    }
                }
                Step::Stale => {
                    let is_full = out.len() >= LIMIT;
                    let taken = permits.take_stale(now, LIMIT).map(|(_, permit)| permit);
                    prop_assert!(taken.is_none_or(|permit| !permit.is_probe && permit.until <= now));
                    prop_assert!(taken.is_none_or(|permit| is_full || !permit.holder.is_connected()));
                    taken
                }
                Step::Wait(ms) => {
                    now = now + Duration::from_millis(ms);
                    None
                }
            };
            if let Some(taken) = taken {
                let gone = out.iter().position(|(id, permit)| *permit == taken && permits.peek(*id).is_none());
                out.remove(gone.expect("what was taken was out"));
            }
            prop_assert_eq!((permits.len(), permits.is_empty()), (out.len(), out.is_empty()));
            prop_assert!(permits.has_room(out.len() + 1) && !permits.has_room(out.len()));
            for (id, permit) in &out {
                prop_assert_eq!(permits.peek(*id), Some(permit));
            }
        }
    }
}

// If clients never report, the sweep reclaims their permits while new ones are issued.
#[test]
fn permits_that_are_never_reported_do_not_pile_up() {
    let mut permits = Permits::default();
    for ms in 0..100_000_u64 {
        let now = MonoTime::from_millis(ms);
        for _ in 0..2 {
            permits.take_stale(now, usize::MAX);
        }
        permits.issue(permit(Holder::User(0), now + Duration::from_millis(1_000), false));
        assert!(permits.len() <= 2_002, "{} out at {ms} ms, 1,000 are alive", permits.len());
    }
}

#[test]
fn a_number_from_nowhere_is_no_permit() {
    let mut permits = Permits::default();
    for number in [0, 1, u64::MAX, u64::from(u32::MAX)] {
        assert_eq!(permits.take(PermitId::from_u64(number)), None);
    }
}
