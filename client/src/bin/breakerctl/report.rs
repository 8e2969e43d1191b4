//! `breakerctl report`: call outcomes, compared with an estimate without breakers.
//!
//! A rejected call has an estimate only if an open breaker or a confirmed hang rejected it. During an overload, the
//! allowed calls succeed because others are rejected, so they do not show what those would have done.
//!
//! The rows list the services of up to 20 incidents, which may predate the period. The period is rounded to the steps
//! of the agents' history: five minutes, hours, days or weeks.

mod chart;
mod page;
mod shadow;

use std::ops::Range;
use std::time::{Duration, SystemTime};

use breaker_client::Client;
use breaker_client::text::visible;
use breaker_client::views::{Avoided, HistoryQuery, HistoryView, INCIDENTS_LISTED, Impact, Period, Step};
use breaker_client::wire::{DrillReport, IncidentReport};
use serde::Serialize;

use super::args::{Money, Worth};
use super::exit::{CliError, Exit};
use super::history::{answered, avoided, avoided_note, scope};
use super::output::Output;
use super::screen::Screen;
use super::table::{Cell, Column, Table};
use super::text::{brief, count, plural, time_ago};
use shadow::ShadowRow;

/// What is printed, and what programs read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Document {
    /// When the first of the calls were made, at the earliest.
    since: String,
    /// Hosts that were asked, and those that have answered.
    hosts: u64,
    answered: u64,
    /// Drills that were held, and of these those that were passed.
    drills: u64,
    drills_passed: u64,
    /// All services together first, then those with an incident, the most spared first.
    services: Vec<Row>,
    /// What enforcing would have changed: the total first, then each service. Empty without such calls.
    shadow: Vec<ShadowRow>,
    /// Whether more services may have had incidents than `services` lists.
    is_partial: bool,
    /// The services and hosts that it covers, in words.
    #[serde(skip)]
    scope: String,
    /// The period step by step, for the page.
    #[serde(skip)]
    timeline: Timeline,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Timeline {
    /// When the first step began, in milliseconds since 1970.
    start_ms: u64,
    step_ms: u64,
    steps: Vec<Step>,
}

/// One service, or all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Row {
    /// `None` for the total.
    service: Option<String>,
    /// Calls that were wanted.
    calls: u64,
    failed: u64,
    refused: u64,
    /// Of a million calls, those that went well.
    well_ppm: Option<u32>,
    /// The same without breakers, estimated. `None` after an overload, or if over a third of the rejections have no
    /// estimate. Up to that, they count as successes, as those of the ramp after an outage usually would be.
    well_without_ppm: Option<u32>,
    /// Rejected calls that would have failed, estimated.
    spared: u64,
    /// Rejected calls without an estimate, which `spared` does not cover.
    unestimated: u64,
    #[serde(skip)]
    avoided: Avoided,
    /// How long their callers would have waited, if they had taken as long as the outage's failed calls.
    waiting_spared_ms: u64,
    /// Whether that covers at least nine tenths of them. Not every proxy and library times failed calls.
    is_waiting_complete: bool,
    /// What they would have cost, in millionths.
    cost_spared_millionths: Option<u64>,
    trips: u64,
    /// Mean time from a trip until all calls went again.
    recovered_in_ms: Option<u64>,
    fallbacks: u64,
    fallbacks_answered: u64,
}

/// Sums up what agents know, prints it, and writes the page if one is wanted.
pub(crate) async fn worth(
    client: &Client,
    service: Option<&str>,
    wanted: &Worth,
    output: &Output,
) -> Result<Exit, CliError> {
    let since_ms = u64::try_from(wanted.since.unwrap_or(WEEK).as_millis()).unwrap_or(u64::MAX);
    let query = HistoryQuery { since_ms, itemize: service.is_none(), ..HistoryQuery::new(service, !wanted.here) };
    let view = client.history_view(&query).await?;
    let drills = client.drills().await?;
    let is_wanted =
        |drill: &&DrillReport| drill.ago_ms <= since_ms && service.is_none_or(|service| drill.service == service);
    let held: Vec<bool> = drills.iter().filter(is_wanted).filter_map(DrillReport::has_passed).collect();
    let (drills, drills_passed) = (held.len() as u64, held.iter().filter(|passed| **passed).count() as u64);
    let document = Document::of(service, &view, wanted.cost_per_failed_call, SystemTime::now());
    let document = Document { drills, drills_passed, ..document };
    if let Some(file) = &wanted.page {
        let failed = |error| CliError::new(Exit::Other, format!("cannot write {}: {error}", file.display()));
        std::fs::write(file, page::page(&document)).map_err(failed)?;
    }
    output.answer(|screen| render(&document, screen), &document)?;
    Ok(Exit::Ok)
}

