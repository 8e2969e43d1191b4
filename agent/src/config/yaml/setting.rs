//! The types of setting values: how each is parsed and displayed.
//!
//! Every kind of value is a type with one `expected` text, so that each wrong value is answered with what to write.
//! What is shown can be read back: `config show` prints a file that loads to the same values.
//!
//! Numbers and switches may be quoted, because templates quote every value. Durations and rates are in `unit`, words of policies in
//! `policy/keywords`.

use std::path::PathBuf;

use crate::core::policy::COUNT_SIZE_MAX;

use super::error::{Findings, Position};
use super::lookalike::{found_in, misquoted};
use super::section::{Found, Section};
use super::tree::{Node, Scalar, ScalarKind, Value, quoted};

/// A value that can be written under a key.
pub(crate) trait Setting: Sized {
    /// Parses the value, reporting errors to `findings`.
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self>;

    /// Returns the value for display.
    fn shown(&self) -> Shown;
}

/// A setting that is a single YAML scalar.
pub(crate) trait ScalarSetting: Sized {
    /// What to write: `a duration such as 30s`.
    fn expected() -> String;

    fn parse(scalar: &Scalar) -> Result<Self, Wrong>;

    /// Returns the value for display.
    fn shown(&self) -> Shown;
}

/// Why a scalar is invalid, with or without a specific reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Wrong {
    Else,
    Because(String),
}

/// A value as it is shown.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Shown {
    Nothing,
    Number(u64),
    Flag(bool),
    /// A word of ours, such as `30s` or `off`: never needs quotes.
    Plain(String),
    /// A text of the user's.
    Text(String),
    /// Texts of the user's.
    List(Vec<String>),
    /// Anything, as JSON.
    Json(serde_json::Value),
}

impl<T: ScalarSetting> Setting for T {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        let Value::Scalar(scalar) = &found.node.value else {
            found.refuse(findings, &T::expected());
            return None;
        };
        match T::parse(scalar) {
            Ok(value) => Some(value),
            Err(wrong) => {
                found.complain(findings, wrong.message_for::<T>(&scalar.text));
                None
            }
        }
    }

    fn shown(&self) -> Shown {
        ScalarSetting::shown(self)
    }
}

impl Section<'_> {
    /// Returns a key's setting and position, or `None` if it is absent or invalid. An invalid one is reported.
    pub(crate) fn read<T: Setting>(&self, key: &str, findings: &mut Findings) -> Option<(T, Position)> {
        let found = self.found(key)?;
        Some((T::read(&found, findings)?, found.position()))
    }
}

/// Parses the value of a flag or variable.
pub(crate) fn parse_outside<T: ScalarSetting>(text: &str) -> Result<T, String> {
    let node = Node::word(text);
    let Value::Scalar(scalar) = &node.value else { return Err(T::expected()) };
    T::parse(scalar).map_err(|wrong| wrong.message_for::<T>(text))
}

impl Wrong {
    /// Formats the expected and the actual value, with the specific reason or any lookalike character.
    fn message_for<T: ScalarSetting>(self, text: &str) -> String {
        let reason = match self {
            Self::Else => found_in(text).map(|odd| format!("it has {odd}")),
            Self::Because(reason) => Some(reason),
        };
        let because = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
        format!("expected {}, got {}{because}", T::expected(), quoted(text))
    }
}

/// A condition or limit that can be turned off.
impl<T: ScalarSetting> ScalarSetting for Option<T> {
    fn expected() -> String {
        format!("{} or off", T::expected())
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        match (scalar.kind, scalar.text.as_str()) {
            (ScalarKind::Bool(false), _) | (ScalarKind::Text, "off") => Ok(None),
            _ => T::parse(scalar).map(Some),
        }
    }

    fn shown(&self) -> Shown {
        self.as_ref().map_or(Shown::Plain("off".to_owned()), T::shown)
    }
}

