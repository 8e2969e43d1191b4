//! nginx obeys the agent, tells it of calls, and goes on when the agent is dead or silent.

use std::os::unix::net::UnixDatagram;
use std::process::Command;

use breaker_tests::harness::{Ended, Folder, WebHealth, binaries, wait_for};
use rustix::process::Signal;

use super::ground::{
    Ground, ProxyAddresses, a_service_is_rejected_until_probes_succeed, changed, printed, without_an_agent_calls_go,
};
use super::unguarded::unguarded_nginx;

/// The status of a rejected call.
const REJECTED: u16 = 502;

pub(crate) fn nginx(addresses: &ProxyAddresses) -> Command {
    nginx_with(addresses, &printed("nginx.md"))
}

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

/// Runs nginx with the contents of its `http` block.
pub(crate) fn nginx_with(addresses: &ProxyAddresses, config: &str) -> Command {
    let ProxyAddresses { address, instances: [one, other], http, log, folder, .. } = addresses;
    let folder = folder.display();
    let page = config
        .replace("listen 80;", &format!("listen {address};"))
        .replace("10.0.0.5:8080", &one.to_string())
        .replace("10.0.0.6:8080", &other.to_string())
        .replace("/run/breakerd/http.sock", &http.display().to_string())
        .replace("/run/breakerd/nginx.log", &log.display().to_string())
        .replace("/var/log/nginx/access.log", &format!("{folder}/access.log"));
    let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let paths = kinds.map(|of| format!("{of}_temp_path {folder}/{of};\n")).concat();
    // As root it would have its workers run as another user, whom the agent does not let in.
    let user = if rustix::process::getuid().is_root() { "user root;\n" } else { "" };
    let all = format!(
        "daemon off;\npid {folder}/pid;\nerror_log {folder}/error.log;\n{user}events {{}}\nhttp {{\n{paths}{page}}}\n"
    );
    std::fs::write(format!("{folder}/nginx.conf"), all).expect("the folder is the test's own");
    let mut command = Command::new("nginx");
    command.args(["-e", &format!("{folder}/error.log"), "-c", &format!("{folder}/nginx.conf")]);
    command
}

#[test]
fn nginx_rejects_a_service_until_probes_succeed() {
    // Without retries, each call reaches the service once.
    let config = printed("nginx.md").replace(" http_500;", ";");
    a_service_is_rejected_until_probes_succeed(&Ground::start(|addresses| nginx_with(addresses, &config)), REJECTED);
}

#[test]
fn nginx_ejects_an_instance_that_answers_500() {
    let ground = Ground::start(nginx);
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
    wait_for("a rejection to be logged", || (ground.call().status == REJECTED && obeys()).then_some(()));
}

#[test]
fn nginx_lets_calls_through_without_an_agent() {
    let mut ground = Ground::start(nginx);
    ground.agent.ctl(&["force-open", "payments"]).well();
    wait_for("calls to be rejected", || (ground.call().status == REJECTED).then_some(()));
    ground.agent.signal(Signal::STOP);
    without_an_agent_calls_go(&ground);
    ground.agent.signal(Signal::CONT);
    wait_for("the agent to be obeyed again", || (ground.call().status == REJECTED).then_some(()));
    ground.agent.kill();
    without_an_agent_calls_go(&ground);
    ground.agent.start_again();
    ground.agent.ctl(&["force-open", "payments"]).well();
    wait_for("the agent to be obeyed again", || (ground.call().status == REJECTED).then_some(()));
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
