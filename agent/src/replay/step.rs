//! One line of a trace: what to do, when, how often, and what is expected to follow.
//!
//! Each line is validated before it is played: its length, its numbers, and unknown or misplaced keys, which would
//! otherwise hide typos. A `null` value counts as absent, because programs that export tables fill every column.
//!
//! A `slow` call without `duration_ms` takes 1 ms longer than the policy's `slow_call_duration`.

use serde::Serialize;
use serde_json::{Map, Value};

use super::error::ReplayError;
use super::limits::{AT_MS_MAX, EXPECTABLE, LINE_MAX, REPEAT_MAX};

/// A validated line.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct TraceLine {
    pub(super) step: Step,
    /// Keys of the outcome with the values they are to have.
    pub(super) expectations: Vec<(String, Value)>,
}

/// What to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Step {
    /// Milliseconds since the breaker was created; never less than the line before.
    pub(super) at_ms: u64,
    pub(super) op: Op,
    pub(super) token: Option<String>,
    pub(super) duration_ms: Option<u64>,
    pub(super) kind: Option<String>,
    pub(super) open_ms: Option<u64>,
    pub(super) for_ms: Option<u64>,
    pub(super) repeat: u64,
}

macro_rules! operations {
    ($($op:ident $word:literal [$($key:literal)*])+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
        #[serde(rename_all = "snake_case")]
        pub(super) enum Op {
            $($op,)+
        }

        impl Op {
            fn named(word: &str) -> Option<Self> {
                match word {
                    $($word => Some(Self::$op),)+
                    _ => None,
                }
            }

            fn as_str(self) -> &'static str {
                match self {
                    $(Self::$op => $word,)+
                }
            }

            /// The keys that this operation takes, besides the common ones.
            fn keys(self) -> &'static [&'static str] {
                match self {
                    $(Self::$op => &[$($key),*],)+
                }
            }
        }

        /// What a line can ask for.
        const OPERATIONS: &[&str] = &[$($word),+];
    };
}

operations! {
    Ok "ok" ["token" "duration_ms"]
    Fail "fail" ["token" "duration_ms" "kind"]
    Slow "slow" ["token" "duration_ms"]
    Timeout "timeout" ["token" "duration_ms" "kind"]
    Throttled "throttled" ["token" "duration_ms" "kind"]
    Ignored "ignored" ["token" "duration_ms" "kind"]
    Ask "ask" ["token"]
    Cancel "cancel" ["token"]
    Query "query" []
    State "state" []
    Open "open" ["open_ms"]
    HalfOpen "half_open" []
    Close "close" []
    Reset "reset" []
    ForceOpen "force_open" ["for_ms"]
    Disable "disable" ["for_ms"]
    MetricsOnly "metrics_only" ["for_ms"]
}

impl TraceLine {
    pub(super) fn parse(text: &str) -> Result<Self, ReplayError> {
        if text.len() > LINE_MAX {
            return Err(ReplayError::TooLong(text.len()));
        }
        let (expected, step): (Map<_, _>, Map<_, _>) =
            serde_json::from_str::<Map<String, Value>>(text)?.into_iter().partition(|(key, _)| key.starts_with(EXPECT));
        let expectations = expected.into_iter().map(|(key, value)| (key[EXPECT.len()..].to_owned(), value));
        let expectations: Vec<(String, Value)> = expectations.collect();
        if let Some((key, _)) = expectations.iter().find(|(key, _)| !EXPECTABLE.contains(&key.as_str())) {
            return Err(ReplayError::UnknownExpectation(key.clone()));
        }
        Ok(Self { step: Step::read(&step)?, expectations })
    }
}

impl Step {
    fn read(line: &Map<String, Value>) -> Result<Self, ReplayError> {
        let written = LineFields(line);
        let word = written.text("op")?.ok_or(ReplayError::Missing("op"))?;
        let op = Op::named(&word).ok_or(ReplayError::UnknownOperation(word, OPERATIONS))?;
        written.check_keys(op)?;
        let step = Self {
            at_ms: written.number("at_ms")?.ok_or(ReplayError::Missing("at_ms"))?,
            op,
            token: written.text("token")?,
            duration_ms: written.number("duration_ms")?,
            kind: written.text("kind")?,
            open_ms: written.number("open_ms")?,
            for_ms: written.number("for_ms")?,
            repeat: written.number("repeat")?.unwrap_or(1),
        };
        if step.at_ms > AT_MS_MAX {
            return Err(ReplayError::TooLate(step.at_ms));
        }
        if step.repeat == 0 || step.repeat > REPEAT_MAX {
            return Err(ReplayError::Repeat(step.repeat));
        }
        if step.op == Op::Cancel && step.token.is_none() {
            return Err(ReplayError::CancelWithoutToken);
        }
        Ok(step)
    }
}

/// A line's fields, except its expectations.
struct LineFields<'l>(&'l Map<String, Value>);

impl LineFields<'_> {
    fn check_keys(&self, op: Op) -> Result<(), ReplayError> {
        for (key, value) in self.0 {
            let is_known = OF_ALL.contains(&key.as_str()) || OF_SOME.contains(&key.as_str());
            if !is_known {
                return Err(ReplayError::UnknownKey(key.clone()));
            }
            if !value.is_null() && !OF_ALL.contains(&key.as_str()) && !op.keys().contains(&key.as_str()) {
                return Err(ReplayError::MisplacedKey { op: op.as_str(), key: key.clone(), takes: op.keys() });
            }
        }
        Ok(())
    }

    fn text(&self, key: &'static str) -> Result<Option<String>, ReplayError> {
        match self.0.get(key) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.clone())),
            Some(other) => Err(ReplayError::NoText { key, got: other.clone() }),
        }
    }

    /// A whole number; programs that know only one sort of numbers write `5.0`.
    fn number(&self, key: &'static str) -> Result<Option<u64>, ReplayError> {
        let value = match self.0.get(key) {
            None | Some(Value::Null) => return Ok(None),
            Some(value) => value,
        };
        let whole =
            |number: f64| (number.fract() == 0.0 && (0.0..=EXACT_MAX).contains(&number)).then_some(number as u64);
        let number = value.as_u64().or_else(|| value.as_f64().and_then(whole));
        number.map(Some).ok_or_else(|| ReplayError::NoNumber { key, got: value.clone() })
    }
}

const EXPECT: &str = "expect_";

/// Keys that every line can have.
const OF_ALL: &[&str] = &["at_ms", "op", "repeat"];

/// Keys that belong to some operations.
const OF_SOME: &[&str] = &["token", "duration_ms", "kind", "open_ms", "for_ms"];

/// The limit up to which a float represents every integer exactly: 2^53.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;
