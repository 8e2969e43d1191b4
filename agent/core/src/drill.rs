//! Drills inject failures or latency on some hosts, so that operators can see what their breakers do before a real
//! outage.
//!
//! A drill has its own shadow [`Registry`], which also receives the real calls and the reports of the peers' shadow
//! registries. So its verdict is realistic, yet no injected outcome reaches a real window, peer or metric. On drilled
//! hosts the shadow registry rejects calls. On the others it only shows what they would do.
//!
//! `plan` validates a drill and chooses its hosts, `run` joins and aborts it together with the peers, and `schedule`
//! starts the weekly ones.
//!
//! The shadow registry starts from what the agent has learned about the service. Injected failures reach callers as
//! rejections, because a library cannot construct an application's error types. Proxies take no part, because they
//! acquire no permits while a breaker is Closed.
//!
//! Totals count a drill's calls as rejected, with the evidence `operator`. Their fallbacks are not counted.

mod plan;
mod run;
mod schedule;
mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand_core::Rng;

use super::backlog::PoolUpdate;
use super::breaker::notice::Notice;
use super::breaker::state::StateKind;
use super::cluster::ClusterSettings;
use super::cluster::peers::Channel;
use super::digest::{Alert, FailureDigest, PeerReport};
use super::name::{HostId, ServiceName};
use super::outcome::{Call, Outcome};
use super::policy::Rate;
use super::reason::Reason;
use super::registry::{Answer, Ask, Effects, PERMITS_MAX, Registry, Settings};
use super::services::permits::PermitId;
use super::services::users::Caller;
use super::services::{Context, OpenEnds, Rejected};
use super::time::MonoTime;

pub use plan::{
    DELAY_MAX, DRILLED_MAX, DRILLED_NAME_MAX, DrillPlan, DrillRequest, LASTING_MAX, LocalHost, PlanError, is_alias,
    mark,
};
pub use run::{DrillEffect, Drills};
pub use schedule::{RecentCalls, WeeklySchedule};
pub use summary::{DrillSummary, HostSummary};

#[derive(Clone, Debug)]
pub struct Drill {
    pub plan: DrillPlan,
    pub is_drilled: bool,
    pub began: MonoTime,
    pub stage: DrillStage,
    /// When it entered this stage.
    pub since: MonoTime,
    pub seen: DrillCounts,
    /// The shadow registry.
    pub registry: Registry,
    rejecting: BTreeSet<ServiceName>,
    /// The services whose calls in flight limit new ones.
    limited: BTreeSet<ServiceName>,
    /// When a breaker last closed, or a call was last rejected.
    restricted_until: MonoTime,
    /// Until when delayed calls may hold the workers of their callers.
    delays_until: MonoTime,
    /// When the ramp reached full share.
    full_since: Option<MonoTime>,
    /// The drill's state for each real permit.
    shadows: BTreeMap<PermitId, ShadowCall>,
    /// Injected failures that are not yet due.
    coming: BTreeMap<(MonoTime, PermitId), Call>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DrillCounts {
    /// Calls that went ahead or got an injected failure.
    pub calls: u64,
    pub failed: u64,
    pub rejected: u64,
    /// The time from the drill's start to the first trip, limit or rejection.
    pub opened: Option<Duration>,
    /// The time from the end of the faults until all calls were admitted again.
    pub back: Option<Duration>,
}

/// What the drill does to a call that the real breaker has permitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Injected {
    /// It goes ahead after this delay.
    Goes(Duration),
    /// It fails after this delay.
    Fails(Duration),
    Rejected(Rejected),
}

#[derive(Clone, Copy, Debug)]
struct ShadowCall {
    /// The permit of the drill's own registry, if it gave one.
    permit: Option<PermitId>,
    /// How much longer the call takes.
    delay: Duration,
}

