//! One service in full, and what it rests on.
//!
//! The table of `status` gives a service one row; here is everything the agent knows of it, each fact under a title of its
//! own, in sentences that wrap where the terminal ends. Pure, like everything that prints: it turns the wire's
//! values into text, and everything that comes from elsewhere is made visible before it is shown.

use breaker_client::wire::{CheckedService, Quantiles, Rejection, ServiceBaseline, ServiceStatus};

use super::details::{self, StatusView};
use super::evidence;
use super::screen::Screen;
use super::status::{agent, comeback};
use super::text::{brief, brief_us, percent, state};
use super::view::{self, rejection_sentence};

/// The agent, then everything it knows of the one service of the page; with the refusal that a call would meet now.
pub(crate) fn render(
    seen: &StatusView,
    service: &ServiceStatus,
    refusal: Option<&Rejection>,
    screen: Screen,
) -> String {
    let mut text = agent(seen, screen);
    text.push_str(&screen.sentence(&headline(service)));
    let beside = seen.beside(&service.service);
    let unknown = beside.and_then(details::unknown).map(|unknown| ("unknown", unknown));
    let says_more =
        |refusal: &&Rejection| refusal.service != service.service || Some(&refusal.reason) != service.reason.as_ref();
    let refused = refusal.filter(says_more).map(|refusal| ("refused", rejection_sentence(&service.service, refusal)));
    let warning = seen.warning(&service.service).map(|warning| ("warning", warning));
    let latency = seen.latency(&service.service).and_then(|latency| latency.quantiles).map(latency);
    let baseline = seen.baseline(&service.service).map(baseline).unwrap_or_default();
    let kinds = beside.map(details::facts).unwrap_or_default();
    let checks = seen.0.mesh.checks.iter().find(|check| check.service == service.service).map(check);
    for (title, content) in unknown
        .into_iter()
        .chain(refused)
        .chain(warning)
        .chain(facts(service))
        .chain(latency)
        .chain(baseline)
        .chain(checks)
        .chain(kinds)
    {
        text.push_str(&screen.fact(title, &content));
    }
    if !service.peers.is_empty() {
        let title = format!("its peers say, of calls of the last {}:", evidence::span_shown(service));
        text.extend([screen.sentence(&title), evidence::peers(service, screen)]);
    }
    text
}

/// How long its calls take.
fn latency(quantiles: Quantiles) -> (&'static str, String) {
    let Quantiles { p50_us, p95_us, p99_us } = quantiles;
    let [half, most, nearly_all] = [p50_us, p95_us, p99_us].map(brief_us);
    ("latency", format!("p50 {half}, p95 {most}, p99 {nearly_all}, of the last minute or two"))
}

/// Describes the baseline and any deploy.
fn baseline(baseline: &ServiceBaseline) -> Vec<(&'static str, String)> {
    let failing =
        baseline.failing_ppm.map(|ppm| ("usual", format!("{} of the calls fail, at most", percent(Some(ppm)))));
    let deploy = baseline.deploy.as_ref().map(|deploy| ("deployed", view::deploy(deploy)));
    failing.into_iter().chain(deploy).collect()
}

/// What its health checks say.
fn check(check: &CheckedService) -> (&'static str, String) {
    let CheckedService { hosts, failing, wrong, .. } = check;
    let pinged = format!("pinged by {hosts} host{}", if *hosts == 1 { "" } else { "s" });
    let failing = if *failing == 0 { String::new() } else { format!(", failing from {failing}") };
    let why = wrong.as_ref().map(|wrong| format!("; on this host: {wrong}")).unwrap_or_default();
    ("checks", format!("{pinged}{failing}{why}"))
}

fn headline(service: &ServiceStatus) -> String {
    let opening_summary = evidence::opening_summary(service);
    let retry = service.retry_after_ms.map(|ms| format!("calls may be tried in {}", brief(ms)));
    let then = comeback(service).or(retry).map(|then| format!(", {then}")).unwrap_or_default();
    let opening_summary = opening_summary.map(|opening_summary| format!(" ({opening_summary})")).unwrap_or_default();
    format!("{}: {}{opening_summary} for {}{then}", service.service, state(service.state), brief(service.since_ms))
}

fn facts(service: &ServiceStatus) -> Vec<(&'static str, String)> {
    let window = &service.window;
    let mut facts = Vec::new();
    if let Some(reason) = &service.reason {
        facts.push(("why", reason.text.clone()));
    }
    facts.extend(evidence::facts(service));
    if let Some(operator) = &service.operator {
        let said = operator.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
        let until = operator.ends_in_ms.map_or("until another action".to_owned(), |ms| format!("for {}", brief(ms)));
        facts.push(("operator", format!("uid {}, {until}{said}", operator.uid)));
    }
    facts.push((
        "rates",
        format!(
            "failed {}, slow {}, mean {}",
            percent(window.failure_rate_ppm),
            percent(window.slow_rate_ppm),
            window.average_us.map_or("-".to_owned(), brief_us)
        ),
    ));
    facts.push((
        "window",
        format!(
            "{} calls, {} failed ({} of them timeouts, {} in a row), {} slow",
            window.total, window.failed, window.timeouts, window.consecutive_failures, window.slow
        ),
    ));
    facts.push((
        "so far",
        format!(
            "{} granted, {} refused, {} would have been refused, {} dropped, {} in flight",
            service.granted, service.rejected, service.would_refuse, service.dropped, service.in_flight
        ),
    ));
    facts
}
