//! Compares policies in a table, on the calls of an access log (`breakerd replay --access-log`) or on the incidents
//! that the agent has recorded (`breakerd advise`).

mod live;

use std::io::{self, Write};
use std::path::Path;

use breaker_agent::advice::{Access, POLICIES, ServiceCalls, Verdict};
use breaker_agent::config::Config;
use breaker_agent::core::name::ServiceName;
use breaker_client::text::{brief, visible, visible_json};
use serde_json::json;

use crate::cli::{LogFormat, Replay};
use crate::replay_command::open_input;
use crate::{BoxError, say};

pub(crate) use live::live;

/// Reads a log, and prints for each service what policies would have done; `config` is tried too, if there is one.
pub(crate) fn advise(file: &Path, asked: &Replay, config: Option<&Config>) -> Result<(), BoxError> {
    let log = Access::read(open_input(file)?).map_err(|error| format!("{}: {error}", file.display()))?;
    let mut policies = Vec::new();
    for policy in POLICIES {
        policies.push((policy, Config::load(&format!("circuit_breaker: {policy}"), "a policy")?));
    }
    policies.extend(config.map(|config| (YOURS, config.clone())));
    let is_text = matches!(asked.format, LogFormat::Text);
    let failing = log.services.iter().filter(|service| service.failed > 0);
    let wanted = failing.clone().take(if is_text { SHOWN } else { usize::MAX });
    for calls in wanted {
        // A log without service names covers a single service, which may have its own policy.
        let named = ServiceName::parse(&calls.service).ok().or_else(|| asked.service.clone());
        let service = named.map_or_else(|| ServiceName::parse("service"), Ok)?;
        if is_text {
            let span = brief(u64::try_from(calls.span().as_millis()).unwrap_or(u64::MAX));
            let (all, failed) = (calls.calls.len(), calls.failed);
            say(&format!("{}: {all} calls in {span}, {failed} failed\n", visible(service.as_str())))?;
            table(&service, calls, &policies)?;
            say("\n")?;
        } else {
            document(&service, calls, &policies)?;
        }
    }
    if !is_text {
        return Ok(());
    }
    let calls: usize = log.services.iter().map(|service| service.calls.len()).sum();
    let all_well = log.services.len() - failing.clone().count();
    let more = failing.count().saturating_sub(SHOWN);
    let mut notes = vec![match log.services.len() {
        1 => format!("{calls} calls to one service"),
        services => format!("{calls} calls to {services} services"),
    }];
    notes.extend((all_well > 0).then(|| format!("{all_well} never failed")));
    notes.extend((more > 0).then(|| format!("{more} more failed less often (--format json has them)")));
    notes.extend((log.unread > 0).then(|| format!("{} lines are no calls", log.unread)));
    say(&format!("{}\n", notes.join("; ")))
}

/// Prints row by row, because a long log takes a while. Returns the best policy, if it beats having no breaker.
fn table<'a>(
    service: &ServiceName,
    calls: &ServiceCalls,
    policies: &[(&'a str, Config)],
) -> Result<Option<&'a str>, BoxError> {
    let failed = calls.failed;
    say(&format!("{:>9} {:>9} {:>9} {:>6} {:>6}  POLICY\n", "FAILED", "SPARED", "LOST", "TRIPS", "FALSE"))?;
    say(&format!("{failed:>9} {:>9} {:>9} {:>6} {:>6}  no breaker\n", "-", "-", "-", "-"))?;
    let mut best: Option<(u64, &str)> = None;
    for (policy, config) in policies {
        let Verdict { failed, spared, lost, trips, false_trips } = match Verdict::of(config, service, calls) {
            Ok(verdict) => {
                if best.is_none_or(|(least, _)| verdict.cost() < least) {
                    best = Some((verdict.cost(), policy));
                }
                verdict
            }
            // This configuration does not admit the service, so it gets no row.
            Err(_unknown) => continue,
        };
        say(&format!("{failed:>9} {spared:>9} {lost:>9} {trips:>6} {false_trips:>6}  {policy}\n"))?;
        io::stdout().flush()?;
    }
    let best = best.filter(|(least, _)| *least < failed as u64).map(|(_, policy)| policy);
    match best {
        Some(YOURS) => say(&format!("best: {YOURS}\n"))?,
        Some(policy) => say(&format!("best: circuit_breaker: {policy}\n"))?,
        None => say("best: no breaker: its failures were too few, or too far between\n")?,
    }
    Ok(best)
}

fn document(service: &ServiceName, calls: &ServiceCalls, policies: &[(&str, Config)]) -> Result<(), BoxError> {
    let verdicts = policies.iter().filter_map(|(policy, config)| {
        let verdict = Verdict::of(config, service, calls).ok()?;
        Some(json!({ "policy": policy, "verdict": verdict }))
    });
    let document = json!({
        "service": service.as_str(),
        "calls": calls.calls.len(),
        "failed": calls.failed,
        "seconds": calls.span().as_secs(),
        "policies": verdicts.collect::<Vec<_>>(),
    });
    say(&format!("{}\n", visible_json(&document.to_string())))
}

/// The label of the user's own policy.
const YOURS: &str = "yours";

/// Text output shows only this many services, those with the most failures.
const SHOWN: usize = 10;
