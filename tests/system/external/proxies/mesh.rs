//! Two hosts call a service that dies. The proxies on two other hosts learn of it by gossip.

use breaker_client::wire::State;
use breaker_tests::harness::WebHealth;
use breaker_tests::proxies::{Mesh, MeshProxy, wait_paced};

/// The policy allows no probe during the test, so every call must be rejected.
#[test]
fn proxies_reject_calls_to_a_dead_service_that_they_never_called() {
    let mesh = Mesh::start(
        "circuit_breaker: {failure_threshold: 10, recovery_timeout: 1h, cluster: {recovery_timeout: 1h}}\n",
    );
    let hosts = &mesh.hosts;
    mesh.guarded(|proxies| {
        mesh.instances.iter().for_each(|web| web.be(WebHealth::Failing));
        let is_open = |host: usize| hosts.agents[host].service("payments").state == State::Open;
        wait_paced("the proxies' hosts to open without a call", || (is_open(2) && is_open(3)).then_some(()));
        let call = |proxy: &MeshProxy| hosts.act(proxy.host, || proxy.call());
        let rejections = || proxies.iter().zip([503, 429, 502].map(Some));
        for (proxy, rejection) in rejections() {
            wait_paced(&format!("{}'s first rejection", proxy.name), || (call(proxy) == rejection).then_some(()));
        }
        // Each host knows of the proxies of all.
        let said = ["HAProxy is enforcing on c", "nginx is enforcing on d"];
        wait_paced("the proxies to be known", || {
            let status = hosts.agents[0].ctl(&["status"]).well().out;
            said.iter().all(|said| status.contains(said)).then_some(())
        });
        for (proxy, rejection) in rejections() {
            assert_eq!([(); 20].map(|()| call(proxy)), [rejection; 20], "{}", proxy.name);
        }
    });
}
