//! The token that grants write access over TCP. It is read together with the configuration, also on a reload.

use std::fmt;
use std::sync::Arc;

/// The content of `http.token_file`.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(Arc<str>);

impl Token {
    /// Parses a token, ignoring surrounding whitespace.
    ///
    /// # Errors
    /// If it can be guessed.
    pub fn read(text: &str) -> Result<Self, String> {
        let token = text.trim();
        let good = (TOKEN_MIN..=TOKEN_MAX).contains(&token.len()) && token.bytes().all(|b| b.is_ascii_graphic());
        let expected = || format!("expected {TOKEN_MIN} to {TOKEN_MAX} printable ASCII characters without spaces");
        if good { Ok(Self(token.into())) } else { Err(expected()) }
    }

    /// Compares in constant time.
    pub fn is(&self, given: &[u8]) -> bool {
        let own = self.0.as_bytes();
        let differences = own.iter().zip(given).fold(0, |all, (own, given)| all | (own ^ given));
        own.len() == given.len() && differences == 0
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

/// Shortest token: nobody guesses 16 characters.
const TOKEN_MIN: usize = 16;

/// Longest token.
const TOKEN_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_that_can_be_guessed_is_none() {
        assert!(Token::read("0123456789abcdef\n").unwrap().is(b"0123456789abcdef"));
        for wrong in ["", "short", "0123456789 abcdef", "0123456789\u{e4}abcdef"] {
            assert!(Token::read(wrong).is_err(), "{wrong}");
        }
    }
}
