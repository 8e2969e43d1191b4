//! Reads the lines of access logs, one file after another.

use std::io::{ErrorKind, Read};

use super::entry::{Entry, Skip};
use super::format::{AccessFormat, Matched};
use super::services::Services;
use super::summary::{Sample, Summary};
use super::wrapper::{Unwrapped, Unwrapper, Wrapper};
use super::{Access, AccessError, CALLS_MAX, json};
use crate::replay::lines::not_text;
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
    /// The format of the previous call in the current file.
    previous_format: Option<&'static str>,
    /// Whether the current line has no line end.
    is_unterminated: bool,
    /// The keys of `--log-format` that no object has had; `None` before the first object.
    unused_keys: Option<Vec<&'f str>>,
}

impl<'f> AccessReader<'f> {
    pub fn new(format: &'f AccessFormat) -> Self {
        let (services, summary, unwrapper) = Default::default();
        Self {
            format,
            services,
            summary,
            calls: 0,
            unwrapper,
            wrappers: Vec::new(),
            previous_format: None,
            is_unterminated: false,
            unused_keys: None,
        }
    }

    /// Reads a log, also gzipped. `file` names it in the summary.
    pub fn read(&mut self, file: &str, source: impl Read) -> Result<(), AccessError> {
        match self.lines(file, source) {
            Err(AccessError::Unread(error)) if error.kind() == ErrorKind::UnexpectedEof => {
                self.summary.note_truncated_file(file);
            }
            read => read?,
        }
        if std::mem::take(&mut self.unwrapper).has_pieces() {
            self.summary.note_skipped(Skip::Incomplete, 1, || None);
        }
        self.previous_format = None;
        self.services.end_file();
        Ok(())
    }

    fn lines(&mut self, file: &str, source: impl Read) -> Result<(), AccessError> {
        let mut lines = Lines::new(unzipped(source)?);
        let (calls_before, mut has_lines) = (self.calls, false);
        while let Some(line) = lines.next_lossy()? {
            // A log that was truncated while its writer kept its position begins with zeros.
            if self.calls == calls_before && line.trim_start_matches('\0').contains('\0') {
                return Err(not_text().into());
            }
            has_lines = true;
            self.is_unterminated = lines.is_unterminated();
            if let Err(why) = self.line(&line, 1) {
                let text = || line.chars().take(SAMPLE_MAX).collect();
                let sample = || Some(Sample { location: format!("{file}:{}", lines.number()), text: text() });
                self.summary.note_skipped(why, 1, sample);
            }
            if self.calls > CALLS_MAX {
                return Err(AccessError::TooMany);
            }
        }
        if has_lines && self.calls == calls_before {
            self.summary.note_file_without_calls(file);
        }
        Ok(())
    }

    /// Returns the calls of all logs.
    pub fn finish(mut self) -> Result<Access, AccessError> {
        if let Some(key) = self.unused_keys.iter().flatten().next() {
            return Err(AccessError::UnusedKey((*key).to_owned()));
        }
        if self.calls == 0 {
            return Err(AccessError::NoCalls(self.summary.why_no_calls()));
        }
        if self.services.evicted > 0 {
            self.summary.note_skipped(Skip::RareService, self.services.evicted, || None);
        }
        let (services, untimed) = self.services.finish();
        self.summary.untimed = untimed;
        Ok(Access { services, summary: self.summary })
    }

    /// Reads a line that was logged `times` times.
    fn line(&mut self, line: &str, times: u16) -> Result<(), Skip> {
        if line.len() > LINE_BYTES_MAX {
            return Err(Skip::TooLong);
        }
        let (format, line) = (self.format, line.trim_start_matches('\0').trim_start());
        if let Some(object) = json::object(line) {
            let assigned = || format.assigned.iter().map(|field| field.name.as_str()).collect();
            self.unused_keys.get_or_insert_with(assigned).retain(|key| !json::has_value(&object, key));
            let why = match format.read_object(&object).map(|matched| self.call(&matched, times)) {
                None => Skip::UnknownKeys,
                // A log collector has a time of its own, and its log level as the status.
                Some(Err(Skip::InvalidStatus)) => Skip::InvalidStatus,
                Some(read) => return read,
            };
            let content = self.unwrapper.object(&object).ok_or(why)?;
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
        // A line that is still being written can look like a whole line of a shorter format.
        if self.is_unterminated
            && matched.is_generic
            && self.previous_format.is_some_and(|title| title != matched.title)
        {
            return Err(Skip::Incomplete);
        }
        let entry = Entry::of(&matched.record)?;
        self.previous_format = Some(matched.title);
        for _ in 0..times {
            self.services.add(&entry);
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
