//! A `breakerd` in a process of its own.
//!
//! A [`Plan`] says how it is started, an [`Agent`] is what runs; ended by whatever means, it can be started again from
//! the same plan, in the same directory, which is how restarts are tested. Its log is a file there, and is shown when a
//! test fails.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;

use breaker_client::views::{ServiceView, ServicesView};
use breaker_client::wire::{
    BatchEntry, CallReport, Member, Reason, Request, Response, ServiceStatus, State, StatusPage, WithPeers,
};
use rustix::process::Signal;

use super::binaries;
use super::ctl::{Ended, program};
use super::folder::Folder;
use super::frames::Frames;
use super::http::HttpClient;
use super::namespaces::Space;
use super::wait::{PATIENCE, wait_for};
use super::web::Web;

/// How an agent is started.
#[derive(Clone, Debug)]
pub struct Plan {
    node: String,
    config: String,
    flags: Vec<String>,
    folder: Arc<Folder>,
    /// The arguments of `ulimit`; `None` for as many open files as the tests may have.
    files_max: Option<String>,
    /// The host it runs on; `None` for the machine itself.
    space: Option<Space>,
    /// Its program; `None` for the one under test.
    breakerd: Option<PathBuf>,
    environment: Vec<(String, String)>,
}

/// A running agent; killed on drop.
#[derive(Debug)]
pub struct Agent {
    plan: Plan,
    child: Child,
}

impl Plan {
    /// An agent of that name with this configuration, in a directory of its own. Without other words gossip is off.
    pub fn new(node: &str, config: &str) -> Self {
        let folder = Arc::new(Folder::new());
        let (node, config) = (node.to_owned(), config.to_owned());
        let (flags, environment) = (Vec::new(), Vec::new());
        Self { node, config, flags, folder, files_max: None, space: None, breakerd: None, environment }
    }

    /// On a host of its own, with everything that asks it.
    pub(super) fn within(self, space: &Space) -> Self {
        Self { space: Some(space.clone()), ..self }
    }

    /// With more flags.
    pub fn flags(mut self, flags: &[&str]) -> Self {
        self.flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
        self
    }

    /// With a soft limit of open files, as a service manager or a shell would set it.
    pub fn files_max(self, files: u32) -> Self {
        Self { files_max: Some(format!("-S -n {files}")), ..self }
    }

    /// With a limit of open files that it cannot raise.
    pub fn hard_files_max(self, files: u32) -> Self {
        Self { files_max: Some(format!("-n {files}")), ..self }
    }

