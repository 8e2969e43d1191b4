//! What this host tells its peers: digests of services that are not plainly well, and its word on itself.
//!
//! Made anew when a place changes or a rate is taken back, and once a second for the counts. Gossip is woken only if
//! they say something new: at rest the ages grow by themselves, in what was said before as well.

use std::sync::Arc;
use std::time::Duration;

use super::Driver;
use crate::core::calls::spans::span;
use crate::core::cluster::orders::{Order, Subject};
use crate::core::digest::{FailureDigest, Stay};
use crate::core::name::{HostId, ServiceName};
use crate::core::time::MonoTime;
use crate::mail::Published;

impl Driver {
    /// Makes the digests anew within a moment.
    pub(super) fn publish_soon(&mut self) {
        self.publish_at = self.publish_at.min(self.published_at + PUBLISH_PAUSE);
    }

    /// After a failed call: a rate told to peers is a promise of good calls, and one that is not kept is taken back
    /// within a moment.
    pub(super) fn take_back_soon(&mut self) {
        if self.publish_at <= self.published_at + PUBLISH_PAUSE {
            return;
        }
        let kept = self.registry.cluster().status().rates;
        let is_kept = |service: &ServiceName| kept.binary_search_by(|(kept, _)| kept.cmp(service)).is_ok();
        let all_are_kept = self.outlets.published.borrow().host.rates.iter().all(|(service, _)| is_kept(service));
        if !all_are_kept {
            self.publish_soon();
        }
    }

    /// Makes the digests anew. Gossip is woken if they say anything new.
    pub(super) fn publish(&mut self, now: MonoTime) {
        self.registry.reclaim(now, RECLAIM_PLACES);
        self.note_past(now);
        self.end_warnings(now);
        self.file_drill(now);
        self.start_weekly_drill(now);
        let digests = self.registry.digests(now, DIGESTS_MAX);
        let digests =
            digests.into_iter().chain(self.drill_digests(now)).map(|digest| (digest.service.clone(), digest)).collect();
        let live: Vec<HostId> = self.registry.peers().live().cloned().collect();
        let me = HostId::new(&self.identity.node);
        let orders = self.orders.passed_on(now, &me, &live);
        let keys = self.keys.as_ref().map(|keys| keys.published(now, &me, &live));
        let host = self.registry.cluster().status();
        self.judge_pings(now);
        let (pings, checks) = (self.checking.checks.told(), self.checking.checks.marks());
        let (proxies, waits) = (self.proxies.states(now), self.warnings.waits(now));
        let (settings, drill) = (self.settings(), self.drill_word());
        let published = Published { digests, host, orders, settings, pings, checks, waits, proxies, drill, keys };
        self.outlets.published.send_if_modified(|before| {
            let modified = !says_the_same(before, &published);
            *before = published;
            modified
        });
        self.published_at = now;
        self.publish_at = now + PUBLISH_EVERY;
    }

    /// What should be the same on all hosts of a cluster, in words.
    fn settings(&self) -> Arc<str> {
        let cluster = &self.config.cluster;
        let (sustained, recovery) = (span(cluster.sustained.value.index()), cluster.recovery_timeout.value);
        format!("cluster.sustained {sustained:?}, cluster.recovery_timeout {recovery:?}").into()
    }
}

/// Whether all differ in nothing but that they are older: the same services, as long in the same states and phases. What
/// is only numbered anew is no news.
pub(super) fn says_the_same(before: &Published, after: &Published) -> bool {
    let (earlier, later) = (&before.digests, &after.digests);
    let orders = |published: &Published| -> Vec<(Subject, u64, HostId)> {
        let of = |order: &Order| (order.subject(), order.number, order.host.clone());
        published.orders.values().map(of).collect()
    };
    before.host == after.host
        && orders(before) == orders(after)
        && before.settings == after.settings
        && before.keys == after.keys
        && before.pings == after.pings
        && before.checks == after.checks
        && before.proxies == after.proxies
        && before.waits == after.waits
        && before.drill == after.drill
        && earlier.len() == later.len()
        && earlier.values().zip(later.values()).all(|(before, after)| only_older(before, after))
}

fn only_older(before: &FailureDigest, after: &FailureDigest) -> bool {
    let stays = match (before.stay, after.stay) {
        (Some(before), Some(after)) => before.age <= after.age && before == Stay { age: before.age, ..after },
        (before, after) => before == after,
    };
    let aged = FailureDigest { age: before.age, sequence: before.sequence, stay: before.stay, ..after.clone() };
    stays && before.age <= after.age && *before == aged
}

/// Places of permits looked at with each publishing: all of them within ten seconds, a tenth of a millisecond each time.
const RECLAIM_PLACES: usize = 16_384;

/// How often digests are made anew when nothing changes a place: their counts age by so much, and an agent at rest wakes
/// so often.
pub(super) const PUBLISH_EVERY: Duration = Duration::from_secs(1);

/// Least time between two makings: thousands of services that trip within a second are told together, or making their
/// digests, which takes some milliseconds, would be all that is done. A single trip after a quiet moment goes at once.
pub(super) const PUBLISH_PAUSE: Duration = Duration::from_millis(50);

/// Most services an agent speaks of: those that stopped calls first.
const DIGESTS_MAX: usize = 512;
