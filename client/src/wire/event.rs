//! The events that a watcher receives: every breaker transition and every step of an opening.
//!
//! Each host reports its own part in an opening. Probes are the host's, but opening numbers are the cluster's, so that
//! the streams of several hosts can be merged. The entry event carries the full judgement, which is not available
//! later.

use serde::{Deserialize, Serialize};

use super::{Deploy, Evidence, JudgementStatus, LimitExceeded, Reason, State};

/// What a watcher is told.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A breaker changed its state.
    Transition {
        /// The service.
        service: String,
        /// The state it left.
        from: State,
        /// The state it entered.
        to: State,
        /// Why.
        reason: Reason,
        /// Milliseconds until calls may be tried again, where that is a matter of time.
        retry_after_ms: Option<u64>,
    },
    /// A breaker that only measures has crossed a condition that would have tripped it.
    Exceeded {
        /// The service.
        service: String,
        /// The condition.
        reason: Reason,
    },
    /// The watcher read too slowly and missed events.
    Missed {
        /// How many.
        events: u64,
    },
    /// Something happened to an opening of a service, or in it. Where that changes what is done with calls, a
    /// [`Event::Transition`] follows.
    Opening {
        /// The service.
        service: String,
        /// The number of the opening.
        number: u64,
        /// What happened to it, or in it.
        step: OpeningStep,
    },
    /// A service that comes back is let have another share of its calls.
    Share {
        /// The service.
        service: String,
        /// The share, in parts per million.
        share_ppm: u32,
        /// Why.
        why: ShareChange,
    },
    /// Calls to a service take longer than usual, or fail more; or no longer. Since version 10.
    Warning {
        /// The service.
        service: String,
        /// The service that began it: this one, or one that it waits for.
        first_cause: String,
        /// Whether they fail; else they are slow.
        failing: bool,
        /// Whether that is over.
        over: bool,
    },
    /// Calls to a service take longer than its policy says. [`Event::Warning`] says when that is over. Since version 11.
    TooSlow {
        /// The service.
        service: String,
        /// The service that began it: this one, or one that it waits for.
        first_cause: String,
        /// By how much.
        exceeded: LimitExceeded,
    },
    /// A service is being deployed. Since version 11.
    Deploy {
        /// The service.
        service: String,
        /// Who said so, and for how long.
        deploy: Deploy,
    },
}

impl Event {
    /// The version of the protocol that brought it.
    #[must_use]
    pub fn since_version(&self) -> u16 {
        match self {
            Self::TooSlow { .. } | Self::Deploy { .. } => 11,
            Self::Warning { .. } => 10,
            Self::Transition { .. }
            | Self::Exceeded { .. }
            | Self::Missed { .. }
            | Self::Opening { .. }
            | Self::Share { .. } => 6,
        }
    }
}

/// Why a service has another share of its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ShareChange {
    /// It bore the calls it had, or there were none to judge by for too long.
    Borne,
    /// They took longer than it takes without load.
    Delay,
    /// They failed, or did not come back.
    Failures,
}

/// A step of this host in an opening.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum OpeningStep {
    /// The host entered it.
    Entered {
        /// What brought it there.
        how: Entry,
        /// The opening it was in before.
        from: Option<u64>,
        /// Whose evidence that was: [`Evidence::Cluster`] or [`Evidence::Hearsay`].
        evidence: Evidence,
        /// What was judged then.
        judged: JudgementStatus,
    },
    /// The host would have entered it, but too many of its services are refused on the word of peers alone.
    Capped {
        /// Services so refused.
        refused: u64,
        /// Services the host uses.
        used: u64,
    },
    /// The time in Open is over: claimed probes may go.
    HalfOpen,
    /// A probe was claimed here, and goes from here.
    ProbeClaimed {
        /// Its number in the opening.
        probe: u32,
    },
    /// A probe of this host came back.
    ProbeOver {
        /// Its number in the opening.
        probe: u32,
        /// Whether it succeeded.
        good: bool,
    },
    /// The host left it.
    Left {
        /// Why.
        reason: Reason,
    },
}

/// What brought a host into an opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// It judged for itself and was the first it knows of.
    Started,
    /// It judged for itself; others were there before.
    Joined,
    /// Most of the others are there.
    Adopted,
}
