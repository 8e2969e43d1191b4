//! Computes the advice for one service with a progress display, and prints it as a table or as JSON.

use std::io::{IsTerminal, Write, stderr};

use breaker_agent::config::Config;
use breaker_agent::core::name::ServiceName;
use breaker_agent::replay::advice::{Advice, BadCalls, Candidate, ScoredCalls, Verdict, YOURS};
use breaker_client::text::{visible, visible_json};
use serde_json::{Value, json};

use crate::cli::LogFormat;
use crate::{BoxError, print};

/// The advice for one service.
pub(super) struct Report<'a> {
    pub(super) advice: Advice,
    calls: &'a ScoredCalls<'a>,
    /// The verdict of the agent's policy, if that differs from the file's.
    running: Option<Verdict>,
}

impl<'a> Report<'a> {
    /// Plays the candidates. If that takes long, it shows progress on standard error.
    pub(super) fn new(calls: &'a ScoredCalls<'a>, candidates: &[Candidate]) -> Self {
        let count = calls.calls.calls.len();
        let is_long = count >= LONG_CALLS || calls.bad.total() >= LONG_BAD_CALLS;
        // A terminal rewrites one line, and a file gets ten.
        let (step, line_end) = if stderr().is_terminal() { (1, '\r') } else { (10, '\n') };
        let mut shown = None;
        let advice = Advice::of(calls, candidates, &mut |played| {
            let percent = played * 100 / (count * candidates.len()) / step * step;
            if is_long && percent < 100 && shown.replace(percent) != Some(percent) {
                // Progress is not worth an error.
                write!(stderr(), "comparing policies: {percent} %{line_end}").ok();
            }
        });
        if is_long && line_end == '\r' {
            write!(stderr(), "{ERASE_LINE}").ok();
        }
        Self { advice, calls, running: None }
    }

    /// Adds a row for the running agent's policy.
    pub(super) fn with_running(self, config: &Config) -> Self {
        Self { running: Some(Verdict::of(config, self.calls, &mut |_| {})), ..self }
    }

    /// `source` says where the calls come from, such as `in 9m`.
    pub(super) fn print(&self, format: LogFormat, source: &str) -> Result<(), BoxError> {
        match format {
            LogFormat::Text => print(&[self.heading(source), self.table(), self.conclusion()].concat()),
            LogFormat::Json => print_json(&self.document()),
        }
    }

    /// Prints that the agent has recorded no incident of the service.
    pub(super) fn print_none(service: &ServiceName, format: LogFormat) -> Result<(), BoxError> {
        match format {
            LogFormat::Text => {
                let name = visible(service.as_str());
                print(&format!("No incident of {name} was recorded on this host, so there is no advice.\n"))
            }
            LogFormat::Json => print_json(&json!({
                "service": service.as_str(), "calls": 0, "failed": 0, "abandoned": 0, "throttled": 0, "slow": 0,
                "seconds": 0, "policies": [], "present": YOURS, "best": YOURS,
            })),
        }
    }

    fn rows(&self) -> impl Iterator<Item = (&'static str, Verdict)> {
        self.advice.verdicts.iter().copied().chain(self.running.map(|verdict| (RUNNING, verdict)))
    }

    fn heading(&self, source: &str) -> String {
        let BadCalls { failed, abandoned, throttled, slow } = self.calls.bad;
        let others = [(abandoned, "abandoned after a long wait"), (throttled, "throttled"), (slow, "slow")];
        let others = others.iter().filter(|(calls, _)| *calls > 0).map(|(calls, cause)| format!(", {calls} {cause}"));
        let (name, calls) = (visible(self.calls.service.as_str()), self.calls.calls.calls.len());
        format!("{name}: {calls} calls {source}, {failed} failed{}\n", others.collect::<String>())
    }

    fn table(&self) -> String {
        let line = |[failed, spared, lost, trips, false_trips]: [String; 5], policy: &str| {
            format!("{failed:>9} {spared:>9} {lost:>9} {trips:>6} {false_trips:>6}  {policy}\n")
        };
        let mut table = line(["FAILED", "AVOIDED", "LOST", "TRIPS", "FALSE"].map(str::to_owned), "POLICY");
        table += &line([&self.calls.bad.total().to_string(), "-", "-", "-", "-"].map(str::to_owned), "no breaker");
        for (policy, Verdict { failed, spared, lost, trips, false_trips, .. }) in self.rows() {
            table += &line([failed, spared, lost, trips, false_trips].map(|count| count.to_string()), policy);
        }
        table
    }

    fn conclusion(&self) -> String {
        let Advice { present, best, .. } = self.advice;
        let cost = |name| self.advice.verdict(name).map_or(0.0, |verdict| verdict.cost);
        let mut text = match best {
            None => "best: no breaker: the failures were too few or too scattered\n".to_owned(),
            Some(YOURS) => format!("best: {YOURS}\n"),
            Some(policy) => format!("best: circuit_breaker: {policy}\n"),
        };
        let against = if present == YOURS { YOURS } else { "the default" };
        match best {
            None => {}
            Some(best) if best == present => text += &format!("No policy is clearly better than {against}.\n"),
            Some(best) => {
                let (new, old) = (cost(best), cost(present));
                text += &format!("Its cost (FAILED + 2 x LOST) is {new:.0}, against {old:.0} for {against}.\n");
            }
        }
        if let Some(Verdict { cost, .. }) = self.running {
            text += &format!("The running agent's policy differs from the file's. Its cost is {cost:.0}.\n");
        }
        text
    }

    fn document(&self) -> Value {
        let BadCalls { failed, abandoned, throttled, slow } = self.calls.bad;
        let policies = self.rows().map(|(policy, verdict)| json!({ "policy": policy, "verdict": verdict }));
        json!({
            "service": self.calls.service.as_str(),
            "calls": self.calls.calls.calls.len(),
            "failed": failed,
            "abandoned": abandoned,
            "throttled": throttled,
            "slow": slow,
            "seconds": self.calls.calls.span().as_secs(),
            "policies": policies.collect::<Vec<_>>(),
            "present": self.advice.present,
            "best": self.advice.best,
        })
    }
}

fn print_json(document: &Value) -> Result<(), BoxError> {
    print(&format!("{}\n", visible_json(&document.to_string())))
}

/// The name of the agent's policy, when [`YOURS`] is the file's.
const RUNNING: &str = "running";

/// Playing this many calls takes about a second.
const LONG_CALLS: usize = 250_000;

/// So does an outage with this many bad calls, because it is played once for each draw.
const LONG_BAD_CALLS: u64 = 10_000;

const ERASE_LINE: &str = "\x1b[2K";
