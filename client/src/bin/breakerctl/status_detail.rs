//! One service in full, and what it rests on.
//!
//! The table of `status` gives a service one row; here is everything the agent knows of it, each fact under a title of its
//! own, in sentences that wrap where the terminal ends. Pure, like everything that prints: it turns the wire's
//! values into text, and everything that comes from elsewhere is made visible before it is shown.
//!
//! In the totals, `dropped` counts calls that were sent, but whose outcome the breaker left out of its window. An
//! example is a call that was in flight at a trip. A service's window also leaves out the calls that a proxy still
//! sends to an open instance.

use breaker_client::accounts::user;
use breaker_client::namespace::plain_of;
use breaker_client::summary::Summary;
use breaker_client::views::Verdict;
use breaker_client::wire::{
    CheckedService, Quantiles, Rejection, ServiceBaseline, ServiceStatus, WindowStatus, WithPeers,
};

use super::details::{self, StatusView};
use super::screen::Screen;
use super::status::agent;
use super::text::{brief, brief_us, percent, plural, state};
use super::view::{self, rejection_sentence};
use super::{evidence, instances};

/// The agent, then everything that it knows of one service.
pub(crate) fn render(seen: &StatusView, service: &ServiceStatus, peers: WithPeers, screen: Screen) -> String {
    let summary = seen.summary(service);
    let mut text = agent(seen, screen);
    text.push_str(&screen.sentence(&headline(&summary)));
    let unknown = summary.details.and_then(details::unknown).map(|unknown| ("unknown", unknown));
    let says_more = |rejection: &&Rejection| {
        plain_of(&rejection.service) != plain_of(&service.service) || Some(&rejection.reason) != service.reason.as_ref()
    };
    let rejection = seen.status.refusal.as_ref().filter(says_more);
    let rejected = rejection.map(|rejection| ("rejected", rejection_sentence(&service.service, rejection)));
    let enforcement = summary.enforcement().map(|enforcement| ("enforce", enforcement));
    let warning = seen.warning(&service.service).map(|warning| ("warning", warning));
    let latency = seen.latency(&service.service).and_then(|latency| latency.quantiles).map(latency);
    let baseline = seen.baseline(&service.service).map(|found| baseline(found, &seen.passwd)).unwrap_or_default();
    // Peers' reports understate the age of the first failure once their breakers are open.
    let kinds =
        summary.details.filter(|_| summary.open_elsewhere_ms().is_none()).map(details::facts).unwrap_or_default();
    let checks = seen.status.mesh.checks.iter().find(|check| check.service == service.service).map(check);
    let limits = seen.status.rate_limits_of(&service.service);
    for (title, content) in unknown
        .into_iter()
        .chain(enforcement)
        .chain(summary.reduced_instances().iter().map(|instance| ("instance", instance.to_string())))
        .chain(breaker(&summary))
        .chain(rejected)
        .chain(limits.iter().map(|limit| ("limit", limit.describe(&service.service))))
        .chain(warning)
        .chain(evidence::facts(&summary))
        .chain(window(&service.window, summary.failure_rate().0))
        .chain(summary.counted_under().is_none().then(|| totals(service)))
        .chain(seen.status.workers.iter().map(|pool| ("workers", pool.to_string())))
        .chain(latency)
        .chain(baseline)
        .chain(checks)
        .chain(kinds)
    {
        text.push_str(&screen.fact(title, &content));
    }
    text.push_str(&instances::render(&seen.status.instances, screen));
    // The peers' reports are all that a host without calls knows.
    if !service.peers.is_empty() && (peers == WithPeers::Yes || summary.open_elsewhere_ms().is_some()) {
        let title = format!("Peers, last {}:", evidence::span_shown(service));
        text.extend([screen.sentence(&title), evidence::peers(service, screen)]);
    }
    text
}

