//! Compares policies in a table, on the calls of an access log (`breakerd replay --access-log`) or on the incidents
//! that the agent has recorded (`breakerd advise`).

mod live;
mod logged;
mod report;
mod running;
mod selection;

use std::io::{self, Write};

use breaker_agent::config::Config;
use breaker_client::text::visible;

use crate::cli::{LogFormat, Replay};
use crate::replay_command::access_logs;
use crate::{BoxError, say};

pub(crate) use live::live;
use selection::{Selected, Selection};

/// Reads the logs, and prints for each service what policies would have done; `config` is tried too, if there is one.
pub(crate) fn advise(asked: &Replay, config: Option<&Config>) -> Result<(), BoxError> {
    let log = access_logs(asked)?;
    let selection = Selection::of(&log, asked, config.unwrap_or(&Config::default()))?;
    for Selected { service, calls, .. } in selection.shown() {
        logged::print(service, calls, config, asked.format)?;
    }
    let summary = format!("{}{selection}", log.summary);
    let summary: String = summary.lines().map(|line| format!("{}\n", visible(line))).collect();
    match asked.format {
        LogFormat::Text => say(&summary),
        LogFormat::Json => Ok(io::stderr().write_all(summary.as_bytes())?),
    }
}
