//! Dispatches client requests, and handles acquires and reports.

use std::time::Duration;

use breaker_client::wire::{
    BATCH_MAX, BatchEntry, Failure, FailureCode, Hold, Pick, REPEAT_MAX, Receipt, Request, RequestFrame, Response,
    ResponseFrame, SUCCESSES_MAX, Verdict,
};

use super::acknowledgements::Change;
use super::convert::answers;
use super::queries::Selection;
use super::reload::ReplyTo;
use super::workers::fate;
use super::{Asker, Driver, Watcher};
use crate::core::admission::short_wait;
use crate::core::backlog::CallSource;
use crate::core::calls::answer_times::BURST;
use crate::core::outcome::{Call, Outcome};
use crate::core::reason::Reason;
use crate::core::registry::{Answer, Ask, ReportFate, Reported};
use crate::core::services::permits::{Holder, PermitId, Unenforced};
use crate::core::services::users::Caller;
use crate::core::time::MonoTime;
use crate::mail::{ConnectionId, HistoryKind, ReportedCalls};
use crate::recorder::EndedCalls;
use crate::recorder::events::EventFilter;
use crate::workers::RefusedBy;

/// How reported calls were admitted.
#[derive(Clone, Copy)]
enum Admitted {
    /// By a permit. `elapsed` is the time since its grant, as a drill has adjusted it.
    Permitted { permit: PermitId, granted_at: MonoTime, elapsed: Duration, unenforced: Option<Unenforced> },
    /// By a client, before the state changed. `is_marked` means that the client has noticed the change.
    Late { is_marked: bool },
    /// By a client or a proxy, in the present state.
    Unpermitted,
}

impl Driver {
    /// Handles a request. Returns `None` if the answer is deferred.
    pub(super) fn answer(&mut self, now: MonoTime, asker: Asker<'_>, frame: RequestFrame) -> Option<ResponseFrame> {
        let RequestFrame { id, request } = frame;
        let response = match request {
            Request::Acquire { service, timeout_us, hold, pick } => {
                self.acquire(now, asker, &service, timeout_us, hold, pick)
            }
            Request::Report { permit, call } => answers::call(&call)
                .inspect_err(|_| self.free_worker(now, asker, permit, Outcome::Cancelled))
                .and_then(|call| self.report(now, asker, permit, &call)),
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
                Ok(self.command(now, asker, Change::decode(request)?, reply_to)?.1)
            }
            Request::Locate { service } => self.locate(now, asker, &service),
            Request::TellUsed { services } => {
                asker.connection().and_then(|connection| self.take_used(now, connection, &services))
            }
            Request::Fallback { service } => self.fallback(&service),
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
                service.as_deref().map(answers::name).transpose().and_then(|service| {
                    let filter =
                        EventFilter { service: service.as_ref(), after, within_ms, limit: answers::page_limit(limit)? };
                    Ok(Response::Events(self.recorder.events().page(now, filter)))
                })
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
        let connection = asker.connection.filter(|_| hold == Hold::Connection);
        let member = connection.and_then(|of| self.workers.get(of, service)?.member);
        let worker = match member.map_or(Ok(false), |member| self.reserve_worker(now, asker, member, service)) {
            Ok(takes_worker) => member.filter(|_| takes_worker),
            Err(rejection) => return Ok(Response::Rejected(*rejection)),
        };
        let detached = CallSource { is_proxied: asker.is_proxy, ..CallSource::default() };
        let (is_picked, source) =
            (pick == Pick::Client, connection.map_or(detached, |_| self.call_source(now, asker, service)));
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        let ask = Ask { service, holder, timeout, is_picked, source };
        let answer = registry.acquire_inside(&mut context, ask, asker.held);
        let response = match answer {
            Ok(Answer::Granted(granted)) => {
                self.engine.counters.calls_granted.one();
                Response::Granted(answers::permit(
                    &granted,
                    self.retry(service, granted.may_retry, granted.is_shadowed),
                ))
            }
            Ok(Answer::Rejected(rejected)) => {
                let mut rejection = answers::rejection(now, self.engine.services(), &rejected);
                if short_wait::is_futile(self.engine.services(), now, asker.caller(), service, source, &rejected) {
                    rejection.reason = answers::futile_wait(&rejection.reason);
                }
                if rejected.refusal.reason != Reason::PoolWait {
                    self.record_refusal(
                        now,
                        asker,
                        service,
                        RefusedBy::Rule(rejected.service, rejected.refusal.reason),
                    );
                }
                Response::Rejected(rejection)
            }
            Ok(Answer::Untracked) => {
                self.engine.counters.calls_granted.one();
                Response::Granted(answers::UNTRACKED)
            }
            Err(unserved) => {
                self.engine.counters.calls_unserved.one();
                Response::Failed(answers::failed(unserved))
            }
        };
        // Only a permit that reaches the client takes a worker. Nobody reports one that a drill has revoked.
        let response = self.intercept(now, asker, service, response);
        if let Some(queue) = asker.queue().filter(|_| !matches!(response, Response::Rejected(_))) {
            self.workers.queues.granted(service, queue);
        }
        if let Some(member) = worker {
            self.workers.shared.settle(now, member, service, fate(&response));
        }
        Ok(response)
    }

