//! The command-line arguments.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::thread::available_parallelism;
use std::time::Duration;

use breaker_sim::plan::{FabricKind, Mode};
use breaker_sim::scenario::builtin::{BUILT_IN, RIVALS_PREFIX};
use breaker_sim::scenario::file::{HOSTS_MAX, Set};
use breaker_sim::scenario::request::{Request, Source};
use breaker_sim::scenario::what_if::{Case, WhatIf};
use breaker_sim::seeds::Seeds;
use clap::{Args, Parser, Subcommand, ValueEnum, value_parser};

/// Simulates clusters of breakerd agents, repeatably.
#[derive(Debug, Parser)]
#[command(name = "breaker-sim", version, after_help = EXIT_HELP)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// List the built-in scenarios
    List,
    /// Run one scenario once; the same arguments give a byte-identical run
    Run(RunArgs),
    /// Run many seeds of one or all scenarios; 1 % are repeated to check determinism
    Sweep(SweepArgs),
    /// Compare breakerd with no breaker and with rivals, or two policy files, on the same seeds
    Compare(CompareArgs),
    /// Write the scenario of the running cluster
    Capture(CaptureArgs),
    /// Make each service die, hang, slow down and lose half of its capacity, cut off each zone, and rank the losses
    WhatIf(WhatIfArgs),
    /// Disable each guard in turn, and check that the simulator detects it
    Mutants(MutantsArgs),
    /// Simulate a month of incidents under each candidate policy, to measure the value of advice
    Advice(AdviceArgs),
    /// Compare when the agent and other breakers' defaults trip on the same calls
    Detectors {
        /// Text, or one JSON document per line
        #[arg(long, value_enum, default_value_t = Format::Text)]
        format: Format,
    },
}

#[derive(Debug, Args)]
#[command(after_help = EXIT_HELP)]
pub(crate) struct RunArgs {
    /// A built-in scenario, or a file (with a / or .yaml)
    #[arg(value_name = "SCENARIO|FILE", value_parser = Source::named)]
    scenario: Source,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    changes: RunChanges,
    /// The random seed, 0 to 18446744073709551615
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// How hosts decide: as shipped, each alone, in fixed steps of recovery, knowing the capacity, or by a rival rule
    #[arg(long, value_enum, default_value_t = ModeArg::Gossip)]
    mode: ModeArg,
    /// A readable summary, a table of all metrics, each wrong view beside the truth, or one JSON document
    #[arg(long, value_enum, default_value_t = RunFormat::Text)]
    pub(crate) format: RunFormat,
    /// Write one line per event: time in us, host, event and details, separated by tabs; FNV-1a of the file is the
    /// trace_hash
    #[arg(long, value_name = "FILE")]
    pub(crate) trace: Option<PathBuf>,
    /// Show the policy that the first agent would advise for the first called service
    #[arg(long)]
    pub(crate) advise: bool,
    /// Write the summary with plots, as a self-contained page
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    /// Show no progress, and exit when standard input ends; for runs that another breaker-sim starts
    #[arg(long, hide = true)]
    pub(crate) supervised: bool,
    /// Include the plotted series in the JSON document; for compare --html
    #[arg(long, hide = true)]
    pub(crate) series: bool,
}

/// What replaces a scenario's policy and faults.
#[derive(Clone, Debug, Args)]
struct RunChanges {
    /// Use this agent configuration instead of the scenario's
    #[arg(long, value_name = "FILE")]
    policy: Option<String>,
    #[command(flatten)]
    fault: FaultArgs,
}

#[derive(Clone, Debug, Args)]
struct FaultArgs {
    /// Replace the scenario's faults by die:SERVICE, hang:SERVICE, slow:SERVICE, half:SERVICE, cut:ZONE or none
    #[arg(long, value_name = "CASE")]
    what_if: Option<Case>,
    /// The length of that fault, 1s to 1h [default: 30s]
    #[arg(long = "for", value_name = "TIME", value_parser = fault_length, requires = "what_if")]
    lasts: Option<Duration>,
}

