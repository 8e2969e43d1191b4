//! Makes untrusted text safe to display, and formats durations, shares and counts.
//!
//! Names, reasons and kinds of failures come from other processes and other hosts. An escape sequence in them would drive the
//! terminal of whoever looks, a direction mark would turn the line around, and an invisible character makes one name look like
//! another. Everything that a program of ours prints goes through [`visible`], documents through [`visible_json`].
//!
//! Which characters are invisible is Unicode's property `Default_Ignorable_Code_Point`, and the line separators.

use std::borrow::Cow;
use std::time::{Duration, SystemTime};

/// Replaces each invisible or control character with `?`.
///
/// Joiners stay in the scripts that are written with them. Between the parts of an emoji they are left out: terminals do not
/// agree on how wide a joined one is.
#[must_use]
pub fn visible(text: &str) -> Cow<'_, str> {
    if !text.contains(is_hidden) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        let before = shown.chars().next_back().unwrap_or(' ');
        match c {
            _ if !is_hidden(c) => shown.push(c),
            '\u{200c}' | '\u{200d}' if is_written_with_joiners(before) => shown.push(c),
            '\u{200d}' | '\u{fe0e}' | '\u{fe0f}' if is_symbol(before) => {}
            _ => shown.push('?'),
        }
    }
    Cow::Owned(shown)
}

/// A JSON document with such characters escaped: it looks harmless and means the same.
#[must_use]
pub fn visible_json(document: &str) -> Cow<'_, str> {
    // JSON already escapes lower control characters in strings, and line ends outside strings must stay.
    let is_raw = |c: char| c >= '\u{7f}' && is_hidden(c);
    if !document.contains(is_raw) {
        return Cow::Borrowed(document);
    }
    let mut shown = String::with_capacity(document.len());
    for c in document.chars() {
        if is_raw(c) {
            let units = c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect::<String>();
            shown.push_str(&units);
        } else {
            shown.push(c);
        }
    }
    Cow::Owned(shown)
}

/// A duration in at most seven columns: `250ms`, `1.5s`, `99s`, `1m 59s`, `1h 59m`, `4d 3h`. With two units, the smaller
/// one is rounded to the nearest.
#[must_use]
pub fn brief(ms: u64) -> String {
    let rounded = |unit_ms: u64| ms.saturating_add(unit_ms / 2) / unit_ms;
    let pair = |small: u64, per_large: u64, [large_unit, small_unit]: [char; 2]| match small % per_large {
        0 => format!("{}{large_unit}", small / per_large),
        rest => format!("{}{large_unit} {rest}{small_unit}", small / per_large),
    };
    let seconds = ms / 1_000;
    match seconds {
        0 => format!("{ms}ms"),
        1..60 if ms % 1_000 >= 100 => format!("{seconds}.{}s", ms % 1_000 / 100),
        1..100 => format!("{seconds}s"),
        100..3_600 => pair(rounded(1_000), 60, ['m', 's']),
        3_600..172_800 => pair(rounded(60_000), 60, ['h', 'm']),
        172_800..8_640_000 => pair(rounded(3_600_000), 24, ['d', 'h']),
        8_640_000..86_400_000 => format!("{}d", seconds / 86_400),
        _ => ">999d".to_owned(),
    }
}

/// Like [`brief`], for microseconds.
#[must_use]
pub fn brief_us(us: u64) -> String {
    match us {
        0..1_000 => format!("{us}us"),
        1_000..10_000 if us % 1_000 >= 100 => format!("{}.{}ms", us / 1_000, us % 1_000 / 100),
        _ => brief(us / 1_000),
    }
}

/// A share in at most five columns, rounded down so that only the whole is `100%`; `-` where it is undefined.
#[must_use]
pub fn percent(ppm: Option<u32>) -> String {
    match ppm {
        None => "-".to_owned(),
        Some(0) => "0%".to_owned(),
        Some(1..1_000) => "<0.1%".to_owned(),
        Some(ppm @ 1_000..100_000) if ppm / 1_000 % 10 != 0 => format!("{}.{}%", ppm / 10_000, ppm / 1_000 % 10),
        Some(ppm) => format!("{}%", ppm / 10_000),
    }
}

/// A count with its noun: `1 host`, `2 hosts`.
#[must_use]
pub fn plural(count: u64, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}

/// The time `ago_ms` before `now` in RFC 3339, to the second.
#[must_use]
pub fn time_ago(now: SystemTime, ago_ms: u64) -> String {
    let at = now.checked_sub(Duration::from_millis(ago_ms)).unwrap_or(SystemTime::UNIX_EPOCH);
    humantime::format_rfc3339_seconds(at.max(SystemTime::UNIX_EPOCH)).to_string()
}

pub(crate) fn is_hidden(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
            | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
            | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}'
            | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}

/// The scripts from Arabic to Myanmar and from Khmer to Vedic, and those of the same families further on.
fn is_written_with_joiners(c: char) -> bool {
    matches!(c, '\u{600}'..='\u{109f}' | '\u{1780}'..='\u{1cff}' | '\u{a800}'..='\u{abff}')
}

/// Arrows, signs and pictures.
fn is_symbol(c: char) -> bool {
    matches!(c, '\u{a9}' | '\u{ae}' | '\u{203c}'..='\u{2bff}' | '\u{3030}'..='\u{303d}' | '\u{1f000}'..='\u{1faff}')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_could_drive_a_terminal_or_mislead_its_reader_is_replaced() {
        assert_eq!(visible("a\u{1b}[31mb\u{202e}c\nd\u{9b}e\u{7f}"), "a?[31mb?c?d?e?");
        for hidden in ['\u{ad}', '\u{61c}', '\u{180e}', '\u{200b}', '\u{200d}', '\u{2066}', '\u{feff}', '\u{e0041}'] {
            assert_eq!(visible(&format!("pay{hidden}ments")), "pay?ments", "{hidden:?}");
        }
    }

    #[test]
    fn every_script_stays_as_it_is() {
        for text in [
            "zahlung/größe",
            "cafe\u{301}",
            "บริการชำระ",
            "भुगतान",
            "الدفع",
            "한국",
            "می\u{200c}خواهم",
            "क्\u{200d}ष",
            "🇩🇪",
        ] {
            assert_eq!(visible(text), text);
        }
        assert_eq!(visible("👩\u{200d}🔬 ❤\u{fe0f} 👁\u{fe0f}\u{200d}🗨\u{fe0f}"), "👩🔬 ❤ 👁🗨");
    }

    #[test]
    fn a_document_means_the_same_and_hides_nothing() {
        let names = ["\u{202e}payments", "a\u{9b}31m", "tag\u{e0041}", "two\nlines", "größe"];
        let document = serde_json::to_string(&names).unwrap() + "\n";
        let shown = visible_json(&document);
        assert_eq!(shown, "[\"\\u202epayments\",\"a\\u009b31m\",\"tag\\udb40\\udc41\",\"two\\nlines\",\"größe\"]\n");
        assert_eq!(serde_json::from_str::<Vec<String>>(&shown).unwrap(), names);
    }

    proptest! {
        #[test]
        fn nothing_hidden_comes_through_but_joiners(text in any::<String>()) {
            let is_joiner = |c: char| matches!(c, '\u{200c}' | '\u{200d}');
            let left: String = visible(&text).chars().filter(|c| is_hidden(*c) && !is_joiner(*c)).collect();
            prop_assert_eq!(left, "");
            let raw: String = visible_json(&text).chars().filter(|c| *c >= '\u{7f}' && is_hidden(*c)).collect();
            prop_assert_eq!(raw, "");
        }
    }
}
