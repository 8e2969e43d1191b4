//! Detects text that only looks like YAML: the no-break space of a web page, the typographic quotes of a word
//! processor, the colon of a Chinese keyboard, and a colon without a space after it.
//!
//! YAML treats these as ordinary letters, so the file fails on another line or means something unexpected. Nothing is
//! repaired here: the likely cause is added to an existing error. Only unquoted words with typographic quotes or a
//! non-ASCII comma are errors by themselves, because they would never match. In plain quotes they are taken literally.

use breaker_client::text::visible;

/// Describes the first lookalike character in a text: `a no-break space, U+00A0`.
pub(crate) fn found_in(text: &str) -> Option<String> {
    text.chars().find_map(named)
}

/// Replaces lookalikes with their ASCII equivalents and removes invisible characters.
pub(crate) fn as_it_looks(text: &str) -> String {
    let looks = |c: char| match c {
        '“' | '”' | '„' | '‟' | '«' | '»' | '‘' | '’' | '‚' | '‛' => None,
        '、' => Some(','),
        '‐'..='―' | '−' => Some('-'),
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(c) - FULL_WIDTH),
        c if c.is_whitespace() => Some(' '),
        c if is_hidden(c) => None,
        c => Some(c),
    };
    text.chars().filter_map(looks).collect::<String>().trim().to_owned()
}

/// Why a plain word of a list or a name is not what it looks like.
pub(crate) fn misquoted(word: &str) -> Option<String> {
    let quotes = ['“', '”', '„', '‟', '«', '»', '‘', '’', '‚', '‛'];
    let wrong =
        word.chars().next().filter(|c| quotes.contains(c)).or_else(|| word.chars().find(|c| "，、".contains(*c)));
    Some(format!("{}; put the value in plain quotes to keep it as written", named(wrong?)?))
}

/// Whether a character is invisible but affects how other text is displayed.
pub(crate) fn is_hidden(c: char) -> bool {
    visible(c.encode_utf8(&mut [0; 4])) == "?" && c != '?'
}

/// Returns the key if the space after its colon is missing: `mode` for `mode:0666`.
pub(crate) fn key_without_space(text: &str) -> Option<&str> {
    let (key, value) = text.split_once(':')?;
    let is_key = key.starts_with(|c: char| c.is_ascii_alphabetic())
        && key.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    (is_key && !value.is_empty() && !value.starts_with(' ') && !value.starts_with("//")).then_some(key)
}

/// Whether a plain scalar is `key` run together with its value: `mode:0666`.
pub(crate) fn is_key_of(word: &str, key: &str) -> bool {
    as_it_looks(word).strip_prefix(key).is_some_and(|rest| rest.trim_start().starts_with(':'))
}

/// Returns the likely cause of a syntax error: the nearest lookalike in that line or the few before it.
pub(crate) fn cause_before(text: &str, line: u32) -> Option<String> {
    let last = usize::try_from(line).ok()?;
    let before: Vec<(usize, &str)> = (1..=last).zip(text.lines()).skip(last.saturating_sub(LINES_BEFORE)).collect();
    let said = |(number, line): &(usize, &str)| {
        let code = without_comment(line);
        let cause = match found_in(&code) {
            Some(odd) => format!("has {odd}"),
            None if code.starts_with("```") => "is a Markdown code fence; remove it".to_owned(),
            None => {
                let key = key_without_space(code.trim_start_matches([' ', '\t', '-', '{']))?;
                format!("has no space after '{key}:'")
            }
        };
        Some(format!("line {number} {cause}"))
    };
    before.iter().rev().find_map(said)
}

/// Finds a line break in a comment that only some editors show. The user sees a setting where YAML sees a comment.
pub(crate) fn setting_in_comment(text: &str) -> Option<(usize, String)> {
    let is_break = |c: char| matches!(c, '\u{b}' | '\u{c}' | '\u{85}' | '\u{2028}' | '\u{2029}');
    if !text.contains(is_break) {
        return None;
    }
    (1..).zip(text.lines()).find_map(|(number, line)| {
        let comment = line.get(without_comment(line).len()..)?;
        let (_, hidden) = comment.split_once(is_break)?;
        let wrong = named(comment.chars().find(|c| is_break(*c))?)?;
        hidden.contains(':').then(|| {
            (
                number,
                format!(
                    "{wrong} in a comment, which therefore continues on the next line; replace it with a line break"
                ),
            )
        })
    })
}

/// A line up to its comment, the insides of its quotes blank.
fn without_comment(line: &str) -> String {
    let (mut quote, mut before, mut code) = (None, ' ', String::new());
    for c in line.chars() {
        match quote {
            Some(end) if c == end => quote = None,
            Some(_) => {
                code.extend(std::iter::repeat_n(' ', c.len_utf8()));
                continue;
            }
            None if c == '#' && before.is_whitespace() => break,
            None if matches!(c, '"' | '\'') && " ,:[{-".contains(before) => quote = Some(c),
            None => {}
        }
        code.push(c);
        before = c;
    }
    code
}

fn named(c: char) -> Option<String> {
    let name = match c {
        '\u{a0}' | '\u{202f}' | '\u{2007}' => "a no-break space",
        '\u{b}' | '\u{c}' | '\u{85}' | '\u{2028}' | '\u{2029}' => "a line separator",
        '“' | '”' | '„' | '‟' | '«' | '»' | '‘' | '’' | '‚' | '‛' => "a typographic quote",
        '：' => "a full-width colon",
        '，' | '、' => "a full-width comma",
        '\u{ff01}'..='\u{ff5e}' => "a full-width character",
        '‐'..='―' | '−' => "a typographic dash",
        ' ' | '\t' | '\n' | '\r' => return None,
        c if c.is_whitespace() => "a space character that YAML does not recognize",
        c if is_hidden(c) => "an invisible character",
        _ => return None,
    };
    let sign = if c.is_whitespace() || is_hidden(c) { String::new() } else { format!(" {c}") };
    Some(format!("{name}{sign}, U+{:04X}", u32::from(c)))
}

/// How far before the place where YAML gives up the cause may be: a plain word goes on over lines until a key ends it.
const LINES_BEFORE: usize = 5;

/// From a character of ASCII to its full-width form.
const FULL_WIDTH: u32 = 0xfee0;
