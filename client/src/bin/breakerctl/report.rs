//! `breakerctl report`: call outcomes, compared with an estimate without breakers.
//!
//! Without breakers every refused call would have been made: the spared ones would have failed, and the others
//! succeeded. Their load on the service is ignored, so the benefit of a prevented overload is understated. Calls in
//! shadow mode were really made, so their figures are counted, not estimated.

mod chart;
mod page;
mod shadow;

use std::ops::Range;
use std::time::{Duration, SystemTime};

use breaker_client::queries::empty_if_too_old;
use breaker_client::text::visible;
use breaker_client::views::{HistoryView, INCIDENTS_LISTED, Impact, Period, Step, ViewRequest};
use breaker_client::wire::{DrillReport, Figures, HistoryPage};
use breaker_client::{Client, Reach};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use super::args::{Money, Worth};
use super::exit::{CliError, Exit};
use super::history::answered;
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
    /// All services together first, then those that were refused, the most spared first.
    services: Vec<Row>,
    /// What enforcing would have changed: the total first, then each service. Empty without such calls.
    shadow: Vec<ShadowRow>,
    /// Whether more services may have had incidents than `services` lists.
    is_partial: bool,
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
    /// The same without breakers, estimated.
    well_without_ppm: Option<u32>,
    /// Refused calls that would have failed, estimated.
    spared: u64,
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
    let service = service.or(wanted.only.as_deref());
    let reach = if wanted.here { Reach::Host } else { Reach::Cluster };
    let all = client.history(service, reach).await?;
    let mut names: Vec<&str> = all.incidents.iter().map(|incident| incident.service.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    names.retain(|_| service.is_none());
    // An agent asks the others a few questions at a time.
    let asked = stream::iter(&names).map(|name| client.history(Some(name), reach)).buffered(AT_ONCE);
    let pages: Vec<HistoryPage> = asked.try_collect().await?;
    let since_ms = u64::try_from(wanted.since.unwrap_or(WEEK).as_millis()).unwrap_or(u64::MAX);
    let request = ViewRequest::History { service: service.map(str::to_owned), since_ms, cluster: !wanted.here };
    let view: Option<HistoryView> = client.view(&request).await?;
    let (has_impact, view) = (view.is_some(), view.unwrap_or_default());
    let (period, cost) = (Period::of(since_ms), wanted.cost_per_failed_call);
    let total = view.steps.iter().fold(Impact::default(), |sum, step| sum.and(step.impact));
    let row =
        |(name, page): (&&str, _)| Row::of(Some(name), page, has_impact.then(|| impact_of(&view, name)), period, cost);
    let mut services: Vec<Row> = names.iter().zip(&pages).map(row).collect();
    services.sort_by_key(|row| std::cmp::Reverse((row.spared, row.failed)));
    services.insert(0, Row::of(service, &all, has_impact.then_some(total), period, cost));
    let drills = empty_if_too_old(client.drills().await)?;
    let is_wanted =
        |drill: &&DrillReport| drill.ago_ms <= since_ms && service.is_none_or(|service| drill.service == service);
    let held: Vec<bool> = drills.iter().filter(is_wanted).filter_map(DrillReport::has_passed).collect();
    let (drills, drills_passed) = (held.len() as u64, held.iter().filter(|passed| **passed).count() as u64);
    let timeline = Timeline::of(&all, &view, period, SystemTime::now());
    let document = Document {
        since: timeline.time(0),
        hosts: all.hosts,
        answered: all.answered,
        drills,
        drills_passed,
        services,
        shadow: shadow::rows(service, total, &view, cost),
        is_partial: service.is_none() && all.incidents.len() >= INCIDENTS_LISTED,
        timeline,
    };
    if let Some(file) = &wanted.page {
        let failed = |error| CliError::new(Exit::Other, format!("cannot write {}: {error}", file.display()));
        std::fs::write(file, page::page(&document)).map_err(failed)?;
    }
    output.answer(|screen| render(&document, screen), &document)?;
    Ok(Exit::Ok)
}

/// The impact on a service and its instances.
fn impact_of(view: &HistoryView, service: &str) -> Impact {
    let is_within =
        |name: &str| name.strip_prefix(service).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    view.services.iter().filter(|of| is_within(&of.service)).fold(Impact::default(), |sum, of| sum.and(of.impact))
}

