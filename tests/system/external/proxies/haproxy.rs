//! HAProxy obeys the agent, tells it of calls, and goes on when the agent is dead or silent.
//!
//! It runs with the configuration of `agent/docs/haproxy.md`, read from there. Only addresses, paths and deadlines differ.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use breaker_tests::harness::{Agent, Folder, Web, WebHealth, free_address, policy};
use breaker_tests::proxies::{patient_haproxy, try_exchange, wait_paced, wait_until_haproxy_obeys};
use breaker_tests::tidy::root;
use rustix::process::{Pid, Signal, kill_process};

/// A service with two instances behind HAProxy, and the agent of the host.
struct Stage {
    haproxy: Child,
    agent: Agent,
    webs: [Web; 2],
    /// Where HAProxy takes calls.
    door: SocketAddr,
    /// Where it asks the agent.
    port: SocketAddr,
    folder: Folder,
}

impl Stage {
    fn start(keys: &str) -> Self {
        Self::with(keys, patient_haproxy)
    }

    /// `adapt` changes HAProxy's configuration.
    fn with(keys: &str, adapt: fn(&str) -> String) -> Self {
        let policy =
            policy(&format!("sliding_window: {{size: 1h}}, adaptive_concurrency: off, instance_weights: off, {keys}"));
        let page = fs::read_to_string(root().join("agent/docs/haproxy.md")).expect("there is a page");
        let blocks: Vec<&str> = page.split("```").skip(1).step_by(2).collect();
        let webs = [Web::start(), Web::start()];
        let (door, port) = (free_address(), free_address());
        let folder = Folder::new();
        let replacements = [
            ("/run/haproxy/breakerd.sock", folder.join("stats.sock").display().to_string()),
            ("listen: 7375", format!("listen: \"{port}\"")),
            ("agent-addr 127.0.0.1", format!("agent-addr {}", port.ip())),
            ("agent-port 7375", format!("agent-port {}", port.port())),
            ("127.0.0.1:7375", port.to_string()),
            ("127.0.0.1:8081", door.to_string()),
            ("10.0.0.5:8080", address(&webs[0])),
            ("10.0.0.6:8080", address(&webs[1])),
        ];
        let here =
            |text: &str| replacements.iter().fold(text.to_owned(), |text, (printed, here)| text.replace(printed, here));
        let yaml = here(blocks[1].strip_prefix("yaml").expect("the second block is the agent's"));
        let agent = Agent::alone(&format!("{policy}\n{yaml}"));
        // One more socket, for what HAProxy's own operators do.
        let admin = format!("global\n    stats socket {} level admin\n", folder.join("admin.sock").display());
        let config = folder.write("haproxy.cfg", adapt(&here(blocks[0])) + &admin);
        let log = File::create(folder.join("log")).expect("the test's directory can be written");
        // Where it is installed, but not on every user's path.
        let path = format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default());
        let mut command = Command::new("haproxy");
        command.env("PATH", path).args(["-W", "-db", "-f"]).arg(config);
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a file can be shared")).stderr(log);
        let haproxy = command.spawn().expect("haproxy is missing: `apt-get install haproxy`");
        let stage = Self { haproxy, agent, webs, door, port, folder };
        wait_until_haproxy_obeys(&stage.agent);
        stage
    }

    /// The status with which a call ends.
    fn call(&self) -> u16 {
        let head = self.head();
        head.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or_else(|| panic!("no status: {head:?}"))
    }

    /// The first line and the headers of an answer.
    fn head(&self) -> String {
        let response = try_exchange(self.door, "payments", "GET /", &[], "").expect("HAProxy answers");
        response.lines().take_while(|line| !line.is_empty()).flat_map(|line| [line, "\n"]).collect()
    }

    /// Calls until one ends so.
    fn call_until(&self, status: u16) {
        wait_paced(&format!("a call that ends with {status}"), || (self.call() == status).then_some(()));
    }

    /// Fails all calls until HAProxy has marked the service down. Returns a time before it was seen so.
    fn fail(&self) -> Instant {
        self.call_until(200);
        self.webs.iter().for_each(|web| web.be(WebHealth::Failing));
        // Nobody but HAProxy tells the agent.
        wait_paced("the service to be marked down", || {
            self.calls::<4>();
            Some(Instant::now()).filter(|_| self.shown_of_all("status").starts_with("DOWN"))
        })
    }

    fn calls<const N: usize>(&self) -> [u16; N] {
        [(); N].map(|()| self.call())
    }

    fn ask(&self, socket: &str, question: &str) -> String {
        let mut stream = UnixStream::connect(self.folder.join(socket)).expect("HAProxy serves its statistics");
        writeln!(stream, "{question}").expect("HAProxy reads");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("HAProxy answers");
        answer
    }

    /// What HAProxy's statistics say of a server.
    fn shown(&self, backend: &str, server: &str, column: &str) -> String {
        let answer = self.ask("stats.sock", "show stat -1 4 -1");
        let mut lines = answer.lines().map(|line| line.split(',').collect::<Vec<_>>());
        let head = lines.next().expect("there is a first line");
        let index = head.iter().position(|title| *title == column).expect(column);
        lines.find(|line| line.starts_with(&[backend, server])).expect("the server has a line")[index].to_owned()
    }

    /// The same of the server that stands for the service as a whole.
    fn shown_of_all(&self, column: &str) -> String {
        self.shown("breakerd", "payments", column)
    }

    fn signal_haproxy(&self, signal: Signal) {
        let pid = i32::try_from(self.haproxy.id()).ok().and_then(Pid::from_raw).expect("a process has a number");
        kill_process(pid, signal).expect("HAProxy runs");
    }

    fn requests(&self) -> u64 {
        self.webs.iter().map(Web::requests).sum()
    }

    /// Calls and failed calls, by the breakers of the instances, once there are so many.
    fn counted(&self, calls: u64) -> [(u64, u64); 2] {
        let names = self.webs.each_ref().map(|web| format!("payments/{}", address(web)));
        wait_paced("the agent to count the calls", || {
            let services = self.agent.connect().status().services;
            let counted = names.each_ref().map(|name| {
                let service = services.iter().find(|service| service.service == *name);
                service.map_or((0, 0), |service| (service.window.total, service.window.failed))
            });
            (counted.iter().map(|(total, _)| total).sum::<u64>() >= calls).then_some(counted)
        })
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        self.signal_haproxy(Signal::TERM);
        self.haproxy.wait().expect("it is our child");
        if std::thread::panicking() {
            let log = fs::read_to_string(self.folder.join("log")).unwrap_or_default();
            writeln!(std::io::stderr(), "--- log of HAProxy:\n{log}").unwrap_or_default();
        }
    }
}

