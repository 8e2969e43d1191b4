//! The services whose decisions each connection of the line protocol keeps a copy of.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use crate::core::admission::Located;
use crate::core::breaker::state::StateKind;
use crate::core::services::SlotId;
use crate::core::time::MonoTime;
use crate::mail::{ConnectionId, UsedCounts};

#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    connections: BTreeMap<ConnectionId, Subscriber>,
    by_slot: BTreeSet<(SlotId, ConnectionId, Arc<str>)>,
}

#[derive(Debug, Default)]
struct Subscriber {
    services: BTreeMap<Arc<str>, Subscription>,
    /// The services whose decision the client has yet to receive.
    changed: BTreeSet<Arc<str>>,
    /// The services whose fallback a reload has changed.
    changed_fallbacks: BTreeSet<Arc<str>>,
    wake: Arc<Notify>,
    last_generation: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Subscription {
    pub(super) located: Located,
    /// Tells the service from a later one in the same slot.
    pub(super) serial: u32,
    /// The state that was last sent, and a number that changes with it.
    pub(super) sent: Option<(StateKind, u64)>,
    last_used: MonoTime,
    last_allowed: MonoTime,
    in_flight: u32,
    /// The calls allowed since the last heartbeat, and in the two intervals before it.
    allowed: [u32; 3],
    was_waiting: bool,
}

/// Calls without a permit that have been in flight for at least this long.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Waiting {
    pub(super) service: Arc<str>,
    pub(super) calls: u32,
    pub(super) duration: Duration,
}

impl Subscriptions {
    pub(super) fn connect(&mut self, connection: ConnectionId, wake: Arc<Notify>) {
        self.connections.entry(connection).or_insert_with(|| Subscriber { wake, ..Subscriber::default() });
    }

    pub(super) fn disconnect(&mut self, connection: ConnectionId) {
        for (service, of) in self.connections.remove(&connection).unwrap_or_default().services {
            self.by_slot.remove(&(of.located.slot, connection, service));
        }
    }

    pub(super) fn get(&self, connection: ConnectionId, service: &str) -> Option<&Subscription> {
        self.connections.get(&connection)?.services.get(service)
    }

    /// Adds or renews a subscription. Its decision is sent with the next replies.
    pub(super) fn subscribe(
        &mut self,
        now: MonoTime,
        connection: ConnectionId,
        service: &str,
        located: Located,
        serial: u32,
    ) {
        let earlier = self.unsubscribe(connection, service).filter(|earlier| earlier.serial == serial);
        let Some(subscriber) = self.connections.get_mut(&connection) else { return };
        if self.by_slot.len() >= SUBSCRIPTIONS_MAX {
            return;
        }
        let new = Subscription {
            located,
            serial,
            sent: None,
            last_used: now,
            last_allowed: now,
            in_flight: 0,
            allowed: [0; 3],
            was_waiting: false,
        };
        let service: Arc<str> = service.into();
        subscriber
            .services
            .insert(Arc::clone(&service), Subscription { located, last_used: now, ..earlier.unwrap_or(new) });
        subscriber.changed.insert(Arc::clone(&service));
        self.by_slot.insert((located.slot, connection, service));
    }

    pub(super) fn unsubscribe(&mut self, connection: ConnectionId, service: &str) -> Option<Subscription> {
        let (service, removed) = self.connections.get_mut(&connection)?.services.remove_entry(service)?;
        self.by_slot.remove(&(removed.located.slot, connection, service));
        Some(removed)
    }

    /// Wakes the connections that follow the service in a slot.
    pub(super) fn mark_changed(&mut self, slot: SlotId) {
        self.mark(slot, |subscriber| &mut subscriber.changed);
    }

    pub(super) fn mark_fallback_changed(&mut self, slot: SlotId) {
        self.mark(slot, |subscriber| &mut subscriber.changed_fallbacks);
    }

    fn mark(&mut self, slot: SlotId, pending: fn(&mut Subscriber) -> &mut BTreeSet<Arc<str>>) {
        if self.by_slot.is_empty() {
            return;
        }
        let followers = self.by_slot.range((slot, ConnectionId(0), Arc::default())..).take_while(|of| of.0 == slot);
        for (_, connection, service) in followers {
            if let Some(subscriber) = self.connections.get_mut(connection) {
                pending(subscriber).insert(Arc::clone(service));
                subscriber.wake.notify_one();
            }
        }
    }

    pub(super) fn take_changed(&mut self, connection: ConnectionId) -> BTreeSet<Arc<str>> {
        self.connections.get_mut(&connection).map(|of| std::mem::take(&mut of.changed)).unwrap_or_default()
    }

    /// Takes one batch of the services with a changed fallback, and wakes the connection again for the rest.
    pub(super) fn take_changed_fallbacks(&mut self, connection: ConnectionId) -> BTreeSet<Arc<str>> {
        let Some(subscriber) = self.connections.get_mut(&connection) else { return BTreeSet::new() };
        let batch = std::iter::from_fn(|| subscriber.changed_fallbacks.pop_first()).take(FALLBACKS_MAX).collect();
        if !subscriber.changed_fallbacks.is_empty() {
            subscriber.wake.notify_one();
        }
        batch
    }

    /// Records that a state is being sent, and returns its generation.
    pub(super) fn send(&mut self, connection: ConnectionId, service: &str, state: StateKind) -> Option<u64> {
        let subscriber = self.connections.get_mut(&connection)?;
        let sent = &mut subscriber.services.get_mut(service)?.sent;
        if sent.is_none_or(|(earlier, _)| earlier != state) {
            subscriber.last_generation += 1;
            *sent = Some((state, subscriber.last_generation));
        }
        sent.map(|(_, generation)| generation)
    }

    pub(super) fn record_use(&mut self, now: MonoTime, connection: ConnectionId, service: &str, counts: UsedCounts) {
        let Some(of) = self.connections.get_mut(&connection).and_then(|of| of.services.get_mut(service)) else {
            return;
        };
        (of.last_used, of.in_flight) = (now, counts.in_flight);
        if counts.allowed > 0 {
            (of.last_allowed, of.allowed[0]) = (now, of.allowed[0].saturating_add(counts.allowed));
        }
    }

    /// Ends a heartbeat interval. Returns the services that have or had waiting calls, and those that are idle.
    pub(super) fn review(&mut self, now: MonoTime, connection: ConnectionId) -> (Vec<Waiting>, Vec<Arc<str>>) {
        let (mut waiting, mut idle) = (Vec::new(), Vec::new());
        for (service, of) in self.connections.get_mut(&connection).into_iter().flat_map(|of| &mut of.services) {
            // Calls in flight beyond the recent ones must be older.
            let calls = of.allowed.iter().fold(of.in_flight, |calls, recent| calls.saturating_sub(*recent));
            if calls > 0 || of.was_waiting {
                let duration = now.since(of.last_allowed).max(Duration::from_secs(1));
                waiting.push(Waiting { service: Arc::clone(service), calls, duration });
            }
            (of.allowed, of.was_waiting) = ([0, of.allowed[0], of.allowed[1]], calls > 0);
            if of.in_flight == 0 && now.since(of.last_used) >= IDLE_AFTER {
                idle.push(Arc::clone(service));
            }
        }
        (waiting, idle)
    }
}

/// Of all connections together, about 25 MB. A client asks for each call to a further service.
const SUBSCRIPTIONS_MAX: usize = 100_000;

/// In one turn. With the largest default value, that is a megabyte.
const FALLBACKS_MAX: usize = 64;

/// Addresses come and go, and renewing a subscription costs one request.
const IDLE_AFTER: Duration = Duration::from_secs(60);
