//! Parses durations such as `250ms`, `1m 30s` and `2h`.
//!
//! `M` is refused: the parser reads it as months, but a user who types `5M` means five minutes.

use std::time::Duration;

/// Reads a duration.
///
/// # Errors
/// A message for the user if the text is not a duration.
pub fn parse(text: &str) -> Result<Duration, String> {
    let digit_before_month = |(at, _): (usize, &str)| text[..at].trim_end().ends_with(|c: char| c.is_ascii_digit());
    let is_unit = |(at, _): &(usize, &str)| !text[at + 1..].starts_with(char::is_alphabetic);
    if text.match_indices('M').filter(is_unit).any(digit_before_month) {
        return Err("M could mean minutes or months: use m for minutes, or d for days".to_owned());
    }
    humantime::parse_duration(text.trim()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_m_that_could_be_a_month_is_refused() {
        for text in ["5M", "5 M", "1h 5M", "5M 3s"] {
            assert!(parse(text).unwrap_err().contains("minutes or months"), "{text}");
        }
    }

    #[test]
    fn parse_accepts_common_durations_and_refuses_others() {
        for (text, seconds) in
            [("5m", 300), ("1m 30s", 90), ("90s", 90), (" 2h ", 7_200), ("2000ms", 2), ("1d", 86_400)]
        {
            assert_eq!(parse(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for text in ["", "5", "s", "5 parsecs", "-1s", "99999999999999999999y"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
