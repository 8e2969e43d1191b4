//! `rate_limit`: the state of each limited name, and its exchange with the peers.
//!
//! Each host that calls a name holds a *share* of its limit, and paces its calls to that share (`limiter`). It reports
//! its `demand` to the others, and all compute the same fair `shares` from those reports. No call waits for a peer.
//! This follows "Cloud Control with Distributed Rate Limiting" (Raghavan and others, 2007).

mod bucket;
mod demand;
mod limiter;
mod shares;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::calls::wait::WaitClass;
use crate::name::{HostId, ServiceName};
use crate::policy::{PolicyResolver, Rate, RateLimit, Scope};
use crate::time::MonoTime;
use limiter::Limiter;
pub use shares::Membership;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RateLimits {
    limiters: BTreeMap<ServiceName, Limiter>,
    pub membership: Membership,
    review_at: Option<MonoTime>,
    /// When a name last could not be added, because the table was full.
    full_at: Option<MonoTime>,
    /// The names for which [`Self::is_exhausted`] has changed since it was last published.
    pub changed: Vec<ServiceName>,
}

/// What a host tells its peers about one name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareReport {
    /// The largest part of the limit that the host will use.
    pub claim: Rate,
    /// The part that it needs, by [`WaitClass`]. A class without recent calls has none.
    pub demand: [Option<Rate>; 3],
    /// The cost of its calls since the previous report, less refunds: of those without a wait, and of those with one.
    /// It is in nanoseconds of its own limit, so that a host with a higher limit does not take the turns of the others.
    pub spent: [i64; 2],
    /// The tokens that it has left unused since the previous report, for each host with a backlog.
    pub spare: Duration,
    /// Its calls in the last period of the limit.
    pub used: u64,
}

/// A report that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutgoingReport {
    pub service: ServiceName,
    pub report: ShareReport,
    /// Whether this host has just begun or ceased to call the name. Other reports matter mainly to its callers.
    pub is_for_all: bool,
}

/// The origin of a report. Those of one host are ordered by incarnation, and then by sequence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reporter {
    pub host: HostId,
    pub incarnation: u64,
    pub sequence: u64,
}

/// A limit's current use, for display.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The part of the limit that this host may use now.
    pub share: Rate,
    /// The calls in the last period of the limit: of this host, and of all hosts that share the limit.
    pub own_calls: u64,
    pub all_calls: u64,
    /// The hosts that have recent calls, which may include this one.
    pub hosts: usize,
}

/// Something that happens to calls of a limited name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallEvent {
    /// The limit has refused a call.
    Refused,
    /// A call was allowed. If the limit was not enforced on it, it is not charged, or shadow mode would soon refuse
    /// all.
    Allowed,
    /// These calls were made without a permit.
    Reported(u32),
    /// A permit was not used.
    Refunded,
}

impl RateLimits {
    /// Returns how long a call must wait, or `None` if it may go ahead.
    pub fn delay(&self, now: MonoTime, service: &ServiceName, limit: RateLimit, class: WaitClass) -> Option<Duration> {
        match self.limiters.get(service) {
            Some(limiter) => limiter.delay(now, class, &self.membership),
            None if self.limiters.len() < NAMES_MAX => Limiter::new(now, limit).delay(now, class, &self.membership),
            None => None,
        }
    }

    /// Whether calls without a wait would be rejected. It becomes true at once, but false only at a review, so that
    /// clients get few updates.
    pub fn is_exhausted(&self, service: &ServiceName) -> bool {
        self.limiters.get(service).is_some_and(|limiter| limiter.is_exhausted)
    }

    pub fn record(
        &mut self,
        now: MonoTime,
        service: &ServiceName,
        limit: RateLimit,
        class: WaitClass,
        event: CallEvent,
    ) {
        let membership = self.membership;
        if let Some(limiter) = self.limiter(now, service, limit) {
            limiter.record(now, class, event, &membership);
            if !limiter.is_exhausted && limiter.update_exhaustion(now, &membership) {
                self.changed.push(service.clone());
            }
        }
    }

