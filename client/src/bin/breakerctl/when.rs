//! Reads a time as people copy it from a log, or type it.

use breaker_client::duration;
use jiff::civil::{DateTime, Time};
use jiff::{Timestamp, ToSpan, ZonedDateTime};

/// The times that a user's text can mean, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    pub(crate) from_ms: u64,
    pub(crate) until_ms: u64,
}

pub(crate) fn parse(text: &str) -> Result<Window, String> {
    parse_at(text, &ZonedDateTime::now())
}

/// A time without an offset is in the zone of `now`. Without seconds, it means the whole minute.
fn parse_at(text: &str, now: &ZonedDateTime) -> Result<Window, String> {
    let text = text.trim().trim_matches(['[', ']']).replace(" UTC", "Z");
    let expected = "expected a time such as 14:03, \"2026-12-30 14:03:07\", 2026-12-30T14:03:07Z or \"10m ago\"";
    let (at, has_seconds) = match duration::parse(text.trim_end_matches("ago")) {
        Ok(ago) => (now.timestamp().checked_sub(ago).ok(), ago.as_secs() % 60 > 0),
        Err(_) if text.contains(':') => (absolute(&text, now), has_seconds(&text)),
        Err(_) => (None, false),
    };
    let at = at.ok_or(expected)?;
    if at.as_second() > now.timestamp().as_second() + 1 {
        return Err(format!("{at} is in the future; a time without an offset is in this host's time zone"));
    }
    let from_ms = u64::try_from(at.as_second()).ok().ok_or(expected)? * 1_000;
    let next_second_ms = (now.timestamp().as_second().unsigned_abs() + 1) * 1_000;
    let until_ms = (from_ms + if has_seconds { 1_000 } else { 60_000 }).min(next_second_ms);
    Ok(Window { from_ms, until_ms })
}

fn absolute(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    let in_zone = |at: DateTime| at.to_zoned_datetime(now.time_zone().clone()).ok().map(|at| at.timestamp());
    // Apache and nginx write this format, and `date` and git a space before the offset.
    let with_offset =
        ["%d/%b/%Y:%H:%M:%S %z", "%Y-%m-%d %H:%M:%S%.f %z"].map(|format| Timestamp::strptime(format, text));
    if let Some(at) = with_offset.into_iter().chain([text.parse()]).flatten().next() {
        return Some(at);
    }
    // nginx's error log, and HAProxy.
    let local = ["%Y/%m/%d %H:%M:%S%.f", "%d/%b/%Y:%H:%M:%S%.f"].map(|format| DateTime::strptime(format, text));
    if let Some(at) = std::iter::once(text.parse()).chain(local).flatten().next() {
        return in_zone(at);
    }
    // Syslog omits the year. A time of the next day is a mistaken zone, and not one of last year.
    let in_year = |year: i16| in_zone(DateTime::strptime("%Y %b %e %H:%M:%S%.f", format!("{year} {text}")).ok()?);
    let is_plausible = |at: &Timestamp| at.as_second() <= now.timestamp().as_second() + 86_400;
    if let Some(at) = [now.year(), now.year() - 1].into_iter().filter_map(in_year).find(is_plausible) {
        return Some(at);
    }
    // A time of day is the latest such time.
    let padded = if text.find(':') == Some(1) { format!("0{text}") } else { text.to_owned() };
    let (clock, now) = match padded.strip_suffix('Z') {
        Some(clock) => (clock, now.with_time_zone(jiff::tz::TimeZone::UTC)),
        None => (padded.as_str(), now.clone()),
    };
    let clock: Time = Some(clock).filter(|clock| !clock.contains(['+', '-']))?.parse().ok()?;
    let today = now.with().time(clock).build().ok()?;
    let is_past = today.timestamp().as_second() <= now.timestamp().as_second();
    Some(if is_past { today } else { today.checked_sub(1.day()).ok()? }.timestamp())
}

/// Whether three numbers are joined by colons, as in `14:03:07`.
fn has_seconds(text: &str) -> bool {
    text.as_bytes().windows(4).any(|part| matches!(part, [b':', b'0'..=b'9', b'0'..=b'9', b':']))
}

#[cfg(test)]
mod tests {
    use jiff::tz::{self, TimeZone};

    use super::*;

    fn now() -> ZonedDateTime {
        "2026-12-30T13:30:00Z".parse::<Timestamp>().unwrap().to_zoned_datetime(TimeZone::fixed(tz::offset(1)))
    }

    #[test]
    fn times_are_read_as_logs_and_people_write_them() {
        for (text, from, seconds) in [
            ("14:03", "2026-12-30T13:03:00Z", 60),
            ("9:03:07", "2026-12-30T08:03:07Z", 1),
            ("14:31", "2026-12-29T13:31:00Z", 60),
            ("13:03:07Z", "2026-12-30T13:03:07Z", 1),
            ("13:03 UTC", "2026-12-30T13:03:00Z", 60),
            ("2026-12-29 14:03", "2026-12-29T13:03:00Z", 60),
            ("2026-12-29 14:03:07,512", "2026-12-29T13:03:07Z", 1),
            ("2026/12/29 14:03:07", "2026-12-29T13:03:07Z", 1),
            ("2026-12-29T14:03:07.512Z", "2026-12-29T14:03:07Z", 1),
            ("2026-12-29T14:03-05:00", "2026-12-29T19:03:00Z", 60),
            ("2026-12-29 14:03:07 -0500", "2026-12-29T19:03:07Z", 1),
            ("[29/Dec/2026:14:03:07 +0200]", "2026-12-29T12:03:07Z", 1),
            ("[29/Dec/2026:14:03:07.655]", "2026-12-29T13:03:07Z", 1),
            ("Dec  9 14:03:07", "2026-12-09T13:03:07Z", 1),
            ("Dec 09 14:03:07.123456", "2026-12-09T13:03:07Z", 1),
            ("Dec 31 23:59:00", "2025-12-31T22:59:00Z", 1),
            ("10m ago", "2026-12-30T13:20:00Z", 60),
            ("12s ago", "2026-12-30T13:29:48Z", 1),
            ("14:30", "2026-12-30T13:30:00Z", 1),
            ("2h", "2026-12-30T11:30:00Z", 60),
        ] {
            let from_ms = from.parse::<Timestamp>().unwrap().as_millisecond() as u64;
            assert_eq!(parse_at(text, &now()), Ok(Window { from_ms, until_ms: from_ms + seconds * 1_000 }), "{text}");
        }
    }

    #[test]
    fn other_text_and_future_times_are_refused() {
        for text in ["", "1403", "noon", "25:00", "2026-12-29", "14:03+02:00", "1969-12-31 12:00", "9999999y"] {
            assert!(parse_at(text, &now()).unwrap_err().starts_with("expected a time"), "{text}");
        }
        assert!(parse_at("2026-12-30 15:00", &now()).unwrap_err().contains("in the future"));
    }
}
