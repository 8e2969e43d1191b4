//! The lines of a trace or a log, whichever program saved it: with a byte-order mark, in UTF-16, gzipped, with the line
//! ends of any system.
//!
//! A file can be larger than memory, so it is read line by line. Only UTF-16 is read as a whole: it comes from Windows
//! editors, which nobody uses for long recordings.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use flate2::bufread::MultiGzDecoder;

use crate::config::yaml::encoding::{decoded, is_utf16};

/// A file that is read line by line.
pub struct Lines<'t> {
    source: Box<dyn BufRead + 't>,
    number: u64,
    /// Whether the last line ended with a carriage return, which a line feed may follow.
    is_after_return: bool,
    is_at_end: bool,
}

impl<'t> Lines<'t> {
    /// Opens a file and detects its encoding.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn new(source: impl BufRead + 't) -> io::Result<Self> {
        Ok(Self { source: utf8(source)?, number: 0, is_after_return: false, is_at_end: false })
    }

    /// The next line that is not empty. A line longer than [`LINE_BYTES_MAX`] is cut just after that.
    ///
    /// # Errors
    /// If it cannot be read, or is not UTF-8.
    pub fn next_line(&mut self) -> io::Result<Option<String>> {
        let Some(bytes) = self.next_bytes()? else { return Ok(None) };
        decoded(&bytes).map(|line| Some(line.into_owned())).map_err(|error| invalid(error.text))
    }

    /// Like [`Self::next_line`], but replaces bytes that are not UTF-8, because callers choose what a log contains.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn next_lossy(&mut self) -> io::Result<Option<String>> {
        Ok(self.next_bytes()?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    /// Which line that was, counted from 1.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Whether that line ended with the file, without a line end.
    pub fn is_unterminated(&self) -> bool {
        self.is_at_end
    }

    fn next_bytes(&mut self) -> io::Result<Option<Vec<u8>>> {
        while let Some(mut line) = self.read_line()? {
            if line.starts_with(UTF8_MARK) {
                line.drain(..UTF8_MARK.len());
            }
            if !line.trim_ascii().is_empty() {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }

    fn read_line(&mut self) -> io::Result<Option<Vec<u8>>> {
        if std::mem::take(&mut self.is_after_return) && self.source.fill_buf()?.starts_with(b"\n") {
            self.source.consume(1);
        }
        let (mut line, mut length) = (Vec::new(), 0);
        self.number += 1;
        while length <= UNBROKEN_BYTES_MAX {
            let buffer = self.source.fill_buf()?;
            if buffer.is_empty() {
                self.is_at_end = true;
                return Ok((length > 0).then_some(line));
            }
            let end = buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let piece = &buffer[..end.unwrap_or(buffer.len())];
            // A log that was truncated while its writer kept its position begins with zeros.
            let zeros = if line.is_empty() { piece.iter().take_while(|byte| **byte == 0).count() } else { 0 };
            let room = LINE_BYTES_MAX + 1 - line.len();
            line.extend_from_slice(&piece[zeros..piece.len().min(zeros + room)]);
            self.is_after_return = end.is_some_and(|end| buffer[end] == b'\r');
            let used = piece.len() + usize::from(end.is_some());
            self.source.consume(used);
            if end.is_some() {
                return Ok(Some(line));
            }
            length += used;
        }
        Err(invalid(format!("line {} is longer than {} MiB; expected text", self.number, UNBROKEN_BYTES_MAX >> 20)))
    }
}

/// Decompresses the source if it is gzipped.
///
/// # Errors
/// If it cannot be read, or is packed in another way.
pub fn unzipped<'t>(source: impl Read + 't) -> io::Result<Box<dyn BufRead + 't>> {
    let mut source = BufReader::new(source);
    let start = source.fill_buf()?;
    if let Some((_, kind, command)) = PACKED.iter().find(|(magic, ..)| start.starts_with(magic)) {
        return Err(invalid(format!("this is {kind}; pipe the output of `{command}` in, and give - as the file")));
    }
    Ok(if start.starts_with(GZIP) {
        Box::new(BufReader::new(Gunzip(MultiGzDecoder::new(source))))
    } else {
        Box::new(source)
    })
}

