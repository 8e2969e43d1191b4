//! Calls that pass a proxy count once, open a service, and bring it back.

mod weights;

use breaker_client::wire::{Outcome, ProxyState, Used};
use tokio::sync::oneshot;

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::outcome::Sequence;
use crate::core::policy::Rate;
use crate::core::proxy::{Guidance, ProxyId, ProxyKind, Target, WaitingCalls, WatchedCall};
use crate::history::host_report::{Condition, Cursor, Scope};
use crate::mail::{PermittedCall, ProxiedCalls, ProxyMail};

const HAPROXY: ProxyId = ProxyId { kind: ProxyKind::HaProxy, uid: Some(AGENT) };

const NGINX: ProxyId = ProxyId { kind: ProxyKind::Nginx, uid: Some(AGENT) };

/// One call to `service` or `service/instance`.
fn call_to(path: &str, outcome: Outcome) -> ProxiedCalls {
    let (service, instance) = path.split_once('/').map_or((path, None), |(service, last)| (service, Some(last)));
    ProxiedCalls::one(Target::new(&ServiceName::parse(service).unwrap(), instance), CallReport::of(outcome))
}

fn watched(request: u32, is_stream: bool) -> WatchedCall {
    WatchedCall { request: request.to_string().into(), service: ServiceName::parse(S).unwrap(), is_stream }
}

impl Fixture {
    fn mail_from(&mut self, proxy: ProxyId, mail: ProxyMail) {
        self.driver.apply(self.now, Mail::Proxy(proxy, mail));
    }

    /// The share of nginx's calls that is allowed; `None` if the service is not restricted.
    fn gate(&mut self) -> Option<Rate> {
        let (answer, mut gates) = oneshot::channel();
        self.mail_from(NGINX, ProxyMail::Gates { answer });
        gates.try_recv().unwrap().get(S).copied()
    }

    /// Opens the service by nginx's calls, and waits for the first probe.
    fn half_open_for_nginx() -> Self {
        let mut fixture = Self::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
        fixture.mail_from(NGINX, ProxyMail::Gated(BTreeMap::new()));
        assert_eq!(fixture.gate(), None);
        fixture.pass_as(NGINX, S, &[(Outcome::Failure, 10)]);
        assert_eq!(fixture.gate(), Some(Rate::percent(0)));
        fixture.pass(Duration::from_secs(5));
        fixture
    }

    fn guide(&mut self, service: &str) -> Option<Guidance> {
        let (answer, mut told) = oneshot::channel();
        self.mail_from(HAPROXY, ProxyMail::Guide { service: ServiceName::parse(service).unwrap(), answer });
        told.try_recv().unwrap()
    }

    fn pass_proxy(&mut self, service: &str, calls: &[(Outcome, u32)]) {
        self.pass_by(ProxyKind::HaProxy, service, calls);
    }

    fn pass_by(&mut self, kind: ProxyKind, service: &str, calls: &[(Outcome, u32)]) {
        self.pass_as(ProxyId { kind, ..HAPROXY }, service, calls);
    }

    fn pass_as(&mut self, proxy: ProxyId, service: &str, calls: &[(Outcome, u32)]) {
        let calls = calls.iter().map(|(outcome, calls)| ProxiedCalls { calls: *calls, ..call_to(service, *outcome) });
        self.mail_from(proxy, ProxyMail::Calls(calls.collect()));
    }

    /// A permit as a proxy gets it.
    fn permit_for_proxy(&mut self, service: &str) -> Option<u64> {
        match self.question(Some(AGENT), None, acquire(service, WireHold::Detached)) {
            Response::Granted(Permit { id, .. }) => id,
            _ => None,
        }
    }

    fn come_home(&mut self, service: &str, permit: u64, outcome: Outcome) {
        let call = PermittedCall { permit, call: call_to(service, outcome), is_repeat: true };
        self.mail_from(NGINX, ProxyMail::Permitted(call));
    }

    /// Passes a reading of HAProxy's statistics. Returns the share that is allowed a second later.
    fn share_after_reading(&mut self, began: u32, answered: u32) -> Rate {
        if answered > 0 {
            self.pass_proxy("payments/web1", &[(Outcome::Success, answered)]);
        }
        let calls = WaitingCalls { began, ended: 0, answered, latency: Duration::from_millis(20) };
        self.mail_from(HAPROXY, ProxyMail::Waiting([(ServiceName::parse(S).unwrap(), calls)].into()));
        self.pass(SECOND);
        self.guide(S).unwrap().share
    }

