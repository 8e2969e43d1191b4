//! Drills on this host. An operator starts one here or on a peer, `core/drill` runs it, and any real problem aborts it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use breaker_client::wire::{
    DRILL, DRILLED_MAX, Delayed, DrillHost, DrillReport, DrillState, Evidence, FRAME_MAX, Failure, FailureCode, Faults,
    Permit, Reason, Rejection, Response, State,
};
use rand::Rng;

use super::Asker;
use super::convert::answers;
use super::convert::encoding::{PAGE_RESERVE, millis, page};
use super::engine::Engine;
use super::history::Histories;
use crate::config::Drills as Allowed;
use crate::core::cluster::carriers::is_carrier;
use crate::core::digest::{FailureDigest, Liveness, PeerReport};
use crate::core::drill::{
    DELAY_MAX, DRILLED_NAME_MAX, Drill, DrillCounts, DrillPlan, DrillStage, DrillStatus, Injected, LASTING_MAX,
    RECOVERING_MAX, is_alias, mark, real_failure,
};
use crate::core::name::{HostId, ServiceName};
use crate::core::outcome::{Call, Outcome};
use crate::core::policy::Rate;
use crate::core::registry::Ask;
use crate::core::services::Context;
use crate::core::services::permits::{Holder, PermitId};
use crate::core::services::users::Caller;
use crate::core::time::{Moment, MonoTime};
use crate::mail::{GossipNews, MemberView, RaisedAlert};

/// The current drill and the finished ones.
#[derive(Debug, Default)]
pub(super) struct Drills {
    ongoing: Option<Ongoing>,
    /// Finished drills with their start times, oldest first.
    archived: VecDeque<(Moment, DrillReport)>,
    /// The latest drill that a peer has announced, until that peer is known to be live.
    announced: Option<(HostId, DrillStatus, MonoTime)>,
    /// The time of the last check for a weekly drill.
    checked_at: MonoTime,
}

#[derive(Debug)]
struct Ongoing {
    drill: Drill,
    /// The host and the user that started it.
    started: (HostId, Option<u32>),
    /// The peers that were live when it began.
    present: BTreeSet<HostId>,
    peer_statuses: BTreeMap<HostId, DrillStatus>,
}

/// Randomly picks the share `part` of the hosts that call a service and allow drills, and at least one.
fn draw_hosts(engine: &mut Engine, now: MonoTime, service: &ServiceName, part: Rate) -> BTreeSet<u32> {
    let callers = engine.registry.peers().callers(now, service);
    let callers = callers.filter(|caller| caller.rate > 0 && takes_part(engine, caller.host));
    let mut hosts: Vec<u32> = callers.map(|caller| mark(caller.host)).collect();
    hosts.push(mark(&engine.me()));
    let wanted = (hosts.len() as u64 * u64::from(part.ppm())).div_ceil(1_000_000);
    let wanted = usize::try_from(wanted).unwrap_or(DRILLED_MAX).min(DRILLED_MAX);
    let mut drawn = BTreeSet::new();
    while drawn.len() < wanted && !hosts.is_empty() {
        drawn.insert(hosts.swap_remove(engine.rng.next_u32() as usize % hosts.len()));
    }
    drawn
}

/// Whether a peer allows drills. An older agent does not say, and is assumed to.
fn takes_part(engine: &Engine, host: &HostId) -> bool {
    engine.members.peer(host).and_then(|peer| peer.agent.info()).is_none_or(|info| info.allows_drills)
}

impl Drills {
    /// Whether a service has had no drill for a week. An aborted drill is repeated the next day.
    fn is_due(&self, now: MonoTime, service: &ServiceName) -> bool {
        let last = self.archived.iter().rev().find(|(_, report)| report.service == service.as_str());
        last.is_none_or(|(began, report)| match report.state {
            DrillState::Broken { .. } => began.age(now) >= DAY / 2,
            DrillState::Failing | DrillState::Recovering | DrillState::Over => began.age(now) >= DAY * 13 / 2,
        })
    }

    pub(super) fn ongoing(&mut self) -> Option<&mut Drill> {
        self.ongoing.as_mut().map(|ongoing| &mut ongoing.drill)
    }

