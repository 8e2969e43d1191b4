//! What container runtimes, `kubectl`, the journal and syslog put around a log line.
//!
//! The accepted inputs, also when nested: Docker's `json-file`, CRI, `kubectl logs --prefix --timestamps`,
//! `docker logs --timestamps`, `docker compose logs`, syslog (files, RFC 3164 and RFC 5424), `journalctl` (`short`
//! styles and JSON), and JSON with the line in `log` or `message`.

use std::borrow::Cow;

use serde_json::Value;

use super::json::{self, Object};
use crate::replay::LINE_BYTES_MAX;
use crate::replay::advice::time;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wrapper {
    Docker,
    Compose,
    Cri,
    KubectlPrefix,
    Timestamps,
    JournalJson,
    Syslog,
    Collector,
    CaddyConsole,
}

/// The content of a wrapped line.
#[derive(Debug)]
pub(super) enum Unwrapped<'a> {
    /// A line, and how often it was logged.
    Line(Wrapper, Cow<'a, str>, u16),
    /// A piece of a line, which is kept until the rest arrives.
    Piece,
}

/// Removes wrappers from the lines of one file.
#[derive(Debug, Default)]
pub(super) struct Unwrapper {
    /// The pieces of the current lines on standard output and standard error.
    pieces: [String; 2],
}

impl Unwrapper {
    /// Removes the outermost wrapper of a line of text.
    pub(super) fn text<'a>(&mut self, line: &'a str) -> Option<Unwrapped<'a>> {
        let whole = |wrapper, inner| Some(Unwrapped::Line(wrapper, Cow::Borrowed(inner), 1));
        let (first, rest) = line.split_once(' ')?;
        let has_time = first.contains('T') && time::parse(first).is_some();
        if has_time && let Some((stream, is_last, piece)) = cri(rest) {
            Some(self.join(Wrapper::Cri, stream, piece, is_last))
        } else if first.starts_with("[pod/") && first.ends_with(']') {
            whole(Wrapper::KubectlPrefix, rest)
        } else if let Some(object) = caddy_console(line) {
            Some(Unwrapped::Line(Wrapper::CaddyConsole, Cow::Owned(object), 1))
        } else if let Some(message) = syslog(line) {
            let (times, message) = repeated(message).unwrap_or((1, message));
            Some(Unwrapped::Line(Wrapper::Syslog, Cow::Borrowed(message), times))
        } else if has_time {
            whole(Wrapper::Timestamps, rest)
        } else {
            whole(Wrapper::Compose, rest.trim_start().strip_prefix("| ")?)
        }
    }

    /// Returns the line in a JSON object.
    pub(super) fn object<'a>(&mut self, object: &'a Object) -> Option<Unwrapped<'a>> {
        let text = |key| object.get(key).and_then(Value::as_str);
        if let Some(piece) = text("log") {
            // Collectors use the same key and drop the line end, so only a full buffer marks a piece.
            let is_last = piece.ends_with('\n') || piece.len() < DOCKER_PIECE_BYTES;
            let stream = text("stream").unwrap_or_default();
            return Some(self.join(Wrapper::Docker, stream, piece.trim_end_matches(['\r', '\n']), is_last));
        }
        let (wrapper, message) = match object.get("MESSAGE") {
            // The journal exports a message that is not printable UTF-8 as a list of bytes.
            Some(Value::Array(bytes)) => {
                let bytes: Vec<u8> = bytes.iter().filter_map(|byte| u8::try_from(byte.as_u64()?).ok()).collect();
                (Wrapper::JournalJson, Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()))
            }
            Some(message) => (Wrapper::JournalJson, Cow::Borrowed(message.as_str()?)),
            None => (Wrapper::Collector, Cow::Borrowed(text("message")?)),
        };
        Some(Unwrapped::Line(wrapper, message, 1))
    }

    /// Whether a line is waiting for its last piece.
    pub(super) fn has_pieces(&self) -> bool {
        self.pieces.iter().any(|pieces| !pieces.is_empty())
    }

    fn join<'a>(&mut self, wrapper: Wrapper, stream: &str, piece: &'a str, is_last: bool) -> Unwrapped<'a> {
        let pieces = &mut self.pieces[usize::from(stream == "stderr")];
        if is_last && pieces.is_empty() {
            return Unwrapped::Line(wrapper, Cow::Borrowed(piece), 1);
        }
        if pieces.len() <= LINE_BYTES_MAX {
            pieces.push_str(piece);
        }
        if is_last { Unwrapped::Line(wrapper, Cow::Owned(std::mem::take(pieces)), 1) } else { Unwrapped::Piece }
    }
}

