//! The drills of one host: it starts or joins one, aborts it on any real problem, and archives the result.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::plan::{DrillPlan, DrillRequest, LocalHost, PlanError, real_failure};
use super::summary::{DrillSummary, HostSummary};
use super::{Drill, DrillCounts, DrillStage, DrillStatus, RECOVERING_MAX};
use crate::members::MemberView;
use crate::name::{HostId, ServiceName};
use crate::policy::Rate;
use crate::services::{Context, Services};
use crate::time::{Moment, MonoTime};

/// The current drill and the finished ones.
#[derive(Clone, Debug, Default)]
pub struct Drills {
    ongoing: Option<Ongoing>,
    /// Oldest first.
    archived: VecDeque<DrillSummary>,
    /// The latest drill that a peer has announced, until that peer is known to be live.
    announced: Option<(HostId, DrillStatus, MonoTime)>,
    /// What has happened since the driver last drained this list.
    pub effects: Vec<DrillEffect>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrillEffect {
    /// Calls to the service need a permit from now on.
    Began { service: ServiceName, by: HostId, hosts: usize },
    /// Calls are handled normally again. `aborted` is the reason for an early end.
    Ended { service: ServiceName, seen: DrillCounts, aborted: Option<String> },
}

#[derive(Clone, Debug)]
struct Ongoing {
    drill: Drill,
    me: HostId,
    /// The host and the user that started it.
    started: (HostId, Option<u32>),
    /// The peers that were live when it began.
    present: BTreeSet<HostId>,
    peer_statuses: BTreeMap<HostId, DrillStatus>,
}

impl Drills {
    /// The latest drill, until it is archived.
    pub fn current(&self) -> Option<&Drill> {
        self.ongoing.as_ref().map(|ongoing| &ongoing.drill)
    }

    pub fn current_mut(&mut self) -> Option<&mut Drill> {
        self.ongoing.as_mut().map(|ongoing| &mut ongoing.drill)
    }

    /// The finished drills, newest first.
    pub fn archived(&self) -> impl Iterator<Item = &DrillSummary> {
        self.archived.iter().rev()
    }

    /// The current drill and the finished ones, newest first.
    pub fn summaries(&self, now: MonoTime) -> impl Iterator<Item = DrillSummary> {
        self.ongoing.iter().map(move |ongoing| ongoing.summary(now)).chain(self.archived().cloned())
    }

    /// The drills to save, newest first. One that is still running is saved as ended by the restart of `node`.
    pub fn snapshot(&self, now: MonoTime, node: &str) -> impl Iterator<Item = DrillSummary> {
        let current = self.ongoing.as_ref().map(|ongoing| {
            let summary = ongoing.final_summary(now);
            let stage = DrillStage::Broken(format!("the agent on {node} stopped"));
            if ongoing.drill.is_on() { DrillSummary { stage, ..summary } } else { summary }
        });
        current.into_iter().chain(self.archived().cloned())
    }

    /// Restores a snapshot.
    pub fn restore(&mut self, drills: Vec<DrillSummary>) {
        self.archived = drills.into_iter().take(ARCHIVED_MAX).rev().collect();
    }

    /// Starts a drill on this host. `uid` is the operator, if there is one.
    pub fn start(
        &mut self,
        context: &mut Context<'_>,
        host: &LocalHost<'_>,
        request: DrillRequest,
        uid: Option<u32>,
    ) -> Result<(), PlanError> {
        let plan = request.plan(context.now, context.rng, host, self.running().map(|drill| &drill.plan.service))?;
        self.begin(context, host, plan, (host.settings.me.clone(), uid));
        Ok(())
    }

    /// Handles the drill's deadlines. Aborts it if the service has a real problem, or if `node` no longer allows
    /// drills.
    pub fn advance(&mut self, context: &mut Context<'_>, real: &Services, node: &str, allows_drills: bool) {
        let Some(drill) = self.current_mut().filter(|drill| drill.is_on()) else { return };
        drill.advance(context);
        let (service, seen) = (drill.plan.service.clone(), drill.seen);
        if !drill.is_on() {
            return self.effects.push(DrillEffect::Ended { service, seen, aborted: None });
        }
        let failure = real.view(service.as_str()).and_then(|view| real_failure(context.now, view));
        if let Some(why) = failure.or_else(|| (!allows_drills).then(|| format!("drills were disabled on {node}"))) {
            self.abort(context.now, why);
        }
    }

