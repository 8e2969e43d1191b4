//! How a connection states its namespace, and how the agent's full names, such as `staging*api`, are read.

use crate::wire::HELLO_LEN;

/// Returns why the agent rejects a namespace, if it does. An empty one is none.
#[must_use]
pub fn fault(namespace: &str) -> Option<String> {
    let is_plain = namespace.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    (!is_plain || namespace.len() > 63)
        .then(|| format!("invalid namespace {namespace:?}: expected 1 to 63 of A-Z a-z 0-9 . _ -"))
}

/// Returns the bytes that precede the hello.
pub(crate) fn preface(namespace: &str) -> Result<Vec<u8>, String> {
    match fault(namespace) {
        Some(fault) => Err(fault),
        None => Ok([&NAMESPACE_HELLO[..], &[namespace.len() as u8], namespace.as_bytes()].concat()),
    }
}

/// Returns the namespace of a full name.
#[must_use]
pub fn namespace_of(name: &str) -> Option<&str> {
    name.split_once('*').map(|(namespace, _)| namespace)
}

/// Returns a name without its namespace.
#[must_use]
pub fn plain_of(name: &str) -> &str {
    name.split_once('*').map_or(name, |(_, plain)| plain)
}

/// Announces a namespace. It has the form of a hello.
pub const NAMESPACE_HELLO: [u8; HELLO_LEN] = *b"BRKD\x03\x80\x03\x80";
