//! Controls a small application that uses one of the libraries. It reads one command a line, and answers each with a line.
//!
//! | command | does | answer |
//! |---|---|---|
//! | `call NAMES ACTION TIMES` | guards nested in the order of the comma-separated names; each wraps the error of the next | that of the last call: `ok`, `failed`, or `rejected RETRY_MS MESSAGE` |
//! | `burst NAME CALLS` | starts concurrent calls, which stay in flight | how many were allowed |
//! | `requests NAME REQUESTS CALLS MILLISECONDS SCOPE` | starts requests 20 ms apart, each with concurrent calls, and in a request scope if `SCOPE` is `scoped`. The calls take that time, or stay in flight if it is 0 | how many calls were allowed, once all are decided |
//! | `release` | lets them succeed | `ok` |
//! | `queue NAME CALLS MILLISECONDS` | starts calls with that `wait`, 20 ms apart | `ok` |
//! | `queued` | reads all their results so far, in order | the waits of allowed calls and the codes of rejections, or `-` |
//! | `transaction NAME FAILURES` | inside one guard, makes that many failing calls, and then a good one | `ok`, or the code of its rejection |
//! | `drain NAME URL` | reads a response to its end through the HTTP adapter | `ok`, `broken` or `rejected` |
//! | `get URL` | sends a request through the HTTP adapter, and reads the body unless the path is `/stream` | the status, or as for `call` |
//! | `fan-out URL OUTER` | sends five requests at once, whose first error cancels the others; inside a guard of the host if `OUTER` is `guarded` | as for `get` |
//! | `detached URL` | inside a guard of the host, sends a request without that guard's context | as for `get` |
//! | `hold URL ACCEPT` | starts a guard of the host, which sends a request and keeps the response unread for good | `ok` |
//! | `impatient URL MILLISECONDS` | starts a request, and gives it up after that time | `ok` |
//! | `fallback NAME KEY STEPS VALUE OWN` | a call that takes the comma-separated steps and returns `VALUE`. A step is an action, or `NAME:ACTION` for an inner guard whose error is dropped. It runs with the policy's fallback, and with a function if `OWN` is `own` | `fresh VALUE`, `cached VALUE AGE_MS`, `default VALUE`, `own`, or as for `call` |
//! | `retry URL ATTEMPTS` | `get` with retries, a backoff of at most 10 ms, and a longest wait of 3 s | as for `get` |
//! | `choose NAME INSTANCES BAD ORDER TIMES` | chooses among comma-separated instances, of which `BAD` fail; `ORDER` is `ordered` or `any` | for each call, its instance or `rejected` |
//! | `state NAME` | reads the state | its name in the protocol, or `unknown` |
//! | `listen`, `unlisten` | sets or removes a listener that records each event, calls the library, and throws | `ok` |
//! | `events` | takes the recorded events | `SERVICE:FROM>TO` and `SERVICE:rejected`, separated by spaces, or `none` |
//! | `work CALLERS KIND STEP…` | starts a new [workload](super::workload), whose kind is `plain` or `cancellable` | `ok` |
//! | `proceed`, `cancel` | lets its queries end from now on, or cancels its callers | `ok` |
//! | `progress` | reads its counts | `SENT HELD PEAK RESULT…` |
//! | `close-client` | closes the client, except in Rust | `ok` |
//! | `flush` | waits for the agent | `true` or `false` |
//! | `fake` | switches to the test double, which `open NAME`, `close NAME` and `open-after NAME FAILURES` control | `ok` |
//! | `inspect NAME` | reads the double | the comma-separated outcomes, and the number of rejections |
//!
//! The innermost call succeeds, unless the action is `fail` (a refused connection), `timeout`, `ignored`, `cancelled`,
//! `unpaid` (a 402), `busy` (a 503), `denied` (a `DeniedError`, derived from an `AppError`), `forbidden` (the system's error
//! for a denial), or `slow` (200 ms). With `spoil`, the outermost guard fails after that success. With `twice`, each guard
//! runs the next one twice. At the end of its input, the application exits as its language's programs usually do.
//!
//! `CONFORMANCE_LOCAL_WAIT_MS` turns the local breaker on, with that wait. `CONFORMANCE_DEADLINE_MS` replaces the
//! library's deadline for the agent's answers.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use breaker_client::wire::{ServiceStatus, State};
use breaker_tests::harness::{Agent, Folder, binaries, library_program, policy, wait_for};
use breaker_tests::tidy::root;
use rustix::process::Signal;

/// The keys of a policy under which failures trip nothing.
pub(crate) const NO_TRIPS: &str = "failure_threshold: off, failure_criteria: {error_rate: off}";

