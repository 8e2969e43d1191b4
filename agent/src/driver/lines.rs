//! Serves the line protocol: dispatches its requests, and pushes decisions.
//!
//! The rules that a client of the page applies by itself are applied here, so that the libraries stay small.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{
    CALLS_IN_FLIGHT_MAX, Delayed, FallbackKind, Hold, Pick, Reason, Rejection, Request, RequestFrame, Response,
    SUCCESSES_MAX, Used, Waiting,
};

use super::convert::answers;
use super::decisions::purpose;
use super::fallbacks::listed_errors;
use super::rejections::RejectedBy;
use super::subscriptions::Subscription;
use super::{Asker, Driver};
use crate::config::{Config, Fallback};
use crate::core::admission::{Located, Outlook};
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::outcome::{Call, Outcome};
use crate::core::policy::Rate;
use crate::core::services::permits::{Holder, PermitId};
use crate::core::time::MonoTime;
use crate::encoding;
use crate::mail::{
    AgentRole, ConnectionId, LineExchange, LineReply, LineRequest, PendingWeights, ReportedCalls, Terms, Ticket,
    UsedCounts,
};

/// The connection and the time of an exchange.
#[derive(Clone, Copy)]
struct Turn {
    now: MonoTime,
    connection: ConnectionId,
    asker: Asker<'static>,
    issuer: u64,
}

impl Turn {
    fn holder(self) -> Holder {
        Holder::Connection(self.connection.0)
    }

    /// The permit that a ticket stands for, if it was issued on this connection.
    fn permit(self, ticket: Option<Ticket>) -> Option<PermitId> {
        ticket.filter(|of| of.is_permit && of.issuer == self.issuer).map(|of| PermitId::from_u64(of.number))
    }
}

impl Driver {
    /// Decisions come before answers, so that a client has the effect of its requests when it gets their answers.
    pub(super) fn serve_lines(&mut self, now: MonoTime, connection: ConnectionId, exchange: LineExchange) {
        let LineExchange { requests, is_heartbeat_due, changed, replies: reply_to } = exchange;
        let asker = self.asker(connection);
        let turn = Turn { now, connection, asker, issuer: u64::from(self.tenant(0)) << 40 ^ connection.0 };
        if requests.iter().any(|request| matches!(request, LineRequest::Choices(_))) {
            self.choosers.connections.entry(connection).or_insert_with(|| PendingWeights::waking(Arc::clone(&changed)));
        }
        self.subscriptions.connect(connection, changed);
        self.engine.counters.requests.add(requests.len() as u64);
        let mut replies = self.fallback_lines(turn, &requests);
        let answers: Vec<LineReply> =
            requests.into_iter().filter_map(|request| self.answer_line(turn, request)).collect();
        if is_heartbeat_due {
            replies.splice(..0, self.heartbeat(turn));
        }
        self.write_decisions(now);
        for service in self.subscriptions.take_changed(connection) {
            replies.push(self.decision_line(turn, &service).unwrap_or_else(|| self.forget(turn, service)));
        }
        let weights = self.choosers.connections.get(&connection).into_iter().flat_map(PendingWeights::take);
        replies.extend(weights.map(LineReply::Weights).chain(answers));
        // Without the session, its permits end with the connection.
        reply_to.send(replies).ok();
    }

    /// The fallbacks that have changed, and those of the services that these requests subscribe to.
    fn fallback_lines(&mut self, turn: Turn, requests: &[LineRequest]) -> Vec<LineReply> {
        let mut services = self.subscriptions.take_changed_fallbacks(turn.connection);
        services.extend(requests.iter().filter_map(|request| self.subscribes_to(turn, request)).map(Arc::from));
        let line = |service: Arc<str>| {
            let (config, name) = (&self.engine.config, answers::name(&service).ok()?);
            let rule = answers::fallback(config.fallback_for(&name));
            Some(LineReply::Fallback { service, rule, listed: listed_errors(config, &name) })
        };
        services.into_iter().filter_map(line).collect()
    }

