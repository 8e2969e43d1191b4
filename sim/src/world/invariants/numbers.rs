//! Checks that the numbers of cluster trips only rise (S8), and only because of calls (S12).
//!
//! Within an incarnation, a host enters trips with rising numbers, and so none twice, unless an operator intervened. A
//! trip that a host starts has a number above all that the host has heard. This shows from outside that its highest
//! known number did not fall. No trip starts after more than the longest span without calls, as it would if gossip
//! alone could sustain trips.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::core::breaker::notice::{ClusterNotice, Notice, WayIn};
use breaker_agent::core::reason::Reason;

use crate::world::HostChange;
use crate::world::facts::{Facts, WorldEvent};
use crate::world::roster::PathId;

use super::{Invariant, breaker_label, is_entry};

/// S8.
#[derive(Default)]
pub(super) struct Rising {
    known: BTreeMap<(usize, PathId), KnownNumbers>,
}

/// The numbers of cluster trips that this incarnation knows for a path.
#[derive(Clone, Copy, Default)]
struct KnownNumbers {
    entered: u64,
    heard: u64,
    /// Whether the host left its last cluster trip without probes. It may then enter that trip again.
    may_return: bool,
}

impl Invariant for Rising {
    fn name(&self) -> &'static str {
        "S8"
    }

    fn description(&self) -> &'static str {
        "no host re-enters an opening, and a new opening's number is above all that its host knows"
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        is_entry(what)
    }

    fn see(&mut self, facts: &Facts, _at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        match what {
            WorldEvent::Notice {
                host,
                path,
                notice: Notice::Cluster(ClusterNotice::Entered { number, how, .. }),
                ..
            } => {
                let known = self.known.entry((*host, *path)).or_default();
                let before = *known;
                known.entered = known.entered.max(*number);
                let label = breaker_label(facts, *host, *path);
                known.may_return = false;
                if *number < before.entered || *number == before.entered && !before.may_return {
                    return Some(format!("{label} entered opening {number} after {}", before.entered));
                }
                let is_stale = *how == WayIn::Started && *number <= before.heard;
                is_stale.then(|| format!("{label} started opening {number} although it knew of {}", before.heard))
            }
            WorldEvent::Notice { host, path, notice: Notice::Cluster(ClusterNotice::Left { reason, .. }), .. } => {
                self.known.entry((*host, *path)).or_default().may_return =
                    !matches!(reason, Reason::ProbesSucceeded { .. } | Reason::NoFailures);
                None
            }
            WorldEvent::Notice { host, path, notice: Notice::Changed(change), .. }
                if matches!(change.reason, Reason::Operator(_)) =>
            {
                self.known.entry((*host, *path)).or_default().may_return = true;
                None
            }
            WorldEvent::Report { host, peer_report } => {
                let participation = peer_report.digest.participation?;
                let path = facts.roster.find(peer_report.digest.service.as_str())?;
                let known = self.known.entry((*host, path)).or_default();
                known.heard = known.heard.max(participation.number);
                None
            }
            WorldEvent::HostChange { host, lives: HostChange::Started } => {
                self.known.retain(|(of, _), _| of != host);
                None
            }
            _ => None,
        }
    }
}

/// S12.
#[derive(Default)]
pub(super) struct NoEcho {
    highest: BTreeMap<PathId, u64>,
}

impl Invariant for NoEcho {
    fn name(&self) -> &'static str {
        "S12"
    }

    fn description(&self) -> &'static str {
        "once calls have stopped and the spans have passed no number rises"
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        is_entry(what)
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let WorldEvent::Notice { host, path, notice: Notice::Cluster(ClusterNotice::Entered { number, .. }), .. } =
            what
        else {
            return None;
        };
        let highest = self.highest.entry(*path).or_default();
        let rises = *number > *highest;
        *highest = (*highest).max(*number);
        let asked =
            |service: &PathId| (0..facts.roster.hosts()).filter_map(|of| facts.ledger.last(of, *service).asked).max();
        let last = facts.roster.covers(*path).iter().filter_map(asked).max().unwrap_or_default();
        let quiet = at.saturating_sub(last);
        (rises && quiet > REMEMBERED).then(|| {
            let (label, quiet) = (breaker_label(facts, *host, *path), quiet.as_secs_f64());
            format!("{label} entered opening {number} when nobody had called for {quiet:.1} s")
        })
    }
}

/// The longest span, plus 3 s for the age of a peer report, and as long for those still in transit.
const REMEMBERED: Duration = Duration::from_secs(72);
