//! The calls to a service's instances that the agent has yet to hear of.

use foldhash::HashMap;

use super::name::Name;
use crate::wire::instances::{ChoiceReport, ChosenCalls};
use crate::wire::{CallReport, Outcome};

#[derive(Debug, Default)]
pub(super) struct Unsent {
    calls: Vec<ChosenCalls>,
    /// The index of each instance's last entry. Only that one grows, because the agent counts failures in a row.
    last: HashMap<Name, usize>,
}

impl Unsent {
    /// Adds the end of a call, or else that it is overdue. Merged calls keep their longest duration.
    pub(super) fn add(&mut self, name: &Name, was_overdue: bool, end: Option<CallReport>) {
        let last = self.last.get(name).map(|index| &mut self.calls[*index]);
        if let Some(last) = last.filter(|of| of.was_overdue == was_overdue && is_alike(of.end.as_ref(), end.as_ref())) {
            last.calls = last.calls.saturating_add(1);
            if let (Some(merged), Some(end)) = (&mut last.end, end) {
                merged.duration_us = merged.duration_us.max(end.duration_us);
            }
        } else if self.calls.len() < UNSENT_MAX {
            self.last.insert(Name::clone(name), self.calls.len());
            self.calls.push(ChosenCalls { instance: name.to_string(), calls: 1, was_overdue, end });
        }
    }

    pub(super) fn is_filling(&self) -> bool {
        self.calls.len() >= UNSENT_MAX / 4
    }

    /// Returns a report for each frame.
    pub(super) fn take(&mut self, service: &str, mut offered: u32) -> Vec<ChoiceReport> {
        self.last.clear();
        let mut rest = self.calls.drain(..).map(|of| ChosenCalls { end: of.end.map(CallReport::fitting), ..of });
        let mut reports = Vec::new();
        while offered > 0 || rest.len() > 0 {
            let calls = rest.by_ref().take(ENTRIES_PER_FRAME).collect();
            reports.push(ChoiceReport { service: service.to_owned(), offered: std::mem::take(&mut offered), calls });
        }
        reports
    }
}

fn is_alike(one: Option<&CallReport>, other: Option<&CallReport>) -> bool {
    let (Some(one), Some(other)) = (one, other) else { return one == other };
    one.outcome == other.outcome
        && (one.outcome == Outcome::Success || (&one.kind, one.origin) == (&other.kind, other.origin))
}

const UNSENT_MAX: usize = 4_096;

/// So many fit with the longest names and kinds.
const ENTRIES_PER_FRAME: usize = 128;
