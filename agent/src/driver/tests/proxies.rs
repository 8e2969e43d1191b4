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

impl Stand {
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
        let mut stand = Self::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
        stand.mail_from(NGINX, ProxyMail::Gated(BTreeMap::new()));
        assert_eq!(stand.gate(), None);
        stand.pass_as(NGINX, S, &[(Outcome::Failure, 10)]);
        assert_eq!(stand.gate(), Some(Rate::percent(0)));
        stand.pass(Duration::from_secs(5));
        stand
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
    let mut stand = Stand::new();
    assert_eq!(stand.guide("payments"), None);
    stand.pass_proxy("payments/web1", &[(Outcome::Success, 1)]);
    let guidance_of_service = stand.guide("payments").unwrap();
    let guidance = stand.guide("payments/web1").unwrap();
    assert_eq!((guidance.state, guidance.share, guidance.refusal), (StateKind::Closed, Rate::ALL, None));
    assert_eq!(stand.guide("payments/web2"), Some(guidance_of_service), "an unknown instance follows its service");
}

#[test]
fn calls_that_pass_a_proxy_open_a_service_and_bring_it_back() {
    let mut stand = Stand::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
    stand.pass_proxy(S, &[(Outcome::Failure, 10)]);
    let refusal = stand.guide(S).unwrap().refusal.unwrap();
    assert_eq!(refusal.retry_after, Some(Duration::from_secs(5)));
    assert!(refusal.reason.contains("10 failures in a row"), "{}", refusal.reason);
    // Calls that were in flight at the trip change nothing.
    stand.pass_proxy(S, &[(Outcome::Success, 5)]);
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Open);
    stand.pass(Duration::from_secs(5));
    let guidance = stand.guide(S).unwrap();
    assert_eq!((guidance.state, guidance.refusal), (StateKind::HalfOpen, None));
    stand.pass_proxy(S, &[(Outcome::Success, 3)]);
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Closed);
}

/// The application and the proxy report the same calls, in either order.
#[test]
fn calls_through_a_proxy_are_charged_to_a_rate_limit_but_never_held_back() {
    let policy = "rate_limit: {calls: 10, per: 1h}, recovery_timeout: 5s, ramp: off, backoff: {jitter: none}";
    let mut stand = Stand::with(&format!("circuit_breaker: {{{policy}}}"));
    let mut client = stand.connect(Some(AGENT));
    stand.pass_proxy(S, &[(Outcome::Success, 20)]);
    assert!(matches!(stand.acquire(&mut client, S), Response::Rejected(by) if by.reason.code == "rate_limited"));
    assert_eq!(stand.guide(S).map(|guidance| (guidance.share, guidance.refusal.is_some())), Some((Rate::ALL, false)));
    stand.pass_proxy(S, &[(Outcome::Failure, 30)]);
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Open);
    stand.pass(Duration::from_secs(5));
    stand.pass_proxy(S, &[(Outcome::Success, 10)]);
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Closed);
}

#[test]
fn a_call_that_an_application_reports_too_counts_once() {
    let mut stand = Stand::new();
    let mut client = stand.connect(None);
    let batch = |outcome, calls| Request::ReportBatch { entries: vec![entry(S, CallReport::of(outcome), calls)] };
    stand.ask(&mut client, batch(Outcome::Success, 2));
    stand.pass_proxy("payments/web1", &[(Outcome::Success, 2)]);
    assert_eq!(stand.total(&mut client), (4, 0), "nobody knows yet that the application's calls pass the proxy");
    stand.ask(&mut client, batch(Outcome::Success, 7));
    stand.ask(&mut client, batch(Outcome::Failure, 1));
    stand.pass_proxy("payments/web1", &[(Outcome::Success, 7), (Outcome::Failure, 1)]);
    stand.pass_proxy("payments/web1", &[(Outcome::Success, 5), (Outcome::Failure, 3)]);
    stand.ask(&mut client, batch(Outcome::Success, 3));
    stand.pass_proxy("payments/web1", &[]);
    assert_eq!(stand.total(&mut client), (4 + 8 + 8, 1 + 3), "three of the last eight were reported by both");
    // An application that has stopped reporting holds nothing up.
    stand.pass(Duration::from_secs(60));
    stand.pass_proxy("payments/web1", &[(Outcome::Failure, 2)]);
    assert_eq!(stand.total(&mut client), (2, 2));
}

