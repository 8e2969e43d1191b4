//! Tests which root cause the hosts name in a chain of services, each on its own host and behind real breakers.

use breaker_client::wire::waiting::{SERVED_MAX, WaitMessage};

use super::*;
use crate::mail::GossipNews;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Unreachable,
    Errors,
    /// Every fourth call fails.
    SomeErrors,
    Hangs,
    Slow,
}

/// Services that call each other. Requests enter at `w`, four a second.
struct System {
    /// Each word is a caller and its dependency, followed by `?` if the caller can do without it.
    calls: Vec<&'static str>,
    hosts: BTreeMap<&'static str, (Fixture, Client)>,
    faults: BTreeMap<&'static str, Fault>,
    requests: u32,
}

impl System {
    fn new(calls: &'static str) -> Self {
        Self::named(calls, |name| (Some(name.into()), Vec::new()))
    }

    /// `names` returns the name of a service's program, and what it serves.
    fn named(calls: &'static str, names: impl Fn(&str) -> (Option<String>, Vec<String>)) -> Self {
        let host = |name: &'static str| {
            let mut fixture = Fixture::new();
            let mut client = fixture.connect(Some(USER));
            let (program, served) = names(name);
            if let Some(service) = program {
                fixture.ask(&mut client, Request::Introduce { service });
            }
            for service in served {
                fixture.driver.serve_waiting(fixture.now, client.id, WaitMessage::Serves { service });
            }
            (name, (fixture, client))
        };
        let hosts = calls.split(' ').map(|call| host(&call[..1])).collect();
        let mut system = Self { calls: calls.split(' ').collect(), hosts, faults: BTreeMap::new(), requests: 0 };
        system.run(30);
        system
    }

    fn fail(&mut self, service: &'static str, fault: Fault, seconds: u32) {
        self.faults.insert(service, fault);
        self.run(seconds);
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds {
            for _ in 0..4 {
                self.requests += 1;
                self.hosts.values_mut().for_each(|(fixture, _)| fixture.pass(SECOND / 4));
                self.serve("w", "");
            }
            let published =
                self.hosts.iter().map(|(name, (fixture, _))| (*name, fixture.published.borrow().waits.clone()));
            for (from, waits) in published.collect::<Vec<_>>() {
                for (_, (fixture, _)) in self.hosts.iter_mut().filter(|(name, _)| **name != from) {
                    fixture.receive(GossipNews::Waits { host: HostId::new(from), waits: waits.clone() });
                }
            }
        }
    }

    /// Returns the milliseconds that a request takes, or its failure; `None` if it hangs. `path` has its callers.
    fn serve(&mut self, service: &'static str, path: &str) -> Option<Result<u64, &'static str>> {
        let fault = self.faults.get(service).copied();
        let mut result = match fault {
            Some(Fault::Unreachable) => return Some(Err("connect")),
            Some(Fault::Hangs) => return None,
            Some(Fault::Errors) => Err("http_500"),
            Some(Fault::SomeErrors) if self.requests.is_multiple_of(4) => Err("http_500"),
            Some(Fault::Slow) => Ok(200),
            Some(Fault::SomeErrors) | None => Ok(5),
        };
        let path = format!("{path}{service}");
        for call in self.calls.clone().into_iter().filter(|call| call.starts_with(service)) {
            // A request goes round a cycle once.
            if path.matches(&call[..2]).count() < 2 {
                let answer = self.call(call, &path)?;
                if !call.ends_with('?') {
                    result = result.and_then(|ms| Ok(ms.max(answer.or(Err("http_502"))?)));
                }
            }
        }
        Some(result)
    }

    fn call(&mut self, call: &'static str, path: &str) -> Option<Result<u64, &'static str>> {
        let (fixture, client) = self.hosts.get_mut(&call[..1]).unwrap();
        let Response::Granted(granted) = fixture.acquire(client, &call[1..2]) else { return Some(Err("rejected")) };
        let answer = self.serve(&call[1..2], path)?;
        let report =
            answer.map_or_else(CallReport::failure, |ms| CallReport::success().took(Duration::from_millis(ms)));
        let (fixture, client) = self.hosts.get_mut(&call[..1]).unwrap();
        fixture.report(client, granted.id.unwrap(), report);
        Some(answer)
    }

    /// The cause that each host names, if they agree.
    #[track_caller]
    fn cause(&self, service: &'static str) -> Option<&str> {
        let causes: Vec<_> =
            self.hosts.values().map(|(fixture, _)| fixture.driver.warnings.cause(fixture.now, service)).collect();
        let System { calls, faults, requests, .. } = self;
        assert!(
            causes.iter().all(|cause| *cause == causes[0]),
            "{service}: {causes:?}, {calls:?} {faults:?} {requests}"
        );
        causes[0]
    }
}

const FAULTS: [Fault; 4] = [Fault::Unreachable, Fault::Slow, Fault::SomeErrors, Fault::Hangs];

fn assert_root_is_c(calls: &'static str, fault: Fault, seconds: u32) {
    let mut system = System::new(calls);
    system.fail("c", fault, 15);
    for second in 0..seconds {
        system.run(1);
        let causes = ["a", "b", "c"].map(|service| system.cause(service));
        assert_eq!(causes, [Some("c"), Some("c"), None], "{fault:?}, second {second}");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn root_is_named_for_as_long_as_it_fails() {
    for fault in [Fault::Unreachable, Fault::Hangs] {
        assert_root_is_c("wa ab bd dc", fault, 720);
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn root_of_a_chain_is_named() {
    FAULTS.into_iter().for_each(|fault| assert_root_is_c("wa ab bd de ec", fault, 45));
}

#[test]
#[ignore = "needs an optimized build"]
fn root_of_a_diamond_is_named() {
    FAULTS.into_iter().for_each(|fault| assert_root_is_c("wa ab ad ae bc dc ec", fault, 45));
}

#[test]
#[ignore = "needs an optimized build"]
fn root_behind_a_cycle_is_named() {
    FAULTS.into_iter().for_each(|fault| assert_root_is_c("wa ab ba bc", fault, 45));
}

#[test]
fn recovery_does_not_move_the_blame_up_the_chain() {
    let mut system = System::new("wa ab bc");
    system.fail("c", Fault::Unreachable, 20);
    system.faults.clear();
    for second in 0..300 {
        system.run(1);
        let (fixture, _) = &system.hosts["w"];
        assert_ne!(fixture.driver.warnings.cause(fixture.now, "a"), Some("b"), "second {second}");
    }
    assert_eq!(system.cause("a"), None);
}

#[test]
fn optional_dependency_is_not_blamed() {
    let mut system = System::new("wa ab bc bo?");
    system.fail("o", Fault::Unreachable, 60);
    system.fail("b", Fault::Errors, 15);
    assert_eq!([system.cause("a"), system.cause("b")], [Some("b"), None]);
}

#[test]
#[ignore = "needs an optimized build"]
fn optional_dependency_does_not_hide_the_root() {
    for order in [["o", "c"], ["c", "o"]] {
        let mut system = System::new("wa ab bc bo?");
        order.into_iter().for_each(|service| system.fail(service, Fault::Unreachable, 60));
        assert_eq!([system.cause("a"), system.cause("b")], [Some("c"); 2], "{order:?}");
    }
}

#[test]
fn dependency_that_fails_later_is_not_blamed() {
    let mut system = System::new("wb bc?");
    system.fail("b", Fault::SomeErrors, 60);
    system.fail("c", Fault::Unreachable, 15);
    assert_eq!(system.cause("b"), None);
}

#[test]
fn unreachable_service_is_its_own_root() {
    let mut system = System::new("wb bc");
    system.fail("c", Fault::Slow, 15);
    system.fail("b", Fault::Unreachable, 15);
    assert_eq!(system.cause("b"), None);
}

#[test]
fn recovered_dependency_is_no_longer_blamed() {
    let mut system = System::new("wb bc");
    system.fail("c", Fault::SomeErrors, 30);
    system.faults.clear();
    system.fail("b", Fault::SomeErrors, 30);
    assert_eq!(system.cause("b"), None);
}

#[test]
fn dependency_that_has_recovered_does_not_explain_a_new_outage() {
    let cases = [
        (Fault::Unreachable, Fault::Hangs, 12),
        (Fault::Slow, Fault::Hangs, 22),
        (Fault::Unreachable, Fault::Errors, 12),
    ];
    for (first, second, pause) in cases {
        let mut system = System::new("wb bc");
        system.fail("c", first, 10);
        assert_eq!(system.cause("b"), Some("c"));
        system.faults.clear();
        system.run(pause);
        system.faults.insert("b", second);
        for _ in 0..8 {
            system.run(1);
            let (fixture, _) = &system.hosts["w"];
            assert_eq!(fixture.driver.warnings.cause(fixture.now, "b"), None, "{first:?}, then {second:?}");
        }
        assert_eq!(system.cause("b"), None, "the peers agree");
    }
}

#[test]
fn dependency_that_fails_again_is_blamed_again() {
    let mut system = System::new("wb bc");
    system.fail("c", Fault::Unreachable, 10);
    system.faults.clear();
    system.run(15);
    system.fail("c", Fault::Hangs, 12);
    assert_eq!(system.cause("b"), Some("c"));
}

#[test]
fn cycle_without_a_way_out_has_no_root() {
    let mut system = System::new("wa ab ba");
    system.fail("b", Fault::Slow, 15);
    assert_eq!([system.cause("a"), system.cause("b")], [None; 2]);
}

#[test]
fn root_is_found_through_served_names() {
    for program in [Some("shop"), None] {
        let mut system =
            System::named("wa ab bc", |name| (program.map(Into::into), vec![format!("{name}.Admin"), name.into()]));
        system.fail("c", Fault::Unreachable, 15);
        assert_eq!(["a", "b", "c"].map(|service| system.cause(service)), [Some("c"), Some("c"), None], "{program:?}");
    }
}

#[test]
fn served_service_that_stayed_healthy_is_its_own_root() {
    let mut system = System::named("wa? wb bc", |name| match name {
        "b" => (Some("orders".into()), vec!["a".into(), "b".into()]),
        _ => (None, Vec::new()),
    });
    system.fail("c", Fault::Unreachable, 60);
    system.fail("a", Fault::Errors, 15);
    assert_eq!([system.cause("a"), system.cause("b")], [None, Some("c")]);
}

#[test]
fn services_behind_a_proxy_do_not_blame_each_other() {
    for program in [Some("proxy"), None] {
        let mut system = System::named("wa wb wc", |_| (program.map(Into::into), vec!["a".into(), "b".into()]));
        system.faults.extend([("a", Fault::Errors), ("b", Fault::Errors)]);
        system.fail("c", Fault::Errors, 15);
        assert_eq!([system.cause("a"), system.cause("b")], [None; 2], "{program:?}");
    }
}

#[test]
fn last_served_name_within_the_limit_is_published() {
    for (others, cause) in [(SERVED_MAX - 1, Some("c")), (SERVED_MAX, None)] {
        let mut system = System::named("wb bc", |name| {
            let others = (0..others).map(|number| format!("{number:040}{name}"));
            (Some(format!("program-{name}")), others.chain(["not valid".into(), name.into()]).collect())
        });
        system.fail("c", Fault::Unreachable, 15);
        assert_eq!(system.cause("b"), cause);
    }
}