    /// Hands the drill's alerts to gossip. The state plane repairs those that find no room.
    pub(super) fn push_alerts(&mut self, engine: &Engine, at: MonoTime) {
        for alert in self.ongoing().map(Drill::alerts).unwrap_or_default() {
            engine.outlets.alerts.try_send(RaisedAlert { alert, at }).ok();
        }
    }

    /// Starts a drill at an operator's request.
    pub(super) fn start(
        &mut self,
        engine: &mut Engine,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        faults: Faults,
    ) -> Result<Response, Failure> {
        let uid = engine.operator(asker)?;
        let service = answers::name(service)?;
        self.plan(engine, now, service, faults, Some(uid)).map_err(|text| {
            let text = format!("no drill: {text}");
            answers::failure(FailureCode::InvalidArgument, text)
        })?;
        engine.publish_soon();
        Ok(self.list(engine, now))
    }

    /// Aborts the current drill on all hosts.
    pub(super) fn end(&mut self, engine: &mut Engine, now: MonoTime, asker: Asker<'_>) -> Result<Response, Failure> {
        let uid = engine.operator(asker)?;
        self.break_off(engine, now, format!("user {uid} ended it on {}", engine.identity.node));
        Ok(self.list(engine, now))
    }

    /// Starts a weekly drill if one is configured and due. One of the hosts that call the service starts it, after the
    /// service's quietest hour of the day.
    pub(super) fn start_weekly(&mut self, engine: &mut Engine, now: MonoTime, histories: &Histories) {
        let is_busy = self.ongoing.is_some();
        if engine.config.drills.value != Allowed::Weekly || is_busy || now < self.checked_at + CHECK_EVERY {
            return;
        }
        self.checked_at = now;
        let me = engine.me();
        let is_due = |service: &ServiceName| {
            let callers = engine.registry.peers().callers(now, service);
            let callers = callers.filter(|caller| caller.rate > 0 && takes_part(engine, caller.host));
            let others: Vec<HostId> = callers.map(|caller| caller.host.clone()).collect();
            self.is_due(now, service)
                && histories.was_quiet(engine, now, service)
                && is_carrier(1, service.as_str(), &me, &others)
        };
        let due = engine.config.names().filter_map(|name| ServiceName::parse(name).ok()).find(is_due);
        let Some(service) = due else { return };
        let faults = Faults { fail_ppm: 1_000_000, delay_ms: 0, hosts_ppm: 100_000, for_ms: 30_000 };
        if let Err(why) = self.plan(engine, now, service.clone(), faults, None) {
            tracing::warn!(%service, why, "no weekly drill");
        }
    }

    /// The last drills, the newest first.
    pub(super) fn list(&self, engine: &Engine, now: MonoTime) -> Response {
        let archived = self.finished(now);
        let me = engine.me();
        let ongoing = self.ongoing.iter().map(|ongoing| ongoing.report(now, &me));
        Response::Drills(page(ongoing.chain(archived), FRAME_MAX - PAGE_RESERVE, SHOWN_MAX).0)
    }

    /// The drills to save, newest first. One that is still running is saved as ended by the restart.
    pub(super) fn saved(&self, engine: &Engine, now: MonoTime) -> Vec<DrillReport> {
        let current = self.ongoing.iter().map(|ongoing| {
            let report = ongoing.final_report(now, &engine.me());
            let why = format!("the agent on {} stopped", engine.identity.node);
            if ongoing.drill.is_on() { DrillReport { state: DrillState::Broken { why }, ..report } } else { report }
        });
        current.chain(self.finished(now)).collect()
    }

    /// The finished drills, newest first.
    fn finished(&self, now: MonoTime) -> Vec<DrillReport> {
        let archived = self.archived.iter().rev();
        archived.map(|(began, report)| DrillReport { ago_ms: millis(began.age(now)), ..report.clone() }).collect()
    }

    /// Restores drills that were saved `away` ago.
    pub(super) fn restore(&mut self, drills: Vec<DrillReport>, away: Duration) {
        let began = |drill: &DrillReport| Moment::before(MonoTime::START, away + Duration::from_millis(drill.ago_ms));
        self.archived = drills.into_iter().take(FINISHED_MAX).rev().map(|drill| (began(&drill), drill)).collect();
    }