    /// Returns the least share during these readings, after healthy ones.
    fn least_share(&mut self, readings: &[(u32, u32)]) -> Rate {
        let readings = [(0, 50); 15].iter().chain(readings);
        readings.map(|(began, answered)| self.share_after_reading(*began, *answered)).min().unwrap()
    }

    fn total(&mut self, client: &mut Client) -> (u64, u64) {
        let window = self.service(client, S).window;
        (window.total, window.failed)
    }
}

#[test]
fn a_service_nobody_knows_has_no_guidance() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.guide("payments"), None);
    fixture.pass_proxy("payments/web1", &[(Outcome::Success, 1)]);
    let guidance_of_service = fixture.guide("payments").unwrap();
    let guidance = fixture.guide("payments/web1").unwrap();
    assert_eq!((guidance.state, guidance.share, guidance.rejection), (StateKind::Closed, Rate::ALL, None));
    assert_eq!(fixture.guide("payments/web2"), Some(guidance_of_service), "an unknown instance follows its service");
}

#[test]
fn calls_that_pass_a_proxy_open_a_service_and_bring_it_back() {
    let mut fixture = Fixture::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
    fixture.pass_proxy(S, &[(Outcome::Failure, 10)]);
    let rejection = fixture.guide(S).unwrap().rejection.unwrap();
    assert_eq!(rejection.retry_after, Some(Duration::from_secs(5)));
    assert!(rejection.reason.contains("10 failures in a row"), "{}", rejection.reason);
    // Calls that were in flight at the trip change nothing.
    fixture.pass_proxy(S, &[(Outcome::Success, 5)]);
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Open);
    fixture.pass(Duration::from_secs(5));
    let guidance = fixture.guide(S).unwrap();
    assert_eq!((guidance.state, guidance.rejection), (StateKind::HalfOpen, None));
    fixture.pass_proxy(S, &[(Outcome::Success, 3)]);
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Closed);
}

/// The application and the proxy report the same calls, in either order.
#[test]
fn calls_through_a_proxy_are_charged_to_a_rate_limit_but_never_held_back() {
    let policy = "rate_limit: {calls: 10, per: 1h}, recovery_timeout: 5s, ramp: off, backoff: {jitter: none}";
    let mut fixture = Fixture::with(&format!("circuit_breaker: {{{policy}}}"));
    let mut client = fixture.connect(Some(AGENT));
    fixture.pass_proxy(S, &[(Outcome::Success, 20)]);
    assert!(matches!(fixture.acquire(&mut client, S), Response::Rejected(by) if by.reason.code == "rate_limited"));
    assert_eq!(
        fixture.guide(S).map(|guidance| (guidance.share, guidance.rejection.is_some())),
        Some((Rate::ALL, false))
    );
    fixture.pass_proxy(S, &[(Outcome::Failure, 30)]);
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Open);
    fixture.pass(Duration::from_secs(5));
    fixture.pass_proxy(S, &[(Outcome::Success, 10)]);
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Closed);
}

#[test]
fn a_call_that_an_application_reports_too_counts_once() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let batch = |outcome, calls| Request::ReportBatch { entries: vec![entry(S, CallReport::of(outcome), calls)] };
    fixture.ask(&mut client, batch(Outcome::Success, 2));
    fixture.pass_proxy("payments/web1", &[(Outcome::Success, 2)]);
    assert_eq!(fixture.total(&mut client), (4, 0), "nobody knows yet that the application's calls pass the proxy");
    fixture.ask(&mut client, batch(Outcome::Success, 7));
    fixture.ask(&mut client, batch(Outcome::Failure, 1));
    fixture.pass_proxy("payments/web1", &[(Outcome::Success, 7), (Outcome::Failure, 1)]);
    fixture.pass_proxy("payments/web1", &[(Outcome::Success, 5), (Outcome::Failure, 3)]);
    fixture.ask(&mut client, batch(Outcome::Success, 3));
    fixture.pass_proxy("payments/web1", &[]);
    assert_eq!(fixture.total(&mut client), (4 + 8 + 8, 1 + 3), "three of the last eight were reported by both");
    // An application that has stopped reporting holds nothing up.
    fixture.pass(Duration::from_secs(60));
    fixture.pass_proxy("payments/web1", &[(Outcome::Failure, 2)]);
    assert_eq!(fixture.total(&mut client), (2, 2));
}