    /// Stores a peer's report on a name that has `limit` on this host.
    pub fn receive(
        &mut self,
        now: MonoTime,
        service: &ServiceName,
        limit: RateLimit,
        from: Reporter,
        report: ShareReport,
    ) {
        let is_news = report.is_active() || self.limiters.contains_key(service);
        if limit.scope == Scope::Cluster
            && is_news
            && let Some(limiter) = self.limiter(now, service, limit)
        {
            limiter.receive(now, from, report);
        }
    }

    /// Frees the shares of the incarnations that have ended.
    pub fn release(&mut self, has_ended: impl Fn(&Reporter) -> bool) {
        self.limiters.values_mut().for_each(|limiter| limiter.release(&has_ended));
    }

    /// Adopts the limits of a new configuration. A host's debt of calls is kept.
    pub fn apply_policies(&mut self, now: MonoTime, policies: &dyn PolicyResolver) {
        self.limiters.retain(|service, limiter| {
            let limit = policies.resolve_policy(service).policy.rate_limit_of(service);
            limit.inspect(|limit| limiter.change_limit(now, *limit)).is_some()
        });
    }

    pub fn deadline(&self) -> Option<MonoTime> {
        self.review_at
    }

    /// Updates the shares if that is due, and appends the reports for the peers.
    pub fn review(&mut self, now: MonoTime, me: &HostId, reports: &mut Vec<OutgoingReport>) {
        if self.review_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        self.limiters.retain(|service, limiter| {
            let due = limiter.review(now, me, &self.membership);
            reports.extend(due.map(|(report, is_for_all)| OutgoingReport {
                service: service.clone(),
                report,
                is_for_all,
            }));
            if limiter.update_exhaustion(now, &self.membership) {
                self.changed.push(service.clone());
            }
            !limiter.is_unused()
        });
        self.review_at = (!self.limiters.is_empty()).then(|| now + limiter::REVIEW_EVERY);
    }

    pub fn usage(&self, now: MonoTime, service: &ServiceName) -> Usage {
        self.limiters.get(service).map(|limiter| limiter.usage(now)).unwrap_or_default()
    }

    /// The peers that have recent calls to a name.
    pub fn callers(&self, service: &ServiceName) -> impl Iterator<Item = &HostId> + use<'_> {
        self.limiters.get(service).into_iter().flat_map(Limiter::callers)
    }

    /// Whether this host sends reports on a name, because it has recent calls under a limit that it shares.
    pub fn is_reported(&self, service: &ServiceName) -> bool {
        self.limiters.get(service).is_some_and(Limiter::is_reported)
    }

    pub fn full_at(&self) -> Option<MonoTime> {
        self.full_at
    }

    /// Finds or adds a limiter; `None` if the table is full.
    fn limiter(&mut self, now: MonoTime, service: &ServiceName, limit: RateLimit) -> Option<&mut Limiter> {
        if self.limiters.len() >= NAMES_MAX && !self.limiters.contains_key(service) {
            self.full_at = Some(now);
            return None;
        }
        self.review_at.get_or_insert(now);
        Some(self.limiters.entry(service.clone()).or_insert_with(|| Limiter::new(now, limit)))
    }
}

impl ShareReport {
    /// Whether its host has recent calls. A report without any gives up the share.
    pub fn is_active(&self) -> bool {
        self.demand.iter().any(Option::is_some)
    }

    /// The first class that needs more than the whole claim.
    fn backlog(&self) -> Option<usize> {
        (0..self.demand.len()).find(|class| self.demand[*class] > Some(self.claim))
    }
}

/// Most limited names that a cluster calls at one time. Calls to further names are not limited.
pub const NAMES_MAX: usize = 1_000;

#[cfg(test)]
mod tests;
