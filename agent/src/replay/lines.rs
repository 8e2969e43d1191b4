//! The lines of a trace, whichever program saved it: with a byte-order mark, in UTF-16, with the line ends of any system.
//!
//! A trace can be longer than memory, so it is read as it is played. Only UTF-16 is read as a whole: that is what Windows'
//! own editors save, and nobody records hours with them.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Cursor, Read};

use flate2::bufread::MultiGzDecoder;

use crate::config::encoding::{decoded, is_utf16};

/// A trace that is read line by line.
pub struct Lines<'t> {
    source: Box<dyn BufRead + 't>,
    /// Lines read but not yet returned.
    read: VecDeque<String>,
    number: u64,
}

impl<'t> Lines<'t> {
    /// Opens a trace and detects its encoding.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn new(source: impl BufRead + 't) -> io::Result<Self> {
        let source = utf8(source)?;
        Ok(Self { source, read: VecDeque::new(), number: 0 })
    }

    /// The next line that is not empty.
    ///
    /// # Errors
    /// If it cannot be read, or is not UTF-8.
    pub fn next_line(&mut self) -> io::Result<Option<String>> {
        loop {
            while let Some(line) = self.read.pop_front() {
                self.number += 1;
                if !line.trim().is_empty() {
                    return Ok(Some(line));
                }
            }
            if !self.read_on()? {
                return Ok(None);
            }
        }
    }

    /// Which line that was, counted from 1.
    pub fn number(&self) -> u64 {
        self.number
    }

    fn read_on(&mut self) -> io::Result<bool> {
        let mut bytes = Vec::new();
        let read = self.source.by_ref().take(LINE_READ_MAX).read_until(b'\n', &mut bytes)?;
        let text = decoded(&bytes).map_err(|error| {
            self.number += 1;
            io::Error::new(io::ErrorKind::InvalidData, error.text)
        })?;
        let line = text.strip_suffix('\n').unwrap_or(&text);
        let line = line.strip_suffix('\r').unwrap_or(line);
        self.read.extend(line.split('\r').map(str::to_owned));
        Ok(read > 0)
    }
}

/// Decompresses the source if it is gzipped.
///
/// # Errors
/// If it cannot be read.
pub fn unzipped<'t>(source: impl Read + 't) -> io::Result<Box<dyn BufRead + 't>> {
    let mut source = BufReader::new(source);
    let is_zipped = source.fill_buf()?.starts_with(GZIP);
    Ok(if is_zipped { Box::new(BufReader::new(MultiGzDecoder::new(source))) } else { Box::new(source) })
}

/// Converts the source to UTF-8 if it is UTF-16.
pub(super) fn utf8<'t>(mut source: impl BufRead + 't) -> io::Result<Box<dyn BufRead + 't>> {
    if !is_utf16(source.fill_buf()?) {
        return Ok(Box::new(source));
    }
    let mut bytes = Vec::new();
    source.take(UTF16_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = decoded(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.text))?;
    Ok(Box::new(Cursor::new(text.into_owned().into_bytes())))
}

/// How a gzipped file begins.
const GZIP: &[u8] = &[0x1f, 0x8b];

/// Bytes of a line that are read before the player may say that it is too long.
const LINE_READ_MAX: u64 = 1024 * 1024;

/// Bytes of a trace in UTF-16 that are read: a million lines.
const UTF16_BYTES_MAX: u64 = 256 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Vec<(u64, String)> {
        let mut lines = Lines::new(bytes).unwrap();
        let mut all = Vec::new();
        while let Some(line) = lines.next_line().unwrap() {
            all.push((lines.number(), line));
        }
        all
    }

    #[test]
    fn a_trace_has_the_same_lines_however_it_was_saved() {
        let text = "{\"a\": 1}\n\n{\"größe\": 2}\n";
        let expected = [(1, "{\"a\": 1}".to_owned()), (3, "{\"größe\": 2}".to_owned())];
        let windows = text.replace('\n', "\r\n");
        let utf16: Vec<u8> = format!("\u{feff}{windows}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in
            [text.as_bytes(), windows.as_bytes(), &utf16, text.replace('\n', "\r").as_bytes(), text.trim().as_bytes()]
        {
            assert_eq!(read(bytes), expected, "{bytes:?}");
        }
        assert_eq!(read(format!("\u{feff}{text}").as_bytes()), expected);
        assert_eq!(read(b""), []);
    }

    #[test]
    fn a_line_that_is_no_text_is_said_by_its_number() {
        let mut lines = Lines::new(&b"{}\n\"caf\xe9\"\n"[..]).unwrap();
        lines.next_line().unwrap();
        assert!(lines.next_line().unwrap_err().to_string().contains("0xE9"));
        assert_eq!(lines.number(), 2);
    }
}
