//! Reports of call outcomes, single or batched.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The report of one call: its outcome and details.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallReport {
    /// The outcome of the call.
    pub outcome: Outcome,
    /// The duration of the call in microseconds, if known.
    pub duration_us: Option<u64>,
    /// The kind of failure, such as `connect` or `http_503`; it has no meaning for a success. Details for the agent may
    /// follow it, each after a [`CLASS_SEPARATOR`]: the class `ECONNREFUSED`, or the wait that
    /// [`CallReport::retry_after`] adds.
    pub kind: Option<String>,
    /// Whether the service or this host caused a failure.
    pub origin: Origin,
}

impl BatchEntry {
    /// Returns the number of successes, which the agent applies in bulk, and of other calls, applied one by one.
    #[must_use]
    pub fn calls(&self) -> (u64, u64) {
        let calls = u64::from(self.repeat);
        if self.call.outcome == Outcome::Success { (calls, 0) } else { (0, calls) }
    }
}

impl CallReport {
    /// Creates a report with only an outcome.
    #[must_use]
    pub fn of(outcome: Outcome) -> Self {
        Self { outcome, duration_us: None, kind: None, origin: Origin::Service }
    }

    /// Creates a report of a success.
    #[must_use]
    pub fn success() -> Self {
        Self::of(Outcome::Success)
    }

    /// Creates a report of a failure, with a kind that the application chooses.
    #[must_use]
    pub fn failure(kind: impl Into<String>) -> Self {
        Self { kind: Some(kind.into()), ..Self::of(Outcome::Failure) }
    }

    /// Adds the call's latency.
    #[must_use]
    pub fn took(self, duration: Duration) -> Self {
        Self { duration_us: Some(micros(duration)), ..self }
    }

    /// Adds how long the service has asked its callers to wait, as with the header `Retry-After`. If such calls trip
    /// the breaker, it probes after that time. Call this after setting the kind.
    ///
    /// The layers and the middleware add the wait themselves. It cannot be read from reqwest's error for a status,
    /// which has no headers.
    #[must_use]
    pub fn retry_after(self, wait: Duration) -> Self {
        let word = self.kind.as_deref().map_or("", |kind| split_retry_after(kind).0);
        let ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
        Self { kind: Some(format!("{word}{RETRY_AFTER_PREFIX}{ms}")), ..self }
    }

    /// Returns whether the page allowed the call in an earlier state of the breaker, so that it counts only in totals.
    #[must_use]
    #[doc(hidden)]
    pub fn is_late(&self) -> bool {
        self.kind.as_deref().is_some_and(|kind| kind.ends_with(LATE_SUFFIX))
    }

    /// Marks the report as late. A wait is out of date by then.
    #[must_use]
    #[doc(hidden)]
    pub fn late(mut self) -> Self {
        self.drop_retry_after();
        Self { kind: Some(self.kind.unwrap_or_default() + LATE_SUFFIX), ..self }
    }

    fn drop_retry_after(&mut self) {
        if let Some((word, Some(_))) = self.kind.as_deref().map(split_retry_after) {
            self.kind = Some(word.to_owned()).filter(|word| !word.is_empty());
        }
    }

    /// Adds the class of a refused connection to the kind. Call this before adding a wait.
    pub(crate) fn refused(self) -> Self {
        Self { kind: self.kind.map(|kind| kind + REFUSED_SUFFIX), ..self }
    }

    /// Removes that class, for the test double.
    pub(crate) fn drop_class(&mut self) {
        if let Some(kind) = &mut self.kind {
            *kind = kind.replace(REFUSED_SUFFIX, "");
        }
    }

    /// Adjusts values that the agent would refuse, so that one bad value cannot lose a whole batch.
    #[must_use]
    #[doc(hidden)]
    pub fn fitting(self) -> Self {
        if self.is_late() {
            return Self { kind: self.kind.as_deref().map(|kind| without_late(kind).to_owned()), ..self }
                .fitting()
                .late();
        }
        let (word, wait) = self.kind.as_deref().map_or(("", None), split_retry_after);
        let (word, is_refused) = word.strip_suffix(REFUSED_SUFFIX).map_or((word, false), |word| (word, true));
        let mut word = word.replace(char::is_control, "");
        word.truncate(word.floor_char_boundary(KIND_MAX));
        let duration_us = self.duration_us.map(|us| us.min(CALL_US_MAX));
        let call = Self { duration_us, kind: Some(word).filter(|word| !word.is_empty()), ..self };
        let call = if is_refused { call.refused() } else { call };
        wait.into_iter().fold(call, Self::retry_after)
    }

    /// Marks the failure as this host's fault: name resolution, no route, out of sockets.
    #[must_use]
    pub fn own_fault(self) -> Self {
        Self { origin: Origin::Host, ..self }
    }
}

/// Splits a report's `kind` into the kind itself and the wait that [`CallReport::retry_after`] may have appended. The
/// kind is empty if the report has only a wait.
#[must_use]
pub fn split_retry_after(kind: &str) -> (&str, Option<Duration>) {
    let split = kind.rsplit_once(RETRY_AFTER_PREFIX).and_then(|(word, ms)| Some((word, ms.parse().ok()?)));
    split.map_or((kind, None), |(word, ms)| (word, Some(Duration::from_millis(ms))))
}

