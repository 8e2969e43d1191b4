//! Tables that fit the terminal, and take all they need in a pipe. Pure.
//!
//! Every column is as wide as its widest cell if there is room. Otherwise columns of names shrink to their minimum, and
//! their cells lose the middle; numbers are never cut. The last column takes the rest and wraps, or moves below its row
//! if too little is left. If the other columns do not fit either, each row becomes a paragraph with the titles in it.

use crate::summary::Summary;
use crate::text::visible;
use crate::views::Verdict;
use crate::wire::State;

use super::screen::{Ink, Screen};
use super::text::{cut, elide, state, width, wrap};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Align {
    Left,
    Right,
}

/// A column: its title, its alignment, and the columns of the terminal it may keep where there is little room.
#[derive(Clone, Copy, Debug)]
pub struct Column {
    pub title: &'static str,
    pub align: Align,
    pub least: usize,
}

#[derive(Clone, Debug)]
pub struct Cell {
    text: String,
    ink: Ink,
}

#[derive(Debug)]
pub struct Table {
    columns: Vec<Column>,
    last: &'static str,
    rows: Vec<Vec<Cell>>,
}

/// Where the last column goes, with the widths of the others.
enum Layout {
    Beside(Vec<usize>),
    Below(Vec<usize>),
    Paragraphs,
}

impl Cell {
    pub fn inked(text: &str, ink: Ink) -> Self {
        Self { text: visible(text).into_owned(), ink }
    }

    /// A state in its colour.
    pub fn of_state(of: State) -> Self {
        let ink = match of {
            State::Closed => Ink::Good,
            State::HalfOpen | State::Ramping => Ink::Warning,
            State::Open | State::ForcedOpen => Ink::Bad,
            State::Disabled | State::MetricsOnly => Ink::Special,
        };
        Self::inked(state(of), ink)
    }

    /// A verdict in its colour.
    pub fn of_verdict(verdict: Verdict) -> Self {
        let ink = match verdict {
            Verdict::Down => Ink::Bad,
            Verdict::Degraded | Verdict::Recovering => Ink::Warning,
            Verdict::Overridden => Ink::Special,
            Verdict::Healthy => Ink::Good,
        };
        Self::inked(verdict.as_str(), ink)
    }

    /// A breaker's state. A closed one has the colour of the service's verdict.
    pub fn of_service(service: &Summary<'_>) -> Self {
        let verdict = service.open_elsewhere_ms().map_or(service.verdict().unwrap_or_default(), |_| Verdict::Down);
        match service.status.state {
            State::Closed => Self::of_verdict(verdict).with_text(state(State::Closed)),
            other => Self::of_state(other),
        }
    }

    /// Another text in the same colour.
    pub fn with_text(self, text: &str) -> Self {
        Self::inked(text, self.ink)
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Self {
        Self::inked(text, Ink::Normal)
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self::inked(&text, Ink::Normal)
    }
}

impl Column {
    pub fn left(title: &'static str, least: usize) -> Self {
        Self { title, align: Align::Left, least }
    }

    /// A column of names that are never cut.
    pub fn whole(title: &'static str) -> Self {
        Self::left(title, usize::MAX)
    }

    /// A column of numbers, which are never cut.
    pub fn right(title: &'static str) -> Self {
        Self { title, align: Align::Right, least: usize::MAX }
    }
}

impl Table {
    /// A table with these columns and a last one that takes the rest.
    pub fn new(columns: Vec<Column>, last: &'static str) -> Self {
        Self { columns, last, rows: Vec::new() }
    }

    /// Adds a row: a cell for each column and one for the last.
    pub fn push(&mut self, row: Vec<Cell>) {
        assert_eq!(row.len(), self.columns.len() + 1, "invariant: a row has a cell for every column");
        self.rows.push(row);
    }

    /// The table as lines, each with its end.
    pub fn render(&self, screen: Screen) -> String {
        let (header, rows) = self.render_parts(screen);
        header + &rows.concat()
    }

    /// The header, which may be empty, and the lines of each row.
    pub fn render_parts(&self, screen: Screen) -> (String, Vec<String>) {
        let titles: Vec<Cell> = self.titles().map(Cell::from).collect();
        let rows = self.rows.iter();
        match self.layout(screen) {
            Layout::Beside(widths) => {
                let render = |row: &Vec<Cell>| self.render_beside(row, &widths, screen);
                (render(&titles), rows.map(render).collect())
            }
            Layout::Below(widths) => {
                let line = |row: &[Cell]| self.render_columns(row, &widths, screen).trim_end().to_owned() + "\n";
                (line(&titles), rows.map(|row| line(row) + &self.render_below(row, screen)).collect())
            }
            Layout::Paragraphs => (String::new(), rows.map(|row| self.render_paragraph(row, screen)).collect()),
        }
    }

    fn titles(&self) -> impl Iterator<Item = &'static str> {
        self.columns.iter().map(|column| column.title).chain([self.last])
    }

    fn layout(&self, screen: Screen) -> Layout {
        let wanted: Vec<usize> = self.titles().enumerate().map(|(index, title)| self.widest(index, title)).collect();
        let (last, wanted) = wanted.split_last().expect("invariant: there is a last column");
        let least: Vec<usize> =
            wanted.iter().zip(&self.columns).map(|(wanted, column)| (*wanted).min(column.least)).collect();
        let used = taken(&least);
        let widened = |mut spare: usize| {
            let widen = |(least, wanted): (&usize, &usize)| {
                let more = spare.min(wanted - least);
                spare -= more;
                least + more
            };
            least.iter().zip(wanted).map(widen).collect()
        };
        let without_last = used.saturating_sub(GAP.len());
        if screen.room(used) >= LAST_LEAST.min(*last) {
            Layout::Beside(widened(screen.room(used + LAST_WANTED.min(*last))))
        } else if screen.room(0) >= without_last {
            Layout::Below(widened(screen.room(without_last)))
        } else {
            Layout::Paragraphs
        }
    }

