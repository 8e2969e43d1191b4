//! The wire format of a failure digest on both planes: numbers only, without the service's name.
//!
//! The encoded types are private mirrors of the core's, so the core may change. The wire format may only gain flags,
//! and variants at the end of an enum. Spans are sent as differences, which keeps them nested for any input and lets
//! bincode use one byte for most: a typical failure digest takes about forty.
//!
//! A peer's input is validated once, here. Ages are whole milliseconds.

use std::num::NonZeroU32;
use std::time::Duration;

use breaker_client::wire::{from_bytes, to_bytes};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::{SPANS, Span, Spans};
use crate::core::digest::{FailureDigest, Flags, Participation, Phase, RampStatus};
use crate::core::name::{HOST_ID_MAX, ServiceName};
use crate::core::policy::Rate;
use crate::core::recovery::probes::Probes;
use crate::core::recovery::ramp::{DELAY_CLASSES, Delays};

/// A peer sent an invalid value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// The byte of flags is full, and 0.2.5 rejects a longer digest. So these values stand for two more flags.
const TOLERATING: (u32, bool, u8) = (u16::MAX as u32, false, 0);
const THAWED: (u32, bool, u8) = (u16::MAX as u32, true, 0);

/// A digest without its service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WireDigest {
    sequence: u64,
    state: WireState,
    age_ms: u64,
    total: u64,
    failed: u64,
    flags: u8,
    /// Calls and failures of each span beyond those of the next shorter one.
    more: [(u32, u32); SPANS],
    participation: Option<WireParticipation>,
    /// [`TOLERATING`] or [`THAWED`].
    extension: Option<(u32, bool, u8)>,
    demand: u32,
    ramp: Option<WireRamp>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct WireRamp {
    share_ppm: u32,
    delayed: [u32; DELAY_CLASSES],
    failed: u32,
    baseline_us: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct WireParticipation {
    number: u64,
    phase: WirePhase,
    age_ms: u64,
    claimed: u32,
    highest: u32,
    failed: u32,
    failures: u32,
    good: u32,
    fastest_us: Option<NonZeroU32>,
}

/// Append-only: variants are encoded by position.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum WireState {
    Closed,
    Open,
    HalfOpen,
    ForcedOpen,
    Disabled,
    MetricsOnly,
    Ramping,
}

/// Append-only, as well.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum WirePhase {
    Open,
    HalfOpen,
    Closed,
}

impl WireDigest {
    pub(crate) fn of(digest: &FailureDigest) -> Self {
        let FailureDigest {
            sequence,
            state,
            age,
            total,
            failed,
            flags,
            spans,
            participation,
            demand,
            ramp,
            service: _,
        } = digest;
        Self {
            sequence: *sequence,
            state: (*state).into(),
            age_ms: millis(*age),
            total: *total,
            failed: *failed,
            flags: bits(*flags),
            more: differences(spans),
            participation: participation.as_ref().map(WireParticipation::of),
            extension: flags.tolerating.then_some(TOLERATING).or(flags.thawed.then_some(THAWED)),
            demand: *demand,
            ramp: ramp.as_deref().map(|RampStatus { share, seen: Delays { delayed, failed }, baseline }| WireRamp {
                share_ppm: share.ppm(),
                delayed: *delayed,
                failed: *failed,
                baseline_us: u32::try_from(baseline.as_micros()).unwrap_or(u32::MAX),
            }),
        }
    }

    /// Validates and decodes the failure digest.
    pub(crate) fn into_digest(self, service: ServiceName) -> Result<FailureDigest, Malformed> {
        let Self { sequence, state, age_ms, total, failed, flags, more, participation, extension, demand, ramp } = self;
        if failed > total {
            return Err(Malformed);
        }
        Ok(FailureDigest {
            service,
            sequence,
            state: state.into(),
            age: Duration::from_millis(age_ms),
            total,
            failed,
            flags: flags_of(flags, extension),
            spans: sums(more)?,
            participation: participation.map(WireParticipation::into_participation),
            demand,
            ramp: ramp.map(WireRamp::into_status).transpose()?.map(Box::new),
        })
    }
}

impl WireRamp {
    fn into_status(self) -> Result<RampStatus, Malformed> {
        let Self { share_ppm, delayed, failed, baseline_us } = self;
        let share = Rate::from_ppm(share_ppm).ok_or(Malformed)?;
        Ok(RampStatus { share, seen: Delays { delayed, failed }, baseline: Duration::from_micros(baseline_us.into()) })
    }
}

