//! The report as a page to print.

use super::chart::chart;
use super::{Document, Row, TITLES, shadow};
use crate::history::avoided;
use crate::text::count;

/// A page that needs nothing else.
pub(super) fn page(document: &Document) -> String {
    let sentences: String =
        document.sentences().iter().map(|sentence| format!("<p>{}</p>\n", escaped(sentence))).collect();
    let services = table(TITLES, document.services.iter().map(Row::cells));
    let shadow = table(shadow::TITLES, document.shadow.iter().map(shadow::ShadowRow::cells));
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n<title>{TITLE}</title>\n<style>{STYLE}</style>\n\
         <h1>{TITLE}</h1>\n<dl>{}</dl>\n{}{services}{shadow}{sentences}</html>\n",
        headlines(document),
        chart(&document.timeline),
    )
}

/// The main figures. Those of enforcement are left out if everything is in shadow mode.
fn headlines(document: &Document) -> String {
    let enforced = document.services.first().filter(|all| all.refused > 0 || document.shadow.is_empty()).map(|all| {
        [
            (avoided(all.avoided), "failed calls avoided"),
            (all.waiting().unwrap_or_else(|| "unknown".to_owned()), "waiting time saved"),
            (count(all.fallbacks_answered), "calls answered by fallbacks"),
        ]
    });
    let shadow = document.shadow.first().map(|all| {
        [
            (all.figure(all.would_avoid), "failed calls that enforcing would have avoided"),
            (all.waiting().unwrap_or_else(|| "unknown".to_owned()), "waiting time that it would have saved"),
            (all.figure(all.would_lose), "successful calls that it would have rejected"),
        ]
    });
    let figures = enforced.into_iter().chain(shadow).flatten();
    figures.map(|(figure, label)| format!("<div><dt>{label}</dt><dd>{}</dd></div>", escaped(&figure))).collect()
}

/// Empty if there are no rows.
fn table<const COLUMNS: usize>(titles: [&str; COLUMNS], rows: impl Iterator<Item = [String; COLUMNS]>) -> String {
    let rows: String = rows.map(|row| line("td", &row)).collect();
    if rows.is_empty() { rows } else { format!("<table>\n{}{rows}</table>\n", line("th", &titles.map(str::to_owned))) }
}

fn line(cell: &str, cells: &[String]) -> String {
    let cells: String = cells.iter().map(|text| format!("<{cell}>{}</{cell}>", escaped(text))).collect();
    format!("<tr>{cells}</tr>\n")
}

/// Escapes text for HTML.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

const TITLE: &str = "Circuit breaker impact";

const STYLE: &str = "
body { font: 11pt/1.5 system-ui, sans-serif; margin: 1cm auto; max-width: 24cm; print-color-adjust: exact }
h2 { font-size: 11pt; margin-bottom: 0 }
dl { display: grid; grid-template-columns: repeat(3, 1fr); gap: 8pt }
dl div { display: flex; flex-direction: column-reverse; justify-content: flex-end }
dd { font-size: 22pt; font-weight: 600; line-height: 1.2; margin: 0 }
dt, ul { color: #555; font-size: 9pt }
svg text { fill: #555; font-size: 11px; text-anchor: middle }
ul { display: flex; flex-wrap: wrap; gap: 0 14pt; list-style: none; margin: 0; padding: 0 }
li i { display: inline-block; height: 8pt; margin-right: 4pt; width: 8pt }
table { border-collapse: collapse; margin: 14pt 0; width: 100% }
th { color: #666; font-size: 8pt }
th, td { border-bottom: 1px solid #ddd; padding: 4pt; text-align: right }
th:first-child, td:first-child { overflow-wrap: anywhere; text-align: left }
@page { size: A4 landscape; margin: 1cm }
";