#[test]
fn a_permit_that_comes_home_by_a_log_decides_and_counts_once() {
    let mut fixture = Fixture::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
    let mut client = fixture.connect(None);
    fixture.pass_by(ProxyKind::Nginx, S, &[(Outcome::Failure, 10)]);
    assert_eq!(fixture.permit_for_proxy(S), None, "rejected");
    fixture.pass(Duration::from_secs(5));
    for _ in 0..3 {
        let permit = fixture.permit_for_proxy(S).unwrap();
        fixture.come_home("checkout", permit, Outcome::Failure);
        fixture.come_home(S, permit + 1, Outcome::Failure);
        assert_eq!(fixture.guide(S).unwrap().state, StateKind::HalfOpen, "a permit of another service is none");
        fixture.come_home(S, permit, Outcome::Success);
        fixture.come_home(S, permit, Outcome::Failure);
    }
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Closed);
    // None of them counted as an application's, which would be subtracted from the proxy's report.
    fixture.pass_by(ProxyKind::Nginx, S, &[(Outcome::Success, 4)]);
    assert_eq!(fixture.total(&mut client), (4, 0));
}

/// A call that began before the service's breaker opened, and fails while it is probed.
#[test]
fn where_a_proxy_asks_for_each_call_one_without_a_permit_is_no_probe() {
    let mut fixture = Fixture::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
    fixture.pass_by(ProxyKind::Envoy, "payments/10.0.0.5:8080", &[(Outcome::Success, 1)]);
    fixture.pass_by(ProxyKind::Envoy, S, &[(Outcome::Failure, 10)]);
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Open);
    fixture.pass(Duration::from_secs(5));
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::HalfOpen);
    fixture.pass_by(ProxyKind::Envoy, "payments/10.0.0.5:8080", &[(Outcome::Failure, 3)]);
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::HalfOpen);
    fixture.pass_proxy(S, &[(Outcome::Failure, 1)]);
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Open, "HAProxy does not ask");
}

/// Instances trip separately, so the service would stay Closed and the proxy would keep calling them.
#[test]
fn a_service_opens_when_all_its_instances_have() {
    let mut fixture = Fixture::new();
    let (one, other) = ("payments/10.0.0.5:8080", "payments/10.0.0.6:8080");
    fixture.pass_by(ProxyKind::Nginx, "payments/10.0.0.7:8080", &[(Outcome::Success, 20)]);
    fixture.pass(Duration::from_secs(20));
    fixture.pass_by(ProxyKind::Nginx, other, &[(Outcome::Success, 19)]);
    fixture.pass_by(ProxyKind::Nginx, one, &[(Outcome::Failure, 20)]);
    fixture.pass_by(ProxyKind::Nginx, one, &[(Outcome::Failure, 20)]);
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Closed, "one of two is left");
    fixture.pass_by(ProxyKind::Nginx, other, &[(Outcome::Failure, 20)]);
    assert_eq!([S, other].map(|name| fixture.guide(name).unwrap().state), [StateKind::Closed, StateKind::Open]);
    fixture.pass_by(ProxyKind::Nginx, one, &[(Outcome::Failure, 9)]);
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Closed);
    fixture.pass_by(ProxyKind::Nginx, other, &[(Outcome::Failure, 1)]);
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Open);
}

#[test]
fn a_service_opens_while_its_only_instance_is_half_open() {
    for proxy in [ProxyKind::Nginx, ProxyKind::Envoy, ProxyKind::HaProxy] {
        let mut fixture = Fixture::with("circuit_breaker: {recovery_timeout: 5s, backoff: {jitter: none}}");
        let only = "payments/10.0.0.5:8080";
        fixture.pass_by(proxy, only, &[(Outcome::Failure, 10)]);
        assert_eq!(fixture.guide(only).unwrap().state, StateKind::Open);
        fixture.pass(Duration::from_secs(5));
        assert_eq!([S, only].map(|name| fixture.guide(name).unwrap().state), [StateKind::Closed, StateKind::HalfOpen]);
        fixture.pass_by(proxy, only, &[(Outcome::Failure, 30)]);
        assert_eq!(fixture.guide(S).unwrap().state, StateKind::Open, "{proxy:?}");
    }
}