    /// Validates and begins a drill, or returns why it is not allowed.
    fn plan(
        &mut self,
        engine: &mut Engine,
        now: MonoTime,
        service: ServiceName,
        faults: Faults,
        uid: Option<u32>,
    ) -> Result<(), String> {
        let Faults { fail_ppm, delay_ms, hosts_ppm, for_ms } = faults;
        let (delay, lasting) = (Duration::from_millis(delay_ms), Duration::from_millis(for_ms));
        let rate = |ppm| Rate::from_ppm(ppm).ok_or("a part of the calls or hosts is at most 100 %");
        let (fail, hosts) = (rate(fail_ppm)?, rate(hosts_ppm)?);
        if engine.config.drills.value == Allowed::Off {
            return Err("this agent's configuration has to allow them (drills: on)".to_owned());
        }
        if (fail.ppm(), delay) == (0, Duration::ZERO) || hosts.ppm() == 0 {
            return Err("some calls must fail, or take longer, on some hosts".to_owned());
        }
        if delay > DELAY_MAX || lasting.is_zero() || lasting > LASTING_MAX {
            return Err(format!("it lasts {LASTING_MAX:?} at most, and calls take {DELAY_MAX:?} longer at most"));
        }
        if service.as_str().len() > DRILLED_NAME_MAX {
            return Err(format!("the service's name has more than {DRILLED_NAME_MAX} bytes"));
        }
        if let Some(Ongoing { drill, .. }) = self.ongoing.as_ref().filter(|ongoing| ongoing.drill.is_on()) {
            return Err(format!("one of {} is going on", drill.plan.service));
        }
        let view = engine.services().view(service.as_str());
        let view = view.ok_or_else(|| format!("nobody on this host has called {service} yet"))?;
        if let Some(why) = real_failure(now, view) {
            return Err(why);
        }
        let hosts = draw_hosts(engine, now, &service, hosts);
        let plan = DrillPlan { number: engine.rng.next_u32(), service, fail, delay, lasting, hosts };
        self.begin(engine, now, plan, engine.me(), uid);
        Ok(())
    }

    fn begin(&mut self, engine: &mut Engine, now: MonoTime, plan: DrillPlan, host: HostId, uid: Option<u32>) {
        self.archive(engine, now);
        let settings = engine.cluster_settings();
        tracing::warn!(service = %plan.service, by = %host, hosts = plan.hosts.len(), "a drill begins");
        let mut drill = Drill::begin(now, plan, engine.rng.next_u64(), settings);
        let (members, real, config) = (engine.members.views(), &engine.registry, &engine.config);
        let service = drill.plan.service.clone();
        let context = &mut Context { now, caller: Caller::Nobody, rng: &mut engine.rng, policies: &**config };
        let services = &mut drill.registry;
        services.update_members(context, members);
        services.learn_from(context, real.services(), &service);
        real.peers().statuses().for_each(|(host, incarnation, status)| {
            services.receive_status(context, host, incarnation, status.clone())
        });
        engine.registry.invalidate_decision(drill.plan.service.as_str());
        let present = engine.registry.peers().live().cloned().collect();
        self.ongoing = Some(Ongoing { drill, started: (host, uid), present, peer_statuses: BTreeMap::new() });
    }

    /// Handles the drill's deadlines, and aborts it if the service has a real problem.
    pub(super) fn advance(&mut self, engine: &mut Engine, now: MonoTime) {
        let Some(drill) = self.ongoing() else { return };
        if !drill.is_on() {
            return;
        }
        drill.advance(&mut engine.context(now).1);
        let (is_over, service) = (!drill.is_on(), drill.plan.service.clone());
        let real = engine.services().view(service.as_str()).and_then(|view| real_failure(now, view));
        let is_off = engine.config.drills.value == Allowed::Off;
        match real.or_else(|| is_off.then(|| format!("drills were switched off on {}", engine.identity.node))) {
            _ if is_over => self.over(engine),
            Some(why) => self.break_off(engine, now, why),
            None => {}
        }
    }

    fn break_off(&mut self, engine: &mut Engine, now: MonoTime, why: String) {
        let ends = |ongoing: &&mut Ongoing| match ongoing.drill.stage {
            DrillStage::Failing | DrillStage::Recovering => true,
            DrillStage::Over => ongoing.waits_for_others(),
            DrillStage::Broken(_) => false,
        };
        let Some(Ongoing { drill, .. }) = self.ongoing.as_mut().filter(ends) else { return };
        tracing::warn!(service = %drill.plan.service, why, "the drill is ended early");
        drill.break_off(now, why);
        self.over(engine);
    }

