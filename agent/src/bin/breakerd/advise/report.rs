//! Computes the advice for one service with a progress display, and prints it as a table or as JSON.

use std::io::{IsTerminal, Write, stderr};

use breaker_agent::config::Config;
use breaker_agent::core::name::ServiceName;
use breaker_agent::replay::advice::{Advice, BadCalls, Candidate, Evidence, NoAdvice, Verdict, YOURS};
use breaker_client::text::{brief, plural, visible, visible_json};
use serde_json::{Value, json};

use crate::cli::LogFormat;
use crate::{BoxError, print};

/// The advice for one service.
pub(super) struct Report<'a> {
    pub(super) advice: Advice,
    evidence: &'a Evidence<'a>,
    /// The verdict of the agent's policy, if that differs from the file's.
    running: Option<Verdict>,
    /// What the figures do not cover, in sentences.
    notes: Vec<String>,
}

impl<'a> Report<'a> {
    /// Plays the candidates. If that takes long, it shows progress on standard error.
    pub(super) fn new(evidence: &'a Evidence<'a>, candidates: &[Candidate]) -> Self {
        let count = evidence.work();
        let is_long = count >= LONG_CALLS || evidence.bad().total() >= LONG_BAD_CALLS;
        // A terminal rewrites one line, and a file gets ten.
        let (step, line_end) = if stderr().is_terminal() { (1, '\r') } else { (10, '\n') };
        let mut shown = None;
        let advice = Advice::of(evidence, candidates, &mut |played| {
            let percent = played * 100 / (count * candidates.len()) / step * step;
            if is_long && percent < 100 && shown.replace(percent) != Some(percent) {
                // Progress is not worth an error.
                write!(stderr(), "comparing policies: {percent} %{line_end}").ok();
            }
        });
        if is_long && line_end == '\r' {
            write!(stderr(), "{ERASE_LINE}").ok();
        }
        Self { advice, evidence, running: None, notes: Vec::new() }
    }

    /// Adds a row for the running agent's policy.
    pub(super) fn with_running(self, config: &Config) -> Self {
        Self { running: Some(self.evidence.verdict(config)), ..self }
    }

    pub(super) fn with_notes(self, notes: Vec<String>) -> Self {
        Self { notes, ..self }
    }

    /// `source` says where the calls come from, such as `in 9m`.
    pub(super) fn print(&self, format: LogFormat, source: &str) -> Result<(), BoxError> {
        match format {
            // The figures would be those of a host without peers.
            _ if self.advice.withheld == Some(NoAdvice::Cluster) => {
                Self::print_none(self.evidence.service(), NoAdvice::Cluster, format)
            }
            LogFormat::Text => print(&[self.heading(source), self.table(), self.conclusion()].concat()),
            LogFormat::Json => print_json(&self.document()),
        }
    }

    /// Prints why the agent's records give no table.
    pub(super) fn print_none(service: &ServiceName, why: NoAdvice, format: LogFormat) -> Result<(), BoxError> {
        match format {
            LogFormat::Text => print(&format!("{}: {why}, so there is no advice.\n", visible(service.as_str()))),
            LogFormat::Json => print_json(&json!({
                "service": service.as_str(), "calls": 0, "failed": 0, "abandoned": 0, "throttled": 0, "slow": 0,
                "seconds": 0, "policies": [], "present": YOURS, "best": YOURS, "no_advice": no_advice(why),
                "workers": null, "notes": [],
            })),
        }
    }

    fn rows(&self) -> impl Iterator<Item = (&'static str, Verdict)> {
        self.advice.verdicts.iter().copied().chain(self.running.map(|verdict| (RUNNING, verdict)))
    }

    fn heading(&self, source: &str) -> String {
        let BadCalls { failed, abandoned, throttled, slow } = self.evidence.bad();
        let others = [(abandoned, "abandoned after a long wait"), (throttled, "throttled"), (slow, "slow")];
        let others = others.iter().filter(|(calls, _)| *calls > 0).map(|(calls, cause)| format!(", {calls} {cause}"));
        let (name, calls) = (visible(self.evidence.service().as_str()), self.evidence.calls());
        format!("{name}: {calls} calls {source}, {failed} failed{}\n", others.collect::<String>())
    }

