//! nginx obeys the agent, tells it of calls, and goes on when the agent is dead or silent.

use std::os::unix::net::UnixDatagram;
use std::process::Command;

use breaker_tests::harness::{Ended, Folder, WebHealth, binaries};
use breaker_tests::proxies::{
    Ground, ProxyAddresses, changed, nginx, nginx_as_written, nginx_with, printed, wait_paced,
};
use rustix::process::Signal;

use super::outages::{a_service_is_left_alone, a_service_is_rejected_until_probes_succeed, without_an_agent_calls_go};
use super::unguarded::unguarded_nginx;

/// The status of a rejected call.
const REJECTED: u16 = 502;

/// The page's configuration without its marked lines, and with `site` in its server.
pub(crate) fn plain_site(site: &str) -> String {
    changed(&unguarded_nginx(&printed("nginx.md")), "listen 80;", &format!("listen 80; {site}"))
}

/// Passes the contents of an `http` block through `breakerd nginx guard`, which must guard all selected locations.
pub(crate) fn guarded(config: &str, upstreams: &[&str]) -> String {
    let folder = Folder::new();
    let file = folder.write("nginx.conf", format!("http {{\n{config}}}"));
    let mut command = Command::new(&binaries().breakerd);
    command.args(["nginx", "guard", "--write"]).arg(&file);
    let ended = Ended::of(command.args(upstreams.iter().flat_map(|name| ["--upstream", name]))).well();
    assert!(!ended.err.contains("Not guarded"), "{}", ended.err);
    let text = std::fs::read_to_string(file).expect("the folder is the test's own");
    text["http {".len()..text.len() - 1].to_owned()
}

/// Without retries, each call reaches the service once.
fn without_retries(addresses: &ProxyAddresses) -> Command {
    nginx_with(addresses, &changed(&printed("nginx.md"), " http_500;", ";"))
}

#[test]
fn nginx_leaves_a_failed_service_alone() {
    assert_eq!(a_service_is_left_alone(without_retries, REJECTED).retry_after, Some(1));
}

#[test]
fn nginx_rejects_a_service_until_probes_succeed() {
    a_service_is_rejected_until_probes_succeed(without_retries, REJECTED);
}

#[test]
fn nginx_ejects_an_instance_that_answers_500() {
    let config = changed(&printed("nginx.md"), ":8080;", ":8080 fail_timeout=1h;");
    let ground = Ground::start(|addresses| nginx_with(addresses, &config));
    ground.instances[0].be(WebHealth::Failing);
    let before = ground.answered()[0];
    assert_eq!([(); 20].map(|()| ground.call().status), [200; 20]);
    assert_eq!(ground.answered()[0], before + 1);
}

#[test]
fn nginx_is_shown_as_obeying_once_it_has_rejected_a_call() {
    let ground = Ground::start(nginx);
    ground.wait_told();
    let obeys = || ground.agent.ctl(&["status"]).well().out.contains("nginx is enforcing");
    assert!(!obeys());
    ground.agent.ctl(&["force-open", "payments"]).well();
    wait_paced("a rejection to be logged", || (ground.call().status == REJECTED && obeys()).then_some(()));
}

#[test]
fn nginx_lets_calls_through_without_an_agent() {
    let mut ground = Ground::start(|addresses| nginx_as_written(addresses, &printed("nginx.md")));
    ground.agent.ctl(&["force-open", "payments"]).well();
    wait_paced("calls to be rejected", || (ground.call().status == REJECTED).then_some(()));
    ground.agent.signal(Signal::STOP);
    without_an_agent_calls_go(&ground);
    ground.agent.signal(Signal::CONT);
    wait_paced("the agent to be obeyed again", || (ground.call().status == REJECTED).then_some(()));
    ground.agent.kill();
    without_an_agent_calls_go(&ground);
    ground.agent.start_again();
    ground.agent.ctl(&["force-open", "payments"]).well();
    wait_paced("the agent to be obeyed again", || (ground.call().status == REJECTED).then_some(()));
}

#[test]
fn garbage_in_the_log_changes_nothing() {
    let mut log = None;
    let ground = Ground::start(|addresses| {
        log = Some(addresses.log.clone());
        nginx(addresses)
    });
    let log = log.expect("nginx was started");
    let socket = UnixDatagram::unbound().expect("there are sockets");
    let long = vec![b'x'; 60_000];
    for garbage in [&b""[..], b"\0\xff", b"<190>: ||||||", b"<190>: payments|1|a|b|c|d", &long] {
        socket.send_to(garbage, &log).expect("the agent reads");
    }
    assert_eq!(ground.call().status, 200);
    ground.wait_told();
    assert_eq!(ground.agent.log().matches("not in the documented format").count(), 1, "{}", ground.agent.log());
}