#[test]
fn a_permit_that_comes_home_by_a_log_decides_and_counts_once() {
    let mut stand = Stand::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
    let mut client = stand.connect(None);
    stand.pass_by(ProxyKind::Nginx, S, &[(Outcome::Failure, 10)]);
    assert_eq!(stand.permit_for_proxy(S), None, "refused");
    stand.pass(Duration::from_secs(5));
    for _ in 0..3 {
        let permit = stand.permit_for_proxy(S).unwrap();
        stand.come_home("checkout", permit, Outcome::Failure);
        stand.come_home(S, permit + 1, Outcome::Failure);
        assert_eq!(stand.guide(S).unwrap().state, StateKind::HalfOpen, "a permit of another service is none");
        stand.come_home(S, permit, Outcome::Success);
        stand.come_home(S, permit, Outcome::Failure);
    }
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Closed);
    // None of them counted as an application's, which would be subtracted from the proxy's report.
    stand.pass_by(ProxyKind::Nginx, S, &[(Outcome::Success, 4)]);
    assert_eq!(stand.total(&mut client), (4, 0));
}

/// A call that began before the service was refused, and fails while it is probed.
#[test]
fn where_a_proxy_asks_for_each_call_one_without_a_permit_is_no_probe() {
    let mut stand = Stand::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
    stand.pass_by(ProxyKind::Envoy, "payments/10.0.0.5:8080", &[(Outcome::Success, 1)]);
    stand.pass_by(ProxyKind::Envoy, S, &[(Outcome::Failure, 10)]);
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Open);
    stand.pass(Duration::from_secs(5));
    assert_eq!(stand.guide(S).unwrap().state, StateKind::HalfOpen);
    stand.pass_by(ProxyKind::Envoy, "payments/10.0.0.5:8080", &[(Outcome::Failure, 3)]);
    assert_eq!(stand.guide(S).unwrap().state, StateKind::HalfOpen);
    stand.pass_proxy(S, &[(Outcome::Failure, 1)]);
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Open, "HAProxy does not ask");
}

/// Instances trip separately, so the service would stay Closed and the proxy would keep calling them.
#[test]
fn a_service_opens_when_all_its_instances_have() {
    let mut stand = Stand::new();
    let (one, other) = ("payments/10.0.0.5:8080", "payments/10.0.0.6:8080");
    stand.pass_by(ProxyKind::Nginx, "payments/10.0.0.7:8080", &[(Outcome::Success, 20)]);
    stand.pass(Duration::from_secs(20));
    stand.pass_by(ProxyKind::Nginx, other, &[(Outcome::Success, 20)]);
    stand.pass_by(ProxyKind::Nginx, one, &[(Outcome::Failure, 20)]);
    stand.pass_by(ProxyKind::Nginx, one, &[(Outcome::Failure, 20)]);
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Closed, "one of two is left");
    stand.pass_by(ProxyKind::Nginx, other, &[(Outcome::Failure, 20)]);
    assert_eq!([S, other].map(|name| stand.guide(name).unwrap().state), [StateKind::Closed, StateKind::Open]);
    stand.pass_by(ProxyKind::Nginx, one, &[(Outcome::Failure, 9)]);
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Closed);
    stand.pass_by(ProxyKind::Nginx, other, &[(Outcome::Failure, 1)]);
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Open);
}

#[test]
fn a_service_opens_while_its_only_instance_is_half_open() {
    for proxy in [ProxyKind::Nginx, ProxyKind::Envoy, ProxyKind::HaProxy] {
        let mut stand = Stand::with("circuit_breaker: {recovery_timeout: 5s, backoff: {jitter: none}}");
        let only = "payments/10.0.0.5:8080";
        stand.pass_by(proxy, only, &[(Outcome::Failure, 10)]);
        assert_eq!(stand.guide(only).unwrap().state, StateKind::Open);
        stand.pass(Duration::from_secs(5));
        assert_eq!([S, only].map(|name| stand.guide(name).unwrap().state), [StateKind::Closed, StateKind::HalfOpen]);
        stand.pass_by(proxy, only, &[(Outcome::Failure, 30)]);
        assert_eq!(stand.guide(S).unwrap().state, StateKind::Open, "{proxy:?}");
    }
}

