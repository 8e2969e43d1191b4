//! Compares policies in a table, on the calls of an access log (`breakerd replay --access-log`) or on the incidents
//! that the agent has recorded (`breakerd advise`).

mod live;
mod logged;
mod report;
mod running;

use std::path::Path;

use breaker_agent::advice::{Access, ScoredCalls};
use breaker_agent::config::Config;
use breaker_agent::core::name::ServiceName;

use crate::cli::{LogFormat, Replay};
use crate::replay_command::open_input;
use crate::{BoxError, say};

pub(crate) use live::live;

/// Reads a log, and prints for each service what policies would have done; `config` is tried too, if there is one.
pub(crate) fn advise(file: &Path, asked: &Replay, config: Option<&Config>) -> Result<(), BoxError> {
    let log = Access::read(open_input(file)?).map_err(|error| format!("{}: {error}", file.display()))?;
    let is_text = matches!(asked.format, LogFormat::Text);
    let (default, mut failing) = (Config::default(), Vec::new());
    for calls in &log.services {
        // A log without service names covers a single service, which may have its own policy.
        let named = ServiceName::parse(&calls.service).ok().or_else(|| asked.service.clone());
        let service = named.map_or_else(|| ServiceName::parse("service"), Ok)?;
        if ScoredCalls::new(&service, calls, config.unwrap_or(&default)).bad.total() > 0 {
            failing.push((service, calls));
        }
    }
    for (service, calls) in failing.iter().take(if is_text { SHOWN } else { usize::MAX }) {
        logged::print(service, calls, config, asked.format)?;
    }
    if !is_text {
        return Ok(());
    }
    let calls: usize = log.services.iter().map(|service| service.calls.len()).sum();
    let all_well = log.services.len() - failing.len();
    let more = failing.len().saturating_sub(SHOWN);
    let mut notes = vec![match log.services.len() {
        1 => format!("{calls} calls to one service"),
        services => format!("{calls} calls to {services} services"),
    }];
    notes.extend((all_well > 0).then(|| format!("{all_well} never failed")));
    notes.extend((more > 0).then(|| format!("{more} more failed less often (--format json has them)")));
    notes.extend((log.unread > 0).then(|| format!("{} lines are no calls", log.unread)));
    say(&format!("{}\n", notes.join("; ")))
}

/// Text output shows only this many services, those with the most failures.
const SHOWN: usize = 10;
