//! The tables of what a run did to the callers: requests by entry and by pool, and calls by service.

use std::cmp::Reverse;

use super::figures::millis;
use crate::describe::{percent_of, thousands};
use crate::outcome::{CallerFigures, Latency, RequestFigures, ServiceFigures};

/// A table whose first row has the titles.
pub struct FigureTable {
    pub heading: String,
    pub rows: Vec<Vec<String>>,
    /// The number of rows that are left out.
    pub more: usize,
}

/// Returns the tables that have rows. Each has at most `rows_max` of a kind, the worst first.
pub fn tables(callers: &CallerFigures, rows_max: usize) -> Vec<FigureTable> {
    [requests(callers, rows_max), services(callers, rows_max)]
        .into_iter()
        .filter(|table| table.rows.len() > 1)
        .collect()
}

fn requests(callers: &CallerFigures, rows_max: usize) -> FigureTable {
    let mut rows = vec![["", "requests", "lost", "share", "p50", "p99"].map(str::to_owned).to_vec()];
    if callers.entries.len() > 1 {
        rows.push(request_row("", &callers.total));
    }
    let places = if callers.pools.is_empty() { ("in zone ", &callers.zones) } else { ("in pool ", &callers.pools) };
    let mut more = 0;
    for (prefix, groups) in [("", &callers.entries), places] {
        let mut groups: Vec<_> = groups.iter().collect();
        groups.sort_by_key(|group| Reverse(group.lost));
        more += groups.len().saturating_sub(rows_max);
        rows.extend(groups.into_iter().take(rows_max).map(|group| request_row(prefix, group)));
    }
    FigureTable { heading: format!("Requests{}", since(callers)), rows, more }
}

fn request_row(prefix: &str, RequestFigures { name, requests, lost, latency }: &RequestFigures) -> Vec<String> {
    let counts = [format!("{prefix}{name}"), thousands(*requests as f64), thousands(*lost as f64)];
    counts.into_iter().chain([percent_of(*lost, *requests)]).chain(quantiles(*latency)).collect()
}

fn services(callers: &CallerFigures, rows_max: usize) -> FigureTable {
    let mut services: Vec<_> = callers.services.iter().collect();
    services.sort_by_key(|service| Reverse(service.unsuccessful()));
    let row = |ServiceFigures { service, succeeded, failed, rejected, latency }: &ServiceFigures| {
        let counts = [succeeded, failed, rejected].map(|calls| thousands(*calls as f64));
        [service.clone()].into_iter().chain(counts).chain(quantiles(*latency)).collect()
    };
    let titles = ["", "succeeded", "failed", "rejected", "p50", "p99"].map(str::to_owned).to_vec();
    FigureTable {
        heading: format!("Calls by service{}, including retries", since(callers)),
        more: services.len().saturating_sub(rows_max),
        rows: [titles].into_iter().chain(services.into_iter().take(rows_max).map(row)).collect(),
    }
}

fn quantiles(latency: Latency) -> [String; 2] {
    [latency.p50_ms, latency.p99_ms].map(|quantile| quantile.map_or_else(|| "-".to_owned(), millis))
}

fn since(callers: &CallerFigures) -> String {
    if callers.from_s > 0.0 { format!(" from {} on", millis(callers.from_s * 1e3)) } else { String::new() }
}
