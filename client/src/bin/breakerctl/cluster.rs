//! `breakerctl status --cluster`: the cluster views as text. `top` shows the same table.

use breaker_client::Client;
use breaker_client::views::{
    HostLane, RateLimitUse, Rates, ServiceSummary, ServiceView, ServicesView, Verdict, VerdictCounts, ViewRequest,
};

use super::exit::{CliError, Exit};
use super::output::Output;
use super::screen::{Ink, Screen};
use super::table::{Cell, Column, Table};
use super::text::{brief, brief_us, count, percent};

pub(crate) async fn status(client: &Client, service: Option<&str>, output: &Output) -> Result<Exit, CliError> {
    if let Some(service) = service {
        let request = ViewRequest::Service { service: service.to_owned() };
        let view: ServiceView = client.view(&request).await?;
        output.answer(|screen| one(&view, screen), &view)?;
    } else {
        let view: ServicesView = client.view(&ViewRequest::Services { limit: LIMIT }).await?;
        output.answer(|screen| all(&view, screen, usize::MAX), &view)?;
    }
    Ok(Exit::Ok)
}

/// The headline and as many services as fit in `lines` lines.
pub(crate) fn all(view: &ServicesView, screen: Screen, lines: usize) -> String {
    let ServicesView { coverage, notices, pools, counts, matching, services } = view;
    let VerdictCounts { down, degraded, recovering, overridden, healthy } = counts;
    let ink = if coverage.answered < coverage.hosts { Ink::Warning } else { Ink::Normal };
    let stale = (coverage.age_ms >= STALE_MS).then(|| format!(", up to {} old", brief(coverage.age_ms)));
    let mut text =
        screen.inked(&format!("{}: {}{}", coverage.node, coverage.describe(), stale.unwrap_or_default()), ink);
    text += &screen.sentence(&format!(
        "{down} down, {degraded} degraded, {recovering} recovering, {overridden} overridden, {healthy} healthy"
    ));
    text.extend(notices.iter().map(|notice| screen.inked(notice, Ink::Warning)));
    text += &super::pools::lines(pools, "All breakers are", screen);
    if services.is_empty() {
        return text + &screen.sentence(&format!("No service has been called yet on {}.", coverage.describe()));
    }
    let (header, rows) = table("SERVICE", services).render_parts(screen);
    text += &header;
    let (mut used, mut hidden) = (text.lines().count(), *matching);
    for row in rows {
        used += row.lines().count();
        // The last line counts the services that do not fit.
        if used >= lines {
            break;
        }
        text += &row;
        hidden = hidden.saturating_sub(1);
    }
    text.extend((hidden > 0).then(|| format!("and {hidden} more\n")));
    for service in services {
        for instance in service.reduced_instances.iter().filter(|instance| instance.service == service.service) {
            let sentence = screen.sentence(&instance.to_string());
            used += sentence.lines().count();
            text.extend((used < lines).then_some(sentence));
        }
    }
    text
}

fn one(view: &ServiceView, screen: Screen) -> String {
    let ServiceView { coverage, summary, totals, .. } = view;
    let mut text: String = summary.sentences().iter().map(|sentence| screen.sentence(sentence)).collect();
    let shadow = (totals.would_reject > 0).then(|| format!("; would have rejected {}", totals.would_reject));
    let calls = format!(
        "{} succeeded, {} failed, {} rejected in the last 5m{}",
        totals.succeeded,
        totals.failed,
        totals.rejected,
        shadow.unwrap_or_default()
    );
    let latency = view
        .latency
        .map(|of| format!("p50 {}, p95 {}, p99 {}", brief_us(of.p50_us), brief_us(of.p95_us), brief_us(of.p99_us)));
    let callers: Vec<&str> = view.callers.iter().map(|caller| caller.service.as_str()).collect();
    let facts = [
        ("covers", Some(coverage.describe())),
        ("tripped", view.trip_reason.clone()),
        // The calls of an instance without a breaker are counted under its service.
        ("calls", (!view.hosts.is_empty() || summary.reduced_instances.is_empty()).then_some(calls)),
        ("latency", latency),
        ("callers", (!callers.is_empty()).then(|| callers.join(", "))),
    ];
    text.extend(summary.reduced_instances.iter().map(|instance| screen.fact("instance", &instance.to_string())));
    text.extend(facts.into_iter().filter_map(|(title, fact)| Some(screen.fact(title, &fact?))));
    text.extend(summary.rate_limits.iter().map(|limit| screen.fact("limit", &limit.describe(&summary.service))));
    text += &super::pools::lines(&view.pools, "Its breaker is", screen);
    if !view.hosts.is_empty() {
        text.extend(["\n".to_owned(), hosts(&view.hosts).render(screen)]);
    }
    if !view.instances.is_empty() {
        text.extend(["\n".to_owned(), table("ENDPOINT", &view.instances).render(screen)]);
    }
    text
}

fn table(title: &'static str, services: &[ServiceSummary]) -> Table {
    let names = [Column::left(title, 12), Column::whole("STATUS"), Column::whole("SINCE"), Column::right("HOSTS")];
    let mut table = Table::new(names.into_iter().chain(RATES.map(Column::right)).collect(), "WHY");
    for service in services {
        let hosts = match service.affected {
            0 => service.hosts.to_string(),
            affected => format!("{affected}/{}", service.hosts),
        };
        let verdict = Cell::of_verdict(service.verdict);
        let cells = [service.service.as_str().into(), verdict, since(service).into(), hosts.into()];
        table.push(
            cells
                .into_iter()
                .chain(rates((!service.is_since_estimated).then_some(service.rates)))
                .chain([why(service).into()])
                .collect(),
        );
    }
    table
}

