//! The last good responses by key. It evicts the least recently used one, so its limits are exact.

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

pub(super) struct ResponseCache<T> {
    measure: fn(&T) -> usize,
    store: Mutex<Store<T>>,
}

#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) age: Duration,
    pub(super) entries: u64,
    pub(super) bytes: u64,
}

struct Store<T> {
    limits: Limits,
    by_key: HashMap<Arc<str>, Cached<T>>,
    /// The keys by the number of their last use.
    by_use: BTreeMap<u64, Arc<str>>,
    uses: u64,
    bytes: u128,
    /// By the hash of the key. These times order calls, so they do not use tokio's clock, which can be paused.
    invalidated_at: HashMap<u64, std::time::Instant>,
    /// Stands in for the times that have been dropped.
    forgotten_at: Option<std::time::Instant>,
}

struct Cached<T> {
    /// Shared, so that it is cloned outside the lock.
    response: Arc<T>,
    stored_at: Instant,
    bytes: u64,
    last_use: u64,
}

impl<T: Clone> ResponseCache<T> {
    pub(super) fn new(limits: Limits, measure: fn(&T) -> usize) -> Self {
        let store = Store {
            limits,
            by_key: HashMap::new(),
            by_use: BTreeMap::new(),
            uses: 0,
            bytes: 0,
            invalidated_at: HashMap::new(),
            forgotten_at: None,
        };
        Self { measure, store: Mutex::new(store) }
    }

    pub(super) fn resize(&self, limits: Limits) {
        let mut store = self.store();
        store.limits = limits;
        store.evict();
    }

    /// Does nothing if the key was invalidated since the call `began`.
    /// A response that is too large still removes the one that it outdates.
    pub(super) fn insert(&self, key: &str, response: &T, began: std::time::Instant) {
        let bytes = key.len().saturating_add((self.measure)(response)) as u64;
        let cached = Cached { response: Arc::new(response.clone()), stored_at: Instant::now(), bytes, last_use: 0 };
        let mut store = self.store();
        let hash = store.by_key.hasher().hash_one(key);
        if store.invalidated_at.get(&hash).copied().or(store.forgotten_at).is_some_and(|at| began < at) {
            return;
        }
        let key = store.remove(key).map_or_else(|| key.into(), |(key, _)| key);
        if bytes <= store.limits.bytes {
            store.push(key, cached);
            store.evict();
        }
    }

    /// Removes the key's response, and keeps the calls in flight from restoring it.
    pub(super) fn invalidate(&self, key: &str) {
        let mut store = self.store();
        store.remove(key);
        let (hash, now) = (store.by_key.hasher().hash_one(key), std::time::Instant::now());
        store.invalidated_at.insert(hash, now);
        if store.invalidated_at.len() > INVALIDATIONS_MAX {
            store.forgotten_at = Some(now);
            store.invalidated_at.clear();
        }
    }

    /// Returns a response and its age.
    pub(super) fn find(&self, key: &str) -> Option<(T, Duration)> {
        let mut store = self.store();
        let (key, cached) = store.remove(key)?;
        let age = Some(cached.stored_at.elapsed()).filter(|age| *age <= store.limits.age)?;
        let response = Arc::clone(&cached.response);
        store.push(key, cached);
        drop(store);
        Some((T::clone(&response), age))
    }

    fn store(&self) -> MutexGuard<'_, Store<T>> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Store<T> {
    fn push(&mut self, key: Arc<str>, cached: Cached<T>) {
        self.uses += 1;
        self.bytes += u128::from(cached.bytes);
        self.by_use.insert(self.uses, Arc::clone(&key));
        self.by_key.insert(key, Cached { last_use: self.uses, ..cached });
    }

    fn remove(&mut self, key: &str) -> Option<(Arc<str>, Cached<T>)> {
        let (key, cached) = self.by_key.remove_entry(key)?;
        self.by_use.remove(&cached.last_use);
        self.bytes -= u128::from(cached.bytes);
        Some((key, cached))
    }

    fn evict(&mut self) {
        while (self.by_key.len() as u64 > self.limits.entries || self.bytes > u128::from(self.limits.bytes))
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.remove(&oldest);
        }
    }
}

/// Bounds the evicted keys that are tracked. When the list is dropped, no call then in flight stores its result.
const INVALIDATIONS_MAX: usize = 1_024;