    /// Aborts the current drill on all hosts, unless it has ended on all of them.
    pub fn abort(&mut self, now: MonoTime, why: String) {
        let is_active = |ongoing: &&mut Ongoing| match ongoing.drill.stage {
            DrillStage::Failing | DrillStage::Recovering => true,
            DrillStage::Over => ongoing.waits_for_peers(),
            DrillStage::Broken(_) => false,
        };
        let Some(Ongoing { drill, .. }) = self.ongoing.as_mut().filter(is_active) else { return };
        drill.abort(now, why.clone());
        self.effects.push(DrillEffect::Ended {
            service: drill.plan.service.clone(),
            seen: drill.seen,
            aborted: Some(why),
        });
    }

    /// Archives a finished drill once peers have had time to report on it.
    pub fn archive_if_due(&mut self, now: MonoTime) {
        let Some(ongoing) = self.ongoing.as_ref().filter(|ongoing| !ongoing.drill.is_on()) else { return };
        let published_for = if ongoing.waits_for_peers() { RECOVERING_MAX + PUBLISHED_FOR } else { PUBLISHED_FOR };
        if now.since(ongoing.drill.since) >= published_for {
            self.archive(now);
        }
    }

    /// Aborts the drill if a host that was live at its start no longer is.
    pub fn update_members(&mut self, context: &mut Context<'_>, members: &[MemberView]) {
        let Some(Ongoing { drill, present, .. }) = &mut self.ongoing else { return };
        drill.registry.update_members(context, members.iter().map(MemberView::host).collect());
        let is_live = |host: &&HostId| members.iter().any(|member| member.node == **host && member.is_live());
        if let Some(gone) = present.iter().find(|host| !is_live(host)) {
            let why = format!("{gone} is no longer reachable");
            self.abort(context.now, why);
        }
    }

    /// Joins or follows a peer's drill. `None` withdraws the peer's status.
    pub fn receive(
        &mut self,
        context: &mut Context<'_>,
        host: &LocalHost<'_>,
        peer: HostId,
        status: Option<DrillStatus>,
    ) {
        self.announced.take_if(|(starter, ..)| *starter == peer);
        let Some(status) = status else { return };
        let is_known = self.current().is_some_and(|drill| drill.plan.number == status.number)
            || self.archived().any(|drill| drill.number == status.number);
        if let Some((plan, uid)) = status.plan.clone()
            && status.stage == DrillStage::Failing
            && !is_known
            && self.running().is_none()
            && host.allows_drills
        {
            // If the host that started the drill has crashed, its last status says "failing" until gossip forgets it.
            if !host.is_live(&peer) {
                self.announced = Some((peer, status, context.now));
                return;
            }
            self.begin(context, host, plan, (peer.clone(), uid));
        }
        let Some(ongoing) = self.ongoing.as_mut().filter(|ongoing| ongoing.drill.plan.number == status.number) else {
            return;
        };
        let stage = status.stage.clone();
        ongoing.peer_statuses.insert(peer, status);
        if let DrillStage::Broken(why) = stage {
            self.abort(context.now, why);
        }
    }

    /// Joins the announced drill if its starter has turned out to be live.
    pub fn join_announced(&mut self, context: &mut Context<'_>, host: &LocalHost<'_>) {
        self.announced.take_if(|(.., at)| context.now.since(*at) >= ANNOUNCED_FOR);
        if let Some((starter, status, _)) = self.announced.take_if(|(starter, ..)| host.is_live(starter)) {
            self.receive(context, host, starter, Some(status));
        }
    }

