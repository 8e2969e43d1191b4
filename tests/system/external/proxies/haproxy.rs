//! HAProxy obeys the agent, tells it of calls, and goes on when the agent is dead or silent.
//!
//! It runs with the configuration of `agent/docs/haproxy.md`, read from there. Only addresses and paths are others.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, Folder, PATIENCE, Web, WebHealth, free_address, policy, wait_for, wait_until};
use breaker_tests::tidy::root;
use rustix::process::{Pid, Signal, kill_process};

use super::ground::{ProxyAddresses, try_exchange};

/// How often HAProxy asks, and as long again for a busy machine.
const ONE_CHECK: Duration = Duration::from_secs(2 + 2);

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
    fn start(policy: &str) -> Self {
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
        // So that the agent's first look at the counters comes before the first call.
        wait_for("the agent to miss HAProxy", || agent.log().contains("cannot read HAProxy").then_some(()));
        // One more socket, for what HAProxy's own operators do.
        let admin = format!("global\n    stats socket {} level admin\n", folder.join("admin.sock").display());
        let config = folder.write("haproxy.cfg", here(blocks[0]) + &admin);
        let log = File::create(folder.join("log")).expect("the test's directory can be written");
        // Where it is installed, but not on every user's path.
        let path = format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default());
        let mut command = Command::new("haproxy");
        command.env("PATH", path).args(["-W", "-db", "-f"]).arg(config);
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a file can be shared")).stderr(log);
        let haproxy = command.spawn().expect("haproxy is missing: `apt-get install haproxy`");
        let stage = Self { haproxy, agent, webs, door, port, folder };
        wait_for("the agent to read HAProxy's counters", || {
            stage.agent.log().contains("are readable again").then_some(())
        });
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
    fn call_until(&self, status: u16, within: Duration) {
        wait_until(&format!("a call that ends with {status}"), within, || (self.call() == status).then_some(()));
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
        wait_for("the agent to count the calls", || {
            let services = self.agent.status().services;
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

/// Runs HAProxy with a configuration that has the addresses of its page.
pub(crate) fn haproxy_with(addresses: &ProxyAddresses, config: &str) -> Command {
    let ProxyAddresses { address, instances: [one, other], agent_check, folder, .. } = addresses;
    let config = config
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

fn address(web: &Web) -> String {
    web.url().trim_start_matches("http://").trim_end_matches('/').to_owned()
}

#[test]
fn dead_service_is_rejected_within_one_check_and_recovers_by_growing_weights() {
    let stage = Stage::start(&policy("recovery_timeout: 8s"));
    stage.call_until(200, PATIENCE);
    stage.webs.iter().for_each(|web| web.be(WebHealth::Failing));
    // Nobody but HAProxy tells the agent.
    wait_for("both instances to open", || {
        // Both need ten failures before the service's own trip stops the calls, however long `status` takes.
        for _ in 0..30 {
            stage.call();
        }
        let services = stage.agent.status().services;
        let open = services.iter().filter(|service| service.state == State::Open);
        (open.filter(|service| service.service.starts_with("payments/")).count() == 2).then_some(())
    });
    wait_for("the service to be marked down", || {
        stage.call();
        stage.shown_of_all("status").starts_with("DOWN").then_some(())
    });
    let before = stage.requests();
    assert_eq!([(); 50].map(|()| stage.call()), [503; 50]);
    assert_eq!(stage.requests(), before, "the service is left alone");

    stage.webs.iter().for_each(|web| web.be(WebHealth::Well));
    wait_for("the service to be held down", || (stage.shown_of_all("weight") == "10").then_some(()));
    let mut weights = vec![10];
    wait_until("all calls to go again", Duration::from_secs(90), || {
        stage.call();
        let weight = stage.shown_of_all("weight").parse::<u32>().expect("a weight is a number");
        if weights.last() != Some(&weight) {
            weights.push(weight);
        }
        (weight == 100).then_some(())
    });
    assert!(weights.len() > 3 && weights.is_sorted(), "{weights:?}");
    assert_eq!([(); 50].map(|()| stage.call()), [200; 50]);
}

#[test]
fn calls_go_on_when_the_agent_is_dead_or_silent() {
    let mut stage = Stage::start(&policy("failure_threshold: 10"));
    stage.call_until(200, PATIENCE);
    stage.agent.ctl(&["force-open", "payments", "--reason", "deploy"]).well();
    stage.call_until(503, ONE_CHECK);
    wait_until("a rejection to say when to try again", ONE_CHECK, || {
        stage.head().to_lowercase().contains("retry-after: ").then_some(())
    });
    wait_until("HAProxy to say why", ONE_CHECK, || stage.shown_of_all("last_agt").contains("deploy").then_some(()));

    stage.agent.signal(Signal::STOP);
    stage.call_until(200, PATIENCE);
    stage.agent.signal(Signal::CONT);
    stage.call_until(503, PATIENCE);

    stage.agent.kill();
    stage.call_until(200, PATIENCE);
    assert_eq!([(); 50].map(|()| stage.call()), [200; 50]);
    // HAProxy still has the servers down, and the next agent has never heard of them.
    if let Err(error) = fs::remove_file(stage.agent.plan().folder().join("a.state")) {
        assert_eq!(error.kind(), ErrorKind::NotFound, "it was killed before it wrote anything down");
    }
    stage.agent.start_again();
    wait_for("HAProxy to trust the agent again", || {
        assert_eq!(stage.call(), 200);
        (stage.shown_of_all("status") != "DOWN (agent)").then_some(())
    });
}

#[test]
fn a_server_that_an_operator_of_haproxy_drains_stays_drained() {
    let stage = Stage::start(&policy("failure_threshold: 10"));
    let name = address(&stage.webs[0]);
    stage.ask("admin.sock", &format!("set server payments/{name} state drain"));
    stage.agent.ctl(&["force-open", "payments"]).well();
    stage.call_until(503, ONE_CHECK);
    stage.agent.ctl(&["force-close", "payments"]).well();
    stage.call_until(200, ONE_CHECK);
    wait_until("the other server to be up", ONE_CHECK, || {
        (stage.shown("payments", &address(&stage.webs[1]), "status") == "no check").then_some(())
    });
    let before = stage.webs[0].requests();
    assert_eq!([(); 20].map(|()| stage.call()), [200; 20]);
    assert_eq!(stage.webs[0].requests(), before);
}

/// Also those before and after a reload, which begins HAProxy's counters anew.
#[test]
fn each_call_counts_once_whatever_it_met() {
    let counts_only = "failure_threshold: 1000, sliding_window: {size: 10m, minimum_throughput: 1000}";
    let mut stage = Stage::start(&policy(&format!("{counts_only}, instance_weights: off")));
    let worker = |stage: &Stage| {
        let answer = stage.ask("stats.sock", "show info");
        answer.lines().find(|line| line.starts_with("Pid:")).expect("HAProxy knows its number").to_owned()
    };
    // The two instances take turns.
    assert_eq!([(); 10].map(|()| stage.call()), [200; 10]);
    stage.webs[0].be(WebHealth::Failing);
    let mut ends = [(); 6].map(|()| stage.call());
    ends.sort_unstable();
    assert_eq!(ends, [200, 200, 200, 500, 500, 500]);
    assert_eq!(stage.counted(16), [(8, 3), (8, 0)]);

    let before = worker(&stage);
    stage.signal_haproxy(Signal::USR2);
    wait_for("HAProxy to be reloaded", || (worker(&stage) != before).then_some(()));
    stage.webs[1].stop();
    let mut ends = [(); 4].map(|()| stage.call());
    ends.sort_unstable();
    assert_eq!(ends, [500, 500, 503, 503]);
    assert_eq!(stage.counted(20), [(10, 5), (10, 2)]);
}

#[test]
fn garbage_on_the_port_disturbs_nobody() {
    let stage = Stage::start(&policy("failure_threshold: 10"));
    stage.call_until(200, PATIENCE);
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
    stage.call_until(503, PATIENCE);
    let complaints = stage.agent.log().lines().filter(|line| line.contains("cannot answer")).count();
    assert_eq!(complaints, 1, "{}", stage.agent.log());
}
