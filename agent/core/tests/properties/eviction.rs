//! Which service is evicted when the registry is full, against a plain list of names in order of their last use.

use breaker_core::breaker::state::{Action, StateKind};
use breaker_core::name::ServiceName;
use breaker_core::outcome::Outcome;
use breaker_core::registry::{Answer, Settings};
use breaker_core::services::permits::PermitId;
use proptest::prelude::*;

use crate::support::{Fixture, local_override, settings, three_in_a_row};

const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

#[derive(Clone, Debug)]
enum Step {
    Ask(usize),
    Report(prop::sample::Index),
    Unasked(usize),
    ForceOpen(usize),
    ForceClose(usize),
    Wait,
}

fn any_step() -> impl Strategy<Value = Step> {
    let name = || 0..NAMES.len();
    prop_oneof![
        6 => name().prop_map(Step::Ask),
        4 => any::<prop::sample::Index>().prop_map(Step::Report),
        2 => name().prop_map(Step::Unasked),
        1 => name().prop_map(Step::ForceOpen),
        2 => name().prop_map(Step::ForceClose),
        1 => Just(Step::Wait),
    ]
}

/// Tracked names, the least recently used first.
struct Lru {
    names: Vec<&'static str>,
    limit: usize,
}

impl Lru {
    /// Makes room for a name that is not tracked by the removal of the first idle one of the lowest rank. Whether it is
    /// tracked now. A fifth of these small stores is no service, so no rank is spared.
    fn touch(&mut self, name: &'static str, idle_rank: impl Fn(&str) -> Option<usize>) -> bool {
        if !self.names.contains(&name) && self.names.len() == self.limit {
            match self.names.iter().enumerate().filter_map(|(at, name)| Some((idle_rank(name)?, at))).min() {
                Some((_, first)) => drop(self.names.remove(first)),
                None => return false,
            }
        }
        self.names.retain(|other| *other != name);
        self.names.push(name);
        true
    }
}

fn idle_rank(fixture: &Fixture, name: &str) -> Option<usize> {
    let view = fixture.registry.services().view(name).expect("it is tracked");
    let calls = view.totals.ended.all() + view.totals.rejected;
    (view.breaker.state().kind() == StateKind::Closed && view.in_flight == 0)
        .then(|| usize::from(calls >= 2) + usize::from(calls >= 10))
}

proptest! {
    #[test]
    #[ignore = "needs an optimized build"]
    fn the_first_idle_one_in_the_line_goes_and_nobody_else(
        limit in 1_usize..5,
        steps in prop::collection::vec(any_step(), 0..150),
    ) {
        let settings = Settings { services_max: limit, permits_max: 1_000, ..settings() };
        let mut fixture = Fixture::with(three_in_a_row(), settings);
        let mut lru = Lru { names: Vec::new(), limit };
        let mut out: Vec<(&str, PermitId)> = Vec::new();
        let mut untracked = 0;
        for step in steps {
            let before = fixture.clone();
            let idle = |name: &str| idle_rank(&before, name);
            match step {
                Step::Ask(at) => {
                    let tracked = lru.touch(NAMES[at], idle);
                    let answer = fixture.ask(NAMES[at]);
                    prop_assert_eq!(answer == Answer::Untracked, !tracked);
                    untracked += u64::from(!tracked);
                    if let Answer::Granted(granted) = answer {
                        out.push((NAMES[at], granted.permit));
                    }
                }
                Step::Report(_) if out.is_empty() => {}
                Step::Report(at) => {
                    let (name, permit) = out.remove(at.index(out.len()));
                    if fixture.report(permit, Outcome::Failure).is_ok() {
                        lru.touch(name, idle);
                    }
                }
                Step::Unasked(at) => {
                    untracked += u64::from(!lru.touch(NAMES[at], idle));
                    fixture.report_unasked(NAMES[at], Outcome::Failure);
                }
                Step::ForceOpen(at) => {
                    lru.touch(NAMES[at], idle);
                    fixture.operate(NAMES[at], Action::ForceOpen(local_override(None)));
                }
                Step::ForceClose(at) => {
                    lru.touch(NAMES[at], idle);
                    fixture.operate(NAMES[at], Action::ForceClose(None));
                }
                Step::Wait => drop(fixture.wait_ms(100).advance()),
            }
            let tracked: Vec<_> = fixture.registry.services().views_after(None).map(|view| view.name.to_string()).collect();
            let mut expected = lru.names.clone();
            expected.sort_unstable();
            prop_assert_eq!(tracked, expected);
            prop_assert!(fixture.registry.services().tracked() <= limit);
            prop_assert_eq!(fixture.registry.untracked(), untracked);
        }
    }
}

