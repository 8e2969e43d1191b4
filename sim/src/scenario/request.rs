//! A request is a run as the command line names it. It can be printed as the command that repeats the run.
//!
//! Every command that the program prints is a request, and parsing it gives the same request. So a run that fails in a
//! sweep can be repeated alone.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use super::builtin::{BUILT_IN, BuiltIn};
use super::file::{Changes, File, ScenarioErrors, Set, read_text};
use super::swarm::Draw;
use super::what_if::WhatIf;
use crate::plan::{FabricKind, FaultKind, Mode, Run, Scenario};

/// A run as the command line names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub scenario: Source,
    /// Overrides the scenario's number of hosts.
    pub hosts: Option<usize>,
    /// The seed of all randomness.
    pub seed: u64,
    pub mode: Mode,
    /// The fabric; by default turmoil where possible.
    pub fabric: Option<FabricKind>,
    /// Values that replace those of the scenario, of the agent's configuration and of the rule switches.
    pub sets: Vec<Set>,
    /// An agent's configuration file, which replaces the scenario's `agent`.
    pub policy: Option<String>,
    /// Replaces the scenario's faults.
    pub what_if: Option<WhatIf>,
}

/// Where a scenario comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// With the program.
    BuiltIn(&'static BuiltIn),
    /// From a file.
    File(String),
}

/// Why there is nothing to run.
#[derive(Debug)]
pub enum RequestError {
    /// The file cannot be read.
    Unreadable { file: String, error: io::Error },
    /// The scenario or an override is invalid.
    Wrong(ScenarioErrors),
    /// The what-if names something that the scenario lacks.
    WhatIf(String),
    /// turmoil takes fewer hosts.
    TooManyForTurmoil {
        /// The requested number.
        hosts: usize,
    },
    /// turmoil cannot pause hosts.
    PauseOnTurmoil,
}

impl Request {
    /// Returns the request that changes nothing of a scenario.
    pub fn new(scenario: Source, seed: u64) -> Self {
        let (hosts, mode, fabric, sets, policy, what_if) = Default::default();
        Self { scenario, hosts, seed, mode, fabric, sets, policy, what_if }
    }

    /// The run it names.
    pub fn run(&self) -> Result<Run, RequestError> {
        let changes = Changes {
            hosts: self.hosts,
            sets: self.sets.clone(),
            policy_file: self.policy.as_ref().map(PathBuf::from),
            policy: policy_of(self.mode),
            seed: self.seed,
        };
        let scenario = match (&self.scenario, self.fabric) {
            // A generated scenario and its fabric depend on each other, so use the fabric without limits.
            (Source::BuiltIn(built_in), None) if built_in.is_drawn() => {
                let scenario = self.read(FabricKind::Memory, &changes)?;
                return Ok(self.run_of(scenario, FabricKind::Memory));
            }
            (_, fabric) => self.read(fabric.unwrap_or_default(), &changes)?,
        };
        let fabric = self.fabric_for(&scenario)?;
        Ok(self.run_of(scenario, fabric))
    }

    /// Returns the scenario's text before overrides and independent of the seed, and that of its policy file, if any.
    ///
    /// # Errors
    /// If one cannot be read.
    pub fn texts_of_any_seed(&self) -> Result<(String, Option<String>), RequestError> {
        let text = Self { seed: 0, ..self.clone() }.text(self.fabric.unwrap_or_default())?;
        let policy_file = self.run().ok().and_then(|run| run.scenario.policy_file);
        Ok((text, policy_file.map(|path| file_text(&path)).transpose()?))
    }

    /// Returns the command-line arguments of this run.
    pub fn words(&self) -> Vec<String> {
        let mut words = vec!["run".to_owned(), self.scenario.to_string()];
        let mut option = |name: &str, value: String| words.extend([format!("--{name}"), value]);
        if let Some(WhatIf { case, lasts }) = &self.what_if {
            option("what-if", case.to_string());
            if *lasts != WhatIf::LASTS {
                option("for", humantime::format_duration(*lasts).to_string());
            }
        }
        if let Some(policy) = &self.policy {
            option("policy", policy.clone());
        }
        if let Some(hosts) = self.hosts {
            option("hosts", hosts.to_string());
        }
        option("seed", self.seed.to_string());
        if self.mode != Mode::default() {
            option("mode", self.mode.as_str().to_owned());
        }
        if let Some(fabric) = self.fabric {
            option("fabric", fabric.as_str().to_owned());
        }
        for set in &self.sets {
            option("set", set.to_string());
        }
        words
    }

    /// Returns the command with the seed set to 0.
    pub fn but_for_the_seed(&self) -> String {
        Self { seed: 0, ..self.clone() }.to_string()
    }

