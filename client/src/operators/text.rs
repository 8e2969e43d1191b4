//! Makes untrusted text safe to display, and formats durations, shares and counts.
//!
//! Names, reasons and kinds of failures come from other processes and other hosts. An escape sequence in them would drive the
//! terminal of whoever looks, a direction mark would turn the line around, and an invisible character makes one name look like
//! another. Everything that a program of ours prints goes through [`visible`], documents through [`visible_json`].

use std::borrow::Cow;
use std::time::{Duration, SystemTime};

pub use crate::brief::{brief, brief_us};
use crate::name::is_hidden;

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
    fn control_and_invisible_characters_are_replaced() {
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