/// The cluster of a run, and what else is changed of the scenario.
#[derive(Clone, Debug, Args)]
struct ClusterArgs {
    /// Override the number of hosts (1 to 1000); zones scale in proportion
    #[arg(long, value_name = "N", value_parser = hosts)]
    hosts: Option<usize>,
    /// The network: turmoil (up to 50 hosts) or memory; defaults to turmoil where possible
    #[arg(long, value_enum)]
    fabric: Option<FabricArg>,
    /// Override a scenario key (agent.gossip.interval=1s, faults.0.at=5s), or a guard (guards.quorum=off)
    #[arg(long = "set", value_name = "PATH=VALUE", allow_hyphen_values = true)]
    sets: Vec<Set>,
}

#[derive(Debug, Args)]
#[command(after_help = EXIT_HELP)]
pub(crate) struct SweepArgs {
    /// A built-in scenario, a file (with a / or .yaml), or all built-in scenarios
    #[arg(value_name = "SCENARIO|FILE|all", value_parser = Which::named)]
    scenario: Which,
    /// Seeds A to B, both included; K alone means 1 to K
    #[arg(long, value_name = "A..B")]
    seeds: Seeds,
    /// How hosts decide
    #[arg(long, value_enum, default_value_t = ModeArg::Gossip)]
    mode: ModeArg,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    changes: RunChanges,
    #[command(flatten)]
    pub(crate) many: BatchArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "Exit status: 0 the scenario was written, 1 it was not, 2 invalid arguments.")]
pub(crate) struct CaptureArgs {
    /// The socket of any agent of the cluster; defaults to $BREAKERD_SOCKET, or else the usual locations
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: Option<PathBuf>,
    /// Write the scenario to this new file instead of standard output
    #[arg(long, short, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Replace that file if it exists
    #[arg(long, requires = "out")]
    pub(crate) force: bool,
    /// Scale a larger cluster down to this many hosts (1 to 1000)
    #[arg(long, value_name = "N", value_parser = hosts, default_value_t = 12)]
    pub(crate) hosts: usize,
    /// Scale more calls per second down to this many (1 to 100000)
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=100_000), default_value_t = 1_000)]
    pub(crate) rate: u32,
    /// Include only the busiest services (1 to 500)
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=500), default_value_t = 30)]
    pub(crate) services: u16,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Exit status: 0 every run has a result, 1 one has none or a file could not be written, 2 invalid \
                        arguments or scenario."
)]
pub(crate) struct WhatIfArgs {
    /// A built-in scenario, or a file (with a / or .yaml)
    #[arg(value_name = "SCENARIO|FILE", value_parser = Source::named)]
    scenario: Source,
    /// The length of each fault, 1s to 1h [default: 30s]
    #[arg(long = "for", value_name = "TIME", value_parser = fault_length)]
    lasts: Option<Duration>,
    /// Try only the faults of this service or zone; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) only: Vec<String>,
    /// Use this agent configuration instead of the scenario's
    #[arg(long, value_name = "FILE")]
    policy: Option<String>,
    /// The random seed, 0 to 18446744073709551615
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Text, or one JSON document
    #[arg(long, value_enum, default_value_t = Format::Text)]
    pub(crate) format: Format,
    /// Write the ranking and the call graph, as a self-contained page
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    pub(crate) many: BatchArgs,
}

#[derive(Debug, Args)]
#[command(after_help = EXIT_HELP)]
pub(crate) struct CompareArgs {
    /// A built-in scenario, a file (with a / or .yaml), or rivals for all scenarios named rivals-*
    #[arg(value_name = "SCENARIO|FILE|rivals", value_parser = Which::compared)]
    scenario: Which,
    /// Seeds 1 to K; A..B means A to B, both included
    #[arg(long, value_name = "K", default_value_t = Seeds::up_to(COMPARED_SEEDS))]
    seeds: Seeds,
    /// Use this agent configuration instead of the scenario's; give two to compare them with each other
    #[arg(long = "policy", value_name = "FILE")]
    pub(crate) policies: Vec<String>,
    #[command(flatten)]
    fault: FaultArgs,
    /// A readable summary, a table of all metrics, or one JSON document
    #[arg(long, value_enum, default_value_t = CompareFormat::Text)]
    pub(crate) format: CompareFormat,
    /// Run only the first N seeds in modes other than gossip
    #[arg(long, value_name = "N")]
    pub(crate) others: Option<NonZeroUsize>,
    /// Write a page with the medians, and plots of the first seed in each mode
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    pub(crate) many: BatchArgs,
}

