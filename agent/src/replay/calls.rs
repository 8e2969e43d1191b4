//! Reads a CSV file of recorded calls, one to a line. It may be gzipped.
//!
//! Spreadsheets separate by semicolons where a comma is the decimal sign, write column names with capitals, and save UTF-16
//! with a byte order mark. All of that is read. A call counts when it has ended, as in the agent, so the calls are put in
//! the order of their ends.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};
use std::time::Duration;

use csv::{ErrorKind, Position, ReaderBuilder, StringRecord, Trim};

use super::limits::AT_MS_MAX;
use super::lines::{LINE_BYTES_MAX, not_text, unzipped, utf8};
use crate::config::yaml::tree::quoted;

/// Calls in the order in which they ended.
#[derive(Debug)]
pub struct Calls {
    names: Vec<Box<str>>,
    calls: Vec<Call>,
}

/// One of them; small, because there are millions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) began_ms: u64,
    took_us: u32,
    caller: u16,
    service: u16,
    pub(super) failed: bool,
}

/// Why a file of calls cannot be read; the caller adds its name.
#[derive(Debug, thiserror::Error)]
pub enum CallsError {
    /// The file cannot be read.
    #[error("{0}")]
    Unread(#[from] io::Error),
    /// There is no line with names of columns.
    #[error(
        "line 1: expected the names of columns, {needed} and perhaps {FAILED}; got {first}",
        needed = NEEDED.join(", "),
        first = quoted(.0)
    )]
    NoColumns(String),
    /// A line cannot be read as CSV.
    #[error("{0}")]
    NotCsv(csv::Error),
    /// A line in another encoding.
    #[error("line {0}: expected UTF-8; save the file as UTF-8")]
    NotUtf8(u64),
    /// A name has lost a character, so it could be taken for another.
    #[error("line {0}: a name has a damaged character (U+FFFD)")]
    DamagedName(u64),
    /// A quoted value continues into the following rows.
    #[error("line {0}: a quote is not closed")]
    UnclosedQuote(u64),
    /// A row exceeds the limit.
    #[error("line {0} is too long, or a quote in it is not closed; a line has at most {LINE_BYTES_MAX} bytes")]
    TooLong(u64),
    /// A value is not what its column says.
    #[error("line {line}: {column} is {}, expected {expected}", quoted(.value))]
    Value {
        /// Counted from 1.
        line: u64,
        column: &'static str,
        /// The value found.
        value: String,
        expected: &'static str,
    },
    /// The file exceeds a limit.
    #[error("line {line}: more than {most} {what}; split the file")]
    TooMany {
        /// Counted from 1.
        line: u64,
        most: usize,
        what: &'static str,
    },
}

impl Calls {
    /// Reads a file.
    pub fn read(source: impl Read) -> Result<Self, CallsError> {
        let mut text = utf8(unzipped(source)?);
        let mut first = Vec::new();
        text.by_ref().take(HEADER_MAX).read_until(b'\n', &mut first)?;
        let separator = Columns::separator(&first)?;
        let mut lines = ReaderBuilder::new()
            .delimiter(separator)
            .trim(Trim::All)
            .flexible(true)
            .from_reader(io::Cursor::new(first).chain(text).take(ROW_READ_MAX));
        let columns = Columns::of(lines.headers()?).ok_or_else(|| CallsError::NoColumns(String::new()))?;
        let (mut ids, mut calls) = (NameTable::default(), Vec::new());
        let mut line = StringRecord::new();
        loop {
            // The CSV reader has no limit of its own, so each row gets an allowance of bytes.
            lines.get_mut().set_limit(ROW_READ_MAX);
            let before = lines.position().line();
            let read = lines.read_record(&mut line);
            let number = line.position().map_or(before, Position::line);
            if lines.get_ref().limit() == 0 {
                return Err(CallsError::TooLong(number));
            }
            if !read? {
                break;
            }
            let row = CsvRow { line: &line, number, separator };
            if row.has_swallowed_rows(columns.needed[0]) {
                return Err(CallsError::UnclosedQuote(number));
            }
            // Spreadsheets save empty rows, and joined files repeat their header.
            if line.iter().all(str::is_empty) || plain_name(row.text(columns.needed[0])) == NEEDED[0] {
                continue;
            }
            if calls.len() == CALLS_MAX {
                return Err(CallsError::TooMany { line: number, most: CALLS_MAX, what: "calls" });
            }
            calls.push(Call {
                began_ms: row.time(columns.needed[0])?,
                took_us: row.duration(columns.needed[3])?,
                caller: ids.id(row.text(columns.needed[1]), number)?,
                service: ids.id(row.service(columns.needed[2])?, number)?,
                failed: columns.failed.map_or(Ok(false), |column| row.failed(column))?,
            });
        }
        calls.sort_by_key(Call::ended_us);
        Ok(Self { names: ids.names, calls })
    }

