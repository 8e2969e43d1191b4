//! Builds what this host publishes to peers: its own status, and failure digests of services not clearly healthy.
//!
//! It is rebuilt when a state changes or a call rate is withdrawn, and once a second for the counts. Gossip is woken
//! only by a real change, not by growing ages: published values age by themselves.

use std::sync::Arc;
use std::time::Duration;

use super::Driver;
use crate::config::Drills;
use crate::core::calls::spans::span;
use crate::core::members::AgentInfo;
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::core::warnings::Waits;
use crate::mail::Published;
use crate::notices::Source;

impl Driver {
    /// Does the periodic housekeeping and rebuilds the published state. Wakes gossip if it has changed.
    pub(super) fn publish(&mut self, now: MonoTime) {
        self.engine.registry.reclaim(now, RECLAIM_CELLS);
        self.review_records(now);
        self.copy_incidents(now);
        self.end_warnings(now);
        self.end_reductions(now);
        self.workers.sweep(now);
        self.maintain_overrides(now);
        self.flush_effects(now);
        self.maintain_drills(now);
        let digests = self.engine.registry.digests(now, DIGESTS_MAX);
        let digests = digests
            .into_iter()
            .chain(self.drills.current_mut().map(|drill| drill.digests(now, DRILL_DIGESTS_MAX)).unwrap_or_default())
            .map(|digest| (digest.service.clone(), digest))
            .collect();
        let live: Vec<HostId> = self.engine.registry.peers().live().cloned().collect();
        let me = self.engine.me();
        let agent = Some(self.agent_info(now));
        let keys = self.keys.as_mut().map(|keys| keys.published(now, &me, &live, self.engine.members.peers()));
        let host = self.engine.registry.cluster().status();
        self.health_checks.judge(&mut self.engine, now);
        self.health_checks.update_notice(&self.engine, now);
        self.update_exceptions_notice(now);
        self.update_fallback_notice(now);
        let (pings, checks) = (self.health_checks.checks.published(), self.health_checks.checks.marks());
        let proxies = self.proxy_states(now);
        // The failures of an unhealthy host say nothing about the services.
        let waits = if host.outlier { Waits::new() } else { self.warnings.waits(now) };
        let (settings, drill) = (self.settings(), self.drills.status());
        let published = Published {
            digests,
            host,
            agent,
            settings,
            pings,
            checks,
            waits,
            proxies,
            claims: self.review_claims(now),
            drill,
            keys,
            pool: None,
        };
        self.engine.outlets.published.send_if_modified(|before| {
            let modified = !is_equivalent(before, &published);
            *before = published;
            modified
        });
        self.check_limits(now);
        self.compare_rate_limits(now);
        self.engine.notices.update(Source::Members, Vec::from_iter(self.engine.members.notice(now)), now);
        self.check_peer_versions(now);
        self.maintain_fleet(now);
        self.engine.published_at = now;
        self.engine.publish_at = now + PUBLISH_EVERY;
    }

    fn agent_info(&self, now: MonoTime) -> AgentInfo {
        let node = self.engine.identity.node.as_str();
        let members = &self.engine.members;
        AgentInfo {
            full_name: (self.engine.me().as_str() != node).then(|| node.into()),
            overrides: self.overrides.checksum(),
            allows_drills: self.engine.config.drills.value != Drills::Off,
            is_unsaved: self.saving.has_failed(),
            is_gateway: self.gateway.is_some(),
            misses_hosts: members.missing().any(now),
            awaits_hosts: members.missing().awaits(members.peers()),
            cluster_size: members.missing().cluster_size(now),
            clock_skew_s: self.clock_skew_s(now),
            may_be_too_old: false,
        }
    }

    /// The settings that should match on all hosts of a cluster, as text.
    fn settings(&self) -> Arc<str> {
        let cluster = &self.engine.config.cluster;
        let (sustained, recovery) = (span(cluster.sustained.value.index()), cluster.recovery_timeout.value);
        format!("cluster.sustained {sustained:?}, cluster.recovery_timeout {recovery:?}").into()
    }
}

/// Whether `after` differs from `before` only in higher ages and in sequence numbers.
pub(super) fn is_equivalent(before: &Published, after: &Published) -> bool {
    let (earlier, later) = (&before.digests, &after.digests);
    before.host == after.host
        && before.agent == after.agent
        && before.settings == after.settings
        && before.keys == after.keys
        && before.pings == after.pings
        && before.checks == after.checks
        && before.proxies == after.proxies
        && before.claims == after.claims
        && before.waits == after.waits
        && before.drill == after.drill
        && earlier.len() == later.len()
        && earlier.values().zip(later.values()).all(|(before, after)| after.is_only_older_than(before))
}

/// Permit slots scanned at each publish. That takes a tenth of a millisecond and covers all within ten seconds.
const RECLAIM_CELLS: usize = 16_384;

/// The publish interval while no state changes. Published counts can be this stale, and an idle agent wakes this often.
pub(super) const PUBLISH_EVERY: Duration = Duration::from_secs(1);

/// Most failure digests published. Services that reject calls come first.
pub(super) const DIGESTS_MAX: usize = 512;

/// Most failure digests published for a drill.
const DRILL_DIGESTS_MAX: usize = 32;
