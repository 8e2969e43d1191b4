//! The lines of a trace or a log, with the line ends of any system. A file can be larger than memory, so it is
//! decompressed, decoded and split as a stream.

use std::io::{self, BufRead, BufReader, Read};

use breaker_client::encoding::decode;
use encoding_rs::UTF_8;
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::bufread::MultiGzDecoder;

/// A file that is read line by line.
pub struct Lines<'t> {
    source: Box<dyn BufRead + 't>,
    number: u64,
    /// Whether the last line ended with a carriage return, which a line feed may follow.
    is_after_return: bool,
    is_at_end: bool,
}

impl<'t> Lines<'t> {
    pub fn new(source: impl Read + 't) -> Self {
        Self { source: Box::new(utf8(source)), number: 0, is_after_return: false, is_at_end: false }
    }

    /// The next line that is not empty. A line longer than [`LINE_BYTES_MAX`] is cut just after that.
    ///
    /// # Errors
    /// If it cannot be read, or decoded.
    pub fn next_line(&mut self) -> io::Result<Option<String>> {
        let Some(bytes) = self.next_bytes()? else { return Ok(None) };
        let line = decode(&bytes).map_err(|error| invalid(error.problem))?;
        if line.contains(char::REPLACEMENT_CHARACTER) {
            return Err(invalid("found a damaged character (U+FFFD)".to_owned()));
        }
        Ok(Some(line.into_owned()))
    }

    /// Like [`Self::next_line`], but replaces bytes that are not UTF-8, because callers choose what a log contains.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn next_lossy(&mut self) -> io::Result<Option<String>> {
        Ok(self.next_bytes()?.map(|bytes| UTF_8.decode_with_bom_removal(&bytes).0.into_owned()))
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
        while let Some(line) = self.read_line()? {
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
            let room = LINE_BYTES_MAX + 1 - line.len();
            line.extend_from_slice(&piece[..piece.len().min(room)]);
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
/// If it cannot be read.
pub fn unzipped<'t>(source: impl Read + 't) -> io::Result<Box<dyn BufRead + 't>> {
    let mut source = BufReader::new(source);
    Ok(if source.fill_buf()?.starts_with(GZIP) {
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

/// Converts the source to UTF-8 if its byte order mark says UTF-16, and replaces incomplete characters of that. Other
/// bytes pass unchanged.
pub(super) fn utf8(source: impl Read) -> impl BufRead {
    BufReader::new(DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(source))
}

/// The error for a file that has NUL where its first record should be.
pub(super) fn not_text() -> io::Error {
    let cause = "found a NUL byte, as in binary data or UTF-16 without a byte order mark";
    invalid(format!("{cause}; unpack the file unless it is gzipped, or save it as UTF-8"))
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Longest line in bytes: far more than the headers that proxies accept.
pub const LINE_BYTES_MAX: usize = 1024 * 1024;

/// Bytes without a line end after which the file is refused, because a device may never end.
const UNBROKEN_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How a gzipped file begins.
const GZIP: &[u8] = &[0x1f, 0x8b];

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Vec<(u64, String)> {
        let mut lines = Lines::new(bytes);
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
        let mut lines = Lines::new(&b"{}\n\"caf\xe9\"\n"[..]);
        lines.next_line().unwrap();
        assert!(lines.next_line().unwrap_err().to_string().contains("0xE9"));
        assert_eq!(lines.number(), 2);
    }

    #[test]
    fn an_overlong_line_is_cut_and_spoils_no_other() {
        let text = format!("{}\n{}\nlast", "a".repeat(LINE_BYTES_MAX), "b".repeat(3 * LINE_BYTES_MAX));
        let lengths: Vec<_> = read(text.as_bytes()).into_iter().map(|(number, line)| (number, line.len())).collect();
        assert_eq!(lengths, [(1, LINE_BYTES_MAX), (2, LINE_BYTES_MAX + 1), (3, 4)]);
        let endless = Lines::new(io::repeat(b'a')).next_line();
        assert_eq!(endless.unwrap_err().to_string(), "line 1 is longer than 64 MiB; expected text");
    }

    #[test]
    fn damaged_or_unmarked_utf16_is_refused_in_a_trace() {
        let error = |bytes: &[u8]| Lines::new(bytes).next_line().unwrap_err().to_string();
        assert!(error(b"{\0}\0").contains("UTF-16 without a byte order mark"));
        assert!(error(b"\xff\xfe{\0\0\xd8}\0").contains("damaged character"));
    }

    #[test]
    fn invalid_bytes_in_a_log_are_replaced() {
        let mut lines = Lines::new(&b"caf\xe9\n\xef\xbb\xbfjoined\n"[..]);
        assert_eq!(lines.next_lossy().unwrap().unwrap(), "caf\u{fffd}");
        assert_eq!(lines.next_lossy().unwrap().unwrap(), "joined");
    }

    #[test]
    fn a_truncated_gzip_file_is_named_as_such() {
        let truncated = unzipped(&b"\x1f\x8b\x08\0"[..]).unwrap().read_to_end(&mut Vec::new());
        assert!(truncated.unwrap_err().to_string().contains("truncated gzip"));
    }
}
