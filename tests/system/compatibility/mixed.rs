//! The last release's agent, command line and libraries beside the current ones, during an outage.

use std::process::Command;

use breaker_client::wire::{CallReport, Presence, State};
use breaker_tests::harness::{Agent, Ended, Folder, Web, WebHealth, keyring, member, policy, wait_until};
use rustix::process::Signal;
use serde_json::Value;

use super::Version::{self, Current, Released};
use super::{DEADLINE, until};
use crate::application::{Application, FINITE_DEADLINE, Language};

#[test]
fn agents_trip_and_recover_together() {
    // The short window keeps a host from tripping by its own calls.
    let policy = policy("failure_threshold: off, sliding_window: {size: 1ms}, recovery_timeout: 1s");
    let (hosts, _keys) = cluster(&[Released, Current, Released, Current], &policy);
    let mut callers = Vec::from_iter(hosts.iter().map(|host| host.application(Language::Rust, host.version)));
    let mut all_get = |action, expected| {
        let answers = Vec::from_iter(callers.iter_mut().map(|caller| caller.call("pay", action)));
        answers.iter().all(|answer| answer.starts_with(expected))
    };
    assert!(all_get("ok", "ok"));

    until("all hosts to reject calls", || all_get("fail", "rejected"));
    for host in &hosts {
        until("the host to join the cluster's trip", || {
            all_get("fail", "rejected") && host.agent.service("pay").cluster.is_some_and(|of| of.opening.is_some())
        });
        until("a view in which all hosts are affected", || {
            all_get("fail", "rejected") && {
                let view = host.ask(&["status", "--cluster"]);
                view["coverage"]["answered"] == 4 && view["services"][0]["affected"] == 4
            }
        });
        until("a report of all hosts", || host.ask(&["report"])["answered"] == 4);
    }

    until("all hosts to recover", || (0..SERIES).all(|_| all_get("ok", "ok")) && all_are(&hosts, "pay", State::Closed));
}

#[test]
fn overrides_of_each_agent_reach_the_other() {
    let (hosts, _keys) = cluster(&[Released, Current], "");
    for host in &hosts {
        for (verb, state) in [
            ("force-open", State::ForcedOpen),
            ("disable", State::Disabled),
            ("metrics-only", State::MetricsOnly),
            ("force-close", State::Closed),
        ] {
            // The second name has a namespace, which gossip encodes.
            for service in ["pay", "test*pay"] {
                host.ctl(&[verb, service, "--cluster"]).well();
                until(&format!("{verb} {service} from {:?}", host.version), || all_are(&hosts, service, state));
            }
        }
    }
    for (host, service) in hosts.iter().zip(["mail", "search"]) {
        host.ctl(&["disable", service, "--recursive", "--cluster"]).well();
        let part = format!("{service}/part");
        hosts.iter().for_each(|host| host.agent.report(&[&part], &CallReport::success(), 1));
        until(&format!("a recursive override from {:?}", host.version), || all_are(&hosts, &part, State::Disabled));
    }
}

#[test]
fn upgrade_and_rollback_keep_overrides_keys_and_history() {
    let (mut hosts, keys) = cluster(&[Released; 3], &policy("failure_threshold: 3, recovery_timeout: 1h"));
    let mut rounds = Vec::new();
    // Each version adds records, so the rollback also reads some that only the current agent has written.
    for (round, next) in [("before", Current), ("after", Released)] {
        let key = rotate_key(&hosts[0], &keys, round);
        add_records(&hosts, round);
        rounds.push(round);
        for number in 0..hosts.len() {
            hosts[number].restart_as(next);
            rounds.iter().for_each(|round| assert_records(&hosts[number], round));
            until("all hosts to use the new key", || hosts.iter().all(|host| common_key(host) == Some(key.clone())));
        }
    }
}

macro_rules! libraries {
    ($($module:ident: $language:ident),*) => {$(
        mod $module {
            use super::{Current, Host, Language, Released, assert_outage};

            #[test]
            fn released_library_obeys_current_agent() {
                assert_outage(Language::$language, Released, &Host::alone(Current));
            }

            #[test]
            fn current_library_obeys_released_agent() {
                assert_outage(Language::$language, Current, &Host::alone(Released));
            }
        }
    )*};
}

libraries!(rust: Rust, python: Python, java: Java, node: Node, go: Go);

fn assert_outage(language: Language, library: Version, host: &Host) {
    let (agent, mut application) = (&host.agent, host.application(language, library));
    let web = Web::start();
    let service = web.url().replace("http://", "").replace('/', "");
    // Returns whether a series of calls all get the expected answer.
    let mut series = |expected: &str| {
        (0..SERIES).all(|_| {
            let (before, answer) = (web.requests(), application.ask(&format!("get {}", web.url())));
            assert_eq!(web.requests() - before, u64::from(!answer.starts_with("rejected")), "{answer}");
            answer.starts_with(expected)
        })
    };
    assert!(series("200"));

    web.be(WebHealth::Failing);
    until("calls to be rejected", || series("rejected"));
    until("the agent to count the rejections", || agent.service(&service).rejected >= SERIES);

    web.be(WebHealth::Well);
    until("calls to come back", || series("200") && agent.service(&service).state == State::Closed);
    assert_eq!(agent.counter("connections_malformed"), 0);
}

/// An agent, and the command line of the same version.
struct Host {
    name: String,
    version: Version,
    agent: Agent,
}

