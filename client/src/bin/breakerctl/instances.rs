//! The table of the instances that this host calls. Pure.

use breaker_client::views::CalledInstances;

use super::screen::{Ink, Screen};
use super::table::{Cell, Column, Table};
use super::text::{brief_us, percent};

/// Nothing if there are none.
pub(crate) fn render(instances: &CalledInstances, screen: Screen) -> String {
    if instances.listed.is_empty() {
        return String::new();
    }
    let figures = ["SHARE", "WEIGHT", "FAILED", "SLOW", "LATENCY"].map(Column::right);
    let mut table = Table::new([Column::left("INSTANCE", 16)].into_iter().chain(figures).collect(), "STATUS");
    for of in &instances.listed {
        let shares = [Some(of.share_ppm), of.telling_weight_ppm(), Some(of.calls.failed_ppm), Some(of.calls.slow_ppm)]
            .map(percent);
        let figures = shares.into_iter().chain([of.mean_latency_us.map_or("-".to_owned(), brief_us)]).map(Cell::from);
        let status = Cell::inked(&of.status().unwrap_or_default(), Ink::Warning);
        table.push([of.instance.as_str().into()].into_iter().chain(figures).chain([status]).collect());
    }
    let more = (instances.omitted > 0).then(|| format!("and {} more\n", instances.omitted));
    screen.sentence("Instances that this host calls:") + &table.render(screen) + &more.unwrap_or_default()
}
