//! What happens to the calls that the healthy instances cannot carry.
//!
//! An instance that lets only some of its calls hang is treated like a dead one, because the callers' workers come
//! first. Where nothing can reject calls, a dead instance gets the excess only once the queue does harm: it grows by
//! 0.1 s a second, adds 0.4 s to each call, or makes a call time out.

use super::load::{Load, Queue};

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Relief {
    /// The weights apply fully.
    #[default]
    None,
    /// The unhealthy instances that still answer keep at least this weight.
    Floor(f64),
    /// The unhealthy instances that still answer have the full weight, and this share of the calls ignores all weights.
    Spread { share: f64, is_harmful: bool },
    /// An unhealthy instance would not serve the excess calls either, so the service's overload control rejects them,
    /// if there are any.
    Reject { floor: f64, has_excess: bool },
}

/// What the unhealthy instances would do with further calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sick {
    Answer,
    /// Some are dead, and nothing can reject the calls instead.
    Fail,
    /// Some are dead or hold the callers' workers, and a guard can reject the calls instead.
    AreSpared,
}

impl Relief {
    pub(super) fn of(load: &Load, sick: Sick) -> Self {
        let (floor, share) = (load.floor(), load.excess());
        let is_harmful = load.queue() == Queue::Harmful;
        match sick {
            Sick::AreSpared => Self::Reject { floor, has_excess: share > 0.0 },
            // Losing calls at a dead instance is worth it only to end a harmful queue.
            _ if share > 0.0 && (sick == Sick::Answer || is_harmful) => Self::Spread { share, is_harmful },
            _ if floor > 0.0 => Self::Floor(floor),
            _ => Self::None,
        }
    }

    pub(super) fn floor(self) -> f64 {
        match self {
            Self::None => 0.0,
            Self::Floor(floor) | Self::Reject { floor, .. } => floor,
            Self::Spread { .. } => 1.0,
        }
    }

    pub(super) fn rejects(self) -> bool {
        matches!(self, Self::Reject { .. })
    }
}
