//! Answers to operators' commands. A command takes effect at once. Its answer waits until it is on disk and, if it is for
//! the whole cluster, until the live peers have confirmed it.
//!
//! The wait is bounded. A save that fails or is late raises a notice first, which clients show with the answer.

use std::time::Duration;

use breaker_client::commands::{Override, OverrideScope};
use breaker_client::wire::{FLEET_SUFFIX, FRAME_MAX, KeyChange, Member, Presence, Request, Response};
use tokio::sync::oneshot;

use super::reload::ReplyTo;
use super::{Asker, Driver};
use crate::core::cluster::overrides::{Push, Replication, Subject};
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::encoding::{PAGE_RESERVE, page};

/// What a command changes.
pub(super) enum Change {
    Override(Override),
    Keys { change: KeyChange, force: bool },
}

impl Change {
    /// Reads a command of the binary protocol, in which a suffix of the reason selects the fleet.
    pub(super) fn decode(request: Request) -> Option<Self> {
        Some(match request {
            Request::ChangeKeys { change, force } => Self::Keys { change, force },
            Request::Operate { service, action, for_ms, reason } => Self::Override(Override {
                service,
                action,
                scope: OverrideScope::Host,
                for_ms,
                reason,
                recursive: false,
            }),
            Request::Order { service, action, for_ms, reason } => {
                let (scope, reason) = match reason.as_deref().and_then(|reason| reason.strip_suffix(FLEET_SUFFIX)) {
                    Some(reason) => (OverrideScope::Fleet, (!reason.is_empty()).then(|| reason.to_owned())),
                    None => (OverrideScope::Cluster, reason),
                };
                Self::Override(Override { service, action, scope, for_ms, reason, recursive: false })
            }
            _ => return None,
        })
    }
}

/// The commands that are not complete, oldest first.
#[derive(Debug, Default)]
pub(super) struct Acknowledgements {
    waiting: Vec<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    reply_to: ReplyTo,
    response: Response,
    /// The revision that must be saved.
    revision: u64,
    deadline: MonoTime,
    push: Option<Push>,
}

impl Acknowledgements {
    pub(super) fn deadline(&self) -> Option<MonoTime> {
        let next = |waiting: &Waiting| {
            waiting.push.as_ref().and_then(Push::deadline).map_or(waiting.deadline, |at| at.min(waiting.deadline))
        };
        self.waiting.iter().map(next).min()
    }

    /// Records a peer's answer to a push.
    pub(super) fn confirm(&mut self, host: &HostId, subject: &Subject, number: u64, is_applied: bool) {
        let pushes = self.waiting.iter_mut().filter_map(|waiting| waiting.push.as_mut());
        pushes.for_each(|push| push.confirm(host, subject, number, is_applied));
    }
}

impl Driver {
    /// Carries out a command that has no connection.
    pub(super) fn answer_command(
        &mut self,
        now: MonoTime,
        uid: Option<u32>,
        change: Change,
        answer: oneshot::Sender<Response>,
    ) {
        let asker = Asker { uid, ..Asker::default() };
        if let Some((reply_to, response)) = self.command(now, asker, change, ReplyTo::Question(answer)) {
            self.reply(reply_to, response);
        }
    }

    /// Carries out an override or a key change. Returns the answer unless it is deferred.
    pub(super) fn command(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        change: Change,
        reply_to: ReplyTo,
    ) -> Option<(ReplyTo, Response)> {
        let done = match change {
            Change::Keys { change, force } => self.change_keys(asker, &change, force).map(|page| (page, None)),
            Change::Override(request) => {
                self.operate(now, asker, request).map(|cluster_override| (Response::Done, cluster_override))
            }
        };
        let (response, cluster_override) = match done {
            Ok(done) => done,
            Err(failure) => return Some((reply_to, Response::Failed(failure))),
        };
        let push =
            cluster_override.map(|cluster_override| Push::new(now, cluster_override, self.engine.members.peers()));
        let waiting =
            Waiting { reply_to, response, revision: self.saving.revision(), deadline: now + ANSWER_MAX, push };
        // Past the limit, the periodic exchange replicates the override, and the answer lists every peer as
        // unconfirmed.
        let is_full = self.acknowledgements.waiting.len() >= WAITING_MAX;
        if is_full || waiting.is_complete(self.saving.attempted()) {
            return Some(self.answer_to(now, waiting));
        }
        self.acknowledgements.waiting.push(waiting);
        None
    }

    /// Pushes overrides to the peers that have not answered, and answers the commands that are complete or overdue.
    pub(super) fn acknowledge(&mut self, now: MonoTime) {
        if self.acknowledgements.waiting.is_empty() {
            return;
        }
        for mut waiting in std::mem::take(&mut self.acknowledgements.waiting) {
            if now < waiting.deadline && !waiting.is_complete(self.saving.attempted()) {
                waiting.push.iter_mut().for_each(|push| self.push_if_due(now, push));
                self.acknowledgements.waiting.push(waiting);
            } else {
                let (reply_to, response) = self.answer_to(now, waiting);
                self.reply(reply_to, response);
            }
        }
    }

    fn push_if_due(&self, now: MonoTime, push: &mut Push) {
        if let Some((to, cluster_override)) = push.attempt(now) {
            self.replicate(to, Replication::Push { cluster_override, cluster_ms: self.cluster_ms(now) });
        }
    }

    /// The answer to a command: for an override, the members that have not confirmed it, if there are any.
    fn answer_to(&mut self, now: MonoTime, waiting: Waiting) -> (ReplyTo, Response) {
        if self.saving.attempted() < waiting.revision {
            self.report_late_save(now);
        }
        let Some(push) = waiting.push else { return (waiting.reply_to, waiting.response) };
        let is_unconfirmed =
            |member: &Member| member.presence != Presence::Left && !push.is_applied_by(&HostId::new(&member.node));
        let unconfirmed = self.engine.members.members(now).filter(is_unconfirmed);
        match page(unconfirmed, FRAME_MAX - PAGE_RESERVE, usize::MAX).0 {
            unconfirmed if unconfirmed.is_empty() => (waiting.reply_to, waiting.response),
            unconfirmed => (waiting.reply_to, Response::Members(unconfirmed)),
        }
    }
}

impl Waiting {
    fn is_complete(&self, attempted: u64) -> bool {
        attempted >= self.revision && self.push.as_ref().and_then(Push::deadline).is_none()
    }
}

/// The longest wait for the disk and the peers. Clients close a connection that is silent for a second.
const ANSWER_MAX: Duration = Duration::from_millis(800);

/// Most commands that wait at once: all that one connection can have in flight.
const WAITING_MAX: usize = 1_024;
