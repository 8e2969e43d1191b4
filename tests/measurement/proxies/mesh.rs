//! A service dies and comes back behind guarded proxies, and then behind the same proxies with only their own checks.
//!
//! The figures are written to standard error.

use std::io::{Write, stderr};
use std::net::SocketAddr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::thread::sleep;
use std::time::{Duration, Instant};

use breaker_tests::harness::{Folder, Hosts, Web, WebHealth, wait_for};
use breaker_tests::proxies::{Mesh, MeshProxy, Until, go_on, warm_up};

/// The calls to one proxy.
#[derive(Default)]
struct Tally {
    failed: AtomicU64,
    /// When a call went well again, and how many did in the second from then on.
    back: Mutex<(Option<Instant>, u64)>,
}

impl Tally {
    fn count(&self, status: Option<u16>) {
        match status {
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

/// What a death and a return came to, by the proxies.
#[derive(Debug)]
struct Figures {
    /// Failed calls in the ten seconds after the service died, of each proxy.
    failed: Vec<u64>,
    /// Calls that each proxy sent in the second that began with its first good one after the service's return.
    first_second: Vec<u64>,
}

#[test]
fn guarded_proxies_fail_fewer_calls_and_return_more_gradually() {
    let mesh = Mesh::start(POLICY);
    let Mesh { instances, addresses, hosts, folder } = &mesh;
    let with_agents = mesh.guarded(|proxies| dies_and_comes_back(hosts, proxies, instances));
    let unguarded = [("haproxy", 2, 8_081), ("envoy", 3, 10_000), ("nginx", 3, 8_082)]
        .map(|(name, host, port)| MeshProxy::start(hosts, folder, name, host, port, &alone(folder, name, addresses)));
    let by_themselves = dies_and_comes_back(hosts, &unguarded, instances);
    writeln!(stderr(), "HAProxy, Envoy, nginx with agents: {with_agents:?}\nby themselves: {by_themselves:?}")
        .expect("standard error");
    let sum = |calls: &[u64]| calls.iter().sum::<u64>();
    assert!(sum(&with_agents.failed) < sum(&by_themselves.failed), "{with_agents:?} {by_themselves:?}");
    assert!(sum(&with_agents.first_second) < sum(&by_themselves.first_second), "{with_agents:?} {by_themselves:?}");
}

/// Has all proxies called at a steady rate while the service dies and comes back.
fn dies_and_comes_back(hosts: &Hosts, proxies: &[MeshProxy], instances: &[Web; 2]) -> Figures {
    let (stop, tallies) = (&AtomicBool::new(false), Vec::from_iter(proxies.iter().map(|_| Tally::default())));
    std::thread::scope(|scope| {
        let _until = Until(stop);
        for (proxy, tally) in proxies.iter().zip(&tallies) {
            scope.spawn(move || hosts.act(proxy.host, || go_on(stop, || tally.count(proxy.call()))));
        }
        warm_up(instances);
        tallies.iter().for_each(|tally| tally.failed.store(0, Ordering::Relaxed));
        instances.iter().for_each(|web| web.be(WebHealth::Failing));
        sleep(DEAD_FOR);
        let failed = tallies.iter().map(|tally| tally.failed.load(Ordering::Relaxed)).collect();
        tallies.iter().for_each(|tally| *tally.back() = (None, 0));
        instances.iter().for_each(|web| web.be(WebHealth::Well));
        for tally in &tallies {
            wait_for("the proxy to be back", || {
                tally.back().0.filter(|first| first.elapsed() > Duration::from_secs(1)).map(drop)
            });
        }
        Figures { failed, first_second: tallies.iter().map(|tally| tally.back().1).collect() }
    })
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

const DEAD_FOR: Duration = Duration::from_secs(10);