    /// With an environment variable.
    pub fn variable(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Of another release.
    pub fn run_by(self, breakerd: &Path) -> Self {
        Self { breakerd: Some(breakerd.to_owned()), ..self }
    }

    /// With a wall clock that is this many seconds ahead of the machine's, or behind it.
    ///
    /// # Panics
    /// If `faketime` is not installed.
    pub fn clock_offset(mut self, seconds: i64) -> Self {
        let library = Ended::of(program("faketime").args(["-m", "-f", "+0", "printenv", "LD_PRELOAD"])).well().out;
        let offset = format!("{seconds:+}");
        let variables = [("LD_PRELOAD", library.trim()), ("FAKETIME", &offset), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")];
        self.environment.extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
        self
    }

    /// Its directory.
    pub fn folder(&self) -> &Folder {
        &self.folder
    }

    /// Its socket.
    pub fn socket(&self) -> PathBuf {
        self.folder.join("a.sock")
    }

    /// What starts it.
    pub fn command(&self) -> Command {
        let config = self.folder.write("config.yaml", &self.config);
        let breakerd = self.breakerd.as_ref().unwrap_or_else(|| &binaries().breakerd);
        let mut command = match &self.files_max {
            None => self.program(breakerd),
            Some(files) => {
                let mut shell = self.program("sh".as_ref());
                shell.args(["-c", &format!("ulimit {files} && exec \"$0\" \"$@\"")]).arg(breakerd);
                shell
            }
        };
        command.arg("--config").arg(config).arg("--socket").arg(self.socket()).args(["--node-id", &self.node]);
        command.args(&self.flags).envs(self.environment.clone()).stdin(Stdio::null());
        command
    }

    /// A program on its host.
    fn program(&self, path: &Path) -> Command {
        self.space.as_ref().map_or_else(|| program(path), |space| space.command(path))
    }

    /// Starts it and waits until it is ready.
    ///
    /// # Panics
    /// If it ends instead, or is not ready in time.
    pub fn start(self) -> Agent {
        let child = self.spawn();
        let mut agent = Agent { plan: self, child };
        agent.wait_ready();
        agent
    }

    fn spawn(&self) -> Child {
        let log = File::create(self.log()).expect("the test's directory can be written");
        self.command().stdout(Stdio::null()).stderr(log).spawn().expect("breakerd starts")
    }

    fn log(&self) -> PathBuf {
        self.folder.join("log")
    }
}

impl Agent {
    /// An agent on its own with this configuration.
    ///
    /// # Panics
    /// If it does not start.
    pub fn alone(config: &str) -> Self {
        Plan::new("alone", config).flags(&["--gossip-listen", "off"]).start()
    }

    /// How it was started.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Its socket.
    pub fn socket(&self) -> PathBuf {
        self.plan.socket()
    }

    /// Returns its log since the last start.
    pub fn log(&self) -> String {
        fs::read_to_string(self.plan.log()).unwrap_or_default()
    }

    /// Its process.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// A new connection to it, hello exchanged.
    pub fn connect(&self) -> Frames {
        Frames::connect(&self.socket())
    }

    /// A `breakerctl` that asks it, to be run; with a deadline that a busy machine keeps, unless the words have one.
    pub fn ctl_command(&self, words: &[&str]) -> Command {
        let mut command = self.plan.program(&binaries().breakerctl);
        command.arg("--socket").arg(self.socket());
        if !words.contains(&"--deadline") {
            command.args(["--deadline", &format!("{}s", PATIENCE.as_secs())]);
        }
        command.args(words);
        command
    }

    /// Runs `breakerctl`.
    pub fn ctl(&self, words: &[&str]) -> Ended {
        Ended::of(&mut self.ctl_command(words))
    }

    /// Calls `web` under `breakerctl run SERVICE`. The exit status is 7 if the connection fails, 22 for an HTTP error,
    /// and 75 if the call is rejected.
    pub fn call(&self, service: &str, web: &Web) -> Ended {
        Ended::of(self.ctl_command(&["run", service, "--"]).arg(&binaries().fetch).arg(web.url()))
    }

    /// A client of its HTTP socket.
    pub fn http_socket(&self) -> HttpClient {
        HttpClient::unix(&self.plan.folder.join("a.http.sock"))
    }

    /// Its status, as `breakerctl` has it.
    pub fn status(&self) -> StatusPage {
        page(&self.ctl(&["--format", "json", "status"]))
    }

    /// The services of the whole cluster, as `status --cluster` has them.
    ///
    /// # Panics
    /// If the agent does not answer.
    pub fn cluster_view(&self) -> ServicesView {
        serde_json::from_value(self.ctl(&["--format", "json", "status", "--cluster"]).well().json()).expect("a view")
    }

    /// One service in the whole cluster.
    ///
    /// # Panics
    /// If the agent does not answer.
    pub fn service_view(&self, name: &str) -> ServiceView {
        serde_json::from_value(self.ctl(&["--format", "json", "status", "--cluster", name]).well().json())
            .expect("a view")
    }

    /// Reports identical calls that were made without a permit, to each of these services.
    ///
    /// # Panics
    /// If the agent does not accept them.
    pub fn report(&self, services: &[impl AsRef<str>], call: &CallReport, repeat: u32) {
        let mut connection = self.connect();
        for services in services.chunks(200) {
            let entry = |service: &_| BatchEntry {
                service: AsRef::<str>::as_ref(service).to_owned(),
                call: call.clone(),
                repeat,
            };
            let answer = connection.ask(Request::ReportBatch { entries: services.iter().map(entry).collect() });
            assert!(matches!(answer, Response::Reported(_)), "{answer:?}");
        }
    }

    /// Makes a breaker half-open now, by an override that expires. A test can thus keep it open for as long as it needs.
    ///
    /// # Panics
    /// If the agent does not obey.
    pub fn end_open(&self, service: &str) {
        self.ctl(&["force-open", service, "--for", "1ms"]).well();
        wait_for("the probes", || (self.service(service).state == State::HalfOpen).then_some(()));
    }

    /// Its status with what peers say, also of services only they know.
    pub fn status_with_peers(&self) -> StatusPage {
        page(&self.ctl(&["--format", "json", "status", "--peers"]))
    }

    /// One service with what peers say of it, if the agent knows it.
    ///
    /// # Panics
    /// If the agent does not answer.
    pub fn service(&self, name: &str) -> ServiceStatus {
        // Tests poll this, and `breakerctl` would cost a process and ten queries each time.
        let request = Request::Status { service: Some(name.to_owned()), after: None, limit: 1, peers: WithPeers::Yes };
        let Response::Status(page) = self.connect().ask(request) else { panic!("no status of {name}") };
        page.services.into_iter().next().expect("a status of a service has that service")
    }

    /// The cluster as it knows it.
    ///
    /// # Panics
    /// If the agent does not answer.
    pub fn members(&self) -> Vec<Member> {
        let ended = self.ctl(&["--format", "json", "members"]).well();
        serde_json::from_str(&ended.out).expect("members are JSON")
    }

    /// What it says is amiss with itself.
    ///
    /// # Panics
    /// If it does not say.
    pub fn notices(&self) -> Vec<Reason> {
        match self.connect().ask(Request::Details { service: None, after: None, limit: 1 }) {
            Response::Details(page) => page.notices,
            other => panic!("no details: {other:?}"),
        }
    }

    /// One of its counters.
    pub fn counter(&self, name: &str) -> u64 {
        self.connect().counter(name)
    }

    /// Where it hears gossip.
    ///
    /// # Panics
    /// If gossip is off.
    pub fn gossip_address(&self) -> std::net::SocketAddr {
        let members = self.members();
        let own = members.iter().find(|member| member.node == self.plan.node).expect("an agent is its own member");
        own.address.parse().expect("gossip is on")
    }

    /// Its address for HTTP, as its log says it.
    ///
    /// # Panics
    /// If it has none.
    pub fn http(&self) -> String {
        // The line follows the one that says "ready".
        let logged = || self.log().split_whitespace().find(|word| word.starts_with("http://")).map(str::to_owned);
        let word = wait_for("the HTTP address in the log", logged);
        word.trim_end_matches([',', '/']).to_owned()
    }

    /// Its private memory in KiB, which excludes the program's own pages.
    ///
    /// # Panics
    /// If the system does not say.
    pub fn private_kib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("the agent runs");
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).expect("Linux says RssAnon");
        line.trim().trim_end_matches(" kB").parse().expect("RssAnon is a number of KiB")
    }

