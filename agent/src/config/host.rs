//! Settings of the host. This file has the agent's identity and its socket, and each other section has a file below.
//!
//! Names of users and groups are only checked for their form here. Their existence is checked when the socket is
//! created. A socket's mode is octal however it is written (`"0660"`, `0660`, `660`), because nobody means another
//! base, although YAML 1.2 would read `0660` as decimal.

pub(super) mod cluster;
pub(super) mod fleet;
pub(super) mod gossip;
pub(super) mod http;
pub(super) mod proxies;
pub(super) mod source;
pub(super) mod token;

use std::path::PathBuf;

use super::yaml::error::Findings;
use super::yaml::lookalike::is_key_of;
use super::yaml::section::Found;
use super::yaml::setting::{ScalarSetting, Shown, Wrong};
use super::yaml::tree::{Scalar, ScalarKind, Value};
use crate::core::name::{HOST_NAME_MAX, NAMESPACE_MAX, Namespace};
use source::{Flag, Overrides, Sourced};

/// This agent's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSettings {
    /// Its id in gossip; the caller gives the host's name where nothing is written.
    pub id: Sourced<Option<PlainName<HOST_NAME_MAX>>>,
    /// The failure domain it is in.
    pub zone: Sourced<Option<PlainName>>,
    /// The namespace of callers that state none.
    pub namespace: Sourced<Option<Namespace>>,
}

/// The socket it answers on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SocketSettings {
    /// The socket's path. If none is configured, the caller chooses a default.
    pub path: Sourced<Option<PathBuf>>,
    /// Its permissions; default 0660: its owner's and its group's applications may ask.
    pub mode: Sourced<SocketMode>,
    /// Whose it is; the agent's own user and group where nothing is written.
    pub owner: Sourced<Option<Owner>>,
    /// The group whose users may do what an operator does, as root and the agent's own user may.
    pub operators: Sourced<Option<Principal>>,
    /// Whether a client outside the agent's PID namespace can be an operator; default true.
    pub trust_other_containers: Sourced<bool>,
}

/// A name: 1 to `MAX` of `A-Z a-z 0-9 . _ -`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PlainName<const MAX: usize = PLAIN_NAME_MAX>(String);

/// The permission bits of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SocketMode(u32);

/// Whose a socket is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The user; the agent's own where left out.
    pub user: Option<Principal>,
    /// The group; the agent's own where left out. One of the two is there.
    pub group: Option<Principal>,
}

/// A user or a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// By number.
    Id(u32),
    /// By name.
    Name(String),
}

impl NodeSettings {
    pub(super) fn read(found: Option<&Found<'_>>, findings: &mut Findings) -> Self {
        let Some(found) = found else { return Self::default() };
        let section = found.section(&["id", "zone", "namespace"], findings);
        Self {
            id: Sourced::read(&section, "id", None, findings, Some),
            zone: Sourced::read(&section, "zone", None, findings, Some),
            namespace: Sourced::read(&section, "namespace", None, findings, Some),
        }
    }

    pub(super) fn apply(&mut self, overrides: &Overrides, findings: &mut Findings) {
        self.id.replace(Flag::NodeId, overrides.node_id.as_ref(), findings, Some);
        self.namespace.replace(Flag::Namespace, overrides.namespace.as_ref(), findings, Some);
    }
}

impl SocketSettings {
    pub(super) fn read(found: Option<&Found<'_>>, findings: &mut Findings) -> Self {
        let mut settings = Self::default();
        let Some(found) = found else { return settings };
        let key = match &found.node.value {
            Value::Scalar(scalar) if !scalar.quoted => OF_SOCKET.iter().find(|key| is_key_of(&scalar.text, key)),
            _ => None,
        };
        if let Some(key) = key {
            let got = found.node.described();
            found.complain(findings, format!("expected a plain space after '{key}:', got {got}"));
            return settings;
        }
        if let Value::Scalar(_) | Value::List(_) = &found.node.value {
            if let Some(SocketPath(path)) = super::yaml::setting::Setting::read(found, findings) {
                settings.path = Sourced { value: Some(path), source: source::Source::File(found.position()) };
            }
            return settings;
        }
        let section = found.section(OF_SOCKET, findings);
        settings.path = Sourced::read(&section, "path", None, findings, |SocketPath(path)| Some(path));
        settings.mode = Sourced::read(&section, "mode", settings.mode.value, findings, |mode| mode);
        settings.owner = Sourced::read(&section, "owner", None, findings, Some);
        settings.operators = Sourced::read(&section, "operators", None, findings, Some);
        settings.trust_other_containers = Sourced::read(&section, "trust_other_containers", true, findings, |on| on);
        settings
    }

