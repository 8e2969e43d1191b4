//! Turns the bytes of a user's file into text, for the agent, the command line and the simulator.
//!
//! A file is UTF-8, unless a byte order mark says that it is UTF-16. Nothing is guessed, because a wrong guess could
//! turn one name into another.

use std::borrow::Cow;
use std::io;

use encoding_rs::UTF_8;

/// Where a file cannot be decoded. It holds none of the text, which may contain keys.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct DecodeError {
    /// Counted from 1.
    pub line: usize,
    /// In characters, counted from 1.
    pub column: usize,
    /// What is wrong and what to do.
    pub problem: String,
}

/// Returns the text of a file, without its byte order mark.
///
/// # Errors
/// If the bytes are invalid, or contain NUL: UTF-16 without a mark would otherwise pass for UTF-8.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    let (text, encoding, is_invalid) = UTF_8.decode(bytes);
    let Some(at) = text.find(|c| c == '\0' || (is_invalid && c == char::REPLACEMENT_CHARACTER)) else {
        return Ok(text);
    };
    let cause = match bytes.utf8_chunks().find_map(|chunk| chunk.invalid().first()) {
        _ if text.contains('\0') => {
            "found a NUL byte, as in binary data or UTF-16 without a byte order mark".to_owned()
        }
        Some(byte) if encoding == UTF_8 => format!("expected UTF-8, got the byte 0x{byte:02X}"),
        _ => "incomplete UTF-16 character".to_owned(),
    };
    Err(DecodeError {
        line: text[..at].matches('\n').count() + 1,
        column: text[..at].chars().rev().take_while(|c| *c != '\n').count() + 1,
        problem: format!("{cause}; save the file as UTF-8"),
    })
}

impl From<DecodeError> for io::Error {
    fn from(error: DecodeError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_byte_order_mark_chooses_the_encoding() {
        let text = "node: {id: a} # größe 👩 \u{fffd}";
        let marked = format!("\u{feff}{text}");
        for bytes in [text.into(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes), marked.into()] {
            assert_eq!(decode(&bytes).unwrap(), text, "{bytes:?}");
        }
    }

    #[test]
    fn a_refusal_names_the_position_and_the_cause() {
        let marked = utf16("\u{feff}a: 1\nb", u16::to_le_bytes);
        for (bytes, position, cause) in [
            (b"node:\n  id: caf\xe9\n".to_vec(), (2, 10), "expected UTF-8, got the byte 0xE9"),
            ([&marked[..], &[0, 0xd8, b'x', 0]].concat(), (2, 2), "incomplete UTF-16 character"),
            ([&marked[..], b"x"].concat(), (2, 2), "incomplete UTF-16 character"),
            (utf16("a: 1", u16::to_le_bytes), (1, 2), "UTF-16 without a byte order mark"),
            (utf16("ä: 1", u16::to_be_bytes), (1, 1), "UTF-16 without a byte order mark"),
        ] {
            let error = decode(&bytes).unwrap_err();
            assert_eq!((error.line, error.column), position, "{error}");
            assert!(error.problem.contains(cause), "{error}");
        }
    }
}
