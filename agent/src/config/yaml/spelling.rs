//! Parses and formats durations, percentages and decimal numbers, in our notation and in those of other programs.

use std::time::Duration;

use crate::core::policy::Rate;

/// `1h30m`.
pub(crate) fn duration_text(duration: Duration) -> String {
    humantime::format_duration(duration).to_string().replace(' ', "")
}

/// Converts a .NET (`00:00:30`) or ISO 8601 (`PT30S`) duration to our notation.
pub(crate) fn other_duration(text: &str) -> Option<String> {
    let number = |part: &str| part.parse::<u64>().ok().filter(|_| part.bytes().all(|b| b.is_ascii_digit()));
    let seconds = if let Some(iso) = text.strip_prefix("PT") {
        let (mut rest, mut seconds) = (iso, 0_u64);
        for (unit, length) in [('H', 3_600), ('M', 60), ('S', 1)] {
            if let Some((count, behind)) = rest.split_once(unit) {
                seconds = seconds.checked_add(number(count)?.checked_mul(length)?)?;
                rest = behind;
            }
        }
        rest.is_empty().then_some(seconds)?
    } else {
        let parts = text.split(':').map(number).collect::<Option<Vec<_>>>()?;
        let [hours, minutes, seconds] = parts[..] else { return None };
        hours.checked_mul(3_600)?.checked_add(minutes.checked_mul(60)?)?.checked_add(seconds)?
    };
    Some(duration_text(Duration::from_secs(seconds)))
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
