//! The same traffic trips alike live and in replay.
//!
//! Each proxy runs with the configuration on its page, and also writes an ordinary access log. The agent decides on the
//! live traffic, and `breakerd replay` on that log, with the same policy.

use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, Ended, Folder, Plan, Web, WebHealth, binaries, free_address};
use breaker_tests::proxies::{
    end, patient_envoy, patient_haproxy, printed, status_of, try_exchange, wait_paced, wait_until_haproxy_obeys,
};
use rustix::process::getuid;
use serde_json::Value;

#[test]
fn nginx_traffic_trips_alike_live_and_in_replay() {
    trips_alike(Proxy::Nginx);
}

#[test]
fn haproxy_traffic_trips_alike_live_and_in_replay() {
    trips_alike(Proxy::Haproxy);
}

#[test]
fn envoy_traffic_trips_alike_live_and_in_replay() {
    trips_alike(Proxy::Envoy);
}

fn trips_alike(proxy: Proxy) {
    let mut site = Site::start(proxy);
    for call in 0..40 {
        site.instances.iter().for_each(|web| web.be(if call % 5 == 0 { WebHealth::Failing } else { WebHealth::Well }));
        site.call();
    }
    wait_paced("the agent to count the failures", || (site.agent.service("payments").window.failed == 8).then_some(()));
    site.check("one call in five fails", State::Closed);

    let mut site = Site::start(proxy);
    site.instances[0].be(WebHealth::Failing);
    site.call_until_open(&format!("payments/{}", address(&site.instances[0])));
    site.check("one instance of two fails", State::Closed);

    let mut site = Site::start(proxy);
    site.instances.iter().for_each(|web| web.be(WebHealth::Failing));
    site.call_until_open("payments");
    site.check("all instances fail", State::Open);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proxy {
    Nginx,
    Haproxy,
    Envoy,
}

/// A proxy in front of two instances, and its agent.
struct Site {
    proxy: Proxy,
    process: Child,
    address: SocketAddr,
    agent: Agent,
    instances: [Web; 2],
    /// Calls that an instance answered with an error.
    failed: u64,
    folder: Folder,
}

impl Site {
    fn start(proxy: Proxy) -> Self {
        let (folder, instances) = (Folder::new(), [Web::start(), Web::start()]);
        let (listener, agent_check) = (free_address(), free_address());
        let path = |name: &str| folder.join(name).display().to_string();
        let proxies = match proxy {
            Proxy::Nginx => format!("proxies: {{nginx: {{log: {}}}}}", path("nginx.sock")),
            Proxy::Haproxy => {
                format!(
                    "proxies: {{agent_check: {{listen: \"{agent_check}\"}}, haproxy: {{stats: {}}}}}",
                    path("stats.sock")
                )
            }
            Proxy::Envoy => String::new(),
        };
        let agent = Plan::new("web-07", &format!("{POLICY}\n{proxies}")).flags(&["--gossip-listen", "off"]).start();
        let in_envoy = |address: SocketAddr| format!("address: {}, port_value: {}", address.ip(), address.port());
        let [one, other] = [&instances[0], &instances[1]].map(address);
        let replacements = [
            ("/run/breakerd/http.sock", agent.plan().folder().join("a.http.sock").display().to_string()),
            ("/run/breakerd/nginx.log", path("nginx.sock")),
            ("/run/haproxy/breakerd.sock", path("stats.sock")),
            ("listen 80;", format!("listen {listener};")),
            ("127.0.0.1:8081", listener.to_string()),
            ("127.0.0.1:7375", agent_check.to_string()),
            ("agent-addr 127.0.0.1", format!("agent-addr {}", agent_check.ip())),
            ("agent-port 7375", format!("agent-port {}", agent_check.port())),
            ("10.0.0.5:8080", one.to_string()),
            ("10.0.0.6:8080", other.to_string()),
            ("address: 127.0.0.1, port_value: 10000", in_envoy(listener)),
            ("address: 10.0.0.5, port_value: 8080", in_envoy(one)),
            ("address: 10.0.0.6, port_value: 8080", in_envoy(other)),
        ];
        let config = replacements.iter().fold(proxy.config(), |config, (printed, here)| config.replace(printed, here));
        let mut command = proxy.command(&config, &folder);
        command.env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default()));
        command.stdin(Stdio::null()).stderr(File::create(folder.join("errors")).expect("the folder is writable"));
        let process = command.spawn().unwrap_or_else(|error| panic!("{proxy:?}: {error}"));
        let site = Self { proxy, process, address: listener, agent, instances, failed: 0, folder };
        if proxy == Proxy::Haproxy {
            wait_until_haproxy_obeys(&site.agent);
        }
        wait_paced("the proxy to serve", || site.status().filter(|status| *status == 200));
        site
    }

    fn call(&mut self) {
        self.failed += u64::from(self.status().expect("the proxy answers") == 500);
    }

    fn call_until_open(&mut self, service: &str) {
        wait_paced(&format!("{service} to open"), || {
            (0..10).for_each(|_| self.call());
            let services = self.agent.connect().status().services;
            services.iter().any(|status| status.service == service && status.state == State::Open).then_some(())
        });
    }

    /// Checks that the live breaker is in this state, and that replay agrees.
    fn check(&self, traffic: &str, expected: State) {
        assert_eq!(self.agent.service("payments").state, expected, "live: {traffic}");
        let answered: u64 = self.instances.iter().map(Web::requests).sum();
        let replayed = wait_paced("the log to have all calls", || {
            self.replay().filter(|replayed| replayed["calls"].as_u64() >= Some(answered))
        });
        // A proxy that has ejected all instances fails further calls by itself.
        let unanswered = replayed["calls"].as_u64().expect("a count") - answered;
        assert_eq!(replayed["failed"], self.failed + unanswered, "{traffic}: {replayed}");
        let policies = replayed["policies"].as_array().expect("a list");
        let yours = policies.iter().find(|row| row["policy"] == "yours").expect("a row for --config");
        let trips = if expected == State::Open { 1.0 } else { 0.0 };
        assert_eq!(yours["verdict"]["trips"].as_f64(), Some(trips), "replay: {traffic}: {replayed}");
    }

    fn replay(&self) -> Option<Value> {
        let mut command = Command::new(&binaries().breakerd);
        command.env_clear().args(["replay", "--service", "payments", "--format", "json", "--access-log"]);
        command.arg(self.folder.join("access.log")).arg("--config").arg(self.folder.write("policy.yaml", POLICY));
        if self.proxy == Proxy::Nginx {
            command.args(["--log-format", NGINX_FORMAT]);
        }
        let ended = Ended::of(&mut command);
        (ended.code == 0).then(|| ended.json())
    }

    fn status(&self) -> Option<u16> {
        status_of(&try_exchange(self.address, "payments", "GET /charge", &[], "").ok()?)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        end(&mut self.process);
        if std::thread::panicking() {
            let [errors, log] =
                ["errors", "access.log"].map(|name| fs::read_to_string(self.folder.join(name)).unwrap_or_default());
            let (lines, answered) = (log.lines().count(), self.instances.iter().map(Web::requests).sum::<u64>());
            let _ = writeln!(std::io::stderr(), "--- the proxy logged {lines} lines for {answered} answers:\n{errors}");
        }
    }
}

