//! Parses the command-line arguments.
//!
//! Parsing is pure, so errors appear before any request and the tests need no agent. The agent alone validates names,
//! kinds and reasons, so that there is one set of rules. Deadlines, durations and permits are checked here.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use breaker_client::wire::{Action, CallReport, Faults, Outcome, WithPeers};
use breaker_client::{DEADLINE_MAX, Operation, Reach};
use clap::{Args, CommandFactory, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;

/// Ask this host's breakerd, tell it how calls went, and look into it.
#[derive(Clone, Debug, PartialEq, Eq, Parser)]
#[command(name = "breakerctl", version, after_help = EXIT_HELP)]
pub(crate) struct Cli {
    /// The agent's socket [default: $BREAKERD_SOCKET, else the first of /run/breakerd/agent.sock,
    /// $XDG_RUNTIME_DIR/breakerd/agent.sock and breakerd-UID/agent.sock in the temporary directory that answers]
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) socket: Option<PathBuf>,
    /// For people, or one JSON document (`watch`: one a line; `run`: on standard error)
    #[arg(long, global = true, value_enum, default_value_t = Format::Text)]
    pub(crate) format: Format,
    /// How long to wait for each answer, such as 500ms, 1h at most
    #[arg(long, global = true, default_value = "1s", value_parser = deadline)]
    pub(crate) deadline: Duration,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Text,
    Json,
}

#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub(crate) enum Verb {
    /// Show the agent and its services, or all about one service
    Status {
        service: Option<String>,
        /// Add what the other agents say of it
        #[arg(long)]
        peers: bool,
    },
    /// Watch the services as they fare, those in trouble first; q ends it
    Top,
    /// Say why a service is as it is, on whose evidence, and what happens next
    Explain { service: String },
    /// May a call go ahead? Prints a permit for `report --permit`; a call that is never reported counts as one that hangs
    Check { service: String },
    /// Say how a call went; or, without an outcome, show what breakers were worth
    Report(Report),
    /// Ask, run a command, and report how it went by its exit status
    Run(Run),
    /// Show the agents of the cluster
    Members,
    /// Show what has happened to one service or to all, the last event at the end
    Events {
        service: Option<String>,
        /// Only in the last while, such as 10m; without it, all that the agent remembers
        #[arg(long, value_name = "DURATION", value_parser = positive)]
        since: Option<Duration>,
    },
    /// Show what a service, or all, have been through in the last hour, day and week, on all hosts together
    History {
        service: Option<String>,
        /// Only on this host
        #[arg(long)]
        here: bool,
    },
    /// Show when calls were refused, who noticed, what began it, and what it cost, on all hosts together
    Incidents {
        service: Option<String>,
        /// Only on this host
        #[arg(long)]
        here: bool,
    },
    /// Show which policy would have served a service best in its last incidents; --write puts it into the configuration
    Advise {
        service: String,
        /// Flags of `breakerd advise`, which does it
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
        flags: Vec<OsString>,
    },
    /// Have calls to a service fail on purpose, to see what its breakers do; it ends when calls really fail
    Drill(Drill),
    /// Show the last drills, and what came of them
    Drills,
    /// Print every change of a breaker, and every step of an opening, as it happens
    Watch,
    /// Have the agent read its configuration again, and show what that changed
    Reload,
    /// Show or change the keys that gossip is sealed with, on all hosts
    #[command(subcommand)]
    Keys(Keys),
    /// Say how much the agent logs from now on, such as debug
    Log { filter: String },
    /// Print what a shell needs to complete words
    Completions { shell: Shell },
    /// Write manual pages into a folder
    Man { folder: PathBuf },
    /// Refuse every call
    ForceOpen(OverrideArgs),
    /// Close now; automatic from then on
    ForceClose(Done),
    /// Let every call through and record nothing
    Disable(OverrideArgs),
    /// Record and report, never refuse
    MetricsOnly(OverrideArgs),
    /// Close now and forget the backoff
    Reset(Done),
    /// Say that a service is being deployed, on all hosts of the cluster: it trips sooner where detection is adaptive
    Deploy(Deploying),
}

