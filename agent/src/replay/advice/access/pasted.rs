//! A format string as people paste it from a configuration: with its directive, quotes, line breaks and comments.

/// Returns the bare format string.
pub(super) fn format_string(pasted: &str) -> String {
    let pasted = pasted.trim();
    let format = quoted_pieces(pasted).unwrap_or_else(|| {
        let lines: Vec<&str> = pasted.lines().map(str::trim).collect();
        unescaped(&lines.join(" "))
    });
    format.trim().to_owned()
}

/// Joins the quoted pieces of a directive. Returns `None` if the text is a bare format string, which may have quotes of
/// its own.
fn quoted_pieces(pasted: &str) -> Option<String> {
    let (before, mut rest) = pasted.split_at(pasted.find(['\'', '"'])?);
    let is_directive = ["log_format", "log-format", "LogFormat"].iter().any(|name| before.starts_with(name));
    if !is_directive && !before.is_empty() || before.contains(['$', '%']) {
        return None;
    }
    let mut format = String::new();
    while let Some(quote) = rest.chars().next().filter(|c| matches!(c, '\'' | '"')) {
        let (piece, after) = until_quote(&rest[1..], quote)?;
        format.push_str(&unescaped(piece));
        rest = after_comments(after);
        // In `"$time_local" "$status"`, the quotes belong to the format.
        let is_same_line = !after[..after.len() - rest.len()].contains('\n');
        if !is_directive && quote == '"' && is_same_line && rest.starts_with('"') {
            return None;
        }
    }
    // nginx ends with a semicolon, and Apache with the format's name.
    (!rest.contains(['$', '%'])).then_some(format)
}

/// Splits at the first quote that is not escaped.
fn until_quote(text: &str, quote: char) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|c: char| {
        let is_end = c == quote && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })
}

fn after_comments(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let Some(comment) = text.strip_prefix('#') else { return text };
        text = comment.split_once('\n').map_or("", |(_, rest)| rest);
    }
}

fn unescaped(text: &str) -> String {
    let mut characters = text.chars().peekable();
    let mut plain = String::new();
    while let Some(character) = characters.next() {
        let is_escape = |next: &char| character == '\\' && matches!(next, 't' | 'n' | '"' | '\'' | '\\' | ' ');
        plain.push(match characters.next_if(is_escape) {
            Some('t') => '\t',
            Some('n') => '\n',
            Some(escaped) => escaped,
            None => character,
        });
    }
    plain
}