/// The deadline of an answer. The first one includes a program's start, which is slow beside many other JVMs.
pub(crate) const START_MAX: Duration = Duration::from_mins(5);

/// The deadline of most cases, in which a late answer must not decide a call. If a call waits for it, its case fails.
const ENDLESS_DEADLINE: (&str, &str) = ("CONFORMANCE_DEADLINE_MS", "3600000");
/// The deadline of cases that freeze the agent. It outlasts the silence after which a library gives up on an agent.
pub(crate) const FINITE_DEADLINE: (&str, &str) = ("CONFORMANCE_DEADLINE_MS", "3000");

#[derive(Clone, Copy, Debug)]
pub(crate) enum Language {
    Rust,
    Python,
    Java,
    Node,
    Go,
}

impl Language {
    /// Returns the command for the application in the source tree `root`. `program` finds a built file by its name.
    pub(crate) fn command(self, root: &Path, program: impl Fn(&str) -> PathBuf) -> Command {
        let mut command = match self {
            Self::Rust => Command::new(program("conformance")),
            Self::Go => Command::new(program("conformance-go")),
            Self::Python => python(),
            Self::Java => java(),
            Self::Node => node(),
        };
        match self {
            Self::Python => command.args(["-m", "tests.conformance"]).current_dir(root.join("client/python")),
            Self::Java => command.arg(format!("@{}", program("conformance-java").display())),
            Self::Node => command.arg(root.join("client/node/test/conformance.mjs")),
            Self::Rust | Self::Go => &mut command,
        };
        command
    }

    fn current_command(self) -> Command {
        self.command(&root(), |name| match self {
            Self::Rust => binaries().conformance.clone(),
            _ => library_program(name),
        })
    }
}

/// Compiling costs more than most cases, so the bytecode is kept, outside the sources.
pub(crate) fn python() -> Command {
    let mut command = Command::new("python3");
    command.env_remove("PYTHONDONTWRITEBYTECODE").env("PYTHONPYCACHEPREFIX", Path::new(CACHES).join("python"));
    command
}

pub(crate) fn node() -> Command {
    let mut command = Command::new("node");
    command.env("NODE_COMPILE_CACHE", Path::new(CACHES).join("node"));
    command
}

pub(crate) fn java() -> Command {
    let mut command = Command::new("java");
    command.args(["-XX:+UseSerialGC", "-XX:-UsePerfData"]);
    command
}

const CACHES: &str = env!("CARGO_TARGET_TMPDIR");

pub(crate) struct Application {
    child: Child,
    answers: Receiver<String>,
    folder: Folder,
}

/// Starts an agent with these keys in its policy, and an application.
pub(crate) fn start(language: Language, keys: &str) -> (Agent, Application) {
    let agent = Agent::alone(&timeless_policy(keys));
    let application = Application::start(language, &agent.socket());
    (agent, application)
}

/// Unless these keys say otherwise, a case's duration changes nothing: the window holds all its calls, a trip lasts, and
/// held calls are not taken for a hang.
pub(crate) fn timeless_policy(keys: &str) -> String {
    let defaults = [("sliding_window", "{size: 10m}"), ("recovery_timeout", "1h"), ("adaptive_concurrency", "off")];
    let missing = defaults.iter().filter(|(key, _)| !keys.contains(key));
    policy(&missing.fold(keys.to_owned(), |keys, (key, value)| format!("{key}: {value}, {keys}")))
}

impl Application {
    pub(crate) fn start(language: Language, socket: &Path) -> Self {
        Self::with_variables(language, socket, &[])
    }

    pub(crate) fn in_namespace(language: Language, socket: &Path, namespace: &str) -> Self {
        Self::with_variables(language, socket, &[("BREAKERD_NAMESPACE", namespace)])
    }

    /// Starts an application, and waits for its connection.
    pub(crate) fn connected(language: Language, agent: &Agent) -> Self {
        let mut application = Self::start(language, &agent.socket());
        application.flush();
        application
    }

    pub(crate) fn with_local_breaker(language: Language, socket: &Path, wait: Duration) -> Self {
        let wait_ms = wait.as_millis().to_string();
        Self::with_variables(language, socket, &[("CONFORMANCE_LOCAL_WAIT_MS", &wait_ms), FINITE_DEADLINE])
    }

    pub(crate) fn with_workers(language: Language, socket: &Path, workers: &str) -> Self {
        Self::with_variables(language, socket, &[("BREAKERD_WORKERS", workers)])
    }

    pub(crate) fn with_variables(language: Language, socket: &Path, variables: &[(&str, &str)]) -> Self {
        Self::run(language.current_command(), socket, &[&[ENDLESS_DEADLINE], variables].concat())
    }