#[test]
fn calls_that_nginx_sends_to_an_open_instance_close_it_before_its_wait_ends() {
    let mut stand = Stand::with("circuit_breaker: {ramp: off}");
    let (one, other) = ("payments/10.0.0.5:8080", "payments/10.0.0.6:8080");
    let mut pass = |outcome| {
        for _ in 0..20 {
            stand.pass(Duration::from_millis(200));
            stand.pass_by(ProxyKind::Nginx, other, &[(Outcome::Success, 1)]);
            stand.pass_by(ProxyKind::Nginx, one, &[(outcome, 1)]);
        }
        [S, one].map(|name| stand.guide(name).unwrap().state == StateKind::Closed)
    };
    assert_eq!([Outcome::Failure, Outcome::Failure].map(&mut pass), [[true, false]; 2]);
    assert_eq!(pass(Outcome::Success), [true, true]);
}

#[test]
fn an_instance_recovers_during_the_ramp_of_its_service() {
    let mut stand = Stand::with("circuit_breaker: {recovery_timeout: 5s, backoff: {jitter: none}}");
    let instance = "payments/10.0.0.5:8080";
    stand.pass_as(NGINX, instance, &[(Outcome::Failure, 10)]);
    stand.pass_as(NGINX, S, &[(Outcome::Failure, 10)]);
    stand.pass(Duration::from_secs(5));
    // A service without demand would close without a ramp.
    stand.mail_from(NGINX, ProxyMail::Gated(BTreeMap::from([(ServiceName::parse(S).unwrap(), 50)])));
    for request in 0..15 {
        let attempts = vec![call_to(instance, Outcome::Success)];
        stand.mail_from(NGINX, ProxyMail::Started(watched(request, false)));
        stand.mail_from(NGINX, ProxyMail::Ended(watched(request, false), attempts));
        stand.pass(Duration::from_millis(200));
    }
    let state = |name| stand.driver.engine.services().view(name).unwrap().state();
    assert_eq!([S, instance].map(state), [StateKind::Ramping, StateKind::Closed]);
}

/// A proxy asks for the service, and chooses the instance later.
#[test]
fn an_instance_comes_back_by_calls_that_had_no_permit() {
    let mut stand = Stand::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
    let (one, other) = ("payments/10.0.0.5:8080", "payments/10.0.0.6:8080");
    stand.pass_by(ProxyKind::Envoy, other, &[(Outcome::Success, 20)]);
    stand.pass_by(ProxyKind::Envoy, one, &[(Outcome::Failure, 10)]);
    assert_eq!([S, one].map(|name| stand.guide(name).unwrap().state), [StateKind::Closed, StateKind::Open]);
    stand.pass(Duration::from_secs(5));
    assert_eq!(stand.guide(one).unwrap().state, StateKind::HalfOpen);
    stand.pass_by(ProxyKind::Envoy, one, &[(Outcome::Success, 3)]);
    assert_eq!(stand.guide(one).unwrap().state, StateKind::Closed);
}

/// A proxy that lets only probes go would refuse where the policy refuses nothing.
#[test]
fn a_proxy_is_told_which_part_of_the_refusals_is_enforced() {
    for enforce in [0, 25, 100] {
        let mut stand = Stand::with(&format!(
            "circuit_breaker: {{enforce: {enforce}%, recovery_timeout: 5s, backoff: {{jitter: none}}}}"
        ));
        stand.pass_proxy(S, &[(Outcome::Failure, 10)]);
        // The proxy's question counts as demand, so the service is probed.
        stand.guide(S);
        stand.pass(Duration::from_secs(5));
        let guidance = stand.guide(S).unwrap();
        assert_eq!((guidance.state, guidance.enforced), (StateKind::HalfOpen, Rate::percent(enforce)));
    }
}

