//! The page of a what-if: the call graph, and the faults in order of the requests that they lose.

use super::markup::{document, element, escaped, list};
use super::{call_graph, caller_tables};
use crate::describe::sentence;
use crate::output::what_if::{
    UNRANKED, assumptions, checks, headline, latency, losses, method, problems, title, warnings,
};
use crate::plan::Scenario;
use crate::ranking::{CaseRun, RankedCase, Ranking};

pub fn what_if(ranking: &Ranking, scenario: &Scenario) -> String {
    let most = ranking.cases.iter().map(|case| case.lost().0.max(case.lost().1)).max().unwrap_or(0);
    let (ranked, assumed) = ranking.ranked_and_assumed();
    let assumed: String = assumed.iter().map(|case| row("?", case, most)).collect();
    let ranked = (1..).zip(ranked).map(|(rank, case)| row(&rank.to_string(), case, most));
    let rows: String = ranked.chain(ranking.baseline.iter().map(|baseline| row("", baseline, most))).collect();
    let problems: Vec<_> =
        problems(ranking).map(|(label, run)| format!("{label}: {}: {}", run.command, run.error)).collect();
    let body = [
        format!("<p class=\"verdict\">{}</p>\n", escaped(&headline(ranking))),
        element("p", &checks(ranking)),
        assumptions(ranking).map(|text| element("p", &text)).unwrap_or_default(),
        element("h2", "Call graph"),
        call_graph::figure(scenario, ranking),
        element("h2", "Faults, by the requests lost"),
        element("p", &method(ranking)),
        table(&rows),
        if assumed.is_empty() { String::new() } else { element("h2", UNRANKED) + &table(&assumed) },
        if problems.is_empty() { String::new() } else { element("h2", "Checks") + &list(&problems) },
    ];
    document(&title(ranking), "wide", &body.concat())
}

fn table(rows: &str) -> String {
    format!(
        "<table class=\"ranking\"><thead><tr><th></th><th>what if</th><th>lost with breakerd</th>\
         <th>lost without</th></tr></thead>\n<tbody>{rows}</tbody></table>\n"
    )
}

fn row(rank: &str, case: &RankedCase, most: u64) -> String {
    let runs =
        [("With breakerd", &case.with_breakerd, "#1f5fbf"), ("Without breakerd", &case.without_breakerd, "#8a8a8a")];
    let details: String = runs.iter().map(|(mode, run, _)| details(mode, run)).collect();
    format!(
        "<tr><td>{rank}</td><th>{}{}<div>{}</div><details><summary>Details</summary>{details}</details></th>{}</tr>\n",
        element("b", &case.case.in_words()),
        warnings(case).map(|warning| element("p", &warning)).collect::<String>(),
        element("code", &case.with_breakerd.command),
        runs.map(|(_, run, colour)| cell(run, most, colour)).concat()
    )
}

fn cell(run: &CaseRun, most: u64, colour: &str) -> String {
    format!(
        "<td>{}<div class=\"bar\"><i style=\"width:{:.1}%;background:{colour}\"></i></div>{}</td>",
        escaped(&losses(run)),
        100.0 * run.callers.total.lost as f64 / most.max(1) as f64,
        element("p", &format!("latency {}", latency(run)))
    )
}

fn details(mode: &str, run: &CaseRun) -> String {
    let heading = element("h3", mode) + &element("p", &sentence(&run.summary)) + &element("code", &run.command);
    heading + &caller_tables(&run.callers, "p")
}