fn address(web: &Web) -> String {
    web.url().trim_start_matches("http://").trim_end_matches('/').to_owned()
}

#[test]
fn a_dead_service_is_left_alone() {
    let stage = Stage::start("recovery_timeout: 1h");
    stage.fail();
    let before = stage.requests();
    assert_eq!(stage.calls(), [503; 50]);
    assert_eq!(stage.requests(), before);
}

#[test]
fn a_weight_lets_a_part_of_the_calls_pass() {
    let stage = Stage::start("recovery_timeout: 1h, enforce: 50%");
    stage.webs.iter().for_each(|web| web.be(WebHealth::Failing));
    wait_paced("half of the weight", || {
        stage.calls::<4>();
        (stage.shown_of_all("weight") == "50").then_some(())
    });
    let before = stage.requests();
    let rejected = stage.calls::<200>().iter().filter(|status| **status == 503).count() as u64;
    // HAProxy draws lots. The bounds are seven standard deviations away.
    assert!((50..=150).contains(&rejected), "{rejected}");
    assert_eq!(stage.requests() - before, 200 - rejected);
}

#[test]
fn a_service_recovers_by_growing_weights() {
    let stage = Stage::start("recovery_timeout: 3s");
    let down = stage.fail();
    stage.webs.iter().for_each(|web| web.be(WebHealth::Well));
    for weights in [1..100, 100..101] {
        wait_paced(&format!("a weight in {weights:?}"), || {
            stage.calls::<4>();
            let weight = stage.shown_of_all("weight").parse::<u32>().expect("a weight is a number");
            (weights.contains(&weight) && stage.shown_of_all("status").starts_with("UP")).then_some(())
        });
    }
    assert!(down.elapsed() >= Duration::from_secs(12), "the weights 20, 40 and 80 last four seconds each");
    assert_eq!(stage.calls(), [200; 50]);
}

