//! Five weeks of service history, and fallback counts. Since version 8 of the protocol.

use serde::{Deserialize, Serialize};

/// What a service, or all of them, have been through.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "PastPage"))]
pub struct HistoryPage {
    /// Hosts that were asked, the one that answers included.
    pub hosts: u64,
    /// Hosts whose figures are in it.
    pub answered: u64,
    /// The last hour in steps of five minutes, the last day in hours, the last week in days and the last five weeks in weeks, each
    /// complete in itself. Those in which nothing happened are left out.
    pub stretches: Vec<Stretch>,
    /// The last times it was opened, the newest first.
    pub incidents: Vec<Incident>,
}

/// For each row of history: the length of a period in milliseconds, and the number of periods.
pub const STRETCHES: [(u64, u64); 4] = [(300_000, 12), (3_600_000, 24), (86_400_000, 7), (7 * 86_400_000, 5)];

/// A stretch of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Stretch {
    /// How long it is, in milliseconds.
    pub lasting_ms: u64,
    /// How many such stretches ago it was; 0 is the present one, which is not over.
    pub ago: u64,
    /// What happened.
    pub figures: Figures,
}

/// What happened in a stretch of time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Figures {
    /// Calls that ended.
    pub calls: u64,
    /// Of these, failures, timeouts and throttled calls.
    pub failed: u64,
    /// Calls that were refused.
    pub refused: u64,
    /// Refused calls that would have failed, estimated, in millionths of a call.
    pub spared_ppm: u64,
    /// Calls of which it is known how long they took.
    pub timed: u64,
    /// How long these took, in microseconds.
    pub took_us: u64,
    /// How often hosts began to refuse its calls.
    pub trips: u64,
    /// How often it came back by itself.
    pub recovered: u64,
    /// How long that took, in milliseconds.
    pub recovering_ms: u64,
    /// Fallbacks that were tried.
    pub fallbacks: u64,
    /// Of these, those that had an answer.
    pub answered: u64,
}

/// A time in which calls were refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Incident {
    /// The service.
    pub service: String,
    /// Milliseconds since it was opened.
    pub ago_ms: u64,
    /// Where its first call failed, if that is known.
    pub noticed_by: Option<String>,
    /// Milliseconds from that failure to the opening.
    pub noticed_ms: Option<u64>,
    /// Milliseconds from the opening until all calls went again, or an operator stepped in; `None` while neither has happened.
    pub lasted_ms: Option<u64>,
    /// Whether it came back by itself.
    pub recovered: bool,
    /// Hosts that refused its calls.
    pub hosts: u64,
}

/// The kinds of fallback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant is that of an answer")]
pub enum FallbackKind {
    Cached,
    Default,
    Degraded,
    Alternative,
    Off,
}

/// How often fallbacks of one kind were tried since the last report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FallbackUse {
    /// Path of the service that they stood in for.
    pub service: String,
    /// Which kind.
    pub kind: FallbackKind,
    /// How often.
    pub tried: u64,
    /// Of these, with an answer.
    pub answered: u64,
}

impl Figures {
    /// All of them, in their order.
    #[must_use]
    pub fn numbers(self) -> [u64; FIGURES] {
        let Self { calls, failed, refused, spared_ppm, timed, took_us, trips, recovered, recovering_ms, .. } = self;
        let Self { fallbacks, answered, .. } = self;
        [calls, failed, refused, spared_ppm, timed, took_us, trips, recovered, recovering_ms, fallbacks, answered]
    }

    /// From all of them, in their order.
    #[must_use]
    pub fn of(numbers: [u64; FIGURES]) -> Self {
        let [calls, failed, refused, spared_ppm, timed, took_us, trips, recovered, recovering_ms, fallbacks, answered] =
            numbers;
        Self {
            calls,
            failed,
            refused,
            spared_ppm,
            timed,
            took_us,
            trips,
            recovered,
            recovering_ms,
            fallbacks,
            answered,
        }
    }

    /// Returns the sum of both.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let mut sums = self.numbers();
        sums.iter_mut().zip(other.numbers()).for_each(|(sum, more)| *sum = sum.saturating_add(more));
        Self::of(sums)
    }
}

/// How many there are.
pub const FIGURES: usize = 11;
