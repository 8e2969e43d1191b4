//! The bounded store of tracked services. A service is found by name or by its [`SlotId`].
//!
//! Creating a service creates its ancestors. A full store evicts an idle service (`eviction`): one that is Closed, and has
//! no cluster trip, permit or child. An Open breaker is evicted only if it is abandoned (`disuse`), or a flood of names
//! could reset it.

mod backlogs;
mod blame;
pub mod cluster_trip;
mod disuse;
mod eviction;
pub mod index;
pub mod inheritance;
mod job_pace;
pub mod own_probes;
pub mod own_report;
mod path;
pub mod permits;
mod read;
mod renewals;
mod service;
mod slot;
mod snapshot;
pub mod users;
mod waiters;

use std::collections::{BTreeMap, BTreeSet};

use rand_core::Rng;

use super::breaker::Refusal;
use super::breaker::state::StateKind;
use super::name::{NameError, ServiceName};
use super::policy::PolicyResolver;
use super::rate_limit::RateLimits;
use super::switches::RuleSwitches;
use super::time::MonoTime;
use eviction::{EvictionKey, EvictionQueues};
use index::{HashSeed, NameIndex};
use users::Caller;

pub use cluster_trip::ClusterTripView;
pub use disuse::Elsewhere;
pub use path::Path;
pub use service::{Level, OpenEnds, PermitPurpose, ProbeWait, Service};
pub use slot::SlotId;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Services {
    slots: Vec<Option<Service>>,
    free: Vec<SlotId>,
    index: NameIndex,
    names: BTreeMap<ServiceName, SlotId>,
    eviction_queues: EvictionQueues,
    /// Numbers the uses of all services.
    uses: u64,
    deadlines: BTreeSet<(MonoTime, SlotId)>,
    limit: usize,
    switches: RuleSwitches,
    serial: u32,
    /// Slots freed by eviction since the registry last drained this list.
    pub vacated: Vec<SlotId>,
    /// The rate limits are stored by name, so that evicting a service does not reset its limit.
    pub rate_limits: RateLimits,
}

/// What every operation needs from outside.
pub struct Context<'a> {
    pub now: MonoTime,
    /// The user on whose behalf the operation runs.
    pub caller: Caller,
    pub rng: &'a mut dyn Rng,
    pub policies: &'a dyn PolicyResolver,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected {
    /// The service that rejects the call: the one asked for, or an ancestor.
    pub service: ServiceName,
    pub refusal: Refusal,
}

/// Why a request for a service is invalid. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    Name(NameError),
    /// The configuration admits only named services, and this is not one of them.
    Unknown,
}

impl Services {
    pub fn new(limit: usize, index_seed: u64, switches: RuleSwitches) -> Self {
        Self { index: NameIndex::with_hasher(HashSeed(index_seed)), limit, switches, ..Self::default() }
    }

    pub fn tracked(&self) -> usize {
        self.names.len()
    }

    pub fn find(&self, name: &str) -> Option<SlotId> {
        self.index.get(name).copied()
    }

    /// Returns the service at `slot`, which must be occupied.
    pub fn at(&self, slot: SlotId) -> &Service {
        self.slots[slot.index()].as_ref().expect("invariant: only slots of tracked services are kept")
    }

    pub fn get(&self, slot: SlotId) -> Option<&Service> {
        self.slots.get(slot.index())?.as_ref()
    }

    /// Like [`Services::at`], but mutable.
    pub fn at_mut(&mut self, slot: SlotId) -> &mut Service {
        self.slots[slot.index()].as_mut().expect("invariant: only slots of tracked services are kept")
    }

    /// The slot of a service and those of its ancestors.
    pub fn path(&self, slot: SlotId) -> Path {
        Path::of(self, slot)
    }

