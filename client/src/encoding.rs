//! Turns the bytes of a file into text, whichever editor saved them. The agent, the command line and the simulator read
//! users' files with it.
//!
//! Windows programs save UTF-16, or UTF-8 with a byte order mark. Both can be recognized, and are read. Older code pages
//! cannot, and a wrong guess could turn one name into another, so such a file is refused.

use std::borrow::Cow;
use std::io;

/// How a file was saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding {
    /// `None` for UTF-8.
    utf16: Option<ByteOrder>,
    has_mark: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ByteOrder {
    Little,
    Big,
}

/// The file is neither UTF-8 nor UTF-16.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {}: {problem}", text_before.matches('\n').count() + 1)]
pub struct DecodeError {
    text_before: String,
    problem: String,
}

/// Returns the text of a file, without its byte order mark.
///
/// # Errors
/// [`DecodeError`] says where the text becomes invalid.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    Encoding::of(bytes).decode(bytes)
}

impl Encoding {
    /// Recognizes a file by its first bytes. UTF-16 without a mark must begin with an ASCII character.
    #[must_use]
    pub fn of(start: &[u8]) -> Self {
        let (utf16, has_mark) = match start {
            [0xff, 0xfe, ..] => (Some(ByteOrder::Little), true),
            [0xfe, 0xff, ..] => (Some(ByteOrder::Big), true),
            [1..=0x7f, 0, ..] => (Some(ByteOrder::Little), false),
            [0, 1..=0x7f, ..] => (Some(ByteOrder::Big), false),
            _ => (None, start.starts_with(MARK.as_bytes())),
        };
        Self { utf16, has_mark }
    }

    /// Whether it is UTF-16 rather than UTF-8.
    #[must_use]
    pub fn is_utf16(self) -> bool {
        self.utf16.is_some()
    }

    /// Returns the text of a file in this encoding, without its byte order mark.
    ///
    /// # Errors
    /// [`DecodeError`] says where the text becomes invalid.
    pub fn decode(self, bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
        if let Some(order) = self.utf16 {
            return order.decode(bytes).map(Cow::Owned);
        }
        let bytes = bytes.strip_prefix(MARK.as_bytes()).unwrap_or(bytes);
        std::str::from_utf8(bytes).map(Cow::Borrowed).map_err(|error| {
            let (good, bad) = bytes.split_at(error.valid_up_to());
            let problem = format!("expected UTF-8, got the byte 0x{:02X}; save the file as UTF-8", bad[0]);
            DecodeError { text_before: String::from_utf8_lossy(good).into_owned(), problem }
        })
    }

    /// Returns the bytes of a file in this encoding, with a byte order mark if the original had one.
    #[must_use]
    pub fn encode(self, text: &str) -> Vec<u8> {
        let text = [if self.has_mark { MARK } else { "" }, text].concat();
        match self.utf16 {
            None => text.into_bytes(),
            Some(ByteOrder::Little) => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Some(ByteOrder::Big) => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        }
    }
}

impl ByteOrder {
    fn decode(self, bytes: &[u8]) -> Result<String, DecodeError> {
        let (pairs, odd) = bytes.as_chunks::<2>();
        let units = pairs.iter().map(|pair| match self {
            Self::Little => u16::from_le_bytes(*pair),
            Self::Big => u16::from_be_bytes(*pair),
        });
        let problem = || "incomplete UTF-16 character; save the file as UTF-8".to_owned();
        let mut text = String::with_capacity(pairs.len());
        for character in char::decode_utf16(units) {
            match character {
                Ok('\u{feff}') if text.is_empty() => {}
                Ok(character) => text.push(character),
                Err(_half) => return Err(DecodeError { text_before: text, problem: problem() }),
            }
        }
        if odd.is_empty() { Ok(text) } else { Err(DecodeError { text_before: text, problem: problem() }) }
    }
}

impl DecodeError {
    /// The valid text before the error.
    #[must_use]
    pub fn text_before(&self) -> &str {
        &self.text_before
    }

    /// What is wrong and what to do, without the position.
    #[must_use]
    pub fn problem(&self) -> String {
        self.problem.clone()
    }
}

impl std::fmt::Debug for DecodeError {
    /// Omits the text, which may hold keys.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DecodeError").field("problem", &self.problem).finish_non_exhaustive()
    }
}

impl From<DecodeError> for io::Error {
    fn from(error: DecodeError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

const MARK: &str = "\u{feff}";
