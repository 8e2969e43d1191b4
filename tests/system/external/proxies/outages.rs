//! What nginx and Envoy both do while the service or the agent is down.

use std::process::Command;

use breaker_client::wire::State;
use breaker_tests::harness::WebHealth;
use breaker_tests::proxies::{Answer, Ground, ProxyAddresses, wait_paced};

/// A service that has failed gets no call during its wait. Returns the last rejection.
pub(crate) fn a_service_is_left_alone(proxy: impl FnOnce(&ProxyAddresses) -> Command, rejected: u16) -> Answer {
    let ground = Ground::start(proxy);
    fail(&ground, rejected);
    let before = ground.answered();
    assert_eq!([(); 50].map(|()| ground.call().status), [rejected; 50]);
    assert_eq!(ground.answered(), before);
    ground.call()
}

/// After a probe that fails, the service is rejected again. It comes back by probes that succeed.
pub(crate) fn a_service_is_rejected_until_probes_succeed(
    proxy: impl FnOnce(&ProxyAddresses) -> Command,
    rejected: u16,
) {
    let ground = Ground::with_keys("recovery_timeout: 1s", proxy);
    fail(&ground, rejected);
    let before = ground.answered();
    wait_paced("a probe", || {
        let status = ground.call().status;
        assert!(status == rejected || status == 500, "{status}");
        (ground.answered() != before).then_some(())
    });
    wait_paced("the service to be rejected again", || (ground.call().status == rejected).then_some(()));

    ground.be(WebHealth::Well);
    wait_paced("probes to succeed", || {
        ground.call();
        matches!(ground.state(), State::Ramping | State::Closed).then_some(())
    });
    wait_paced("nearly all calls to go", || (!is_any_rejected(&ground)).then_some(()));
}

/// Whatever the agent had said: once it is dead, or stopped for good, calls go, and to all instances.
pub(crate) fn without_an_agent_calls_go(ground: &Ground) {
    wait_paced("calls to be allowed", || (ground.call().status == 200).then_some(()));
    let before = ground.answered();
    wait_paced("both instances to get calls", || {
        assert!(!is_any_rejected(ground));
        let now = ground.answered();
        (now[0] > before[0] + 5 && now[1] > before[1] + 5).then_some(())
    });
}

fn fail(ground: &Ground, rejected: u16) {
    assert_eq!([(); 20].map(|()| ground.call().status), [200; 20]);
    ground.wait_told();
    ground.be(WebHealth::Failing);
    wait_paced("the service to be rejected", || (ground.call().status == rejected).then_some(()));
}

fn is_any_rejected(ground: &Ground) -> bool {
    [(); 10].map(|()| ground.call().status) != [200; 10]
}