/// What to do with the keys. To change a key: install the new one, use it, remove the old one.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub(crate) enum Keys {
    /// Show which hosts have which keys
    List,
    /// Give all hosts the keys in a file, as `breakerd keygen` prints them; - is standard input
    Install { file: PathBuf },
    /// Have all hosts seal gossip with a key that they have
    Use {
        /// As `list` shows it
        id: String,
        /// Also if that locks out hosts that do not have it
        #[arg(long)]
        force: bool,
    },
    /// Take a key away from all hosts, once none seals with it
    Remove {
        /// As `list` shows it
        id: String,
        /// Also if that locks out hosts that have no other
        #[arg(long)]
        force: bool,
    },
}

#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    /// Which service was called
    #[arg(requires = "outcome")]
    pub(crate) service: Option<String>,
    /// How the call went
    #[arg(value_enum)]
    pub(crate) outcome: Option<Ended>,
    /// How long the call took, such as 250ms
    #[arg(long, value_parser = breaker_client::duration::parse, requires = "outcome")]
    pub(crate) duration: Option<Duration>,
    /// The kind of failure in a word, such as connect or http_503
    #[arg(long, requires = "outcome")]
    pub(crate) kind: Option<String>,
    /// How long the service asked its callers to wait (Retry-After), such as 2s
    #[arg(long, value_parser = breaker_client::duration::parse, requires = "outcome")]
    pub(crate) retry_after: Option<Duration>,
    /// The permit that `check` printed
    #[arg(long, value_parser = permit, requires = "outcome")]
    pub(crate) permit: Option<u64>,
    #[command(flatten)]
    pub(crate) worth: Worth,
}

/// What to sum up where no outcome is reported.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Worth {
    /// Sum up this service alone
    #[arg(long = "service", value_name = "SERVICE", conflicts_with = "outcome")]
    pub(crate) only: Option<String>,
    /// Sum up so long, five weeks at most; a week without it
    #[arg(long, value_name = "DURATION", value_parser = summed_up, conflicts_with = "outcome")]
    pub(crate) since: Option<Duration>,
    /// What a failed call costs you, such as 0.02
    #[arg(long, value_name = "MONEY", value_parser = money, conflicts_with = "outcome")]
    pub(crate) cost_per_failed_call: Option<Money>,
    /// Write a page to print, in HTML
    #[arg(long, value_name = "FILE", conflicts_with = "outcome")]
    pub(crate) page: Option<PathBuf>,
    /// Only this host
    #[arg(long, conflicts_with = "outcome")]
    pub(crate) here: bool,
}

/// An amount in whatever currency, in millionths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Money(pub(crate) u64);

/// The outcomes one can report; a call that did not happen is no report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Ended {
    Success,
    Failure,
    Timeout,
    Throttled,
    Ignored,
}

#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) service: String,
    /// What `sh -c` runs instead, if the call is refused
    #[arg(long, value_name = "CMD")]
    pub(crate) fallback: Option<OsString>,
    /// The command and its arguments
    #[arg(last = true, required = true, value_name = "CMD")]
    pub(crate) command: Vec<OsString>,
}

/// A drill.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Drill {
    #[arg(required_unless_present = "end")]
    pub(crate) service: Option<String>,
    /// The part of its calls that fails, such as 30%; all, unless calls take longer instead
    #[arg(long, value_name = "PERCENT", value_parser = part)]
    pub(crate) fail: Option<Part>,
    /// How much longer its calls take, 30s at most
    #[arg(long, value_name = "DURATION", value_parser = positive)]
    pub(crate) delay: Option<Duration>,
    /// The part of the hosts that take part, of those that call the service; one at least
    #[arg(long, value_name = "PERCENT", value_parser = part, default_value = "10%")]
    pub(crate) hosts: Part,
    /// How long it lasts, 10m at most
    #[arg(long = "for", value_name = "DURATION", value_parser = lasting, default_value = "30s")]
    pub(crate) lasting: Duration,
    /// End the drill that is going on
    #[arg(long, conflicts_with_all = ["service", "fail", "delay"])]
    pub(crate) end: bool,
}

