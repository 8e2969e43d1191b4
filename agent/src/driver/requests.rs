//! Dispatches client requests, and handles acquires and reports.

use std::time::Duration;

use breaker_client::wire::{
    BATCH_MAX, BatchEntry, Failure, FailureCode, Hold, Pick, REPEAT_MAX, Receipt, Rejection, Request, RequestFrame,
    Response, ResponseFrame, SUCCESSES_MAX, VERSIONS, Verdict,
};

use super::convert::answers;
use super::events::EventFilter;
use super::queries::Selection;
use super::reload::ReplyTo;
use super::{Asker, Driver, Watcher};
use crate::core::calls::answer_times::BURST;
use crate::core::outage::HealthBefore;
use crate::core::outcome::{Call, Outcome};
use crate::core::registry::{Answer, Ask, ReportFate};
use crate::core::services::permits::{Holder, PermitId};
use crate::core::services::users::Caller;
use crate::core::services::{Rejected, Unserved};
use crate::core::time::MonoTime;
use crate::mail::{ConnectionId, HistoryKind};

impl Driver {
    /// Handles a request. Returns `None` if the answer is deferred.
    pub(super) fn answer(&mut self, now: MonoTime, asker: Asker<'_>, frame: RequestFrame) -> Option<ResponseFrame> {
        let RequestFrame { id, request } = frame;
        let response = match request {
            Request::Acquire { service, timeout_us, hold, pick } => {
                let answer = self.acquire(now, asker, &service, timeout_us, hold, pick);
                answer.map(|answer| self.intercept(now, asker, &service, answer))
            }
            Request::Report { permit, call } => match answers::call(&call) {
                Ok(call) => self.report(now, asker, permit, &call),
                Err(invalid) => Err(invalid),
            },
            Request::Cancel { permit } => self.report(now, asker, permit, &Call::of(Outcome::Cancelled)),
            Request::ReportBatch { entries } => self.report_batch(now, asker, &entries),
            Request::Query { service } => self.query(now, asker.caller(), &service),
            Request::Status { service, after, limit, peers } => {
                self.queries().status(now, service.as_deref(), after.as_deref(), limit, peers)
            }
            Request::Members => Ok(self.queries().members(now)),
            Request::Watch => asker.connection().map(|connection| self.watch(now, connection, id)),
            Request::Operate { .. } | Request::Order { .. } | Request::ChangeKeys { .. } => {
                let reply_to = ReplyTo::Frame { connection: asker.connection?, id };
                Ok(self.command(now, asker, request, reply_to)?.1)
            }
            Request::Locate { service } => self.locate(now, asker, &service),
            Request::TellUsed { services } => {
                asker.connection().and_then(|connection| self.take_used(now, connection, &services))
            }
            Request::Fallback { service } => self.fallback(asker, &service),
            Request::Details { service, after, limit } => {
                self.queries().details(now, service.as_deref(), after.as_deref(), limit)
            }
            Request::TellWaiting { services } => self.take_waiting(now, asker, &services),
            Request::Reload => {
                if let Some(connection) = asker.connection {
                    self.reload(asker, ReplyTo::Frame { connection, id });
                }
                return None;
            }
            Request::Past { service, cluster } => {
                self.history(now, HistoryKind::Past, service.as_deref(), cluster, asker, id).transpose()?
            }
            Request::Incidents { service, cluster } => {
                self.history(now, HistoryKind::Incidents, service.as_deref(), cluster, asker, id).transpose()?
            }
            Request::Drill { service, faults } => self.start_drill(now, asker, &service, faults),
            Request::EndDrill => self.end_drill(now, asker),
            Request::Drills => Ok(self.list_drills(now)),
            Request::TellFallbacks { uses } => self.take_fallbacks(&uses),
            Request::Keys => self.keys(asker),
            Request::Log { filter } => self.log(asker, &filter),
            Request::Hosts { service } => self.queries().hosts(now, &service),
            Request::Mesh { service } => {
                self.queries().mesh(now, service.as_deref(), &self.proxy_states(now), &self.peer_proxies)
            }
            Request::Introduce { service } => self.introduce(asker, &service),
            Request::Latency { service, after, limit } => {
                self.queries().latency(now, Selection { service: service.as_deref(), after: after.as_deref(), limit })
            }
            Request::Usual { service, after, limit } => {
                self.queries().baseline(now, Selection { service: service.as_deref(), after: after.as_deref(), limit })
            }
            Request::Events { service, after, within_ms, limit } => {
                self.events.page(now, EventFilter { service: service.as_deref(), after, within_ms, limit })
            }
        };
        Some(ResponseFrame { id, response: response.unwrap_or_else(Response::Failed) })
    }