    pub(super) fn apply(&mut self, overrides: &Overrides, findings: &mut Findings) {
        self.path.replace(Flag::Socket, overrides.socket.as_ref(), findings, |SocketPath(path)| Some(path));
    }
}

impl Default for NodeSettings {
    fn default() -> Self {
        Self { id: Sourced::default(None), zone: Sourced::default(None), namespace: Sourced::default(None) }
    }
}

impl Default for SocketSettings {
    fn default() -> Self {
        Self {
            path: Sourced::default(None),
            mode: Sourced::default(SocketMode(0o660)),
            owner: Sourced::default(None),
            operators: Sourced::default(None),
            trust_other_containers: Sourced::default(true),
        }
    }
}

impl<const MAX: usize> PlainName<MAX> {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Wraps a built-in name without validation.
    pub(super) fn constant(name: &'static str) -> Self {
        Self(name.to_owned())
    }
}

impl<const MAX: usize> ScalarSetting for PlainName<MAX> {
    fn expected() -> String {
        format!("1 to {MAX} of A-Z a-z 0-9 . _ -")
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let text = &scalar.text;
        let plain = text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
        if plain && (1..=MAX).contains(&text.len()) { Ok(Self(text.clone())) } else { Err(Wrong::Else) }
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.0.clone())
    }
}

impl ScalarSetting for Namespace {
    fn expected() -> String {
        PlainName::<NAMESPACE_MAX>::expected()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        Self::parse(&scalar.text).or(Err(Wrong::Else))
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.as_str().to_owned())
    }
}

impl SocketMode {
    pub fn bits(self) -> u32 {
        self.0
    }
}

impl ScalarSetting for SocketMode {
    fn expected() -> String {
        "an octal mode such as \"0660\"".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let digits = scalar.text.strip_prefix("0o").unwrap_or(&scalar.text);
        let octal = (3..=4).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit());
        let mode = u32::from_str_radix(digits, 8).ok().filter(|&mode| octal && mode <= 0o777).ok_or(Wrong::Else)?;
        if mode & 0o222 == 0 {
            return Err(Wrong::Because("no client could connect: connecting requires write permission".to_owned()));
        }
        Ok(Self(mode))
    }

    fn shown(&self) -> Shown {
        Shown::Text(format!("{:04o}", self.0))
    }
}

impl ScalarSetting for Owner {
    fn expected() -> String {
        "user, user:group, :group or numbers such as 1000:1000".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        match scalar.text.split_once(':') {
            None => Ok(Self { user: Some(Principal::of(&scalar.text)?), group: None }),
            Some(("", group)) => Ok(Self { user: None, group: Some(Principal::of(group)?) }),
            Some((user, group)) => Ok(Self { user: Some(Principal::of(user)?), group: Some(Principal::of(group)?) }),
        }
    }

    fn shown(&self) -> Shown {
        let group = self.group.as_ref().map_or(String::new(), |group| format!(":{}", group.text()));
        Shown::Text(self.user.as_ref().map_or(String::new(), Principal::text) + &group)
    }
}

impl Principal {
    fn of(text: &str) -> Result<Self, Wrong> {
        let plain = text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
        match text.parse() {
            Ok(id) if text.bytes().all(|b| b.is_ascii_digit()) => Ok(Self::Id(id)),
            _ if text.bytes().all(|b| b.is_ascii_digit()) => Err(Wrong::Else),
            _ if plain && text.len() <= PLAIN_NAME_MAX => Ok(Self::Name(text.to_owned())),
            _ => Err(Wrong::Else),
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Id(id) => id.to_string(),
            Self::Name(name) => name.clone(),
        }
    }
}

impl ScalarSetting for Principal {
    fn expected() -> String {
        "a group name or ID".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        Self::of(&scalar.text)
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.text())
    }
}

/// The path of a Unix socket.
pub(super) struct SocketPath(pub(super) PathBuf);

impl ScalarSetting for SocketPath {
    fn expected() -> String {
        format!("a path of at most {SOCKET_PATH_MAX} bytes")
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let bytes = scalar.text.len();
        if bytes > SOCKET_PATH_MAX {
            return Err(Wrong::Because(format!("it has {bytes} bytes")));
        }
        let fits = bytes > 0 && !scalar.text.contains('\0');
        if fits && scalar.kind == ScalarKind::Text { Ok(Self(PathBuf::from(&scalar.text))) } else { Err(Wrong::Else) }
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.0.display().to_string())
    }
}

const OF_SOCKET: &[&str] = &["path", "mode", "owner", "operators", "trust_other_containers"];

/// Longest zone, cluster, user or group.
pub(super) const PLAIN_NAME_MAX: usize = 64;

/// Longest path of a Unix socket: what Linux's `sockaddr_un` holds beside its closing zero.
pub(super) const SOCKET_PATH_MAX: usize = 107;
