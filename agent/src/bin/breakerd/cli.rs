//! Defines the command line of `breakerd`. `main` carries out the commands.
//!
//! Every flag of the agent can be given by a variable too, and `config show` takes the same flags, so that it can show
//! what an agent started in the same way would do.

use std::borrow::Cow;
use std::ffi::OsStr;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use breaker_agent::config::nginx::is_plain;
use breaker_agent::config::{Given, GivenBy, Overrides};
use breaker_agent::core::name::ServiceName;
use breaker_agent::replay::advice::AccessFormat;
use breaker_client::text::visible;
use breaker_client::wire::workers::WORKERS_MAX;
use clap::builder::{BoolishValueParser, RangedI64ValueParser};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;

/// The breakerd agent: decides for the applications on this host whether their calls are allowed.
///
/// No configuration is required. By default, a service's breaker opens at a failure rate of 50 % or after ten
/// consecutive failures. Use breakerctl to query the agent.
#[derive(Debug, Parser)]
#[command(name = "breakerd", version, max_term_width = 80)]
pub(crate) struct Cli {
    /// Flags of the agent itself.
    #[command(flatten)]
    pub(crate) flags: Flags,
    /// The format of the log on standard error
    #[arg(long, value_enum, env = "BREAKERD_LOG_FORMAT", default_value = "text")]
    pub(crate) log_format: LogFormat,
    /// Reload when the configuration file or the token file changes
    #[arg(long, env = "BREAKERD_WATCH_CONFIG", value_parser = BoolishValueParser::new())]
    pub(crate) watch_config: bool,
    /// Start in shadow mode if the configuration is invalid, instead of exiting
    #[arg(long, env = "BREAKERD_TOLERATE_INVALID_CONFIG", value_parser = BoolishValueParser::new())]
    pub(crate) tolerate_invalid_config: bool,
    /// What to do instead of running the agent.
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
}

/// What decides how an agent runs.
#[derive(Debug, Args)]
pub(crate) struct Flags {
    /// The YAML configuration file; defaults apply without one
    #[arg(long, value_name = "FILE", env = "BREAKERD_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// The socket applications connect to
    #[arg(long, value_name = "PATH", env = "BREAKERD_SOCKET")]
    socket: Option<String>,
    /// This agent's ID in the cluster; defaults to the host name
    #[arg(long, value_name = "ID", env = "BREAKERD_NODE_ID")]
    node_id: Option<String>,
    /// The namespace of callers that state none, such as proxies
    #[arg(long, value_name = "NAME", env = "BREAKERD_NAMESPACE")]
    namespace: Option<String>,
    /// The address to gossip on, or off [default: off without a seed, keyring or fleet]
    #[arg(long, value_name = "ADDRESS|off", env = "BREAKERD_GOSSIP_LISTEN")]
    gossip_listen: Option<String>,
    /// A peer to join the cluster through, as host:port; may be repeated
    #[arg(long, value_name = "HOST:PORT", env = "BREAKERD_SEED", value_delimiter = ',')]
    seed: Vec<String>,
    /// The HTTP address for the dashboard and metrics: address:port, a loopback port, or off
    #[arg(long, value_name = "ADDRESS|PORT|off", env = "BREAKERD_HTTP_LISTEN")]
    http_listen: Option<String>,
}

/// How the log is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable text.
    Text,
    /// JSON.
    Json,
}

/// What to do instead of running the agent.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Check, show or import a configuration
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Add the guard to an nginx configuration, or remove it
    #[command(subcommand)]
    Nginx(NginxCommand),
    /// Run a local demo: three agents, failing services, callers and a dashboard
    Demo {
        /// How long to run
        #[arg(long = "for", value_name = "DURATION", default_value = "1m", value_parser = breaker_client::duration::parse)]
        lasting: Duration,
    },
    /// Print a shell completion script
    Completions { shell: Shell },
    /// Write the man pages to a directory
    Man { folder: PathBuf },
    /// Generate a gossip keyring
    Keygen,
    /// Give mounted directories and their files to the agent's user (needs root)
    Prepare {
        /// The ID of the agent's user and group
        #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u32).range(..i64::from(u32::MAX)))]
        owner: u32,
        /// The directories of the socket and of the state
        #[arg(value_name = "DIRECTORY", required = true)]
        directories: Vec<PathBuf>,
    },
    /// Replay an access log, recorded calls or a trace against a policy, offline
    Replay(Replay),
    /// Recommend a policy for a service, based on its recorded incidents
    Advise(Advise),
    /// Answer the calls that nginx rejects; the agent starts this itself
    #[command(name = breaker_agent::proxies::nginx_responder::SUBCOMMAND, hide = true)]
    RespondToNginx,
}