/// A host's report on a drill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrillStatus {
    pub number: u32,
    /// The plan, and the user who started it, if known. Only the starting host sends this.
    pub plan: Option<(DrillPlan, Option<u32>)>,
    pub is_drilled: bool,
    pub stage: DrillStage,
    pub seen: DrillCounts,
}

/// A drill's progress on one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrillStage {
    Failing,
    Recovering,
    Over,
    /// It was aborted for this reason, and must end on all hosts.
    Broken(String),
}

impl Drill {
    pub fn begin(now: MonoTime, plan: DrillPlan, index_seed: u64, cluster: ClusterSettings) -> Self {
        let is_drilled = plan.chose(&cluster.me);
        let (services_max, permits_max, open_ends) = (SERVICES_MAX, PERMITS_MAX, OpenEnds::InTime);
        Self {
            is_drilled,
            plan,
            began: now,
            stage: DrillStage::Failing,
            since: now,
            seen: DrillCounts::default(),
            registry: Registry::new(Settings { services_max, permits_max, open_ends, index_seed, cluster }),
            rejecting: BTreeSet::new(),
            limited: BTreeSet::new(),
            restricted_until: now,
            delays_until: now,
            full_since: None,
            shadows: BTreeMap::new(),
            coming: BTreeMap::new(),
        }
    }

    /// Whether the drill still affects calls.
    pub fn is_on(&self) -> bool {
        matches!(self.stage, DrillStage::Failing | DrillStage::Recovering)
    }

    /// Whether the drill intercepts calls to `service` on this host.
    pub fn asks(&self, service: &str) -> bool {
        self.is_on() && self.is_drilled && self.plan.covers(service)
    }

    /// Whether calls to `service` that the drill has delayed may still hold workers, even if it has ended.
    pub fn holds_workers(&self, now: MonoTime, service: &str) -> bool {
        now < self.delays_until && self.plan.covers(service)
    }

    /// Records an update on a caller's worker pool. While delayed calls fill the pool, its rejections count as the
    /// drill's.
    pub fn update_pool(&mut self, context: &mut Context<'_>, service: &str, update: PoolUpdate) {
        if let Ok(Some(slot)) = self.registry.resolve(context, service) {
            self.registry.update_pool(context, slot, update);
        }
        self.count_rejections(context.now, update.rejected);
    }

    fn count_rejections(&mut self, now: MonoTime, calls: u32) {
        if calls > 0 {
            self.seen.rejected += u64::from(calls);
            self.seen.opened.get_or_insert(now.since(self.began));
            self.restricted_until = now;
        }
    }

    /// Decides what to inject into the call with the real permit `permit_of`. `can_wait` is whether its client supports
    /// a delay.
    pub fn meet(&mut self, context: &mut Context<'_>, ask: Ask<'_>, can_wait: bool, permit_of: PermitId) -> Injected {
        self.advance(context);
        if !self.asks(ask.service) {
            return Injected::Goes(Duration::ZERO);
        }
        let permit = match self.registry.acquire(context, ask) {
            Ok(Answer::Rejected(rejected)) => {
                if rejected.refusal.reason != Reason::PoolWait && !ask.source.wait.is_attempt() {
                    self.count_rejections(context.now, 1);
                }
                return Injected::Rejected(rejected);
            }
            Ok(Answer::Granted(granted)) => Some(granted.permit),
            Ok(Answer::Untracked) | Err(_) => None,
        };
        self.seen.calls += 1;
        let is_failing = self.stage == DrillStage::Failing;
        let delay = if is_failing { self.plan.delay } else { Duration::ZERO };
        if can_wait && !delay.is_zero() {
            self.delays_until = context.now + delay + POOL_REPORTS_LAG;
        }
        let (outcome, after) = match ask.timeout.filter(|limit| delay >= *limit) {
            Some(limit) => (Outcome::Timeout, limit),
            None if is_failing && is_drawn(context.rng, self.plan.fail) => (Outcome::Failure, delay),
            None => {
                let delay = if can_wait { delay } else { Duration::ZERO };
                self.shadows.insert(permit_of, ShadowCall { permit, delay });
                return Injected::Goes(delay);
            }
        };
        self.seen.failed += 1;
        if let Some(permit) = permit {
            self.coming.insert((context.now + after, permit), Call { duration: Some(after), ..Call::of(outcome) });
        }
        Injected::Fails(after)
    }

