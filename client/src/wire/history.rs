//! Five weeks of service history, and fallback counts.

use serde::{Deserialize, Serialize};

/// The history of one service, or of all services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "PastPage"))]
pub struct HistoryPage {
    /// The number of hosts queried, including this one.
    pub hosts: u64,
    /// The number of hosts whose data is included.
    pub answered: u64,
    /// Four independent series of periods: the last hour by five minutes, the last day by hour, the last week by day,
    /// and the last five weeks by week. Periods without activity are omitted.
    pub stretches: Vec<Stretch>,
    /// Recent incidents, newest first.
    pub incidents: Vec<Incident>,
}

/// For each series in [`HistoryPage::stretches`]: the length of a period in milliseconds, and the number of periods.
pub const STRETCHES: [(u64, u64); 4] = [(300_000, 12), (3_600_000, 24), (86_400_000, 7), (7 * 86_400_000, 5)];

/// One period of history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Stretch {
    /// The length of the period, in milliseconds.
    pub lasting_ms: u64,
    /// How many periods of this length ago it was; 0 is the current, incomplete period.
    pub ago: u64,
    /// The statistics of the period.
    pub figures: Figures,
}

/// The statistics of one period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Figures {
    /// Completed calls.
    pub calls: u64,
    /// Completed calls that failed, timed out or were throttled.
    pub failed: u64,
    /// Calls that were rejected.
    pub refused: u64,
    /// The estimated number of rejected calls that would have failed, in millionths of a call. Rejections during an
    /// overload, a ramp or an override have no estimate, and add nothing.
    pub spared_ppm: u64,
    /// Calls with a known duration.
    pub timed: u64,
    /// The total duration of the `timed` calls, in microseconds.
    pub took_us: u64,
    /// The number of trips, counted on each host. Reopening before the breaker has closed does not count.
    pub trips: u64,
    /// The number of times that a tripped breaker closed without an operator's action.
    pub recovered: u64,
    /// The total time from trip to close of those recoveries, in milliseconds.
    pub recovering_ms: u64,
    /// Fallbacks that were attempted.
    pub fallbacks: u64,
    /// Fallbacks that returned a result.
    pub answered: u64,
}

/// A period in which a service's calls failed, hung, were slow or were rejected, whether or not a breaker tripped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "IncidentPeriod"))]
pub struct Incident {
    /// The name of the service.
    pub service: String,
    /// Milliseconds since it began: since its first failed call, if it had one.
    pub ago_ms: u64,
    /// The host on which the first call failed, if known.
    pub noticed_by: Option<String>,
    /// Milliseconds from its start until a breaker tripped; `null` if failed calls did not trip one.
    pub noticed_ms: Option<u64>,
    /// Milliseconds from its start until its end; `null` while it is ongoing.
    pub lasted_ms: Option<u64>,
    /// Whether the incident ended without an operator's action.
    pub recovered: bool,
    /// The number of hosts that it affected.
    pub hosts: u64,
}

/// The type of a fallback.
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
    /// The name of the service whose calls the fallbacks replaced.
    pub service: String,
    /// The kind of fallback.
    pub kind: FallbackKind,
    /// The number of attempts.
    pub tried: u64,
    /// The number of attempts that returned a result.
    pub answered: u64,
}

impl Figures {
    /// Returns all fields as an array, in the order of their declaration.
    #[must_use]
    pub fn numbers(self) -> [u64; FIGURES] {
        let Self { calls, failed, refused, spared_ppm, timed, took_us, trips, recovered, recovering_ms, .. } = self;
        let Self { fallbacks, answered, .. } = self;
        [calls, failed, refused, spared_ppm, timed, took_us, trips, recovered, recovering_ms, fallbacks, answered]
    }

    /// Creates the statistics from an array in the order of [`Figures::numbers`].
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

/// The number of fields in [`Figures`].
pub const FIGURES: usize = 11;