/// What to do with a configuration.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Validate a file and list all errors
    Check {
        /// The YAML configuration file
        file: PathBuf,
    },
    /// Convert the resilience4j settings of a Spring application
    ///
    /// Prints a configuration. Standard error lists the settings that it lacks, and those that differ.
    ///
    /// Each of up to 1,000 instances becomes an entry under `services`, with the values that it inherits and
    /// resilience4j's defaults. `configs.default` becomes `defaults`, or a pattern if the files set
    /// `breakerd.namespace`. Keys may have any of Spring's spellings. A placeholder takes its value from the files, or
    /// else its default.
    ///
    /// JSON has the fields `config`, `namespace`, `not_imported` and `differences`. The exit status is 2 if a file is
    /// malformed, or none has a key of resilience4j.
    Import {
        /// YAML or .properties files; later ones take precedence
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
        /// The active Spring profiles; defaults to spring.profiles.active
        #[arg(long, value_name = "NAME", value_delimiter = ',')]
        profile: Vec<String>,
        /// Convert time limiters and bulkheads too; they then apply to all calls to their service
        #[arg(long)]
        limits: bool,
        /// The output format
        #[arg(long, value_enum, default_value = "text")]
        format: LogFormat,
    },
    /// Print the configuration's JSON schema, for editors
    Schema,
    /// Show the effective settings and their sources
    Show {
        /// Flags of the agent itself.
        #[command(flatten)]
        flags: Flags,
        /// Show only the effective settings of this service
        #[arg(long, value_name = "NAME", value_parser = service)]
        service: Option<ServiceName>,
        /// The output format
        #[arg(long, value_enum, default_value = "text")]
        format: LogFormat,
    },
}

/// What to do with an nginx configuration.
#[derive(Debug, Subcommand)]
pub(crate) enum NginxCommand {
    /// Add or update the lines that guard nginx's upstreams
    ///
    /// Prints a diff. Standard error lists the locations that cannot be guarded without changing what they do. Run it
    /// again after each edit of the configuration.
    Guard {
        #[command(flatten)]
        files: NginxFiles,
        /// Guard only this upstream, optionally under another service name; may be repeated
        #[arg(long, value_name = "NAME[=SERVICE]", value_parser = upstream)]
        upstream: Vec<(String, Option<String>)>,
        /// The agent's proxies.nginx.log
        #[arg(long, value_name = "PATH", default_value = "/run/breakerd/nginx.log", value_parser = log_socket)]
        log_socket: String,
    },
    /// Remove the lines that are marked #b
    Unguard {
        #[command(flatten)]
        files: NginxFiles,
    },
}

/// The nginx configuration to change.
#[derive(Debug, Args)]
pub(crate) struct NginxFiles {
    /// nginx's main configuration file, such as /etc/nginx/nginx.conf
    pub(crate) file: PathBuf,
    /// Change the files instead of printing a diff
    #[arg(long)]
    pub(crate) write: bool,
    /// The output format
    #[arg(long, value_enum, default_value = "text")]
    pub(crate) format: LogFormat,
}

/// What to replay.
#[derive(Debug, Args)]
pub(crate) struct Replay {
    /// The YAML configuration file; defaults apply without one
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// The service whose policy to replay; with --access-log, the only service to show
    #[arg(long, value_name = "NAME", value_parser = service, required_unless_present_any = ["calls", "access_log"])]
    pub(crate) service: Option<ServiceName>,
    /// The random seed for jitter
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) seed: u64,
    /// Recorded calls as CSV, optionally gzipped; prints the warnings they would have raised
    #[arg(long, value_name = "FILE", conflicts_with_all = ["service", "trace"])]
    pub(crate) calls: Option<PathBuf>,
    /// Access logs of proxies or web servers, optionally gzipped; compares several policies
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["calls", "trace"])]
    pub(crate) access_log: Vec<PathBuf>,
    /// The format of the access logs, if it is not detected
    ///
    /// A name: nginx, ingress-nginx, apache, haproxy, haproxy-http, haproxy-tcp, envoy, istio, traefik, caddy, alb or
    /// json. Or the format string from the configuration of nginx, Apache, Envoy or HAProxy, in single quotes. Or JSON
    /// keys, such as time=ts,status=code,duration_ms=took,service=upstream.name
    #[arg(long, value_name = "FORMAT", value_parser = access_format, requires = "access_log")]
    pub(crate) log_format: Option<Box<AccessFormat>>,
    /// The size of the caller's worker pool; without it, a size is assumed, as for a proxy
    ///
    /// The libraries use 10000 for event loops, goroutines and virtual threads.
    #[arg(long, value_name = "N", value_parser = workers(), requires = "access_log")]
    pub(crate) workers: Option<u32>,
    /// The output format of the policy comparison
    #[arg(long, value_enum, default_value = "text", requires = "access_log")]
    pub(crate) format: LogFormat,
    /// The trace, as JSON lines; - for standard input
    #[arg(required_unless_present_any = ["calls", "access_log"])]
    pub(crate) trace: Option<PathBuf>,
}