    /// The slots of all services below the one at `slot`.
    pub fn below(&self, slot: SlotId) -> impl Iterator<Item = SlotId> + use<'_> {
        let above = self.get(slot).filter(|service| service.children > 0).map(|service| &service.name);
        let below = above.map(|above| {
            let is_below = move |slot: &SlotId| above.is_above(&self.at(*slot).name);
            // Unrelated names with the same prefix may sort in between.
            let begins_alike = move |slot: &SlotId| self.at(*slot).name.as_str().starts_with(above.as_str());
            self.after(Some(above)).take_while(begins_alike).filter(is_below)
        });
        below.into_iter().flatten()
    }

    /// Services whose name sorts after `after`, in order.
    pub fn after(&self, after: Option<&ServiceName>) -> impl Iterator<Item = SlotId> + use<'_> {
        use std::ops::Bound;
        let from = after.map_or(Bound::Unbounded, |name| Bound::Excluded(name.clone()));
        self.names.range((from, Bound::Unbounded)).map(|(_, slot)| *slot)
    }

    /// Everything that is tracked, by slot.
    pub fn taken(&self) -> impl Iterator<Item = (SlotId, &Service)> {
        let slots = self.slots.iter().enumerate();
        slots.filter_map(|(slot, service)| Some((SlotId(u32::try_from(slot).ok()?), service.as_ref()?)))
    }

    /// Returns the occupied slots among the next `count` from `cursor`, and advances it. It wraps around.
    pub fn scan(&self, cursor: &mut usize, count: usize) -> impl Iterator<Item = SlotId> + use<'_> {
        let (first, all) = (*cursor, self.slots.len().max(1));
        let count = count.min(all);
        *cursor = (first + count) % all;
        let slots = (first..first + count).filter_map(move |at| u32::try_from(at % all).ok().map(SlotId));
        slots.filter(|slot| self.get(*slot).is_some())
    }

    /// How many more services fit without an eviction.
    pub fn room(&self) -> usize {
        self.limit.saturating_sub(self.tracked())
    }

    /// Bounds a map that has an entry for each service, by dropping the evicted ones. Call it before each insertion.
    pub fn prune<T>(&self, by_service: &mut BTreeMap<ServiceName, T>) {
        // Twice the limit, so that a full pass is rare.
        if by_service.len() >= 2 * SERVICES_MAX {
            by_service.retain(|name, _| self.find(name.as_str()).is_some());
        }
    }

    /// Evicts a service at once, if it is idle.
    pub fn evict(&mut self, slot: SlotId) {
        if self.is_idle(slot) {
            self.remove(slot);
        }
    }

    /// Marks a service as used, and queues it for eviction if it is idle.
    pub fn touch(&mut self, slot: SlotId) {
        self.uses += 1;
        let (last_use, is_idle) = (self.uses, self.is_idle(slot));
        let service = self.at_mut(slot);
        service.last_use = last_use;
        if is_idle && service.queued_at.is_none() {
            self.enqueue(slot);
        }
    }

    fn enqueue(&mut self, slot: SlotId) {
        let key = EvictionKey::of(self.at(slot));
        self.at_mut(slot).queued_at = Some(key);
        self.eviction_queues.insert(key, slot);
    }

    /// Begins to track a service and its ancestors; `None` if there is no room and none can be made.
    pub fn create(&mut self, now: MonoTime, name: &ServiceName, policies: &dyn PolicyResolver) -> Option<SlotId> {
        let parent = match name.parent() {
            None => None,
            Some(above) => Some(self.find(above.as_str()).or_else(|| self.create(now, &above, policies))?),
        };
        if let Some(parent) = parent {
            // The child is counted first, so that its parent cannot be evicted to make room.
            let parent = self.at_mut(parent);
            parent.children += 1;
            parent.breaker.is_parent = true;
        }
        if self.tracked() >= self.limit && !self.evict_one() {
            self.disown(parent);
            return None;
        }
        self.serial = self.serial.wrapping_add(1).max(1);
        let mut service = Service::new(now, name.clone(), policies.resolve_policy(name), self.serial, parent);
        service.breaker.switches = self.switches;
        Some(self.put(service))
    }

    /// Replaces a service's deadline.
    pub fn arm(&mut self, slot: SlotId, deadline: Option<MonoTime>) {
        let service = self.at_mut(slot);
        if service.armed == deadline {
            return;
        }
        if let Some(before) = std::mem::replace(&mut service.armed, deadline) {
            self.deadlines.remove(&(before, slot));
        }
        if let Some(deadline) = deadline {
            self.deadlines.insert((deadline, slot));
        }
    }

    /// The earliest deadline and the slot of its service.
    pub fn deadline(&self) -> Option<(MonoTime, SlotId)> {
        self.deadlines.first().copied()
    }

    fn put(&mut self, service: Service) -> SlotId {
        let name = service.name.clone();
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            SlotId(u32::try_from(self.slots.len() - 1).expect("invariant: the limit fits in u32"))
        });
        self.slots[slot.index()] = Some(service);
        self.index.insert(name.clone(), slot);
        self.names.insert(name, slot);
        self.touch(slot);
        slot
    }

    /// Evicts one idle service. Returns whether there was one.
    fn evict_one(&mut self) -> bool {
        while let Some(slot) = self.eviction_queues.pop(self.limit) {
            if !self.is_idle(slot) {
                self.at_mut(slot).queued_at = None;
            } else if self.at(slot).queued_at != Some(EvictionKey::of(self.at(slot))) {
                self.enqueue(slot);
            } else {
                self.remove(slot);
                return true;
            }
        }
        false
    }

    fn is_idle(&self, slot: SlotId) -> bool {
        let service = self.at(slot);
        service.in_flight == 0
            && service.children == 0
            && service.evidence.cluster_trip.is_none()
            && (service.state() == StateKind::Closed || service.inherits_override())
    }

    fn remove(&mut self, slot: SlotId) {
        self.arm(slot, None);
        if let Some(key) = self.at(slot).queued_at {
            self.eviction_queues.remove(key, slot);
        }
        let name = self.at(slot).name.clone();
        self.index.remove(&name);
        self.names.remove(&name);
        let parent = self.at(slot).parent;
        self.slots[slot.index()] = None;
        self.free.push(slot);
        self.vacated.push(slot);
        self.disown(parent);
    }

    /// Removes one child from a parent's count.
    fn disown(&mut self, parent: Option<SlotId>) {
        if let Some(parent) = parent {
            self.at_mut(parent).children -= 1;
            self.touch(parent);
        }
    }
}

impl Context<'_> {
    /// Returns this context with another time and caller.
    pub(super) fn of(&mut self, now: MonoTime, caller: Caller) -> Context<'_> {
        Context { now, caller, rng: &mut *self.rng, policies: self.policies }
    }
}

impl Unserved {
    pub(super) fn unless(is_admitted: bool) -> Result<(), Self> {
        if is_admitted { Ok(()) } else { Err(Self::Unknown) }
    }
}

/// Most services one agent tracks. `agent/docs/limits.md` gives the memory of each.
pub const SERVICES_MAX: usize = 10_000;
