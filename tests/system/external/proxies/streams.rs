//! A WebSocket counts as a success while it is open, behind every proxy.

use std::net::TcpStream;
use std::process::Command;

use breaker_client::wire::State;
use breaker_tests::proxies::{
    Backend, Ground, ProxyAddresses, envoy_with, haproxy_with, nginx_with, open_websocket, wait_paced, with_websockets,
};

#[test]
fn nginx_counts_open_websockets() {
    counts_open_websockets(nginx_with, &with_websockets("nginx.md"));
}

#[test]
fn envoy_counts_open_websockets() {
    counts_open_websockets(envoy_with, &with_websockets("envoy.md"));
}

#[test]
fn haproxy_counts_open_websockets() {
    counts_open_websockets(haproxy_with, &with_websockets("haproxy.md"));
}

fn counts_open_websockets(proxy: fn(&ProxyAddresses, &str) -> Command, config: &str) {
    let backends = [(); 2].map(|()| Backend::start());
    let instances = backends.each_ref().map(|backend| backend.address);
    let keys = "recovery_timeout: 1s, adaptive_concurrency: on";
    let ground = Ground::with_keys(keys, |addresses| proxy(&addresses.before(instances), config));
    let connect = || open_websocket(ground.address);
    wait_paced("the agent to count calls", || {
        ground.call();
        (ground.counted("payments").0 > 0).then_some(())
    });

    let before = ground.counted("payments").0;
    let mut open: Vec<TcpStream> = Vec::new();
    // HAProxy's counters miss a handshake that spans two readings, so there are some to spare.
    wait_paced("the handshakes to be counted", || {
        open.extend((open.len()..100).take(20).map(|_| connect().expect("the handshake succeeds")));
        (ground.counted("payments").0 >= before + 50).then_some(())
    });
    assert_eq!((ground.counted("payments").1, ground.state()), (0, State::Closed));

    open.clear();
    backends.iter().for_each(|backend| backend.fail_every(1));
    wait_paced("the service to open", || {
        assert!((0..5).all(|_| connect().is_none()));
        (ground.state() == State::Open).then_some(())
    });
    backends.iter().for_each(|backend| backend.fail_every(0));
    for states in [&[State::Ramping, State::Closed][..], &[State::Closed]] {
        wait_paced(&format!("open WebSockets to lead to {states:?}"), || {
            open.extend((0..5).filter_map(|_| connect()));
            // The oldest are closed, to stay within the limits on connections.
            open.drain(..open.len().saturating_sub(200));
            states.contains(&ground.state()).then_some(())
        });
    }
}