/// Whom to advise.
#[derive(Debug, Args)]
pub(crate) struct Advise {
    /// The service
    #[arg(value_parser = service)]
    pub(crate) service: ServiceName,
    /// The YAML configuration to improve; defaults to the running agent's policy
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// The agent's socket; defaults to the standard locations
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: Option<PathBuf>,
    /// The size of the caller's worker pool; without it, a size is assumed, as for a proxy
    #[arg(long, value_name = "N", value_parser = workers())]
    pub(crate) workers: Option<u32>,
    /// Write a clearly better policy into the configuration, preserving the rest of the file
    #[arg(long)]
    pub(crate) write: bool,
    /// The output format
    #[arg(long, value_enum, default_value = "text", conflicts_with = "write")]
    pub(crate) format: LogFormat,
}

/// Parses the command line and collects the flags that override the configuration file.
///
/// Flags may come before or after a subcommand; those after it win. Prints and exits on `--help` or a usage error.
pub(crate) fn parse() -> (Cli, Overrides) {
    let matches = without_empty_variables(Cli::command()).try_get_matches().unwrap_or_else(|error| refuse(&error));
    let mut cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| refuse(&error));
    let mut overrides = cli.flags.overrides(&matches);
    if let Some(Command::Config(ConfigCommand::Show { flags, .. })) = &mut cli.command {
        let deepest = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand()).last();
        let behind = flags.overrides(deepest.map_or(&matches, |(_, inner)| inner));
        overrides = Overrides {
            socket: behind.socket.or(overrides.socket),
            node_id: behind.node_id.or(overrides.node_id),
            namespace: behind.namespace.or(overrides.namespace),
            gossip_listen: behind.gossip_listen.or(overrides.gossip_listen),
            seeds: if behind.seeds.is_empty() { overrides.seeds } else { behind.seeds },
            http_listen: behind.http_listen.or(overrides.http_listen),
        };
        cli.flags.config = flags.config.take().or(cli.flags.config.take());
    }
    (cli, overrides)
}

/// Prints help or a usage error and exits. A message with control characters is sanitised and printed without colour.
fn refuse(error: &clap::Error) -> ! {
    let text = error.to_string();
    let shown: Vec<_> = text.split('\n').map(visible).collect();
    if shown.iter().any(|line| matches!(line, Cow::Owned(_))) {
        // If standard error is closed, there is nowhere else to report to.
        write!(std::io::stderr(), "{}", shown.join("\n")).ok();
        std::process::exit(error.exit_code());
    }
    error.exit()
}

/// Treats an empty environment variable as unset, which is how environment files leave one out.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    let is_empty = |name: &OsStr| std::env::var_os(name).is_some_and(|value| value.is_empty());
    let command = command.mut_args(|arg| if arg.get_env().is_some_and(is_empty) { arg.env(None) } else { arg });
    command.mut_subcommands(without_empty_variables)
}

impl Flags {
    fn overrides(&self, matches: &ArgMatches) -> Overrides {
        let given = |id: &str, text: &String| {
            let by = match matches.value_source(id) {
                Some(ValueSource::EnvVariable) => GivenBy::Environment,
                _ => GivenBy::CommandLine,
            };
            Given { text: text.clone(), by }
        };
        Overrides {
            socket: self.socket.as_ref().map(|text| given("socket", text)),
            node_id: self.node_id.as_ref().map(|text| given("node_id", text)),
            namespace: self.namespace.as_ref().map(|text| given("namespace", text)),
            gossip_listen: self.gossip_listen.as_ref().map(|text| given("gossip_listen", text)),
            http_listen: self.http_listen.as_ref().map(|text| given("http_listen", text)),
            // Allow a trailing comma in the environment variable.
            seeds: self
                .seed
                .iter()
                .map(|text| given("seed", text))
                .filter(|given| given.by == GivenBy::CommandLine || !given.text.is_empty())
                .collect(),
        }
    }
}

fn access_format(text: &str) -> Result<Box<AccessFormat>, String> {
    AccessFormat::parse(text).map(Box::new).map_err(|error| error.to_string())
}

fn workers() -> RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(WORKERS_MAX))
}

fn upstream(text: &str) -> Result<(String, Option<String>), String> {
    let Some((upstream, name)) = text.split_once('=') else { return Ok((text.to_owned(), None)) };
    service(name)?;
    if !is_plain(name) {
        return Err("expected a service name that needs no quotes in nginx".to_owned());
    }
    Ok((upstream.to_owned(), Some(name.to_owned())))
}

fn log_socket(text: &str) -> Result<String, String> {
    if !text.starts_with('/') || !is_plain(text) {
        return Err("expected an absolute path that needs no quotes in nginx".to_owned());
    }
    Ok(text.to_owned())
}

fn service(text: &str) -> Result<ServiceName, String> {
    ServiceName::parse(text).map_err(|error| error.to_string())
}