/// Removes the mark of a late report from a kind.
#[must_use]
#[doc(hidden)]
pub fn without_late(kind: &str) -> &str {
    kind.trim_end_matches(LATE_SUFFIX)
}

/// A duration as it travels: whole microseconds, at most what the field holds.
pub(crate) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// The report of several calls that were made without a permit, and had the same result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchEntry {
    /// The name of the service.
    pub service: String,
    /// The report that applies to each of the calls.
    pub call: CallReport,
    /// The number of calls. A batch may hold at most [`REPEAT_MAX`] that are not successes.
    pub repeat: u32,
}

/// How a call ended.
///
/// A throttled call (429) is a soft failure. An ignored call is not counted, and a cancelled call was never made. An
/// abandoned call is one whose caller stopped waiting: it counts as a timeout if it had run much longer than the
/// baseline latency, and otherwise is not counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant is the word itself")]
pub enum Outcome {
    Success,
    Failure,
    Timeout,
    Throttled,
    Ignored,
    Cancelled,
    Abandoned,
}

/// The source of a failure. A failure caused by the host (name resolution, no route, out of sockets) counts toward the
/// local breaker, and is never reported to peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// The service caused the failure.
    #[default]
    Service,
    /// The calling host caused the failure.
    Host,
}

/// Longest kind of failure, in bytes.
const KIND_MAX: usize = 64;

/// Separates a kind from the class names of its exception, and those from each other.
pub const CLASS_SEPARATOR: char = '\u{1f}';

/// The class by which the agent tells a refused connection from a lost one.
const REFUSED_SUFFIX: &str = "\u{1f}ECONNREFUSED";

/// Precedes a wait in milliseconds at the end of a kind.
const RETRY_AFTER_PREFIX: &str = "\u{1f}retry_after_ms=";

/// Ends the kind of a late report.
const LATE_SUFFIX: &str = "\u{1f}late=1";

/// The suffix of an override's reason that sends the override to all regions of a fleet. An agent that does not support
/// fleets refuses such a reason.
pub const FLEET_SUFFIX: &str = "\u{1f}fleet=1";

/// The maximum number of class names that the agent reads from a report.
pub const CLASSES_MAX: usize = 32;

/// Longest call that can be reported, in microseconds: a day.
pub(crate) const CALL_US_MAX: u64 = 24 * 60 * 60 * 1_000_000;

/// The maximum number of entries in one batch. With very long names, fewer fit in a frame.
pub const BATCH_MAX: usize = 4096;

/// The maximum number of calls other than successes in a batch. The agent applies them one by one, at 0.2 us each,
/// while all other clients wait. That is 3 ms of their 5 ms deadline.
pub const REPEAT_MAX: u32 = 16_384;

/// The maximum number of successes in one batch. It covers the fastest calls that a process can make while its previous
/// batch is being delivered.
pub const SUCCESSES_MAX: u32 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fitting_trims_only_invalid_kinds_and_durations() {
        let kind = |word: &str| CallReport::failure(word).fitting().kind;
        assert_eq!(kind("http_503").as_deref(), Some("http_503"));
        assert_eq!(kind("two\nlines").as_deref(), Some("twolines"));
        assert_eq!((kind(""), kind("\t")), (None, None));
        assert_eq!(kind(&"ö".repeat(40)), Some("ö".repeat(32)));
        assert_eq!(kind(&format!("a{}", "ö".repeat(40))), Some(format!("a{}", "ö".repeat(31))));
        assert_eq!(CallReport::success().took(Duration::MAX).fitting().duration_us, Some(CALL_US_MAX));
        assert_eq!(CallReport::success().fitting(), CallReport::success());
    }

    #[test]
    fn the_mark_of_a_late_report_replaces_its_wait_and_survives_fitting() {
        let late = CallReport::failure("a".repeat(100)).retry_after(Duration::MAX).late().fitting();
        assert!(late.is_late() && CallReport::success().late().fitting().is_late());
        assert_eq!(late.kind.as_deref().map(without_late), Some(&*"a".repeat(KIND_MAX)));
    }

    #[test]
    fn fitting_keeps_the_class_of_a_refused_connection() {
        let refused = CallReport::failure("connect").refused();
        for call in [refused.clone(), refused.clone().late(), refused.retry_after(Duration::from_secs(2))] {
            assert_eq!(call.clone().fitting(), call);
        }
        assert_eq!(CallReport::failure("\n").refused().fitting().kind, None, "a class needs a kind");
    }

    #[test]
    fn a_wait_follows_the_kind_and_survives_fitting() {
        let wait = Duration::from_secs(2);
        for plain in [CallReport::failure("a".repeat(100)), CallReport::of(Outcome::Throttled)] {
            let mut call = plain.clone().retry_after(Duration::MAX).retry_after(wait).fitting();
            assert_eq!(split_retry_after(call.kind.as_deref().unwrap()).1, Some(wait));
            call.drop_retry_after();
            assert_eq!(call, plain.fitting());
        }
    }
}
