//! Errors in a trace, worded for its author. The caller adds the file and line.

use serde_json::Value;

use super::TOKENS_MAX;
use super::limits::{AT_MS_MAX, EXPECTABLE, LINE_MAX, REPEAT_MAX};
use crate::config::yaml::section::one_of;
use crate::config::yaml::tree::quoted;
use crate::core::outcome::KindError;

/// Why a line could not be played. The state is unchanged, except after [`ReplayError::Disappointed`].
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The configuration does not admit the service.
    #[error("{0} is not listed in the configuration (unknown_services: refuse)")]
    Unknown(String),
    /// It is not a step.
    #[error("{0}; expected an object such as {{\"at_ms\": 0, \"op\": \"fail\"}}")]
    NotAStep(#[from] serde_json::Error),
    /// A line needs this key.
    #[error("expected the key {0}; a line is an object such as {{\"at_ms\": 0, \"op\": \"fail\"}}")]
    Missing(&'static str),
    /// There is no such operation.
    #[error("unknown operation {}, expected {list}", quoted(.0), list = one_of(.1))]
    UnknownOperation(String, &'static [&'static str]),
    /// No line has such a key.
    #[error("unknown key {}", quoted(.0))]
    UnknownKey(String),
    /// The key means nothing to this operation.
    #[error("{op} does not accept {key}{}", instead(.takes))]
    MisplacedKey {
        op: &'static str,
        key: String,
        /// The keys it takes.
        takes: &'static [&'static str],
    },
    /// A text is expected there.
    #[error("{key} is {}, expected a quoted string", quoted(&.got.to_string()))]
    NoText {
        key: &'static str,
        /// The value found.
        got: Value,
    },
    /// A number is expected there.
    #[error("{key} is {}, expected a whole number", quoted(&.got.to_string()))]
    NoNumber {
        key: &'static str,
        /// The value found.
        got: Value,
    },
    /// The expectation names no field of the result.
    #[error("unknown expectation expect_{0}; expected one of {list}", list = EXPECTABLE.join(", "))]
    UnknownExpectation(String),
    /// Time went back.
    #[error("at_ms is {at_ms}, before the {before} of an earlier line")]
    TimeWentBack {
        /// The time of this line.
        at_ms: u64,
        /// The time reached before.
        before: u64,
    },
    /// The time is beyond the supported range.
    #[error("at_ms is {0}, expected at most {AT_MS_MAX} (a hundred years)")]
    TooLate(u64),
    /// The token was never asked for.
    #[error("no earlier line defines the token {0:?}")]
    UnknownToken(String),
    /// More names than are remembered.
    #[error("this would be token number {}; the limit is {TOKENS_MAX}, so reuse tokens", TOKENS_MAX + 1)]
    TooManyTokens,
    /// A cancellation has no token.
    #[error("cancel needs the token of an earlier ask")]
    CancelWithoutToken,
    /// Too many repeats, or none.
    #[error("repeat is {0}, expected 1 to {REPEAT_MAX}")]
    Repeat(u64),
    /// The failure kind is invalid.
    #[error("kind: {0}")]
    Kind(#[from] KindError),
    /// The line is too long.
    #[error("the line has {0} bytes, at most {LINE_MAX} are allowed")]
    TooLong(usize),
    /// The result differs from the line's expectation.
    #[error("expected {key} {expected}, got {found}")]
    Disappointed {
        /// The key, without `expect_`.
        key: String,
        /// What the line says.
        expected: Value,
        found: Value,
    },
}

fn instead(takes: &[&str]) -> String {
    if takes.is_empty() { String::new() } else { format!("; it accepts {}", one_of(takes)) }
}