#[test]
fn calls_that_nginx_sends_to_an_open_instance_close_it_before_its_wait_ends() {
    let mut fixture = Fixture::with("circuit_breaker: {ramp: off}");
    let (one, other) = ("payments/10.0.0.5:8080", "payments/10.0.0.6:8080");
    let mut pass = |outcome| {
        for _ in 0..20 {
            fixture.pass(Duration::from_millis(200));
            fixture.pass_by(ProxyKind::Nginx, other, &[(Outcome::Success, 1)]);
            fixture.pass_by(ProxyKind::Nginx, one, &[(outcome, 1)]);
        }
        [S, one].map(|name| fixture.guide(name).unwrap().state == StateKind::Closed)
    };
    assert_eq!([Outcome::Failure, Outcome::Failure].map(&mut pass), [[true, false]; 2]);
    assert_eq!(pass(Outcome::Success), [true, true]);
}

#[test]
fn an_instance_recovers_during_the_ramp_of_its_service() {
    let mut fixture = Fixture::with("circuit_breaker: {recovery_timeout: 5s, backoff: {jitter: none}}");
    let instance = "payments/10.0.0.5:8080";
    fixture.pass_as(NGINX, instance, &[(Outcome::Failure, 10)]);
    fixture.pass_as(NGINX, S, &[(Outcome::Failure, 10)]);
    fixture.pass(Duration::from_secs(5));
    // A service without demand would close without a ramp.
    fixture.mail_from(NGINX, ProxyMail::Gated(BTreeMap::from([(ServiceName::parse(S).unwrap(), 50)])));
    for request in 0..15 {
        let attempts = vec![call_to(instance, Outcome::Success)];
        fixture.mail_from(NGINX, ProxyMail::Started(watched(request, false)));
        fixture.mail_from(NGINX, ProxyMail::Ended(watched(request, false), attempts));
        fixture.pass(Duration::from_millis(200));
    }
    let state = |name| fixture.driver.engine.services().view(name).unwrap().state();
    assert_eq!([S, instance].map(state), [StateKind::Ramping, StateKind::Closed]);
}

/// A proxy asks for the service, and chooses the instance later.
#[test]
fn an_instance_comes_back_by_calls_that_had_no_permit() {
    let mut fixture = Fixture::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
    let (one, other) = ("payments/10.0.0.5:8080", "payments/10.0.0.6:8080");
    fixture.pass_by(ProxyKind::Envoy, other, &[(Outcome::Success, 20)]);
    fixture.pass_by(ProxyKind::Envoy, one, &[(Outcome::Failure, 10)]);
    assert_eq!([S, one].map(|name| fixture.guide(name).unwrap().state), [StateKind::Closed, StateKind::Open]);
    fixture.pass(Duration::from_secs(5));
    assert_eq!(fixture.guide(one).unwrap().state, StateKind::HalfOpen);
    fixture.pass_by(ProxyKind::Envoy, one, &[(Outcome::Success, 3)]);
    assert_eq!(fixture.guide(one).unwrap().state, StateKind::Closed);
}

/// A proxy that lets only probes go would reject where the policy rejects nothing.
#[test]
fn a_proxy_is_told_which_part_of_the_rejections_is_enforced() {
    for enforce in [0, 25, 100] {
        let mut fixture = Fixture::with(&format!(
            "circuit_breaker: {{enforce: {enforce}%, recovery_timeout: 5s, backoff: {{jitter: none}}}}"
        ));
        fixture.pass_proxy(S, &[(Outcome::Failure, 10)]);
        // The proxy's question counts as demand, so the service is probed.
        fixture.guide(S);
        fixture.pass(Duration::from_secs(5));
        let guidance = fixture.guide(S).unwrap();
        assert_eq!((guidance.state, guidance.enforced), (StateKind::HalfOpen, Rate::percent(enforce)));
    }
}

