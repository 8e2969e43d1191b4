//! What enforcing would have avoided and cost, for services in shadow mode or with partial enforcement.
//!
//! No call waits in shadow mode, so the figures can include calls that a `wait` would have saved from rejection. They
//! are also only an estimate for a partial outage, in which chance decides when the breaker trips.

use std::cmp::Reverse;
use std::collections::BTreeMap;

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
    /// Whether the counts include an overload or a slowdown. They then predict nothing, because enforcing would have
    /// changed which calls are over the limit.
    is_overload: bool,
    /// Further calls for which a worker pool had no room. Their outcomes are unknown, so the counts are lower bounds.
    pool_full: u64,
    /// Whether `would_save_ms` is known. It is not if the failed calls were not timed.
    is_waiting_known: bool,
}

/// The total, then each service or endpoint with such calls, those that would lose the most first.
pub(super) fn rows(service: Option<&str>, total: Impact, view: &HistoryView, cost: Option<Money>) -> Vec<ShadowRow> {
    let mut parts: BTreeMap<&str, (Impact, u64)> =
        view.services.iter().map(|of| (of.service.as_str(), (of.impact, 0))).collect();
    for summary in view.incidents_in_period() {
        parts.entry(&summary.report.incident.service).or_default().1 += summary.pool_full();
    }
    let total = (service, (total, parts.values().map(|(_, pool_full)| pool_full).sum()));
    let parts = parts.into_iter().map(|(name, part)| (Some(name), part)).filter(|(name, _)| *name != service);
    let row = |(name, (impact, pool_full)): (Option<&str>, (Impact, u64))| ShadowRow {
        service: name.map(str::to_owned),
        is_overload: impact.would_reject == 0 || view.has_shadow_overload(name.filter(|_| name != service)),
        would_reject: impact.would_reject,
        would_avoid: impact.would_avoid,
        would_lose: impact.would_reject.saturating_sub(impact.would_avoid),
        would_save_ms: impact.would_save_us / 1_000,
        would_save_millionths: cost.map(|Money(cost)| cost.saturating_mul(impact.would_avoid)),
        pool_full,
        is_waiting_known: impact.would_save_us > 0 || impact.would_avoid == 0,
    };
    let mut rows: Vec<ShadowRow> = std::iter::once(total).chain(parts).map(row).collect();
    rows[1..].sort_by_key(|row| Reverse((row.would_lose, row.pool_full, row.would_reject)));
    rows.retain(|row| row.would_reject + row.pool_full > 0);
    rows
}

/// The total, and what the rows cannot show.
pub(super) fn sentences(rows: &[ShadowRow]) -> Vec<String> {
    let Some((total, parts)) = rows.split_first() else { return Vec::new() };
    let pool = (total.pool_full > 0).then(|| {
        format!(
            "Worker pools had no room for {}, whose outcomes are unknown. Enforcing may have rejected more or fewer, \
             good ones included. `breakerd replay --workers` estimates how many.",
            plural(total.pool_full, "call")
        )
    });
    let unlisted = total.would_lose.saturating_sub(parts.iter().map(|row| row.would_lose).sum());
    let unlisted = (unlisted > 0 && total.service.is_none() && !total.is_overload)
        .then(|| format!("Services that the table omits would have lost {}.", plural(unlisted, "successful call")));
    [Some(total.sentence()), pool, unlisted, Some(UNSEEN.to_owned())].into_iter().flatten().collect()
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
            self.waiting().unwrap_or_else(|| "unknown".to_owned()),
        ]
    }

    pub(super) fn figure(&self, calls: u64) -> String {
        match self.pool_full {
            _ if self.is_overload => "unknown".to_owned(),
            0 => count(calls),
            _ => format!("{}+", count(calls)),
        }
    }

    /// The waiting time that enforcing would have saved; `None` if the failed calls were not timed.
    pub(super) fn waiting(&self) -> Option<String> {
        (self.is_waiting_known && !self.is_overload).then(|| brief(self.would_save_ms))
    }

    fn sentence(&self) -> String {
        if self.is_overload {
            return "Shadow mode cannot show the effect of enforcing during an overload, a quota or a slowdown: it \
                    would have rejected some good calls, and that would have changed the fate of the others."
                .to_owned();
        }
        let worth = self.would_save_millionths.map(|cost| format!(" (worth {})", money(cost))).unwrap_or_default();
        let waiting = self.waiting().map(|waiting| format!(" and {waiting} of waiting")).unwrap_or_default();
        format!(
            "Shadow mode: enforcing would have rejected {}{}. That would have avoided {}{worth}{waiting}, and cost {}.",
            if self.pool_full > 0 { "at least " } else { "" },
            plural(self.would_reject, "call"),
            plural(self.would_avoid, "failed call"),
            plural(self.would_lose, "successful call"),
        )
    }
}

const UNSEEN: &str = "Calls that an application's own breaker rejected have no outcome, and are not counted here.";

pub(super) const TITLES: [&str; 5] = ["SHADOW MODE", "WOULD REJECT", "FAILED", "SUCCEEDED", "WAITING"];