    /// Records the end of a call that held a real permit for `out`. Returns the call and that time without the injected
    /// delay. A call abandoned during the delay counts as cancelled.
    pub fn ended(
        &mut self,
        context: &mut Context<'_>,
        permit: PermitId,
        service: &str,
        call: &Call,
        out: Duration,
    ) -> (Call, Duration) {
        self.advance(context);
        let Some(ShadowCall { permit, delay }) = self.shadows.remove(&permit) else {
            self.unasked(context, service, call, 1);
            return (call.clone(), out);
        };
        if let Some(permit) = permit.filter(|_| self.is_on()) {
            let call = Call {
                duration: call.duration.or((call.outcome == Outcome::Abandoned).then_some(out)),
                ..call.clone()
            };
            self.note_end(&self.registry.services().interpret(context.now, service, &call, out));
            // The permit's lease may have expired.
            self.registry.report(context, permit, &call).ok();
        }
        let waited_for_drill = call.outcome == Outcome::Abandoned && out <= delay;
        let outcome = if waited_for_drill { Outcome::Cancelled } else { call.outcome };
        let duration = call.duration.map(|took| took.saturating_sub(delay));
        (Call { outcome, duration, ..call.clone() }, out.saturating_sub(delay))
    }

    /// Records calls made without a permit.
    pub fn unasked(&mut self, context: &mut Context<'_>, service: &str, call: &Call, calls: u32) {
        if !self.is_on() || !self.plan.covers(service) {
            return;
        }
        self.seen.calls += u64::from(calls);
        // An invalid name was already refused.
        self.registry.report_unasked(context, service, call, calls).ok();
    }

    /// Passes a peer's report to the shadow registry, if it belongs to this drill.
    pub fn receive(&mut self, context: &mut Context<'_>, report: &PeerReport, channel: Channel) {
        if let Some(service) = self.plan.meant_by(&report.digest.service) {
            let mut report = report.clone();
            report.digest.service = service;
            self.registry.receive(context, &report, channel);
        }
    }

    /// Withdraws a peer's report, if it belongs to this drill.
    pub fn withdrawn(&mut self, context: &mut Context<'_>, host: &HostId, alias: &ServiceName) {
        if let Some(service) = self.plan.meant_by(alias) {
            self.registry.withdrawn(context, host, &service);
        }
    }

    pub fn advance(&mut self, context: &mut Context<'_>) {
        if !self.is_on() {
            return;
        }
        while let Some(first) = self.coming.first_entry().filter(|first| first.key().0 <= context.now) {
            let ((at, permit), call) = first.remove_entry();
            self.registry.report(&mut context.of(at, Caller::Nobody), permit, &call).ok();
        }
        self.registry.advance(context);
        self.look(context.now);
    }

    pub fn deadline(&self) -> Option<MonoTime> {
        let stage = match self.stage {
            DrillStage::Failing => self.began + self.plan.lasting,
            DrillStage::Recovering => self.since + RECOVERING_MAX,
            DrillStage::Over | DrillStage::Broken(_) => return None,
        };
        let first = self.coming.first_key_value().map(|((at, _), _)| *at);
        [Some(stage), first, self.registry.deadline()].into_iter().flatten().min()
    }

    /// Aborts the drill, here and on all other hosts.
    pub fn abort(&mut self, now: MonoTime, why: String) {
        (self.stage, self.since) = (DrillStage::Broken(why), now);
    }