/// HAProxy names instances, whose own breakers are closed. What it lets through is among the share already.
#[test]
fn a_service_ramps_by_the_calls_that_pass_a_proxy() {
    for outcome in [Outcome::Success, Outcome::Failure] {
        let mut fixture = Fixture::with("circuit_breaker: {recovery_timeout: 5s, backoff: {jitter: none}}");
        let mut client = fixture.connect(None);
        fixture.pass_proxy("payments/10.0.0.5:8080", &[(Outcome::Success, 50)]);
        fixture.pass_proxy(S, &[(Outcome::Failure, 100)]);
        let mut states = vec![fixture.guide(S).unwrap().state];
        while !states.contains(&StateKind::Ramping) || states.ends_with(&[StateKind::Ramping]) {
            fixture.pass(Duration::from_millis(500));
            // Others want calls too, so that it does not come back at once.
            let services = vec![Used { service: S.to_owned(), granted: 0, rejected: 50, under_way: 0 }];
            fixture.ask(&mut client, Request::TellUsed { services });
            let met = if states.last() == Some(&StateKind::Ramping) { outcome } else { Outcome::Success };
            fixture.pass_proxy("payments/10.0.0.5:8080", &[(met, 20)]);
            states.push(fixture.guide(S).unwrap().state);
            states.dedup();
            assert!(fixture.now < MonoTime::from_millis(120_000), "{states:?}");
        }
        let end = if outcome == Outcome::Success { StateKind::Closed } else { StateKind::Open };
        assert!(states.ends_with(&[StateKind::Ramping, end]), "{states:?}");
    }
}

#[test]
fn one_users_log_blocks_neither_another_users_proxy_nor_its_applications() {
    for kind in [ProxyKind::Envoy, ProxyKind::Nginx] {
        let mut fixture = Fixture::new();
        let (instance, mut client) = ("payments/10.0.0.5:8080", fixture.connect(Some(AGENT)));
        fixture.pass_proxy(instance, &[(Outcome::Success, 5)]);
        for _ in 0..3 {
            fixture.pass_as(ProxyId { kind, uid: Some(USER) }, instance, &[(Outcome::Failure, 60)]);
        }
        let answer = fixture.question(Some(USER), None, acquire(instance, WireHold::Detached));
        assert!(matches!(answer, Response::Rejected(_)), "{answer:?}");
        for service in [S, instance] {
            let guidance = fixture.guide(service).unwrap();
            assert_eq!((guidance.state, guidance.share, guidance.rejection), (StateKind::Closed, Rate::ALL, None));
            fixture.granted(&mut client, service);
        }
    }
}

#[test]
fn a_log_cannot_end_another_users_probe() {
    let mut fixture = Fixture::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
    fixture.pass_by(ProxyKind::Nginx, S, &[(Outcome::Failure, 10)]);
    fixture.pass(Duration::from_secs(5));
    let permit = fixture.permit_for_proxy(S).unwrap();
    let call = PermittedCall { permit, call: call_to(S, Outcome::Failure), is_repeat: false };
    fixture.mail_from(ProxyId { uid: Some(USER), ..NGINX }, ProxyMail::Permitted(call));
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::HalfOpen);
}

#[test]
fn a_proxy_that_is_turned_away_does_not_count_as_obeying() {
    let mut fixture = Fixture::new();
    let state_after = |fixture: &mut Fixture, seconds| {
        fixture.pass(Duration::from_secs(seconds));
        fixture.guide(S);
        fixture.driver.proxy_states(fixture.now)[&breaker_client::wire::ProxyKind::HaProxy]
    };
    fixture.mail_from(HAPROXY, ProxyMail::Applied);
    assert_eq!(state_after(&mut fixture, 1), ProxyState::Obeys);
    fixture.driver.engine.counters.haproxy_unanswered.one();
    assert_eq!(state_after(&mut fixture, 2), ProxyState::OutOfTouch);
    assert_eq!(state_after(&mut fixture, 10), ProxyState::Obeys);
}

#[test]
fn failures_from_counters_are_consecutive_only_where_their_order_is_known() {
    let policy = "circuit_breaker: {failure_threshold: 10, failure_criteria: {error_rate: off}}";
    for (sequence, instance) in [(Sequence::Unknown, StateKind::Closed), (Sequence::KnownForInstance, StateKind::Open)]
    {
        let mut fixture = Fixture::with(policy);
        let failures = |path: &str, calls| ProxiedCalls { calls, sequence, ..call_to(path, Outcome::Failure) };
        let mut calls: Vec<_> = ["payments/a", "payments/b", "payments/c"].map(|path| failures(path, 9)).into();
        calls.push(failures("payments/a", 1));
        fixture.mail_from(HAPROXY, ProxyMail::Calls(calls));
        assert_eq!([S, "payments/a"].map(|name| fixture.guide(name).unwrap().state), [StateKind::Closed, instance]);
    }
}

#[test]
fn a_backend_that_haproxy_does_not_ask_for_is_not_counted() {
    let mut fixture = Fixture::with("proxies: {agent_check: {listen: 7375}}");
    fixture.pass_proxy("app/web1", &[(Outcome::Failure, 50)]);
    assert_eq!(fixture.guide("app/web1"), None);
    fixture.pass_proxy("app/web1", &[(Outcome::Failure, 50)]);
    assert_eq!(fixture.guide("app/web1").unwrap().state, StateKind::Open);
}