    pub(super) fn report(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        permit: u64,
        call: &Call,
    ) -> Result<Response, Failure> {
        self.free_worker(now, asker, permit, call.outcome);
        let permit = PermitId::from_u64(permit);
        let theirs = self.engine.registry.permits().peek(permit).is_some_and(|permit| asker.may_use(permit.holder));
        let ended = if theirs { self.end_call(now, asker, permit, call) } else { Err(unknown_permit()) };
        let receipt = ended.inspect_err(|_| self.engine.counters.permits_unknown.one())?;
        Ok(Response::Reported(self.count(receipt)))
    }

    /// Consumes a permit and records its call's outcome. Fails if the permit is not outstanding.
    pub(super) fn end_call(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        permit: PermitId,
        call: &Call,
    ) -> Result<Receipt, Failure> {
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        let service = registry.service_of(permit).ok_or_else(unknown_permit)?.clone();
        let held = registry.permits().peek(permit).ok_or_else(unknown_permit)?;
        let elapsed = now.since(held.since);
        let drilled =
            self.drills.current_mut().map(|drill| drill.ended(&mut context, permit, service.as_str(), call, elapsed));
        let (call, elapsed) = drilled.as_ref().map_or((call, elapsed), |(call, elapsed)| (call, *elapsed));
        let admitted = Admitted::Permitted { permit, granted_at: held.since, elapsed, unenforced: held.unenforced };
        self.record_outcome(now, asker, service.as_str(), call, 1, admitted)
    }

    fn report_batch(&mut self, now: MonoTime, asker: Asker<'_>, entries: &[BatchEntry]) -> Result<Response, Failure> {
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
        let reports: Result<Vec<_>, _> = entries.iter().map(ReportedCalls::decode).collect();
        self.report_calls(now, asker, &reports?).map(Response::Reported)
    }