/// HAProxy names instances, whose own breakers are closed. What it lets through is among the share already.
#[test]
fn a_service_ramps_by_the_calls_that_pass_a_proxy() {
    for outcome in [Outcome::Success, Outcome::Failure] {
        let mut stand = Stand::with("circuit_breaker: {recovery_timeout: 5s, backoff: {jitter: none}}");
        let mut client = stand.connect(None);
        stand.pass_proxy("payments/10.0.0.5:8080", &[(Outcome::Success, 50)]);
        stand.pass_proxy(S, &[(Outcome::Failure, 100)]);
        let mut states = vec![stand.guide(S).unwrap().state];
        while !states.contains(&StateKind::Ramping) || states.ends_with(&[StateKind::Ramping]) {
            stand.pass(Duration::from_millis(500));
            // Others want calls too, so that it does not come back at once.
            let services = vec![Used { service: S.to_owned(), granted: 0, rejected: 50, under_way: 0 }];
            stand.ask(&mut client, Request::TellUsed { services });
            let met = if states.last() == Some(&StateKind::Ramping) { outcome } else { Outcome::Success };
            stand.pass_proxy("payments/10.0.0.5:8080", &[(met, 20)]);
            states.push(stand.guide(S).unwrap().state);
            states.dedup();
            assert!(stand.now < MonoTime::from_millis(120_000), "{states:?}");
        }
        let end = if outcome == Outcome::Success { StateKind::Closed } else { StateKind::Open };
        assert!(states.ends_with(&[StateKind::Ramping, end]), "{states:?}");
    }
}

#[test]
fn one_users_log_blocks_neither_another_users_proxy_nor_its_applications() {
    for kind in [ProxyKind::Envoy, ProxyKind::Nginx] {
        let mut stand = Stand::new();
        let (instance, mut client) = ("payments/10.0.0.5:8080", stand.connect(Some(AGENT)));
        stand.pass_proxy(instance, &[(Outcome::Success, 5)]);
        for _ in 0..3 {
            stand.pass_as(ProxyId { kind, uid: Some(USER) }, instance, &[(Outcome::Failure, 60)]);
        }
        let refused = stand.question(Some(USER), None, acquire(instance, WireHold::Detached));
        assert!(matches!(refused, Response::Rejected(_)), "{refused:?}");
        for service in [S, instance] {
            let guidance = stand.guide(service).unwrap();
            assert_eq!((guidance.state, guidance.share, guidance.refusal), (StateKind::Closed, Rate::ALL, None));
            stand.granted(&mut client, service);
        }
    }
}

#[test]
fn a_log_cannot_end_another_users_probe() {
    let mut stand = Stand::with("circuit_breaker: {recovery_timeout: 5s, ramp: off, backoff: {jitter: none}}");
    stand.pass_by(ProxyKind::Nginx, S, &[(Outcome::Failure, 10)]);
    stand.pass(Duration::from_secs(5));
    let permit = stand.permit_for_proxy(S).unwrap();
    let call = PermittedCall { permit, call: call_to(S, Outcome::Failure), is_repeat: false };
    stand.mail_from(ProxyId { uid: Some(USER), ..NGINX }, ProxyMail::Permitted(call));
    assert_eq!(stand.guide(S).unwrap().state, StateKind::HalfOpen);
}

#[test]
fn a_proxy_that_is_turned_away_does_not_count_as_obeying() {
    let mut stand = Stand::new();
    let state_after = |stand: &mut Stand, seconds| {
        stand.pass(Duration::from_secs(seconds));
        stand.guide(S);
        stand.driver.proxy_states(stand.now)[&breaker_client::wire::ProxyKind::HaProxy]
    };
    stand.mail_from(HAPROXY, ProxyMail::Applied);
    assert_eq!(state_after(&mut stand, 1), ProxyState::Obeys);
    stand.driver.engine.counters.haproxy_unanswered.one();
    assert_eq!(state_after(&mut stand, 2), ProxyState::OutOfTouch);
    assert_eq!(state_after(&mut stand, 10), ProxyState::Obeys);
}

#[test]
fn failures_from_counters_are_consecutive_only_where_their_order_is_known() {
    let policy = "circuit_breaker: {failure_threshold: 10, failure_criteria: {error_rate: off}}";
    for (sequence, instance) in [(Sequence::Unknown, StateKind::Closed), (Sequence::KnownForInstance, StateKind::Open)]
    {
        let mut stand = Stand::with(policy);
        let failures = |path: &str, calls| ProxiedCalls { calls, sequence, ..call_to(path, Outcome::Failure) };
        let mut calls: Vec<_> = ["payments/a", "payments/b", "payments/c"].map(|path| failures(path, 9)).into();
        calls.push(failures("payments/a", 1));
        stand.mail_from(HAPROXY, ProxyMail::Calls(calls));
        assert_eq!([S, "payments/a"].map(|name| stand.guide(name).unwrap().state), [StateKind::Closed, instance]);
    }
}

