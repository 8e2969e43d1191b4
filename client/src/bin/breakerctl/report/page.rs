//! The report as a page to print.

use super::{Document, TITLES};

/// A page that needs nothing else.
pub(super) fn page(document: &Document) -> String {
    let rows = document.services.iter().map(|row| row.cells());
    let rows: String =
        std::iter::once(line("th", &TITLES.map(str::to_owned))).chain(rows.map(|row| line("td", &row))).collect();
    let sentences = document.sentences().into_iter().map(|sentence| format!("<p>{}</p>\n", escaped(&sentence)));
    let (sentences, title) = (sentences.collect::<String>(), "Circuit breaker impact");
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n<title>{title}</title>\n<style>{STYLE}</style>\n\
         <h1>{title}</h1>\n<table>\n{rows}</table>\n{sentences}</html>\n"
    )
}

fn line(cell: &str, cells: &[String]) -> String {
    let cells: String = cells.iter().map(|text| format!("<{cell}>{}</{cell}>", escaped(text))).collect();
    format!("<tr>{cells}</tr>\n")
}

/// Escapes text for HTML.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

const STYLE: &str = "body { font: 11pt/1.5 system-ui, sans-serif; margin: 2cm auto; max-width: 24cm } \
                     table { border-collapse: collapse; width: 100% } th { color: #666; font-size: 8pt } \
                     th, td { border-bottom: 1px solid #ddd; padding: 4pt; text-align: right } \
                     th:first-child, td:first-child { text-align: left } @page { size: A4 landscape; margin: 1cm }";
