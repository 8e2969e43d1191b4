//! Parses the command-line arguments.
//!
//! Parsing is pure, so errors appear before any request and the tests need no agent. The agent alone validates names,
//! kinds and reasons, so that there is one set of rules. Deadlines, durations and permits are checked here.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use breaker_client::wire::{Action, CallReport, Faults, Outcome, WithPeers};
use breaker_client::{DEADLINE_MAX, Operation, Reach};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;

use super::{help, when};

/// Inspect and control this host's breakerd agent, and guard calls with it
#[derive(Clone, Debug, PartialEq, Eq, Parser)]
#[command(name = "breakerctl", version, after_help = EXIT_HELP)]
pub(crate) struct Cli {
    /// Path of the agent's socket
    ///
    /// The default is $BREAKERD_SOCKET, or else the first of these that
    /// responds: /run/breakerd/agent.sock,
    /// $XDG_RUNTIME_DIR/breakerd/agent.sock, and breakerd-UID/agent.sock in
    /// the temporary directory.
    #[arg(long, global = true, value_name = "PATH", verbatim_doc_comment)]
    pub(crate) socket: Option<PathBuf>,
    /// Namespace of the named service
    ///
    /// The default is $BREAKERD_NAMESPACE. A full name, such as staging*api,
    /// needs none. Lists always show all namespaces.
    #[arg(long, short, global = true, value_name = "NAME", verbatim_doc_comment, value_parser = namespace)]
    pub(crate) namespace: Option<String>,
    /// Output format
    ///
    /// JSON is one document. `watch` prints one per line, and `run` prints
    /// its document to standard error.
    #[arg(long, global = true, verbatim_doc_comment, value_enum, default_value_t = Format::Text)]
    pub(crate) format: Format,
    /// Timeout for each request, up to 1h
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
    /// Show the agent and its services, or one service in detail
    Status {
        service: Option<String>,
        /// Include the other agents' reports
        #[arg(long)]
        peers: bool,
        /// Show the services of all hosts, the most urgent first
        #[arg(long, conflicts_with = "peers")]
        cluster: bool,
    },
    /// Live view of the services of all hosts (q to quit)
    Top,
    /// Explain a service's state, and why its calls are rejected
    Explain {
        service: String,
        /// Explain the rejections at this time in the last 7 days, such as 14:03, 2026-12-30T14:03:07Z or "10m ago"
        ///
        /// A time without an offset is in this host's time zone.
        #[arg(long, value_name = "TIME", value_parser = when::parse)]
        at: Option<when::Window>,
    },
    /// Ask whether a call is allowed, and print its permit
    ///
    /// Pass the permit to `report --permit`. A call that is never reported counts as hung.
    Check { service: String },
    /// Summarize the impact of breakers, or record a call's outcome
    ///
    /// With an OUTCOME, records the outcome of one call. Without it, prints the summary.
    #[command(
        override_usage = "breakerctl report [OPTIONS] [SERVICE]\n       breakerctl report [OPTIONS] <SERVICE> <OUTCOME>"
    )]
    Report(Report),
    /// Run a command if it is allowed, and record its outcome
    Run(Run),
    /// List the agents in the cluster
    Members,
    /// Show recent events, oldest first
    Events {
        service: Option<String>,
        /// Show only events newer than this, such as 10m
        #[arg(long, value_name = "DURATION", value_parser = positive)]
        since: Option<Duration>,
    },
    /// Show cluster-wide totals for up to five weeks
    History {
        service: Option<String>,
        /// Only on this host
        #[arg(long)]
        here: bool,
    },
    /// List recent incidents with their cause and cost
    Incidents {
        service: Option<String>,
        /// Only those that lasted into this period, such as 2h
        #[arg(long, value_name = "DURATION", value_parser = positive)]
        since: Option<Duration>,
        /// Only on this host
        #[arg(long)]
        here: bool,
    },
    /// Suggest a policy from recent incidents (--write saves it)
    Advise {
        service: String,
        /// Flags to pass to `breakerd advise`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
        flags: Vec<OsString>,
    },
    /// Inject failures to test a service's breakers
    ///
    /// The drill stops early if real calls fail.
    Drill(Drill),
    /// List recent drills and their results
    Drills,
    /// Print events as they happen
    Watch,
    /// Reload the configuration and show what changed
    Reload,
    /// List or rotate the gossip encryption keys on all hosts
    #[command(subcommand)]
    Keys(Keys),
    /// Set the agent's log level or filter, such as debug
    Log { filter: String },
    /// Print a shell completion script
    Completions { shell: Shell },
    /// Write man pages to a directory
    Man { folder: PathBuf },
    /// Reject all calls to a service
    ForceOpen(OverrideArgs),
    /// Close the breaker and remove any override
    ForceClose(Done),
    /// Allow all calls and record nothing
    Disable(OverrideArgs),
    /// Allow all calls and keep recording them
    MetricsOnly(OverrideArgs),
    /// Like force-close, and also clear the backoff
    Reset(Done),
    /// Announce a deploy, so that adaptive detection trips sooner
    ///
    /// Applies to all hosts. It has no effect on tripping unless the policy has `detection: adaptive`.
    Deploy(Deploying),
}

