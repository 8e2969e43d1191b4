//! Writes the log to standard error from a separate thread.
//!
//! The log's reader may stall or exit, or its disk may fill up. That must not block the single-threaded agent, so lines
//! are dropped when the queue is full.
//!
//! Names and reasons in a line come from other processes and hosts, so control characters are sanitised. Only the log's
//! own colour codes pass through.

use std::borrow::Cow;
use std::io::{self, Write};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use breaker_agent::counters::LOG_LINES_DROPPED;
use breaker_client::text::{visible, visible_json};

use crate::cli::LogFormat;

/// The log thread's handle. Dropping it waits up to a second for queued lines to be written.
pub(crate) struct Log(LogWriter);

/// Queues lines for the log thread.
#[derive(Clone)]
pub(crate) struct LogWriter {
    lines: SyncSender<LogMessage>,
    format: LogFormat,
}

enum LogMessage {
    Text(Vec<u8>),
    /// Asks for a signal once all earlier lines are written.
    Flush(SyncSender<()>),
}

impl Log {
    /// Starts the log thread.
    ///
    /// # Errors
    /// If the thread cannot be spawned.
    pub(crate) fn begin(format: LogFormat) -> io::Result<Self> {
        let (writer, lines) = sync_channel(LINES_MAX);
        thread::Builder::new().name("log".into()).spawn(move || {
            for line in lines {
                match line {
                    // If standard error is closed, there is nowhere else to report to.
                    LogMessage::Text(text) => io::stderr().write_all(&text).unwrap_or_default(),
                    LogMessage::Flush(written) => written.send(()).unwrap_or_default(),
                }
            }
        })?;
        Ok(Self(LogWriter { lines: writer, format }))
    }

    pub(crate) fn writer(&self) -> LogWriter {
        self.0.clone()
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        let (written, all) = sync_channel(1);
        if self.0.lines.try_send(LogMessage::Flush(written)).is_ok() {
            all.recv_timeout(FLUSH_TIMEOUT).unwrap_or_default();
        }
    }
}

impl Write for LogWriter {
    /// Queues the whole line, or drops it if the queue is full.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        let (text, end) = text.strip_suffix('\n').map_or((&*text, ""), |text| (text, "\n"));
        let shown = match self.format {
            LogFormat::Text => visible_but_for_colours(text),
            LogFormat::Json => visible_json(text),
        };
        if self.lines.try_send(LogMessage::Text([shown.as_bytes(), end.as_bytes()].concat())).is_err() {
            LOG_LINES_DROPPED.one();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Sanitises a line but keeps colour codes. These are the logger's own: it has already escaped any in the values.
fn visible_but_for_colours(line: &str) -> Cow<'_, str> {
    let Some((before, rest)) = line.split_once(COLOUR) else { return visible(line) };
    let codes = rest.len() - rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';').len();
    let (codes, rest) = rest.split_at(codes);
    let shown = match rest.strip_prefix('m') {
        Some(rest) => format!("{}{COLOUR}{codes}m{}", visible(before), visible_but_for_colours(rest)),
        None => format!("{}?[{codes}{}", visible(before), visible_but_for_colours(rest)),
    };
    Cow::Owned(shown)
}

/// The start of an ANSI colour code.
const COLOUR: &str = "\u{1b}[";

/// Most queued lines. A mass outage logs several hundred at once.
const LINES_MAX: usize = 1_024;

/// How long the final flush may take. The agent must exit within five seconds.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_stay_and_all_else_that_steers_a_terminal_goes() {
        let line = "\u{1b}[32m INFO\u{1b}[0m \u{202e}pay \u{1b}[2J\u{1b}]0;x\u{7}\r\nforged";
        assert_eq!(visible_but_for_colours(line), "\u{1b}[32m INFO\u{1b}[0m ?pay ?[2J?]0;x???forged");
        assert_eq!(visible_but_for_colours("größe"), "größe");
    }
}