    pub(super) fn acquire(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        timeout_us: Option<u64>,
        hold: Hold,
        pick: Pick,
    ) -> Result<Response, Failure> {
        let timeout = answers::timeout(timeout_us)?;
        let holder = match hold {
            Hold::Connection => Holder::Connection(asker.connection()?.0),
            Hold::Detached => Holder::User(asker.uid.ok_or_else(nobody)?),
        };
        let is_picked = pick == Pick::Client;
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        let answer = registry.acquire(&mut context, Ask { service, holder, timeout, is_picked });
        Ok(match answer {
            Ok(Answer::Granted(granted)) => {
                self.engine.counters.calls_granted.one();
                Response::Granted(answers::permit(
                    &granted,
                    self.retry(service, granted.may_retry, granted.is_shadowed),
                ))
            }
            Ok(Answer::Rejected(rejected)) => {
                self.engine.counters.calls_rejected.one();
                self.record_refused(now, service, 1);
                Response::Rejected(self.rejection(now, &rejected))
            }
            Ok(Answer::Untracked) => {
                self.engine.counters.calls_granted.one();
                Response::Granted(answers::UNTRACKED)
            }
            Err(unserved) => {
                self.engine.counters.calls_unserved.one();
                Response::Failed(answers::failed(unserved))
            }
        })
    }

    pub(super) fn report(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        permit: u64,
        call: &Call,
    ) -> Result<Response, Failure> {
        let permit = PermitId::from_u64(permit);
        let theirs = self.engine.registry.permits().peek(permit).is_some_and(|permit| asker.may_use(permit.holder));
        let fate = if theirs { self.end_call(now, asker, permit, call) } else { None };
        let Some(fate) = fate else {
            self.engine.counters.permits_unknown.one();
            return Err(answers::failure(
                FailureCode::UnknownPermit,
                "unknown permit: not granted to this client, already used, or expired".to_owned(),
            ));
        };
        let mut receipt = Receipt::default();
        self.count(&mut receipt, fate, 1);
        Ok(Response::Reported(receipt))
    }

    /// Consumes a permit and records its call's outcome. Returns `None` if the permit is not outstanding.
    fn end_call(&mut self, now: MonoTime, asker: Asker<'_>, permit: PermitId, call: &Call) -> Option<ReportFate> {
        let service = self.engine.registry.service_of(permit)?.clone();
        let (since, is_unenforced) =
            self.engine.registry.permits().peek(permit).map(|of| (of.since, of.is_unenforced))?;
        let (_, mut context) = self.engine.context_for(now, asker.caller());
        let ended = self
            .drills
            .current_mut()
            .map(|drill| drill.ended(&mut context, permit, service.as_str(), call, now.since(since)));
        let (call, out) = ended.as_ref().map_or((call, now.since(since)), |(call, out)| (call, *out));
        // The registry tells an abandoned call from a cancelled one, so it gets the outcome as it was reported.
        let abandoned = (call.outcome == Outcome::Abandoned)
            .then(|| Call { duration: call.duration.or(Some(out)), ..call.clone() });
        let call = self.engine.services().interpret(now, service.as_str(), call, out);
        let before = HealthBefore::of(self.engine.services(), now, service.as_str(), &call);
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        let fate = registry.report(&mut context, permit, abandoned.as_ref().unwrap_or(&call)).ok()?;
        self.watch_latency(now, asker, service.as_str(), &call, 1);
        if is_unenforced {
            let took = call.duration.unwrap_or(out);
            self.ledger.record_unenforced(self.engine.services(), now, service.as_str(), &call, took, 1);
        }
        if let Some(before) = before {
            self.failures.note(self.engine.services(), now, &before, &call, 1);
            if fate == ReportFate::Dropped {
                self.ledger.record_stragglers(self.engine.services(), service.as_str(), &call, since, 1);
            }
        }
        Some(fate)
    }

    /// Reports the calls for which a closed connection held permits as abandoned.
    pub(super) fn abandon_permitted(&mut self, now: MonoTime, connection: ConnectionId, asker: Asker<'_>) {
        while let Some(permit) = self.engine.registry.permits().any_of(Holder::Connection(connection.0)) {
            self.end_call(now, asker, permit, &Call::of(Outcome::Abandoned));
        }
    }