/// To rotate a key: install the new one, use it, remove the old one.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub(crate) enum Keys {
    /// Show which hosts have which keys
    List,
    /// Install the keys from a `breakerd keygen` file (- for stdin)
    Install { file: PathBuf },
    /// Make an installed key the primary key, which encrypts gossip
    Use {
        /// The key ID, as shown by `keys list`
        id: String,
        /// Proceed even if hosts without the key are locked out
        #[arg(long)]
        force: bool,
    },
    /// Remove a key that is no longer primary on any host
    Remove {
        /// The key ID, as shown by `keys list`
        id: String,
        /// Proceed even if hosts with no other key are locked out
        #[arg(long)]
        force: bool,
    },
}

#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    /// The service that was called, or the one to summarize
    #[arg(conflicts_with = "only")]
    pub(crate) service: Option<String>,
    /// The outcome of the call
    #[arg(value_enum)]
    pub(crate) outcome: Option<Ended>,
    /// How long the call took, such as 250ms
    #[arg(long, value_parser = breaker_client::duration::parse, requires = "outcome")]
    pub(crate) duration: Option<Duration>,
    /// The kind of failure, such as connect or http_503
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
    /// Summarize only this service
    #[arg(long = "service", value_name = "SERVICE", conflicts_with = "outcome")]
    pub(crate) only: Option<String>,
    /// The period to summarize, up to 35d [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = summed_up, conflicts_with = "outcome")]
    pub(crate) since: Option<Duration>,
    /// The cost of one failed call, such as 0.02
    #[arg(long, value_name = "MONEY", value_parser = money, conflicts_with = "outcome")]
    pub(crate) cost_per_failed_call: Option<Money>,
    /// Also write the summary as a printable HTML page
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
    /// How long to wait for a permit before the call is rejected
    #[arg(long, value_name = "DURATION", value_parser = breaker_client::duration::parse)]
    pub(crate) wait: Option<Duration>,
    /// A shell command to run instead if the call is rejected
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
    /// The share of calls to fail [default: 100%, or none with --delay]
    #[arg(long, value_name = "PERCENT", value_parser = part)]
    pub(crate) fail: Option<Part>,
    /// Latency to add to each call, up to 30s
    #[arg(long, value_name = "DURATION", value_parser = positive)]
    pub(crate) delay: Option<Duration>,
    /// The share of the calling hosts that take part; at least one does
    #[arg(long, value_name = "PERCENT", value_parser = part, default_value = "10%")]
    pub(crate) hosts: Part,
    /// How long to inject faults, up to 10m
    #[arg(long = "for", value_name = "DURATION", value_parser = lasting, default_value = "30s")]
    pub(crate) lasting: Duration,
    /// Stop the running drill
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
    /// How long the override lasts, such as 10m [default: no expiry]
    #[arg(long = "for", value_name = "DURATION", value_parser = lasting)]
    pub(crate) lasting: Option<Duration>,
    /// The reason, shown in status and events
    #[arg(long)]
    pub(crate) reason: Option<String>,
    /// Apply to all hosts, including those that start later
    #[arg(long)]
    pub(crate) cluster: bool,
    /// Apply to all hosts of all regions
    #[arg(long)]
    pub(crate) fleet: bool,
    /// Also apply to all names below the service
    #[arg(long)]
    pub(crate) recursive: bool,
}