    /// Returns to normal handling of calls.
    fn over(&mut self, engine: &mut Engine) {
        if let Some(Ongoing { drill, .. }) = &self.ongoing {
            tracing::info!(service = %drill.plan.service, seen = ?drill.seen, "the drill is over");
            engine.registry.invalidate_decision(drill.plan.service.as_str());
            engine.publish_soon();
        }
    }

    pub(super) fn deadline(&self) -> Option<MonoTime> {
        self.ongoing.as_ref().and_then(|ongoing| ongoing.drill.deadline())
    }

    /// Archives a finished drill once peers have had time to report on it.
    pub(super) fn archive_if_due(&mut self, engine: &Engine, now: MonoTime) {
        let ongoing = self.ongoing.as_ref();
        let ended = ongoing.filter(|ongoing| !ongoing.drill.is_on()).map(|ongoing| ongoing.drill.since);
        let waits = ongoing.is_some_and(|ongoing| ongoing.waits_for_others());
        let published_for = if waits { RECOVERING_MAX + PUBLISHED_FOR } else { PUBLISHED_FOR };
        if ended.is_some_and(|ended| now.since(ended) >= published_for) {
            self.archive(engine, now);
        }
    }

    fn archive(&mut self, engine: &Engine, now: MonoTime) {
        let Some(ongoing) = self.ongoing.take() else { return };
        let began = Moment::before(now, now.since(ongoing.drill.began));
        self.archived.push_back((began, ongoing.final_report(now, &engine.me())));
        while self.archived.len() > FINISHED_MAX {
            self.archived.pop_front();
        }
    }

    /// Applies the drill to the answer to an acquire: the call may be delayed, failed or refused.
    pub(super) fn intercept(
        &mut self,
        engine: &mut Engine,
        now: MonoTime,
        asker: Asker<'_>,
        version: Option<u16>,
        service: &str,
        response: Response,
    ) -> Response {
        let (Response::Granted(Permit { id: Some(id), timeout_us: given, .. }), Some(Ongoing { drill, .. })) =
            (&response, &mut self.ongoing)
        else {
            return response;
        };
        if !drill.asks(service) {
            return response;
        }
        let holder = match asker.connection {
            Some(connection) => Holder::Connection(connection.0),
            None => Holder::User(asker.uid.unwrap_or_default()),
        };
        let timeout = given.map(Duration::from_micros);
        // A client that picks its own calls has used the real share, not the drill's.
        let ask = Ask { service, holder, timeout, is_picked: false };
        let can_wait = version.is_some_and(|version| version >= DELAYED_SINCE);
        let permit = PermitId::from_u64(*id);
        let context = &mut engine.context_for(now, asker.caller()).1;
        let met = drill.meet(context, ask, can_wait, permit);
        let (wait, rejection) = match met {
            Injected::Goes(wait) => (wait, None),
            Injected::Fails(wait) => (wait, Some(failed(service))),
            Injected::Refused(rejected) => {
                let opening = drill.registry.services().opening_view(now, rejected.service.as_str());
                let rejection = answers::rejection(&rejected, opening.as_ref());
                let text = format!("a drill is going on, and so {}", rejection.reason.text);
                let reason = Reason { code: DRILL.to_owned(), text };
                (Duration::ZERO, Some(Rejection { reason, ..rejection }))
            }
        };
        if rejection.is_some() {
            let (registry, mut context) = engine.context_for(now, asker.caller());
            registry.report(&mut context, permit, &Call::of(Outcome::Cancelled)).ok();
        }
        match (rejection, response) {
            (Some(rejection), _) if wait.is_zero() || !can_wait => Response::Rejected(rejection),
            (Some(rejection), _) => Response::Delayed(delayed(wait, Err(rejection))),
            (None, Response::Granted(permit)) if !wait.is_zero() => Response::Delayed(delayed(wait, Ok(permit))),
            (None, response) => response,
        }
    }

    /// Whether calls to a service need a permit, so that the drill can intercept them.
    pub(super) fn is_drilled(&self, service: &str) -> bool {
        self.ongoing.as_ref().is_some_and(|ongoing| ongoing.drill.asks(service))
    }