#[test]
fn a_backend_that_haproxy_does_not_ask_for_is_not_counted() {
    let mut stand = Stand::with("proxies: {agent_check: {listen: 7375}}");
    stand.pass_proxy("app/web1", &[(Outcome::Failure, 50)]);
    assert_eq!(stand.guide("app/web1"), None);
    stand.pass_proxy("app/web1", &[(Outcome::Failure, 50)]);
    assert_eq!(stand.guide("app/web1").unwrap().state, StateKind::Open);
}

#[test]
fn the_gate_closes_behind_the_probes_and_is_lifted_when_they_succeed() {
    let mut stand = Stand::half_open_for_nginx();
    for request in 0..3 {
        assert_eq!(stand.gate(), Some(Rate::ALL));
        stand.mail_from(NGINX, ProxyMail::Started(watched(request, false)));
    }
    assert_eq!(stand.gate(), Some(Rate::percent(0)));
    stand.mail_from(NGINX, ProxyMail::Ended(watched(0, false), Vec::new()));
    assert_eq!(stand.gate(), Some(Rate::ALL), "a cache hit is no probe");
    stand.mail_from(NGINX, ProxyMail::Started(watched(3, false)));
    for request in 1..4 {
        stand.mail_from(NGINX, ProxyMail::Ended(watched(request, false), vec![call_to(S, Outcome::Success)]));
    }
    assert_eq!(stand.gate(), None);
}

#[test]
fn a_silent_probe_succeeds_only_if_it_is_a_stream() {
    for (is_stream, state) in [(true, StateKind::Closed), (false, StateKind::HalfOpen)] {
        let mut stand = Stand::half_open_for_nginx();
        (0..3).for_each(|request| stand.mail_from(NGINX, ProxyMail::Started(watched(request, is_stream))));
        (0..31).for_each(|_| stand.pass(Duration::from_secs(1)));
        assert_eq!(stand.guide(S).unwrap().state, state);
    }
}

#[test]
fn failed_handshakes_count_in_order_with_established_streams() {
    let mut stand = Stand::new();
    let mut client = stand.connect(None);
    for request in 0..220 {
        stand.mail_from(NGINX, ProxyMail::Started(watched(request, true)));
        if request % 11 == 0 {
            let attempts = vec![call_to("payments/10.0.0.5:80", Outcome::Failure)];
            stand.mail_from(NGINX, ProxyMail::Ended(watched(request, true), attempts));
        }
    }
    stand.pass(Duration::from_secs(1));
    assert_eq!((stand.total(&mut client), stand.gate()), ((220, 20), None));
    stand.mail_from(NGINX, ProxyMail::Ended(watched(1, true), vec![call_to(S, Outcome::Success)]));
    assert_eq!(stand.total(&mut client), (220, 20), "a stream does not count again when it ends");
}

#[test]
fn handshakes_that_hang_open_the_service() {
    let mut stand = Stand::new();
    let took = Duration::from_secs(20);
    let timeout = ProxiedCalls { call: CallReport::of(Outcome::Timeout).took(took), ..call_to(S, Outcome::Timeout) };
    for round in [0..20, 20..40] {
        assert_eq!(stand.gate(), None);
        round.clone().for_each(|request| stand.mail_from(NGINX, ProxyMail::Started(watched(request, true))));
        stand.pass(took);
        round.for_each(|request| {
            stand.mail_from(NGINX, ProxyMail::Ended(watched(request, true), vec![timeout.clone()]));
        });
    }
    stand.pass(Duration::from_secs(1));
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Open);
}

#[test]
fn a_gate_refuses_only_the_enforced_share() {
    for enforce in [0, 25] {
        let mut stand = Stand::with(&format!("circuit_breaker: {{enforce: {enforce}%}}"));
        stand.mail_from(NGINX, ProxyMail::Gated(BTreeMap::new()));
        stand.pass_as(NGINX, S, &[(Outcome::Failure, 10)]);
        assert_eq!(stand.gate(), Some(Rate::percent(100 - enforce)));
    }
}

