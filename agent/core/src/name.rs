//! Names of hosts and services. A service is a path such as `payments/10.0.0.5:8080`, checked once on arrival.
//!
//! A name is shared, not copied: the store, its index and every event hold the same text.

mod invisible;
mod namespace;

use std::borrow::{Borrow, Cow};
use std::fmt;
use std::sync::Arc;

pub use invisible::invisible_in;
pub use namespace::{InvalidNamespace, NAMESPACE_MAX, Namespace, namespace_of, plain_of};

use super::fnv::Fnv;
use namespace::{PEER_SEPARATOR, SEPARATOR};

/// The path of a service: one to [`SEGMENTS_MAX`] segments joined by `/`, at most [`NAME_MAX`] bytes. It may begin
/// with a [`Namespace`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServiceName(Arc<str>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error("a service name cannot be empty")]
    Empty,
    #[error("a service name is limited to {NAME_MAX} bytes; this one has {bytes}")]
    TooLong { bytes: usize },
    #[error("a service name and its namespace are limited to {NAMESPACED_MAX} bytes together; these have {bytes}")]
    TooLongForNamespace { bytes: usize },
    #[error("a service name is limited to {SEGMENTS_MAX} segments; this one has {segments}")]
    TooDeep { segments: usize },
    #[error("a service name cannot have an empty segment (a leading or trailing '/', or '//')")]
    EmptySegment,
    /// `*` may only follow a namespace, or end a pattern.
    #[error("a service name cannot contain spaces, control characters or '*'; this one has {character:?}")]
    BadCharacter { character: char },
    /// The name would look like another one.
    #[error("a service name cannot contain invisible characters; this one has U+{:04X}: retype it", u32::from(*.character))]
    Invisible { character: char },
}

impl ServiceName {
    pub fn parse(text: &str) -> Result<Self, NameError> {
        if namespace_of(text).is_some_and(|namespace| Namespace::parse(namespace).is_err()) {
            return Err(STRAY_SEPARATOR);
        }
        let name = Self::well_formed(text)?;
        match invisible_in(text).or_else(|| text.matches(PEER_SEPARATOR).next()?.chars().next()) {
            Some(character) => Err(NameError::Invisible { character }),
            None => Ok(name),
        }
    }

    /// Parses a name that cannot have a namespace.
    pub fn parse_plain(text: &str) -> Result<Self, NameError> {
        if text.contains(SEPARATOR) { Err(STRAY_SEPARATOR) } else { Self::parse(text) }
    }

    /// Returns the service for a name that a proxy produces, or `None` if it is empty. A valid name is unchanged. Any
    /// other becomes one segment, with `_` for each slash and each character that is not allowed. A long one ends with
    /// `~` and a hash of the whole name, and leaves room for an instance.
    pub fn fitted(text: &str) -> Option<Self> {
        Self::parse_plain(text).ok().or_else(|| {
            let is_allowed = |c: char| Self::parse(c.encode_utf8(&mut [0; 4])).is_ok();
            let mut name: String = text.chars().map(|c| if is_allowed(c) { c } else { '_' }).collect();
            if name.len() > FITTED_MAX {
                let hash = format!("~{:016x}", Fnv::of(text.as_bytes()).value());
                name.truncate(name.floor_char_boundary(FITTED_MAX - hash.len()));
                name.push_str(&hash);
            }
            Self::parse(&name).ok()
        })
    }

    /// Parses a name from a peer, allowing invisible characters. The peer's release may accept them, and its reports on
    /// other services must still get through.
    pub fn from_peer(text: &str) -> Result<Self, NameError> {
        let full = text.contains(PEER_SEPARATOR).then(|| text.replacen(PEER_SEPARATOR, SEPARATOR, 1));
        full.and_then(|full| Self::well_formed(&full).ok()).map_or_else(|| Self::well_formed(text), Ok)
    }

