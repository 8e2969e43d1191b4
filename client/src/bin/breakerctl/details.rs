//! Formats a status's details: unknown names, ancestors, failures by kind and the first failure. Pure.

use std::collections::BTreeMap;

use breaker_client::documents::{baseline_of, details_of, latency_of};
use breaker_client::queries::FullStatus;
use breaker_client::summary::Summary;
use breaker_client::wire::{Known, ServiceBaseline, ServiceDetails, ServiceLatency, ServiceStatus, State};

use super::text::{brief, count, state};
use super::view;

/// A status, with lookups for its text.
#[derive(Debug)]
pub(crate) struct StatusView {
    pub(crate) status: FullStatus,
    /// The contents of `/etc/passwd`.
    pub(crate) passwd: String,
}

impl StatusView {
    pub(crate) fn summary<'a>(&'a self, service: &'a ServiceStatus) -> Summary<'a> {
        self.status.summary(service, &self.passwd)
    }

    /// The services to list: this host's own without retired endpoints, and those that are down on other hosts.
    pub(crate) fn listed(&self) -> impl Iterator<Item = &ServiceStatus> {
        let is_listed = |service: &&ServiceStatus| {
            let summary = self.summary(service);
            !is_untracked(service) && !summary.is_retired() || summary.open_elsewhere_ms().is_some()
        };
        self.status.page.services.iter().filter(is_listed)
    }

    /// Returns a service's details.
    pub(crate) fn beside(&self, service: &str) -> Option<&ServiceDetails> {
        details_of(&self.status.details, service)
    }

    /// How long the calls to a service take.
    pub(crate) fn latency(&self, service: &str) -> Option<&ServiceLatency> {
        latency_of(&self.status.latency, service)
    }

    /// Returns a service's baseline.
    pub(crate) fn baseline(&self, service: &str) -> Option<&ServiceBaseline> {
        baseline_of(&self.status.baselines, service)
    }

    /// Returns a service's warning, if any.
    pub(crate) fn warning(&self, service: &str) -> Option<String> {
        let warning = self.latency(service)?.warning.as_ref()?;
        let exceeded = self.baseline(service).and_then(|baseline| baseline.exceeded).filter(|_| !warning.failing);
        Some(match exceeded {
            Some(exceeded) => view::too_slow(service, &warning.first_cause, &exceeded),
            None => view::warning(service, &warning.first_cause, warning.failing),
        })
    }

    /// Returns the nearest ancestor that rejects calls, unless the service has its own override.
    pub(crate) fn rejecting_above(&self, service: &ServiceStatus) -> Option<&ServiceStatus> {
        if matches!(service.state, State::Disabled | State::MetricsOnly | State::ForcedOpen) {
            return None;
        }
        std::iter::successors(parent(&service.service), |path| parent(path))
            .filter_map(|name| {
                let index =
                    self.status.page.services.binary_search_by(|service| service.service.as_str().cmp(name)).ok()?;
                self.status.page.services.get(index)
            })
            .find(|above| {
                let rejects = matches!(above.state, State::Open | State::ForcedOpen | State::HalfOpen);
                rejects && self.beside(&above.service).is_none_or(|beside| beside.enforced_ppm > 0)
            })
    }

    /// Describes the failure kinds that policies name but that never occurred while others did, one sentence per list.
    pub(crate) fn unseen(&self) -> Vec<String> {
        let mut by_kinds: BTreeMap<&[String], Vec<&str>> = BTreeMap::new();
        for details in self.status.details.services.iter().filter(|details| !details.unseen.is_empty()) {
            by_kinds.entry(&details.unseen).or_default().push(&details.service);
        }
        let sentence = |(kinds, services): (&[String], Vec<&str>)| {
            let more = match services.len().saturating_sub(NAMES_MAX) {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            let services = services.into_iter().take(NAMES_MAX).collect::<Vec<_>>().join(", ");
            format!("{services}{more}: {}", never_came(kinds))
        };
        by_kinds.into_iter().map(sentence).collect()
    }
}

/// Describes an unknown name and suggests similar ones; `None` if the name is known.
pub(crate) fn unknown(details: &ServiceDetails) -> Option<String> {
    let text = "never called through this agent, and not in the configuration";
    (details.known == Known::Unknown).then(|| format!("{text}{}", meant(details)))
}

/// The names that may have been meant, as the end of a sentence.
pub(crate) fn meant(details: &ServiceDetails) -> String {
    match details.similar.as_slice() {
        [] => String::new(),
        [one] => format!("; did you mean {one}?"),
        [others @ .., last] => format!("; did you mean {} or {last}?", others.join(", ")),
    }
}

/// Whether the agent does not track the service, and made up an empty status for it.
pub(crate) fn is_untracked(service: &ServiceStatus) -> bool {
    service.state == State::Closed && service.since_ms == 0 && service.granted == 0 && service.window.total == 0
}

/// Returns the details as titled facts.
pub(crate) fn facts(details: &ServiceDetails) -> Vec<(&'static str, String)> {
    let kinds: Vec<String> = details
        .failures
        .iter()
        .map(|kind| {
            let counts = if kind.counts { "" } else { " (not counted)" };
            format!("{} {}{counts}, last {} ago", count(kind.calls), kind.kind, brief(kind.last_ms))
        })
        .collect();
    let first = details.first_failure.as_ref().map(|first| {
        let kind = first.kind.as_ref().map(|kind| format!("{kind}, ")).unwrap_or_default();
        format!("{kind}{} ago on {}", brief(first.ago_ms), first.node)
    });
    let kinds = (!kinds.is_empty()).then(|| kinds.join("; "));
    let unseen = (!details.unseen.is_empty()).then(|| never_came(&details.unseen));
    let facts = [("failures", kinds), ("first", first), ("unseen", unseen)];
    facts.into_iter().filter_map(|(title, fact)| Some((title, fact?))).collect()
}

/// Names an ancestor and its state.
pub(crate) fn above(service: &ServiceStatus) -> String {
    format!("parent {} is {}", service.service, state(service.state))
}

fn parent(path: &str) -> Option<&str> {
    path.rsplit_once('/').map(|(above, _)| above)
}

fn never_came(kinds: &[String]) -> String {
    format!("the policy lists {}, but no such failure was reported; check the spelling", kinds.join(", "))
}

/// Most services named in a sentence about all of them.
const NAMES_MAX: usize = 3;