/// Whether calls were rejected during an overload. Even if that trips the breaker, the rejections change the outcome of
/// the other calls. If most of them would have failed anyway, the service was down.
fn was_overloaded(view: &HistoryView, service: Option<&str>) -> bool {
    let period_ms = view.step_ms.saturating_mul(view.steps.len() as u64);
    let mut overloads = view.incidents.iter().filter(|summary| summary.is_overload).map(|summary| &summary.report);
    overloads.any(|IncidentReport { incident, cost, .. }| {
        service.is_none_or(|service| service.split('/').zip(incident.service.split('/')).all(|(a, b)| a == b))
            && incident.lasted_ms.is_none_or(|lasted_ms| incident.ago_ms.saturating_sub(lasted_ms) < period_ms)
            && cost.spared_ppm / 1_000_000 < cost.refused / 4 * 3
    })
}

impl Timeline {
    fn of(view: &HistoryView, now: SystemTime) -> Self {
        let period = Period { step_ms: view.step_ms.max(1), steps: view.steps.len() as u64 };
        let now_ms = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() * 1_000;
        let mut steps = view.steps.clone();
        if view.has_shadow_overload(None) {
            steps.iter_mut().for_each(|step| step.impact = Impact::default());
        }
        Self { start_ms: period.start_ms(now_ms), step_ms: period.step_ms, steps }
    }

    /// When a step began, in RFC 3339.
    fn time(&self, step: usize) -> String {
        time_ago(SystemTime::UNIX_EPOCH + Duration::from_millis(self.start_ms + step as u64 * self.step_ms), 0)
    }
}

impl Row {
    fn of(service: Option<&str>, totals: Step, cost: Option<Money>) -> Self {
        let (Step { figures: sum, impact, .. }, unestimated) = (totals, totals.unestimated());
        let (calls, spared) = (sum.calls + sum.refused, sum.spared_ppm / 1_000_000);
        let well = sum.calls.saturating_sub(sum.failed);
        let share = |of_them: u64| {
            let ppm = u128::from(of_them) * 1_000_000 / u128::from(calls.max(1));
            (calls > 0).then(|| u32::try_from(ppm).unwrap_or(u32::MAX))
        };
        Self {
            service: service.map(str::to_owned),
            calls,
            failed: sum.failed,
            refused: sum.refused,
            well_ppm: share(well),
            well_without_ppm: share(well + sum.refused.saturating_sub(spared))
                .filter(|_| unestimated <= sum.refused / 3),
            unestimated,
            avoided: totals.avoided(),
            spared,
            waiting_spared_ms: impact.saved_us / 1_000,
            is_waiting_complete: impact.timed_avoided_ppm >= sum.spared_ppm / 10 * 9,
            cost_spared_millionths: cost.map(|Money(cost)| cost.saturating_mul(spared)),
            trips: sum.trips,
            recovered_in_ms: sum.recovering_ms.checked_div(sum.recovered),
            fallbacks: sum.fallbacks,
            fallbacks_answered: sum.answered,
        }
    }

    /// The waiting time saved; `None` if it is unknown.
    fn waiting(&self) -> Option<String> {
        match (self.is_waiting_complete && matches!(self.avoided, Avoided::About(_)), self.waiting_spared_ms) {
            (true, ms) => Some(brief(ms)),
            (false, 0) => None,
            (false, ms) => Some(format!("at least {}", brief(ms))),
        }
    }

    /// What the columns say, in their order.
    fn cells(&self) -> [String; TITLES.len()] {
        let name = self.service.as_deref().map_or("all".to_owned(), |name| visible(name).into_owned());
        [
            name,
            count(self.calls),
            count(self.failed),
            count(self.refused),
            nines(self.well_ppm),
            match (self.well_without_ppm, self.avoided) {
                (None, _) if self.calls > 0 => "unknown".to_owned(),
                (ppm, Avoided::About(_)) => nines(ppm),
                (ppm, _) => format!("at most {}", nines(ppm)),
            },
            avoided(self.avoided),
            count(self.trips),
            self.recovered_in_ms.map_or("-".to_owned(), brief),
            answered(self.fallbacks_answered, self.fallbacks),
        ]
    }
}

impl Document {
    /// The report without drills.
    fn of(service: Option<&str>, view: &HistoryView, cost: Option<Money>, now: SystemTime) -> Self {
        let total = view.steps.iter().copied().fold(Step::default(), Step::and);
        let mut services: Vec<Row> =
            view.itemized.iter().map(|item| Row::of(Some(&item.service), item.totals, cost)).collect();
        services.sort_by_key(|row| std::cmp::Reverse((row.spared, row.failed)));
        services.insert(0, Row::of(service, total, cost));
        for row in services.iter_mut().filter(|row| was_overloaded(view, row.service.as_deref())) {
            row.well_without_ppm = None;
        }
        let timeline = Timeline::of(view, now);
        Self {
            since: timeline.time(0),
            hosts: view.coverage.hosts,
            answered: view.coverage.answered,
            drills: 0,
            drills_passed: 0,
            services,
            shadow: shadow::rows(service, total.impact, view, cost),
            is_partial: service.is_none() && view.incidents.len() >= INCIDENTS_LISTED,
            scope: scope(service, view),
            timeline,
        }
    }