    fn table(&self) -> String {
        let line = |[failed, spared, lost, saved, trips, false_trips]: [&str; 6], policy: &str| {
            format!("{failed:>9} {spared:>9} {lost:>9} {saved:>9} {trips:>6} {false_trips:>6}  {policy}\n")
        };
        let mut table = line(["FAILED", "AVOIDED", "LOST", "SAVED", "TRIPS", "FALSE"], "POLICY");
        table += &line([&self.evidence.bad().total().to_string(), "-", "-", "-", "-", "-"], "no breaker");
        for (policy, Verdict { failed, spared, lost, waiting_saved_ms, trips, false_trips, .. }) in self.rows() {
            let [failed, spared, lost, trips, false_trips] =
                [failed, spared, lost, trips, false_trips].map(|count| count.to_string());
            let saved = waiting_saved_ms.map_or("unknown".to_owned(), brief);
            table += &line([&failed, &spared, &lost, &saved, &trips, &false_trips], policy);
        }
        table
    }

    fn conclusion(&self) -> String {
        let Advice { present, best, withheld, .. } = self.advice;
        let verdict = |name| self.advice.verdict(name).copied().unwrap_or_default();
        let (subject, against) = if present == YOURS { ("Yours", YOURS) } else { ("The default", "the default") };
        let mut lines = vec![format!("{subject} would {}.", effect(&verdict(present)))];
        match (withheld, best) {
            (Some(why), _) => {
                lines.push(format!("{}: {why}, so there is no advice.", visible(self.evidence.service().as_str())));
            }
            (None, None) => lines.push("best: no breaker: the failures were too few or too scattered".to_owned()),
            (None, Some(YOURS)) => lines.push(format!("best: {YOURS}")),
            (None, Some(policy)) => lines.push(format!("best: circuit_breaker: {policy}")),
        }
        match best.filter(|_| withheld.is_none()) {
            None => {}
            Some(best) if best == present => lines.push(format!("No policy is clearly better than {against}.")),
            Some(best) => {
                let (new, old) = (verdict(best).cost, verdict(present).cost);
                lines.push(format!("It would {}.", effect(&verdict(best))));
                lines.push(format!("Its cost (FAILED + 2 x LOST) is {new:.0}, against {old:.0} for {against}."));
            }
        }
        if let Some(Verdict { cost, .. }) = self.running {
            lines.push(format!("The running agent's policy differs from the file's. Its cost is {cost:.0}."));
        }
        lines.iter().chain(&self.notes).map(|line| format!("{line}\n")).collect()
    }

    /// The line of `--format json`.
    ///
    /// - `calls` and `seconds` are the service's calls and the time that they span.
    /// - `failed`, `abandoned`, `throttled` and `slow` are the bad calls, by cause.
    /// - `policies` has a `policy` and a `verdict` for each row. In a verdict, `spared` is the column `AVOIDED`, and
    ///   `waiting_saved_ms` is `SAVED`.
    /// - `present` is the policy that the others had to beat. `best` is the advised one, `present` without advice, or
    ///   `null` for no breaker.
    /// - `no_advice` is `null`, or the `code` and the `text` of a `NoAdvice`.
    /// - `workers` is the value of `--workers`, and `notes` says what the figures leave out.
    fn document(&self) -> Value {
        let BadCalls { failed, abandoned, throttled, slow } = self.evidence.bad();
        let policies = self.rows().map(|(policy, verdict)| json!({ "policy": policy, "verdict": verdict }));
        json!({
            "service": self.evidence.service().as_str(),
            "calls": self.evidence.calls(),
            "failed": failed,
            "abandoned": abandoned,
            "throttled": throttled,
            "slow": slow,
            "seconds": self.evidence.span().as_secs(),
            "policies": policies.collect::<Vec<_>>(),
            "present": self.advice.present,
            "best": self.advice.best,
            "no_advice": self.advice.withheld.map(no_advice),
            "workers": self.evidence.workers(),
            "notes": self.notes,
        })
    }
}

/// The harm and the gain of a policy, to follow "would".
pub(super) fn effect(verdict: &Verdict) -> String {
    let (lost, spared) = (plural(verdict.lost, "good call"), plural(verdict.spared, "failure"));
    match verdict.waiting_saved_ms {
        Some(0) => format!("lose {lost}, avoid {spared} and save no waiting"),
        Some(ms) => format!("lose {lost}, avoid {spared} and save {} of waiting", brief(ms)),
        None => format!("lose {lost} and avoid {spared}; the waiting saved is unknown"),
    }
}

fn no_advice(why: NoAdvice) -> Value {
    json!({ "code": why, "text": why.to_string() })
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
