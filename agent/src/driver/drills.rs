//! Drills on this host: begun by an operator here or at a peer, carried out in `core/drill`, ended when anything real happens.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use breaker_client::wire::{
    DRILL, DRILLED_MAX, Delayed, DrillHost, DrillReport, DrillState, Evidence, FRAME_MAX, Failure, FailureCode, Faults,
    Permit, Reason, Rejection, Response, State,
};
use rand::Rng;

use super::status::PAGE_RESERVE;
use super::words::{millis, page};
use super::{Asker, Driver, answers, cluster};
use crate::config::Drills as Allowed;
use crate::core::cluster::carriers::is_carrier;
use crate::core::digest::{FailureDigest, Liveness, Testimony};
use crate::core::drill::{
    DELAY_MAX, DRILLED_NAME_MAX, Drill, DrillCounts, DrillPlan, DrillStage, DrillStatus, Injected, LASTING_MAX,
    RECOVERING_MAX, is_alias, mark, trouble,
};
use crate::core::guards::Guards;
use crate::core::name::{HostId, ServiceName};
use crate::core::outcome::{Call, Outcome};
use crate::core::policy::Rate;
use crate::core::registry::Ask;
use crate::core::services::Turn;
use crate::core::services::permits::{Holder, PermitId};
use crate::core::services::users::Caller;
use crate::core::time::{Moment, MonoTime};
use crate::mail::{GossipNews, MemberView, RaisedAlert};

/// The drill that is going on, and those that are over.
#[derive(Debug, Default)]
pub(super) struct Drills {
    ongoing: Option<Ongoing>,
    /// The last at the end, and when each began.
    past: VecDeque<(Moment, DrillReport)>,
    /// When it was last looked whether one is due.
    looked: MonoTime,
}

#[derive(Debug)]
struct Ongoing {
    drill: Drill,
    /// The host where it was started, and the user who did.
    started: (HostId, Option<u32>),
    /// Who was heard when it began.
    present: BTreeSet<HostId>,
    told: BTreeMap<HostId, DrillStatus>,
}

impl Driver {
    /// Has calls fail on purpose.
    pub(super) fn start_drill(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        faults: Faults,
    ) -> Result<Response, Failure> {
        let uid = self.operator(asker)?;
        let service = answers::name(service)?;
        self.plan_drill(now, service, faults, Some(uid)).map_err(|text| {
            let text = format!("no drill: {text}");
            answers::failure(FailureCode::InvalidArgument, text)
        })?;
        self.publish_soon();
        Ok(self.drills(now))
    }

    /// Ends the drill that is going on, on all hosts.
    pub(super) fn end_drill(&mut self, now: MonoTime, asker: Asker<'_>) -> Result<Response, Failure> {
        let uid = self.operator(asker)?;
        self.break_off(now, format!("user {uid} ended it on {}", self.identity.node));
        Ok(self.drills(now))
    }

    /// Starts the drill that is due where the configuration wants one a week: after the quietest hour of a service's day, by one of
    /// the hosts that call it.
    pub(super) fn start_weekly_drill(&mut self, now: MonoTime) {
        let is_busy = self.drills.ongoing.is_some();
        if self.config.drills.value != Allowed::Weekly || is_busy || now < self.drills.looked + LOOK_EVERY {
            return;
        }
        self.drills.looked = now;
        let me = HostId::new(&self.identity.node);
        let is_due = |service: &ServiceName| {
            let callers = self.registry.peers().callers(now, service);
            let others: Vec<HostId> =
                callers.filter(|caller| caller.rate > 0).map(|caller| caller.host.clone()).collect();
            self.drills.is_due(now, service)
                && self.was_quiet(now, service)
                && is_carrier(1, service.as_str(), &me, &others)
        };
        let due = self.config.names().filter_map(|name| ServiceName::parse(name).ok()).find(is_due);
        let Some(service) = due else { return };
        let faults = Faults { fail_ppm: 1_000_000, delay_ms: 0, hosts_ppm: 100_000, for_ms: 30_000 };
        if let Err(why) = self.plan_drill(now, service.clone(), faults, None) {
            tracing::warn!(%service, why, "no weekly drill");
        }
    }