/// A deploy.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deploying {
    pub(crate) service: String,
    /// How long the deploy lasts, up to 1d
    #[arg(long = "for", value_name = "DURATION", value_parser = lasting, default_value = "10m")]
    pub(crate) lasting: Duration,
    /// What is being deployed, shown in status and events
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
    /// The reason, shown in status and events
    #[arg(long)]
    pub(crate) reason: Option<String>,
    /// Apply to all hosts, including those that start later
    #[arg(long)]
    pub(crate) cluster: bool,
    /// Apply to all hosts of all regions
    #[arg(long)]
    pub(crate) fleet: bool,
    /// Also apply to all names below the service
    #[arg(long)]
    pub(crate) recursive: bool,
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
    Cli::from_arg_matches(&help::grouped(Cli::command()).try_get_matches_from(words)?)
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
        if cluster || self.is_for_fleet() { Reach::Cluster } else { Reach::Host }
    }

    /// Whether it also applies to the names below the service.
    pub(crate) fn is_recursive(&self) -> bool {
        match self {
            Self::ForceOpen(held) | Self::Disable(held) | Self::MetricsOnly(held) => held.recursive,
            Self::ForceClose(done) | Self::Reset(done) => done.recursive,
            _ => false,
        }
    }

    /// Whether it is to be done in the other pools too.
    pub(crate) fn is_for_fleet(&self) -> bool {
        match self {
            Self::ForceOpen(held) | Self::Disable(held) | Self::MetricsOnly(held) => held.fleet,
            Self::ForceClose(done) | Self::Reset(done) => done.fleet,
            _ => false,
        }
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

fn namespace(text: &str) -> Result<String, String> {
    breaker_client::namespace::fault(text).map_or_else(|| Ok(text.to_owned()), Err)
}

fn deadline(text: &str) -> Result<Duration, String> {
    let deadline = positive(text)?;
    if deadline > DEADLINE_MAX { Err("must be at most 1h".to_owned()) } else { Ok(deadline) }
}

fn lasting(text: &str) -> Result<Duration, String> {
    let lasting = positive(text)?;
    if lasting < Duration::from_millis(1) { Err("must be at least 1ms".to_owned()) } else { Ok(lasting) }
}

fn positive(text: &str) -> Result<Duration, String> {
    let duration = breaker_client::duration::parse(text)?;
    if duration.is_zero() { Err("must be greater than zero".to_owned()) } else { Ok(duration) }
}

/// A percentage, with a point or a comma, with or without a space before its sign.
fn part(text: &str) -> Result<Part, String> {
    let Some(number) = text.trim().strip_suffix('%') else {
        return Err("expected a percentage, such as 30%".to_owned());
    };
    let percent: Option<f64> = number.trim_end().replace(',', ".").parse().ok();
    let percent = percent.filter(|percent| (0.0..=100.0).contains(percent) && *percent > 0.0);
    percent
        .map(|percent| Part((percent * 1e4).round() as u32))
        .ok_or_else(|| "must be greater than 0% and at most 100%".to_owned())
}

/// Parses the period that a report covers.
fn summed_up(text: &str) -> Result<Duration, String> {
    let since = positive(text)?;
    if since > SUMMED_UP_MAX { Err("must be at most 35d".to_owned()) } else { Ok(since) }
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
    millionths.map(|amount| Money(amount.round() as u64)).ok_or_else(|| "expected an amount, such as 0.02".to_owned())
}

/// Agents keep the figures of five weeks.
const SUMMED_UP_MAX: Duration = Duration::from_secs(35 * 24 * 60 * 60);

/// Decimal as printed, or hexadecimal after `0x`.
fn permit(text: &str) -> Result<u64, String> {
    let parsed = match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16),
        None => text.parse(),
    };
    parsed.map_err(|error| format!("{error}; expected a permit as printed by `check`, such as 4711 or 0x1267"))
}

const EXIT_HELP: &str = "\
Exit status:
  0    success; check: the call is allowed
  1    any other error
  2    invalid arguments
  10   check: the call is rejected
  11   the agent refuses the name (unknown_services: refuse)
  12   the agent is unreachable or did not respond in time
  13   permission denied
  14   unknown permit
  75   run: rejected, the command was not run
  126  run: the command cannot be started
  127  run: command not found
  Otherwise run returns the command's status, or 128 + N if signal N ended it.";

#[cfg(test)]
mod tests;