    /// Returns the status to publish, if any. Counts are included only once they are final.
    pub fn status(&self, started_by: Option<Option<u32>>) -> Option<DrillStatus> {
        let is_reported = started_by.is_some() || self.is_drilled || self.seen.opened.is_some();
        (is_reported || matches!(self.stage, DrillStage::Broken(_))).then(|| DrillStatus {
            number: self.plan.number,
            plan: started_by.map(|uid| (self.plan.clone(), uid)),
            is_drilled: self.is_drilled,
            stage: self.stage.clone(),
            seen: if self.is_on() { DrillCounts { calls: 0, failed: 0, rejected: 0, ..self.seen } } else { self.seen },
        })
    }

    pub fn digests(&mut self, now: MonoTime, most: usize) -> Vec<FailureDigest> {
        if !self.is_on() {
            return Vec::new();
        }
        let Self { registry, plan, .. } = self;
        registry.digests(now, most).into_iter().filter_map(|digest| aliased(plan, digest)).collect()
    }

    pub fn alerts(&mut self) -> Vec<Alert> {
        let Effects { alerts, host, decided, .. } = self.registry.effects();
        host.clear();
        decided.clear();
        let aliased = |alert: Alert| Some(Alert { digest: aliased(&self.plan, alert.digest)?, ..alert });
        std::mem::take(alerts).into_iter().filter_map(aliased).collect()
    }

    fn note_end(&mut self, call: &Call) {
        self.seen.failed += u64::from(matches!(call.outcome, Outcome::Failure | Outcome::Timeout | Outcome::Throttled));
    }

    /// Consumes the shadow registry's notices, and advances the stage when it is due.
    fn look(&mut self, now: MonoTime) {
        for (service, notice) in std::mem::take(&mut self.registry.effects().notices) {
            let change = match notice {
                Notice::Changed(change) => change,
                // A ramp admits all calls for a while before the breaker closes.
                Notice::Share { share, .. } => {
                    self.full_since = (share == Rate::ALL).then(|| self.full_since.unwrap_or(now));
                    continue;
                }
                Notice::Cluster(_) | Notice::Exceeded(_) => continue,
            };
            if change.to == StateKind::Closed {
                self.rejecting.remove(&service);
                self.restricted_until = self.restricted_until.max(change.at);
            } else {
                self.rejecting.insert(service);
                self.seen.opened.get_or_insert(change.at.since(self.began));
            }
        }
        for (service, limit) in std::mem::take(&mut self.registry.effects().limits) {
            if limit.is_some() {
                self.limited.insert(service);
                self.seen.opened.get_or_insert(now.since(self.began));
            } else {
                self.limited.remove(&service);
            }
        }
        if self.stage == DrillStage::Failing && now >= self.began + self.plan.lasting {
            (self.stage, self.since) = (DrillStage::Recovering, self.began + self.plan.lasting);
        }
        let is_back = self.rejecting.is_empty() && self.limited.is_empty() && now >= self.delays_until;
        if self.stage == DrillStage::Recovering && (is_back || now >= self.since + RECOVERING_MAX) {
            let back = self.full_since.unwrap_or(self.restricted_until).since(self.since);
            self.seen.back = self.seen.opened.filter(|_| is_back).map(|_| back);
            (self.stage, self.since) = (DrillStage::Over, now);
        }
    }
}

/// Returns true with probability `part`.
fn is_drawn(rng: &mut dyn Rng, part: Rate) -> bool {
    (u64::from(rng.next_u32()) * 1_000_000) >> 32 < u64::from(part.ppm())
}

/// Renames a digest's service to its alias.
fn aliased(plan: &DrillPlan, digest: FailureDigest) -> Option<FailureDigest> {
    Some(FailureDigest { service: plan.alias(&digest.service)?, ..digest })
}

/// Enough for one service and its instances. Calls to further names are not drilled.
const SERVICES_MAX: usize = 256;

/// Libraries report on their pools once a second.
const POOL_REPORTS_LAG: Duration = Duration::from_secs(2);

/// A breaker that has not recovered by then will not recover by itself.
const RECOVERING_MAX: Duration = Duration::from_secs(180);
