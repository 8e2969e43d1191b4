//! Times as access logs write them, in milliseconds since 1970.
//!
//! A time without a zone is read as UTC. In a log of local times, a change to summer time therefore shifts all later
//! calls.

use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::Offset;

/// Parses a time in any of the forms below, up to the year 2200.
pub(super) fn parse(text: &str) -> Option<u64> {
    let ms = match text.as_bytes() {
        [_, b'/', ..] | [_, _, b'/', ..] => dated(text, &[WEB_SERVER]),
        [_, _, _, _, b'-' | b'/', ..] => dated(text, &YEAR_FIRST),
        _ => since_1970(text.parse().ok()?),
    };
    ms.filter(|ms| *ms < LATEST_MS)
}

/// Seconds, milliseconds, microseconds or nanoseconds, told apart by their magnitude.
fn since_1970(number: f64) -> Option<u64> {
    let ms = match number {
        ..1e11 => number * 1e3,
        1e11..1e14 => number,
        1e14..1e17 => number / 1e3,
        _ => number / 1e6,
    };
    (ms.is_finite() && ms > 0.0).then_some(ms.round() as u64)
}

/// Reads a date and time in one of these formats, and the zone after it.
fn dated(text: &str, formats: &[&str]) -> Option<u64> {
    let (time, length) = formats.iter().find_map(|format| BrokenDownTime::parse_prefix(format, text).ok())?;
    let at = offset(text.get(length..)?)?.to_timestamp(time.to_datetime().ok()?).ok()?;
    u64::try_from((at.as_nanosecond() + 500_000).div_euclid(1_000_000)).ok()
}

/// Reads `Z`, `UTC`, `-0700`, `+02:00` or `+02`. Go and Java append the zone's name to an offset.
fn offset(zone: &str) -> Option<Offset> {
    let zone = zone.trim();
    if matches!(zone, "" | "Z" | "z" | "UTC" | "GMT") {
        return Some(Offset::UTC);
    }
    let is_name = |c: char| c.is_alphabetic() || c == '[';
    let number = zone.trim_start_matches("UTC").trim_start_matches("GMT").split(is_name).next()?.trim();
    ["%z", "%:::z"].iter().find_map(|format| BrokenDownTime::parse(format, number).ok()?.offset())
}

/// `10/Oct/2000:13:55:36`; HAProxy adds milliseconds.
const WEB_SERVER: &str = "%d/%b/%Y:%T%.f";

/// RFC 3339, also with a space, and with slashes as Caddy writes it.
const YEAR_FIRST: [&str; 3] = ["%FT%T%.f", "%F %T%.f", "%Y/%m/%d %T%.f"];

/// The year 2200, so that any span between two times fits the core's nanoseconds.
const LATEST_MS: u64 = 7_258_118_400_000;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_time_is_read_as_it_was_written(secs in 0..LATEST_MS / 1_000) {
            let at = std::time::UNIX_EPOCH + std::time::Duration::from_secs(secs);
            let text = humantime::format_rfc3339_seconds(at).to_string();
            prop_assert_eq!(parse(&text), Some(secs * 1_000), "{}", text);
        }

        #[test]
        fn no_text_panics(text in "\\PC{0,40}") {
            let _ = parse(&text);
        }
    }

    #[test]
    fn every_form_gives_the_same_time() {
        for text in [
            "971211336.5",
            "971211336500",
            "971211336500000",
            "971211336500000000",
            "2000/10/10 20:55:36.500",
            "2000-10-10 22:55:36.5 +02",
            "2000-10-10 20:55:36.5 UTC",
            "2000-10-10 22:55:36.5 +0200 CEST",
            "2000-10-10T22:55:36.5+02:00[Europe/Paris]",
            "2000-10-11T02:25:36.499900+0530",
        ] {
            assert_eq!(parse(text), Some(971_211_336_500), "{text}");
        }
        for wrong in
            ["2200-01-01T00:00:00Z", "2000-10-10 20:55:36 CEST", "2000-10-10 20:55:36 +05 30", "NaN", "inf", "-5"]
        {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn web_servers_write_zones_and_haproxy_milliseconds() {
        assert_eq!(parse("10/Oct/2000:13:55:36 -0700"), Some(971_211_336_000));
        assert_eq!(parse("06/Feb/2009:12:14:14.655"), Some(1_233_922_454_655));
        assert_eq!(parse("2000-10-10T13:55:36-07:00"), Some(971_211_336_000));
        assert_eq!(parse("2000-10-10 20:55:36.5"), Some(971_211_336_500));
        for wrong in ["10/Okt/2000:13:55:36 -0700", "", "99/Oct/2000:13:55:36", "10/Oct/2000:25:55:36 +0000"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
