//! An instance fails, or becomes 65 times slower. It loses its share and regains it, and no call is rejected.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{scope, sleep, spawn};
use std::time::Duration;

use breaker_tests::harness::{free_address, wait_for, wait_until};

use super::envoy::envoy_with;
use super::ground::{Ground, ProxyAddresses, between, changed, exchange, printed, status_of};
use super::haproxy::haproxy_with;

#[test]
fn haproxy_lowers_the_weight_of_a_slow_instance() {
    check(haproxy_with, |third| haproxy_config(third, "roundrobin"), 2);
}

#[test]
fn haproxy_drains_a_slow_instance_under_leastconn() {
    check(haproxy_with, |third| haproxy_config(third, "leastconn"), 0);
}

#[test]
fn haproxy_keeps_one_of_two_drained_under_leastconn_while_it_fails() {
    let [healthy, failing] = [(); 2].map(|()| Instance::start());
    let page = printed("haproxy.md");
    let config = changed(&page, "    server 10.0.0.5", "    balance leastconn\n    server 10.0.0.5");
    let instances = [healthy.address, failing.address];
    let ground = Ground::start(|addresses| haproxy_with(&ProxyAddresses { instances, ..addresses.clone() }, &config));
    let share = || {
        let before = failing.calls.load(Ordering::SeqCst);
        for _ in 0..20 {
            exchange(ground.address, "GET /", &[], "");
            sleep(Duration::from_millis(50));
        }
        failing.calls.load(Ordering::SeqCst) - before
    };
    wait_for("both instances to get calls", || (0..3).all(|_| share() >= 5).then_some(()));
    failing.status.store(500, Ordering::SeqCst);
    wait_for("the instance to lose its share", || (share() == 0).then_some(()));
    assert_eq!([(); 6].map(|()| share()), [0; 6]);
}

#[test]
fn haproxy_keeps_users_on_a_slow_instance_under_a_hash() {
    let [first, second, third] = [(); 3].map(|()| Instance::start());
    let config = haproxy_config(third.address, "url_param user\n    hash-type consistent");
    let instances = [first.address, second.address];
    let ground = Ground::start(|addresses| haproxy_with(&ProxyAddresses { instances, ..addresses.clone() }, &config));
    third.latency_ms.store(65 * USUAL_MS, Ordering::SeqCst);
    let shares = [(); 20].map(|()| third.calls_of_sixty(ground.address));
    assert!(shares[0] > 0 && shares == [shares[0]; 20], "{shares:?}");
}

fn haproxy_config(third: SocketAddr, algorithm: &str) -> String {
    let page = printed("haproxy.md");
    let server = between(&page, "    server 10.0.0.5", "    server 10.0.0.6");
    let third = server.replace("10.0.0.5:8080", &third.to_string());
    changed(&page, server, &format!("    balance {algorithm}\n{third}{server}"))
}

#[test]
fn envoy_ejects_a_slow_instance_if_the_policy_says_so() {
    check(envoy_with, envoy_config, 2);
}

#[test]
fn envoy_keeps_a_slow_instance_by_default() {
    let [first, second, third] = [(); 3].map(|()| Instance::start());
    let (instances, config) = ([first.address, second.address], envoy_config(third.address));
    let ground = Ground::start(|addresses| envoy_with(&ProxyAddresses { instances, ..addresses.clone() }, &config));
    wait_for("all instances to get calls", || (third.calls_of_sixty(ground.address) >= 18).then_some(()));
    third.latency_ms.store(65 * USUAL_MS, Ordering::SeqCst);
    let shares = [(); 15].map(|()| third.calls_of_sixty(ground.address));
    assert!(shares.iter().all(|share| *share >= 18), "{shares:?}");
}

fn envoy_config(third: SocketAddr) -> String {
    let address = format!("{{socket_address: {{address: {}, port_value: {}}}}}", third.ip(), third.port());
    let endpoint = format!("        - endpoint: {{health_check_config: *agent, address: {address}}}\n");
    changed(&printed("envoy.md"), "    health_checks:", &(endpoint + "    health_checks:"))
}

fn check(proxy: fn(&ProxyAddresses, &str) -> Command, config_with: fn(SocketAddr) -> String, trickle: u64) {
    let [first, second, third] = [(); 3].map(|()| Instance::start());
    let (instances, config) = ([first.address, second.address], config_with(third.address));
    let ground = Ground::with_keys("eject_slow_instances: on", |addresses| {
        proxy(&ProxyAddresses { instances, ..addresses.clone() }, &config)
    });
    let share = || third.calls_of_sixty(ground.address);
    let minute = Duration::from_secs(60);
    wait_until("enough calls for HAProxy's average to lag", minute, || {
        (share() >= 18 && third.calls.load(Ordering::SeqCst) > 600).then_some(())
    });
    third.latency_ms.store(65 * USUAL_MS, Ordering::SeqCst);
    wait_until("the instance to lose its share", minute, || (0..3).all(|_| share() <= trickle).then_some(()));
    third.latency_ms.store(USUAL_MS, Ordering::SeqCst);
    wait_until("the instance to regain its share", minute, || (share() >= 18).then_some(()));
}

struct Instance {
    address: SocketAddr,
    latency_ms: AtomicU64,
    status: AtomicU64,
    calls: AtomicU64,
}

impl Instance {
    fn start() -> Arc<Self> {
        let instance = Arc::new(Self {
            address: free_address(),
            latency_ms: USUAL_MS.into(),
            status: 200.into(),
            calls: 0.into(),
        });
        let (listener, shared) =
            (TcpListener::bind(instance.address).expect("the address is free"), Arc::clone(&instance));
        spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let instance = Arc::clone(&shared);
                spawn(move || {
                    if BufReader::new(&stream).lines().map_while(Result::ok).any(|line| line.is_empty()) {
                        instance.calls.fetch_add(1, Ordering::SeqCst);
                        sleep(Duration::from_millis(instance.latency_ms.load(Ordering::SeqCst)));
                        let status = instance.status.load(Ordering::SeqCst);
                        let head = format!("HTTP/1.1 {status} Done\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
                        stream.write_all(head.as_bytes()).ok();
                    }
                });
            }
        });
        instance
    }

    /// Makes 60 calls at 200 a second, and returns how many of them this instance got.
    fn calls_of_sixty(&self, proxy: SocketAddr) -> u64 {
        let before = self.calls.load(Ordering::SeqCst);
        scope(|callers| {
            for user in 0..60 {
                let request = format!("GET /?user={user}");
                callers.spawn(move || assert_eq!(status_of(&exchange(proxy, &request, &[], "")), Some(200)));
                sleep(Duration::from_millis(5));
            }
        });
        self.calls.load(Ordering::SeqCst) - before
    }
}

const USUAL_MS: u64 = 5;
