//! The entry to the core: routes calls, reports, gossip and time to the services, the permits and the cluster.
//!
//! A call to `payments/10.0.0.5:8080` needs a grant from the breakers of that instance and of `payments` (`acquire`).
//! Its outcome goes to the deepest breaker first (`report`). What follows waits in [`Effects`] for the driver.
//!
//! There are no hidden timers: [`Registry::advance`] fires the due ones in order, each at its own time, and
//! [`Registry::deadline`] says when to call it next. Calling it too early or twice is harmless.

mod acquire;
mod admin;
mod changes;
mod from_peers;
mod health_checks;
mod held_slots;
mod in_flight;
mod inheritance;
mod instance_failures;
mod probe_rounds;
mod rate_limits;
mod report;
mod unused;
mod waiting;

use std::collections::BTreeSet;
use std::time::Duration;

use super::backlog::CallSource;
use super::breaker::Admission;
use super::breaker::notice::{HostNotice, Notice};
use super::cluster::peers::Peers;
use super::cluster::{Cluster, ClusterSettings, ClusterView};
use super::digest::{Alert, FailureDigest};
use super::name::ServiceName;
use super::rate_limit::OutgoingReport;
use super::reason::Reason;
use super::services::SlotId;
use super::services::inheritance::Inheritance;
use super::services::permits::{Holder, PermitId, Permits, Unenforced};
use super::services::users::Caller;
use super::services::{Context, OpenEnds, Rejected, Services, Unserved};
use super::time::MonoTime;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registry {
    services: Services,
    permits: Permits,
    permits_max: usize,
    held_slots: held_slots::HeldSlots,
    cluster: Cluster,
    inheritance: Inheritance,
    open_ends: OpenEnds,
    untracked: u64,
    unisolated: u64,
    effects: Effects,
    /// When the backlogs of services are to be reviewed.
    reviews: BTreeSet<(MonoTime, SlotId)>,
    /// Where the scans for unused and for abandoned services continue.
    review_cursor: usize,
    eviction_cursor: usize,
}

/// Agent-wide settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub services_max: usize,
    pub permits_max: usize,
    /// Whether Open ends by itself.
    pub open_ends: OpenEnds,
    /// A secret hash seed, so that names cannot be chosen to collide.
    pub index_seed: u64,
    pub cluster: ClusterSettings,
}

/// Pending side effects, which the driver drains.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// What happened to services, in order.
    pub notices: Vec<(ServiceName, Notice)>,
    /// Alerts for peers, in order.
    pub alerts: Vec<Alert>,
    /// What happened to the host itself, in order.
    pub host: Vec<HostNotice>,
    /// Slots of services whose outlook may have changed, or that were evicted.
    pub decided: Vec<SlotId>,
    /// Limits on overdue calls that have begun, with their reason, or ended.
    pub limits: Vec<(ServiceName, Option<Reason>)>,
    /// Reports on rate limits for peers, in order.
    pub shares: Vec<OutgoingReport>,
}

#[derive(Clone, Copy, Debug)]
pub struct Ask<'a> {
    pub service: &'a str,
    pub holder: Holder,
    /// How long the call may take, where the client says so.
    pub timeout: Option<Duration>,
    /// Whether the client has already selected this call by the published share.
    pub is_picked: bool,
    pub source: CallSource,
}

