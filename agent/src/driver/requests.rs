//! What each request does, and what is answered.

use std::time::Duration;

use breaker_client::wire::{
    BATCH_MAX, BatchEntry, FRAME_MAX, Failure, FailureCode, Hold, Member, Pick, Presence, REPEAT_MAX, Receipt,
    Rejection, Request, RequestFrame, Response, ResponseFrame, SUCCESSES_MAX, VERSIONS, Verdict,
};

use super::events::EventFilter;
use super::listed::Selection;
use super::reload::ReplyTo;
use super::words::encoded_len;
use super::{Asker, Driver, Watcher, answers};
use crate::core::outcome::{Call, Outcome};
use crate::core::registry::{Answer, Ask, ReportFate};
use crate::core::services::Rejected;
use crate::core::services::permits::{Holder, PermitId};
use crate::core::services::users::Caller;
use crate::core::time::MonoTime;
use crate::mail::{ConnectionId, PastKind};

impl Driver {
    /// The answer, or nothing if it comes later.
    pub(super) fn answer(&mut self, now: MonoTime, asker: Asker<'_>, frame: RequestFrame) -> Option<ResponseFrame> {
        let RequestFrame { id, request } = frame;
        let response = match request {
            Request::Acquire { service, timeout_us, hold, pick } => {
                let answer = self.acquire(now, asker, &service, (timeout_us, hold, pick));
                answer.map(|answer| self.drilled(now, asker, &service, answer))
            }
            Request::Report { permit, call } => match answers::call(&call) {
                Ok(call) => self.report(now, asker, permit, &call),
                Err(invalid) => Err(invalid),
            },
            Request::Cancel { permit } => self.report(now, asker, permit, &Call::of(Outcome::Cancelled)),
            Request::ReportBatch { entries } => self.report_batch(now, asker, &entries),
            Request::Query { service } => self.query(now, asker.caller(), &service),
            Request::Status { service, after, limit, peers } => {
                self.status(now, service.as_deref(), after.as_deref(), limit, peers)
            }
            Request::Members => Ok(self.members(now)),
            Request::Watch => asker.connection().map(|connection| self.watch(now, connection, id)),
            Request::Operate { service, action, for_ms, reason } => {
                self.operate(now, asker, &service, (action, for_ms, reason.as_deref()))
            }
            Request::Order { service, action, for_ms, reason } => {
                self.order(now, asker, &service, (action, for_ms, reason.as_deref()))
            }
            Request::Locate { service } => self.locate(now, asker.caller(), &service),
            Request::TellUsed { services } => {
                asker.connection().and_then(|connection| self.take_used(now, connection, &services))
            }
            Request::Fallback { service } => self.fallback(asker, &service),
            Request::Details { service, after, limit } => {
                self.details(now, service.as_deref(), after.as_deref(), limit)
            }
            Request::TellWaiting { services } => {
                asker.connection().and_then(|connection| self.take_waiting(now, connection, &services))
            }
            Request::Reload => {
                if let Some(connection) = asker.connection {
                    self.reload(asker, ReplyTo::Frame { connection, id });
                }
                return None;
            }
            Request::Past { service, cluster } => {
                if let Some(connection) = asker.connection {
                    self.past(now, PastKind::Figures, (service.as_deref(), cluster), ReplyTo::Frame { connection, id });
                }
                return None;
            }
            Request::Incidents { service, cluster } => {
                if let Some(connection) = asker.connection {
                    self.past(
                        now,
                        PastKind::Incidents,
                        (service.as_deref(), cluster),
                        ReplyTo::Frame { connection, id },
                    );
                }
                return None;
            }
            Request::Drill { service, faults } => self.start_drill(now, asker, &service, faults),
            Request::EndDrill => self.end_drill(now, asker),
            Request::Drills => Ok(self.drills(now)),
            Request::TellFallbacks { uses } => self.take_fallbacks(&uses),
            Request::Keys => self.keys(now, asker),
            Request::ChangeKeys { change, force } => self.change_keys(now, asker, &change, force),
            Request::Log { filter } => self.log(asker, &filter),
            Request::Hosts { service } => self.hosts(now, &service),
            Request::Mesh { service } => self.mesh(now, service.as_deref()),
            Request::Introduce { service } => self.introduce(asker, &service),
            Request::Latency { service, after, limit } => {
                self.latency(now, Selection { service: service.as_deref(), after: after.as_deref(), limit })
            }
            Request::Usual { service, after, limit } => {
                self.usual(now, Selection { service: service.as_deref(), after: after.as_deref(), limit })
            }
            Request::Events { service, after, within_ms, limit } => {
                self.events(now, EventFilter { service: service.as_deref(), after, within_ms, limit })
            }
        };
        Some(ResponseFrame { id, response: response.unwrap_or_else(Response::Failed) })
    }

