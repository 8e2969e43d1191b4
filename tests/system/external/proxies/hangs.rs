//! Proxies reject calls to a service that hangs before any has failed, and forward them when it answers again.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::Duration;

use breaker_client::wire::State;
use breaker_tests::harness::wait_for;
use breaker_tests::proxies::{
    Backend, Ground, ProxyAddresses, envoy, haproxy_with, nginx, printed, status_of, try_exchange, wait_paced,
};
use serde_json::json;

/// `beside` runs with each call during the hang.
fn assert_limited(proxy: fn(&ProxyAddresses) -> Command, rejected: u16, beside: fn(&Ground)) {
    let backends = [(); 2].map(|()| Backend::start());
    let instances = backends.each_ref().map(|backend| backend.address);
    let ground = Ground::with_keys("adaptive_concurrency: on", |addresses| proxy(&addresses.before(instances)));
    ground.wait_for_baseline();
    let is_rejected = AtomicBool::new(false);
    scope(|threads| {
        let _hang = backends.each_ref().map(|backend| backend.hold());
        wait_for("a rejection for overdue calls", || {
            // Each call holds two threads, so they are paced.
            sleep(Duration::from_millis(10));
            beside(&ground);
            threads.spawn(|| {
                let response = try_exchange(ground.address, "shop", "GET /", &[], "").unwrap_or_default();
                is_rejected.fetch_or(status_of(&response) == Some(rejected), Ordering::SeqCst);
            });
            let status = is_rejected.load(Ordering::SeqCst).then(|| ground.service("payments"))??;
            assert_eq!((status.state, status.window.failed), (State::Closed, 0));
            status.reason.filter(|reason| reason.code == "calls_overdue")
        });
    });
    wait_paced("traffic to return", || (0..30).all(|_| ground.call().status == 200).then_some(()));
    wait_paced("the log", || ground.agent.log().contains("concurrency limit started").then_some(()));
}

#[test]
fn haproxy_limits_a_hang() {
    assert_limited(|addresses| haproxy_with(addresses, &printed("haproxy.md")), 503, |_| ());
}

#[test]
fn envoy_limits_a_hang() {
    assert_limited(envoy, 429, |_| ());
}

#[test]
fn nginx_follows_a_limit_that_other_calls_have_caused() {
    assert_limited(nginx, 502, |ground| {
        ground.agent.http_socket().post("/v1/acquire", &json!({"service": "payments"})).send();
    });
}
