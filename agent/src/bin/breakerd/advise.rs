//! Compares policies in a table, on the calls of an access log (`breakerd replay --access-log`) or on the incidents
//! that the agent has recorded (`breakerd advise`).

mod live;
mod logged;
mod report;
mod selection;

use std::io::{self, Write};

use breaker_agent::config::Config;
use breaker_client::text::visible;

use crate::cli::{LogFormat, Replay};
use crate::replay::access_logs;
use crate::{BoxError, print};

pub(crate) use live::live;
use selection::{Selected, Selection};

/// Reads the logs, and prints for each service what policies would have done; `config` is tried too, if there is one.
pub(crate) fn advise(asked: &Replay, config: Option<&Config>) -> Result<(), BoxError> {
    let log = access_logs(asked)?;
    let selection = Selection::of(&log, asked, config.unwrap_or(&Config::default()))?;
    let mut hint = "";
    for Selected { service, calls, .. } in selection.shown() {
        let needs_breaker = logged::print_advice(service, calls, config, asked)?;
        if !needs_breaker && calls.service.is_empty() && calls.failed > 0 {
            hint = UNNAMED_HINT;
        }
    }
    let pool = if asked.workers.is_none() && selection.loses_calls() { POOL_HINT } else { "" };
    let summary = format!("{}{hint}{pool}{selection}", log.summary);
    let summary: String = summary.lines().map(|line| format!("{}\n", visible(line))).collect();
    match asked.format {
        LogFormat::Text => print(&summary),
        LogFormat::Json => Ok(io::stderr().write_all(summary.as_bytes())?),
    }
}

const POOL_HINT: &str =
    "assumed: the caller's worker pool has an unknown size, as a proxy's; for a library, give --workers\n";

const UNNAMED_HINT: &str = "hint: the calls name no service, so healthy services may hide an outage of another; \
                            log the upstream or the host, such as $proxy_host or $host\n";
