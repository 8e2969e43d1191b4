//! Small texts that fit: widths, elisions, figures. Pure.
//!
//! Widths are what terminals take for each character by itself, as Unicode's tables have them: combining marks nothing, most
//! of East Asia and the emojis two columns.

pub use crate::text::{brief, brief_us, percent, plural, time_ago};
use crate::wire::State;
use unicode_width::UnicodeWidthChar;

/// The state as people write it, which is also how the command line's verbs are written.
pub fn state(state: State) -> &'static str {
    match state {
        State::Closed => "closed",
        State::Open => "open",
        State::HalfOpen => "half-open",
        State::ForcedOpen => "forced-open",
        State::Disabled => "disabled",
        State::MetricsOnly => "metrics-only",
        State::Ramping => "ramping",
    }
}

/// Columns the text takes at most.
pub fn width(text: &str) -> usize {
    text.chars().map(char_width).sum()
}

fn char_width(c: char) -> usize {
    c.width().unwrap_or(0)
}

/// The text in at most `room` columns, with the middle left out where it is too long: names differ at both ends.
pub fn elide(text: &str, room: usize) -> String {
    if width(text) <= room {
        return text.to_owned();
    }
    let Some(kept) = room.checked_sub(1) else { return String::new() };
    let mut tail = take(text.chars().rev(), kept / 2);
    // A mark whose letter has no room any more.
    while tail.last().is_some_and(|c| char_width(*c) == 0) {
        tail.pop();
    }
    let head = take(text.chars(), kept - tail.iter().copied().map(char_width).sum::<usize>());
    head.iter().chain(&['…']).chain(tail.iter().rev()).collect()
}

/// The text in at most `room` columns, cut at the end.
pub fn cut(text: &str, room: usize) -> String {
    if width(text) <= room {
        return text.to_owned();
    }
    let Some(kept) = room.checked_sub(1) else { return String::new() };
    take(text.chars(), kept).into_iter().chain(['…']).collect()
}

fn take(chars: impl Iterator<Item = char>, room: usize) -> Vec<char> {
    let mut used = 0;
    chars
        .take_while(|&c| {
            used += char_width(c);
            used <= room
        })
        .collect()
}

/// The words of the text in lines of at most `room` columns (at least two, a wide character's), longer words broken.
pub fn wrap(text: &str, room: usize) -> Vec<String> {
    let room = room.max(2);
    let mut lines = vec![String::new()];
    for word in text.split(' ').filter(|word| !word.is_empty()) {
        let line = lines.last_mut().expect("invariant: there is always a line");
        if line.is_empty() {
            push_broken(&mut lines, word, room);
        } else if width(line) + 1 + width(word) <= room {
            line.push(' ');
            line.push_str(word);
        } else {
            lines.push(String::new());
            push_broken(&mut lines, word, room);
        }
    }
    lines
}

/// Puts a word on the last line, which is empty, and as many more as it takes.
fn push_broken(lines: &mut Vec<String>, word: &str, room: usize) {
    for c in word.chars() {
        if lines.last().is_some_and(|line| width(line) + char_width(c) > room) {
            lines.push(String::new());
        }
        lines.last_mut().expect("invariant: there is always a line").push(c);
    }
}

/// A count in at most five columns, rounded down: `99999`, `123k`, `45.6M`.
pub fn count(n: u64) -> String {
    const UNITS: [(u64, char); 6] = [
        (1_000_000_000_000_000_000, 'E'),
        (1_000_000_000_000_000, 'P'),
        (1_000_000_000_000, 'T'),
        (1_000_000_000, 'G'),
        (1_000_000, 'M'),
        (1_000, 'k'),
    ];
    let unit = UNITS.into_iter().find(|&(size, _)| n >= 100_000 && n >= size);
    let Some((size, letter)) = unit else { return n.to_string() };
    match (n / size, n % size / (size / 10)) {
        (whole @ ..100, tenths @ 1..) => format!("{whole}.{tenths}{letter}"),
        (whole, _) => format!("{whole}{letter}"),
    }
}

#[cfg(test)]
mod tests;
