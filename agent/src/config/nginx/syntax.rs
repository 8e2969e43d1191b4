//! Parses one file as nginx does, and keeps the position of each directive.
//!
//! It works on bytes, because nginx accepts any encoding in comments and strings.

use std::ops::Range;

/// A directive, with its block if it has one.
#[derive(Debug)]
pub(super) struct Directive {
    pub(super) name: String,
    pub(super) arguments: Vec<Word>,
    /// From the name to the final `;` or `}`.
    pub(super) span: Range<usize>,
    pub(super) body: Option<Body>,
}

/// The contents of a block. A block of Lua code has no directives.
#[derive(Debug)]
pub(super) struct Body {
    /// The offset after `{`.
    pub(super) start: usize,
    pub(super) directives: Vec<Directive>,
}

#[derive(Debug)]
pub(super) struct Word {
    /// With its quotes and escapes.
    pub(super) written: String,
    pub(super) value: String,
}

#[derive(Debug)]
pub(super) struct Parsed {
    pub(super) directives: Vec<Directive>,
    /// Each from `#` to the line feed.
    pub(super) comments: Vec<Range<usize>>,
}

#[derive(Debug)]
pub(super) struct SyntaxError {
    pub(super) offset: usize,
    pub(super) text: &'static str,
}

pub(super) fn parse(text: &[u8]) -> Result<Parsed, SyntaxError> {
    if let Some(offset) = text.iter().position(|byte| *byte == 0) {
        return Err(SyntaxError { offset, text: "found a NUL byte; nginx reads neither UTF-16 nor binary files" });
    }
    let offset = if text.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() } else { 0 };
    let mut parser = Parser { text, offset, comments: Vec::new() };
    let directives = parser.directives(0)?;
    if parser.peek().is_some() {
        return Err(parser.error("unexpected \"}\""));
    }
    Ok(Parsed { directives, comments: parser.comments })
}

pub(super) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

impl Directive {
    pub(super) fn values(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.arguments.iter().map(|word| word.value.as_str())
    }

    /// The first argument, or an empty string.
    pub(super) fn first(&self) -> &str {
        self.values().next().unwrap_or_default()
    }

    /// The last argument, or an empty string.
    pub(super) fn last(&self) -> &str {
        self.values().next_back().unwrap_or_default()
    }
}

struct Parser<'a> {
    text: &'a [u8],
    offset: usize,
    comments: Vec<Range<usize>>,
}

