//! Proxies reject calls to a service that hangs before any has failed, and forward them when it answers again.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, RwLock};
use std::thread::{scope, spawn};
use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_tests::harness::{free_address, wait_for};
use serde_json::json;

use super::envoy::envoy_with;
use super::ground::{Ground, ProxyAddresses, changed, printed, status_of, try_exchange};
use super::haproxy::haproxy_with;
use super::nginx::nginx;

/// Starts an instance that hangs while `lock` is held for writing.
fn instance(lock: Arc<RwLock<()>>) -> SocketAddr {
    let address = free_address();
    let listener = TcpListener::bind(address).expect("the address is free");
    spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lock = Arc::clone(&lock);
            spawn(move || {
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
                drop(lock.read());
                stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").ok();
            });
        }
    });
    address
}

/// `beside` runs with each call during the hang.
fn assert_limited(proxy: fn(&ProxyAddresses) -> Command, rejected: u16, beside: fn(&Ground)) {
    let lock = Arc::new(RwLock::new(()));
    let instances = [(); 2].map(|()| instance(Arc::clone(&lock)));
    let ground = Ground::start(|addresses| proxy(&ProxyAddresses { instances, ..addresses.clone() }));
    wait_for("a baseline", || {
        assert_eq!(ground.call().status, 200);
        (ground.agent.service("payments").window.total >= 20).then_some(())
    });
    let is_rejected = AtomicBool::new(false);
    scope(|threads| {
        let mut last_call = Instant::now();
        let _hang = lock.write().expect("no reader panics");
        wait_for("a rejection", || {
            // Each call holds two threads, so they are paced.
            if last_call.elapsed() < Duration::from_millis(40) {
                return None;
            }
            last_call = Instant::now();
            beside(&ground);
            threads.spawn(|| {
                let response = try_exchange(ground.address, "shop", "GET /", &[], "").unwrap_or_default();
                is_rejected.fetch_or(status_of(&response) == Some(rejected), Ordering::SeqCst);
            });
            is_rejected.load(Ordering::SeqCst).then_some(())
        });
        let status = ground.agent.service("payments");
        assert_eq!((status.state, status.window.failed), (State::Closed, 0));
        assert_eq!(status.reason.expect("it is limited").code, "calls_overdue");
    });
    wait_for("traffic to return", || (0..30).all(|_| ground.call().status == 200).then_some(()));
    wait_for("the log", || ground.agent.log().contains("concurrency limit started").then_some(()));
}

#[test]
fn haproxy_limits_a_hang() {
    assert_limited(
        |addresses| haproxy_with(addresses, &changed(&printed("haproxy.md"), "server 10s", "server 5m")),
        503,
        |_| (),
    );
}

#[test]
fn envoy_limits_a_hang() {
    let proxy = |addresses: &ProxyAddresses| {
        envoy_with(addresses, &changed(&printed("envoy.md"), "{cluster: payments}", "{cluster: payments, timeout: 0s}"))
    };
    assert_limited(proxy, 429, |_| ());
}

#[test]
fn nginx_follows_a_limit_that_other_calls_have_caused() {
    assert_limited(nginx, 502, |ground| {
        ground.agent.http_socket().post("/v1/acquire", &json!({"service": "payments"})).send();
    });
}
