//! How many calls pass a proxy, how long they wait, and what the agent counts only if it is on time.
//!
//! `agent/src/driver/tests/proxies.rs` and the tests in `agent/src/proxies` have these rules in virtual time.

use std::net::TcpStream;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_tests::harness::{WebHealth, wait_for};
use breaker_tests::proxies::{
    Backend, Ground, ProxyAddresses, changed, envoy_as_written, envoy_with, haproxy_with, nginx_as_written, nginx_with,
    open_websocket, printed, response, send, status_of, with_websockets,
};
use rustix::process::Signal;

type Proxy = fn(&ProxyAddresses, &str) -> Command;

/// The proxies that decide on each call, each with its configuration and the status of a rejection.
fn deciding() -> [(Proxy, String, u16); 2] {
    // Without retries, each call reaches the service once.
    let nginx = changed(&printed("nginx.md"), " http_500;", ";");
    [(nginx_as_written, nginx, 502), (envoy_as_written, printed("envoy.md"), 429)]
}

#[test]
fn a_failing_service_gets_only_a_few_probes() {
    for (proxy, config, rejected) in deciding() {
        let ground = Ground::with_keys("recovery_timeout: 1s", |addresses| proxy(addresses, &config));
        ground.wait_for_baseline();
        ground.be(WebHealth::Failing);
        wait_for("the service to be rejected", || (ground.call().status == rejected).then_some(()));
        let answered = || ground.answered().iter().sum::<u64>();
        let (before, began) = (answered(), Instant::now());
        // Open lasts 1 s, 2 s and 4 s.
        while began.elapsed() < Duration::from_secs(3) {
            ground.call();
        }
        let probes = answered() - before;
        assert!((1..=10).contains(&probes), "{probes} calls in 3 s");
    }
}

#[test]
fn a_silent_or_dead_agent_hardly_delays_calls() {
    for (proxy, config, rejected) in deciding() {
        for signal in [Signal::STOP, Signal::KILL] {
            let ground = Ground::start(|addresses| proxy(addresses, &config));
            ground.agent.ctl(&["force-open", "payments"]).well();
            wait_for("calls to be rejected", || (ground.call().status == rejected).then_some(()));
            ground.agent.signal(signal);
            wait_for("calls to be allowed", || (ground.call().status == 200).then_some(()));
            let answers = [(); 12].map(|()| ground.call());
            assert!(answers.iter().all(|answer| answer.took < Duration::from_millis(800)), "{answers:?}");
        }
    }
}

/// The agent must list the sessions before HAProxy's timeout ends them.
#[test]
fn haproxy_does_not_count_silent_uploads_that_time_out() {
    let instances = [(); 2].map(|()| Backend::start().address);
    let config = changed(&printed("haproxy.md"), "server 10s", "server 5s");
    let ground =
        Ground::with_keys("adaptive_concurrency: on", |addresses| haproxy_with(&addresses.before(instances), &config));
    ground.wait_for_baseline();
    let callers = [(); 14].map(|()| send(ground.address, ("POST /", "Content-Length: 900\r\n", "part")));
    assert_eq!(callers.map(|caller| status_of(&response(caller))), [Some(504); 14]);
    sleep(Duration::from_millis(1_500));
    assert_eq!((ground.state(), ground.counted("payments").1), (State::Closed, 0));
    assert!(!ground.agent.log().contains("concurrency limit started"));
}

/// A handshake counts as a success after a second, so the failures must be reported sooner.
#[test]
fn a_few_failed_handshakes_among_open_websockets_trip_nothing() {
    for (proxy, page) in [(nginx_with as Proxy, "nginx.md"), (envoy_with, "envoy.md"), (haproxy_with, "haproxy.md")] {
        let backends = [(); 2].map(|()| Backend::start());
        let instances = backends.each_ref().map(|backend| backend.address);
        let config = with_websockets(page).replace(" http_500;", ";");
        let ground = Ground::start(|addresses| proxy(&addresses.before(instances), &config));
        ground.wait_for_baseline();
        backends.iter().for_each(|backend| backend.fail_every(11));
        let open: Vec<TcpStream> = (0..110).filter_map(|_| open_websocket(ground.address)).collect();
        let failed = 110 - open.len() as u64;
        assert!((8..=12).contains(&failed), "{page}: {failed}");
        wait_for("all handshakes to be counted", || {
            Some(ground.counted("payments")).filter(|counted| counted.0 >= 125 && counted.1 >= failed)
        });
        assert_eq!((ground.counted("payments").1, ground.state()), (failed, State::Closed), "{page}");
    }
}
