//! A format string of nginx, Apache, Envoy or HAProxy, compiled to match lines.
//!
//! Each variable takes the shortest value that fits its shape and lets the rest of the line match. A regular expression
//! could do the same, but shapes such as nginx's lists read more clearly as code, and the agent needs no such library.

use std::borrow::Cow;

use super::field::{Field, Record, Role};
use super::names;
use super::shape::Shape;

#[derive(Clone, Debug)]
pub(super) struct Template {
    /// The text before the first variable.
    pub(super) opening: String,
    pub(super) parts: Vec<Part>,
}

/// A variable and the text that follows it.
#[derive(Clone, Debug)]
pub(super) struct Part {
    shape: Shape,
    /// `None` if a breaker does not need it.
    pub(super) field: Option<Field>,
    pub(super) literal: String,
}

/// How a program writes variables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    Nginx,
    Envoy,
    HaProxy,
    Apache,
}

impl Template {
    pub(super) fn new(syntax: Syntax, format: &str) -> Self {
        // Apache's %t brings its own brackets.
        let format = if syntax == Syntax::Apache { format.replace("%t", "[%t]") } else { format.to_owned() };
        let mut template = Self { opening: String::new(), parts: Vec::new() };
        let mut rest = format.as_str();
        while let Some(next) = rest.chars().next() {
            let variable = syntax.variable(rest);
            match (variable, template.parts.last_mut()) {
                (Some(written), _) => template.push(syntax.part(written)),
                (None, Some(last)) => last.literal.push(next),
                (None, None) => template.opening.push(next),
            }
            rest = &rest[variable.map_or(next.len_utf8(), str::len)..];
        }
        template
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = &Field> {
        self.parts.iter().filter_map(|part| part.field.as_ref())
    }

    /// Matches the beginning of a line. Returns the values, and the words that follow.
    pub(super) fn read<'a>(&'a self, line: &'a str) -> Option<(Record<'a>, &'a str)> {
        let mut search = Search { record: Record::default(), steps_left: STEPS_MAX };
        let rest = search.matches(&self.parts, line.strip_prefix(self.opening.as_str())?)?;
        Some((search.record, rest))
    }

    fn push(&mut self, part: Part) {
        match self.parts.last_mut().filter(|last| last.literal.is_empty()) {
            // Adjacent variables cannot be told apart, except that a host ends where a path begins.
            Some(last) => {
                last.field.take_if(|field| field.role != Role::Host);
                last.shape = if last.field.is_some() { Shape::Word } else { Shape::Text };
            }
            None => self.parts.push(part),
        }
    }
}

struct Search<'a> {
    record: Record<'a>,
    steps_left: u32,
}

impl<'a> Search<'a> {
    fn matches(&mut self, parts: &'a [Part], text: &'a str) -> Option<&'a str> {
        let Some((part, later)) = parts.split_first() else {
            return (text.is_empty() || text.starts_with([' ', '\t'])).then_some(text);
        };
        let mut from = 0;
        while let Some(end) = part.next_end(text, from) {
            self.steps_left = self.steps_left.checked_sub(1)?;
            let (value, rest) = text.split_at(end);
            if !part.shape.may_begin(value) {
                return None;
            }
            if part.shape.may_end(value, rest)
                && let Some(rest) = self.matches(later, &rest[part.literal.len()..])
            {
                if let Some(field) = &part.field {
                    self.record.add(field, Cow::Borrowed(value.trim_matches('"')));
                }
                return Some(rest);
            }
            from = end + rest.chars().next()?.len_utf8();
        }
        None
    }
}

impl Part {
    /// Returns the next position at which the value may end.
    fn next_end(&self, text: &str, from: usize) -> Option<usize> {
        let found = match (self.literal.as_str(), self.shape) {
            ("", Shape::Text | Shape::Unescaped) => return Some(text.len()),
            ("", _) => text[from..].find([' ', '\t']).unwrap_or(text.len() - from),
            (literal, _) => text[from..].find(literal)?,
        };
        Some(from + found)
    }
}

impl Syntax {
    /// Returns the syntax of a format string, or `None` if it has no variables.
    pub(super) fn of(format: &str) -> Option<Self> {
        let has = |any: &[&str]| any.iter().any(|variable| format.contains(variable));
        let syntax = if has(&["%START_TIME", "%RESPONSE_CODE%"]) {
            Self::Envoy
        } else if has(&["%ST", "%ts", "%ci"]) {
            Self::HaProxy
        } else if has(&["$"]) {
            Self::Nginx
        } else {
            Self::Apache
        };
        format.char_indices().any(|(at, _)| syntax.variable(&format[at..]).is_some()).then_some(syntax)
    }

    /// Returns the variable that `text` begins with.
    fn variable(self, text: &str) -> Option<&str> {
        let inner = text.strip_prefix(if self == Self::Nginx { '$' } else { '%' })?;
        let rest = match self {
            Self::Nginx => after_group(inner, '{', '}').or_else(|| after_name(inner))?,
            Self::Envoy => {
                let rest = after_name(inner)?;
                let rest = after_group(rest, '(', ')').unwrap_or(rest);
                rest.trim_start_matches(|c: char| c == ':' || c.is_ascii_digit()).strip_prefix('%')?
            }
            Self::HaProxy => {
                let rest = after_group(inner, '{', '}').unwrap_or(inner);
                after_group(rest, '[', ']').or_else(|| after_name(rest))?
            }
            Self::Apache => {
                let rest = inner.trim_start_matches(['<', '>']);
                let rest = after_group(rest, '{', '}').unwrap_or(rest);
                rest.strip_prefix("^FB").or_else(|| rest.strip_prefix(|c: char| c.is_ascii_alphabetic()))?
            }
        };
        Some(&text[..text.len() - rest.len()])
    }

    fn part(self, written: &str) -> Part {
        let name = &written[1..];
        let field = match self {
            Self::Nginx => names::field(names::COMMON, name.trim_matches(['{', '}']), written),
            Self::Envoy => {
                let name = name.trim_end_matches('%').to_uppercase();
                let operator = name.split('(').next().unwrap_or_default();
                names::field(names::ENVOY, &name, written).or_else(|| names::field(names::ENVOY, operator, written))
            }
            Self::HaProxy => names::field(names::HAPROXY, after_group(name, '{', '}').unwrap_or(name), written),
            Self::Apache => names::field(names::APACHE, name, written),
        };
        let shape = match names::shape(written).or(field.as_ref().map(|field| Shape::of(field.role))) {
            None | Some(Shape::Text) if self == Self::Envoy => Shape::Unescaped,
            shape => shape.unwrap_or(Shape::Text),
        };
        Part { shape, field, literal: String::new() }
    }
}

fn after_name(text: &str) -> Option<&str> {
    Some(text.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_'))
        .filter(|rest| rest.len() < text.len())
}

fn after_group(text: &str, open: char, close: char) -> Option<&str> {
    Some(text.strip_prefix(open)?.split_once(close)?.1)
}

/// Most candidate values tried for one line. A matching line needs about one for each variable, and the limit keeps a
/// line of another format from taking exponential time.
const STEPS_MAX: u32 = 1_000;
