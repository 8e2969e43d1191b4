//! Four hosts: two call a service by the library, one has HAProxy, and one has Envoy and nginx, which nobody has used yet. The
//! service dies and comes back. Then the same proxies with nothing but their own checks.
//!
//! What is measured is written to standard error. The hosts are network namespaces.

use std::io::{Write, stderr};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::thread::sleep;
use std::time::{Duration, Instant};

use breaker_client::blocking::Client;
use breaker_client::wire::State;
use breaker_client::{Connector, Options};
use breaker_tests::harness::{Folder, Hosts, Web, WebHealth, wait_for};

use super::ground::{ProxyAddresses, changed, end, printed, status_of, try_exchange};
use super::haproxy::haproxy_with;
use super::{envoy, nginx};

/// A proxy on a host.
struct Proxy {
    name: &'static str,
    host: usize,
    door: SocketAddr,
    child: Child,
    failed: AtomicU64,
    /// When a call went well again, and how many did in the second from then on.
    back: Mutex<(Option<Instant>, u64)>,
}

/// Ends what goes on, also where the test fails.
struct Until<'a>(&'a AtomicBool);

impl Drop for Until<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// What a death and a return came to, by the proxies.
#[derive(Debug)]
struct Figures {
    /// Failed calls in the ten seconds after the service died, of each proxy.
    failed: Vec<u64>,
    /// Calls that each proxy sent in the second that began with its first good one after the service's return.
    first_second: Vec<u64>,
}

impl Proxy {
    fn start(hosts: &Hosts, folder: &Folder, name: &'static str, host: usize, port: u16, command: &Command) -> Self {
        let mut all = hosts.command(host, Path::new(command.get_program()));
        let log = std::fs::File::create(folder.join(&format!("{name}.out"))).expect("the folder is the test's own");
        all.args(command.get_args())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("it can be shared"))
            .stderr(log);
        let child = all.spawn().expect("`ip` runs");
        let proxy = Self { name, host, door: door(port), child, failed: AtomicU64::new(0), back: Mutex::default() };
        wait_for(name, || hosts.act(host, || TcpStream::connect(proxy.door).is_ok()).then_some(()));
        proxy
    }

    fn call(&self) {
        match status(self.door) {
            None | Some(500) => drop(self.failed.fetch_add(1, Ordering::Relaxed)),
            Some(200) => {
                let (first, calls) = &mut *self.back();
                if first.get_or_insert_with(Instant::now).elapsed() < Duration::from_secs(1) {
                    *calls += 1;
                }
            }
            Some(_) => {}
        }
    }

    fn back(&self) -> MutexGuard<'_, (Option<Instant>, u64)> {
        self.back.lock().expect("nobody panics with it")
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        end(&mut self.child);
    }
}

/// The hosts, and the instances of their service.
struct Mesh {
    instances: [Web; 2],
    addresses: [SocketAddr; 2],
    hosts: Hosts,
    folder: Folder,
}

impl Mesh {
    fn start(policy: &str) -> Self {
        let folder = Folder::new();
        let at = |name: &str| folder.join(name).display().to_string();
        let haproxy_config =
            format!("{policy}proxies: {{agent_check: {{listen: 7375}}, haproxy: {{stats: {}}}}}", at("stats.sock"));
        let nginx_config = format!("{policy}proxies: {{nginx: {{log: {}}}}}", at("nginx.log"));
        let hosts = Hosts::in_namespaces(&[policy, policy, &haproxy_config, &nginx_config]);
        let instances = hosts.instances();
        let addresses = instances
            .each_ref()
            .map(|web| web.url().trim_start_matches("http://").trim_end_matches('/').parse().expect("an address"));
        Self { instances, addresses, hosts, folder }
    }

    /// Runs `test` with guarded proxies, while both applications call the service.
    fn guarded<T>(&self, test: impl FnOnce(&[Proxy]) -> T) -> T {
        let Self { addresses, hosts, folder, .. } = self;
        let addresses_at = |port| ProxyAddresses {
            address: door(port),
            instances: *addresses,
            http: hosts.agents[3].plan().folder().join("a.http.sock"),
            log: folder.join("nginx.log"),
            agent_check: door(7_375),
            folder: folder.join("."),
        };
        // Envoy would forward calls while a busy machine delays the agent.
        let patient = changed(&printed("envoy.md"), "timeout: 0.1s}", "timeout: 10s}");
        let proxies = [
            Proxy::start(
                hosts,
                folder,
                "HAProxy",
                2,
                8_081,
                &haproxy_with(&addresses_at(8_081), &printed("haproxy.md")),
            ),
            Proxy::start(hosts, folder, "Envoy", 3, 10_000, &envoy::envoy_with(&addresses_at(10_000), &patient)),
            Proxy::start(hosts, folder, "nginx", 3, 8_082, &nginx::nginx(&addresses_at(8_082))),
        ];
        let stop = &AtomicBool::new(false);
        std::thread::scope(|scope| {
            let _until = Until(stop);
            for host in [0, 1] {
                scope.spawn(move || application(hosts, host, addresses, stop));
            }
            warm_up(&self.instances);
            test(&proxies)
        })
    }
}