/// How many runs are done.
#[derive(Clone, Debug, Args)]
pub(crate) struct BatchArgs {
    /// Concurrent runs (1 to 1024); defaults to one per core
    #[arg(long, value_name = "J", value_parser = jobs)]
    jobs: Option<NonZeroUsize>,
    /// Append a line of JSON for each finished run
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Resume from the runs in the --out file
    #[arg(long, requires = "out")]
    pub(crate) resume: bool,
}

#[derive(Debug, Args)]
#[command(after_help = EXIT_HELP)]
pub(crate) struct MutantsArgs {
    /// Seeds 1 to K; A..B means A to B, both included
    #[arg(long, value_name = "K", default_value_t = Seeds::up_to(MUTANT_SEEDS))]
    pub(crate) seeds: Seeds,
    /// Concurrent runs (1 to 1024); defaults to one per core
    #[arg(long, value_name = "J", value_parser = jobs)]
    jobs: Option<NonZeroUsize>,
}

#[derive(Debug, Args)]
#[command(after_help = EXIT_HELP)]
pub(crate) struct AdviceArgs {
    /// One month per seed: seeds 1 to K; A..B means A to B, both included
    #[arg(long, value_name = "K", default_value_t = Seeds::up_to(MONTHS))]
    pub(crate) seeds: Seeds,
    /// Concurrent runs (1 to 1024); defaults to one per core
    #[arg(long, value_name = "J", value_parser = jobs)]
    jobs: Option<NonZeroUsize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Text,
    Json,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum CompareFormat {
    Text,
    Table,
    Json,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum RunFormat {
    Text,
    Table,
    Views,
    Json,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ModeArg {
    Gossip,
    Local,
    Steps,
    Oracle,
    Unguarded,
    ShortBreaker,
    Throttle,
    Aimd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum FabricArg {
    Turmoil,
    Memory,
}

/// What is swept or compared.
#[derive(Clone, Debug)]
enum Which {
    All,
    /// The scenarios that compare breakerd with its rivals.
    Rivals,
    One(Source),
}

impl RunArgs {
    /// Returns the run that these arguments describe.
    pub(crate) fn request(&self) -> Request {
        self.changes.applied_to(self.cluster.request(self.scenario.clone(), self.mode.into(), self.seed))
    }
}

impl WhatIfArgs {
    pub(crate) fn lasts(&self) -> Duration {
        self.lasts.unwrap_or(WhatIf::LASTS)
    }

    /// Returns the run without a fault.
    pub(crate) fn request(&self) -> Request {
        let (policy, what_if) = (self.policy.clone(), Some(WhatIf { case: Case::NoFault, lasts: self.lasts() }));
        Request { policy, what_if, ..self.cluster.request(self.scenario.clone(), Mode::Gossip, self.seed) }
    }
}

impl RunChanges {
    fn applied_to(&self, request: Request) -> Request {
        let what_if =
            self.fault.what_if.clone().map(|case| WhatIf { case, lasts: self.fault.lasts.unwrap_or(WhatIf::LASTS) });
        Request { policy: self.policy.clone(), what_if, ..request }
    }
}

impl SweepArgs {
    /// Returns all seeds of each scenario in turn.
    pub(crate) fn requests(&self) -> Vec<Request> {
        let of = |source: Source| {
            self.seeds.iter().map(move |seed| self.cluster.request(source.clone(), self.mode.into(), seed))
        };
        self.scenario.sources().into_iter().flat_map(of).map(|request| self.changes.applied_to(request)).collect()
    }
}

impl CompareArgs {
    /// Returns all seeds of each scenario in turn.
    pub(crate) fn requests(&self) -> Vec<Request> {
        let of = |source: Source| {
            self.seeds.iter().map(move |seed| self.cluster.request(source.clone(), Mode::Gossip, seed))
        };
        let changes = RunChanges { policy: self.policies.first().cloned(), fault: self.fault.clone() };
        self.scenario.sources().into_iter().flat_map(of).map(|request| changes.applied_to(request)).collect()
    }

    pub(crate) fn is_of_one_scenario(&self) -> bool {
        matches!(self.scenario, Which::One(_))
    }
}

impl ClusterArgs {
    fn request(&self, scenario: Source, mode: Mode, seed: u64) -> Request {
        let fabric = self.fabric.map(FabricKind::from);
        Request { hosts: self.hosts, mode, fabric, sets: self.sets.clone(), ..Request::new(scenario, seed) }
    }
}

impl BatchArgs {
    pub(crate) fn jobs(&self) -> NonZeroUsize {
        jobs_or_cores(self.jobs)
    }
}

impl AdviceArgs {
    pub(crate) fn jobs(&self) -> NonZeroUsize {
        jobs_or_cores(self.jobs)
    }
}

impl MutantsArgs {
    pub(crate) fn jobs(&self) -> NonZeroUsize {
        jobs_or_cores(self.jobs)
    }
}

impl Which {
    fn named(word: &str) -> Result<Self, String> {
        if word == "all" { Ok(Self::All) } else { Self::compared(word) }
    }

    fn compared(word: &str) -> Result<Self, String> {
        if word == "rivals" { Ok(Self::Rivals) } else { Source::named(word).map(Self::One) }
    }

    fn sources(&self) -> Vec<Source> {
        match self {
            Self::All => BUILT_IN.iter().map(Source::BuiltIn).collect(),
            Self::Rivals => {
                BUILT_IN.iter().filter(|one| one.name.starts_with(RIVALS_PREFIX)).map(Source::BuiltIn).collect()
            }
            Self::One(source) => vec![source.clone()],
        }
    }
}

impl From<ModeArg> for Mode {
    fn from(word: ModeArg) -> Self {
        match word {
            ModeArg::Gossip => Self::Gossip,
            ModeArg::Local => Self::Local,
            ModeArg::Steps => Self::Steps,
            ModeArg::Oracle => Self::Oracle,
            ModeArg::Unguarded => Self::Unguarded,
            ModeArg::ShortBreaker => Self::ShortBreaker,
            ModeArg::Throttle => Self::Throttle,
            ModeArg::Aimd => Self::Aimd,
        }
    }
}

impl From<FabricArg> for FabricKind {
    fn from(word: FabricArg) -> Self {
        match word {
            FabricArg::Turmoil => Self::Turmoil,
            FabricArg::Memory => Self::Memory,
        }
    }
}

fn hosts(word: &str) -> Result<usize, String> {
    let expected = || format!("expected 1 to {HOSTS_MAX} hosts");
    word.parse().ok().filter(|hosts| (1..=HOSTS_MAX).contains(hosts)).ok_or_else(expected)
}

fn fault_length(word: &str) -> Result<Duration, String> {
    let is_allowed = |length: &Duration| (1_000..=3_600_000).contains(&length.as_millis());
    humantime::parse_duration(word)
        .ok()
        .filter(is_allowed)
        .ok_or_else(|| "expected a time from 1s to 1h, such as 45s".to_owned())
}

fn jobs(word: &str) -> Result<NonZeroUsize, String> {
    let expected = || format!("expected 1 to {JOBS_MAX} runs at a time");
    word.parse().ok().filter(|jobs: &NonZeroUsize| jobs.get() <= JOBS_MAX).ok_or_else(expected)
}

/// A run keeps one core busy.
fn jobs_or_cores(jobs: Option<NonZeroUsize>) -> NonZeroUsize {
    jobs.or_else(|| available_parallelism().ok()).unwrap_or(NonZeroUsize::MIN)
}

/// Most runs at a time: each is a process with a thread here that waits for it.
const JOBS_MAX: usize = 1_024;

/// The default number of seeds of a comparison.
const COMPARED_SEEDS: u64 = 5;

/// The default number of months.
const MONTHS: u64 = 10;

/// Seeds within which each mutant must be caught.
const MUTANT_SEEDS: u64 = 200;

const EXIT_HELP: &str = "Exit status: 0 all runs passed, 1 a run failed or its result could not be written, 2 invalid arguments or \
     scenario.";

#[cfg(test)]
mod tests;
