//! Latency, and which service is the first cause of a slowdown.

use breaker_client::wire::{LatencyPage, Quantiles, Retry};

use super::*;
use crate::core::name::HostId;

impl Fixture {
    /// A client of a process that is a service itself.
    fn connect_as(&mut self, service: &str) -> Client {
        let mut client = self.connect(Some(1));
        assert_eq!(self.ask(&mut client, Request::Introduce { service: service.into() }), Response::Done);
        client
    }

    /// A second of calls, ten of each: who calls whom, and how many milliseconds it takes.
    fn second(&mut self, calls: &mut [(&mut Client, &str, u64)]) {
        for _ in 0..10 {
            self.pass(SECOND / 10);
            for (client, service, ms) in calls.iter_mut() {
                let call = CallReport::success().took(Duration::from_millis(*ms));
                self.ask(client, Request::ReportBatch { entries: vec![entry(service, call, 1)] });
            }
        }
    }

    fn latency(&mut self, client: &mut Client, service: Option<&str>) -> LatencyPage {
        let request = Request::Latency { service: service.map(str::to_owned), after: None, limit: 100 };
        match self.ask(client, request) {
            Response::Latency(page) => page,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_service_that_waits_for_another_one_is_slow_because_of_it() {
    let mut fixture = Fixture::new();
    let (mut shop, mut cart) = (fixture.connect_as("shop"), fixture.connect_as("cart"));
    for ms in std::iter::repeat_n(5, 30).chain(std::iter::repeat_n(500, 5)) {
        fixture.second(&mut [(&mut cart, "stock/10.0.0.5:80", ms), (&mut shop, "cart", ms + 10)]);
    }
    let services = fixture.latency(&mut shop, None).services;
    let warned: Vec<_> = services
        .iter()
        .filter_map(|latency| Some((latency.service.as_str(), latency.warning.as_ref()?.first_cause.as_str())))
        .collect();
    assert_eq!(warned, [("cart", "stock"), ("stock", "stock")]);
    assert_eq!(fixture.counter(&mut shop, "warnings"), 2);
    let mut may_retry = |service| match fixture.acquire(&mut shop, service) {
        Response::Granted(permit) => permit.retry == Retry::Yes,
        other => panic!("{other:?}"),
    };
    assert!(!may_retry("stock/10.0.0.5:80") && !may_retry("cart") && may_retry("ads"));
    fixture.pass(62 * SECOND);
    let services = fixture.latency(&mut shop, None).services;
    assert!(services.iter().all(|latency| latency.warning.is_none()), "nobody has called for a minute: {services:?}");
}

#[test]
fn a_single_report_says_who_called() {
    let mut fixture = Fixture::new();
    for ms in std::iter::repeat_n(5, 300).chain(std::iter::repeat_n(500, 50)) {
        fixture.pass(SECOND / 10);
        for (caller, service, ms) in [("cart", "stock", ms), ("shop", "cart", ms + 10)] {
            let call = CallReport::success().took(Duration::from_millis(ms));
            let report = Request::ReportBatch { entries: vec![entry(service, call, 1)] };
            assert!(matches!(fixture.question(Some(1), Some(caller), report), Response::Reported(_)));
        }
    }
    let mut client = fixture.connect(Some(1));
    let latency = fixture.latency(&mut client, Some("cart")).services.remove(0);
    assert_eq!(latency.warning.expect("it is slow").first_cause, "stock");
}

#[test]
fn a_peer_knows_whom_a_service_waits_for() {
    let mut fixture = Fixture::start("", GossipHealth::Running);
    let mut shop = fixture.connect_as("shop");
    for ms in std::iter::repeat_n(15, 30).chain(std::iter::repeat_n(500, 5)) {
        fixture.second(&mut [(&mut shop, "cart", ms)]);
    }
    let cause = |fixture: &mut Fixture, shop: &mut Client| {
        let latency = fixture.latency(shop, Some("cart")).services.remove(0);
        latency.warning.expect("it is slow").first_cause
    };
    assert_eq!(cause(&mut fixture, &mut shop), "cart");
    let waits = [("cart".into(), "stock".into())].into();
    fixture.receive(crate::mail::GossipNews::Waits { host: HostId::new("peer"), waits });
    fixture.pass(SECOND);
    assert_eq!(cause(&mut fixture, &mut shop), "stock");
}

#[test]
fn callers_that_wait_are_told_to_peers() {
    let mut fixture = Fixture::start("", GossipHealth::Running);
    let (mut cart, mut nobody) = (fixture.connect_as("cart"), fixture.connect(Some(1)));
    for ms in std::iter::repeat_n(5, 30).chain(std::iter::repeat_n(500, 5)) {
        fixture.second(&mut [(&mut cart, "stock", ms), (&mut nobody, "stock", ms)]);
    }
    assert_eq!(fixture.published.borrow().waits, [("cart".into(), "stock".into())].into());
}

#[test]
fn a_service_takes_as_long_as_its_instances() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(1));
    for (service, ms) in [("cart/a", 10), ("cart/b", 1_000), ("cart/b", 10)] {
        fixture.second(&mut [(&mut client, service, ms)]);
    }
    let page = fixture.latency(&mut client, Some("cart"));
    let Quantiles { p50_us, p95_us, .. } = page.services[0].quantiles.expect("calls were timed");
    assert!((9_800..10_200).contains(&p50_us) && (980_000..1_020_000).contains(&p95_us), "{page:?}");
    assert_eq!(fixture.latency(&mut client, None).services.len(), 3);
    assert_eq!(fixture.latency(&mut client, Some("nobody")).services, []);
}
