//! Adds marked lines to a file, and removes them again without a trace.
//!
//! A marked line ends with the comment `#b`. To add lines in the middle of one of the user's, as in a one-line block, that
//! line is split. The first added line then ends with `#b+`, and owns the line break before it.

use std::ops::Range;

use super::syntax::{Directive, Parsed, SyntaxError, is_space};

/// Lines to add after a `;`, `{` or `}`.
#[derive(Debug)]
pub(super) struct Insertion {
    pub(super) offset: usize,
    pub(super) indentation: String,
    pub(super) lines: Vec<String>,
}

/// A file without its marked lines.
#[derive(Debug, Default)]
pub(super) struct Unmarked {
    pub(super) text: Vec<u8>,
    /// The offset in `text` of each line of the original, except the first.
    line_starts: Vec<usize>,
}

impl Unmarked {
    /// Fails if the removal would break up a directive, or move one of the user's out of a marked block.
    pub(super) fn of(original: &[u8], parsed: &Parsed) -> Result<Self, SyntaxError> {
        let (mut unmarked, mut removed, mut start) = (Self::default(), Vec::new(), 0);
        let mut comments = parsed.comments.iter().peekable();
        let mut follows_comment = false;
        for line in original.split_inclusive(|byte| *byte == b'\n') {
            let end = start + line.len();
            let comment = comments.next_if(|comment| comment.start < end);
            match comment.map(|comment| original[comment.clone()].trim_ascii_end()) {
                // If the user has since added a comment to the split line, joining it would disable its second half.
                Some(SPLIT_MARK) if !follows_comment => {
                    removed.push(start..end);
                    unmarked.remove_line_break(line.ends_with(b"\r\n"));
                }
                Some(MARK | SPLIT_MARK) => removed.push(start..end),
                _ => {
                    follows_comment = comment.is_some();
                    unmarked.text.extend(line);
                }
            }
            if line.ends_with(b"\n") {
                unmarked.line_starts.push(unmarked.text.len());
            }
            start = end;
        }
        check_whole(&parsed.directives, &removed, false)?;
        let is_ours = |line: &Range<usize>| original[line.clone()].windows(NAME.len()).any(|word| word == NAME);
        if let Some(first) = removed.first().filter(|_| !removed.iter().any(is_ours)) {
            return Err(SyntaxError {
                offset: first.start,
                text: "the comment #b marks the guard's lines; change this one",
            });
        }
        Ok(unmarked)
    }

    /// The number that the line at `offset` has in the original.
    pub(super) fn line(&self, offset: usize) -> usize {
        self.line_starts.partition_point(|start| *start <= offset) + 1
    }

    /// The white space before `offset`, if nothing else precedes it on its line.
    pub(super) fn indentation(&self, offset: usize) -> Option<String> {
        let before = &self.text[..offset];
        let start = offset - before.iter().rev().take_while(|byte| matches!(byte, b' ' | b'\t')).count();
        before[..start].ends_with(b"\n").then(|| String::from_utf8_lossy(&before[start..]).into_owned())
    }

    /// Insertions at the same offset keep their order.
    pub(super) fn with(&self, mut insertions: Vec<Insertion>) -> Vec<u8> {
        let first_line = self.text.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
        let line_break: &[u8] = if first_line.ends_with(b"\r\n") { b"\r\n" } else { b"\n" };
        insertions.sort_by_key(|insertion| insertion.offset);
        let (mut text, mut copied) = (Vec::new(), 0);
        for group in insertions.chunk_by(|one, other| one.offset == other.offset) {
            let next_line = self.next_line(group[0].offset);
            let offset = next_line.unwrap_or(group[0].offset);
            text.extend(&self.text[copied..offset]);
            copied = offset;
            let mut mark = MARK;
            if next_line.is_none() {
                text.extend(line_break);
                mark = SPLIT_MARK;
            }
            for Insertion { indentation, lines, .. } in group {
                for line in lines {
                    text.extend(format!("{:MARK_COLUMN$}  ", format!("{indentation}{line}")).bytes());
                    text.extend([std::mem::replace(&mut mark, MARK), line_break].concat());
                }
            }
        }
        text.extend(&self.text[copied..]);
        text
    }

    /// The start of the next line, if at most a comment follows `offset` on its own.
    fn next_line(&self, offset: usize) -> Option<usize> {
        let rest = &self.text[offset..];
        rest.iter().find(|byte| **byte == b'\n' || !is_space(**byte)).filter(|byte| matches!(byte, b'\n' | b'#'))?;
        Some(offset + rest.iter().position(|byte| *byte == b'\n')? + 1)
    }

    fn remove_line_break(&mut self, is_crlf: bool) {
        if let Some(text) = self.text.strip_suffix(if is_crlf { &b"\r\n"[..] } else { b"\n" }) {
            let length = text.len();
            self.text.truncate(length);
            self.line_starts.iter_mut().rev().take_while(|start| **start > length).for_each(|start| *start = length);
        }
    }
}

fn check_whole(directives: &[Directive], removed: &[Range<usize>], in_marked: bool) -> Result<(), SyntaxError> {
    let is_removed = |offset| {
        removed.get(removed.partition_point(|line| line.end <= offset)).is_some_and(|line| line.contains(&offset))
    };
    for directive in directives {
        let error = |text| Err(SyntaxError { offset: directive.span.start, text });
        let is_marked = is_removed(directive.span.start);
        if is_marked != is_removed(directive.span.end - 1) {
            return error("only a part of this directive is marked #b; mark all of its lines or none");
        }
        if in_marked && !is_marked {
            return error("this directive is inside a block that is marked #b; move it out, or remove it");
        }
        if let Some(body) = &directive.body {
            let is_disabling = directive.name == "if" && directive.first().contains("$breaker_never");
            check_whole(&body.directives, removed, is_marked && !is_disabling)?;
        }
    }
    Ok(())
}

/// Each file with a part of the guard has this word in a marked line.
const NAME: &[u8] = b"breaker";

const MARK: &[u8] = b"#b";
const SPLIT_MARK: &[u8] = b"#b+";

/// Shorter lines are padded, so that their marks align.
const MARK_COLUMN: usize = 72;