    fn read(&self, fabric: FabricKind, changes: &Changes) -> Result<Scenario, RequestError> {
        let text = self.text(fabric)?;
        let name = match &self.scenario {
            Source::BuiltIn(built_in) => built_in.name,
            Source::File(path) => path,
        };
        let mut scenario = File { name, text: &text }.read(changes).map_err(RequestError::Wrong)?;
        self.what_if.iter().try_for_each(|what_if| what_if.apply(&mut scenario)).map_err(RequestError::WhatIf)?;
        Ok(scenario)
    }

    fn text(&self, fabric: FabricKind) -> Result<String, RequestError> {
        match &self.scenario {
            Source::BuiltIn(built_in) => Ok(built_in.text(Draw { seed: self.seed, hosts: self.hosts, fabric })),
            Source::File(path) => file_text(Path::new(path)),
        }
    }

    fn fabric_for(&self, scenario: &Scenario) -> Result<FabricKind, RequestError> {
        let hosts = scenario.hosts();
        let pauses = scenario.faults.iter().any(|fault| matches!(fault.what, FaultKind::Pause { .. }));
        match self.fabric {
            Some(FabricKind::Turmoil) if hosts > TURMOIL_HOSTS_MAX => Err(RequestError::TooManyForTurmoil { hosts }),
            Some(FabricKind::Turmoil) if pauses => Err(RequestError::PauseOnTurmoil),
            Some(fabric) => Ok(fabric),
            // A what-if has many runs, and this fabric is faster.
            None if self.what_if.is_some() => Ok(FabricKind::Memory),
            // Services are hosts to turmoil.
            None if pauses || hosts + scenario.services.len() > TURMOIL_HOSTS_MAX => Ok(FabricKind::Memory),
            None => Ok(FabricKind::Turmoil),
        }
    }

    fn run_of(&self, scenario: Scenario, fabric: FabricKind) -> Run {
        Run { scenario, mode: self.mode, fabric, seed: self.seed }
    }
}

impl fmt::Display for Request {
    /// The command that runs it, for a shell.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("breaker-sim")?;
        self.words().iter().try_for_each(|word| write!(f, " {}", for_a_shell(word)))
    }
}

impl Source {
    /// A built-in scenario by its name; whatever has a slash or an ending is a file.
    ///
    /// # Errors
    /// A message that lists the built-in scenarios, if it is neither.
    pub fn named(word: &str) -> Result<Self, String> {
        if let Some(built_in) = BuiltIn::named(word) {
            return Ok(Self::BuiltIn(built_in));
        }
        if word.contains('/') || word.ends_with(".yaml") || word.ends_with(".yml") {
            return Ok(Self::File(word.to_owned()));
        }
        let names: Vec<_> = BUILT_IN.iter().map(|built_in| built_in.name).collect();
        Err(format!("expected a file (with a / or .yaml) or one of {}", names.join(", ")))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BuiltIn(built_in) => f.write_str(built_in.name),
            Self::File(path) => f.write_str(path),
        }
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable { file, error } => write!(f, "cannot read {file}: {error}"),
            Self::Wrong(errors) => errors.fmt(f),
            Self::WhatIf(error) => write!(f, "--what-if: {error}"),
            Self::TooManyForTurmoil { hosts } => {
                write!(
                    f,
                    "--fabric turmoil: expected at most {TURMOIL_HOSTS_MAX} hosts, got {hosts} (memory takes more)"
                )
            }
            Self::PauseOnTurmoil => f.write_str("--fabric turmoil: cannot pause a host, expected --fabric memory"),
        }
    }
}

impl std::error::Error for RequestError {}

/// Returns what a mode changes in the default policy. Conventional breakers have no ramp and no early probes.
fn policy_of(mode: Mode) -> &'static [(&'static str, &'static str)] {
    match mode {
        Mode::Gossip | Mode::Oracle | Mode::Unguarded | Mode::ShortBreaker | Mode::Throttle | Mode::Aimd => &[],
        Mode::Local => &[("ramp", "off"), ("recovery_mode", "fixed")],
        Mode::Steps => &[("ramp", "{steps: [10%, 25%, 50%, 100%]}")],
    }
}

fn file_text(path: &Path) -> Result<String, RequestError> {
    read_text(path).map_err(|error| RequestError::Unreadable { file: path.display().to_string(), error })
}

/// Quotes an argument for a shell.
fn for_a_shell(word: &str) -> String {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"._-/=:,%+@".contains(&b);
    if !word.is_empty() && word.bytes().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Most hosts under turmoil, which looks at every pair of them in every step: 50 take a second for a simulated one.
pub const TURMOIL_HOSTS_MAX: usize = 50;

#[cfg(test)]
pub(crate) mod tests;