#[test]
fn the_gate_closes_behind_the_probes_and_is_lifted_when_they_succeed() {
    let mut fixture = Fixture::half_open_for_nginx();
    for request in 0..3 {
        assert_eq!(fixture.gate(), Some(Rate::ALL));
        fixture.mail_from(NGINX, ProxyMail::Started(watched(request, false)));
    }
    assert_eq!(fixture.gate(), Some(Rate::percent(0)));
    fixture.mail_from(NGINX, ProxyMail::Ended(watched(0, false), Vec::new()));
    assert_eq!(fixture.gate(), Some(Rate::ALL), "a cache hit is no probe");
    fixture.mail_from(NGINX, ProxyMail::Started(watched(3, false)));
    for request in 1..4 {
        fixture.mail_from(NGINX, ProxyMail::Ended(watched(request, false), vec![call_to(S, Outcome::Success)]));
    }
    assert_eq!(fixture.gate(), None);
}

#[test]
fn a_silent_probe_succeeds_only_if_it_is_a_stream() {
    for (is_stream, state) in [(true, StateKind::Closed), (false, StateKind::HalfOpen)] {
        let mut fixture = Fixture::half_open_for_nginx();
        (0..3).for_each(|request| fixture.mail_from(NGINX, ProxyMail::Started(watched(request, is_stream))));
        (0..31).for_each(|_| fixture.pass(Duration::from_secs(1)));
        assert_eq!(fixture.guide(S).unwrap().state, state);
    }
}

#[test]
fn failed_handshakes_count_in_order_with_established_streams() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    for request in 0..220 {
        fixture.mail_from(NGINX, ProxyMail::Started(watched(request, true)));
        if request % 11 == 0 {
            let attempts = vec![call_to("payments/10.0.0.5:80", Outcome::Failure)];
            fixture.mail_from(NGINX, ProxyMail::Ended(watched(request, true), attempts));
        }
    }
    fixture.pass(Duration::from_secs(1));
    assert_eq!((fixture.total(&mut client), fixture.gate()), ((220, 20), None));
    fixture.mail_from(NGINX, ProxyMail::Ended(watched(1, true), vec![call_to(S, Outcome::Success)]));
    assert_eq!(fixture.total(&mut client), (220, 20), "a stream does not count again when it ends");
}

#[test]
fn handshakes_that_hang_open_the_service() {
    let mut fixture = Fixture::new();
    let took = Duration::from_secs(20);
    let timeout = ProxiedCalls { call: CallReport::of(Outcome::Timeout).took(took), ..call_to(S, Outcome::Timeout) };
    for round in [0..20, 20..40] {
        assert_eq!(fixture.gate(), None);
        round.clone().for_each(|request| fixture.mail_from(NGINX, ProxyMail::Started(watched(request, true))));
        fixture.pass(took);
        round.for_each(|request| {
            fixture.mail_from(NGINX, ProxyMail::Ended(watched(request, true), vec![timeout.clone()]));
        });
    }
    fixture.pass(Duration::from_secs(1));
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Open);
}

#[test]
fn a_gate_rejects_only_the_enforced_share() {
    for enforce in [0, 25] {
        let mut fixture = Fixture::with(&format!("circuit_breaker: {{enforce: {enforce}%}}"));
        fixture.mail_from(NGINX, ProxyMail::Gated(BTreeMap::new()));
        fixture.pass_as(NGINX, S, &[(Outcome::Failure, 10)]);
        assert_eq!(fixture.gate(), Some(Rate::percent(100 - enforce)));
    }
}

#[test]
fn envoys_failed_handshakes_wait_for_the_streams_that_started_with_them() {
    for (established, state) in [(100, StateKind::Closed), (0, StateKind::Open)] {
        let (mut fixture, envoy) = (Fixture::new(), ProxyId { kind: ProxyKind::Envoy, ..NGINX });
        let stream = |outcome| ProxiedCalls { is_stream: true, ..call_to(S, outcome) };
        fixture.mail_from(envoy, ProxyMail::Calls(vec![stream(Outcome::Failure); 12]));
        fixture.pass(Duration::from_secs(1));
        fixture.mail_from(envoy, ProxyMail::Calls(vec![stream(Outcome::Success); established]));
        fixture.pass(Duration::from_secs(1));
        assert_eq!(fixture.guide(S).unwrap().state, state);
    }
}