impl Wrapper {
    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Docker => "Docker json-file",
            Self::Compose => "Docker Compose output",
            Self::Cri => "CRI log",
            Self::KubectlPrefix => "kubectl --prefix",
            Self::Timestamps => "timestamped lines",
            Self::JournalJson => "journal JSON",
            Self::Syslog => "syslog or journal lines",
            Self::Collector => "JSON messages",
            Self::CaddyConsole => "console encoding",
        }
    }
}

/// Reads `stdout F text` as the stream, whether this is the last piece, and the text.
fn cri(after_time: &str) -> Option<(&str, bool, &str)> {
    let (stream, rest) = after_time.split_once(' ').filter(|(stream, _)| matches!(*stream, "stdout" | "stderr"))?;
    let (tag, piece) = rest.split_once(' ').unwrap_or((rest, ""));
    matches!(tag, "F" | "P").then_some((stream, tag == "F", piece))
}

/// Returns the message of a line in any style of syslog or `journalctl`.
fn syslog(line: &str) -> Option<&str> {
    let priority = line.strip_prefix('<').and_then(|rest| rest.split_once('>'));
    let after_priority = priority.filter(|(number, _)| number.parse::<u8>().is_ok()).map(|(_, rest)| rest);
    if let Some(header) = after_priority.and_then(|rest| rest.strip_prefix("1 ")) {
        // RFC 5424: time, host, program, process id, message id, structured data.
        let rest = header.splitn(6, ' ').nth(5)?;
        let message = rest.strip_prefix("- ").or_else(|| Some(rest.split_once("] ")?.1))?;
        return Some(message.trim_start_matches('\u{feff}'));
    }
    // The styles differ in their times, but all end with a tag such as `nginx[812]:`.
    let tagged = after_priority.unwrap_or(line).split_once(": ").filter(|(header, _)| {
        let is_short = (2..=HEADER_WORDS_MAX).contains(&header.split_whitespace().take(HEADER_WORDS_MAX + 1).count());
        is_short && !header.contains(['"', '{']) && !header.ends_with(':')
    });
    tagged.map(|(_, message)| message).or(after_priority)
}

/// Reads rsyslog's `message repeated 3 times: [ text]`.
fn repeated(message: &str) -> Option<(u16, &str)> {
    let (times, rest) = message.strip_prefix("message repeated ")?.split_once(" times: [")?;
    Some((times.parse().ok()?, rest.strip_suffix(']')?))
}

/// Converts Caddy's columns (time, level, logger, message, other fields) to the object that it would log as JSON.
fn caddy_console(line: &str) -> Option<String> {
    let mut columns = line.splitn(5, '\t');
    let (time, logger) = (columns.next()?, columns.nth(1).filter(|logger| logger.starts_with("http."))?);
    let mut object = json::object(columns.nth(1)?)?;
    object.extend([("ts".to_owned(), time.into()), ("logger".to_owned(), logger.into())]);
    Some(Value::Object(object).to_string())
}

/// Docker splits a line after 16 KiB.
const DOCKER_PIECE_BYTES: usize = 16 * 1024;

/// The words of the longest header, that of `journalctl -o short-full`: day, date, time, zone, host and tag.
const HEADER_WORDS_MAX: usize = 6;