fn headline(summary: &Summary<'_>) -> String {
    let service = summary.status;
    let verdict = summary.headline().unwrap_or_else(|| {
        if let Some(parent) = summary.counted_under() {
            format!("an instance, whose calls are counted under {parent}")
        } else if details::is_untracked(service) {
            "no calls from this host".to_owned()
        } else {
            format!("closed for {}", brief(service.since_ms))
        }
    });
    let progress = summary.progress().map(|progress| format!("; {progress}")).unwrap_or_default();
    format!("{}: {verdict}{progress}", service.service)
}

/// The breaker's state, unless the headline has it, and the reason or the override.
fn breaker(summary: &Summary<'_>) -> impl Iterator<Item = (&'static str, String)> {
    let service = summary.status;
    let is_told = summary.health.is_some() && summary.counted_under().is_none();
    let source = if summary.is_on_peer_reports() { ", on peer reports alone" } else { "" };
    let state =
        is_told.then(|| ("breaker", format!("{} for {}{source}", state(service.state), brief(service.since_ms))));
    let reason = match &service.operator {
        Some(operator) => Some(operator.reason.clone().unwrap_or_else(|| "no reason given".to_owned())),
        None => service.reason.as_ref().map(|reason| reason.text.clone()),
    };
    let overridden =
        summary.overridden().zip(summary.expiry()).filter(|_| summary.verdict() != Some(Verdict::Overridden));
    let overridden = overridden.map(|(by, expiry)| ("operator", format!("{by}; {expiry}")));
    state.into_iter().chain(overridden).chain(reason.map(|reason| ("why", reason)))
}

/// The rates and counts of the window; nothing if it is empty.
fn window(window: &WindowStatus, failed_ppm: Option<u32>) -> Vec<(&'static str, String)> {
    let WindowStatus { total, failed, slow, timeouts, consecutive_failures, .. } = *window;
    if total == 0 {
        return Vec::new();
    }
    let rates = format!(
        "failed {}, slow {}, mean latency {}",
        percent(failed_ppm),
        percent(window.slow_rate_ppm),
        window.average_us.map_or("-".to_owned(), brief_us)
    );
    let (calls, timeouts) = (plural(total, "call"), plural(timeouts, "timeout"));
    let counts = format!("{calls}, {failed} failed ({timeouts}, {consecutive_failures} in a row), {slow} slow");
    vec![("rates", rates), ("window", counts)]
}

fn totals(service: &ServiceStatus) -> (&'static str, String) {
    let ServiceStatus { granted, rejected, would_refuse, dropped, in_flight, .. } = *service;
    let would = if would_refuse == 0 { String::new() } else { format!(" ({would_refuse} would have been rejected)") };
    ("totals", format!("{granted} allowed{would}, {rejected} rejected, {in_flight} in flight, {dropped} dropped"))
}

fn latency(quantiles: Quantiles) -> (&'static str, String) {
    let Quantiles { p50_us, p95_us, p99_us } = quantiles;
    let [p50, p95, p99] = [p50_us, p95_us, p99_us].map(brief_us);
    ("latency", format!("p50 {p50}, p95 {p95}, p99 {p99} (last 1 to 2 minutes)"))
}

/// Describes the baseline and any deploy.
fn baseline(baseline: &ServiceBaseline, passwd: &str) -> Vec<(&'static str, String)> {
    let failing = baseline.failing_ppm.map(|ppm| ("baseline", format!("up to {} of calls fail", percent(Some(ppm)))));
    let deploy = baseline.deploy.as_ref().map(|deploy| ("deploy", view::deploy(deploy, &user(passwd, deploy.uid))));
    failing.into_iter().chain(deploy).collect()
}

/// The results of its health checks.
fn check(check: &CheckedService) -> (&'static str, String) {
    let hosts = plural(check.hosts.into(), "host");
    let result = match check.failing {
        0 => format!("health check runs on {hosts}, none failing"),
        failing => format!("health check failing from {failing} of {hosts}"),
    };
    let why = check.wrong.as_ref().map(|wrong| format!("; on this host: {wrong}")).unwrap_or_default();
    ("checks", format!("{result}{why}"))
}