/// A part of the whole, in parts per million.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Part(pub(crate) u32);

/// An action that holds.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct OverrideArgs {
    pub(crate) service: String,
    /// How long it holds, such as 10m; without it, until another action
    #[arg(long = "for", value_name = "DURATION", value_parser = lasting)]
    pub(crate) lasting: Option<Duration>,
    /// Why, for whoever looks later
    #[arg(long)]
    pub(crate) reason: Option<String>,
    /// On every host of the cluster, also on those that start later
    #[arg(long)]
    pub(crate) cluster: bool,
}

/// A deploy.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deploying {
    pub(crate) service: String,
    /// How long it takes, a day at most
    #[arg(long = "for", value_name = "DURATION", value_parser = lasting, default_value = "10m")]
    pub(crate) lasting: Duration,
    /// What is deployed, for whoever looks later
    #[arg(long)]
    pub(crate) reason: Option<String>,
    /// Only on this host
    #[arg(long)]
    pub(crate) here: bool,
}

/// An action that is over at once.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Done {
    pub(crate) service: String,
    /// Why, for whoever looks later
    #[arg(long)]
    pub(crate) reason: Option<String>,
    /// On every host of the cluster, also on those that start later
    #[arg(long)]
    pub(crate) cluster: bool,
}

/// Returns a shell's completion script.
pub(crate) fn completions(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "breakerctl", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

/// Writes the manual pages.
pub(crate) fn man(folder: &Path) -> std::io::Result<()> {
    clap_mangen::generate_to(Cli::command(), folder)
}

/// Parses the arguments, which begin with the program's name.
pub(crate) fn parse(words: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
    Cli::try_parse_from(words)
}

impl Verb {
    /// The operator's action it stands for, if it stands for one.
    pub(crate) fn operation(&self) -> Option<Operation> {
        match self {
            Self::ForceOpen(held) => Some(held.operation(Action::ForceOpen)),
            Self::Disable(held) => Some(held.operation(Action::Disable)),
            Self::MetricsOnly(held) => Some(held.operation(Action::MetricsOnly)),
            Self::ForceClose(done) => Some(done.operation(Action::ForceClose)),
            Self::Reset(done) => Some(done.operation(Action::Reset)),
            Self::Deploy(Deploying { service, lasting, reason, .. }) => Some(Operation {
                service: service.clone(),
                action: Action::Deploy,
                lasting: Some(*lasting),
                reason: reason.clone(),
            }),
            Self::Status { .. } | Self::Explain { .. } | Self::Check { .. } | Self::Report(_) | Self::Run(_) => None,
            Self::Members | Self::Top | Self::Events { .. } | Self::Watch | Self::Reload | Self::Log { .. } => None,
            Self::Completions { .. }
            | Self::Man { .. }
            | Self::Keys(_)
            | Self::History { .. }
            | Self::Incidents { .. }
            | Self::Advise { .. }
            | Self::Drill(_)
            | Self::Drills => None,
        }
    }

    /// Where it is to be done.
    pub(crate) fn reach(&self) -> Reach {
        let cluster = match self {
            Self::ForceOpen(held) | Self::Disable(held) | Self::MetricsOnly(held) => held.cluster,
            Self::ForceClose(done) | Self::Reset(done) => done.cluster,
            Self::Deploy(deploy) => !deploy.here,
            _ => false,
        };
        if cluster { Reach::Cluster } else { Reach::Host }
    }
}

impl Drill {
    /// What it does to calls.
    pub(crate) fn faults(&self) -> Faults {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let fail = self.fail.unwrap_or(Part(if self.delay.is_some() { 0 } else { 1_000_000 }));
        let delay_ms = self.delay.map_or(0, |delay| millis(delay).max(1));
        Faults { fail_ppm: fail.0, delay_ms, hosts_ppm: self.hosts.0, for_ms: millis(self.lasting) }
    }
}

impl OverrideArgs {
    fn operation(&self, action: Action) -> Operation {
        Operation { service: self.service.clone(), action, lasting: self.lasting, reason: self.reason.clone() }
    }
}

impl Done {
    fn operation(&self, action: Action) -> Operation {
        Operation { service: self.service.clone(), action, lasting: None, reason: self.reason.clone() }
    }
}

impl Report {
    /// What it says of the call.
    pub(crate) fn call(&self, ended: Ended) -> CallReport {
        let outcome = match ended {
            Ended::Success => Outcome::Success,
            Ended::Failure => Outcome::Failure,
            Ended::Timeout => Outcome::Timeout,
            Ended::Throttled => Outcome::Throttled,
            Ended::Ignored => Outcome::Ignored,
        };
        let call = CallReport { kind: self.kind.clone(), ..CallReport::of(outcome) };
        let call = self.retry_after.into_iter().fold(call, CallReport::retry_after);
        self.duration.map_or(call.clone(), |duration| call.took(duration))
    }
}

/// The flag as the protocol has it.
pub(crate) fn with_peers(flag: bool) -> WithPeers {
    if flag { WithPeers::Yes } else { WithPeers::No }
}

fn deadline(text: &str) -> Result<Duration, String> {
    let deadline = positive(text)?;
    if deadline > DEADLINE_MAX { Err("1h at most".to_owned()) } else { Ok(deadline) }
}

fn lasting(text: &str) -> Result<Duration, String> {
    let lasting = positive(text)?;
    if lasting < Duration::from_millis(1) { Err("1ms at least".to_owned()) } else { Ok(lasting) }
}

fn positive(text: &str) -> Result<Duration, String> {
    let duration = breaker_client::duration::parse(text)?;
    if duration.is_zero() { Err("more than nothing".to_owned()) } else { Ok(duration) }
}

/// A percentage, with a point or a comma, with or without a space before its sign.
fn part(text: &str) -> Result<Part, String> {
    let Some(number) = text.trim().strip_suffix('%') else { return Err("it needs its sign, as in 30%".to_owned()) };
    let percent: Option<f64> = number.trim_end().replace(',', ".").parse().ok();
    let percent = percent.filter(|percent| (0.0..=100.0).contains(percent) && *percent > 0.0);
    percent
        .map(|percent| Part((percent * 1e4).round() as u32))
        .ok_or_else(|| "more than 0% and 100% at most".to_owned())
}

/// Parses the period that a report covers.
fn summed_up(text: &str) -> Result<Duration, String> {
    let since = positive(text)?;
    if since > SUMMED_UP_MAX { Err("35d at most".to_owned()) } else { Ok(since) }
}

/// An amount, with a point or a comma.
fn money(text: &str) -> Result<Money, String> {
    let amount: Result<f64, _> = text.trim().replace(',', ".").parse();
    // `1,000` is a thousand in some locales and one in others.
    let is_unclear = text.split_once(',').is_some_and(|(whole, rest)| rest.len() == 3 && whole.trim() != "0");
    if is_unclear {
        return Err("a comma before three digits could mean thousands: write 1000 or 1.0".to_owned());
    }
    let millionths = amount.ok().map(|amount| amount * 1e6).filter(|amount| (0.0..1e15).contains(amount));
    millionths.map(|amount| Money(amount.round() as u64)).ok_or_else(|| "an amount such as 0.02".to_owned())
}

/// Agents keep the figures of five weeks.
const SUMMED_UP_MAX: Duration = Duration::from_secs(35 * 24 * 60 * 60);

/// Decimal as printed, or hexadecimal after `0x`.
fn permit(text: &str) -> Result<u64, String> {
    let parsed = match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16),
        None => text.parse(),
    };
    parsed.map_err(|error| format!("{error}; a permit is a number as `check` prints it, such as 4711 or 0x1267"))
}

const EXIT_HELP: &str = "\
Exit status:
  0    done; for check: the call may go ahead
  1    something else went wrong
  2    wrong arguments
  10   check: the call may not go ahead
  11   the agent knows no such service
  12   no agent answers in time
  13   not permitted
  14   no such permit
  75   run: refused, the command was not run
  126  run: the command cannot be started
  127  run: there is no such command
  run otherwise returns the command's status, or 128 + N if signal N ended it";

#[cfg(test)]
mod tests;