    /// The number of calls.
    pub fn count(&self) -> usize {
        self.calls.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Call> {
        self.calls.iter()
    }

    /// Who made a call, and to which service.
    pub(super) fn parties(&self, call: &Call) -> (&str, &str) {
        (&self.names[usize::from(call.caller)], &self.names[usize::from(call.service)])
    }
}

impl Call {
    pub(super) fn took(&self) -> Duration {
        Duration::from_micros(self.took_us.into())
    }

    pub(super) fn ended_us(&self) -> u64 {
        self.began_ms * 1_000 + u64::from(self.took_us)
    }
}

impl From<csv::Error> for CallsError {
    fn from(error: csv::Error) -> Self {
        match error.kind() {
            ErrorKind::Utf8 { pos, .. } => Self::NotUtf8(pos.as_ref().map_or(0, Position::line)),
            _ => Self::NotCsv(error),
        }
    }
}

#[derive(Default)]
struct NameTable {
    ids: BTreeMap<Box<str>, u16>,
    names: Vec<Box<str>>,
}

impl NameTable {
    fn id(&mut self, name: &str, line: u64) -> Result<u16, CallsError> {
        if let Some(id) = self.ids.get(name) {
            return Ok(*id);
        }
        if name.contains(char::REPLACEMENT_CHARACTER) {
            return Err(CallsError::DamagedName(line));
        }
        let too_many = || CallsError::TooMany { line, most: NAMES_MAX, what: "service names" };
        let id = u16::try_from(self.names.len()).ok().filter(|id| usize::from(*id) < NAMES_MAX).ok_or_else(too_many)?;
        self.ids.insert(name.into(), id);
        self.names.push(name.into());
        Ok(id)
    }
}

/// Where the columns are.
struct Columns {
    /// In the order of [`NEEDED`].
    needed: [usize; 4],
    failed: Option<usize>,
}

impl Columns {
    fn separator(first: &[u8]) -> Result<u8, CallsError> {
        let first = String::from_utf8_lossy(first);
        let first = first.split(['\r', '\n']).next().unwrap_or_default();
        if first.contains('\0') {
            return Err(not_text().into());
        }
        let fits = |separator: &u8| Self::of(&first.split(char::from(*separator)).collect()).is_some();
        SEPARATORS.iter().copied().find(fits).ok_or_else(|| CallsError::NoColumns(first.chars().take(80).collect()))
    }

    fn of(names: &StringRecord) -> Option<Self> {
        let index = |wanted: &str| names.iter().position(|name| plain_name(name) == wanted);
        let mut needed = [0; 4];
        for (column, name) in needed.iter_mut().zip(NEEDED) {
            *column = index(name)?;
        }
        Some(Self { needed, failed: index(FAILED) })
    }
}

fn plain_name(name: &str) -> String {
    name.trim_matches([' ', '"', '\u{feff}']).to_lowercase().replace([' ', '-'], "_")
}

struct CsvRow<'a> {
    line: &'a StringRecord,
    number: u64,
    separator: u8,
}