    pub(super) fn report_batch(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        entries: &[BatchEntry],
    ) -> Result<Response, Failure> {
        let (good, others) =
            entries.iter().map(BatchEntry::calls).fold((0, 0), |sum, calls| (sum.0 + calls.0, sum.1 + calls.1));
        if entries.len() > BATCH_MAX || good > u64::from(SUCCESSES_MAX) || others > u64::from(REPEAT_MAX) {
            return Err(answers::failure(
                FailureCode::InvalidArgument,
                format!(
                    "a batch is limited to {BATCH_MAX} entries, {SUCCESSES_MAX} successes and {REPEAT_MAX} other \
                     calls; this one has {}, {good} and {others}",
                    entries.len()
                ),
            ));
        }
        // Validate all entries first, so that a batch is applied whole or not at all.
        let read: Result<Vec<Call>, Failure> = entries.iter().map(|entry| self.read_entry(now, entry)).collect();
        let mut receipt = Receipt::default();
        let connection = asker.connection.and_then(|connection| self.connections.get(&connection));
        let reads_page = connection.is_some_and(|connection| connection.reads_page);
        for (entry, call) in entries.iter().zip(read?) {
            if (reads_page || entry.call.is_late()) && self.report_if_late(now, asker, entry, &call) {
                self.count(&mut receipt, ReportFate::Dropped, entry.repeat.into());
                continue;
            }
            self.report_entry(now, asker, &entry.service, &call, entry.repeat, &mut receipt)
                .map_err(answers::failed)?;
        }
        Ok(Response::Reported(receipt))
    }

    /// Records identical calls of a client that reads the page, if they were in flight when the state changed. Returns
    /// whether they were.
    fn report_if_late(&mut self, now: MonoTime, asker: Asker<'_>, entry: &BatchEntry, call: &Call) -> bool {
        let (service, calls, is_marked) = (entry.service.as_str(), entry.repeat, entry.call.is_late());
        // Clients also mark calls when a limit starts or ends, although the state is the same.
        let began = call.duration.map_or(MonoTime::START, |took| now.before(took + REPORT_DELAY_MAX));
        let is_marked = is_marked && !self.engine.services().is_closed_since(began, service);
        if !is_marked && !self.engine.services().is_interrupted(now, service) {
            return false;
        }
        let call = self.engine.services().interpret(now, service, call, Duration::ZERO);
        let before = HealthBefore::of(self.engine.services(), now, service, &call);
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        let unenforced = registry.unenforced();
        registry.report_late(&mut context, service, &call, calls);
        self.record_if_unenforced(now, unenforced, service, &call, calls);
        if let Some(before) = before {
            self.failures.note(self.engine.services(), now, &before, &call, calls);
            if is_marked {
                let began = call.duration.map_or(MonoTime::START, |took| now.before(took));
                self.ledger.record_stragglers(self.engine.services(), service, &call, began, calls);
            }
        }
        true
    }

    /// Records identical calls that had no permit, for the breakers, a drill and the counters.
    pub(super) fn report_entry(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        call: &Call,
        calls: u32,
        receipt: &mut Receipt,
    ) -> Result<(), Unserved> {
        if let Some(drill) = self.drills.current_mut() {
            drill.unasked(&mut self.engine.context_for(now, asker.caller()).1, service, call, calls);
        }
        match self.report_unasked(now, asker, service, call, calls)? {
            None => self.count(receipt, ReportFate::Untracked, calls.into()),
            Some(counted) => {
                self.count(receipt, ReportFate::Counted, counted.into());
                self.count(receipt, ReportFate::Dropped, (calls - counted).into());
            }
        }
        Ok(())
    }

    /// Records identical calls that had no permit. Returns how many counted; `None` if the service is not tracked.
    pub(super) fn report_unasked(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        call: &Call,
        calls: u32,
    ) -> Result<Option<u32>, Unserved> {
        if call.outcome != Outcome::Abandoned || calls <= BURST {
            return self.report_alike(now, asker, service, call, calls);
        }
        // The first few may count as timeouts, and the rest as a burst.
        let first = self.report_alike(now, asker, service, call, BURST)?;
        Ok(self.report_alike(now, asker, service, call, calls - BURST)?.map(|rest| rest + first.unwrap_or_default()))
    }

