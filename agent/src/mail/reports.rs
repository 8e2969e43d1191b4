//! Reports of calls, with typed fields. Only this file reads the suffixes of a kind in the binary protocol.

use std::time::Duration;

use breaker_client::wire::{self, BatchEntry, CLASS_SEPARATOR, CLASSES_MAX, CallReport, Failure, FailureCode};

use crate::core::outcome::{Call, Kind, Origin, Outcome};

/// Identical calls that had no permit.
pub struct ReportedCalls<'r> {
    pub service: &'r str,
    pub call: Call,
    pub calls: u32,
    /// Whether the decision that allowed them has been replaced.
    pub is_late: bool,
}

/// What a client says about a call, in any protocol.
pub struct ReportFields<'r> {
    pub outcome: wire::Outcome,
    pub duration_us: Option<u64>,
    pub kind: Option<&'r str>,
    /// The class names of the exception.
    pub classes: Vec<&'r str>,
    pub origin: wire::Origin,
    pub retry_after: Option<Duration>,
}

impl<'r> ReportedCalls<'r> {
    pub fn decode(entry: &'r BatchEntry) -> Result<Self, Failure> {
        let call = ReportFields::decode(&entry.call).validate()?;
        Ok(Self { service: &entry.service, call, calls: entry.repeat, is_late: entry.call.is_late() })
    }
}

impl<'r> ReportFields<'r> {
    pub fn decode(report: &'r CallReport) -> Self {
        let (names, retry_after) = match report.kind.as_deref().map(wire::without_late).map(wire::split_retry_after) {
            Some(("", wait)) if wait.is_some() || report.is_late() => (None, wait),
            Some((names, wait)) => (Some(names), wait),
            None => (None, None),
        };
        let mut names = names.into_iter().flat_map(|names| names.split(CLASS_SEPARATOR));
        let CallReport { outcome, duration_us, origin, .. } = *report;
        Self {
            outcome,
            duration_us,
            kind: names.next(),
            classes: names.take(CLASSES_MAX).collect(),
            origin,
            retry_after,
        }
    }

    /// Fails if the duration or the kind is invalid.
    pub fn validate(self) -> Result<Call, Failure> {
        let invalid = |text| Failure { code: FailureCode::InvalidArgument, text };
        let duration = self.duration_us.map(Duration::from_micros);
        if let Some(duration) = duration.filter(|duration| *duration > DURATION_MAX) {
            return Err(invalid(format!("duration_us is {}, the maximum is {DURATION_MAX:?}", duration.as_micros())));
        }
        let kind =
            self.kind.map(Kind::parse_reported).transpose().map_err(|error| invalid(format!("kind: {error}")))?;
        let kind =
            kind.map(|kind| if self.classes.is_empty() { kind } else { kind.with_classes(self.classes.into_iter()) });
        let outcome = match self.outcome {
            wire::Outcome::Success => Outcome::Success,
            wire::Outcome::Failure => Outcome::Failure,
            wire::Outcome::Timeout => Outcome::Timeout,
            wire::Outcome::Throttled => Outcome::Throttled,
            wire::Outcome::Ignored => Outcome::Ignored,
            wire::Outcome::Cancelled => Outcome::Cancelled,
            wire::Outcome::Abandoned => Outcome::Abandoned,
        };
        let origin = match self.origin {
            wire::Origin::Service => Origin::Service,
            wire::Origin::Host => Origin::Host,
        };
        Ok(Call { duration, kind, origin, retry_after: self.retry_after, ..Call::of(outcome) })
    }
}

/// Longest reportable call. More than a day indicates a broken clock.
const DURATION_MAX: Duration = Duration::from_secs(24 * 60 * 60);
