//! Durations in JSON requests. They may have a fraction, because most languages measure time as a float.

use serde::Deserialize;

/// A number of milliseconds that is not negative.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "f64")]
pub(super) struct Millis(f64);

impl Millis {
    /// Rounds to microseconds. Only zero becomes zero.
    pub(super) fn micros(self) -> u64 {
        // Casting saturates.
        ((self.0 * 1_000.0).round() as u64).max(u64::from(self.0 > 0.0))
    }

    /// Rounds up to whole milliseconds.
    pub(super) fn whole(self) -> u64 {
        self.0.ceil() as u64
    }
}

impl TryFrom<f64> for Millis {
    type Error = String;

    fn try_from(ms: f64) -> Result<Self, String> {
        if ms >= 0.0 { Ok(Self(ms)) } else { Err(format!("expected 0 or more milliseconds, got {ms}")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_that_is_not_negative_is_a_duration() {
        let read = |text| serde_json::from_str::<Millis>(text).ok().map(|ms| (ms.micros(), ms.whole()));
        assert_eq!(read("12"), Some((12_000, 12)));
        assert_eq!(read("12.0"), Some((12_000, 12)));
        assert_eq!(read("12.3"), Some((12_300, 13)));
        assert_eq!(read("0"), Some((0, 0)));
        assert_eq!(read("1e-9"), Some((1, 1)));
        assert_eq!(read("1e300"), Some((u64::MAX, u64::MAX)));
        assert_eq!(read("-0.5"), None);
    }
}
