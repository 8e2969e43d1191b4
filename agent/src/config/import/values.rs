//! Reads values as Spring converts them. Each error says what was expected.

use std::time::Duration;

use crate::config::yaml::foreign::letters;
use crate::config::yaml::spelling::iso_duration;

pub(super) type Parsed<T> = Result<T, &'static str>;

pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

pub(super) fn count(text: &str) -> Parsed<u64> {
    text.replace('_', "").parse().or(Err("a whole number"))
}

/// Rounds to three places, which is what a policy accepts.
pub(super) fn number(text: &str) -> Parsed<f64> {
    let number = text.trim_end_matches(['f', 'F', 'd', 'D']).parse::<f64>().ok();
    number.map(|number| (number * 1e3).round() / 1e3).filter(|number| number.is_finite()).ok_or("a number")
}

pub(super) fn switch(text: &str) -> Parsed<bool> {
    match text.to_lowercase().as_str() {
        "true" | "on" | "yes" | "1" => Ok(true),
        "false" | "off" | "no" | "0" => Ok(false),
        _ => Err("true or false"),
    }
}

pub(super) fn is_time_based(text: &str) -> Parsed<bool> {
    match letters(text).as_str() {
        "timebased" => Ok(true),
        "countbased" => Ok(false),
        _ => Err("COUNT_BASED or TIME_BASED"),
    }
}

pub(super) fn state(text: &str) -> Parsed<&'static str> {
    ["open", "closed"].into_iter().find(|state| state.eq_ignore_ascii_case(text)).ok_or("OPEN or CLOSED")
}

/// Reads `5000`, which is in milliseconds, `5s` or `PT5S`.
pub(super) fn duration(text: &str) -> Parsed<Duration> {
    let text = text.trim_start_matches('+').to_lowercase();
    simple_duration(&text).or_else(|| iso_duration(&text)).ok_or("a duration such as 5s, 5000 or PT5S")
}

fn simple_duration(text: &str) -> Option<Duration> {
    let (amount, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let nanos: u64 = match unit {
        "ns" => 1,
        "us" => 1_000,
        "ms" | "" => 1_000_000,
        "s" => SECOND,
        "m" => 60 * SECOND,
        "h" => 3_600 * SECOND,
        "d" => 86_400 * SECOND,
        _ => return None,
    };
    count(amount).ok()?.checked_mul(nanos).map(Duration::from_nanos)
}

const SECOND: u64 = 1_000_000_000;