impl Parser<'_> {
    /// Reads up to a `}` or the end of the file.
    fn directives(&mut self, depth: usize) -> Result<Vec<Directive>, SyntaxError> {
        if depth > DEPTH_MAX {
            return Err(self.error("blocks are nested too deeply"));
        }
        let mut directives = Vec::new();
        while !matches!(self.next_token(), None | Some(b'}')) {
            directives.push(self.directive(depth)?);
        }
        Ok(directives)
    }

    fn directive(&mut self, depth: usize) -> Result<Directive, SyntaxError> {
        let start = self.offset;
        let error = |text| SyntaxError { offset: start, text };
        if matches!(self.peek(), Some(b';' | b'{')) {
            return Err(error("expected the name of a directive"));
        }
        let (name, mut arguments) = (self.word()?.value, Vec::new());
        let body = loop {
            match self.next_token() {
                None | Some(b'}') => return Err(error("this directive lacks its \";\"")),
                Some(b';') => break None,
                Some(b'{') => {
                    self.offset += 1;
                    let mut body = Body { start: self.offset, directives: Vec::new() };
                    if name.ends_with("_by_lua_block") {
                        self.skip_lua();
                    } else {
                        body.directives = self.directives(depth + 1)?;
                    }
                    self.peek().ok_or_else(|| error("this block lacks its \"}\""))?;
                    break Some(body);
                }
                Some(_) => arguments.push(self.word()?),
            }
        };
        self.offset += 1;
        Ok(Directive { name, arguments, span: start..self.offset, body })
    }

    /// Skips white space and comments, and returns the first byte of the next token.
    fn next_token(&mut self) -> Option<u8> {
        loop {
            match self.peek()? {
                b'#' => {
                    let start = self.offset;
                    self.skip_to(b"\n");
                    self.comments.push(start..self.offset);
                }
                byte if is_space(byte) => self.offset += 1,
                byte => return Some(byte),
            }
        }
    }

    /// Within a word, `#`, `}` and quotes are ordinary characters, and so is `{` after `$`.
    fn word(&mut self) -> Result<Word, SyntaxError> {
        let start = self.offset;
        let quote = self.peek().filter(|byte| matches!(byte, b'"' | b'\''));
        self.offset += usize::from(quote.is_some());
        let mut value = Vec::new();
        while let Some(byte) = self.peek() {
            let opens_block = byte == b'{' && value.last() != Some(&b'$');
            if quote.map_or(is_space(byte) || byte == b';' || opens_block, |quote| byte == quote) {
                break;
            }
            self.offset += 1;
            let Some(escaped) = self.peek().filter(|_| byte == b'\\') else {
                value.push(byte);
                continue;
            };
            self.offset += 1;
            match escaped {
                b'"' | b'\'' | b'\\' => value.push(escaped),
                b't' => value.push(b'\t'),
                b'r' => value.push(b'\r'),
                b'n' => value.push(b'\n'),
                _ => value.extend([byte, escaped]),
            }
        }
        if quote.is_some() {
            self.peek().ok_or(SyntaxError { offset: start, text: "this string lacks its closing quote" })?;
            self.offset += 1;
            if self.peek().is_some_and(|byte| !is_space(byte) && !matches!(byte, b';' | b'{' | b')')) {
                return Err(self.error("expected a space or \";\" after the closing quote"));
            }
        }
        let decode = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Ok(Word { written: decode(&self.text[start..self.offset]), value: decode(&value) })
    }

    /// Skips to the `}` that ends Lua code. Braces in its strings and comments do not count.
    fn skip_lua(&mut self) {
        let mut depth = 0_usize;
        while let Some(byte) = self.peek().filter(|byte| *byte != b'}' || depth > 0) {
            if self.skip_long_bracket() {
                continue;
            }
            self.offset += 1;
            match byte {
                b'{' => depth += 1,
                b'}' => depth -= 1,
                b'-' if self.peek() == Some(b'-') => {
                    self.offset += 1;
                    if !self.skip_long_bracket() {
                        self.skip_to(b"\n");
                    }
                }
                b'"' | b'\'' => {
                    while let Some(inner) = self.peek() {
                        self.offset = self.text.len().min(self.offset + 1 + usize::from(inner == b'\\'));
                        if inner == byte {
                            break;
                        }
                    }
                }
                _ => {}
            }
        }
    }

    /// Skips Lua's `[[…]]` or `[=[…]=]`, if one starts here.
    fn skip_long_bracket(&mut self) -> bool {
        let Some(rest) = self.text[self.offset..].strip_prefix(b"[") else { return false };
        let level = rest.iter().take_while(|byte| **byte == b'=').count();
        if rest.get(level) != Some(&b'[') {
            return false;
        }
        let end = [b"]", &rest[..level], b"]"].concat();
        self.skip_to(&end);
        self.offset = self.text.len().min(self.offset + end.len());
        true
    }

    fn skip_to(&mut self, end: &[u8]) {
        while self.offset < self.text.len() && !self.text[self.offset..].starts_with(end) {
            self.offset += 1;
        }
    }

    fn peek(&self) -> Option<u8> {
        self.text.get(self.offset).copied()
    }

    fn error(&self, text: &'static str) -> SyntaxError {
        SyntaxError { offset: self.offset, text }
    }
}

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

const DEPTH_MAX: usize = 32;