/// A whole number from 1 to `MAX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Count<const MAX: u64>(pub(crate) u64);

/// A number of calls in a window of time.
pub(crate) type Calls = Count<CALLS_MAX>;

/// A number of calls with a lower maximum, for settings where each call has a cost.
pub(crate) type FewCalls = Count<{ COUNT_SIZE_MAX as u64 }>;

impl<const MAX: u64> ScalarSetting for Count<MAX> {
    fn expected() -> String {
        format!("a whole number from 1 to {MAX}")
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let plain = scalar.text.bytes().all(|b| b.is_ascii_digit()) && !scalar.text.starts_with('0');
        match scalar.text.parse() {
            Ok(number) if plain && number <= MAX => Ok(Self(number)),
            _ => Err(Wrong::Else),
        }
    }

    fn shown(&self) -> Shown {
        Shown::Number(self.0)
    }
}

impl ScalarSetting for bool {
    fn expected() -> String {
        "true or false".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        match (scalar.kind, scalar.text.as_str()) {
            (ScalarKind::Bool(flag), _) => Ok(flag),
            (_, "true" | "on") => Ok(true),
            (_, "false" | "off") => Ok(false),
            _ => Err(Wrong::Else),
        }
    }

    fn shown(&self) -> Shown {
        Shown::Flag(*self)
    }
}

/// The path of a file.
pub(crate) struct FilePath(pub(crate) PathBuf);

impl ScalarSetting for FilePath {
    fn expected() -> String {
        "the path of a file".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let fits = !scalar.text.is_empty() && !scalar.text.contains('\0');
        if fits && scalar.kind == ScalarKind::Text { Ok(Self(PathBuf::from(&scalar.text))) } else { Err(Wrong::Else) }
    }

    fn shown(&self) -> Shown {
        Shown::Text(self.0.display().to_string())
    }
}

/// The words of a list with their positions.
pub(crate) fn texts<'a>(
    found: &Found<'a>,
    max: usize,
    expected: &str,
    findings: &mut Findings,
) -> Option<Vec<(Found<'a>, &'a str)>> {
    let Value::List(items) = &found.node.value else {
        found.refuse(findings, expected);
        return None;
    };
    if items.len() > max {
        found.complain(findings, format!("at most {max} items, got {}", items.len()));
        return None;
    }
    let mut texts = Vec::new();
    for node in items {
        let item = Found { key: found.key.clone(), node };
        match &node.value {
            Value::Scalar(scalar) => match misquoted(&scalar.text).filter(|_| !scalar.quoted) {
                Some(odd) => item.complain(findings, format!("{} has {odd}", quoted(&scalar.text))),
                None => texts.push((item, scalar.text.as_str())),
            },
            Value::Nothing | Value::List(_) | Value::Map(_) => item.refuse(findings, "a word"),
        }
    }
    Some(texts)
}

/// Settings that are one word of several.
macro_rules! one_word_of {
    ($($type:ty { $($word:literal => $value:expr),+ })+) => { $(
        impl ScalarSetting for $type {
            fn expected() -> String {
                one_of(&[$($word),+])
            }

            fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
                // Tools that read YAML 1.1, such as Helm, rewrite `on` and `off` as booleans.
                let word = match scalar.text.as_str() {
                    "true" => "on",
                    "false" => "off",
                    word => word,
                };
                match word {
                    $($word => Ok($value),)+
                    _ => Err(Wrong::Else),
                }
            }

            fn shown(&self) -> Shown {
                let words = [$(($word, $value)),+];
                let word = words.into_iter().find(|(_, value)| value == self).map_or("", |(word, _)| word);
                Shown::Plain(word.to_owned())
            }
        }
    )+ };
}
pub(crate) use one_word_of;

/// Most calls a threshold can ask for: a thousand million in one window is more than a host makes.
pub(crate) const CALLS_MAX: u64 = 1_000_000_000;