#[test]
fn a_probe_without_a_log_line_makes_room_for_another_and_still_counts_late() {
    let mut fixture = Fixture::half_open_for_nginx();
    (0..3).for_each(|request| fixture.mail_from(NGINX, ProxyMail::Started(watched(request, false))));
    fixture.pass(Duration::from_secs(3));
    assert_eq!(fixture.gate(), Some(Rate::ALL));
    for request in 0..3 {
        fixture.mail_from(NGINX, ProxyMail::Ended(watched(request, false), vec![call_to(S, Outcome::Success)]));
    }
    assert_eq!(fixture.gate(), None);
}

#[test]
fn a_stream_probe_waits_as_long_as_handshakes_have_hung() {
    let mut fixture = Fixture::half_open_for_nginx();
    let took = Duration::from_secs(2);
    let left = ProxiedCalls { call: CallReport::of(Outcome::Abandoned).took(took), ..call_to(S, Outcome::Abandoned) };
    fixture.mail_from(NGINX, ProxyMail::Ended(watched(9, true), vec![left.clone()]));
    (0..3).for_each(|request| fixture.mail_from(NGINX, ProxyMail::Started(watched(request, true))));
    fixture.pass(took);
    fixture.mail_from(NGINX, ProxyMail::Ended(watched(0, true), vec![left]));
    assert_eq!(fixture.guide(S).unwrap().state, StateKind::Open);
}

#[test]
fn haproxys_rejections_earn_early_probes() {
    let mut fixture = Fixture::new();
    let rejected = || ProxyMail::Rejected(BTreeMap::from([(ServiceName::parse(S).unwrap(), 50)]));
    fixture.guide(S);
    fixture.pass_proxy(S, &[(Outcome::Failure, 10)]);
    fixture.pass(Duration::from_secs(1));
    assert!(fixture.guide(S).unwrap().rejection.is_some());
    fixture.mail_from(HAPROXY, rejected());
    assert_eq!(fixture.guide(S).unwrap().rejection, None);
}

#[test]
fn a_slow_service_recovers_although_its_first_probes_lose_their_permits() {
    let mut fixture = Fixture::half_open_for_nginx();
    let latency = 8;
    let success = CallReport::success().took(Duration::from_secs(latency.into()));
    let attempt = ProxiedCalls { call: success, ..call_to("payments/10.0.0.5:80", Outcome::Success) };
    let mut started = Vec::new();
    for second in 0..25 {
        for request in started.extract_if(.., |request: &mut u32| *request / 10 + latency == second) {
            fixture.mail_from(NGINX, ProxyMail::Ended(watched(request, false), vec![attempt.clone()]));
        }
        for request in second * 10..second * 10 + 10 {
            if fixture.gate() > Some(Rate::percent(0)) {
                fixture.mail_from(NGINX, ProxyMail::Started(watched(request, false)));
                started.push(request);
            }
        }
        fixture.pass(Duration::from_secs(1));
    }
    assert_eq!(fixture.gate(), None);
}

const STALL: &[(u32, u32)] = &[(50, 0), (50, 0), (50, 0), (50, 0), (1, 0), (1, 0)];

#[test]
fn long_polls_and_bursts_are_no_stall() {
    for readings in [&[(50, 1); 20][..], &[(500, 0), (0, 0), (0, 0), (0, 0)], &[(1, 0); 9]] {
        assert_eq!(Fixture::new().least_share(readings), Rate::ALL, "{readings:?}");
    }
}

#[test]
fn a_stall_follows_the_policy() {
    for (keys, percent) in [("", 0), ("enforce: 30%", 70), ("enforce: 0%", 100), ("adaptive_concurrency: off", 100)] {
        let mut fixture = Fixture::with(&format!("circuit_breaker: {{{keys}}}"));
        assert_eq!(fixture.least_share(STALL), Rate::percent(percent), "{keys}");
    }
}

#[test]
fn traffic_returns_after_an_answer_or_without_trials_or_without_reports() {
    let endings: [fn(&mut Fixture); 3] = [
        |fixture| _ = fixture.share_after_reading(0, 1),
        |fixture| (0..45).for_each(|_| _ = fixture.share_after_reading(0, 0)),
        |fixture| fixture.pass(12 * SECOND),
    ];
    for end in endings {
        let mut fixture = Fixture::new();
        assert_eq!(fixture.least_share(STALL), Rate::percent(0));
        end(&mut fixture);
        assert_eq!(fixture.guide(S).unwrap().share, Rate::ALL);
    }
}