    /// Sends it a signal.
    ///
    /// # Panics
    /// If it is gone.
    pub fn signal(&self, signal: Signal) {
        super::signals::send_signal(&self.child, signal);
    }

    /// Waits for its end.
    ///
    /// # Panics
    /// If it does not end in time.
    pub fn wait_end(&mut self) -> ExitStatus {
        wait_for("the end of the agent", || self.child.try_wait().expect("it is our child"))
    }

    /// Kills it, as a crash would.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.wait_end();
    }

    /// From its next start on it gossips at the address it has now, as a host does that comes back.
    pub fn keep_address(&mut self) {
        let address = self.gossip_address().to_string();
        self.plan.flags.extend(["--gossip-listen".to_owned(), address]);
    }

    /// Starts it again, after its end.
    ///
    /// # Panics
    /// If it still runs or does not start.
    pub fn start_again(&mut self) {
        assert!(self.child.try_wait().expect("it is our child").is_some(), "it still runs");
        self.child = self.plan.spawn();
        self.wait_ready();
    }

    fn wait_ready(&mut self) {
        let socket = self.socket();
        wait_for("the agent to be ready", || {
            let ended = self.child.try_wait().expect("it is our child");
            assert!(ended.is_none(), "breakerd ended ({ended:?}):\n{}", self.log());
            (self.log().contains("ready") && UnixStream::connect(&socket).is_ok()).then_some(())
        });
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // It may have ended already, as planned.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            // A failed write is harmless.
            let _ = writeln!(std::io::stderr(), "--- log of {}:\n{}", self.plan.node, self.log());
        }
    }
}

fn page(ended: &Ended) -> StatusPage {
    serde_json::from_str(&ended.clone().well().out).expect("a status is JSON")
}