    fn widest(&self, index: usize, title: &str) -> usize {
        self.rows.iter().map(|row| width(&row[index].text)).max().unwrap_or(0).max(width(title))
    }

    /// All cells but the last, each followed by a gap.
    fn render_columns(&self, row: &[Cell], widths: &[usize], screen: Screen) -> String {
        let mut line = String::new();
        for ((cell, column), &columns) in row.iter().zip(&self.columns).zip(widths) {
            let text = elide(&cell.text, columns);
            let pad = " ".repeat(columns - width(&text));
            let painted = screen.paint(&text, cell.ink);
            match column.align {
                Align::Left => line.extend([painted, pad]),
                Align::Right => line.extend([pad, painted]),
            }
            line.push_str(GAP);
        }
        line
    }

    /// The last cell on lines of its own, after its title; nothing if it is empty.
    fn render_below(&self, row: &[Cell], screen: Screen) -> String {
        let last = &row[row.len() - 1];
        if matches!(last.text.as_str(), "" | "-") {
            return String::new();
        }
        let room = screen.room(GAP.len());
        let lines = limited(wrap(&format!("{}: {}", self.last, last.text), room), room);
        lines.iter().map(|line| format!("{GAP}{}\n", screen.paint(line, last.ink))).collect()
    }

    fn render_beside(&self, row: &[Cell], widths: &[usize], screen: Screen) -> String {
        let mut line = self.render_columns(row, widths, screen);
        let indent = " ".repeat(taken(widths));
        let room = screen.room(taken(widths));
        let last = &row[row.len() - 1];
        for (index, part) in limited(wrap(&last.text, room), room).into_iter().enumerate() {
            if index > 0 {
                line.extend(["\n", &indent]);
            }
            line.push_str(&screen.paint(&part, last.ink));
        }
        line.truncate(line.trim_end().len());
        line.push('\n');
        line
    }

    /// A row where columns have no room: its first cell, and below it what the others say, each after its title.
    fn render_paragraph(&self, row: &[Cell], screen: Screen) -> String {
        let (first, others) = row.split_first().expect("invariant: a row has a cell for every column");
        let mut text = screen.paint(&elide(&first.text, screen.room(0)), first.ink);
        let room = screen.room(GAP.len());
        let mut used = room;
        let said = self.titles().skip(1).zip(others).filter(|(_, cell)| !matches!(cell.text.as_str(), "" | "-"));
        let words = said.flat_map(|(title, cell)| {
            std::iter::once((title, Ink::Normal)).chain(cell.text.split_whitespace().map(|word| (word, cell.ink)))
        });
        for (word, ink) in words {
            for part in wrap(word, room) {
                if used + 1 + width(&part) > room {
                    text.extend(["\n", GAP]);
                    used = 0;
                } else {
                    text.push(' ');
                    used += 1;
                }
                used += width(&part);
                text.push_str(&screen.paint(&part, ink));
            }
        }
        text + "\n"
    }
}

/// What columns take, with the gap after each.
fn taken(widths: &[usize]) -> usize {
    widths.iter().map(|width| width + GAP.len()).sum()
}

/// At most [`WRAP_MAX`] lines; the last of them says that there would be more.
fn limited(mut lines: Vec<String>, room: usize) -> Vec<String> {
    if lines.len() > WRAP_MAX {
        let rest = lines.split_off(WRAP_MAX - 1).join(" ");
        lines.push(cut(&rest, room));
    }
    lines
}

/// Between columns.
pub const GAP: &str = "  ";

/// Fewest columns in which the last one can be read.
const LAST_LEAST: usize = 24;

/// What the last column gets before names get more than their least: two lines for most reasons.
const LAST_WANTED: usize = 40;

/// Most lines of one cell: a verdict, its progress and the longest reason fit in [`LAST_LEAST`] columns.
const WRAP_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::terminal::screen::Palette;

    fn shown(width: Option<usize>) -> String {
        let mut table = Table::new(vec![Column::left("SERVICE", 8), Column::right("CALLS")], "WHY");
        table.push(vec!["payments/eu/10.0.0.5:8080".into(), "20".into(), "10 failures in a row (limit 10)".into()]);
        table.push(vec!["한국결제".into(), "-".into(), "".into()]);
        table.render(Screen { palette: Palette::Plain, width })
    }

    #[test]
    fn a_pipe_gets_every_cell_whole() {
        let expected = "\
SERVICE                    CALLS  WHY
payments/eu/10.0.0.5:8080     20  10 failures in a row (limit 10)
한국결제                       -
";
        assert_eq!(shown(None), expected);
        assert_eq!(shown(Some(200)), expected);
    }

    #[test]
    fn names_give_way_and_the_last_column_wraps() {
        let expected = "\
SERVICE   CALLS  WHY
paym…080     20  10 failures in a row
                 (limit 10)
한국결제      -
";
        assert_eq!(shown(Some(41)), expected);
    }

    #[test]
    fn last_column_moves_below_when_too_little_is_left() {
        let expected = "\
SERVICE                    CALLS
payments/eu/10.0.0.5:8080     20
  WHY: 10 failures in a row (limit 10)
한국결제                       -
";
        assert_eq!(shown(Some(40)), expected);
    }

    #[test]
    fn a_narrow_terminal_gets_a_paragraph_for_each_row() {
        let expected = "\
payment…5:8080
  CALLS 20 WHY
  10 failures
  in a row
  (limit 10)
한국결제
";
        assert_eq!(shown(Some(14)), expected);
    }
}
