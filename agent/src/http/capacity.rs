//! Counts HTTP connections, and chooses which one to close when there are too many.
//!
//! A new connection may carry a decision, so it displaces the least recently used idle connection. Connections that
//! wait for a slow client hold buffers, so they have a much lower limit, and the oldest is closed first.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::counters::Counters;

/// The open connections of both listeners, which share the process's file descriptors.
pub(super) struct ConnectionTable {
    total_max: usize,
    counters: Arc<Counters>,
    listeners: Mutex<[Connections; 2]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transport {
    Unix,
    Tcp,
}

/// What a connection waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// For the next request.
    Idle,
    /// For the client to finish a request or to read a response.
    Slow,
    /// For the agent. Such a connection is never evicted.
    Busy,
}

/// One connection's entry in the table, removed on drop.
pub(super) struct Slot {
    table: Arc<ConnectionTable>,
    transport: Transport,
    activity: Activity,
    /// Its key in the queue for `activity`.
    sequence: u64,
    evicted: Arc<Notify>,
}

/// The connections of one listener.
#[derive(Default)]
struct Connections {
    open: usize,
    sequence: u64,
    idle: Queue,
    slow: Queue,
}

/// The eviction signals of connections, oldest first.
type Queue = BTreeMap<u64, Arc<Notify>>;

impl ConnectionTable {
    pub(super) fn new(total_max: usize, counters: Arc<Counters>) -> Arc<Self> {
        Arc::new(Self { total_max, counters, listeners: Mutex::default() })
    }

    /// Adds an idle connection, evicting another if necessary. Returns `None` if all others are busy.
    pub(super) fn admit(self: &Arc<Self>, transport: Transport) -> Option<Slot> {
        let mut listeners = self.lock();
        let [unix, tcp] = &mut *listeners;
        let (own, other) = if transport == Transport::Unix { (unix, tcp) } else { (tcp, unix) };
        if own.open >= CONNECTIONS_MAX || own.open + other.open >= self.total_max {
            // The listener with more connections gives way, so that a flood on one leaves the other its half.
            if !(other.open > own.open && own.open < CONNECTIONS_MAX && other.evict() || own.evict()) {
                self.counters.http_connections_refused.one();
                return None;
            }
            self.counters.http_connections_evicted.one();
        }
        own.open += 1;
        drop(listeners);
        let (table, evicted) = (Arc::clone(self), Arc::default());
        let mut slot = Slot { table, transport, activity: Activity::Busy, sequence: 0, evicted };
        slot.set(Activity::Idle);
        Some(slot)
    }

    /// Whether evicted connections, which have yet to close, hold more descriptors than the table may have.
    pub(super) fn is_overfull(&self) -> bool {
        self.lock().iter().map(|connections| connections.open).sum::<usize>() > self.total_max
    }

    /// Evicts a connection to free its file descriptor.
    pub(super) fn free_descriptor(&self) {
        if self.lock().iter_mut().max_by_key(|connections| connections.open).is_some_and(Connections::evict) {
            self.counters.http_connections_evicted.one();
        }
    }

    fn lock(&self) -> MutexGuard<'_, [Connections; 2]> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    /// Records what the connection waits for. Repeating the current activity keeps its position in the queue.
    pub(super) fn set(&mut self, activity: Activity) {
        if self.activity == activity {
            return;
        }
        let connections = &mut self.table.lock()[self.transport as usize];
        if let Some(queue) = connections.queue(self.activity) {
            queue.remove(&self.sequence);
        }
        connections.sequence += 1;
        (self.activity, self.sequence) = (activity, connections.sequence);
        if let Some(queue) = connections.queue(activity) {
            queue.insert(self.sequence, Arc::clone(&self.evicted));
        }
        if connections.slow.len() > SLOW_MAX && evict_oldest(&mut connections.slow) {
            self.table.counters.http_slow_clients_closed.one();
        }
    }

    /// The signal on which the connection must close.
    pub(super) fn eviction(&self) -> Arc<Notify> {
        Arc::clone(&self.evicted)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.set(Activity::Busy);
        self.table.lock()[self.transport as usize].open -= 1;
    }
}

impl Connections {
    fn queue(&mut self, activity: Activity) -> Option<&mut Queue> {
        match activity {
            Activity::Idle => Some(&mut self.idle),
            Activity::Slow => Some(&mut self.slow),
            Activity::Busy => None,
        }
    }

    /// Evicts the connection that has waited longest for its client. Returns whether there was one.
    fn evict(&mut self) -> bool {
        let queues = [&mut self.idle, &mut self.slow].into_iter().filter(|queue| !queue.is_empty());
        queues.min_by_key(|queue| queue.keys().next().copied()).is_some_and(evict_oldest)
    }
}

fn evict_oldest(queue: &mut Queue) -> bool {
    queue.pop_first().map(|(_, evicted)| evicted.notify_one()).is_some()
}

/// Most connections per listener: one for Envoy's health check of each tracked service, and 2,000 for other clients.
pub const CONNECTIONS_MAX: usize = 12_000;

/// Most connections per listener that wait for a slow client. Each holds up to 128 KiB of a request.
const SLOW_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn evicted(slots: &[Slot]) -> Vec<usize> {
        (0..slots.len()).filter(|index| slots[*index].evicted.notified().now_or_never().is_some()).collect()
    }

    fn admit(table: &Arc<ConnectionTable>, transport: Transport, count: usize) -> Vec<Slot> {
        (0..count).map(|_| table.admit(transport).unwrap()).collect()
    }

    #[test]
    fn a_new_connection_evicts_the_least_recently_used_and_never_a_busy_one() {
        let table = ConnectionTable::new(3, Arc::default());
        let mut slots = admit(&table, Transport::Unix, 3);
        slots[0].set(Activity::Busy);
        slots[1].set(Activity::Busy);
        slots[1].set(Activity::Idle);
        let new = table.admit(Transport::Unix).unwrap();
        assert_eq!(evicted(&slots), [2]);
        slots[2] = new;
        slots.iter_mut().for_each(|slot| slot.set(Activity::Busy));
        assert!(table.admit(Transport::Unix).is_none());
        slots.pop();
        assert!(table.admit(Transport::Unix).is_some());
        let counters = &table.counters;
        assert_eq!((counters.http_connections_evicted.value(), counters.http_connections_refused.value()), (1, 1));
    }

    #[test]
    fn a_flood_on_one_listener_does_not_evict_from_the_other() {
        let table = ConnectionTable::new(10, Arc::default());
        let (unix, mut tcp) = (admit(&table, Transport::Unix, 2), admit(&table, Transport::Tcp, 8));
        for transport in [Transport::Tcp, Transport::Unix] {
            let new = table.admit(transport).unwrap();
            assert_eq!((evicted(&unix), evicted(&tcp)), (vec![], vec![0]));
            tcp.remove(0);
            tcp.push(new);
        }
    }

    #[test]
    fn slow_connections_have_their_own_limit() {
        let table = ConnectionTable::new(usize::MAX, Arc::default());
        let mut slots = admit(&table, Transport::Tcp, SLOW_MAX + 3);
        slots.iter_mut().skip(1).for_each(|slot| slot.set(Activity::Slow));
        assert_eq!(evicted(&slots), [1, 2]);
    }
}
