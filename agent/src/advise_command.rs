//! Compares policies in a table, on the calls of an access log (`breakerd replay --access-log`) or on the incidents
//! that the agent has recorded (`breakerd advise`).

mod live;
mod selection;

use std::io::{self, Write};

use breaker_agent::advice::{POLICIES, ServiceCalls, Verdict};
use breaker_agent::config::Config;
use breaker_agent::core::name::ServiceName;
use breaker_client::text::{visible, visible_json};
use serde_json::json;

use crate::cli::{LogFormat, Replay};
use crate::replay_command::access_logs;
use crate::{BoxError, say};

pub(crate) use live::live;
use selection::{Selected, Selection, heading};

/// Reads the logs, and prints for each service what policies would have done; `config` is tried too, if there is one.
pub(crate) fn advise(asked: &Replay, config: Option<&Config>) -> Result<(), BoxError> {
    let log = access_logs(asked)?;
    let mut policies = Vec::new();
    for policy in POLICIES {
        policies.push((policy, Config::load(&format!("circuit_breaker: {policy}"), "a policy")?));
    }
    policies.extend(config.map(|config| (YOURS, config.clone())));
    let selection = Selection::of(&log, asked, config.unwrap_or(&Config::default()))?;
    for Selected { service, calls, trouble } in selection.shown() {
        match asked.format {
            LogFormat::Text => {
                say(&heading(service, calls, trouble))?;
                table(service, calls, &policies)?;
                say("\n")?;
            }
            LogFormat::Json => document(service, calls, &policies)?,
        }
    }
    let summary = format!("{}{selection}", log.summary);
    let summary: String = summary.lines().map(|line| format!("{}\n", visible(line))).collect();
    match asked.format {
        LogFormat::Text => say(&summary),
        LogFormat::Json => Ok(io::stderr().write_all(summary.as_bytes())?),
    }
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
