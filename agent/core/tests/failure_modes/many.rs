//! Too many services are rejected at once (failure modes F21 and F22).
//!
//! Both were reported of proxies that eject hosts from a set. The cluster's judgement decides, and caps, how many of a
//! host's services may be rejected on peer reports. By its own calls a host may find every service failing, and then
//! rejects calls to all of them. The registry must ensure that one rejection is never the cause of another.

use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::outcome::Outcome::{Failure, Success};
use breaker_core::policy::Policy;
use breaker_core::registry::{Answer, Settings};

use crate::support::{Fixture, half_of, settings, three_in_a_row};

const INSTANCES: [&str; 3] = ["payments/a", "payments/b", "payments/c"];

// The limit on ejections was checked before the action and overshot: envoy#3263, #26877, #27066.
#[test]
fn f21_an_instance_that_opens_takes_neither_its_siblings_nor_its_service_along() {
    let mut fixture = Fixture::new(half_of(10, 4)).policy_for("payments/a", three_in_a_row());
    fixture.calls("payments/b", Success, 4).calls("payments/a", Failure, 3);
    assert_eq!(fixture.state("payments/a"), StateKind::Open);
    fixture.rejected("payments/a");
    for service in ["payments/b", "payments/c", "payments"] {
        assert!(fixture.call(service, Success));
        assert_eq!(fixture.state(service), StateKind::Closed);
    }
    assert_eq!(fixture.counts("payments").failed, 0, "its failures have left with it");
}

// Everything was ejected and every call answered 503: istio#20135, envoy#2671, linkerd2#11493, finagle#529.
#[test]
fn f22_with_every_known_instance_open_the_service_and_new_instances_are_still_called() {
    let mut fixture = Fixture::new(three_in_a_row());
    for instance in INSTANCES {
        fixture.calls(instance, Failure, 3);
        assert_eq!(fixture.state(instance), StateKind::Open);
    }
    assert_eq!(fixture.state("payments"), StateKind::Closed);
    assert!(fixture.call("payments/d", Success) && fixture.call("payments", Success));
}

#[test]
fn f22_a_full_registry_lets_calls_through_and_forgets_nothing_that_is_held_shut() {
    let mut fixture = Fixture::with(three_in_a_row(), Settings { services_max: 4, ..settings() });
    for instance in INSTANCES {
        fixture.calls(instance, Failure, 3);
    }
    for flood in 0..1_000 {
        assert_eq!(fixture.ask(&format!("flood-{flood}")), Answer::Untracked);
    }
    assert_eq!((fixture.registry.services().tracked(), fixture.registry.untracked()), (4, 1_000));
    for instance in INSTANCES {
        assert_eq!(fixture.rejected(instance).state, StateKind::Open);
    }
}

#[test]
fn f22_full_registry_still_applies_an_ancestors_rejection() {
    let mut fixture = Fixture::with(Policy::default(), Settings { services_max: 1, ..settings() });
    fixture.operate("payments", Action::ForceOpen(crate::support::local_override(None)));
    assert_eq!(fixture.rejected("payments/a").state, StateKind::ForcedOpen);
    assert!(!fixture.would_allow("payments/a"));
    assert_eq!(fixture.registry.services().tracked(), 1);
}

#[test]
fn f04_a_full_registry_lets_no_herd_through_a_half_open_ancestor() {
    let mut fixture = Fixture::with(three_in_a_row(), Settings { services_max: 1, ..settings() });
    fixture.open("payments").half_open("payments");
    for _ in 0..100 {
        fixture.rejected("payments/a");
    }
    fixture.permit("payments");
}
