//! The table of all results, with their references and targets.

use std::fmt::Write;

pub(crate) struct Row {
    what: String,
    value: f64,
    unit: &'static str,
    /// The ratio to a reference, and that reference's name.
    ratio: Option<(f64, &'static str)>,
    aim: Option<Aim>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Aim {
    AtMost(f64),
    AtLeast(f64),
    RatioAtMost(f64),
}

impl Row {
    pub(crate) fn new(what: impl Into<String>, value: f64, unit: &'static str) -> Self {
        Self { what: what.into(), value, unit, ratio: None, aim: None }
    }

    pub(crate) fn to(self, ratio: f64, of: &'static str) -> Self {
        Self { ratio: Some((ratio, of)), ..self }
    }

    pub(crate) fn aim(self, aim: Aim) -> Self {
        Self { aim: Some(aim), ..self }
    }

    fn verdict(&self) -> String {
        let (sign, aim, is_met) = match self.aim {
            None => return String::new(),
            Some(Aim::AtMost(aim)) => ("<=", aim, self.value <= aim),
            Some(Aim::AtLeast(aim)) => (">=", aim, self.value >= aim),
            Some(Aim::RatioAtMost(aim)) => ("<=", aim, self.ratio.is_some_and(|(ratio, _)| ratio <= aim)),
        };
        format!("{sign} {aim} {}", if is_met { "met" } else { "MISSED" })
    }
}

/// The table; it fits in a terminal of 80 columns.
pub(crate) fn of(rows: &[Row]) -> String {
    let mut text = format!("\n{:<32} {:>9} {:<4} {:<18} aim\n", "what", "figure", "", "ratio");
    for row in rows {
        let ratio = row.ratio.map_or(String::new(), |(ratio, of)| format!("{ratio:.3} of {of}"));
        let digits = if row.value < 1_000.0 && row.value.fract() != 0.0 { 1 } else { 0 };
        let line = format!("{:<32} {:>9.digits$} {:<4} {ratio:<18} {}", row.what, row.value, row.unit, row.verdict());
        writeln!(text, "{}", line.trim_end()).expect("a string takes everything");
    }
    text
}
