//! Settings with a unit: durations `30s`, rates `12.5%`, multipliers `1.5`.
//!
//! Units are never guessed. A bare `30` is no duration and `50` is no percentage; the error says what to write.
//! Rates and multipliers are read as integers (parts per million, thousandths), never through a float: `0.1%` is
//! exactly 1,000 parts per million, and a policy compares in integers.

use std::time::Duration;

use crate::core::policy::Rate;

use super::setting::{ScalarSetting, Shown, Wrong};
use super::spelling::{as_percentage, decimal, duration_text, other_duration};
use super::tree::{Scalar, ScalarKind};

impl ScalarSetting for Duration {
    fn expected() -> String {
        "a duration such as 30s".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let text = scalar.text.as_str();
        if let Some(here) = other_duration(text) {
            return Err(Wrong::Because(format!("write {here}")));
        }
        if scalar.kind == ScalarKind::Number || text.bytes().all(|b| b.is_ascii_digit()) {
            return Err(Wrong::Because(format!("it needs a unit: {text}s or {text}ms")));
        }
        let duration = breaker_client::duration::parse(text)
            .map_err(|why| if text.contains('M') { Wrong::Because(why) } else { Wrong::Else })?;
        if duration.is_zero() {
            return Err(Wrong::Because("it must be greater than zero".to_owned()));
        }
        if duration > DURATION_MAX {
            return Err(Wrong::Because("at most a year".to_owned()));
        }
        Ok(duration)
    }

    fn shown(&self) -> Shown {
        Shown::Plain(duration_text(*self))
    }
}

/// A duration within inclusive bounds, which are given in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Between<const MIN_MS: u64, const MAX_MS: u64>(pub(crate) Duration);

impl<const MIN_MS: u64, const MAX_MS: u64> ScalarSetting for Between<MIN_MS, MAX_MS> {
    fn expected() -> String {
        let text = |ms| duration_text(Duration::from_millis(ms));
        format!("a duration from {} to {}", text(MIN_MS), text(MAX_MS))
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let duration = Duration::parse(scalar)?;
        let bounds = Duration::from_millis(MIN_MS)..=Duration::from_millis(MAX_MS);
        if bounds.contains(&duration) { Ok(Self(duration)) } else { Err(Wrong::Else) }
    }

    fn shown(&self) -> Shown {
        ScalarSetting::shown(&self.0)
    }
}

/// A bound of [`Between`].
pub(crate) const fn millis(duration: Duration) -> u64 {
    duration.as_secs() * 1_000 + duration.subsec_millis() as u64
}

impl ScalarSetting for Rate {
    fn expected() -> String {
        "a percentage from 0% to 100% such as 50%".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let text = scalar.text.as_str();
        if scalar.kind == ScalarKind::Number || decimal(text, 4).is_some() {
            // 0.5 is ambiguous: 50% in most programs, or 0.5% without its sign.
            let part = as_percentage(text).filter(|part| text.contains('.') || part == "100%");
            return Err(Wrong::Because(match part {
                Some(part) => format!("write {part} for that fraction of the calls, or {text}% for that percentage"),
                None => format!("it needs a percent sign: {text}%"),
            }));
        }
        let number = text.strip_suffix('%').ok_or(Wrong::Else)?.trim_end();
        let ppm = decimal(number, 4).ok_or_else(|| match decimal(&number.replacen(',', ".", 1), 4) {
            Some(_) => Wrong::Because(format!("use a decimal point: {}%", number.replacen(',', ".", 1))),
            None => Wrong::Else,
        })?;
        u32::try_from(ppm).ok().and_then(Self::from_ppm).ok_or(Wrong::Else)
    }

    fn shown(&self) -> Shown {
        Shown::Plain(self.to_string().replace(' ', ""))
    }
}

/// The factor by which the time in Open grows with each trip, in thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Multiplier(pub(crate) u32);

impl ScalarSetting for Multiplier {
    fn expected() -> String {
        "a number from 1 to 100 such as 1.5".to_owned()
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let milli = decimal(&scalar.text, 3).and_then(|milli| u32::try_from(milli).ok());
        match milli {
            Some(milli) if (1_000..=100_000).contains(&milli) => Ok(Self(milli)),
            _ => Err(Wrong::Else),
        }
    }

    fn shown(&self) -> Shown {
        let text = format!("{}.{:03}", self.0 / 1_000, self.0 % 1_000);
        Shown::Plain(text.trim_end_matches('0').trim_end_matches('.').to_owned())
    }
}

/// Longest duration: humantime's year. The core's clock supports no more; use `off` for longer.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(31_557_600);
