//! What enforcing would have avoided and cost, for services in shadow mode or with partial enforcement.

use breaker_client::text::visible;
use breaker_client::views::{HistoryView, Impact};
use serde::Serialize;

use super::money;
use crate::args::Money;
use crate::screen::Screen;
use crate::table::{Cell, Column, Table};
use crate::text::{brief, count, plural};

/// One service, or all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct ShadowRow {
    /// `None` for the total.
    service: Option<String>,
    /// Calls that were made, and that a fully enforced policy would have rejected.
    pub(super) would_reject: u64,
    /// Those of them that failed.
    pub(super) would_avoid: u64,
    /// Those of them that succeeded.
    pub(super) would_lose: u64,
    /// The total duration of those that failed.
    would_save_ms: u64,
    /// What those that failed have cost, in millionths.
    would_save_millionths: Option<u64>,
    /// Whether the counts include an overload. They then predict nothing, because enforcing would have relieved it.
    is_overload: bool,
}

/// The total, then each service or instance with such calls.
pub(super) fn rows(service: Option<&str>, total: Impact, view: &HistoryView, cost: Option<Money>) -> Vec<ShadowRow> {
    let parts =
        view.services.iter().map(|of| (Some(of.service.as_str()), of.impact)).filter(|(name, _)| *name != service);
    let rows = std::iter::once((service, total)).chain(parts).filter(|(_, impact)| impact.would_reject > 0);
    let row = |(name, impact): (Option<&str>, Impact)| ShadowRow {
        service: name.map(str::to_owned),
        is_overload: view.has_shadow_overload(name.filter(|_| name != service)),
        would_reject: impact.would_reject,
        would_avoid: impact.would_avoid,
        would_lose: impact.would_reject.saturating_sub(impact.would_avoid),
        would_save_ms: impact.would_save_us / 1_000,
        would_save_millionths: cost.map(|Money(cost)| cost.saturating_mul(impact.would_avoid)),
    };
    rows.map(row).collect()
}

pub(super) fn table(rows: &[ShadowRow], screen: Screen) -> String {
    let [name, numbers @ .., last] = TITLES;
    let mut table = Table::new(std::iter::once(Column::whole(name)).chain(numbers.map(Column::right)).collect(), last);
    rows.iter().for_each(|row| table.push(row.cells().map(Cell::from).into()));
    table.render(screen)
}

impl ShadowRow {
    pub(super) fn cells(&self) -> [String; TITLES.len()] {
        let name = self.service.as_deref().map_or("all".to_owned(), |name| visible(name).into_owned());
        [
            name,
            self.figure(self.would_reject),
            self.figure(self.would_avoid),
            self.figure(self.would_lose),
            self.waiting().unwrap_or_else(|| "-".to_owned()),
        ]
    }

    pub(super) fn figure(&self, calls: u64) -> String {
        if self.is_overload { "unknown".to_owned() } else { count(calls) }
    }

    /// The waiting time that enforcing would have saved; `None` if the failed calls were not timed.
    pub(super) fn waiting(&self) -> Option<String> {
        (self.would_save_ms > 0 && !self.is_overload).then(|| brief(self.would_save_ms))
    }

    pub(super) fn sentence(&self) -> String {
        if self.is_overload {
            return "Shadow mode cannot show the effect of enforcing during an overload or a quota: rejecting some calls \
                    would have changed the outcome of the others."
                .to_owned();
        }
        let worth = self.would_save_millionths.map(|cost| format!(" (worth {})", money(cost))).unwrap_or_default();
        let waiting = self.waiting().map(|waiting| format!(" and {waiting} of waiting")).unwrap_or_default();
        format!(
            "Shadow mode: enforcing would have rejected {}. That would have avoided {}{worth}{waiting}, and cost {}.",
            plural(self.would_reject, "call"),
            plural(self.would_avoid, "failed call"),
            plural(self.would_lose, "successful call"),
        )
    }
}

pub(super) const TITLES: [&str; 5] = ["SHADOW MODE", "WOULD REJECT", "FAILED", "SUCCEEDED", "WAITING"];
