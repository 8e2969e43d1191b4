//! Evaluates the peers' reports of overdue calls and overload, and decides whether this host joins their ramp.

use std::time::Duration;

use super::decision::NEWCOMER;
use super::quorum::quorum;
use super::{Authority, Cluster};
use crate::backlog::OverduePeers;
use crate::calls::spans::aged_span;
use crate::digest::FailureDigest;
use crate::judgement::Scope;
use crate::reason::{Overload, Reason};
use crate::recovery::ramp::OverloadEntry;
use crate::services::Service;
use crate::time::MonoTime;

/// The peers in the judged scope that report something.
pub(super) struct Votes {
    hosts: u32,
    /// All callers in that scope, this host included.
    callers: u32,
}

impl Votes {
    pub(super) fn are_quorum(&self) -> bool {
        self.hosts as usize >= quorum(self.callers as usize)
    }
}

impl Cluster {
    /// Counts the peers whose latest digest and its age match.
    pub(super) fn votes(
        &self,
        now: MonoTime,
        service: &Service,
        matches: impl Fn(&FailureDigest, Duration) -> bool,
    ) -> Votes {
        let [mut zone, mut all] = [(); 2].map(|()| Votes { hosts: 0, callers: 1 });
        for caller in self.fit_callers(now, &service.name) {
            let vote = u32::from(caller.latest.is_some_and(|(latest, age)| matches(&latest.digest, age)));
            all = Votes { hosts: all.hosts + vote, callers: all.callers + 1 };
            if caller.status.zone == self.settings.zone {
                zone = Votes { hosts: zone.hosts + vote, callers: zone.callers + 1 };
            }
        }
        if Scope::of(zone.callers as usize, all.callers as usize) == Scope::Zone { zone } else { all }
    }

    /// Returns the number of peers with overdue calls, and the details if they form a quorum.
    pub(crate) fn overdue_peers(&self, now: MonoTime, service: &Service) -> (u32, Option<OverduePeers>) {
        let authority = self.settings.authority_over(service.breaker.policy());
        let votes = self.votes(now, service, |digest, _| digest.flags.overdue && authority != Authority::Advisory);
        let peers = OverduePeers {
            hosts: votes.hosts,
            callers: votes.callers,
            since: service.backlogs.peers.map_or(now, |peers| peers.since),
            is_binding: authority == Authority::Authoritative,
        };
        (votes.hosts, (self.settings.switches.overdue_peers && votes.are_quorum()).then_some(peers))
    }

    /// Returns the successes per second over the last four seconds, of this host and of the peers that report failures.
    pub(crate) fn answer_rate(&self, now: MonoTime, service: &Service) -> u32 {
        let peers =
            self.peer_digests(now, &service.name).map(|(digest, age)| aged_span(&digest.spans, FOUR_SECONDS, age));
        let own = service.evidence.spans.counted(now)[FOUR_SECONDS];
        let all = peers.filter(|calls| calls.failed > 0).fold(own, |all, calls| all + calls);
        all.calls.saturating_sub(all.failed) / 4
    }

    /// Whether any peer reports a queue or overdue calls.
    pub(crate) fn is_delayed_on_peers(&self, now: MonoTime, service: &Service) -> bool {
        self.peer_digests(now, &service.name).any(|(digest, _)| digest.flags.overloaded || digest.flags.overdue)
    }

    /// Returns the starting point for joining the peers' ramp, if this host's calls are delayed too, or it has just
    /// begun to call.
    pub(crate) fn shared_overload(&self, now: MonoTime, service: &Service) -> Option<OverloadEntry> {
        let authority = self.settings.authority_over(service.breaker.policy());
        let has_just_left =
            matches!(service.breaker.reason(), Some(Reason::RampOver | Reason::Degraded { .. } | Reason::Operator(_)))
                && now.since(service.breaker.since()) < REJOIN_AFTER;
        let votes = self.votes(now, service, |digest, _| digest.flags.overloaded);
        if authority == Authority::Advisory || votes.hosts == 0 || !self.settings.switches.shared_overload {
            return None;
        }
        // A host that slows down alone cannot empty a queue, and would mistake it for the service's latency.
        let is_draining = self.peer_digests(now, &service.name).any(|(of, _)| of.flags.overloaded && of.ramp.is_some());
        let queued = service.backlogs.overload(now, |backlog| backlog.queued(now)).filter(|_| is_draining);
        if queued.is_some() || has_just_left {
            return queued;
        }
        // The first host to slow down relieves the others, and would bear a shared quota alone.
        let throttled = service.backlogs.overload(now, |backlog| backlog.throttled(now));
        if throttled.is_some() || !votes.are_quorum() {
            return throttled;
        }
        let mut ramps = self.peer_ramps(now, &service.name);
        ramps.sort_by_key(|ramp| ramp.share);
        let median = ramps.get(ramps.len() / 2)?;
        let (cause, share) = (Overload::Peers { hosts: votes.hosts, callers: votes.callers }, median.share);
        if let Some(own) = service.backlogs.overload(now, |backlog| backlog.delayed(now)) {
            return Some(OverloadEntry { cause, share, ..own });
        }
        let is_new = service.is_wanted(now) && service.evidence.spans.calling_for(now) < NEWCOMER;
        let entry = OverloadEntry {
            cause,
            share,
            baseline: median.baseline,
            usual: median.baseline,
            timeout: None,
            drain: Duration::ZERO,
            throttled_for: Duration::ZERO,
        };
        (is_new && authority == Authority::Authoritative).then_some(entry)
    }
}

/// How long after leaving a ramp a host ignores the peers' quorum. Hosts leave their ramps at different times, and must
/// not pull each other back in.
const REJOIN_AFTER: Duration = Duration::from_secs(30);

/// The index of the four-second span.
const FOUR_SECONDS: usize = 4;