impl Ask<'_> {
    /// Whether a rejection would reach the caller: the call cannot wait, and no proxy has already sent it.
    fn needs_answer_now(&self) -> bool {
        !self.source.wait.is_attempt() && (self.holder.is_connected() || !self.is_picked)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Granted(Granted),
    Rejected(Rejected),
    /// The call may go ahead, but the agent is at a limit and does not track it.
    Untracked,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Granted {
    pub permit: PermitId,
    pub how: Admission,
    pub lease: Duration,
    /// How long the policy lets the call take.
    pub timeout: Option<Duration>,
    /// The slow-call threshold, if any rule depends on latency.
    pub slow: Option<Duration>,
    /// Whether the call may be tried again.
    pub may_retry: bool,
    /// Whether the called service is in shadow mode.
    pub is_shadowed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportFate {
    Counted,
    /// The report was late, or had no permit in a state that requires one.
    Dropped,
    /// The agent is at a limit and does not know the service.
    Untracked,
}

/// What became of reported calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reported {
    /// How many of them a breaker counted; `None` if the service is not tracked.
    pub counted: Option<u32>,
    /// What would have rejected them under a fully enforced policy.
    pub unenforced: Option<Unenforced>,
}

/// The permit was never issued, is already used, or has expired. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownPermit;

impl Registry {
    pub fn new(settings: Settings) -> Self {
        let mut services = Services::new(settings.services_max, settings.index_seed, settings.cluster.switches);
        if !settings.cluster.is_alone {
            services.rate_limits.membership.discovers_until = MonoTime::START + settings.cluster.reach.reachable_for;
        }
        Self {
            services,
            cluster: Cluster::new(settings.cluster),
            inheritance: Inheritance::default(),
            permits: Permits::default(),
            permits_max: settings.permits_max,
            held_slots: held_slots::HeldSlots::default(),
            open_ends: settings.open_ends,
            untracked: 0,
            unisolated: 0,
            effects: Effects::default(),
            reviews: BTreeSet::new(),
            review_cursor: 0,
            eviction_cursor: 0,
        }
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub fn peers(&self) -> &Peers {
        &self.cluster.peers
    }

    pub fn cluster_view(&self, now: MonoTime, service: &str) -> Option<ClusterView> {
        self.cluster.view(now, &self.services, service)
    }

    pub fn services(&self) -> &Services {
        &self.services
    }

    pub fn effects(&mut self) -> &mut Effects {
        while let Some(service) = self.services.rate_limits.changed.pop() {
            self.effects.decided.extend(self.services.find(service.as_str()));
        }
        &mut self.effects
    }

    /// Marks a service's outlook to be published again.
    pub fn invalidate_decision(&mut self, service: &str) {
        self.effects.decided.extend(self.services.find(service));
    }

    pub fn digests(&mut self, now: MonoTime, most: usize) -> Vec<FailureDigest> {
        self.cluster.digests(now, &self.services, most)
    }

    pub fn permits(&self) -> &Permits {
        &self.permits
    }

    pub fn service_of(&self, permit: PermitId) -> Option<&ServiceName> {
        self.permits.peek(permit).map(|permit| self.services.name_at(permit.service))
    }

    /// How often a user had no breaker of its own, because the service has too many users.
    pub fn unisolated(&self) -> u64 {
        self.unisolated
    }

    /// How often a call was let through without being tracked.
    pub fn untracked(&self) -> u64 {
        self.untracked
    }

    /// Returns the time of the next timer.
    pub fn deadline(&self) -> Option<MonoTime> {
        let of_service = self.services.deadline().map(|(at, _)| at);
        let review = self.reviews.first().map(|(at, _)| *at);
        let of_rate_limits = self.services.rate_limits.deadline();
        [of_service, review, self.cluster.deadline(), self.permits.deadline(), of_rate_limits]
            .into_iter()
            .flatten()
            .min()
    }

    /// Fires all due timers in order, each at its own time.
    #[inline]
    pub fn advance(&mut self, context: &mut Context<'_>) {
        if self.deadline().is_some_and(|at| at <= context.now) {
            self.catch_up(context);
        }
    }

    #[cold]
    fn catch_up(&mut self, context: &mut Context<'_>) {
        // Missed reviews of rate limits are skipped, because no peer has heard their claims.
        self.services.rate_limits.review(context.now, &self.cluster.settings.me, &mut self.effects.shares);
        while let Some(at) = self.deadline().filter(|at| *at <= context.now) {
            let mut then = context.of(at, Caller::Nobody);
            // Leases come first, so that a probe whose caller has vanished counts as failed, and not as a half-open
            // state without a result.
            match self.permits.overdue_probe(at) {
                Some(permit) => self.end_lease(&mut then, permit),
                None if self.services.deadline().is_none_or(|(due, _)| due > at) && self.run_due_review(&mut then) => {}
                None => self.expire(&mut then),
            }
        }
    }

    /// The slot of a service, which is created if need be; `None` if there is no room.
    #[inline]
    pub fn resolve(&mut self, context: &mut Context<'_>, service: &str) -> Result<Option<SlotId>, Unserved> {
        match self.services.find(service) {
            Some(slot) => Unserved::unless(self.services.at(slot).is_admitted).map(|()| Some(slot)),
            None => self.create(context, service),
        }
    }

    #[cold]
    fn create(&mut self, context: &mut Context<'_>, service: &str) -> Result<Option<SlotId>, Unserved> {
        let name = ServiceName::parse(service).map_err(Unserved::Name)?;
        Unserved::unless(context.policies.resolve_policy(&name).is_admitted)?;
        let created = self.create_evicting(context, &name);
        self.effects.decided.append(&mut self.services.vacated);
        if let Some(slot) = created {
            // Existing peer reports may open it at once.
            let path = self.services.path(slot);
            for slot in path.slots() {
                self.inherit_at_creation(context, *slot);
                self.consider(context, *slot);
                self.review_limits(context, *slot);
            }
        }
        Ok(created)
    }
}

/// Most outstanding permits in one agent: about 12 MB. A thousand clients with a hundred calls in flight each stay
/// below.
pub const PERMITS_MAX: usize = 131_072;