impl<'a> CsvRow<'a> {
    fn text(&self, column: usize) -> &'a str {
        self.line.get(column).unwrap_or_default()
    }

    fn service(&self, column: usize) -> Result<&'a str, CallsError> {
        let name = self.text(column);
        if name.is_empty() { Err(self.wrong(column, NEEDED[2], "a service name")) } else { Ok(name) }
    }

    fn time(&self, column: usize) -> Result<u64, CallsError> {
        let time = self.millis_since_1970(self.text(column));
        time.ok_or_else(|| self.wrong(column, NEEDED[0], "whole milliseconds since 1970, such as 1661140339210"))
    }

    /// Reads a time, which may have a fraction. An exponent is accepted only if no digit was rounded away.
    fn millis_since_1970(&self, text: &str) -> Option<u64> {
        let ms = self.number(text).filter(|ms| *ms <= AT_MS_MAX as f64)? as u64;
        let digits = text.split(['e', 'E']).next()?.bytes().filter(u8::is_ascii_digit).count();
        (digits > ms.checked_ilog10().unwrap_or(0) as usize).then_some(ms)
    }

    /// Reads a number that is not negative. It may have a decimal comma, unless commas separate the columns.
    fn number(&self, text: &str) -> Option<f64> {
        let text = if self.separator == b',' { text.to_owned() } else { text.replace(',', ".") };
        text.parse::<f64>().ok().filter(|number| number.is_finite() && *number >= 0.0)
    }

    /// Whether a value continues over lines that are rows themselves. A note may span lines, but it has no times.
    fn has_swallowed_rows(&self, time_column: usize) -> bool {
        let mut later_lines = self.line.iter().flat_map(|value| value.split(['\n', '\r']).skip(1));
        later_lines.any(|line| {
            let values: Vec<&str> = line.split(char::from(self.separator)).collect();
            let time = values.get(time_column).filter(|_| values.len() >= NEEDED.len());
            time.is_some_and(|time| self.millis_since_1970(time.trim_matches([' ', '"'])).is_some())
        })
    }

    fn duration(&self, column: usize) -> Result<u32, CallsError> {
        let ms = self.number(self.text(column));
        // The cast saturates at a little over an hour.
        ms.map(|ms| (ms * 1_000.0) as u32).ok_or_else(|| self.wrong(column, NEEDED[3], "milliseconds, such as 12.5"))
    }

    fn failed(&self, column: usize) -> Result<bool, CallsError> {
        match self.text(column).to_lowercase().as_str() {
            "" | "0" | "false" | "no" => Ok(false),
            "1" | "true" | "yes" => Ok(true),
            _ => Err(self.wrong(column, FAILED, "true or false")),
        }
    }

    fn wrong(&self, column: usize, name: &'static str, expected: &'static str) -> CallsError {
        CallsError::Value { line: self.number, column: name, value: self.text(column).to_owned(), expected }
    }
}

/// Columns that a file must have.
const NEEDED: [&str; 4] = ["unix_ms", "caller", "service", "duration_ms"];

/// One that it may have.
const FAILED: &str = "failed";

const SEPARATORS: &[u8] = b",;\t|";

/// Bytes that are read to find the names of columns.
const HEADER_MAX: u64 = 64 * 1024;

/// Bytes that may be read for one row: the longest line, and what the CSV reader buffers beyond it.
const ROW_READ_MAX: u64 = LINE_BYTES_MAX as u64 + 16 * 1024;

/// Most calls of one file: an hour of 13,000 a second, and 1.2 GB of memory.
const CALLS_MAX: usize = 50_000_000;

/// Most services: as many as an agent keeps.
const NAMES_MAX: usize = 10_000;

#[cfg(test)]
mod tests;