/// A gzip decoder whose errors say that the compression is at fault.
struct Gunzip<R>(MultiGzDecoder<R>);

impl<R: BufRead> Read for Gunzip<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let explained =
            |error: io::Error| io::Error::new(error.kind(), format!("damaged or truncated gzip file: {error}"));
        self.0.read(buffer).map_err(explained)
    }
}

/// Converts the source to UTF-8 if it is UTF-16.
pub(super) fn utf8<'t>(mut source: impl BufRead + 't) -> io::Result<Box<dyn BufRead + 't>> {
    if !is_utf16(source.fill_buf()?) {
        return Ok(Box::new(source));
    }
    let mut bytes = Vec::new();
    if source.take(UTF16_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > UTF16_BYTES_MAX {
        return Err(invalid(format!("a file in UTF-16 has at most {} MiB; save it as UTF-8", UTF16_BYTES_MAX >> 20)));
    }
    let text = decoded(&bytes).map_err(|error| invalid(error.text))?;
    Ok(Box::new(Cursor::new(text.into_owned().into_bytes())))
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Longest line in bytes: far more than the headers that proxies accept.
pub const LINE_BYTES_MAX: usize = 1024 * 1024;

/// Bytes without a line end after which the file is refused, because a device may never end.
const UNBROKEN_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Most bytes of a file in UTF-16: a million lines.
const UTF16_BYTES_MAX: u64 = 256 * 1024 * 1024;

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// How a gzipped file begins.
const GZIP: &[u8] = &[0x1f, 0x8b];

/// How other packed files begin, what they are, and the command that prints them.
const PACKED: [(&[u8], &str, &str); 5] = [
    (b"\x28\xb5\x2f\xfd", "a zstd file", "zstdcat"),
    (b"\xfd7zXZ\0", "an xz file", "xzcat"),
    (b"BZh", "a bzip2 file", "bzcat"),
    (b"PK\x03\x04", "a zip archive", "unzip -p"),
    (b"LPKSHHRH", "a binary journal", "journalctl --file"),
];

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

    #[test]
    fn an_overlong_line_is_cut_and_spoils_no_other() {
        let text = format!("{}\n{}\nlast", "a".repeat(LINE_BYTES_MAX), "b".repeat(3 * LINE_BYTES_MAX));
        let lengths: Vec<_> = read(text.as_bytes()).into_iter().map(|(number, line)| (number, line.len())).collect();
        assert_eq!(lengths, [(1, LINE_BYTES_MAX), (2, LINE_BYTES_MAX + 1), (3, 4)]);
        let endless = Lines::new(BufReader::new(io::repeat(b'a'))).unwrap().next_line();
        assert_eq!(endless.unwrap_err().to_string(), "line 1 is longer than 64 MiB; expected text");
    }

    #[test]
    fn a_log_may_begin_with_zeros_and_hold_other_encodings() {
        let mut lines = Lines::new(&b"\0\0\0one\ncaf\xe9\n"[..]).unwrap();
        assert_eq!(lines.next_lossy().unwrap().unwrap(), "one");
        assert_eq!(lines.next_lossy().unwrap().unwrap(), "caf\u{fffd}");
    }

    #[test]
    fn a_packed_file_that_cannot_be_read_is_named_as_such() {
        assert!(unzipped(&b"\xfd7zXZ\0\0"[..]).err().unwrap().to_string().contains("xzcat"));
        let truncated = unzipped(&b"\x1f\x8b\x08\0"[..]).unwrap().read_to_end(&mut Vec::new());
        assert!(truncated.unwrap_err().to_string().contains("truncated gzip"));
    }
}