    /// Passes gossip news to the drill. Returns the news unless it concerns only drills.
    pub(super) fn receive(&mut self, engine: &mut Engine, now: MonoTime, news: GossipNews) -> Option<GossipNews> {
        if let GossipNews::Drill { host, status } = news {
            self.announced.take_if(|(starter, ..)| *starter == host);
            if let Some(status) = status {
                self.receive_status(engine, now, host, *status);
            }
            return None;
        }
        let is_of_drill = match &news {
            GossipNews::Report { peer_report, .. } => is_alias(&peer_report.digest.service),
            GossipNews::Withdrawn { service, .. } => is_alias(service),
            _ => false,
        };
        let Some(Ongoing { drill, present, .. }) = &mut self.ongoing else {
            return (!is_of_drill).then_some(news);
        };
        forward(&mut engine.context(now).1, drill, &news);
        if let GossipNews::Members(members) = &news {
            let is_live = |host: &&HostId| {
                members.iter().any(|member| member.node == **host && member.liveness == Liveness::Live)
            };
            if let Some(gone) = present.iter().find(|host| !is_live(host)) {
                let why = format!("{gone} is not heard any more");
                self.break_off(engine, now, why);
            }
        }
        (!is_of_drill).then_some(news)
    }

    /// Begins the announced drill if its starter has turned out to be live.
    pub(super) fn begin_announced(&mut self, engine: &mut Engine, now: MonoTime) {
        self.announced.take_if(|(.., at)| now.since(*at) >= ANNOUNCED_FOR);
        if let Some((host, status, _)) = self.announced.take_if(|(host, ..)| is_live(engine, host)) {
            self.receive_status(engine, now, host, status);
        }
    }

    fn receive_status(&mut self, engine: &mut Engine, now: MonoTime, host: HostId, status: DrillStatus) {
        let number = |ongoing: &Ongoing| ongoing.drill.plan.number;
        let is_known = self.ongoing.as_ref().is_some_and(|ongoing| number(ongoing) == status.number)
            || self.archived.iter().any(|(_, report)| report.number == status.number);
        let is_busy = self.ongoing.as_ref().is_some_and(|ongoing| ongoing.drill.is_on());
        if let Some((plan, uid)) = status.plan.clone()
            && status.stage == DrillStage::Failing
            && !is_known
            && !is_busy
            && engine.config.drills.value != Allowed::Off
        {
            // The last value of a starter that crashed says "failing" until gossip forgets it.
            if !is_live(engine, &host) {
                self.announced = Some((host, status, now));
                return;
            }
            self.begin(engine, now, plan, host.clone(), uid);
            engine.publish_soon();
        }
        let Some(ongoing) = self.ongoing.as_mut().filter(|ongoing| number(ongoing) == status.number) else {
            return;
        };
        let broken = match &status.stage {
            DrillStage::Broken(why) => Some(why.clone()),
            DrillStage::Failing | DrillStage::Recovering | DrillStage::Over => None,
        };
        ongoing.peer_statuses.insert(host, status);
        if let Some(why) = broken {
            self.break_off(engine, now, why);
        }
    }

    /// The drill status to publish to peers.
    pub(super) fn status(&self, engine: &Engine) -> Option<DrillStatus> {
        let Ongoing { drill, started, .. } = self.ongoing.as_ref()?;
        drill.status((started.0 == engine.me()).then_some(started.1))
    }

    /// The failure digests of the drill's registry, to publish to peers.
    pub(super) fn digests(&mut self, now: MonoTime) -> Vec<FailureDigest> {
        self.ongoing.as_mut().map(|ongoing| ongoing.drill.digests(now, DIGESTS_MAX)).unwrap_or_default()
    }
}

impl Ongoing {
    /// Whether any peer is still failing calls or recovering.
    fn waits_for_others(&self) -> bool {
        self.peer_statuses.values().any(|status| matches!(status.stage, DrillStage::Failing | DrillStage::Recovering))
    }

    /// The report once no peer is waited for any more.
    fn final_report(&self, now: MonoTime, me: &HostId) -> DrillReport {
        let report = self.report(now, me);
        if matches!(report.state, DrillState::Broken { .. }) {
            report
        } else {
            DrillReport { state: DrillState::Over, ..report }
        }
    }