    /// The name as every release can read it. Hashes that hosts compare use this form too.
    pub fn for_peers(&self) -> Cow<'_, str> {
        for_peers(&self.0)
    }

    fn well_formed(full: &str) -> Result<Self, NameError> {
        if let Some((namespace, plain)) = full.split_once(SEPARATOR) {
            if namespace.is_empty() || namespace.contains('/') || plain.is_empty() {
                return Err(STRAY_SEPARATOR);
            }
            let bytes = namespace.len() + plain.len();
            if bytes > NAMESPACED_MAX {
                return Err(NameError::TooLongForNamespace { bytes });
            }
        }
        full.splitn(2, SEPARATOR).try_for_each(Self::check_path)?;
        Ok(Self(full.into()))
    }

    fn check_path(text: &str) -> Result<(), NameError> {
        if text.is_empty() {
            return Err(NameError::Empty);
        }
        if text.len() > NAME_MAX {
            return Err(NameError::TooLong { bytes: text.len() });
        }
        let bad = |c: &char| c.is_whitespace() || c.is_control() || *c == '*';
        if let Some(character) = text.chars().find(bad) {
            return Err(NameError::BadCharacter { character });
        }
        if text.split('/').any(str::is_empty) {
            return Err(NameError::EmptySegment);
        }
        let segments = text.split('/').count();
        if segments > SEGMENTS_MAX {
            return Err(NameError::TooDeep { segments });
        }
        Ok(())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The path without its last segment; `None` at the top.
    pub fn parent(&self) -> Option<Self> {
        self.0.rsplit_once('/').map(|(above, _)| Self(above.into()))
    }

    /// The first segment: the top-level service of an instance.
    pub fn top(&self) -> &str {
        top_of(&self.0)
    }

    /// Whether it is an ancestor of the other.
    pub fn is_above(&self, other: &Self) -> bool {
        other.as_str().strip_prefix(self.as_str()).is_some_and(|rest| rest.starts_with('/'))
    }
}

/// As [`ServiceName::for_peers`].
pub fn for_peers(name: &str) -> Cow<'_, str> {
    if name.contains(SEPARATOR) { name.replacen(SEPARATOR, PEER_SEPARATOR, 1).into() } else { name.into() }
}

pub fn top_of(path: &str) -> &str {
    path.split_once('/').map_or(path, |(top, _)| top)
}

/// A path and its ancestors, deepest first.
pub fn levels(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| path.rsplit_once('/').map(|(above, _)| above))
}

impl Borrow<str> for ServiceName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ServiceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Identifies a host in the cluster: its name, shortened to at most [`HOST_ID_MAX`] bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostId(Arc<str>);

impl HostId {
    /// Returns the id for a name that the caller has checked. A long name becomes its beginning, `~` and a hash of the
    /// whole name. No configured name contains `~`, and passing an id returns it unchanged.
    pub fn new(name: &str) -> Self {
        if name.len() <= HOST_ID_MAX {
            return Self(name.into());
        }
        let hash = format!("~{:016x}", Fnv::of(name.as_bytes()).value());
        let beginning = &name[..name.floor_char_boundary(HOST_ID_MAX - hash.len())];
        Self([beginning, &hash].concat().into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether it shares this allocation. If not, the text may still be equal.
    pub fn shares(&self, letters: &Arc<str>) -> bool {
        Arc::ptr_eq(&self.0, letters)
    }
}

impl From<Arc<str>> for HostId {
    /// Shares the allocation.
    fn from(id: Arc<str>) -> Self {
        Self(id)
    }
}

impl fmt::Display for HostId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Longest host id in bytes. Every gossip exchange lists the ids of all hosts, and 500 must fit in one message.
pub const HOST_ID_MAX: usize = 64;

/// Longest host name in bytes: the limit of DNS, and of node names in Kubernetes.
pub const HOST_NAME_MAX: usize = 253;

/// Longest name in bytes: a digest that carries the name must stay within 300 bytes.
pub const NAME_MAX: usize = 200;

/// Most bytes of a namespace and a plain name, so that the form for peers is within [`NAME_MAX`].
const NAMESPACED_MAX: usize = NAME_MAX - PEER_SEPARATOR.len();

const STRAY_SEPARATOR: NameError = NameError::BadCharacter { character: '*' };

/// Longest fitted name in bytes. A slash, an IPv6 address and a port take 48 more.
const FITTED_MAX: usize = NAME_MAX - 48;

/// Deepest path: every level costs a breaker and a step on each call. Service, region, instance, and one to spare.
pub const SEGMENTS_MAX: usize = 4;

#[cfg(test)]
mod tests;