    /// As [`Driver::report_unasked`], for calls that are all interpreted alike.
    fn report_alike(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        call: &Call,
        calls: u32,
    ) -> Result<Option<u32>, Unserved> {
        let abandoned = Some(call).filter(|call| call.outcome == Outcome::Abandoned);
        let call = self.engine.services().interpret(now, service, call, Duration::ZERO);
        let before = HealthBefore::of(self.engine.services(), now, service, &call);
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        let unenforced = registry.unenforced();
        let counted = registry.report_unasked(&mut context, service, abandoned.unwrap_or(&call), calls)?;
        self.record_if_unenforced(now, unenforced, service, &call, calls);
        self.watch_latency(now, asker, service, &call, calls);
        if let Some(before) = before {
            self.failures.note(self.engine.services(), now, &before, &call, calls);
        }
        Ok(counted)
    }

    /// The version of the protocol that the asker's connection speaks.
    pub(super) fn version(&self, asker: Asker<'_>) -> Option<u16> {
        Some(self.connections.get(&asker.connection?)?.version)
    }

    fn read_entry(&self, now: MonoTime, entry: &BatchEntry) -> Result<Call, Failure> {
        let BatchEntry { service, call, .. } = entry;
        self.engine
            .registry
            .query(now, Caller::Nobody, service, &*self.engine.config)
            .map_err(answers::failed)
            .map(drop)?;
        answers::call(call)
    }

    fn query(&self, now: MonoTime, caller: Caller, service: &str) -> Result<Response, Failure> {
        let verdict =
            self.engine.registry.query(now, caller, service, &*self.engine.config).map_err(answers::failed)?;
        Ok(Response::Verdict(match verdict {
            Ok(how) => Verdict::Allowed(answers::standing(how)),
            Err(rejected) => Verdict::Refused(self.rejection(now, &rejected)),
        }))
    }

    /// Builds a rejection with its evidence.
    fn rejection(&self, now: MonoTime, rejected: &Rejected) -> Rejection {
        let opening = self.engine.services().opening_view(now, rejected.service.as_str());
        answers::rejection(rejected, opening.as_ref())
    }

    fn watch(&mut self, now: MonoTime, connection: ConnectionId, id: u32) -> Response {
        // Flush earlier events, including those of this batch, so that the watcher sees only later ones.
        self.flush_effects(now);
        if let Some(connection) = self.connections.get_mut(&connection) {
            connection.watch = Some(Watcher { id, missed: 0 });
        }
        Response::Watching
    }

    /// Returns the service's configured fallback.
    fn fallback(&self, asker: Asker<'_>, service: &str) -> Result<Response, Failure> {
        let name = answers::name(service)?;
        let version = self.version(asker).unwrap_or(VERSIONS.max);
        Ok(Response::Fallback(answers::fallback(self.engine.config.fallback_for(&name), version)))
    }

    fn count(&mut self, receipt: &mut Receipt, fate: ReportFate, calls: u64) {
        self.engine.counters.outcomes_reported.add(calls);
        match fate {
            ReportFate::Counted => receipt.counted += calls,
            ReportFate::Dropped => {
                receipt.dropped += calls;
                self.engine.counters.outcomes_dropped.add(calls);
            }
            ReportFate::Untracked => receipt.untracked += calls,
        }
    }
}

impl Asker<'_> {
    pub(super) fn caller(self) -> Caller {
        self.uid.map_or(Caller::Unnumbered, Caller::User)
    }

    pub(super) fn connection(self) -> Result<ConnectionId, Failure> {
        let text = "this request requires a connection to the agent's main socket".to_owned();
        self.connection.ok_or_else(|| answers::failure(FailureCode::InvalidArgument, text))
    }

    /// A permit may be used by the connection it was granted to; a detached one by its user, and by root.
    fn may_use(self, holder: Holder) -> bool {
        match holder {
            Holder::Connection(number) => self.connection.is_some_and(|connection| connection.0 == number),
            Holder::User(user) => self.uid.is_some_and(|uid| uid == user || uid == 0),
        }
    }
}

fn nobody() -> Failure {
    let text = "a detached permit belongs to a user, but the client's user is unknown".to_owned();
    answers::failure(FailureCode::NotPermitted, text)
}

/// Allows for the time that a client takes to report a call, and for its rounding of the duration.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(1);