#[test]
fn envoys_failed_handshakes_wait_for_the_streams_that_started_with_them() {
    for (established, state) in [(100, StateKind::Closed), (0, StateKind::Open)] {
        let (mut stand, envoy) = (Stand::new(), ProxyId { kind: ProxyKind::Envoy, ..NGINX });
        let stream = |outcome| ProxiedCalls { is_stream: true, ..call_to(S, outcome) };
        stand.mail_from(envoy, ProxyMail::Calls(vec![stream(Outcome::Failure); 12]));
        stand.pass(Duration::from_secs(1));
        stand.mail_from(envoy, ProxyMail::Calls(vec![stream(Outcome::Success); established]));
        stand.pass(Duration::from_secs(1));
        assert_eq!(stand.guide(S).unwrap().state, state);
    }
}

#[test]
fn a_probe_without_a_log_line_makes_room_for_another_and_still_counts_late() {
    let mut stand = Stand::half_open_for_nginx();
    (0..3).for_each(|request| stand.mail_from(NGINX, ProxyMail::Started(watched(request, false))));
    stand.pass(Duration::from_secs(3));
    assert_eq!(stand.gate(), Some(Rate::ALL));
    for request in 0..3 {
        stand.mail_from(NGINX, ProxyMail::Ended(watched(request, false), vec![call_to(S, Outcome::Success)]));
    }
    assert_eq!(stand.gate(), None);
}

#[test]
fn a_stream_probe_waits_as_long_as_handshakes_have_hung() {
    let mut stand = Stand::half_open_for_nginx();
    let took = Duration::from_secs(2);
    let left = ProxiedCalls { call: CallReport::of(Outcome::Abandoned).took(took), ..call_to(S, Outcome::Abandoned) };
    stand.mail_from(NGINX, ProxyMail::Ended(watched(9, true), vec![left.clone()]));
    (0..3).for_each(|request| stand.mail_from(NGINX, ProxyMail::Started(watched(request, true))));
    stand.pass(took);
    stand.mail_from(NGINX, ProxyMail::Ended(watched(0, true), vec![left]));
    assert_eq!(stand.guide(S).unwrap().state, StateKind::Open);
}

#[test]
fn haproxys_refusals_earn_early_probes() {
    let mut stand = Stand::new();
    let refused = || ProxyMail::Refused(BTreeMap::from([(ServiceName::parse(S).unwrap(), 50)]));
    stand.guide(S);
    stand.pass_proxy(S, &[(Outcome::Failure, 10)]);
    stand.pass(Duration::from_secs(1));
    assert!(stand.guide(S).unwrap().refusal.is_some());
    stand.mail_from(HAPROXY, refused());
    assert_eq!(stand.guide(S).unwrap().refusal, None);
}

#[test]
fn a_slow_service_recovers_although_its_first_probes_lose_their_permits() {
    let mut stand = Stand::half_open_for_nginx();
    let latency = 8;
    let success = CallReport::success().took(Duration::from_secs(latency.into()));
    let attempt = ProxiedCalls { call: success, ..call_to("payments/10.0.0.5:80", Outcome::Success) };
    let mut started = Vec::new();
    for second in 0..25 {
        for request in started.extract_if(.., |request: &mut u32| *request / 10 + latency == second) {
            stand.mail_from(NGINX, ProxyMail::Ended(watched(request, false), vec![attempt.clone()]));
        }
        for request in second * 10..second * 10 + 10 {
            if stand.gate() > Some(Rate::percent(0)) {
                stand.mail_from(NGINX, ProxyMail::Started(watched(request, false)));
                started.push(request);
            }
        }
        stand.pass(Duration::from_secs(1));
    }
    assert_eq!(stand.gate(), None);
}

const STALL: &[(u32, u32)] = &[(50, 0), (50, 0), (50, 0), (50, 0), (1, 0), (1, 0)];

#[test]
fn long_polls_and_bursts_are_no_stall() {
    for readings in [&[(50, 1); 20][..], &[(500, 0), (0, 0), (0, 0), (0, 0)], &[(1, 0); 9]] {
        assert_eq!(Stand::new().least_share(readings), Rate::ALL, "{readings:?}");
    }
}

#[test]
fn a_stall_follows_the_policy() {
    for (keys, percent) in [("", 0), ("enforce: 30%", 70), ("enforce: 0%", 100), ("adaptive_concurrency: off", 100)] {
        let mut stand = Stand::with(&format!("circuit_breaker: {{{keys}}}"));
        assert_eq!(stand.least_share(STALL), Rate::percent(percent), "{keys}");
    }
}

