//! Where text goes: how wide it may be, and whether it may have colours. Pure.
//!
//! A terminal has a width, and text is wrapped and cut to fit. A pipe or a file has none: there every line is as long as it
//! needs to be, so that programs find whole names.

use std::ffi::OsStr;

use crate::text::visible;

use super::text::wrap;

/// Where text goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Screen {
    pub palette: Palette,
    /// Columns of a line; `None` for as many as it needs.
    pub width: Option<usize>,
}

/// Whether colours may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Palette {
    Plain,
    Ansi,
}

/// What a colour says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ink {
    Normal,
    Good,
    Warning,
    Bad,
    Special,
}

/// A terminal, as the system and the environment describe it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Terminal<'a> {
    /// What the terminal itself says; 0 where it does not know.
    pub columns: usize,
    /// `$COLUMNS`.
    pub configured: Option<&'a OsStr>,
    /// `$TERM`.
    pub kind: Option<&'a OsStr>,
}

impl Screen {
    /// A pipe or a file.
    pub const PIPE: Self = Self { palette: Palette::Plain, width: None };

    /// A terminal; without colours if it has none, or `NO_COLOR` is set to anything.
    pub fn terminal(terminal: Terminal<'_>, no_color: Option<&OsStr>) -> Self {
        let configured = || terminal.configured?.to_str()?.parse().ok().filter(|columns| *columns > 0);
        let columns =
            Some(terminal.columns).filter(|columns| *columns > 0).or_else(configured).unwrap_or(COLUMNS_DEFAULT);
        let wants_none = no_color.is_some_and(|value| !value.is_empty());
        let palette = match terminal.kind {
            Some(kind) if kind != "dumb" && !wants_none => Palette::Ansi,
            _ => Palette::Plain,
        };
        Self { palette, width: Some(columns.max(COLUMNS_MIN)) }
    }

    /// The text in a colour, where there are any.
    pub fn paint(self, text: &str, ink: Ink) -> String {
        let code = match (self.palette, ink) {
            (Palette::Plain, _) | (_, Ink::Normal) => return text.to_owned(),
            (Palette::Ansi, Ink::Good) => "32",
            (Palette::Ansi, Ink::Warning) => "33",
            (Palette::Ansi, Ink::Bad) => "31",
            (Palette::Ansi, Ink::Special) => "36",
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }

    /// A sentence in as many lines as it takes.
    pub fn sentence(self, sentence: &str) -> String {
        self.inked(sentence, Ink::Normal)
    }

    /// The same in a colour.
    pub fn inked(self, sentence: &str, ink: Ink) -> String {
        let lines = wrap(&visible(sentence), self.room(0));
        lines.iter().map(|line| self.paint(line, ink) + "\n").collect()
    }

    /// A fact under its title, in as many lines as it takes.
    pub fn fact(self, title: &str, content: &str) -> String {
        let lines = wrap(&visible(content), self.room(INDENT));
        let titles = std::iter::once(title).chain(std::iter::repeat(""));
        lines.iter().zip(titles).map(|(line, title)| format!("  {title:<9}{line}\n")).collect()
    }

    /// Returns the columns left after `taken`.
    pub fn room(self, taken: usize) -> usize {
        self.width.map_or(usize::MAX, |width| width.saturating_sub(taken))
    }
}

/// Two spaces, and the longest title with its gap.
const INDENT: usize = 2 + 9;

/// A terminal's default width.
const COLUMNS_DEFAULT: usize = 80;

/// Narrower ones break the lines themselves: no word of ours would be whole.
const COLUMNS_MIN: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn of(columns: usize, configured: &str, kind: &str, no_color: &str) -> Screen {
        let terminal = Terminal { columns, configured: Some(configured.as_ref()), kind: Some(kind.as_ref()) };
        Screen::terminal(terminal, Some(no_color.as_ref()))
    }

    #[test]
    fn colours_are_for_terminals_that_were_not_told_otherwise() {
        assert_eq!(of(80, "", "xterm", "").palette, Palette::Ansi);
        assert_eq!(of(80, "", "xterm", "1").palette, Palette::Plain);
        assert_eq!(of(80, "", "dumb", "").palette, Palette::Plain);
        assert_eq!(Screen::terminal(Terminal::default(), None).palette, Palette::Plain);
    }

    #[test]
    fn the_terminal_knows_its_width_best() {
        let width = |columns, configured| of(columns, configured, "xterm", "").width;
        assert_eq!((width(132, "40"), width(0, "40")), (Some(132), Some(40)));
        assert_eq!((width(0, "0"), width(0, "wide"), width(0, "")), (Some(80), Some(80), Some(80)));
        assert_eq!(width(3, ""), Some(20));
    }

    #[test]
    fn sentences_and_facts_wrap_in_a_terminal_and_not_in_a_pipe() {
        let narrow = Screen { palette: Palette::Plain, width: Some(20) };
        assert_eq!(narrow.sentence("refused: it is open\u{1b}"), "refused: it is open?\n");
        assert_eq!(narrow.fact("why", "failure rate 60 %"), "  why      failure\n           rate 60 %\n");
        let long = "word ".repeat(60);
        assert_eq!(Screen::PIPE.sentence(&long).lines().count(), 1);
        assert_eq!(Screen::PIPE.fact("why", &long).lines().count(), 1);
    }
}