    fn report(&self, now: MonoTime, me: &HostId) -> DrillReport {
        let Self { drill, started, peer_statuses, .. } = self;
        let DrillPlan { number, service, fail, delay, lasting, hosts } = &drill.plan;
        let part = hosts.len() as u64 * 1_000_000 / (self.present.len() as u64 + 1);
        let mut known: BTreeMap<&HostId, (bool, DrillCounts)> =
            peer_statuses.iter().map(|(host, status)| (host, (status.is_drilled, status.seen))).collect();
        if drill.is_drilled || drill.seen.opened.is_some() {
            known.insert(me, (drill.is_drilled, drill.seen));
        }
        known.retain(|_, (is_drilled, seen)| *is_drilled || seen.opened.is_some());
        DrillReport {
            number: *number,
            service: service.to_string(),
            started_on: started.0.to_string(),
            uid: started.1,
            faults: Faults {
                fail_ppm: fail.ppm(),
                delay_ms: millis(*delay),
                hosts_ppm: u32::try_from(part).unwrap_or(u32::MAX),
                for_ms: millis(*lasting),
            },
            ago_ms: millis(now.since(drill.began)),
            state: match &drill.stage {
                DrillStage::Failing => DrillState::Failing,
                DrillStage::Over if self.waits_for_others() => DrillState::Recovering,
                DrillStage::Recovering => DrillState::Recovering,
                DrillStage::Over => DrillState::Over,
                DrillStage::Broken(why) => DrillState::Broken { why: why.clone() },
            },
            drilled: hosts.len() as u64,
            hosts: known
                .into_iter()
                .map(|(host, (is_drilled, DrillCounts { calls, failed, refused, opened, back }))| DrillHost {
                    node: host.to_string(),
                    is_drilled,
                    calls,
                    failed,
                    refused,
                    opened_ms: opened.map(millis),
                    back_ms: back.map(millis),
                })
                .collect(),
        }
    }
}

fn is_live(engine: &Engine, host: &HostId) -> bool {
    engine.members.peer(host).is_some_and(|peer| peer.liveness == Liveness::Live)
}

/// Forwards gossip news to the drill's registry.
fn forward(context: &mut Context<'_>, drill: &mut Drill, news: &GossipNews) {
    let meant = |name: &ServiceName| drill.plan.meant_by(name);
    match news {
        GossipNews::Report { peer_report, way } => {
            if let Some(service) = meant(&peer_report.digest.service) {
                let mut peer_report: PeerReport = (**peer_report).clone();
                peer_report.digest.service = service;
                drill.registry.receive(context, &peer_report, *way);
            }
        }
        GossipNews::Withdrawn { host, service } => {
            if let Some(service) = meant(service) {
                drill.registry.withdrawn(context, host, &service);
            }
        }
        GossipNews::Status { host, incarnation, status } => {
            drill.registry.receive_status(context, host, *incarnation, status.clone());
        }
        GossipNews::Members(members) => {
            drill.registry.update_members(context, members.iter().map(MemberView::host).collect());
        }
        _ => {}
    }
}

fn delayed(wait: Duration, answer: Result<Permit, Rejection>) -> Delayed {
    Delayed { wait_us: super::convert::encoding::micros(wait), answer }
}

/// An injected failure. It is sent as a rejection, the only error that every application understands.
fn failed(service: &str) -> Rejection {
    Rejection {
        service: service.to_owned(),
        state: State::Closed,
        reason: Reason { code: DRILL.to_owned(), text: "a drill has this call fail".to_owned() },
        evidence: Evidence::Operator,
        retry_after_ms: None,
        number: None,
        judged: None,
    }
}

/// Most drills remembered: more services than are drilled each week.
const FINISHED_MAX: usize = 200;

/// How long an announced drill waits for a sign of life from its starter.
const ANNOUNCED_FOR: Duration = Duration::from_secs(5);

/// Most drills shown.
const SHOWN_MAX: usize = 20;

/// How often to check whether a weekly drill is due.
const CHECK_EVERY: Duration = Duration::from_secs(60);

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// How long the result of a drill is published to peers.
const PUBLISHED_FOR: Duration = Duration::from_secs(60);

/// Most failure digests published for a drill.
const DIGESTS_MAX: usize = 32;

/// The first protocol version with `Response::Delayed`.
const DELAYED_SINCE: u16 = 13;
