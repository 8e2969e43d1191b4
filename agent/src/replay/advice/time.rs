//! Times as access logs write them, in milliseconds since 1970.
//!
//! A time without a zone is read as UTC. In a log of local times, a change to summer time therefore shifts all later
//! calls.

use jiff::civil::{Date, date};

/// Parses a time in any of the forms below, up to the year 2200.
pub(super) fn parse(text: &str) -> Option<u64> {
    let ms = match text.as_bytes() {
        [_, b'/', ..] | [_, _, b'/', ..] => of_web_server(text),
        [_, _, _, _, b'-' | b'/', ..] => rfc3339(text),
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

/// `10/Oct/2000:13:55:36 -0700`, as web servers write it; HAProxy adds milliseconds and has no zone.
fn of_web_server(text: &str) -> Option<u64> {
    let (date, time) = text.split_once(':')?;
    let mut date = date.split('/');
    let (day, month, year) = (date.next()?, date.next()?, date.next()?);
    let month = MONTHS.iter().position(|name| name.eq_ignore_ascii_case(month))? as i64 + 1;
    let (clock, zone) = time.split_once(' ').unwrap_or((time, "+0000"));
    millis(year.parse().ok()?, month, day.parse().ok()?, clock, zone)
}

/// `2016-04-15T20:17:00.310Z`, also with a zone such as `+02:00`, and with slashes in the date as Caddy writes it.
fn rfc3339(text: &str) -> Option<u64> {
    let (date, time) = text.split_once(['T', ' '])?;
    let mut date = date.split(['-', '/']).map(|part| part.parse::<i64>().ok());
    let (year, month, day) = (date.next()??, date.next()??, date.next()??);
    let zone = time.find(['Z', 'z', '+', '-', ' ']).unwrap_or(time.len());
    let (clock, zone) = time.split_at(zone);
    millis(year, month, day, clock, zone)
}

fn millis(year: i64, month: i64, day: i64, clock: &str, zone: &str) -> Option<u64> {
    let mut clock = clock.split(':');
    let (hours, minutes) = (clock.next()?.parse::<i64>().ok()?, clock.next()?.parse::<i64>().ok()?);
    let seconds = clock.next()?.parse::<f64>().ok()?;
    let day = Date::new(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?).ok()?;
    if !(0..24).contains(&hours) || !(0..60).contains(&minutes) || !(0.0..61.0).contains(&seconds) {
        return None;
    }
    let ahead = match zone.trim().trim_start_matches(['Z', 'z']) {
        "" | "UTC" | "GMT" => 0,
        zone => {
            let digits: String = zone.chars().filter(char::is_ascii_digit).collect();
            let ahead = digits.get(..2)?.parse::<i64>().ok()? * 60
                + digits.get(2..4).map_or(Some(0), |minutes| minutes.parse::<i64>().ok())?;
            if zone.starts_with('-') { -ahead } else { ahead }
        }
    };
    let minutes = day.duration_since(date(1970, 1, 1)).as_mins() + hours * 60 + minutes - ahead;
    u64::try_from(minutes * 60_000 + (seconds * 1_000.0).round() as i64).ok()
}

/// The year 2200, so that any span between two times fits the core's nanoseconds.
const LATEST_MS: u64 = 7_258_118_400_000;

const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_time_is_read_as_it_was_written(secs in 0_u64..8_000_000_000) {
            let at = std::time::UNIX_EPOCH + std::time::Duration::from_secs(secs);
            let text = humantime::format_rfc3339_seconds(at).to_string();
            prop_assert_eq!(rfc3339(&text), Some(secs * 1_000), "{}", text);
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
        ] {
            assert_eq!(parse(text), Some(971_211_336_500), "{text}");
        }
        for wrong in ["2200-01-01T00:00:00Z", "2000-10-10 20:55:36 CEST", "NaN", "inf", "-5"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn web_servers_write_zones_and_haproxy_milliseconds() {
        assert_eq!(of_web_server("10/Oct/2000:13:55:36 -0700"), Some(971_211_336_000));
        assert_eq!(of_web_server("06/Feb/2009:12:14:14.655"), Some(1_233_922_454_655));
        assert_eq!(rfc3339("2000-10-10T13:55:36-07:00"), Some(971_211_336_000));
        assert_eq!(rfc3339("2000-10-10 20:55:36.5"), Some(971_211_336_500));
        for wrong in ["10/Okt/2000:13:55:36 -0700", "", "99/Oct/2000:13:55:36", "10/Oct/2000:25:55:36 +0000"] {
            assert_eq!(of_web_server(wrong), None, "{wrong}");
        }
    }
}
