//! Four hosts in network namespaces: two call a service by the library, one has HAProxy, and one has Envoy and nginx.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use breaker_client::blocking::Client;
use breaker_client::{Connector, Options};

use super::exchange::{status_of, try_exchange};
use super::pages::printed;
use super::programs::{ProxyAddresses, end, envoy, haproxy_with, nginx};
use crate::harness::{Folder, Hosts, PATIENCE, Web, wait_for};

/// A proxy on a host.
pub struct MeshProxy {
    pub name: &'static str,
    pub host: usize,
    door: SocketAddr,
    child: Child,
}

/// Ends what goes on, also where the test fails.
pub struct Until<'a>(pub &'a AtomicBool);

impl Drop for Until<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl MeshProxy {
    /// Runs `command` on a host, and waits until it listens.
    pub fn start(
        hosts: &Hosts,
        folder: &Folder,
        name: &'static str,
        host: usize,
        port: u16,
        command: &Command,
    ) -> Self {
        let mut all = hosts.command(host, Path::new(command.get_program()));
        let log = std::fs::File::create(folder.join(&format!("{name}.out"))).expect("the folder is the test's own");
        all.args(command.get_args())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("it can be shared"))
            .stderr(log);
        let child = all.spawn().expect("`ip` runs");
        let proxy = Self { name, host, door: door(port), child };
        wait_for(name, || hosts.act(host, || TcpStream::connect(proxy.door).is_ok()).then_some(()));
        proxy
    }

    /// The status of a call. The calling thread must be on the proxy's host.
    pub fn call(&self) -> Option<u16> {
        status(self.door)
    }
}

impl Drop for MeshProxy {
    fn drop(&mut self) {
        end(&mut self.child);
    }
}

/// The hosts, and the instances of their service.
pub struct Mesh {
    pub instances: [Web; 2],
    pub addresses: [SocketAddr; 2],
    pub hosts: Hosts,
    pub folder: Folder,
}

impl Mesh {
    /// Starts the hosts, whose agents all have this policy.
    pub fn start(policy: &str) -> Self {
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
    pub fn guarded<T>(&self, test: impl FnOnce(&[MeshProxy]) -> T) -> T {
        let Self { addresses, hosts, folder, .. } = self;
        let addresses_at = |port| ProxyAddresses {
            address: door(port),
            instances: *addresses,
            http: hosts.agents[3].plan().folder().join("a.http.sock"),
            log: folder.join("nginx.log"),
            agent_check: door(7_375),
            folder: folder.join("."),
        };
        let proxies = [
            MeshProxy::start(
                hosts,
                folder,
                "HAProxy",
                2,
                8_081,
                &haproxy_with(&addresses_at(8_081), &printed("haproxy.md")),
            ),
            MeshProxy::start(hosts, folder, "Envoy", 3, 10_000, &envoy(&addresses_at(10_000))),
            MeshProxy::start(hosts, folder, "nginx", 3, 8_082, &nginx(&addresses_at(8_082))),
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

/// Waits while all goes well first.
pub fn warm_up(instances: &[Web; 2]) {
    let served = || instances.iter().map(Web::requests).sum::<u64>();
    let before = served();
    wait_for("calls that go well", || (served() >= before + WARM_CALLS).then_some(()));
}

/// An application that calls the service itself, guarded by the library.
fn application(hosts: &Hosts, host: usize, instances: &[SocketAddr; 2], stop: &AtomicBool) {
    let connector = Connector::path(&hosts.agents[host].socket());
    let client = Client::connect_with(connector, &Options::with_deadline(PATIENCE)).expect("a thread");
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
pub fn go_on(stop: &AtomicBool, mut call: impl FnMut()) {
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

/// Calls a second of each application, and to each proxy.
const RATE: u32 = 50;

/// Three seconds of calls by two applications.
const WARM_CALLS: u64 = 300;