/// The policy allows no probe during the test, so every call must be rejected.
#[test]
fn proxies_reject_calls_to_a_dead_service_that_they_never_called() {
    let mesh = Mesh::start(
        "circuit_breaker: {failure_threshold: 10, recovery_timeout: 4m, cluster: {recovery_timeout: 4m}}\n",
    );
    let hosts = &mesh.hosts;
    mesh.guarded(|proxies| {
        mesh.instances.iter().for_each(|web| web.be(WebHealth::Failing));
        let is_open = |host: usize| hosts.agents[host].service("payments").state == State::Open;
        wait_for("the proxies' hosts to open without a call", || (is_open(2) && is_open(3)).then_some(()));
        let call = |proxy: &Proxy| hosts.act(proxy.host, || status(proxy.door));
        let rejections = || proxies.iter().zip([503, 429, 502].map(Some));
        for (proxy, rejection) in rejections() {
            wait_for(&format!("{}'s first rejection", proxy.name), || (call(proxy) == rejection).then_some(()));
        }
        // Each host knows of the proxies of all.
        let said = ["HAProxy is enforcing on c", "nginx is enforcing on d"];
        wait_for("the proxies to be known", || {
            let status = hosts.agents[0].ctl(&["status"]).well().out;
            said.iter().all(|said| status.contains(said)).then_some(())
        });
        for (proxy, rejection) in rejections() {
            assert_eq!([(); 20].map(|()| call(proxy)), [rejection; 20], "{}", proxy.name);
        }
    });
}

#[test]
fn guarded_proxies_fail_fewer_calls_and_return_more_gradually() {
    let mesh = Mesh::start(POLICY);
    let Mesh { instances, addresses, hosts, folder } = &mesh;
    let with_agents = mesh.guarded(|proxies| dies_and_comes_back(hosts, proxies, instances));
    let unguarded = [("haproxy", 2, 8_081), ("envoy", 3, 10_000), ("nginx", 3, 8_082)]
        .map(|(name, host, port)| Proxy::start(hosts, folder, name, host, port, &alone(folder, name, addresses)));
    let by_themselves = dies_and_comes_back(hosts, &unguarded, instances);
    writeln!(stderr(), "HAProxy, Envoy, nginx with agents: {with_agents:?}\nby themselves: {by_themselves:?}")
        .expect("standard error");
    let sum = |calls: &[u64]| calls.iter().sum::<u64>();
    assert!(sum(&with_agents.failed) < sum(&by_themselves.failed), "{with_agents:?} {by_themselves:?}");
    assert!(sum(&with_agents.first_second) < sum(&by_themselves.first_second), "{with_agents:?} {by_themselves:?}");
}

/// Has all proxies called at a steady rate while the service dies and comes back.
fn dies_and_comes_back(hosts: &Hosts, proxies: &[Proxy], instances: &[Web; 2]) -> Figures {
    let stop = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _until = Until(stop);
        for proxy in proxies {
            scope.spawn(move || hosts.act(proxy.host, || go_on(stop, || proxy.call())));
        }
        warm_up(instances);
        proxies.iter().for_each(|proxy| proxy.failed.store(0, Ordering::Relaxed));
        instances.iter().for_each(|web| web.be(WebHealth::Failing));
        sleep(DEAD_FOR);
        let failed = proxies.iter().map(|proxy| proxy.failed.load(Ordering::Relaxed)).collect();
        proxies.iter().for_each(|proxy| *proxy.back() = (None, 0));
        instances.iter().for_each(|web| web.be(WebHealth::Well));
        for proxy in proxies {
            wait_for("the proxy to be back", || {
                proxy.back().0.filter(|first| first.elapsed() > Duration::from_secs(1)).map(drop)
            });
        }
        Figures { failed, first_second: proxies.iter().map(|proxy| proxy.back().1).collect() }
    })
}

