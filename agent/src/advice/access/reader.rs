//! Reads the lines of access logs, one file after another.

use std::io::Read;

use super::entry::{Entry, Skip};
use super::format::{AccessFormat, Matched};
use super::services::Services;
use super::summary::{Sample, Summary};
use super::wrapper::{Unwrapped, Unwrapper, Wrapper};
use super::{Access, AccessError, CALLS_MAX, json};
use crate::replay::{LINE_BYTES_MAX, Lines, unzipped};

/// Collects the calls of several logs. Their order does not matter.
#[derive(Debug)]
pub struct AccessReader<'f> {
    format: &'f AccessFormat,
    services: Services,
    summary: Summary,
    calls: usize,
    unwrapper: Unwrapper,
    /// The wrappers around the current line, the outermost first.
    wrappers: Vec<Wrapper>,
}

impl<'f> AccessReader<'f> {
    pub fn new(format: &'f AccessFormat) -> Self {
        let (services, summary, unwrapper) = Default::default();
        Self { format, services, summary, calls: 0, unwrapper, wrappers: Vec::new() }
    }

    /// Reads a log, also gzipped. `file` names it in the summary.
    pub fn read(&mut self, file: &str, source: impl Read) -> Result<(), AccessError> {
        let mut lines = Lines::new(unzipped(source)?)?;
        let (calls_before, mut has_lines) = (self.calls, false);
        while let Some(line) = lines.next_lossy()? {
            has_lines = true;
            if let Err(why) = self.line(&line, 1) {
                let text = || line.chars().take(SAMPLE_MAX).collect();
                let sample = || Some(Sample { place: format!("{file}:{}", lines.number()), text: text() });
                self.summary.note_skipped(why, 1, sample);
            }
            if self.calls > CALLS_MAX {
                return Err(AccessError::TooMany);
            }
        }
        if std::mem::take(&mut self.unwrapper).has_pieces() {
            self.summary.note_skipped(Skip::Incomplete, 1, || None);
        }
        if has_lines && self.calls == calls_before {
            self.summary.note_file_without_calls(file);
        }
        self.services.end_file();
        Ok(())
    }

    /// Returns the calls of all logs.
    pub fn finish(mut self) -> Result<Access, AccessError> {
        if self.calls == 0 {
            return Err(AccessError::NoCalls(self.summary.why_no_calls()));
        }
        if self.services.evicted > 0 {
            self.summary.note_skipped(Skip::RareService, self.services.evicted, || None);
        }
        Ok(Access { services: self.services.finish(), summary: self.summary })
    }

    /// Reads a line that was logged `times` times.
    fn line(&mut self, line: &str, times: u16) -> Result<(), Skip> {
        if line.len() > LINE_BYTES_MAX {
            return Err(Skip::TooLong);
        }
        let (format, line) = (self.format, line.trim_start());
        if let Some(object) = json::object(line) {
            if let Some(matched) = format.read_object(&object) {
                return self.call(&matched, times);
            }
            let content = self.unwrapper.object(&object).ok_or(Skip::UnknownKeys)?;
            return self.content(content);
        }
        // What looks like a wrapper may belong to the user's format, such as a leading time.
        match self.unwrapper.text(line).map(|content| self.content(content)) {
            None | Some(Err(Skip::UnknownFormat)) => {
                self.call(&format.read_text(line).ok_or(Skip::UnknownFormat)?, times)
            }
            Some(read) => read,
        }
    }

    fn content(&mut self, content: Unwrapped<'_>) -> Result<(), Skip> {
        let Unwrapped::Line(wrapper, line, times) = content else { return Ok(()) };
        if self.wrappers.len() == WRAPPERS_MAX {
            return Err(Skip::UnknownFormat);
        }
        self.wrappers.push(wrapper);
        let read = self.line(&line, times);
        self.wrappers.pop();
        read
    }

    fn call(&mut self, matched: &Matched<'_>, times: u16) -> Result<(), Skip> {
        let entry = Entry::of(&matched.record)?;
        for _ in 0..times {
            self.services.add(&entry)?;
            self.summary.note_call(matched, &entry, &self.wrappers);
            self.calls += 1;
        }
        Ok(())
    }
}

/// Most wrappers around a line: one more than syslog inside `kubectl logs --prefix --timestamps`.
const WRAPPERS_MAX: usize = 4;

/// Characters of a skipped line that a message shows: enough to recognize its format.
const SAMPLE_MAX: usize = 200;
