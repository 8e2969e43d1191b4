//! Tracks the source of each host setting, and applies the flags and environment variables that override the file.
//!
//! A flag overrides its variable, which overrides the file, which overrides the default. The caller says whether a
//! value came from a flag or a variable. Values detected on the host (its name, a writable directory) apply only if
//! nothing else is set.

use std::fmt;

use crate::config::yaml::error::{Findings, Position};
use crate::config::yaml::section::Section;
use crate::config::yaml::setting::{ScalarSetting, Setting, parse_outside};

/// A value and where it comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sourced<T> {
    pub value: T,
    /// Where it comes from.
    pub source: Source,
}

/// Where a value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The built-in default.
    Default,
    /// The file.
    File(Position),
    /// The command line.
    CommandLine(Flag),
    /// The environment.
    Environment(Flag),
}

/// A setting that can be given outside the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    /// `--socket`, `BREAKERD_SOCKET`.
    Socket,
    /// `--node-id`, `BREAKERD_NODE_ID`.
    NodeId,
    /// `--namespace`, `BREAKERD_NAMESPACE`.
    Namespace,
    /// `--gossip-listen`, `BREAKERD_GOSSIP_LISTEN`.
    GossipListen,
    /// `--seed`, `BREAKERD_SEED`.
    Seed,
    /// `--http-listen`, `BREAKERD_HTTP_LISTEN`.
    HttpListen,
}

/// What was given outside the file, as text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// The path of the socket.
    pub socket: Option<Given>,
    /// The id of this agent.
    pub node_id: Option<Given>,
    /// The namespace of callers that state none.
    pub namespace: Option<Given>,
    /// An address, or `off`.
    pub gossip_listen: Option<Given>,
    /// Hosts with ports; replace the file's.
    pub seeds: Vec<Given>,
    /// An address or a port, or `off`.
    pub http_listen: Option<Given>,
}

/// One value given outside the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Given {
    pub text: String,
    pub by: GivenBy,
}

/// How a value is given outside the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GivenBy {
    /// By a flag.
    CommandLine,
    /// By a variable.
    Environment,
    /// By the host itself (its name, a directory that can be written): only where the file says nothing.
    Default,
}

impl<T> Sourced<T> {
    pub(crate) fn default(value: T) -> Self {
        Self { value, source: Source::Default }
    }

    /// What a section says under a key, or the default.
    pub(crate) fn read<S: Setting>(
        section: &Section<'_>,
        key: &str,
        default: T,
        findings: &mut Findings,
        into: impl FnOnce(S) -> T,
    ) -> Self {
        match section.read(key, findings) {
            Some((value, position)) => Self { value: into(value), source: Source::File(position) },
            None => Self::default(default),
        }
    }

    /// Applies an override, or reports why it is invalid.
    pub(crate) fn replace<S: ScalarSetting>(
        &mut self,
        flag: Flag,
        given: Option<&Given>,
        findings: &mut Findings,
        into: impl FnOnce(S) -> T,
    ) {
        let Some(given) = given else { return };
        let source = given.source(flag);
        if source == Source::Default && self.source != Source::Default {
            return;
        }
        match parse_outside(&given.text) {
            Ok(value) => *self = Self { value: into(value), source },
            Err(wrong) => findings.add_outside(flag.named(source), wrong),
        }
    }
}

impl Given {
    /// Returns the source to record for this override.
    pub(crate) fn source(&self, flag: Flag) -> Source {
        match self.by {
            GivenBy::CommandLine => Source::CommandLine(flag),
            GivenBy::Environment => Source::Environment(flag),
            GivenBy::Default => Source::Default,
        }
    }
}

impl Flag {
    /// Returns the name of the flag, variable or key that the user set.
    pub(crate) fn named(self, source: Source) -> &'static str {
        let (flag, variable, key) = match self {
            Self::Socket => ("--socket", "BREAKERD_SOCKET", "socket"),
            Self::NodeId => ("--node-id", "BREAKERD_NODE_ID", "node.id"),
            Self::Namespace => ("--namespace", "BREAKERD_NAMESPACE", "node.namespace"),
            Self::GossipListen => ("--gossip-listen", "BREAKERD_GOSSIP_LISTEN", "gossip.listen"),
            Self::Seed => ("--seed", "BREAKERD_SEED", "gossip.seeds"),
            Self::HttpListen => ("--http-listen", "BREAKERD_HTTP_LISTEN", "http.listen"),
        };
        match source {
            Source::CommandLine(_) => flag,
            Source::Environment(_) => variable,
            Source::File(_) | Source::Default => key,
        }
    }
}

impl Source {
    /// Adds a fault of a setting of this source.
    pub(crate) fn complain(self, findings: &mut Findings, key: &str, what: impl fmt::Display) {
        match self {
            Self::File(position) => findings.add(position, key, what),
            Self::CommandLine(flag) | Self::Environment(flag) => findings.add_outside(flag.named(self), what),
            Self::Default => findings.add_outside(key, what),
        }
    }

    /// `default`, `breakerd.yaml:12`, `flag --socket` or `environment BREAKERD_SOCKET`.
    pub(crate) fn described(self, file: &str) -> String {
        match self {
            Self::Default => "default".to_owned(),
            Self::File(position) => format!("{file}:{}", position.line),
            Self::CommandLine(flag) => format!("flag {}", flag.named(self)),
            Self::Environment(flag) => format!("environment {}", flag.named(self)),
        }
    }
}
