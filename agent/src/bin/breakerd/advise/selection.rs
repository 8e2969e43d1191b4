//! Selects the services of an access log that get a table. One that would lose calls is always shown.

use std::cmp::Reverse;
use std::fmt;

use breaker_agent::config::Config;
use breaker_agent::core::name::ServiceName;
use breaker_agent::replay::advice::{Access, ScoredCalls, ServiceCalls, Verdict};
use breaker_client::text::plural;

use super::report::effect;
use crate::BoxError;
use crate::cli::{LogFormat, Replay};

/// The services that the user asked for. It is displayed as a line for each one that loses calls but has no table,
/// and a line of totals.
pub(super) struct Selection<'a> {
    /// Those that lose the most calls first, and then those with the most bad calls.
    services: Vec<Selected<'a>>,
    troubled: usize,
    shown: usize,
}

pub(super) struct Selected<'a> {
    pub(super) service: ServiceName,
    pub(super) calls: &'a ServiceCalls,
    bad_calls: u64,
    /// What the present policy would have done.
    verdict: Verdict,
}

impl<'a> Selection<'a> {
    /// Selects services; `config` has their present policies. Fails if `--service` names none of the log's services.
    pub(super) fn of(log: &'a Access, asked: &Replay, config: &Config) -> Result<Self, BoxError> {
        // A log without service names covers a single service, which --service names.
        let has_names = log.services.iter().any(|calls| !calls.service.is_empty());
        let unnamed = asked.service.as_ref().filter(|_| !has_names).map_or("service", ServiceName::as_str);
        let (mut services, default) = (Vec::new(), Config::default());
        for calls in &log.services {
            let service = ServiceName::parse(if calls.service.is_empty() { unnamed } else { &calls.service })?;
            if asked.service.as_ref().is_none_or(|wanted| *wanted == service) {
                let config = if config.admits(&service) { config } else { &default };
                let scored = ScoredCalls::new(&service, calls, config, asked.workers);
                let verdict = Verdict::of(config, &scored, &mut |_| {});
                services.push(Selected { service, calls, bad_calls: scored.bad.total(), verdict });
            }
        }
        if let (Some(wanted), true) = (&asked.service, services.is_empty()) {
            return Err(not_in_log(wanted, log).into());
        }
        services.sort_by_key(|selected| Reverse((selected.verdict.lost, selected.bad_calls)));
        let troubled = services.iter().filter(|selected| selected.bad_calls + selected.verdict.lost > 0).count();
        let shown = match asked.format {
            LogFormat::Text if asked.service.is_none() => troubled.min(TABLES_MAX),
            LogFormat::Json if troubled > 0 => troubled,
            LogFormat::Text | LogFormat::Json => services.len(),
        };
        Ok(Self { services, troubled, shown })
    }

    pub(super) fn loses_calls(&self) -> bool {
        self.services.iter().any(|selected| selected.verdict.lost > 0)
    }

    pub(super) fn shown(&self) -> &[Selected<'a>] {
        &self.services[..self.shown]
    }
}

impl fmt::Display for Selection<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut listed = self.shown;
        for selected in self.services[self.shown..].iter().filter(|selected| selected.verdict.lost > 0) {
            writeln!(f, "{} would {}", selected.service, effect(&selected.verdict))?;
            listed += 1;
        }
        let calls: usize = self.services.iter().map(|selected| selected.calls.calls.len()).sum();
        match self.services.len() {
            1 => write!(f, "{calls} calls to one service")?,
            services => write!(f, "{calls} calls to {services} services")?,
        }
        if self.loses_calls() {
            let losses = self.services.iter().map(|selected| selected.verdict.lost).filter(|lost| *lost > 0);
            write!(f, "; {} would lose {}", losses.clone().count(), plural(losses.sum(), "good call"))?;
        }
        if listed < self.troubled {
            write!(f, "; {} more failed, but would lose none (--format json has them)", self.troubled - listed)?;
        }
        if self.troubled < self.services.len() {
            write!(f, "; {} never failed", self.services.len() - self.troubled)?;
        }
        Ok(())
    }
}

/// Names the log's services, first those that contain the wanted name and then the busiest.
fn not_in_log(wanted: &ServiceName, log: &Access) -> String {
    let mut named: Vec<&ServiceCalls> = log.services.iter().filter(|calls| !calls.service.is_empty()).collect();
    named.sort_by_key(|calls| Reverse((calls.service.contains(wanted.as_str()), calls.calls.len())));
    let names: Vec<&str> = named.iter().take(TABLES_MAX).map(|calls| calls.service.as_str()).collect();
    let more =
        if named.len() > names.len() { format!(" and {} more", named.len() - names.len()) } else { String::new() };
    format!("the log has no calls to {wanted}; its services are {}{more}", names.join(", "))
}

/// Most services in text output, so that it fits a few screens.
const TABLES_MAX: usize = 10;
