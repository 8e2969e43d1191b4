//! The clients' queues of calls that wait for a permit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::shared::{Group, Member};
use crate::core::calls::wait::{Wait, WaitClass};
use crate::core::name::ServiceName;
use crate::core::reason::Reason;
use crate::core::time::MonoTime;
use crate::mail::ConnectionId;

#[derive(Debug, Default)]
pub(crate) struct WaitQueues {
    by_service: BTreeMap<String, BTreeMap<QueueId, Queue>>,
    len: usize,
    /// The workers that waiting calls hold in each shared pool.
    held: BTreeMap<Group, u32>,
    warned: BTreeSet<Group>,
}

pub(crate) type QueueId = (ConnectionId, WaitClass);

/// What has refused an attempt.
#[derive(Clone, Debug)]
pub(crate) enum RefusedBy {
    Rule(ServiceName, Reason),
    Drill,
}

#[derive(Debug, Default)]
struct Queue {
    calls: u32,
    workers: Option<(Group, u32)>,
    reported_at: MonoTime,
    /// The first and the latest refusal since its last permit.
    refused: Option<(MonoTime, MonoTime)>,
    refused_by: Option<RefusedBy>,
}

impl WaitQueues {
    /// Stores the length of a queue. Returns what has last refused it.
    pub(crate) fn report(
        &mut self,
        now: MonoTime,
        service: &str,
        id: QueueId,
        calls: u32,
        member: Option<Member>,
    ) -> Option<RefusedBy> {
        let queue = self.get_or_add(now, service, id)?;
        let workers = member.map(|member| (member.group, calls.min(member.shape.threads)));
        (queue.calls, queue.reported_at) = (calls, now);
        let (earlier, refused_by) = (std::mem::replace(&mut queue.workers, workers), queue.refused_by.clone());
        release(&mut self.held, earlier);
        if let Some((group, workers)) = workers {
            let held = self.held.entry(group).or_default();
            *held = held.saturating_add(workers);
        }
        refused_by
    }

    pub(crate) fn wait(&self, now: MonoTime, service: &str, id: QueueId) -> Wait {
        let refused = self.by_service.get(service).and_then(|queues| queues.get(&id)?.refused);
        let since = refused.filter(|(_, latest)| now.since(*latest) < ATTEMPTS_WITHIN).map_or(now, |(first, _)| first);
        Wait { class: id.1, since }
    }

    pub(crate) fn refused(&mut self, now: MonoTime, service: &str, id: QueueId, by: RefusedBy) {
        let since = self.wait(now, service, id).since;
        if let Some(queue) = self.get_or_add(now, service, id) {
            (queue.refused, queue.refused_by) = (Some((since, now)), Some(by));
        }
    }

    pub(crate) fn granted(&mut self, service: &str, id: QueueId) {
        if let Some(queue) = self.by_service.get_mut(service).and_then(|queues| queues.get_mut(&id)) {
            queue.refused = None;
        }
    }

    /// The calls that wait for a service, by their connection.
    pub(crate) fn of(&self, service: &str) -> impl Iterator<Item = (ConnectionId, u32)> {
        let queues = self.by_service.get(service).into_iter().flatten();
        queues.map(|((connection, _), queue)| (*connection, queue.calls)).filter(|(_, calls)| *calls > 0)
    }

    pub(crate) fn held(&self, group: Group) -> u32 {
        self.held.get(&group).copied().unwrap_or(0)
    }

    /// Returns whether waiting calls have just taken the reserve of a pool for the first time.
    pub(crate) fn have_taken_reserve(&mut self, member: Member, in_flight: u32) -> bool {
        let held = self.held(member.group);
        let is_taken = held > 0 && held.saturating_add(in_flight) > member.shape.workers * 3 / 4;
        is_taken && self.warned.len() < QUEUES_MAX && self.warned.insert(member.group)
    }

    pub(super) fn disconnect(&mut self, connection: ConnectionId) {
        self.remove_if(|id, _| id.0 == connection);
    }

    pub(super) fn sweep(&mut self, now: MonoTime) {
        self.remove_if(|_, queue| now.since(queue.reported_at) > KEPT_FOR);
    }

    fn remove_if(&mut self, is_over: impl Fn(&QueueId, &mut Queue) -> bool) {
        self.by_service.retain(|_, queues| {
            for (_, queue) in queues.extract_if(.., &is_over) {
                self.len -= 1;
                release(&mut self.held, queue.workers);
            }
            !queues.is_empty()
        });
        self.held.retain(|_, held| *held > 0);
    }

    fn get_or_add(&mut self, now: MonoTime, service: &str, id: QueueId) -> Option<&mut Queue> {
        if self.len < QUEUES_MAX && !self.by_service.get(service).is_some_and(|queues| queues.contains_key(&id)) {
            self.len += 1;
            self.by_service
                .entry(service.to_owned())
                .or_default()
                .insert(id, Queue { reported_at: now, ..Queue::default() });
        }
        self.by_service.get_mut(service)?.get_mut(&id)
    }
}

fn release(held: &mut BTreeMap<Group, u32>, workers: Option<(Group, u32)>) {
    if let Some((group, workers)) = workers {
        held.entry(group).and_modify(|held| *held = held.saturating_sub(workers));
    }
}

/// As many as there are subscriptions. Further queues still work, but are not shown.
const QUEUES_MAX: usize = 100_000;

const KEPT_FOR: Duration = Duration::from_secs(3);

/// After a longer pause, an attempt belongs to a new wait.
const ATTEMPTS_WITHIN: Duration = Duration::from_secs(1);