/// Waits while all goes well first.
fn warm_up(instances: &[Web; 2]) {
    let served = || instances.iter().map(Web::requests).sum::<u64>();
    let before = served();
    wait_for("calls that go well", || (served() >= before + WARM_CALLS).then_some(()));
}

/// An application that calls the service itself, guarded by the library.
fn application(hosts: &Hosts, host: usize, instances: &[SocketAddr; 2], stop: &AtomicBool) {
    let connector = Connector::path(&hosts.agents[host].socket());
    let client = Client::connect_with(connector, &Options::default()).expect("a thread");
    let (service, mut calls) = (client.service("payments"), 0);
    hosts.act(host, || {
        go_on(stop, || {
            let Ok(permit) = service.acquire() else { return };
            calls += 1;
            match status(instances[calls % 2]) {
                Some(200) => permit.success(),
                _ => permit.failure("http_500"),
            }
        });
    });
}

/// Calls again and again, until told to stop.
fn go_on(stop: &AtomicBool, mut call: impl FnMut()) {
    let mut next = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        call();
        next += Duration::from_secs(1) / RATE;
        sleep(next.saturating_duration_since(Instant::now()));
    }
}

/// The status of an answer; `None` if there is none.
fn status(door: SocketAddr) -> Option<u16> {
    status_of(&try_exchange(door, "payments", "GET /", &[], "").ok()?)
}

fn door(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// A proxy with its own checks, allowed to leave out all instances.
fn alone(folder: &Folder, proxy: &str, [one, other]: &[SocketAddr; 2]) -> Command {
    let text = match proxy {
        "haproxy" => format!(
            "defaults\n mode http\n timeout connect 1s\n timeout client 30s\n timeout server 10s\nlisten payments\n bind 127.0.0.1:8081\n \
             option httpchk GET /\n server one {one} check\n server other {other} check\n"
        ),
        "nginx" => format!(
            "daemon off;\npid {0}/pid2;\nerror_log {0}/error2.log;\nevents {{}}\nhttp {{\naccess_log off;\nupstream payments {{ server {one}; server \
             {other}; }}\nserver {{ listen 127.0.0.1:8082; location / {{ proxy_pass http://payments; proxy_next_upstream error timeout \
             http_500; }} }}\n}}\n",
            folder.path().display()
        ),
        _ => {
            let endpoint = |at: &SocketAddr| {
                let (ip, port) = (at.ip(), at.port());
                format!("{{endpoint: {{address: {{socket_address: {{address: {ip}, port_value: {port}}}}}}}}}")
            };
            let manager = "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
            let router = "envoy.extensions.filters.http.router.v3.Router";
            format!(
                "static_resources:\n  listeners:\n  - address: {{socket_address: {{address: 127.0.0.1, port_value: 10000}}}}\n    filter_chains:\n    \
                 - filters:\n      - name: http\n        typed_config:\n          \"@type\": type.googleapis.com/{manager}\n          stat_prefix: \
                 alone\n          route_config: {{virtual_hosts: [{{name: all, domains: [\"*\"], routes: [{{match: {{prefix: /}}, route: {{cluster: \
                 payments}}}}]}}]}}\n          http_filters: [{{name: router, typed_config: {{\"@type\": type.googleapis.com/{router}}}}}]\n  \
                 clusters:\n  - name: payments\n    load_assignment: {{cluster_name: payments, endpoints: [{{lb_endpoints: [{}, {}]}}]}}\n    \
                 outlier_detection: {{max_ejection_percent: 100, base_ejection_time: 10s}}\n    common_lb_config: {{healthy_panic_threshold: {{value: 0}}}}\n",
                endpoint(one),
                endpoint(other)
            )
        }
    };
    let file = folder.write(&format!("alone-{proxy}.yaml"), text);
    let mut command = Command::new(proxy);
    match proxy {
        "haproxy" => command.args(["-db", "-f"]),
        "nginx" => command.arg("-c"),
        _ => command.args(["--disable-hot-restart", "--log-level", "warning", "--config-path"]),
    };
    command.arg(file);
    command
}

const POLICY: &str = "circuit_breaker: {failure_threshold: 10}\n";

/// Calls a second of each application, and to each proxy.
const RATE: u32 = 50;

/// Three seconds of calls by two applications.
const WARM_CALLS: u64 = 300;

const DEAD_FOR: Duration = Duration::from_secs(10);
