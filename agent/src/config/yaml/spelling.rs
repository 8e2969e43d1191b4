//! Parses and formats durations, percentages and decimal numbers, in our notation and in those of other programs.

use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::temporal::SpanParser;

use crate::core::policy::Rate;

/// `1h30m`.
pub(crate) fn duration_text(duration: Duration) -> String {
    humantime::format_duration(duration).to_string().replace(' ', "")
}

/// Converts a .NET (`00:00:30`) or ISO 8601 (`PT30S`) duration to our notation.
pub(crate) fn other_duration(text: &str) -> Option<String> {
    iso_duration(text).or_else(|| dotnet_duration(text)).map(duration_text)
}

/// Reads `PT30S` or `P1DT12H`. Months and years have no fixed length, and are refused.
pub(crate) fn iso_duration(text: &str) -> Option<Duration> {
    let span = SpanParser::new().parse_span(text).ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
}

fn dotnet_duration(text: &str) -> Option<Duration> {
    let number = |part: &str| part.parse::<u64>().ok().filter(|_| part.bytes().all(|b| b.is_ascii_digit()));
    let [hours, minutes, seconds] = text.split(':').map(number).collect::<Option<Vec<_>>>()?[..] else { return None };
    hours.checked_mul(3_600)?.checked_add(minutes.checked_mul(60)?)?.checked_add(seconds).map(Duration::from_secs)
}

/// `0.5` is `50%`; nothing if it is no part of a whole.
pub(crate) fn as_percentage(fraction: &str) -> Option<String> {
    let ppm = decimal(fraction, 6).and_then(|ppm| Rate::from_ppm(u32::try_from(ppm).ok()?))?;
    Some(ppm.to_string().replace(' ', ""))
}

/// `12.5` with 3 places is 12,500; nothing if it is no such number, or has more places.
pub(crate) fn decimal(text: &str, places: usize) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    if !digits(whole) || !digits(fraction) || fraction.len() > places {
        return None;
    }
    let scale = 10_u64.checked_pow(u32::try_from(places).ok()?)?;
    let fraction: u64 = format!("{fraction:0<places$}").parse().ok()?;
    whole.parse::<u64>().ok()?.checked_mul(scale)?.checked_add(fraction)
}
