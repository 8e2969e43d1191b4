//! Reads faults. Each is a map with `at`, usually `for`, and one key that names its kind.
//!
//! Some kinds take a second key (`mode`, `only`, `fails`, `service`, `restart_after`). `for` may be a range, from which the
//! seed draws a length. It is an error for `crash` and `rolling_restart`, which have no length of their own, and
//! required for `pause`, since an endless pause is a crash. A fault must begin and end within the scenario, because a
//! fault with no effect fails the run.

use std::time::Duration;

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::{Found, Section, one_of};
use breaker_agent::config::yaml::tree::{Value, quoted};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::hosts::Endpoints;
use super::scalar::{duration, plain_duration, required, time, word};
use crate::plan::{Callers, Fault, FaultKind};

use self::kinds::{KINDS, Kind, Length};

mod kinds;
mod operations;

/// The context needed to read a fault.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stage<'a> {
    pub(super) endpoints: &'a Endpoints,
    /// The services and applications that get requests from outside.
    pub(super) entries: &'a [String],
    pub(super) callers: &'a [Callers],
    pub(super) duration: Duration,
    /// Draws lengths that are given as a range.
    pub(super) seed: u64,
}

/// All faults, in order of time.
pub(super) fn faults(found: &Found<'_>, stage: Stage<'_>, findings: &mut Findings) -> Vec<Fault> {
    let Value::List(nodes) = &found.node.value else {
        if found.node.value != Value::Nothing {
            found.refuse(findings, "a list of faults");
        }
        return Vec::new();
    };
    let mut faults = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        let line = found.below(&index.to_string(), node);
        faults.extend(Reader { stage, line, findings }.read().unwrap_or_default());
        if faults.len() > FAULTS_MAX {
            found.complain(findings, format!("expected at most {FAULTS_MAX} faults, a service each"));
            return Vec::new();
        }
    }
    faults.sort_by_key(|fault| fault.at);
    faults
}

/// Reads one fault.
struct Reader<'a, 'f> {
    stage: Stage<'f>,
    line: Found<'a>,
    findings: &'f mut Findings,
}

/// The times of a fault.
#[derive(Clone, Copy)]
struct Times {
    at: Duration,
    lasts: Option<Duration>,
}

impl<'a> Reader<'a, '_> {
    fn read(mut self) -> Option<Vec<Fault>> {
        let kind = self.kind()?;
        let mut known = vec!["at", kind.key];
        known.extend(kind.beside);
        // Accepted for every kind, so that a misuse gets a specific message.
        known.push("for");
        let section = self.line.section(&known, self.findings);
        let times = self.times(&section, kind);
        let value = section.found(kind.key)?;
        let what = (kind.read)(&mut self, &value, &section);
        let (times, what) = (times?, what?);
        self.ends_in_time(times, &what, &value)?;
        Some(what.into_iter().map(|what| Fault { at: times.at, lasts: times.lasts, what }).collect())
    }

    /// The one kind whose key is written.
    fn kind(&mut self) -> Option<&'static Kind> {
        let Value::Map(entries) = &self.line.node.value else {
            self.line.refuse(self.findings, "a fault such as {at: 30s, for: 20s, loss: 30%}");
            return None;
        };
        let mut written = KINDS.iter().filter(|kind| entries.iter().any(|(key, _)| key.text == kind.key));
        match (written.next(), written.next()) {
            (Some(kind), None) => Some(kind),
            (Some(one), Some(other)) => {
                self.line.complain(self.findings, format!("expected one fault, got {} and {}", one.key, other.key));
                None
            }
            (None, _) => {
                let keys: Vec<_> = KINDS.iter().map(|kind| kind.key).collect();
                let is_beside =
                    |key: &str| ["at", "for"].contains(&key) || KINDS.iter().any(|kind| kind.beside == Some(key));
                let expected = format!("expected a kind of fault: {}", one_of(&keys));
                match entries.iter().map(|(key, _)| key).find(|key| !is_beside(&key.text)) {
                    Some(key) => {
                        let unknown = format!("unknown fault {}, {expected}", quoted(&key.text));
                        self.findings.add(key.position, &self.line.key, unknown);
                    }
                    None => self.line.complain(self.findings, expected),
                }
                None
            }
        }
    }

    fn times(&mut self, section: &Section<'a>, kind: &Kind) -> Option<Times> {
        let at = required(&self.line, section, "at", self.findings);
        let lasts = match (section.found("for"), kind.length) {
            (Some(found), Length::None(instead)) => {
                found.complain(self.findings, format!("{} has no duration: {instead}", kind.key));
                return None;
            }
            (None, Length::Needed(why)) => {
                self.line.complain(self.findings, format!("expected the key for: {why}"));
                return None;
            }
            (None, Length::Free | Length::None(_)) => None,
            (Some(found), Length::Free | Length::Needed(_)) => Some(self.length(&found)?),
        };
        let at = at?;
        let begins = time(&at, self.findings)?;
        if begins >= self.stage.duration {
            self.after_the_end(&at, "begins", begins);
            return None;
        }
        if let Some(ends) = lasts.map(|lasts| begins + lasts).filter(|ends| *ends > self.stage.duration) {
            self.after_the_end(&section.found("for")?, "ends", ends);
            return None;
        }
        Some(Times { at: begins, lasts })
    }

    /// `20s`, or one of `20s..60s`: equal seeds draw equal parts of every range of a scenario.
    fn length(&mut self, found: &Found<'_>) -> Option<Duration> {
        if !matches!(&found.node.value, Value::Scalar(scalar) if scalar.text.contains("..")) {
            return duration(found, self.findings);
        }
        let (shortest, longest) = word(found, self.findings, "durations such as 20s..60s, up to 24h", |scalar| {
            let (shortest, longest) = scalar.text.split_once("..")?;
            let both = (plain_duration(shortest)?, plain_duration(longest)?);
            (!both.0.is_zero() && both.0 <= both.1).then_some(both)
        })?;
        let part = StdRng::seed_from_u64(self.stage.seed).random_range(0..=1_000);
        Some(shortest + (longest - shortest) * part / 1_000)
    }

    fn after_the_end(&mut self, found: &Found<'_>, does: &str, at: Duration) {
        let [end, at] = [self.stage.duration, at].map(humantime::format_duration);
        found.complain(self.findings, format!("{does} after the scenario, which is over at {end}: it {does} at {at}"));
    }

    /// Restarts have ends of their own.
    fn ends_in_time(&mut self, times: Times, what: &[FaultKind], value: &Found<'_>) -> Option<()> {
        let hosts = u32::try_from(self.stage.endpoints.hosts()).unwrap_or(u32::MAX);
        let latest = what.iter().filter_map(|what| match what {
            FaultKind::Crash { restart_after, .. } => *restart_after,
            FaultKind::RollingRestart { every } => Some(every.saturating_mul(hosts)),
            _ => None,
        });
        let ends = latest.max().map(|takes| times.at.saturating_add(takes));
        if let Some(ends) = ends.filter(|ends| *ends > self.stage.duration) {
            self.after_the_end(value, "ends", ends);
            return None;
        }
        Some(())
    }
}

/// Most faults once expanded: one for each service.
pub(super) const FAULTS_MAX: usize = 1_000;
