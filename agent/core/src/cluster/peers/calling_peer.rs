//! One peer as a caller of a service: its calls, its cluster trip, and whether its evidence counts.
//!
//! Calls from before this host closed a cluster trip are stale, because probes have succeeded since. As evidence they
//! would reopen the service as soon as it closed, and again for each peer that learns late. So they are filtered out of
//! a peer's report.

use std::time::Duration;

use super::Cutoff;
use crate::calls::spans::{SPANS, Span, Spans, span};
use crate::digest::{HostStatus, Participation, PeerReport};
use crate::name::HostId;
use crate::policy::Rate;

#[derive(Clone, Copy, Debug)]
pub struct CallingPeer<'a> {
    pub host: &'a HostId,
    pub status: &'a HostStatus,
    /// The peer's call rate, in calls per 1,000 s; 0 if it publishes none.
    pub rate: u32,
    /// Its latest report, with its age.
    pub latest: Option<(&'a PeerReport, Duration)>,
}

impl<'a> CallingPeer<'a> {
    /// Returns its reported calls since this host last closed a cluster trip, and the report's age.
    pub fn spans(self, cutoff: Cutoff) -> (Spans, Duration) {
        let Some((latest, age)) = self.latest else { return (Spans::default(), Duration::ZERO) };
        let mut spans = latest.digest.spans;
        match &latest.digest.participation {
            // The peer is still in a trip that this host has left, so all its calls are stale.
            Some(participation) if participation.is_in() && participation.number <= cutoff.left_number => {
                return (Spans::default(), age);
            }
            // The peer is in a later trip, or has closed this one too, so it has discarded its earlier calls.
            Some(participation) if participation.is_in() || participation.number >= cutoff.left_number => {}
            // The peer was not in the trip, and still counts calls from before the close. Each span that reaches back
            // that far is replaced by the longest span that does not.
            Some(_) | None => {
                let mut since = Span::default();
                for (index, counted) in spans.iter_mut().enumerate() {
                    let reaches_back = span(index).saturating_add(age) > cutoff.closed_ago;
                    since = if reaches_back { since } else { *counted };
                    *counted = since;
                }
            }
        }
        (spans, age)
    }

    /// Estimates its successful calls in the trailing `period`. A healthy peer publishes only its rate, and a peer that
    /// has recently failed only its report.
    pub fn succeeded_within(self, period: Duration) -> u64 {
        let reported = self.latest.and_then(|(latest, age)| {
            let longest = (0..SPANS).rfind(|index| span(*index).saturating_add(age) <= period)?;
            Some(latest.digest.spans[longest])
        });
        let Span { calls, failed } = reported.unwrap_or_default();
        (u64::from(self.rate).saturating_mul(period.as_secs()) / 1_000).max(calls.saturating_sub(failed).into())
    }

    /// Returns the peer's participation in a cluster trip, if it is still in one.
    pub fn participation(self) -> Option<&'a Participation> {
        self.latest
            .and_then(|(latest, _)| latest.digest.participation.as_ref())
            .filter(|participation| participation.is_in())
    }

    /// Whether the peer reports that it is an outlier.
    pub fn is_outlier(self) -> bool {
        self.status.outlier || self.latest.is_some_and(|(latest, _)| latest.digest.flags.outlier)
    }

    /// Whether the peer's own breaker is Open because of the service's failures. That is ignored if it belongs to a
    /// cluster trip that this host has left, or predates this host's last close.
    pub fn is_tripped(self, cutoff: Cutoff) -> bool {
        let Some((latest, age)) = self.latest.filter(|(latest, _)| latest.digest.flags.tripped) else { return false };
        match self.participation() {
            Some(participation) => participation.number > cutoff.left_number,
            None => latest.digest.age.saturating_add(age) <= cutoff.closed_ago,
        }
    }

    /// Whether any of its recent calls failed.
    pub fn fails(self, cutoff: Cutoff) -> bool {
        let (spans, age) = self.spans(cutoff);
        age < span(SPANS - 1) && (self.is_tripped(cutoff) || spans[SPANS - 1].failed > 0)
    }

    /// The ramp it is on, with the number of the cluster trip that it followed.
    pub fn ramp(self) -> Option<(u64, Rate)> {
        let digest = &self.latest?.0.digest;
        Some((digest.participation?.number, digest.ramp.as_ref()?.share))
    }

    /// Whether the peer's breaker is forced open or disabled.
    pub fn is_overridden(self) -> bool {
        self.latest.is_some_and(|(latest, _)| latest.digest.state.is_overridden())
    }
}

#[cfg(test)]
mod tests;
