//! Starts nginx, Envoy and HAProxy with a configuration that has the addresses of their pages.
//!
//! A proxy forwards calls when the agent is late, and fails them when the service is. A busy machine causes both, so a
//! *patient* configuration has its deadlines extended. Tests of those deadlines run the configuration as it is written.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command};

use super::pages::printed;

/// Where things are, for the proxy's configuration.
#[derive(Clone)]
pub struct ProxyAddresses {
    /// Where the proxy listens.
    pub address: SocketAddr,
    /// Where the service listens.
    pub instances: [SocketAddr; 2],
    /// The agent's socket for HTTP.
    pub http: PathBuf,
    /// The socket that nginx logs to.
    pub log: PathBuf,
    /// Where the agent answers HAProxy's checks.
    pub agent_check: SocketAddr,
    /// A folder of the proxy's own.
    pub folder: PathBuf,
}

impl ProxyAddresses {
    /// The same with other instances.
    pub fn before(&self, instances: [SocketAddr; 2]) -> Self {
        Self { instances, ..self.clone() }
    }
}

/// Runs nginx patiently, with the configuration of its page.
pub fn nginx(addresses: &ProxyAddresses) -> Command {
    nginx_with(addresses, &printed("nginx.md"))
}

/// Runs nginx patiently: it reads the gates directly, and not through the link that expires.
pub fn nginx_with(addresses: &ProxyAddresses, config: &str) -> Command {
    nginx_as_written(addresses, &patient("nginx.md", config, &[("/active/$date_gmt/", "/active/services/")]))
}

/// Runs nginx with exactly these contents of its `http` block.
pub fn nginx_as_written(addresses: &ProxyAddresses, config: &str) -> Command {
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
    fs::write(format!("{folder}/nginx.conf"), all).expect("the folder is the test's own");
    let mut command = Command::new("nginx");
    command.args(["-e", &format!("{folder}/error.log"), "-c", &format!("{folder}/nginx.conf")]);
    command
}

/// Runs Envoy patiently, with the configuration of its page.
pub fn envoy(addresses: &ProxyAddresses) -> Command {
    envoy_with(addresses, &printed("envoy.md"))
}

/// Runs Envoy patiently.
pub fn envoy_with(addresses: &ProxyAddresses, config: &str) -> Command {
    envoy_as_written(addresses, &patient_envoy(config))
}

/// Runs Envoy with exactly this configuration.
pub fn envoy_as_written(addresses: &ProxyAddresses, config: &str) -> Command {
    let ProxyAddresses { address, instances: [one, other], http, folder, .. } = addresses;
    let with_port = |ip: String, port: u16| format!("address: {ip}, port_value: {port}");
    let page = config
        .replace("address: 127.0.0.1, port_value: 10000", &with_port(address.ip().to_string(), address.port()))
        .replace("address: 10.0.0.5, port_value: 8080", &with_port(one.ip().to_string(), one.port()))
        .replace("address: 10.0.0.6, port_value: 8080", &with_port(other.ip().to_string(), other.port()))
        .replace("/run/breakerd/http.sock", &http.display().to_string());
    let config = folder.join("envoy.yaml");
    fs::write(&config, page).expect("the folder is the test's own");
    let mut command = Command::new("envoy");
    command.arg("--config-path").arg(config).args(["--concurrency", "2", "--log-level", "warning"]);
    // Otherwise several on one host would share a piece of memory.
    command.arg("--disable-hot-restart");
    command
}

/// Extends the deadlines of Envoy's questions, logs, health checks and calls.
pub fn patient_envoy(config: &str) -> String {
    let deadlines = [
        ("breakerd, timeout: 0.1s", "breakerd, timeout: 3600s"),
        ("breakerd, timeout: 1s", "breakerd, timeout: 3600s"),
        ("- timeout: 0.5s", "- timeout: 3600s"),
        ("route: {cluster: payments}", "route: {cluster: payments, timeout: 0s}"),
    ];
    patient("envoy.md", config, &deadlines)
}

/// Runs HAProxy patiently, with a configuration that has the addresses of its page.
pub fn haproxy_with(addresses: &ProxyAddresses, config: &str) -> Command {
    let ProxyAddresses { address, instances: [one, other], agent_check, folder, .. } = addresses;
    let config = patient_haproxy(config)
        .replace("/run/haproxy/breakerd.sock", &folder.join("stats.sock").display().to_string())
        .replace("127.0.0.1:8081", &address.to_string())
        .replace("agent-addr 127.0.0.1", &format!("agent-addr {}", agent_check.ip()))
        .replace("agent-port 7375", &format!("agent-port {}", agent_check.port()))
        .replace("127.0.0.1:7375", &agent_check.to_string())
        .replace("10.0.0.5:8080", &one.to_string())
        .replace("10.0.0.6:8080", &other.to_string());
    fs::write(folder.join("haproxy.cfg"), config).expect("the folder is writable");
    let mut command = Command::new("haproxy");
    command.args(["-db", "-f"]).arg(folder.join("haproxy.cfg"));
    command
}

/// Extends the deadlines of HAProxy's checks and calls.
pub fn patient_haproxy(config: &str) -> String {
    let deadlines = [
        ("timeout connect 1s", "timeout connect 1h\n    timeout check 1h"),
        ("timeout client 30s", "timeout client 1h"),
        ("timeout server 10s", "timeout server 1h"),
    ];
    patient("haproxy.md", config, &deadlines)
}

/// Replaces those deadlines of a page that `config` has kept.
fn patient(page: &str, config: &str, deadlines: &[(&str, &str)]) -> String {
    let printed = printed(page);
    deadlines.iter().fold(config.to_owned(), |config, (short, long)| {
        assert!(printed.contains(short), "{page} has no {short:?}");
        config.replace(short, long)
    })
}

/// Ends a proxy. nginx has children, which end with it only when it is asked.
pub fn end(proxy: &mut Child) {
    let pid = i32::try_from(proxy.id()).ok().and_then(rustix::process::Pid::from_raw);
    let _ = pid.map(|pid| rustix::process::kill_process(pid, rustix::process::Signal::TERM));
    let _ = proxy.wait();
}