    /// What it comes to, in sentences.
    fn sentences(&self) -> Vec<String> {
        let Some(all) = self.services.first().filter(|all| all.calls > 0) else {
            return vec![format!("No calls recorded since {} for {}.", self.since, self.scope)];
        };
        let cost = all.cost_spared_millionths.map(|cost| format!(" (worth {})", money(cost))).unwrap_or_default();
        let waiting = all.waiting().map(|waiting| format!(" and {waiting} of waiting")).unwrap_or_default();
        let saved = format!("{}{cost}{waiting}", plural(all.spared, "failed call"));
        let unknown = format!("The effect of {} is unknown.", plural(all.unestimated, "rejection"));
        let spared = match all.avoided {
            Avoided::About(0) => self.shadow.is_empty().then(|| "No failed calls were avoided.".to_owned()),
            Avoided::About(_) => Some(format!("Breakers avoided about {saved}.")),
            Avoided::AtLeast(_) => Some(format!("Breakers avoided at least {saved}. {unknown}")),
            Avoided::Unknown => Some(unknown),
        };
        let note =
            avoided_note(self.services.iter().map(|row| row.avoided).filter(|of| !matches!(of, Avoided::About(_))));
        let fallbacks = (all.fallbacks > 0)
            .then(|| format!("Fallbacks answered {} of {}.", all.fallbacks_answered, plural(all.fallbacks, "attempt")));
        let drills = (self.drills > 0).then(|| format!("Drills passed: {} of {}.", self.drills_passed, self.drills));
        let first = format!("Since {} (rounded to {}), for {}.", self.since, brief(self.timeline.step_ms), self.scope);
        let method = (all.refused > all.unestimated).then(|| METHOD.to_owned());
        let partial = self.is_partial.then(|| {
            format!(
                "The total covers all services, and the other rows those of the {INCIDENTS_LISTED} listed incidents."
            )
        });
        let enforced = [Some(first), spared, fallbacks].into_iter().flatten();
        enforced
            .chain(shadow::sentences(&self.shadow))
            .chain([drills, partial, method, note].into_iter().flatten())
            .collect()
    }
}

fn render(document: &Document, screen: Screen) -> String {
    let mut sentences = document.sentences().into_iter().map(|sentence| screen.sentence(&sentence));
    if sentences.len() == 1 {
        return sentences.collect();
    }
    let first = sentences.next().unwrap_or_default();
    let tables = [table(document, 1..6, screen), "\n".to_owned(), table(document, 6..TITLES.len(), screen)];
    let shadow = (!document.shadow.is_empty()).then(|| format!("\n{}", shadow::table(&document.shadow, screen)));
    std::iter::once(first).chain(tables).chain(shadow).chain(sentences).collect()
}

/// The services with some of the columns: all of them do not fit in 80 columns.
fn table(document: &Document, columns: Range<usize>, screen: Screen) -> String {
    let last = columns.end - 1;
    let numbers = TITLES[columns.start..last].iter().map(|title| Column::right(title));
    let mut table = Table::new(std::iter::once(Column::whole(TITLES[0])).chain(numbers).collect(), TITLES[last]);
    for cells in document.services.iter().map(Row::cells) {
        table.push(cells[..1].iter().chain(&cells[columns.clone()]).map(|cell| Cell::from(cell.as_str())).collect());
    }
    table.render(screen)
}

/// A share with two decimals, rounded down.
fn nines(ppm: Option<u32>) -> String {
    ppm.map_or("-".to_owned(), |ppm| format!("{}.{:02}%", ppm / 10_000, ppm / 100 % 100))
}

fn money(millionths: u64) -> String {
    format!("{}.{:02}", millionths / 1_000_000, millionths % 1_000_000 / 10_000)
}

const TITLES: [&str; 10] = [
    "SERVICE",
    "CALLS",
    "FAILED",
    "REJECTED",
    "SUCCESS",
    "WITHOUT BREAKERS",
    "AVOIDED",
    "TRIPS",
    "MEAN RECOVERY",
    "FALLBACKS",
];

const METHOD: &str = "AVOIDED and WITHOUT BREAKERS are estimates. They assume that the calls rejected by an open \
                      breaker would have failed as often as allowed ones.";

const WEEK: Duration = Duration::from_secs(7 * 86_400);

#[cfg(test)]
mod tests;
