//! Shows on standard error how far a long read has come.

use std::io::{self, IsTerminal, Read, Write};
use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;

/// The progress through one or more files.
pub(crate) struct Progress {
    read: u64,
    /// `None` if a file has no size, as a pipe has none.
    total: Option<u64>,
    next: Instant,
    is_terminal: bool,
    is_shown: bool,
}

/// A source whose reads count as progress.
pub(crate) struct Counted<'p, R> {
    source: R,
    progress: &'p mut Progress,
}

impl Progress {
    pub(crate) fn of(files: &[&Path]) -> Self {
        let size = |file: &&Path| file.metadata().ok().filter(std::fs::Metadata::is_file).map(|file| file.len());
        let (total, is_terminal) = (files.iter().map(size).sum(), io::stderr().is_terminal());
        Self { read: 0, total, next: Instant::now() + QUIET_FOR, is_terminal, is_shown: false }
    }

    pub(crate) fn counting<R: Read>(&mut self, source: R) -> Counted<'_, R> {
        Counted { source, progress: self }
    }

    fn advance(&mut self, bytes: usize) {
        self.read += bytes as u64;
        let now = Instant::now();
        if now < self.next {
            return;
        }
        let megabytes = |bytes: u64| bytes as f64 / 1e6;
        let mut line = format!("reading: {:.1} MB", megabytes(self.read));
        if let Some(total) = self.total.filter(|total| *total >= self.read.max(1)) {
            line += &format!(" of {:.1} MB ({} %)", megabytes(total), self.read * 100 / total);
        }
        let (start, end, every) = if self.is_terminal { (CLEAR_LINE, "", REDRAW_EVERY) } else { ("", "\n", LOG_EVERY) };
        (self.next, self.is_shown) = (now + every, true);
        // The work goes on if standard error is closed.
        write!(io::stderr(), "{start}{line}{end}").ok();
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_terminal && self.is_shown {
            write!(io::stderr(), "{CLEAR_LINE}").ok();
        }
    }
}

impl<R: Read> Read for Counted<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.source.read(buffer).inspect(|bytes| self.progress.advance(*bytes))
    }
}

const CLEAR_LINE: &str = "\r\x1b[K";

/// A shorter read shows nothing.
const QUIET_FOR: Duration = Duration::from_secs(1);

/// Often enough to look alive in a terminal.
const REDRAW_EVERY: Duration = Duration::from_millis(250);

/// Rarely enough not to flood a file or a CI log.
const LOG_EVERY: Duration = Duration::from_secs(5);