fn hosts(lanes: &[HostLane]) -> Table {
    let names = [Column::left("HOST", 20), Column::whole("STATE")];
    let mut table = Table::new(names.into_iter().chain(RATES.map(Column::right)).collect(), "NOTE");
    for lane in lanes {
        let note = match lane.enforced_ppm {
            None => "no answer".to_owned(),
            Some(0) => "shadow mode".to_owned(),
            Some(1_000_000..) => String::new(),
            ppm => format!("{} enforced", percent(ppm)),
        };
        let limit = lane.rejections.iter().find(|period| period.is_ongoing && period.is_limit);
        let limit = limit.map(|period| format!("rejecting calls ({})", period.code));
        let used =
            lane.rate_limits.last().map(|of| of.share.map_or(format!("used {}", of.used), |share| share.to_string()));
        let note = limit
            .into_iter()
            .chain(Some(note).filter(|note| !note.is_empty()))
            .chain(used)
            .collect::<Vec<_>>()
            .join("; ");
        let cells = [lane.node.as_str().into(), Cell::of_state(lane.state)];
        table.push(cells.into_iter().chain(rates(lane.rates)).chain([note.into()]).collect());
    }
    table
}

/// The time of day in UTC, or the date if it was more than a day ago.
fn since(service: &ServiceSummary) -> String {
    let parts = service.since.as_deref().and_then(|since| since.split_once('T'));
    parts.map_or("-", |(date, time)| if service.lasted_ms < Some(DAY_MS) { time } else { date }).to_owned()
}

fn why(service: &ServiceSummary) -> String {
    let at_least = if service.is_since_estimated { "at least " } else { "" };
    let cause = service.cause.as_ref().zip(service.lasted_ms).map(|(cause, ms)| match service.verdict {
        Verdict::Down | Verdict::Degraded => format!("{cause} for {at_least}{}", brief(ms)),
        Verdict::Recovering => format!("began {at_least}{} ago ({cause})", brief(ms)),
        Verdict::Overridden | Verdict::Healthy => cause.clone(),
    });
    let limit = service.rate_limits.last().filter(|of| of.service == service.service).map(RateLimitUse::brief);
    cause.into_iter().chain(service.progress.clone()).chain(limit).collect::<Vec<_>>().join("; ")
}

/// The cells of [`RATES`].
fn rates(rates: Option<Rates>) -> [Cell; 3] {
    let Some(rates) = rates else { return ["-", "-", "-"].map(Cell::from) };
    let all = rates.all();
    let share = |part: f64| percent((all > 0.0).then(|| (part / all * 1e6).round() as u32));
    let calls = if all == 0.0 || all >= 10.0 { count(all.round() as u64) } else { format!("{all:.1}") };
    [calls, share(rates.failed), share(rates.rejected)].map(Cell::from)
}

const RATES: [&str; 3] = ["CALLS/S", "FAILED", "REJECTED"];

/// The most services that an agent lists.
pub(crate) const LIMIT: u32 = 50_000;

/// Figures of this age are marked as old.
const STALE_MS: u64 = 3_000;

const DAY_MS: u64 = 86_400_000;

#[cfg(test)]
mod tests {
    use breaker_client::views::Coverage;

    use super::*;
    use crate::text::width;

    fn view(healthy: u64) -> ServicesView {
        let down = ServiceSummary {
            service: "payments".into(),
            verdict: Verdict::Down,
            since: Some("2026-12-26T09:59:40Z".into()),
            lasted_ms: Some(21_000),
            cause: Some("HTTP 503".into()),
            progress: Some("last failure 1.2s ago, next probe in 12s".into()),
            hosts: 500,
            affected: 499,
            rates: Rates { succeeded: 0.0, failed: 1.0, rejected: 39.0 },
            ..ServiceSummary::default()
        };
        let rates = Rates { succeeded: 2.5, ..Rates::default() };
        let other =
            |n| ServiceSummary { service: format!("service-{n}"), hosts: 2, rates, ..ServiceSummary::default() };
        let missing = vec!["web-4".into()];
        ServicesView {
            coverage: Coverage { node: "web-1".into(), hosts: 4, answered: 3, missing, ..Coverage::default() },
            notices: Vec::new(),
            pools: Vec::new(),
            counts: VerdictCounts { down: 1, healthy, ..VerdictCounts::default() },
            matching: healthy + 1,
            services: std::iter::once(down).chain((0..healthy).map(other)).collect(),
        }
    }

    #[test]
    fn an_outage_is_explained_in_80_columns() {
        let expected = "\
web-1: 3 of 4 hosts (no answer from web-4)
1 down, 0 degraded, 0 recovering, 0 overridden, 1 healthy
SERVICE    STATUS   SINCE        HOSTS  CALLS/S  FAILED  REJECTED
payments   down     09:59:40Z  499/500       40    2.5%       97%
  WHY: HTTP 503 for 21s; last failure 1.2s ago, next probe in 12s
service-0  healthy  -                2      2.5      0%        0%
";
        assert_eq!(all(&view(1), Screen { width: Some(80), ..Screen::PIPE }, usize::MAX), expected);
    }

    #[test]
    fn the_last_line_counts_the_services_that_do_not_fit() {
        for (columns, lines) in [(80, 24), (60, 10), (200, 50)] {
            let text = all(&view(100), Screen { width: Some(columns), ..Screen::PIPE }, lines);
            assert!(text.lines().count() <= lines && text.lines().all(|line| width(line) <= columns), "{text}");
            assert!(text.ends_with(&format!("and {} more\n", 100 - text.matches("service-").count())), "{text}");
        }
    }
}