    /// The service whose subscription a request begins or renews.
    fn subscribes_to<'r>(&self, turn: Turn, request: &'r LineRequest) -> Option<&'r str> {
        match request {
            LineRequest::Watch { service } | LineRequest::Acquire { service, sampled_ppm: 0, .. } => Some(service),
            LineRequest::Acquire { service, .. } if self.subscriptions.get(turn.connection, service).is_none() => {
                Some(service)
            }
            _ => None,
        }
    }

    fn answer_line(&mut self, turn: Turn, request: LineRequest) -> Option<LineReply> {
        if let Some(service) = self.subscribes_to(turn, &request) {
            self.subscribe(turn, service);
        }
        match request {
            LineRequest::Watch { .. } => {}
            LineRequest::Acquire { service, sampled_ppm, wait_us, is_lifted, held, progress } => {
                let asker = Asker { is_lifted, held: turn.permit(held), progress, ..turn.asker.waiting(wait_us) };
                return Some(self.acquire_line(Turn { asker, ..turn }, service, sampled_ppm));
            }
            LineRequest::Hold(ticket) => self.engine.registry.hold_slot(turn.holder(), turn.permit(ticket)?),
            LineRequest::Release(ticket) => self.engine.registry.release_slot(turn.holder(), turn.permit(ticket)?),
            LineRequest::OwnBreaker { service, is_rejecting, rejected } => {
                self.own_breaker_line(turn, &service, is_rejecting, rejected);
            }
            LineRequest::Choices(choices) => self.take_choices(turn.now, turn.connection, choices),
            LineRequest::Lookup(lookup) => self.take_lookup(turn.now, &lookup),
            LineRequest::Testing { service, instance } => self.take_test(turn.now, &service, &instance),
            LineRequest::Lag(delay) => self.take_lag(turn.now, turn.connection, delay),
            LineRequest::Waiting(report) => self.take_queue(turn.now, turn.connection, &report),
            LineRequest::Pool(report) => {
                return self.take_pool(turn.now, turn.connection, report).map(LineReply::Limits);
            }
            LineRequest::Claim { service, application } => self.claims.add(turn.connection, &service, &application),
            LineRequest::Sync => return Some(LineReply::Synced),
            LineRequest::Caller { name } => drop(self.request(turn, Request::Introduce { service: name })),
            LineRequest::SecondAttempt(attempt) => self.count_second_attempt(turn.now, &attempt),
            LineRequest::Serves { service } => self.add_served(turn.connection, &service),
            LineRequest::Used { service, counts } => self.used_line(turn, &service, counts),
            LineRequest::Report { service, ticket, call } => self.report_line(turn, &service, ticket, call, 1),
            LineRequest::Succeeded { service, ticket, calls, durations_us } => {
                // Each duration stands for an equal part of the calls.
                let (calls, parts) = (u64::from(calls), durations_us.len().max(1) as u64);
                for part in 0..parts {
                    let duration = durations_us.get(part as usize).copied().map(Duration::from_micros);
                    let call = Call { duration, ..Call::of(Outcome::Success) };
                    let repeat = calls * (part + 1) / parts - calls * part / parts;
                    self.report_line(turn, &service, ticket, call, repeat.min(SUCCESSES_MAX.into()) as u32);
                }
            }
        }
        None
    }

    /// An invalid report changes nothing, and has no answer: the client learns of an invalid name when it acquires.
    fn request(&mut self, turn: Turn, request: Request) -> Option<Response> {
        self.answer(turn.now, turn.asker, RequestFrame { id: 0, request }).map(|frame| frame.response)
    }

    fn acquire_line(&mut self, turn: Turn, service: String, sampled_ppm: u32) -> LineReply {
        let services = self.engine.services();
        let share = services.find(&service).and_then(|slot| services.outlook(turn.now, slot)).map(|of| of.share.ppm());
        let share_ppm = share.filter(|ppm| *ppm > 0).unwrap_or(Rate::ALL.ppm());
        // A call that a larger share has selected is sampled again.
        let pick = if (1..=share.unwrap_or(0)).contains(&sampled_ppm) { Pick::Client } else { Pick::Agent };
        let request = Request::Acquire { service, timeout_us: None, hold: Hold::Connection, pick };
        let (wait_us, answer) = match self.request(turn, request) {
            Some(Response::Granted(permit)) => (0, Ok(permit)),
            Some(Response::Rejected(rejection)) => (0, Err(rejection)),
            Some(Response::Delayed(Delayed { wait_us, answer })) => (wait_us, answer),
            Some(Response::Failed(failure)) => return LineReply::Error(failure),
            other => unreachable!("invariant: an acquire is granted, rejected or invalid, not {other:?}"),
        };
        match answer {
            Ok(permit) => {
                let ticket = permit.id.map(|number| Ticket { issuer: turn.issuer, is_permit: true, number });
                let terms = Terms { ticket, share_ppm, timeout_us: permit.timeout_us, retry: permit.retry };
                LineReply::Granted { wait_us, terms }
            }
            Err(rejection) => LineReply::Rejected { wait_us, rejection: Box::new(rejection) },
        }
    }

    /// A service without a slot gets no subscription, so its client asks for each call.
    fn subscribe(&mut self, turn: Turn, service: &str) {
        let (registry, mut context) = self.engine.context_for(turn.now, turn.asker.caller());
        let Ok(Some(located)) = registry.locate(&mut context, service) else { return };
        let serial = self.engine.services().at(located.slot).serial;
        self.subscriptions.subscribe(turn.now, turn.connection, service, located, serial);
        if let Some(connection) = self.connections.get_mut(&turn.connection) {
            connection.reads_page = true;
        }
    }

    fn used_line(&mut self, turn: Turn, service: &str, counts: UsedCounts) {
        self.subscriptions.record_use(turn.now, turn.connection, service, counts);
        // A reload may have changed the policy.
        let located = self.subscriptions.get(turn.connection, service).map(|of| of.located);
        if located.is_some_and(|located| self.limits_of(located) != located) {
            self.subscribe(turn, service);
        }
        let UsedCounts { allowed: granted, rejected, in_flight, .. } = counts;
        let used =
            Used { service: service.to_owned(), granted, rejected, under_way: in_flight.min(CALLS_IN_FLIGHT_MAX) };
        self.request(turn, Request::TellUsed { services: vec![used] });
        if counts.uses_policy || counts.fallbacks > 0 {
            self.used_fallbacks(service, counts);
        }
    }

    fn own_breaker_line(&mut self, turn: Turn, service: &str, is_rejecting: bool, rejected: u32) {
        let (registry, mut context) = self.engine.context_for(turn.now, turn.asker.caller());
        let Ok(Some(slot)) = registry.resolve(&mut context, service) else { return };
        registry.record_application_breaker(turn.now, slot, is_rejecting, rejected);
        let name = self.engine.services().name_at(slot).clone();
        let by = RejectedBy::Rule(&name, &crate::core::reason::Reason::ApplicationBreaker);
        self.record_rejections(turn.now, turn.asker, service, rejected, by);
    }

    fn used_fallbacks(&mut self, service: &str, counts: UsedCounts) {
        let Ok(service) = answers::name(service) else { return };
        if counts.uses_policy {
            self.mark_fallback_used(&service);
        }
        let kind = match self.engine.config.fallback_for(&service) {
            Some(Fallback::CachedResponse { .. }) => FallbackKind::Cached,
            Some(Fallback::DefaultValue { .. }) => FallbackKind::Default,
            _ => FallbackKind::Degraded,
        };
        let (tried, answered) =
            (counts.policy_tried.min(counts.fallbacks), counts.policy_answered.min(counts.answered));
        self.count_fallbacks(&service, kind, tried.into(), answered.into());
        let (tried, answered) = (counts.fallbacks - tried, counts.answered - answered);
        self.count_fallbacks(&service, FallbackKind::Degraded, tried.into(), answered.into());
    }

    /// The current limits of a service that was located earlier.
    fn limits_of(&self, located: Located) -> Located {
        let services = self.engine.services();
        let Some(service) = services.get(located.slot) else { return located };
        let path = services.path(located.slot);
        let slow = path.slots().iter().find_map(|slot| services.at(*slot).breaker.policy().slow_limits().next());
        Located { timeout: service.call_timeout(), slow, ..located }
    }

    fn report_line(&mut self, turn: Turn, service: &str, ticket: Option<Ticket>, mut call: Call, repeat: u32) {
        // A library cannot interrupt every call, so it reports a late answer as a success.
        let timeout = self.engine.services().view(service).and_then(|view| view.breaker.policy().timeout);
        if call.outcome == Outcome::Success && timeout.zip(call.duration).is_some_and(|(timeout, took)| took > timeout)
        {
            call.outcome = Outcome::Timeout;
        }
        match ticket.filter(|ticket| ticket.issuer == turn.issuer) {
            Some(Ticket { is_permit: true, number, .. }) => drop(self.report(turn.now, turn.asker, number, &call)),
            _ if repeat == 0 || call.outcome == Outcome::Cancelled => {}
            ticket => {
                let sent = self.subscriptions.get(turn.connection, service).and_then(|of| of.sent);
                // In any other state, the agent knows that an outcome without a permit is late.
                let is_late = sent.zip(ticket).is_some_and(|((state, generation), ticket)| {
                    matches!(state, StateKind::Closed | StateKind::MetricsOnly) && ticket.number != generation
                });
                // Only successes are applied in bulk.
                let calls = if call.outcome == Outcome::Success { repeat } else { repeat.min(TIMEOUTS_MAX) };
                // The wait of a late call is out of date.
                call.retry_after.take_if(|_| is_late);
                self.report_calls(turn.now, turn.asker, &[ReportedCalls { service, call, calls, is_late }]).ok();
            }
        }
    }

    fn heartbeat(&mut self, turn: Turn) -> Vec<LineReply> {
        let (waiting, idle) = self.subscriptions.review(turn.now, turn.connection);
        for of in waiting {
            let (calls, for_ms) = (of.calls.min(CALLS_IN_FLIGHT_MAX), encoding::millis(of.duration));
            let services = [Waiting { service: of.service.to_string(), calls, for_ms }];
            self.waiting.update(turn.now, turn.connection, &services).ok();
        }
        idle.into_iter().map(|service| self.forget(turn, service)).chain([LineReply::Heartbeat]).collect()
    }

    fn forget(&mut self, turn: Turn, service: Arc<str>) -> LineReply {
        self.subscriptions.unsubscribe(turn.connection, &service);
        LineReply::Forget { service }
    }

    /// Returns `None` if the service is no longer tracked.
    fn decision_line(&mut self, turn: Turn, service: &Arc<str>) -> Option<LineReply> {
        let Subscription { located, serial, .. } = *self.subscriptions.get(turn.connection, service)?;
        let outlook = self.outlook(turn.now, located.slot).filter(|outlook| outlook.serial == serial)?;
        let number = self.subscriptions.send(turn.connection, service, outlook.state)?;
        let decision = self.decision(turn.now, &outlook);
        let terms = Terms {
            ticket: Some(Ticket { issuer: turn.issuer, is_permit: false, number }),
            share_ppm: decision.share_ppm,
            timeout_us: located.timeout.map(encoding::micros),
            retry: decision.retry,
        };
        let rejection = Box::new(Rejection {
            service: outlook.by.to_string(),
            state: decision.state,
            reason: self.reason_to_reject(turn, service, &outlook),
            evidence: decision.evidence,
            retry_after_ms: outlook.until.map(|until| encoding::millis_up(until.since(turn.now))),
            number: None,
            judged: None,
        });
        let permit = outlook.needs_permit.then(|| purpose(outlook.purpose));
        let times_all = located.slow.or(located.timeout).is_some();
        let role = role(&self.engine.config, self.engine.services().name_at(located.slot));
        Some(LineReply::Decision { service: Arc::clone(service), terms, permit, times_all, rejection, role })
    }

    /// Pushes the decisions of the services in which `next` gives the agent another role.
    pub(super) fn change_roles(&mut self, next: &Config) {
        for (slot, service) in self.engine.services().taken().filter(|(_, service)| service.is_located) {
            if role(&self.engine.config, &service.name) != role(next, &service.name) {
                self.subscriptions.mark_changed(slot);
            }
        }
    }

    /// A query finds no reason if the next call would be within the share. During a ramp it may find a limit, which is
    /// not why a client rejects the calls outside the share.
    fn reason_to_reject(&self, turn: Turn, service: &str, outlook: &Outlook) -> Reason {
        match self.engine.registry.query(turn.now, turn.asker.caller(), service, &*self.engine.config) {
            Ok(Err(rejected)) if outlook.state != StateKind::Ramping => {
                answers::rejection(turn.now, self.engine.services(), &rejected).reason
            }
            // The breaker's own reason says only why the probes began.
            _ if outlook.state == StateKind::HalfOpen && outlook.share < Rate::ALL => Reason {
                code: "not_our_probe".to_owned(),
                text: "the breaker is half-open; only probes are allowed".to_owned(),
            },
            _ => {
                let breaker = self.engine.services().view(outlook.by.as_str()).map(|view| &view.breaker);
                let reason = match outlook.state {
                    StateKind::Ramping => Some(crate::core::reason::Reason::Ramping { share: outlook.share }),
                    _ => breaker.and_then(|breaker| breaker.reason().cloned()).filter(|_| outlook.share < Rate::ALL),
                };
                let explained = breaker.zip(reason).map(|(breaker, reason)| (reason.code(), breaker.explain(&reason)));
                let (code, text) = explained.unwrap_or_default();
                Reason { code: code.to_owned(), text }
            }
        }
    }
}

fn role(config: &Config, service: &ServiceName) -> AgentRole {
    AgentRole { has_entry: config.has_entry(service), enforced_ppm: config.policy_of(service).enforce.ppm() }
}

/// The most calls that one late duration stands for. While a policy has a timeout, clients time every call.
const TIMEOUTS_MAX: u32 = 32;
