//! Decodes a file with the shared reader of text, and reports an error with its line and column.

use std::borrow::Cow;

use breaker_client::encoding::{Encoding, decode};

use super::error::{ConfigError, Position};

/// The text of a file.
///
/// # Errors
/// Where it is neither UTF-8 nor UTF-16, and what to do.
pub fn decoded(bytes: &[u8]) -> Result<Cow<'_, str>, ConfigError> {
    decode(bytes).map_err(|error| ConfigError::at(Position::after(error.text_before()), error.problem()))
}

/// Whether a file that begins with these bytes is UTF-16.
pub fn is_utf16(start: &[u8]) -> bool {
    Encoding::of(start).is_utf16()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let text = "node: {id: a} # größe 👩";
        let marked = format!("\u{feff}{text}");
        let saved = [text, &marked]
            .map(|text| [text.as_bytes().to_vec(), utf16(text, u16::to_le_bytes), utf16(text, u16::to_be_bytes)]);
        for bytes in saved.as_flattened() {
            assert_eq!(decoded(bytes).unwrap(), text, "{bytes:?}");
        }
    }

    #[test]
    fn invalid_encoding_is_refused_with_its_position() {
        let error = decoded(b"node:\n  id: caf\xe9\n").unwrap_err();
        assert_eq!(error.position, Some(Position { line: 2, column: 10 }));
        assert!(error.text.contains("0xE9"), "{}", error.text);
        let mut half = utf16("a: 1\nb", u16::to_le_bytes);
        half.extend([0, 0xd8, b'x', 0]);
        assert_eq!(decoded(&half).unwrap_err().position, Some(Position { line: 2, column: 2 }));
        assert!(decoded(&utf16("abc", u16::to_le_bytes)[..5]).is_err());
    }
}