    pub(crate) fn with_default_deadline(language: Language, socket: &Path) -> Self {
        Self::run(language.current_command(), socket, &[])
    }

    pub(crate) fn run(mut command: Command, socket: &Path, variables: &[(&str, &str)]) -> Self {
        let folder = Folder::new();
        command.env_remove("BREAKERD_NAMESPACE").env_remove("BREAKERD_WORKERS").envs(variables.iter().copied());
        command.env("BREAKERD_SOCKET", socket).stderr(File::create(folder.join("log")).unwrap());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the application starts");
        // A pipe has no timeout, so a thread reads it.
        let (output, (answer, answers)) = (BufReader::new(child.stdout.take().unwrap()), channel());
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| answer.send(line)));
        Self { child, answers, folder }
    }

    pub(crate) fn ask(&mut self, command: &str) -> String {
        self.send(command);
        self.receive(command)
    }

    pub(crate) fn send(&self, command: &str) {
        writeln!(self.child.stdin.as_ref().unwrap(), "{command}").unwrap();
    }

    pub(crate) fn receive(&mut self, command: &str) -> String {
        let answer = self.answers.recv_timeout(START_MAX);
        answer.unwrap_or_else(|why| panic!("no answer to `{command}`: {why}\n{}", self.log())).trim_end().to_owned()
    }

    pub(crate) fn call(&mut self, names: &str, action: &str) -> String {
        self.ask(&format!("call {names} {action} 1"))
    }

    /// Waits until the agent has all outcomes.
    pub(crate) fn flush(&mut self) {
        wait_for("a flush", || (self.ask("flush") == "true").then_some(()));
    }

    /// Makes enough calls for the library to know the limits and the usual latency of these names.
    pub(crate) fn learn_limits(&mut self, names: &[&str]) {
        self.flush();
        for name in names {
            self.ask(&format!("call {name} ok 30"));
        }
        self.flush();
    }

    /// Returns a service's status, with all outcomes so far.
    pub(crate) fn status(&mut self, agent: &Agent, service: &str) -> ServiceStatus {
        self.flush();
        agent.service(service)
    }

    /// Returns the calls in a service's window, and those of them that failed.
    pub(crate) fn counted(&mut self, agent: &Agent, service: &str) -> (u64, u64) {
        let window = self.status(agent, service).window;
        (window.total, window.failed)
    }

    /// Fails until the breaker has left its closed state. A run of failures expires after a gap of `recovery_timeout`.
    pub(crate) fn trip(&mut self, agent: &Agent, service: &str) {
        wait_for("a trip", || {
            self.ask(&format!("call {service} fail 10"));
            (self.status(agent, service).state != State::Closed).then_some(())
        });
    }

    /// Calls until a call is rejected, and returns the answer.
    pub(crate) fn until_rejected(&mut self, service: &str) -> String {
        wait_for("a rejection", || Some(self.call(service, "ok")).filter(|answer| answer.starts_with("rejected")))
    }

    pub(crate) fn until_state(&mut self, service: &str, state: &str) {
        wait_for(&format!("{service} to be {state}"), || {
            (self.ask(&format!("state {service}")) == state).then_some(())
        });
    }

    /// Waits for at least this many further events of the listener.
    pub(crate) fn events(&mut self, count: usize) -> String {
        let mut events = Vec::new();
        wait_for(&format!("{count} events"), || {
            events.extend(self.ask("events").split(' ').filter(|event| *event != "none").map(str::to_owned));
            (events.len() >= count).then(|| events.join(" "))
        })
    }

    /// Waits until the log has this text, and returns how often it does.
    pub(crate) fn times_logged(&self, text: &str) -> usize {
        wait_for(text, || Some(self.log().matches(text).count()).filter(|times| *times > 0))
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.folder.join("log")).unwrap()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        breaker_tests::harness::send_signal(&self.child, signal);
    }

    /// Ends the input, and waits until the application has exited by itself.
    pub(crate) fn finish(&mut self) {
        drop(self.child.stdin.take());
        let status = wait_for("the application to exit", || self.child.try_wait().unwrap());
        assert!(status.success(), "{}", self.log());
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Splits the answer to a rejected call into the milliseconds until a retry, and the message.
pub(crate) fn rejection(answer: &str) -> (u64, &str) {
    let parts = answer.strip_prefix("rejected ").and_then(|rest| rest.split_once(' '));
    let (retry_ms, message) = parts.unwrap_or_else(|| panic!("the call was not rejected: {answer}"));
    (retry_ms.parse().unwrap(), message)
}