    /// Records a client's calls that had no permit. If any service is invalid, nothing is recorded.
    pub(super) fn report_calls(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        reports: &[ReportedCalls<'_>],
    ) -> Result<Receipt, Failure> {
        for report in reports {
            let verdict = self.engine.registry.query(now, Caller::Nobody, report.service, &*self.engine.config);
            verdict.map(drop).map_err(answers::failed)?;
        }
        let connection = asker.connection.and_then(|connection| self.connections.get(&connection));
        let reads_page = connection.is_some_and(|connection| connection.reads_page);
        let mut total = Receipt::default();
        for &ReportedCalls { service, ref call, calls, is_late } in reports {
            // Clients also mark calls when a limit starts or ends, although the state is the same.
            let began = call.duration.map_or(MonoTime::START, |took| now.before(took + REPORT_DELAY_MAX));
            let is_marked = is_late && !self.engine.services().is_closed_since(began, service);
            let receipt = if is_marked || (reads_page || is_late) && self.engine.services().is_interrupted(now, service)
            {
                let receipt = self.record_outcome(now, asker, service, call, calls, Admitted::Late { is_marked })?;
                self.count(receipt)
            } else {
                self.report_entry(now, asker, service, call, calls)?
            };
            total = sum(total, receipt);
        }
        Ok(total)
    }

    /// Records identical calls that had no permit, for the breakers, a drill and the counters.
    pub(super) fn report_entry(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        call: &Call,
        calls: u32,
    ) -> Result<Receipt, Failure> {
        if let Some(drill) = self.drills.current_mut() {
            drill.unasked(&mut self.engine.context_for(now, asker.caller()).1, service, call, calls);
        }
        self.report_unasked(now, asker, service, call, calls).map(|receipt| self.count(receipt))
    }

    /// Records identical calls that had no permit.
    pub(super) fn report_unasked(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        call: &Call,
        calls: u32,
    ) -> Result<Receipt, Failure> {
        let mut record = |calls| self.record_outcome(now, asker, service, call, calls, Admitted::Unpermitted);
        if call.outcome != Outcome::Abandoned || calls <= BURST {
            return record(calls);
        }
        // The first few may count as timeouts, and the rest as a burst.
        Ok(sum(record(BURST)?, record(calls - BURST)?))
    }

    /// Interprets identical calls, and records them in the breakers, the warnings and the recorder.
    fn record_outcome(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        reported: &Call,
        calls: u32,
        admitted: Admitted,
    ) -> Result<Receipt, Failure> {
        let elapsed = if let Admitted::Permitted { elapsed, .. } = admitted { elapsed } else { Duration::ZERO };
        let call = self.engine.services().interpret(now, service, reported, elapsed);
        if call.outcome == Outcome::Success
            && let Some(connection) = asker.connection.and_then(|id| self.connections.get_mut(&id))
        {
            connection.succeeded_at = Some(now);
        }
        // The registry tells an abandoned call from a cancelled one, so it gets the outcome as it was reported.
        let abandoned =
            (reported.outcome == Outcome::Abandoned).then(|| Call { duration: call.duration, ..reported.clone() });
        let reported = abandoned.as_ref().unwrap_or(&call);
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        let mut took = call.duration;
        let (Reported { counted, unenforced }, straggling_since) = match admitted {
            Admitted::Permitted { permit, granted_at, unenforced, .. } => {
                took.get_or_insert(elapsed);
                let fate = registry.report(&mut context, permit, reported).map_err(|_expired| unknown_permit())?;
                let (counted, since) = match fate {
                    ReportFate::Counted => (Some(calls), None),
                    ReportFate::Dropped => (Some(0), Some(granted_at)),
                    ReportFate::Untracked => (None, None),
                };
                (Reported { counted, unenforced }, since)
            }
            Admitted::Late { is_marked } => {
                let since = is_marked.then(|| took.map_or(MonoTime::START, |took| now.before(took)));
                (registry.report_late(&mut context, service, &call, calls), since)
            }
            Admitted::Unpermitted => {
                (registry.report_unasked(&mut context, service, reported, calls).map_err(answers::failed)?, None)
            }
        };
        if !matches!(admitted, Admitted::Late { .. }) {
            self.watch_latency(now, asker, service, &call, calls);
        }
        let began = straggling_since.unwrap_or(now.before(took.unwrap_or_default()));
        let (recorder, host) = self.recording(now);
        recorder.record_outcome(host, EndedCalls { service, call: &call, calls, began, took, unenforced });
        if abandoned.is_some()
            && call.outcome == Outcome::Cancelled
            && let Some(slot) = host.registry.services().find(service)
            && recorder.record_abandoned(host, slot, took.unwrap_or_default(), calls)
        {
            self.engine.registry.count_abandoned(slot, calls);
        }
        Ok(match counted {
            Some(counted) => Receipt { counted: counted.into(), dropped: (calls - counted).into(), untracked: 0 },
            None => Receipt { untracked: calls.into(), ..Receipt::default() },
        })
    }

    fn query(&self, now: MonoTime, caller: Caller, service: &str) -> Result<Response, Failure> {
        let verdict =
            self.engine.registry.query(now, caller, service, &*self.engine.config).map_err(answers::failed)?;
        Ok(Response::Verdict(match verdict {
            Ok(how) => Verdict::Allowed(answers::standing(how)),
            Err(rejected) => Verdict::Refused(answers::rejection(now, self.engine.services(), &rejected)),
        }))
    }

    fn watch(&mut self, now: MonoTime, connection: ConnectionId, id: u32) -> Response {
        // Flush earlier events, including those of this batch, so that the watcher sees only later ones.
        self.flush_effects(now);
        if let Some(connection) = self.connections.get_mut(&connection) {
            connection.watch = Some(Watcher { id, missed: 0 });
        }
        Response::Watching
    }

    fn count(&self, receipt: Receipt) -> Receipt {
        self.engine.counters.outcomes_reported.add(receipt.counted + receipt.dropped + receipt.untracked);
        self.engine.counters.outcomes_dropped.add(receipt.dropped);
        receipt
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

fn sum(a: Receipt, b: Receipt) -> Receipt {
    Receipt { counted: a.counted + b.counted, dropped: a.dropped + b.dropped, untracked: a.untracked + b.untracked }
}

fn unknown_permit() -> Failure {
    let text = "unknown permit: not granted to this client, already used, or expired".to_owned();
    answers::failure(FailureCode::UnknownPermit, text)
}

fn nobody() -> Failure {
    let text = "a detached permit belongs to a user, but the client's user is unknown".to_owned();
    answers::failure(FailureCode::NotPermitted, text)
}

/// Allows for the time that a client takes to report a call, and for its rounding of the duration.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(1);
