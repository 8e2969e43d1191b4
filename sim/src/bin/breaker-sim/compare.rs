//! Runs `breaker-sim compare`, which runs the same seeds in several modes or under two policies.

use std::num::NonZeroUsize;
use std::ops::ControlFlow;

use breaker_sim::experiments::compare::policies::PolicyComparison;
use breaker_sim::experiments::compare::{Comparison, ComparisonDocument, MetricsTable};
use breaker_sim::experiments::{runner, sweep};
use breaker_sim::outcome::Outcome;
use breaker_sim::output::html::{self, ComparisonPage};
use breaker_sim::scenario::request::Request;

use crate::cli::{CompareArgs, CompareFormat};
use crate::console::{Page, print_beside, print_json};
use crate::error::{CommandError, failed};
use crate::progress::Progress;
use crate::runs::{check, in_batch, journal, planned_for_many, this_program};

/// A comparison in each of its forms.
struct Results {
    text: String,
    document: ComparisonDocument,
    page: ComparisonPage,
    plotted: Vec<Request>,
    is_good: bool,
}

pub(crate) fn compare(words: &CompareArgs) -> Result<(), CommandError> {
    let is_detailed = words.html.is_some() || words.format == CompareFormat::Json || words.policies.len() > 1;
    if is_detailed && !words.is_of_one_scenario() {
        let flag = if words.html.is_some() {
            "--html"
        } else if words.policies.len() > 1 {
            "--policy"
        } else {
            "--format json"
        };
        return Err(CommandError::asked(format!("{flag}: expected one scenario, such as rivals-brownout")));
    }
    let (results, page) = match &words.policies[..] {
        [] | [_] => of_modes(words)?,
        [first, second] => of_policies(words, [first.clone(), second.clone()])?,
        _ => return Err(CommandError::asked("--policy: expected at most two files")),
    };
    match words.format {
        CompareFormat::Json => print_json(&results.document)?,
        CompareFormat::Text | CompareFormat::Table => print_beside(&[&words.many.out, &words.html], &results.text)?,
    }
    if let Some(page) = page {
        page.write(&html::comparison(&results.page, &with_series(&results.plotted, words.many.jobs())?))?;
    }
    if results.is_good { Ok(()) } else { Err(CommandError::Runs) }
}

fn of_modes(words: &CompareArgs) -> Result<(Results, Option<Page<'_>>), CommandError> {
    let requests = words.requests();
    check(&requests)?;
    let others = words.others.map_or(requests.len(), NonZeroUsize::get);
    let comparison = Comparison { requests, others };
    let mut journal = journal(&words.many, &comparison.planned())?;
    let page = words.html.as_deref().map(Page::create).transpose()?;
    let compared = in_batch(&words.many, &mut journal, |batch| comparison.run(batch))?;
    let text =
        if words.format == CompareFormat::Table { MetricsTable(&compared).to_string() } else { compared.to_string() };
    let (document, is_good) = (compared.document(), compared.is_good());
    Ok((Results { text, document, page: compared.page(), plotted: comparison.plotted(), is_good }, page))
}

fn of_policies(words: &CompareArgs, policies: [String; 2]) -> Result<(Results, Option<Page<'_>>), CommandError> {
    if words.format == CompareFormat::Table || words.others.is_some() {
        return Err(CommandError::asked("--format table and --others compare modes: expected at most one --policy"));
    }
    let requests = words.requests();
    let settings = |policy: &String| {
        let request = requests.first().ok_or_else(|| CommandError::asked("--seeds: expected at least one"))?;
        planned_for_many(&Request { policy: Some(policy.clone()), ..request.clone() })
            .map(|run| run.scenario.agent.show())
    };
    let first = settings(&policies[0])?;
    let differences = settings(&policies[1])?.changes_since(&first);
    let comparison = PolicyComparison { requests, policies, differences };
    let (mut journal, plotted) = (journal(&words.many, &comparison.planned())?, comparison.plotted());
    let page = words.html.as_deref().map(Page::create).transpose()?;
    let compared = in_batch(&words.many, &mut journal, |batch| comparison.run(batch))?;
    let (document, is_good) = (compared.document(), compared.is_good());
    Ok((Results { text: compared.to_string(), document, page: compared.page(), plotted, is_good }, page))
}

/// Runs requests again for their plots, which a journal does not keep.
fn with_series(requests: &[Request], jobs: NonZeroUsize) -> Result<Vec<Outcome>, CommandError> {
    let (progress, of, mut ran) = (Progress::new(), requests.len(), Vec::new());
    progress.runs(sweep::Progress { done: 0, of, failed: 0 });
    runner::in_parallel(
        jobs,
        requests.to_vec(),
        runner::by_starting(this_program()?, &["--series"]),
        |request, outcome| {
            ran.push((request, outcome));
            progress.runs(sweep::Progress { done: ran.len(), of, failed: 0 });
            ControlFlow::Continue(())
        },
    );
    ran.sort_by_key(|(request, _)| requests.iter().position(|planned| planned == request));
    ran.into_iter().map(|(request, outcome)| outcome.map_err(|why| failed(&request, &why))).collect()
}