    /// The last drills, the newest first.
    pub(super) fn drills(&self, now: MonoTime) -> Response {
        let past = self.past_drills(now);
        let me = HostId::new(&self.identity.node);
        let ongoing = self.drills.ongoing.iter().map(|ongoing| ongoing.report(now, &me));
        Response::Drills(page(ongoing.chain(past), FRAME_MAX - PAGE_RESERVE, SHOWN_MAX).0)
    }

    /// Those that are over, to be remembered.
    pub(super) fn past_drills(&self, now: MonoTime) -> Vec<DrillReport> {
        let past = self.drills.past.iter().rev();
        past.map(|(began, report)| DrillReport { ago_ms: millis(began.age(now)), ..report.clone() }).collect()
    }

    /// Knows again what a former life has seen, which ended so long ago.
    pub(super) fn restore_drills(&mut self, drills: Vec<DrillReport>, away: Duration) {
        let began = |drill: &DrillReport| Moment::before(MonoTime::START, away + Duration::from_millis(drill.ago_ms));
        self.drills.past = drills.into_iter().take(PAST_MAX).rev().map(|drill| (began(&drill), drill)).collect();
    }

    /// Begins a drill as it is asked for; why not, if it may not be.
    fn plan_drill(
        &mut self,
        now: MonoTime,
        service: ServiceName,
        faults: Faults,
        uid: Option<u32>,
    ) -> Result<(), String> {
        let Faults { fail_ppm, delay_ms, hosts_ppm, for_ms } = faults;
        let (delay, lasting) = (Duration::from_millis(delay_ms), Duration::from_millis(for_ms));
        let rate = |ppm| Rate::from_ppm(ppm).ok_or("a part of the calls or hosts is at most 100 %");
        let (fail, hosts) = (rate(fail_ppm)?, rate(hosts_ppm)?);
        if self.config.drills.value == Allowed::Off {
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
        if let Some(Ongoing { drill, .. }) = self.drills.ongoing.as_ref().filter(|ongoing| ongoing.drill.is_on()) {
            return Err(format!("one of {} is going on", drill.plan.service));
        }
        let view = self.registry.services().view(service.as_str());
        let view = view.ok_or_else(|| format!("nobody on this host has called {service} yet"))?;
        if let Some(why) = trouble(now, view) {
            return Err(why);
        }
        let hosts = self.draw_hosts(now, &service, hosts);
        let plan = DrillPlan { number: self.rng.next_u32(), service, fail, delay, lasting, hosts };
        self.begin_drill(now, plan, (HostId::new(&self.identity.node), uid));
        Ok(())
    }

    /// So many of the hosts that call a service, one at least.
    fn draw_hosts(&mut self, now: MonoTime, service: &ServiceName, part: Rate) -> BTreeSet<u32> {
        let callers = self.registry.peers().callers(now, service);
        let mut hosts: Vec<u32> = callers.filter(|caller| caller.rate > 0).map(|caller| mark(caller.host)).collect();
        hosts.push(mark(&HostId::new(&self.identity.node)));
        let wanted = (hosts.len() as u64 * u64::from(part.ppm())).div_ceil(1_000_000);
        let wanted = usize::try_from(wanted).unwrap_or(DRILLED_MAX).min(DRILLED_MAX);
        let mut drawn = BTreeSet::new();
        while drawn.len() < wanted && !hosts.is_empty() {
            drawn.insert(hosts.swap_remove(self.rng.next_u32() as usize % hosts.len()));
        }
        drawn
    }

    fn begin_drill(&mut self, now: MonoTime, plan: DrillPlan, started: (HostId, Option<u32>)) {
        self.forget_drill(now);
        let settings = cluster::settings(&self.config, &self.identity, self.peers.health(), Guards::ON);
        tracing::warn!(service = %plan.service, by = %started.0, hosts = plan.hosts.len(), "a drill begins");
        let mut drill = Drill::begin(now, plan, self.rng.next_u64(), settings);
        let (members, real, config) = (self.peers.views(), &self.registry, &self.config);
        let service = drill.plan.service.clone();
        let turn = &mut Turn { now, caller: Caller::Nobody, rng: &mut self.rng, rulings: &**config };
        let services = &mut drill.engine;
        services.hosts_are(turn, members);
        services.learn_from(turn, real.services(), &service);
        real.peers()
            .words()
            .for_each(|(host, incarnation, word)| services.host_said(turn, host, incarnation, word.clone()));
        self.registry.decide_anew(drill.plan.service.as_str());
        let present = self.registry.peers().live().cloned().collect();
        self.drills.ongoing = Some(Ongoing { drill, started, present, told: BTreeMap::new() });
    }

    /// Does what is due of a drill, and ends it when anything real happens.
    pub(super) fn advance_drill(&mut self, now: MonoTime) {
        let Some((Ongoing { drill, .. }, mut turn)) = self.drill_turn(now, Caller::Nobody) else { return };
        if !drill.is_on() {
            return;
        }
        drill.advance(&mut turn);
        let (is_over, service) = (!drill.is_on(), drill.plan.service.clone());
        let real = self.registry.services().view(service.as_str()).and_then(|view| trouble(now, view));
        match real {
            Some(why) => self.break_off(now, why),
            None if is_over => self.drill_over(),
            None => {}
        }
    }

    /// The drill that is going on, and what it needs for whatever happens to it.
    fn drill_turn(&mut self, now: MonoTime, caller: Caller) -> Option<(&mut Ongoing, Turn<'_>)> {
        let Self { drills, rng, config, .. } = self;
        Some((drills.ongoing.as_mut()?, Turn { now, caller, rng, rulings: &**config }))
    }

    fn break_off(&mut self, now: MonoTime, why: String) {
        let ends = |ongoing: &&mut Ongoing| match ongoing.drill.stage {
            DrillStage::Failing | DrillStage::Recovering => true,
            DrillStage::Over => ongoing.waits_for_others(),
            DrillStage::Broken(_) => false,
        };
        let Some(Ongoing { drill, .. }) = self.drills.ongoing.as_mut().filter(ends) else { return };
        tracing::warn!(service = %drill.plan.service, why, "the drill is ended early");
        drill.break_off(now, why);
        self.drill_over();
    }

    /// Calls are dealt with as before.
    fn drill_over(&mut self) {
        if let Some(Ongoing { drill, .. }) = &self.drills.ongoing {
            tracing::info!(service = %drill.plan.service, seen = ?drill.seen, "the drill is over");
            self.registry.decide_anew(drill.plan.service.as_str());
            self.publish_soon();
        }
    }

    /// When a drill has something to do next.
    pub(super) fn drill_deadline(&self) -> Option<MonoTime> {
        self.drills.ongoing.as_ref().and_then(|ongoing| ongoing.drill.deadline())
    }

    /// Puts a drill that is over among those of the past, once others have had time to tell of it.
    pub(super) fn file_drill(&mut self, now: MonoTime) {
        let ongoing = self.drills.ongoing.as_ref();
        let ended = ongoing.filter(|ongoing| !ongoing.drill.is_on()).map(|ongoing| ongoing.drill.since);
        let waits = ongoing.is_some_and(|ongoing| ongoing.waits_for_others());
        let told_for = if waits { RECOVERING_MAX + TOLD_FOR } else { TOLD_FOR };
        if ended.is_some_and(|ended| now.since(ended) >= told_for) {
            self.forget_drill(now);
        }
    }

    fn forget_drill(&mut self, now: MonoTime) {
        let Some(ongoing) = self.drills.ongoing.take() else { return };
        let began = Moment::before(now, now.since(ongoing.drill.began));
        let mut report = ongoing.report(now, &HostId::new(&self.identity.node));
        if !matches!(report.state, DrillState::Broken { .. }) {
            report.state = DrillState::Over;
        }
        self.drills.past.push_back((began, report));
        while self.drills.past.len() > PAST_MAX {
            self.drills.past.pop_front();
        }
    }

    /// What the drill makes of the answer to an acquire.
    pub(super) fn drilled(&mut self, now: MonoTime, asker: Asker<'_>, service: &str, response: Response) -> Response {
        let Self { drills, rng, config, connections, .. } = self;
        let (Response::Granted(Permit { id: Some(id), timeout_us: given, .. }), Some(Ongoing { drill, .. })) =
            (&response, &mut drills.ongoing)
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
        // A client that picks has done so by the share that really goes.
        let ask = Ask { service, holder, timeout, is_picked: false };
        let connection = asker.connection.and_then(|connection| connections.get(&connection));
        let can_wait = connection.is_some_and(|connection| connection.version >= DELAYED_SINCE);
        let permit = PermitId::from_u64(*id);
        let turn = &mut Turn { now, caller: asker.caller(), rng, rulings: &**config };
        let met = drill.meet(turn, ask, can_wait, permit);
        let (wait, rejection) = match met {
            Injected::Goes(wait) => (wait, None),
            Injected::Fails(wait) => (wait, Some(failed(service))),
            Injected::Refused(rejected) => {
                let place = drill.engine.services().opening_view(now, rejected.service.as_str());
                let rejection = answers::rejection(&rejected, place.as_ref());
                let text = format!("a drill is going on, and so {}", rejection.reason.text);
                let reason = Reason { code: DRILL.to_owned(), text };
                (Duration::ZERO, Some(Rejection { reason, ..rejection }))
            }
        };
        if rejection.is_some() {
            let (registry, mut turn) = self.turn_of(now, asker.caller());
            registry.report(&mut turn, permit, &Call::of(Outcome::Cancelled)).ok();
        }
        match (rejection, response) {
            (Some(rejection), _) if wait.is_zero() || !can_wait => Response::Rejected(rejection),
            (Some(rejection), _) => Response::Delayed(delayed(wait, Err(rejection))),
            (None, Response::Granted(permit)) if !wait.is_zero() => Response::Delayed(delayed(wait, Ok(permit))),
            (None, response) => response,
        }
    }

    /// Tells the drill of a call that had a permit; what it was without the drill.
    pub(super) fn ended_in_drill(
        &mut self,
        (now, asker): (MonoTime, Asker<'_>),
        (permit, service): (PermitId, &str),
        (call, out): (&Call, Duration),
    ) -> Option<(Call, Duration)> {
        let (ongoing, mut turn) = self.drill_turn(now, asker.caller())?;
        Some(ongoing.drill.ended(&mut turn, permit, service, call, out))
    }

    /// Tells the drill of calls without a permit.
    pub(super) fn unasked_in_drill(&mut self, now: MonoTime, asker: Asker<'_>, told: (&str, &Call, u32)) {
        if let Some((ongoing, mut turn)) = self.drill_turn(now, asker.caller()) {
            ongoing.drill.unasked(&mut turn, told.0, told.1, told.2);
        }
    }

    /// Whether calls to a service have to ask, because a drill is to have its way with them.
    pub(super) fn is_drilled(&self, service: &str) -> bool {
        self.drills.ongoing.as_ref().is_some_and(|ongoing| ongoing.drill.asks(service))
    }

    /// News that are about drills alone do not come back. Others also concern the engine of a drill.
    pub(super) fn hear_of_drills(&mut self, now: MonoTime, news: GossipNews) -> Option<GossipNews> {
        if let GossipNews::Drill { host, word } = news {
            if let Some(word) = word {
                self.hear_drill(now, host, *word);
            }
            return None;
        }
        let is_of_drill = match &news {
            GossipNews::Heard { testimony, .. } => is_alias(&testimony.digest.service),
            GossipNews::Withdrawn { service, .. } => is_alias(service),
            _ => false,
        };
        let Some((Ongoing { drill, present, .. }, mut turn)) = self.drill_turn(now, Caller::Nobody) else {
            return (!is_of_drill).then_some(news);
        };
        tell(&mut turn, drill, &news);
        if let GossipNews::Members(members) = &news {
            let is_live = |host: &&HostId| {
                members.iter().any(|member| member.node == **host && member.liveness == Liveness::Live)
            };
            if let Some(gone) = present.iter().find(|host| !is_live(host)) {
                let why = format!("{gone} is not heard any more");
                self.break_off(now, why);
            }
        }
        (!is_of_drill).then_some(news)
    }

    fn hear_drill(&mut self, now: MonoTime, host: HostId, word: DrillStatus) {
        let number = |ongoing: &Ongoing| ongoing.drill.plan.number;
        let is_known = self.drills.ongoing.as_ref().is_some_and(|ongoing| number(ongoing) == word.number)
            || self.drills.past.iter().any(|(_, report)| report.number == word.number);
        let is_busy = self.drills.ongoing.as_ref().is_some_and(|ongoing| ongoing.drill.is_on());
        if let Some((plan, uid)) = word.plan.clone()
            && word.stage == DrillStage::Failing
            && !is_known
            && !is_busy
            && self.config.drills.value != Allowed::Off
        {
            self.begin_drill(now, plan, (host.clone(), uid));
            self.publish_soon();
        }
        let Some(ongoing) = self.drills.ongoing.as_mut().filter(|ongoing| number(ongoing) == word.number) else {
            return;
        };
        let broken = match &word.stage {
            DrillStage::Broken(why) => Some(why.clone()),
            DrillStage::Failing | DrillStage::Recovering | DrillStage::Over => None,
        };
        ongoing.told.insert(host, word);
        if let Some(why) = broken {
            self.break_off(now, why);
        }
    }

    /// What others are told of a drill.
    pub(super) fn drill_word(&self) -> Option<DrillStatus> {
        let Ongoing { drill, started, .. } = self.drills.ongoing.as_ref()?;
        drill.word((started.0.as_str() == self.identity.node).then_some(started.1))
    }

    /// What is to be told to peers of the services as a drill has them.
    pub(super) fn drill_digests(&mut self, now: MonoTime) -> Vec<FailureDigest> {
        self.drills.ongoing.as_mut().map(|ongoing| ongoing.drill.digests(now, DIGESTS_MAX)).unwrap_or_default()
    }

    /// News for peers from the engine of a drill.
    pub(super) fn push_drill_alerts(&mut self, at: MonoTime) {
        let Some(Ongoing { drill, .. }) = &mut self.drills.ongoing else { return };
        for alert in drill.alerts() {
            // What finds no room is repaired by the state plane.
            self.outlets.alerts.try_send(RaisedAlert { alert, at }).ok();
        }
    }
}

impl Drills {
    /// Whether a service had no drill for a week. One that was ended early is made up for a day later.
    fn is_due(&self, now: MonoTime, service: &ServiceName) -> bool {
        let last = self.past.iter().rev().find(|(_, report)| report.service == service.as_str());
        last.is_none_or(|(began, report)| match report.state {
            DrillState::Broken { .. } => began.age(now) >= DAY / 2,
            DrillState::Failing | DrillState::Recovering | DrillState::Over => began.age(now) >= DAY * 13 / 2,
        })
    }
}

impl Ongoing {
    /// Whether calls are not all let in again on other hosts.
    fn waits_for_others(&self) -> bool {
        self.told.values().any(|word| matches!(word.stage, DrillStage::Failing | DrillStage::Recovering))
    }

    fn report(&self, now: MonoTime, me: &HostId) -> DrillReport {
        let Self { drill, started, told, .. } = self;
        let DrillPlan { number, service, fail, delay, lasting, hosts } = &drill.plan;
        let part = hosts.len() as u64 * 1_000_000 / (self.present.len() as u64 + 1);
        let mut known: BTreeMap<&HostId, (bool, DrillCounts)> =
            told.iter().map(|(host, word)| (host, (word.is_drilled, word.seen))).collect();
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

/// What the engine of a drill is told of others.
fn tell(turn: &mut Turn<'_>, drill: &mut Drill, news: &GossipNews) {
    let meant = |name: &ServiceName| drill.plan.meant_by(name);
    match news {
        GossipNews::Heard { testimony, way } => {
            if let Some(service) = meant(&testimony.digest.service) {
                let mut testimony: Testimony = (**testimony).clone();
                testimony.digest.service = service;
                drill.engine.hear(turn, &testimony, *way);
            }
        }
        GossipNews::Withdrawn { host, service } => {
            if let Some(service) = meant(service) {
                drill.engine.withdrawn(turn, host, &service);
            }
        }
        GossipNews::Said { host, incarnation, word } => {
            drill.engine.host_said(turn, host, *incarnation, word.clone());
        }
        GossipNews::Members(members) => {
            drill.engine.hosts_are(turn, members.iter().map(MemberView::host).collect());
        }
        _ => {}
    }
}

fn delayed(wait: Duration, answer: Result<Permit, Rejection>) -> Delayed {
    Delayed { wait_us: super::words::micros(wait), answer }
}

/// A call that fails by a drill: the application is told in the only words that fit every one.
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
const PAST_MAX: usize = 200;

/// Most drills shown.
const SHOWN_MAX: usize = 20;

/// How often it is looked whether a drill is due.
const LOOK_EVERY: Duration = Duration::from_secs(60);

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// How long others are told how a drill has ended.
const TOLD_FOR: Duration = Duration::from_secs(60);

/// Most services of a drill that peers are told of.
const DIGESTS_MAX: usize = 32;

/// The version of the protocol in which a client can be told to wait.
const DELAYED_SINCE: u16 = 13;