#[test]
fn passing_names_evict_only_services_of_their_own_rank() {
    for (flood_calls, survivors) in
        [(1, &["incident", "busy", "quiet"][..]), (3, &["incident", "busy"]), (20, &["incident", "quiet"])]
    {
        let mut fixture = Fixture::with(three_in_a_row(), Settings { services_max: 50, ..settings() });
        fixture.calls("incident", Outcome::Success, 1).calls("busy", Outcome::Success, 10).calls(
            "quiet",
            Outcome::Success,
            2,
        );
        fixture.registry.note_incident(&ServiceName::parse("incident").unwrap());
        for number in 0..500 {
            fixture.calls(&format!("api/orders/{number}"), Outcome::Success, flood_calls);
        }
        let services = fixture.registry.services();
        let kept = ["incident", "busy", "quiet"].into_iter().filter(|name| services.view(name).is_some());
        assert_eq!((kept.collect::<Vec<_>>().as_slice(), services.tracked()), (survivors, 50));
    }
}

#[test]
fn new_services_trip_in_a_store_that_is_full_of_old_ones() {
    let mut fixture = Fixture::with(three_in_a_row(), Settings { services_max: 50, ..settings() });
    for number in 0..50 {
        fixture.calls(&format!("old-{number}"), Outcome::Success, 20);
    }
    let new = Vec::from_iter((0..10).map(|number| format!("new-{number}")));
    for name in new.iter().cycle().take(3 * new.len()) {
        fixture.call(name, Outcome::Failure);
    }
    assert!(new.iter().all(|name| fixture.state(name) == StateKind::Open));
}

// The one evictable service is found among any number of others.
#[test]
fn one_idle_service_among_thousands_that_are_held_shut_is_found_at_once() {
    let mut fixture = Fixture::with(three_in_a_row(), Settings { services_max: 5_000, ..settings() });
    for number in 0..4_999 {
        fixture.operate(&format!("held-{number}"), Action::ForceOpen(local_override(None)));
    }
    for number in 0..100 {
        assert!(matches!(fixture.ask(&format!("idle-{number}")), Answer::Granted(_)));
        fixture.lose(crate::support::CLIENT);
    }
    assert_eq!((fixture.registry.services().tracked(), fixture.registry.untracked()), (5_000, 0));
}

#[test]
fn the_limit_is_reached_and_not_passed() {
    for (services_max, tracked) in [(3, 3), (4, 4), (5, 4)] {
        let mut fixture = Fixture::with(three_in_a_row(), Settings { services_max, ..settings() });
        for name in ["a", "b", "c", "d"] {
            let held = fixture.ask(name);
            assert_eq!(held == Answer::Untracked, name == "d" && services_max == 3);
        }
        assert_eq!(fixture.registry.services().tracked(), tracked);
    }
}

// A path needs all its ancestors; what was made room for is not what goes next.
#[test]
fn a_new_path_never_evicts_its_own_ancestors() {
    let mut fixture = Fixture::with(three_in_a_row(), Settings { services_max: 3, ..settings() });
    fixture.call("a/b/c", Outcome::Success);
    fixture.call("x/y/z", Outcome::Success);
    let names: Vec<_> = fixture.registry.services().views_after(None).map(|view| view.name.to_string()).collect();
    assert_eq!(names, ["x", "x/y", "x/y/z"]);
    assert_eq!(fixture.ask("a/b/c/d"), Answer::Untracked, "four slots are needed, there are three");
}

// A name that was evicted and comes back is a new service: nothing from before counts.
#[test]
fn a_service_that_comes_back_begins_anew() {
    let mut fixture = Fixture::with(three_in_a_row(), Settings { services_max: 1, ..settings() });
    fixture.calls("a", Outcome::Failure, 2).call("b", Outcome::Success);
    fixture.calls("a", Outcome::Failure, 2);
    assert_eq!((fixture.state("a"), fixture.counts("a").total), (StateKind::Closed, 2));
}

// Its callers never report: the lease gives the service back.
#[test]
fn a_service_whose_permits_nobody_reports_can_go_when_their_leases_are_over() {
    let mut fixture = Fixture::with(three_in_a_row(), Settings { services_max: 1, ..settings() });
    fixture.detached("a");
    assert_eq!(fixture.at_ms(29_999).ask("b"), Answer::Untracked);
    fixture.at_ms(30_000).permit("b");
    assert_eq!((fixture.registry.services().tracked(), fixture.registry.permits().len()), (1, 1));
}

#[test]
fn a_child_there_was_no_room_for_does_not_keep_its_parent() {
    let mut fixture = Fixture::with(three_in_a_row(), Settings { services_max: 2, ..settings() });
    fixture.operate("held", Action::ForceOpen(local_override(None))).call("a", Outcome::Success);
    assert_eq!(fixture.ask("a/b"), Answer::Untracked);
    fixture.permit("c");
    assert!(fixture.registry.services().view("a").is_none());
}
