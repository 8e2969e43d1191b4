//! Advice for a service of an access log.

use breaker_agent::config::Config;
use breaker_agent::core::name::ServiceName;
use breaker_agent::replay::advice::{Candidate, POLICIES, ScoredCalls, ServiceCalls};
use breaker_client::text::brief;

use super::report::Report;
use crate::cli::{LogFormat, Replay};
use crate::{BoxError, print};

/// Plays the calls against the built-in policies and against `config`, and prints the result. Returns whether
/// a breaker is advised.
pub(super) fn print_advice(
    service: &ServiceName,
    calls: &ServiceCalls,
    config: Option<&Config>,
    asked: &Replay,
) -> Result<bool, BoxError> {
    let mut candidates = Vec::new();
    for name in POLICIES {
        candidates.push(Candidate { name, config: Config::load(&format!("circuit_breaker: {name}"), "a policy")? });
    }
    // A configuration that does not admit the service has no policy for it.
    let config = config.filter(|config| config.admits(service));
    candidates.extend(config.map(Candidate::yours));
    let evidence = ScoredCalls::new(service, calls, config.unwrap_or(&Config::default()), asked.workers).into();
    let span = brief(u64::try_from(calls.span().as_millis()).unwrap_or(u64::MAX));
    let report = Report::new(&evidence, &candidates);
    report.print(asked.format, &format!("in {span}"))?;
    if asked.format == LogFormat::Text {
        print("\n")?;
    }
    Ok(report.advice.best.is_some())
}