impl Proxy {
    /// The configuration on its page, with patience. nginx has no deadline that matters here.
    fn config(self) -> String {
        match self {
            Self::Nginx => printed("nginx.md"),
            Self::Haproxy => patient_haproxy(&printed("haproxy.md")),
            Self::Envoy => patient_envoy(&printed("envoy.md")),
        }
    }

    /// Adds the access log to the configuration, and returns the command that runs it.
    fn command(self, config: &str, folder: &Folder) -> Command {
        let (log, folder_name) = (folder.join("access.log"), folder.path().display());
        let mut command = Command::new(format!("{self:?}").to_lowercase());
        match self {
            Self::Nginx => {
                let site = config.replace("/var/log/nginx/access.log;", &format!("{} timed;", log.display()));
                // Without retries, the callers see every failure.
                let site = site.replace(" http_500;", ";");
                let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
                let paths = kinds.map(|kind| format!("{kind}_temp_path {folder_name}/{kind};\n")).concat();
                // The agent admits only its own user.
                let user = if getuid().is_root() { "user root;" } else { "" };
                let main = format!("daemon off; pid {folder_name}/pid; error_log stderr; {user} events {{}}");
                let config = format!("{main}\nhttp {{\n{paths}{NGINX_FORMAT}\n{site}}}\n");
                command.args(["-e", "stderr", "-c"]).arg(folder.write("nginx.conf", config));
            }
            Self::Haproxy => {
                let config = config.replacen("mode http", "log stdout local0\n    option httplog\n    mode http", 1);
                // HAProxy drops a line for standard output if another thread is writing one.
                let config = config.replacen("global", "global\n    nbthread 1", 1);
                command.args(["-db", "-f"]).arg(folder.write("haproxy.cfg", config));
                command.stdout(File::create(log).expect("the folder is writable"));
            }
            Self::Envoy => {
                let list = config.find(" access_log:").expect("the connection manager has access logs");
                let (before, after) = config.split_at(list + config[list..].find("- ").expect("the list has an entry"));
                let indent = before.rsplit('\n').next().unwrap_or_default();
                let kind = "type.googleapis.com/envoy.extensions.access_loggers.file.v3.FileAccessLog";
                let entry = format!("- {{name: file, typed_config: {{\"@type\": {kind}, path: {}}}}}", log.display());
                command
                    .arg("--config-path")
                    .arg(folder.write("envoy.yaml", format!("{before}{entry}\n{indent}{after}")));
                command.args(["--concurrency", "1", "--log-level", "warning", "--disable-hot-restart"]);
                command.args(["--file-flush-interval-msec", "100"]);
            }
        }
        command
    }
}

fn address(web: &Web) -> SocketAddr {
    web.url().trim_start_matches("http://").trim_end_matches('/').parse().expect("an address")
}

/// The default conditions on failures. No call leaves the window, latency has no effect, and no breaker closes again.
const POLICY: &str = "circuit_breaker: {recovery_timeout: 1h, sliding_window: {size: 1h}, adaptive_concurrency: off, \
                      instance_weights: off}";

/// The format that `agent/docs/replay.md` recommends.
const NGINX_FORMAT: &str = r#"log_format timed '$remote_addr [$msec] "$request" $status $request_time $proxy_host '
                 '"$upstream_addr" "$upstream_status" "$upstream_header_time" "$upstream_response_time"';"#;