impl WireParticipation {
    fn of(participation: &Participation) -> Self {
        let Participation { number, phase, age, probes } = *participation;
        let Probes { claimed, highest, failed, failures, good, fastest_us } = probes;
        Self { number, phase: phase.into(), age_ms: millis(age), claimed, highest, failed, failures, good, fastest_us }
    }

    fn into_participation(self) -> Participation {
        let Self { number, phase, age_ms, claimed, highest, failed, failures, good, fastest_us } = self;
        let probes = Probes { claimed, highest, failed, failures, good, fastest_us };
        Participation { number, phase: phase.into(), age: Duration::from_millis(age_ms), probes }
    }
}

impl From<StateKind> for WireState {
    fn from(kind: StateKind) -> Self {
        match kind {
            StateKind::Closed => Self::Closed,
            StateKind::Open => Self::Open,
            StateKind::HalfOpen => Self::HalfOpen,
            StateKind::ForcedOpen => Self::ForcedOpen,
            StateKind::Disabled => Self::Disabled,
            StateKind::MetricsOnly => Self::MetricsOnly,
            StateKind::Ramping => Self::Ramping,
        }
    }
}

impl From<WireState> for StateKind {
    fn from(state: WireState) -> Self {
        match state {
            WireState::Closed => Self::Closed,
            WireState::Open => Self::Open,
            WireState::HalfOpen => Self::HalfOpen,
            WireState::ForcedOpen => Self::ForcedOpen,
            WireState::Disabled => Self::Disabled,
            WireState::MetricsOnly => Self::MetricsOnly,
            WireState::Ramping => Self::Ramping,
        }
    }
}

impl From<Phase> for WirePhase {
    fn from(phase: Phase) -> Self {
        match phase {
            Phase::Open => Self::Open,
            Phase::HalfOpen => Self::HalfOpen,
            Phase::Closed => Self::Closed,
        }
    }
}

impl From<WirePhase> for Phase {
    fn from(phase: WirePhase) -> Self {
        match phase {
            WirePhase::Open => Self::Open,
            WirePhase::HalfOpen => Self::HalfOpen,
            WirePhase::Closed => Self::Closed,
        }
    }
}

/// The bytes of a plain value.
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    to_bytes(value).expect("invariant: plain structs have an encoding")
}

/// Decodes a value that must use all of `bytes`.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Malformed> {
    from_bytes(bytes).or(Err(Malformed))
}

pub(crate) fn millis(age: Duration) -> u64 {
    u64::try_from(age.as_millis()).unwrap_or(u64::MAX)
}

/// Whether a text is fit to be a node's or a zone's name: it will be printed on terminals.
pub(crate) fn is_valid_name(text: &str) -> bool {
    !text.is_empty() && text.len() <= LABEL_MAX && !text.chars().any(char::is_control)
}

fn bits(flags: Flags) -> u8 {
    let Flags { tripped, outlier, isolated, advisory, wanted, waiting, overdue, overloaded, tolerating: _, thawed: _ } =
        flags;
    (0..)
        .zip([tripped, outlier, isolated, advisory, wanted, waiting, overdue, overloaded])
        .map(|(bit, is_set)| u8::from(is_set) << bit)
        .sum()
}

/// Readers ignore the bits that they do not know.
fn flags_of(bits: u8, extension: Option<(u32, bool, u8)>) -> Flags {
    let is_set = |bit: u8| bits & 1 << bit != 0;
    Flags {
        tripped: is_set(0),
        outlier: is_set(1),
        isolated: is_set(2),
        advisory: is_set(3),
        wanted: is_set(4),
        waiting: is_set(5),
        overdue: is_set(6),
        overloaded: is_set(7),
        tolerating: extension == Some(TOLERATING),
        thawed: extension == Some(THAWED),
    }
}

fn differences(spans: &Spans) -> [(u32, u32); SPANS] {
    let mut shorter = Span::default();
    spans.map(|span| {
        let more = (span.calls.saturating_sub(shorter.calls), span.failed.saturating_sub(shorter.failed));
        shorter = span;
        more
    })
}

fn sums(more: [(u32, u32); SPANS]) -> Result<Spans, Malformed> {
    let (mut spans, mut sum) = (Spans::default(), Span::default());
    for (span, (calls, failed)) in spans.iter_mut().zip(more) {
        sum.calls = sum.calls.checked_add(calls).ok_or(Malformed)?;
        sum.failed = sum.failed.checked_add(failed).ok_or(Malformed)?;
        if sum.failed > sum.calls {
            return Err(Malformed);
        }
        *span = sum;
    }
    Ok(spans)
}

/// Longest host id or zone name in bytes.
pub const LABEL_MAX: usize = HOST_ID_MAX;

#[cfg(test)]
pub(crate) mod tests;