    pub(super) fn acquire(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        (timeout_us, hold, pick): (Option<u64>, Hold, Pick),
    ) -> Result<Response, Failure> {
        let timeout = answers::timeout(timeout_us)?;
        let holder = match hold {
            Hold::Connection => Holder::Connection(asker.connection()?.0),
            Hold::Detached => Holder::User(asker.uid.ok_or_else(nobody)?),
        };
        let is_picked = pick == Pick::Client;
        let (registry, mut turn) = self.turn_of(now, asker.caller());
        let answer = registry.acquire(&mut turn, Ask { service, holder, timeout, is_picked });
        Ok(match answer {
            Ok(Answer::Granted(granted)) => {
                self.counters.calls_granted.one();
                Response::Granted(answers::permit(&granted, self.retry(service, granted.may_retry)))
            }
            Ok(Answer::Rejected(rejected)) => {
                self.counters.calls_rejected.one();
                self.enter_refused(now, service, 1);
                Response::Rejected(self.rejection(now, &rejected))
            }
            Ok(Answer::Untracked) => {
                self.counters.calls_granted.one();
                Response::Granted(answers::UNTRACKED)
            }
            Err(unserved) => Response::Failed(answers::failed(unserved)),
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
        let theirs = self.registry.permits().peek(permit).is_some_and(|permit| asker.may_use(permit.holder));
        let told = if theirs { self.end_call(now, asker, permit, call) } else { None };
        let Some(told) = told else {
            self.counters.permits_unknown.one();
            return Err(answers::failure(
                FailureCode::UnknownPermit,
                "no such permit: never granted to this client, already used, or its lease has run out".to_owned(),
            ));
        };
        let mut receipt = Receipt::default();
        self.count(&mut receipt, told, 1);
        Ok(Response::Reported(receipt))
    }

    /// Uses up a permit and notes how its call failed, if it did. `None` if the permit is not out.
    fn end_call(&mut self, now: MonoTime, asker: Asker<'_>, permit: PermitId, call: &Call) -> Option<ReportFate> {
        let (service, since) = (self.registry.service_of(permit)?.clone(), self.registry.permits().peek(permit)?.since);
        let ended = self.ended_in_drill((now, asker), (permit, service.as_str()), (call, now.since(since)));
        let (call, out) = ended.as_ref().map_or((call, now.since(since)), |(call, out)| (call, *out));
        let call = self.registry.services().understood(now, service.as_str(), call, out);
        let failing = self.failing(now, service.as_str(), &call);
        let (registry, mut turn) = self.turn_of(now, asker.caller());
        let told = registry.report(&mut turn, permit, &call).ok()?;
        self.watch_latency(now, asker, service.as_str(), &call, 1);
        if let Some(failing) = failing {
            self.note_failures(now, &failing, &call, 1);
        }
        Some(told)
    }

    /// A connection has ended. The calls that it had permits for were abandoned.
    pub(super) fn abandon_permitted(&mut self, now: MonoTime, connection: ConnectionId, asker: Asker<'_>) {
        while let Some(permit) = self.registry.permits().any_of(Holder::Connection(connection.0)) {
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
                    "a batch has at most {BATCH_MAX} entries, {SUCCESSES_MAX} successes and {REPEAT_MAX} other calls, this \
                     one has {}, {good} and {others}",
                    entries.len()
                ),
            ));
        }
        // All are read before one is taken in, so that a batch is taken in whole or not at all.
        let read: Result<Vec<Call>, Failure> = entries.iter().map(|entry| self.read_entry(now, entry)).collect();
        let mut receipt = Receipt::default();
        for (entry, call) in entries.iter().zip(read?) {
            self.unasked_in_drill(now, asker, (&entry.service, &call, entry.repeat));
            let call = self.registry.services().understood(now, &entry.service, &call, Duration::ZERO);
            let failing = self.failing(now, &entry.service, &call);
            let (registry, mut turn) = self.turn_of(now, asker.caller());
            let told =
                registry.report_unasked(&mut turn, &entry.service, &call, entry.repeat).map_err(answers::failed)?;
            self.watch_latency(now, asker, &entry.service, &call, entry.repeat);
            if let Some(failing) = failing {
                self.note_failures(now, &failing, &call, entry.repeat);
            }
            let calls = u64::from(entry.repeat);
            match told {
                None => self.count(&mut receipt, ReportFate::Untracked, calls),
                Some(counted) => {
                    self.count(&mut receipt, ReportFate::Counted, counted.into());
                    self.count(&mut receipt, ReportFate::Dropped, calls - u64::from(counted));
                }
            }
        }
        Ok(Response::Reported(receipt))
    }

    fn read_entry(&self, now: MonoTime, entry: &BatchEntry) -> Result<Call, Failure> {
        let BatchEntry { service, call, .. } = entry;
        self.registry.query(now, Caller::Nobody, service, &*self.config).map_err(answers::failed).map(drop)?;
        answers::call(call)
    }

    fn query(&self, now: MonoTime, caller: Caller, service: &str) -> Result<Response, Failure> {
        let verdict = self.registry.query(now, caller, service, &*self.config).map_err(answers::failed)?;
        Ok(Response::Verdict(match verdict {
            Ok(how) => Verdict::Allowed(answers::standing(how)),
            Err(rejected) => Verdict::Refused(self.rejection(now, &rejected)),
        }))
    }

    /// A refusal with what it rests on.
    fn rejection(&self, now: MonoTime, rejected: &Rejected) -> Rejection {
        let place = self.registry.services().opening_view(now, rejected.service.as_str());
        answers::rejection(rejected, place.as_ref())
    }

    /// Ourselves, then the others in order of name, as many as fit in a frame: 300 with names of the longest kind, 900
    /// with usual ones.
    fn members(&self, now: MonoTime) -> Response {
        let myself = Member {
            node: self.identity.node.clone(),
            zone: self.identity.zone.clone(),
            address: self.identity.gossip_address.map_or_else(|| "-".to_owned(), |address| address.to_string()),
            incarnation: self.peers.incarnation(),
            presence: Presence::Myself,
            heard_ms: None,
            digests: self.outlets.published.borrow().digests.len() as u64,
        };
        let mut room = FRAME_MAX - MEMBERS_RESERVE;
        let fits = |member: &Member| {
            room = room.saturating_sub(encoded_len(member));
            room > 0
        };
        let members = std::iter::once(myself).chain(self.peers.members(now)).take_while(fits).collect();
        Response::Members(members)
    }

    fn watch(&mut self, now: MonoTime, connection: ConnectionId, id: u32) -> Response {
        // What has happened so far, also within this batch of requests, is not from now on.
        self.tell(now);
        if let Some(connection) = self.connections.get_mut(&connection) {
            connection.watch = Some(Watcher { id, missed: 0 });
        }
        Response::Watching
    }

    /// Who asks, if that is an operator.
    pub(super) fn operator(&self, asker: Asker<'_>) -> Result<u32, Failure> {
        asker.uid.filter(|uid| self.identity.is_operator(*uid)).ok_or_else(|| {
            let text = "only root, the agent's own user and the group of socket.operators may do what an operator does";
            answers::failure(FailureCode::NotPermitted, text.to_owned())
        })
    }

    /// What the configuration says applications should do instead.
    fn fallback(&self, asker: Asker<'_>, service: &str) -> Result<Response, Failure> {
        let name = answers::name(service)?;
        let connection = asker.connection.and_then(|connection| self.connections.get(&connection));
        let version = connection.map_or(VERSIONS.max, |connection| connection.version);
        Ok(Response::Fallback(answers::fallback(self.config.fallback_for(&name), version)))
    }

    fn count(&mut self, receipt: &mut Receipt, told: ReportFate, calls: u64) {
        self.counters.outcomes_reported.add(calls);
        match told {
            ReportFate::Counted => receipt.counted += calls,
            ReportFate::Dropped => {
                receipt.dropped += calls;
                self.counters.outcomes_dropped.add(calls);
            }
            ReportFate::Untracked => receipt.untracked += calls,
        }
    }
}

impl Asker<'_> {
    /// On whose behalf it speaks.
    pub(super) fn caller(self) -> Caller {
        self.uid.map_or(Caller::Unnumbered, Caller::User)
    }

    pub(super) fn connection(self) -> Result<ConnectionId, Failure> {
        let text = "this takes a connection to the agent's own socket".to_owned();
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
    let text = "a detached permit belongs to a user, and nobody is known at the other end".to_owned();
    answers::failure(FailureCode::NotPermitted, text)
}

/// Bytes of the answer beside its members: the request's id, a tag, a length.
const MEMBERS_RESERVE: usize = 16;
