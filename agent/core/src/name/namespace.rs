//! Namespaces. The *full name* of a service in one is the namespace, `*` and its *plain name*: `staging*api:8080`.
//!
//! No plain name contains `*`, so a full name collides with none. The namespace is part of the first segment, because a
//! segment of its own would be a breaker above all of its services.

use std::sync::Arc;

/// 1 to [`NAMESPACE_MAX`] of `A-Z a-z 0-9 . _ -`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Namespace(Arc<str>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid namespace: expected 1 to {NAMESPACE_MAX} of A-Z a-z 0-9 . _ -")]
pub struct InvalidNamespace;

impl Namespace {
    pub fn parse(text: &str) -> Result<Self, InvalidNamespace> {
        let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        (is_plain && (1..=NAMESPACE_MAX).contains(&text.len())).then(|| Self(text.into())).ok_or(InvalidNamespace)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the full name for a plain one.
    pub fn qualify(&self, plain: &str) -> String {
        [&self.0, SEPARATOR, plain].concat()
    }
}

pub fn namespace_of(name: &str) -> Option<&str> {
    name.split_once(SEPARATOR).map(|(namespace, _)| namespace)
}

/// Returns a name without its namespace.
pub fn plain_of(name: &str) -> &str {
    name.split_once(SEPARATOR).map_or(name, |(_, plain)| plain)
}

pub(super) const SEPARATOR: &str = "*";

/// Releases without namespaces discard a peer's whole message if a name in it has `*`. They accept this
/// noncharacter, which Unicode reserves for a program's internal use. An invisible one would break their `status`.
pub(super) const PEER_SEPARATOR: &str = "\u{fdd0}";

/// The longest namespace in bytes, as in Kubernetes.
pub const NAMESPACE_MAX: usize = 63;