#[test]
fn calls_go_on_when_the_agent_is_dead_or_silent() {
    let mut stage = Stage::with("failure_threshold: 10", str::to_owned);
    stage.call_until(200);
    stage.agent.ctl(&["force-open", "payments", "--reason", "deploy"]).well();
    stage.call_until(503);
    wait_paced("a rejection to say when to try again", || {
        stage.head().to_lowercase().contains("retry-after: ").then_some(())
    });
    wait_paced("HAProxy to say why", || stage.shown_of_all("last_agt").contains("deploy").then_some(()));

    stage.agent.signal(Signal::STOP);
    stage.call_until(200);
    stage.agent.signal(Signal::CONT);
    stage.call_until(503);

    stage.agent.kill();
    stage.call_until(200);
    assert_eq!(stage.calls::<50>(), [200; 50]);
    // HAProxy still has the servers down, and the next agent has never heard of them.
    if let Err(error) = fs::remove_file(stage.agent.plan().folder().join("a.state")) {
        assert_eq!(error.kind(), ErrorKind::NotFound, "it was killed before it wrote anything down");
    }
    stage.agent.start_again();
    wait_paced("HAProxy to trust the agent again", || {
        assert_eq!(stage.call(), 200);
        (stage.shown_of_all("status") != "DOWN (agent)").then_some(())
    });
}

#[test]
fn a_server_that_an_operator_of_haproxy_drains_stays_drained() {
    let stage = Stage::start("failure_threshold: 10");
    let name = address(&stage.webs[0]);
    stage.ask("admin.sock", &format!("set server payments/{name} state drain"));
    stage.agent.ctl(&["force-open", "payments"]).well();
    stage.call_until(503);
    stage.agent.ctl(&["force-close", "payments"]).well();
    stage.call_until(200);
    wait_paced("the other server to be up", || {
        (stage.shown("payments", &address(&stage.webs[1]), "status") == "no check").then_some(())
    });
    let before = stage.webs[0].requests();
    assert_eq!(stage.calls::<20>(), [200; 20]);
    assert_eq!(stage.webs[0].requests(), before);
}

/// Also those before and after a reload, which begins HAProxy's counters anew.
#[test]
fn each_call_counts_once_whatever_it_met() {
    let mut stage = Stage::start("failure_threshold: off, failure_criteria: {error_rate: off}");
    let worker = |stage: &Stage| {
        let answer = stage.ask("stats.sock", "show info");
        answer.lines().find_map(|line| line.strip_prefix("Pid: ")).expect("HAProxy knows its number").to_owned()
    };
    // The two instances take turns.
    assert_eq!(stage.calls::<10>(), [200; 10]);
    stage.webs[0].be(WebHealth::Failing);
    let mut ends = stage.calls::<6>();
    ends.sort_unstable();
    assert_eq!(ends, [200, 200, 200, 500, 500, 500]);
    assert_eq!(stage.counted(16), [(8, 3), (8, 0)]);

    let before = worker(&stage);
    stage.signal_haproxy(Signal::USR2);
    // The old worker takes calls until it ends.
    wait_paced("HAProxy to be reloaded", || (!Path::new("/proc").join(&before).exists()).then_some(()));
    assert_ne!(worker(&stage), before);
    stage.webs[1].stop();
    let mut ends = stage.calls::<4>();
    ends.sort_unstable();
    assert_eq!(ends, [500, 500, 503, 503]);
    assert_eq!(stage.counted(20), [(10, 5), (10, 2)]);
}

#[test]
fn garbage_on_the_port_disturbs_nobody() {
    let stage = Stage::start("failure_threshold: 10");
    stage.call_until(200);
    let mut silent = Vec::new();
    for number in 0..500_u32 {
        let mut stream = TcpStream::connect(stage.port).expect("the port takes connections");
        if number % 2 == 0 {
            // The agent may have closed already.
            stream.write_all(&number.to_le_bytes().repeat(5_000)).unwrap_or_default();
        }
        silent.push(stream);
    }
    stage.agent.ctl(&["force-open", "payments"]).well();
    stage.call_until(503);
    wait_paced("a complaint", || stage.agent.log().contains("cannot answer").then_some(()));
    let complaints = stage.agent.log().lines().filter(|line| line.contains("cannot answer")).count();
    assert_eq!(complaints, 1, "{}", stage.agent.log());
}
