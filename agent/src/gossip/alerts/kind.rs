//! The kinds of alert, each with its priority, fan-out and share of the budget.

use super::budget::KEPT_FOR_TRIPS;
use super::dedup::TripNews;
use super::view::LISTENERS;
use super::wire::Audience;

/// The kind of a queued alert, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AlertKind {
    /// A new cluster trip or phase, or the trip of a host's own breaker.
    Trip,
    /// A failure of our own, sent only to the listeners.
    ListenersOnly,
    /// The results of calls during a ramp.
    Poll,
    /// Consecutive failures, and relayed reports.
    Failing,
    /// A probe's claim or result. It ranks low so that probes of two hundred services cannot starve the evidence about
    /// another one. A lost claim only costs an extra probe.
    Probe,
    /// A lone failure of our own.
    Lone,
}

impl AlertKind {
    pub(super) fn of(news: TripNews) -> Self {
        match news {
            TripNews::Trip => Self::Trip,
            TripNews::Probe => Self::Probe,
        }
    }

    /// The number of peers that each host sends it to.
    pub(super) fn fan_out(self) -> usize {
        match self {
            Self::Trip | Self::Probe => FAN_OUT,
            Self::ListenersOnly => LISTENERS,
            Self::Failing | Self::Lone => FAN_OUT_REPORT,
            Self::Poll => FAN_OUT_POLL,
        }
    }

    pub(super) fn to(self) -> Audience {
        match self {
            Self::ListenersOnly => Audience::Listeners,
            Self::Trip | Self::Failing | Self::Probe | Self::Lone | Self::Poll => Audience::All,
        }
    }

    /// Tokens that it must leave for more urgent alerts.
    pub(super) fn reserve(self) -> u32 {
        match self {
            Self::Trip => 0,
            Self::ListenersOnly | Self::Poll => FAN_OUT as u32,
            Self::Failing | Self::Probe | Self::Lone => KEPT_FOR_TRIPS,
        }
    }
}

/// The smallest fan-out that reaches 99 of 100 hosts when one datagram in twenty is lost.
pub(super) const FAN_OUT: usize = 6;

/// Reaches 98 of 100 hosts, which is enough to judge by. It saves a third of the traffic in the first quarter second of
/// an outage, when every host reports failures.
pub(super) const FAN_OUT_REPORT: usize = 4;

/// A poll goes to five hosts five times a second, so each host receives 25 a second in a cluster of any size.
const FAN_OUT_POLL: usize = 5;