#[test]
fn traffic_returns_after_an_answer_or_without_trials_or_without_reports() {
    let endings: [fn(&mut Stand); 3] = [
        |stand| _ = stand.share_after_reading(0, 1),
        |stand| (0..45).for_each(|_| _ = stand.share_after_reading(0, 0)),
        |stand| stand.pass(12 * SECOND),
    ];
    for end in endings {
        let mut stand = Stand::new();
        assert_eq!(stand.least_share(STALL), Rate::percent(0));
        end(&mut stand);
        assert_eq!(stand.guide(S).unwrap().share, Rate::ALL);
    }
}

#[test]
fn a_queue_behind_a_proxy_ramps_the_service_and_not_its_instance() {
    let mut stand = Stand::new();
    for ms in std::iter::repeat_n(20, 600).chain((20..2_000).step_by(10)) {
        let call = CallReport::success().took(Duration::from_millis(ms));
        stand.mail_from(
            NGINX,
            ProxyMail::Calls(vec![ProxiedCalls { call, ..call_to("payments/web1", Outcome::Success) }]),
        );
        stand.pass(Duration::from_millis(20));
    }
    let guidance = stand.guide("payments/web1").unwrap();
    assert_eq!((guidance.state, guidance.own_state), (StateKind::Ramping, StateKind::Closed));
    assert!(stand.gate().is_some_and(|share| share < Rate::ALL));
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
        let mut stand = Stand::new();
        stand.pass_as(NGINX, "payments/a", &vec![(Outcome::Timeout, 1); timeouts]);
        stand.mail_from(NGINX, ProxyMail::Calls(vec![unsent.clone()]));
        let trouble = stand.reported().trouble.unwrap();
        let kinds: Vec<&str> = trouble.failures.iter().map(|(kind, _)| kind.as_str()).collect();
        assert_eq!((kinds, trouble.origin.unwrap().kind.as_deref()), (vec![cause], Some(cause)));
    }
}

#[test]
fn an_instance_that_stays_dead_after_an_outage_is_not_healthy() {
    for (outcome, is_retried) in [(Outcome::Failure, false), (Outcome::Failure, true), (Outcome::Success, false)] {
        let mut stand = Stand::with("circuit_breaker: {recovery_timeout: 5s, backoff: {jitter: none}}");
        stand.pass_as(NGINX, "payments/a", &[(Outcome::Success, 5_000), (Outcome::Failure, 2)]);
        stand.pass_as(NGINX, S, &[(Outcome::Failure, 10)]);
        stand.pass(5 * SECOND);
        stand.mail_from(NGINX, ProxyMail::Gated(BTreeMap::from([(ServiceName::parse(S).unwrap(), 50)])));
        let mut requests = 0..;
        let mut send = |stand: &mut Stand, attempts: Vec<ProxiedCalls>| {
            let call = watched(requests.next().unwrap(), false);
            stand.mail_from(NGINX, ProxyMail::Started(call.clone()));
            stand.mail_from(NGINX, ProxyMail::Ended(call, attempts));
            stand.pass(SECOND / 10);
        };
        let served = call_to("payments/b", Outcome::Success);
        (0..10).for_each(|_| send(&mut stand, vec![served.clone()]));
        assert_eq!(stand.guide(S).unwrap().state, StateKind::Ramping);
        let retry = is_retried.then(|| served.clone());
        send(&mut stand, std::iter::once(call_to("payments/a", outcome)).chain(retry).collect());
        stand.pass(2 * SECOND);
        let instance = stand.report_page(Scope::Service("payments/a".into()), Cursor::default()).services.remove(0);
        let expected = (outcome == Outcome::Failure).then_some(Condition::Failing);
        assert_eq!(instance.trouble.map(|trouble| trouble.condition), expected, "retried: {is_retried}");
    }
}

#[test]
fn forwarded_calls_count_as_allowed() {
    let mut stand = Stand::new();
    stand.pass_as(NGINX, "payments/a", &[(Outcome::Success, 30), (Outcome::Failure, 2), (Outcome::Cancelled, 5)]);
    stand.pass_as(NGINX, "payments/b", &[(Outcome::Success, 8)]);
    let allowed = |name| stand.driver.engine.services().view(name).unwrap().totals.granted;
    assert_eq!([S, "payments/a", "payments/b"].map(allowed), [40, 32, 8]);
}
