//! A WebSocket counts as a success while it is open, behind every proxy.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use breaker_client::wire::State;
use breaker_tests::harness::{PATIENCE, wait_for, wait_until};

use super::envoy::envoy_with;
use super::ground::{Ground, ProxyAddresses, changed, printed};
use super::haproxy::haproxy_with;
use super::nginx::nginx_with;

#[test]
fn nginx_counts_open_websockets() {
    let upgrade = "proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; \
                   proxy_set_header Connection $http_connection; proxy_pass http://payments";
    counts_open_websockets(nginx_with, &changed(&printed("nginx.md"), "proxy_pass http://payments", upgrade));
}

#[test]
fn envoy_counts_open_websockets() {
    let upgrade = "stat_prefix: guarded\n          upgrade_configs: [{upgrade_type: websocket}]";
    counts_open_websockets(envoy_with, &changed(&printed("envoy.md"), "stat_prefix: guarded", upgrade));
}

#[test]
fn haproxy_counts_open_websockets() {
    counts_open_websockets(haproxy_with, &printed("haproxy.md"));
}

fn counts_open_websockets(proxy: fn(&ProxyAddresses, &str) -> Command, config: &str) {
    let fails_every = Arc::new(AtomicU64::new(u64::MAX));
    let instances = [serve(&fails_every), serve(&fails_every)];
    let ground = Ground::start(|addresses| proxy(&ProxyAddresses { instances, ..addresses.clone() }, config));
    let window = || ground.agent.service("payments").window;
    wait_for("the agent to count calls", || {
        ground.call();
        let services = ground.agent.status().services;
        services.iter().any(|service| service.window.total > 0).then_some(())
    });

    fails_every.store(11, Ordering::SeqCst);
    let mut open: Vec<TcpStream> = (0..110).filter_map(|_| connect(ground.address)).collect();
    let failed = 110 - open.len() as u64;
    assert!((8..=10).contains(&failed), "{failed}");
    let is_counted = || window().total >= 110 && window().failed >= failed;
    wait_for("all handshakes to be counted", || is_counted().then_some(()));
    assert_eq!((window().failed, ground.state()), (failed, State::Closed));

    open.clear();
    fails_every.store(1, Ordering::SeqCst);
    wait_for("the service to open", || {
        assert!(connect(ground.address).is_none());
        (ground.state() == State::Open).then_some(())
    });
    fails_every.store(u64::MAX, Ordering::SeqCst);
    wait_until("open WebSockets to close the breaker", Duration::from_secs(90), || {
        open.extend(connect(ground.address));
        // The oldest are closed, to stay within the limits on connections.
        open.drain(..open.len().saturating_sub(200));
        (ground.state() == State::Closed).then_some(())
    });
}

/// Starts a server that fails every nth handshake, and holds the others open.
fn serve(fails_every: &Arc<AtomicU64>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.2:0").expect("loopback has a free port");
    let (address, fails_every) = (listener.local_addr().expect("it is bound"), Arc::clone(fails_every));
    let mut handshakes = 0;
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let is_upgrade = head.filter(|line| line.eq_ignore_ascii_case("upgrade: websocket")).count() > 0;
            handshakes += u64::from(is_upgrade);
            let response = match (is_upgrade, handshakes % fails_every.load(Ordering::SeqCst)) {
                (false, _) => "200 OK\r\nContent-Length: 0\r\nConnection: close",
                (true, 0) => "503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close",
                (true, _) => {
                    "101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
                              Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
                }
            };
            stream.write_all(format!("HTTP/1.1 {response}\r\n\r\n").as_bytes()).ok();
            std::thread::spawn(move || stream.read_exact(&mut [0]));
        }
    });
    address
}

/// Returns the connection if the handshake succeeds.
fn connect(proxy: SocketAddr) -> Option<TcpStream> {
    let mut stream = TcpStream::connect(proxy).expect("the proxy listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket takes a timeout");
    let request = "GET /socket HTTP/1.1\r\nHost: shop\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
                   Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    stream.write_all(request.as_bytes()).expect("the proxy reads");
    let mut status = [0; 12];
    stream.read_exact(&mut status).expect("the proxy responds");
    status.ends_with(b"101").then_some(stream)
}
