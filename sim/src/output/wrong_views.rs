//! Lists the views that differed from the truth, one per line so that they can be filtered.

use std::fmt;

use crate::describe::count;
use crate::outcome::Outcome;

/// The wrong views of a run.
#[derive(Clone, Copy, Debug)]
pub struct WrongViews<'o>(pub &'o Outcome);

impl fmt::Display for WrongViews<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Outcome { wrong_views, metrics, .. } = self.0;
        wrong_views.iter().try_for_each(|wrong| writeln!(f, "{:8.2} s  {}", wrong.at_s, wrong.text))?;
        let judged = ["verdicts_in_trouble", "verdicts_in_health"].map(|name| metrics.get(name).copied().flatten());
        let judged = count(judged.into_iter().flatten().fold(0.0, |sum, count| sum + count), "verdict");
        writeln!(f, "{} listed, {judged} checked", count(wrong_views.len() as f64, "difference"))
    }
}