impl Host {
    fn alone(version: Version) -> Self {
        cluster(&[version], &policy("failure_threshold: 3, recovery_timeout: 1s")).0.remove(0)
    }

    /// Starts an application with the library of this version, and waits for its connection.
    fn application(&self, language: Language, library: Version) -> Application {
        let command = language.command(&library.root(), |name| library.program(name));
        let mut application = Application::run(command, &self.agent.socket(), &[FINITE_DEADLINE]);
        until("the application to connect", || application.ask("flush") == "true");
        application
    }

    fn ctl(&self, words: &[&str]) -> Ended {
        let mut command = Command::new(self.version.program("breakerctl"));
        command.env_remove("BREAKERD_NAMESPACE").arg("--socket").arg(self.agent.socket());
        Ended::of(command.args(["--deadline", "60s"]).args(words))
    }

    fn ask(&self, words: &[&str]) -> Value {
        self.ctl(&[&["--format", "json"], words].concat()).well().json()
    }

    fn restart_as(&mut self, version: Version) {
        self.agent.signal(Signal::TERM);
        assert!(self.agent.wait_end().success());
        self.agent = self.agent.plan().clone().run_by(&version.program("breakerd")).start();
        self.version = version;
    }
}

/// Starts a host for each version, and waits until they hear each other. The folder has their keyring.
fn cluster(versions: &[Version], policy: &str) -> (Vec<Host>, Folder) {
    let keys = Folder::new();
    let ring = keyring(&keys, "ring");
    let mut hosts: Vec<Host> = Vec::new();
    for (number, &version) in versions.iter().enumerate() {
        let name = format!("host-{number}");
        let seeds = Vec::from_iter(hosts.first().map(|host| host.agent.gossip_address()));
        let plan = member(&name, Some(&ring), &seeds, policy).run_by(&version.program("breakerd"));
        let state = plan.folder().path().display().to_string();
        let mut agent = plan.variable("STATE_DIRECTORY", &state).start();
        agent.keep_address();
        hosts.push(Host { name, version, agent });
    }
    let peers = |host: &Host| host.agent.members().iter().filter(|peer| peer.presence == Presence::Live).count();
    until("all hosts to hear each other", || hosts.iter().all(|host| peers(host) == hosts.len() - 1));
    (hosts, keys)
}

fn all_are(hosts: &[Host], service: &str, state: State) -> bool {
    hosts.iter().all(|host| host.agent.service(service).state == state)
}

/// Replaces the cluster's key with one that its keyring lacks, and returns the id.
fn rotate_key(host: &Host, keys: &Folder, name: &str) -> String {
    let old = wait_until("all hosts to name their key", DEADLINE, || common_key(host));
    let file = keyring(keys, name);
    let new = std::fs::read_to_string(&file).unwrap().split(' ').next().unwrap().to_owned();
    for words in [["keys", "install", file.to_str().unwrap()], ["keys", "use", &new], ["keys", "remove", &old]] {
        host.ctl(&words).well();
    }
    new
}

/// Returns the only key, if all three hosts use it.
fn common_key(host: &Host) -> Option<String> {
    match host.ask(&["keys", "list"])["keys"].as_array().unwrap().as_slice() {
        [key] if key["sealed_by"] == 3 => key["id"].as_str().map(str::to_owned),
        _ => None,
    }
}

/// Adds a cluster-wide override. Each host also gets an override and an outage of its own, which no peer can restore.
fn add_records(hosts: &[Host], round: &str) {
    let shared = format!("{round}-mail");
    hosts[0].ctl(&["force-open", &shared, "--cluster", "--reason", round]).well();
    until("the override to arrive", || all_are(hosts, &shared, State::ForcedOpen));
    for host in hosts {
        host.ctl(&["disable", &format!("{round}-search"), "--reason", &host.name]).well();
        let database = format!("{round}-{}-db", host.name);
        assert_eq!([(); 4].map(|()| host.ctl(&["run", &database, "--", "false"]).code), [1, 1, 1, REJECTED]);
    }
}

fn assert_records(host: &Host, round: &str) {
    let at = format!("{round}, {} as {:?}", host.name, host.version);
    let shared = format!("{round} (cluster-wide, from host-0)");
    for (service, state, reason) in [("mail", State::ForcedOpen, &shared), ("search", State::Disabled, &host.name)] {
        let status = host.agent.service(&format!("{round}-{service}"));
        assert_eq!((status.state, status.operator.and_then(|of| of.reason)), (state, Some(reason.clone())), "{at}");
    }
    let database = format!("{round}-{}-db", host.name);
    let incidents = host.ask(&["incidents", &database, "--here"]);
    assert_eq!(incidents["incidents"][0]["cost"]["failed"], 3, "{at}: {incidents}");
    let history = host.ask(&["history", &database, "--here"]);
    let day = history["stretches"].as_array().unwrap().iter().find(|stretch| stretch["lasting_ms"] == DAY_MS).unwrap();
    assert_eq!([&day["figures"]["calls"], &day["figures"]["trips"]], [3, 1], "{at}: {history}");
}

/// The exit status of `breakerctl run` for a rejected call.
const REJECTED: i32 = 75;
/// More calls than a breaker has probes, and few enough to fit between two probes on a busy machine.
const SERIES: u64 = 10;
const DAY_MS: u64 = 86_400_000;
