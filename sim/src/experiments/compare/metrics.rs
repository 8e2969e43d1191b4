//! The median and the 95th percentile of every metric in each mode.
//!
//! A metric that some runs lack, for example because they never recovered, is marked, since its percentiles cover only
//! the other runs.

use std::collections::BTreeMap;
use std::fmt;

use super::{Compared, MODES};
use crate::experiments::sweep::values;
use crate::metric::in_order;
use crate::output::table::{Indent, Spread, cut, short, wrapped};
use crate::plan::Mode;

/// A comparison as a table of metrics, followed by the standings.
#[derive(Clone, Copy, Debug)]
pub struct MetricsTable<'c>(pub &'c Compared);

impl fmt::Display for MetricsTable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.standings.is_of_one_scenario() {
            self.write_metrics(f)?;
        }
        self.0.write_standings(f)
    }
}

impl MetricsTable<'_> {
    fn write_metrics(self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n", wrapped(&format!("{}, and 95th percentiles", self.0.title), Indent::LINE))?;
        writeln!(f, "{:24}{}", "", MODES.map(|mode| format!("{:>13} ", mode.as_str())).concat().trim_end())?;
        let mut some_lack = false;
        for name in self.names() {
            let (cells, lack): (Vec<_>, Vec<_>) = MODES.iter().map(|mode| self.cell(*mode, &name)).unzip();
            some_lack |= lack.contains(&true);
            writeln!(f, "{:24}{}", cut(&name, 24), cells.concat().trim_end())?;
        }
        if some_lack {
            writeln!(f, "\n* some runs have no value, for example because recovery did not complete in time")?;
        }
        writeln!(f)
    }

    /// Returns a mode's cell for a metric, and whether only some runs had a value.
    fn cell(self, mode: Mode, metric: &str) -> (String, bool) {
        let values = values(self.0.runs(mode)).remove(metric).unwrap_or_default();
        let Some(spread) = Spread::of(&values) else { return (format!("{:>13} ", "-"), false) };
        let lacks = values.len() < self.0.runs(mode).count();
        let mark = if lacks { "*" } else { " " };
        (format!("{:>6}{:>7}{mark}", short(spread.median), short(spread.p95)), lacks)
    }

    /// Metrics of which any run has a value, in order. Successes are left out: a mode that recovers sooner ends sooner.
    fn names(self) -> Vec<String> {
        let all = values(MODES.iter().flat_map(|mode| self.0.runs(*mode))).into_iter();
        let measured: BTreeMap<_, _> = all.filter(|(name, of)| !of.is_empty() && name != "succeeded_calls").collect();
        in_order(&measured).into_iter().map(|(name, _)| name.to_owned()).collect()
    }
}