#[test]
fn a_queue_behind_a_proxy_ramps_the_service_and_not_its_instance() {
    let mut fixture = Fixture::new();
    for ms in std::iter::repeat_n(20, 600).chain((20..2_000).step_by(10)) {
        let call = CallReport::success().took(Duration::from_millis(ms));
        fixture.mail_from(
            NGINX,
            ProxyMail::Calls(vec![ProxiedCalls { call, ..call_to("payments/web1", Outcome::Success) }]),
        );
        fixture.pass(Duration::from_millis(20));
    }
    let guidance = fixture.guide("payments/web1").unwrap();
    assert_eq!((guidance.state, guidance.own_state), (StateKind::Ramping, StateKind::Closed));
    assert!(fixture.gate().is_some_and(|share| share < Rate::ALL));
}

#[test]
fn calls_without_a_live_upstream_keep_the_cause_of_the_ejection() {
    let unsent = ProxiedCalls {
        call: CallReport::failure("connect"),
        calls: 40,
        is_unsent: true,
        ..call_to(S, Outcome::Failure)
    };
    for (timeouts, cause) in [(2, "timeout"), (0, "connect")] {
        let mut fixture = Fixture::new();
        fixture.pass_as(NGINX, "payments/a", &vec![(Outcome::Timeout, 1); timeouts]);
        fixture.mail_from(NGINX, ProxyMail::Calls(vec![unsent.clone()]));
        let trouble = fixture.reported().trouble.unwrap();
        let kinds: Vec<&str> = trouble.failures.iter().map(|(kind, _)| kind.as_str()).collect();
        assert_eq!((kinds, trouble.origin.unwrap().kind.as_deref()), (vec![cause], Some(cause)));
    }
}

#[test]
fn an_instance_that_stays_dead_after_an_outage_is_not_healthy() {
    for (outcome, is_retried) in [(Outcome::Failure, false), (Outcome::Failure, true), (Outcome::Success, false)] {
        let mut fixture = Fixture::with("circuit_breaker: {recovery_timeout: 5s, backoff: {jitter: none}}");
        fixture.pass_as(NGINX, "payments/a", &[(Outcome::Success, 5_000), (Outcome::Failure, 2)]);
        fixture.pass_as(NGINX, S, &[(Outcome::Failure, 10)]);
        fixture.pass(5 * SECOND);
        fixture.mail_from(NGINX, ProxyMail::Gated(BTreeMap::from([(ServiceName::parse(S).unwrap(), 50)])));
        let mut requests = 0..;
        let mut send = |fixture: &mut Fixture, attempts: Vec<ProxiedCalls>| {
            let call = watched(requests.next().unwrap(), false);
            fixture.mail_from(NGINX, ProxyMail::Started(call.clone()));
            fixture.mail_from(NGINX, ProxyMail::Ended(call, attempts));
            fixture.pass(SECOND / 10);
        };
        let served = call_to("payments/b", Outcome::Success);
        (0..10).for_each(|_| send(&mut fixture, vec![served.clone()]));
        assert_eq!(fixture.guide(S).unwrap().state, StateKind::Ramping);
        let retry = is_retried.then(|| served.clone());
        send(&mut fixture, std::iter::once(call_to("payments/a", outcome)).chain(retry).collect());
        fixture.pass(2 * SECOND);
        let instance = fixture.report_page(Scope::Service("payments/a".into()), Cursor::default()).services.remove(0);
        let expected = (outcome == Outcome::Failure).then_some(Condition::Failing);
        assert_eq!(instance.trouble.map(|trouble| trouble.condition), expected, "retried: {is_retried}");
    }
}

#[test]
fn forwarded_calls_count_as_allowed() {
    let mut fixture = Fixture::new();
    fixture.pass_as(NGINX, "payments/a", &[(Outcome::Success, 30), (Outcome::Failure, 2), (Outcome::Cancelled, 5)]);
    fixture.pass_as(NGINX, "payments/b", &[(Outcome::Success, 8)]);
    let allowed = |name| fixture.driver.engine.services().view(name).unwrap().totals.granted;
    assert_eq!([S, "payments/a", "payments/b"].map(allowed), [40, 32, 8]);
}
