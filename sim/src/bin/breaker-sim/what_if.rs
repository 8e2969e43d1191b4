//! Runs `breaker-sim what-if`, which ranks the faults that could happen to a scenario.

use breaker_sim::experiments::what_if::Analysis;
use breaker_sim::memory;
use breaker_sim::output::html;
use breaker_sim::output::what_if::RankingText;
use breaker_sim::plan::Scenario;
use breaker_sim::scenario::what_if::Case;

use crate::cli::{Format, WhatIfArgs};
use crate::console::{Page, print_beside, print_json};
use crate::error::CommandError;
use crate::runs::{in_batch, journal, planned_for_many};
use crate::watchdog;

pub(crate) fn what_if(words: &WhatIfArgs) -> Result<(), CommandError> {
    let request = words.request();
    let scenario = planned_for_many(&request)?.scenario;
    let analysis = Analysis { request, cases: cases(&scenario, &words.only)?, lasts: words.lasts() };
    let planned = analysis.planned();
    // Hanging calls take the most memory.
    let hang =
        planned.iter().find(|it| it.what_if.as_ref().is_some_and(|what_if| matches!(what_if.case, Case::Hangs(_))));
    if let Some(request) = hang {
        let run = request.run().map_err(CommandError::asked)?;
        memory::check(&run.scenario, watchdog::memory_limit()).map_err(CommandError::asked)?;
    }
    let mut journal = journal(&words.many, &planned)?;
    let page = words.html.as_deref().map(Page::create).transpose()?;
    let ranking = in_batch(&words.many, &mut journal, |batch| analysis.run(&scenario, batch))?;
    page.map(|page| page.write(&html::what_if(&ranking, &scenario))).transpose()?;
    match words.format {
        Format::Text => print_beside(&[&words.many.out, &words.html], &RankingText(&ranking).to_string())?,
        Format::Json => print_json(&ranking)?,
    }
    if ranking.failures.is_empty() { Ok(()) } else { Err(CommandError::Runs) }
}

/// Returns the baseline, and the cases of the services and zones in `only`, or of all if that is empty.
fn cases(scenario: &Scenario, only: &[String]) -> Result<Vec<Case>, CommandError> {
    if scenario.callers.is_empty() {
        return Err(CommandError::asked("expected a scenario with callers, or with applications that make calls"));
    }
    let all = Case::all(scenario);
    let mut known: Vec<_> = all.iter().filter_map(Case::subject).collect();
    known.dedup();
    if let Some(unknown) = only.iter().find(|name| !known.contains(&name.as_str())) {
        return Err(CommandError::asked(format!("--only: expected one of {}, got '{unknown}'", known.join(", "))));
    }
    let is_wanted =
        |case: &&Case| only.is_empty() || case.subject().is_none_or(|name| only.iter().any(|it| it == name));
    Ok(all.iter().filter(is_wanted).cloned().collect())
}
