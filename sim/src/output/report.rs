//! Formats a run's result as a table of all metrics, in at most 80 columns. The JSON form is [`Outcome`] itself.
//!
//! The same run always prints the same bytes. Passed checks share one line; failed ones are shown in full.

use std::fmt;

use super::table::{Indent, cut, wrapped};
use crate::metric::{in_order, plain};
use crate::outcome::{FaultOutcome, Outcome};

/// A page about a run.
#[derive(Clone, Copy, Debug)]
pub struct Report<'o>(pub &'o Outcome);

impl fmt::Display for Report<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Outcome { scenario, mode, hosts, seed, sim_seconds, .. } = self.0;
        let seconds = plain(*sim_seconds);
        let title = format!("{scenario}: {hosts} hosts, {mode}, seed {seed}, {seconds} simulated seconds");
        writeln!(f, "{}\n", wrapped(&title, Indent::LINE))?;
        for (name, value) in in_order(&self.0.metrics) {
            let value = value.map_or_else(|| "-".to_owned(), plain);
            writeln!(f, "{:26} {value:>12}", cut(name, 26))?;
        }
        self.trips(f)?;
        self.faults(f)?;
        self.invariants(f)?;
        if let Some(policy) = &self.0.advised {
            writeln!(f, "{}", wrapped(&format!("advised: {policy}"), Indent::LINE))?;
        }
        for warning in &self.0.warnings {
            writeln!(f, "{}", wrapped(&format!("warning: {warning}"), Indent::LINE))?;
        }
        for bound in &self.0.unexpected {
            writeln!(f, "{}", wrapped(&format!("unexpected: {bound}"), Indent::LINE))?;
        }
        writeln!(f, "\ntrace_hash {}", self.0.trace_hash)
    }
}

impl Report<'_> {
    fn trips(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trips = &self.0.openings;
        if !trips.is_empty() {
            writeln!(f)?;
        }
        for trip in trips.iter().take(TRIPS_SHOWN_MAX) {
            writeln!(f, "{}", wrapped(&trip.to_string(), Indent::LINE))?;
        }
        match trips.len().saturating_sub(TRIPS_SHOWN_MAX) {
            0 => Ok(()),
            more => writeln!(f, "and {more} more"),
        }
    }

    fn faults(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults = &self.0.faults;
        // Faults with no effect come first, because they need attention.
        let mut shown: Vec<_> = faults.iter().collect();
        shown.sort_by_key(|fault| fault.bit > 0);
        if !faults.is_empty() {
            writeln!(f)?;
        }
        for FaultOutcome { fault, description, bit, .. } in shown.iter().take(FAULTS_SHOWN_MAX) {
            let bit = if *bit == 0 { "no effect".to_owned() } else { format!("took effect {bit} times") };
            writeln!(f, "{}", wrapped(&format!("fault: {fault}, {bit}"), Indent::LINE))?;
            writeln!(f, "{}", wrapped(description, Indent::BELOW))?;
        }
        match faults.len().saturating_sub(FAULTS_SHOWN_MAX) {
            0 => Ok(()),
            more => writeln!(f, "and {more} more"),
        }
    }

    fn invariants(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f)?;
        if let Some(totals) = self.0.twin {
            writeln!(f, "{}", wrapped(&format!("twin: {totals}"), Indent::LINE))?;
        }
        let unbroken = self.0.invariants.iter().filter(|invariant| invariant.held);
        let (not_applicable, held): (Vec<_>, Vec<_>) = unbroken.partition(|invariant| invariant.not_applicable);
        for group in [held, not_applicable] {
            let Some(first) = group.first() else { continue };
            let names: Vec<_> = group.iter().map(|invariant| invariant.name.as_str()).collect();
            writeln!(f, "{}", wrapped(&format!("{}: {}", first.verdict(), in_ranges(&names)), Indent::LINE))?;
        }
        for invariant in self.0.broken() {
            let first = invariant.first_violation.as_deref().unwrap_or("no details");
            let text = format!("BROKEN: {}, {}: {first}", invariant.name, invariant.says);
            writeln!(f, "{}", wrapped(&text, Indent::LINE))?;
        }
        Ok(())
    }
}

/// `S1-S6, S8, L1-L3`.
fn in_ranges(names: &[&str]) -> String {
    let numbered = |name: &str| {
        let at = name.find(|c: char| c.is_ascii_digit())?;
        Some((name[..at].to_owned(), name[at..].parse::<u32>().ok()?))
    };
    let follows = |name: &str, before: &str| match (numbered(name), numbered(before)) {
        (Some((letter, number)), Some((same, before))) => letter == same && number == before + 1,
        _ => false,
    };
    let mut ranges: Vec<(&str, &str)> = Vec::new();
    for name in names {
        match ranges.last_mut() {
            Some((_, last)) if follows(name, last) => *last = name,
            _ => ranges.push((name, name)),
        }
    }
    let texts = ranges.iter().map(|(first, last)| match first == last {
        true => (*first).to_owned(),
        false => format!("{first}-{last}"),
    });
    texts.collect::<Vec<_>>().join(", ")
}

/// The most trips that are listed. A service has up to two entries.
const TRIPS_SHOWN_MAX: usize = 12;

/// Most faults listed: a mass outage has 200 alike.
const FAULTS_SHOWN_MAX: usize = 12;

#[cfg(test)]
mod tests;