impl Timeline {
    /// The figures come from `page`, which also covers hosts of earlier releases.
    fn of(page: &HistoryPage, view: &HistoryView, period: Period, now: SystemTime) -> Self {
        let step = |ago: u64| {
            let stretch = page.stretches.iter().find(|stretch| period.contains(stretch) && stretch.ago == ago);
            let impact = view.steps.iter().rev().nth(ago as usize).map(|step| step.impact);
            Step {
                figures: stretch.map(|stretch| stretch.figures).unwrap_or_default(),
                impact: impact.unwrap_or_default(),
            }
        };
        let now_ms = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() * 1_000;
        Self {
            start_ms: period.start_ms(now_ms),
            step_ms: period.step_ms,
            steps: (0..period.steps).rev().map(step).collect(),
        }
    }

    /// When a step began, in RFC 3339.
    fn time(&self, step: usize) -> String {
        time_ago(SystemTime::UNIX_EPOCH + Duration::from_millis(self.start_ms + step as u64 * self.step_ms), 0)
    }
}

impl Row {
    /// An agent of an earlier release has no `impact`.
    fn of(
        service: Option<&str>,
        page: &HistoryPage,
        impact: Option<Impact>,
        period: Period,
        cost: Option<Money>,
    ) -> Self {
        let stretches = page.stretches.iter().filter(|stretch| period.contains(stretch));
        let stretches: Vec<Figures> = stretches.map(|stretch| stretch.figures).collect();
        let sum = stretches.iter().fold(Figures::default(), |sum, figures| sum.and(*figures));
        // Without the duration of the failed calls, the mean latency of all calls of each step stands in.
        let at_mean_us = |of: &Figures| (of.took_us / of.timed.max(1)).saturating_mul(of.spared_ppm / 1_000_000);
        let waiting_us = impact.map_or_else(|| stretches.iter().map(at_mean_us).sum(), |impact| impact.saved_us);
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
            well_without_ppm: share(well + sum.refused.saturating_sub(spared)),
            spared,
            waiting_spared_ms: waiting_us / 1_000,
            is_waiting_complete: impact.is_none_or(|impact| impact.timed_avoided_ppm >= sum.spared_ppm / 10 * 9),
            cost_spared_millionths: cost.map(|Money(cost)| cost.saturating_mul(spared)),
            trips: sum.trips,
            recovered_in_ms: sum.recovering_ms.checked_div(sum.recovered),
            fallbacks: sum.fallbacks,
            fallbacks_answered: sum.answered,
        }
    }

    /// The waiting time saved; `None` if it is unknown.
    fn waiting(&self) -> Option<String> {
        match (self.is_waiting_complete, self.waiting_spared_ms) {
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
            nines(self.well_without_ppm),
            count(self.spared),
            count(self.trips),
            self.recovered_in_ms.map_or("-".to_owned(), brief),
            answered(self.fallbacks_answered, self.fallbacks),
        ]
    }
}

impl Document {
    /// What it comes to, in sentences.
    fn sentences(&self) -> Vec<String> {
        let Some(all) = self.services.first().filter(|all| all.calls > 0) else {
            return vec![format!("No calls recorded since {}.", self.since)];
        };
        let cost = all.cost_spared_millionths.map(|cost| format!(" (worth {})", money(cost))).unwrap_or_default();
        let spared = match all.spared {
            0 => self.shadow.is_empty().then(|| "No failed calls were avoided.".to_owned()),
            spared => {
                let waiting = all.waiting().map(|waiting| format!(" and {waiting} of waiting")).unwrap_or_default();
                Some(format!("Breakers avoided {}{cost}{waiting}.", plural(spared, "failed call")))
            }
        };
        let fallbacks = (all.fallbacks > 0)
            .then(|| format!("Fallbacks answered {} of {}.", all.fallbacks_answered, plural(all.fallbacks, "attempt")));
        let drills = (self.drills > 0).then(|| format!("Drills passed: {} of {}.", self.drills_passed, self.drills));
        let first = format!("Since {}, on {} of {} hosts.", self.since, self.answered, self.hosts);
        let shadow = self.shadow.first().map(ShadowRow::sentence);
        let method = (all.refused > 0).then(|| METHOD.to_owned());
        let partial = self.is_partial.then(|| {
            format!(
                "The total covers all services, and the other rows those of the latest {INCIDENTS_LISTED} incidents."
            )
        });
        [Some(first), spared, fallbacks, shadow, drills, partial, method].into_iter().flatten().collect()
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

const METHOD: &str = "AVOIDED and WITHOUT BREAKERS are estimates. They assume that rejected calls would have failed as \
                      often as allowed ones, and exclude prevented overloads.";

/// Concurrent requests.
const AT_ONCE: usize = 8;

const WEEK: Duration = Duration::from_secs(7 * 86_400);

#[cfg(test)]
mod tests;