    /// The status to publish to peers.
    pub fn status(&self) -> Option<DrillStatus> {
        let Ongoing { drill, started, me, .. } = self.ongoing.as_ref()?;
        drill.status((started.0 == *me).then_some(started.1))
    }

    fn running(&self) -> Option<&Drill> {
        self.current().filter(|drill| drill.is_on())
    }

    fn begin(
        &mut self,
        context: &mut Context<'_>,
        host: &LocalHost<'_>,
        plan: DrillPlan,
        started: (HostId, Option<u32>),
    ) {
        self.archive(context.now);
        let (service, real) = (plan.service.clone(), host.registry);
        self.effects.push(DrillEffect::Began {
            service: service.clone(),
            by: started.0.clone(),
            hosts: plan.hosts.len(),
        });
        let mut drill = Drill::begin(context.now, plan, context.rng.next_u64(), host.settings.clone());
        drill.registry.update_members(context, host.members.iter().map(MemberView::host).collect());
        drill.registry.learn_from(context, real.services(), &service);
        if drill.plan.fail == Rate::ALL {
            // The drill simulates a dead service, whose refused connections are not tolerated.
            drill.registry.forget_steady_traffic(context, &service);
        }
        for (peer, incarnation, status) in real.peers().statuses() {
            drill.registry.receive_status(context, peer, incarnation, status.clone());
        }
        let (me, present) = (host.settings.me.clone(), real.peers().live().cloned().collect());
        self.ongoing = Some(Ongoing { drill, me, started, present, peer_statuses: BTreeMap::new() });
    }

    fn archive(&mut self, now: MonoTime) {
        self.archived.extend(self.ongoing.take().map(|ongoing| ongoing.final_summary(now)));
        if self.archived.len() > ARCHIVED_MAX {
            self.archived.pop_front();
        }
    }
}

impl Ongoing {
    /// Whether any peer is still failing calls or recovering.
    fn waits_for_peers(&self) -> bool {
        self.peer_statuses.values().any(|status| matches!(status.stage, DrillStage::Failing | DrillStage::Recovering))
    }

    /// The summary once no peer is waited for any more.
    fn final_summary(&self, now: MonoTime) -> DrillSummary {
        match self.summary(now) {
            summary @ DrillSummary { stage: DrillStage::Broken(_), .. } => summary,
            summary => DrillSummary { stage: DrillStage::Over, ..summary },
        }
    }

    fn summary(&self, now: MonoTime) -> DrillSummary {
        let Self { drill, me, started, present, peer_statuses } = self;
        let DrillPlan { number, service, fail, delay, lasting, hosts } = &drill.plan;
        let mut known: BTreeMap<&HostId, (bool, DrillCounts)> =
            peer_statuses.iter().map(|(host, status)| (host, (status.is_drilled, status.seen))).collect();
        known.insert(me, (drill.is_drilled, drill.seen));
        known.retain(|_, (is_drilled, seen)| *is_drilled || seen.opened.is_some());
        let host = |(host, (is_drilled, seen)): (&HostId, _)| HostSummary { node: host.to_string(), is_drilled, seen };
        DrillSummary {
            number: *number,
            service: service.to_string(),
            started_on: started.0.to_string(),
            uid: started.1,
            fail_ppm: fail.ppm(),
            delay: *delay,
            hosts_ppm: u32::try_from(hosts.len() as u64 * 1_000_000 / (present.len() as u64 + 1)).unwrap_or(u32::MAX),
            lasting: *lasting,
            began: Moment::before(now, now.since(drill.began)),
            stage: match &drill.stage {
                DrillStage::Over if self.waits_for_peers() => DrillStage::Recovering,
                stage => stage.clone(),
            },
            drilled: hosts.len() as u64,
            hosts: known.into_iter().map(host).collect(),
        }
    }
}

/// Most drills remembered: more services than are drilled each week.
const ARCHIVED_MAX: usize = 200;

/// How long an announced drill waits for a sign of life from its starter.
const ANNOUNCED_FOR: Duration = Duration::from_secs(5);

/// How long the result of a drill is published to peers.
const PUBLISHED_FOR: Duration = Duration::from_secs(60);
