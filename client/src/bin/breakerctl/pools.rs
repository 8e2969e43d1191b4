//! The other pools of a fleet as text: a line for each one that has trouble, and one for all the rest.

use breaker_client::Client;
use breaker_client::text::plural;
use breaker_client::views::{PoolService, PoolSummary, ServicesView, Verdict, ViewRequest};

use super::exit::CliError;
use super::screen::{Ink, Screen};
use super::text::brief;

/// `subject` names the breakers that the summaries cover, with its verb.
pub(crate) fn lines(pools: &[PoolSummary], subject: &str, screen: Screen) -> String {
    let Some(own) = pools.iter().find(|of| of.is_own) else { return String::new() };
    let others = pools.iter().filter(|of| !of.is_own);
    let (quiet, troubled): (Vec<_>, Vec<_>) = others.partition(|of| trouble(of).is_none());
    let quiet: Vec<_> = quiet.iter().map(|of| of.pool.as_str()).collect();
    let rest = match (quiet.is_empty(), troubled.is_empty()) {
        (true, true) => " No other region is connected.".to_owned(),
        (true, false) => String::new(),
        (false, _) => format!(" {subject} closed in {}.", quiet.join(", ")),
    };
    let troubled = troubled.into_iter().filter_map(trouble).map(|line| screen.inked(&line, Ink::Warning));
    std::iter::once(screen.sentence(&format!("This is region {}.{rest}", own.pool))).chain(troubled).collect()
}

/// Says which pools a command for the fleet cannot reach now, if any.
pub(crate) async fn out_of_reach(client: &Client) -> Result<Option<String>, CliError> {
    let view: ServicesView = client.view(&ViewRequest::Services { limit: 1 }).await?;
    Ok(PoolSummary::out_of_reach(&view.pools))
}

fn trouble(PoolSummary { pool, unreachable_ms, services, omitted, .. }: &PoolSummary) -> Option<String> {
    if let Some(ms) = unreachable_ms {
        return Some(format!("Region {pool}: unreachable for {}.", brief(*ms)));
    }
    let mut parts: Vec<_> = services.iter().take(NAMED_MAX).map(service).collect();
    let more = omitted.saturating_add((services.len() - parts.len()) as u64);
    parts.extend((more > 0).then(|| format!("{} not shown", plural(more, "service"))));
    (!parts.is_empty()).then(|| format!("Region {pool}: {}.", parts.join("; ")))
}

fn service(PoolService { service, verdict, hosts, affected, lasted_ms }: &PoolService) -> String {
    let extent = match verdict {
        Verdict::Overridden => String::new(),
        _ => format!(" on {affected} of {}", plural(*hosts, "host")),
    };
    let since = lasted_ms.map(|ms| format!(" (began {} ago)", brief(ms))).unwrap_or_default();
    // A pool's summary has only the states of breakers, which do not show whether a service is degraded.
    let condition = if *verdict == Verdict::Degraded { "partly open," } else { verdict.as_str() };
    format!("{service} is {condition}{extent}{since}")
}

/// Most services named for one pool.
const NAMED_MAX: usize = 5;
