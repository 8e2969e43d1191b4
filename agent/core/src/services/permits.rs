//! The table of outstanding permits, with their holders, grants and leases.
//!
//! Exactly one event consumes a permit: a report, a cancellation, the loss of its holder, or the end of its lease. Ids
//! carry a serial number, so a used id stays invalid when its cell is reused.
//!
//! Leases cover callers that vanish. A live connection keeps its permits however long the calls take, and loses expired
//! ones only when the table is full. A user's permit has no connection, so its lease always applies.
//!
//! A probe's lease ends exactly on time, because an unreported probe has failed. Nothing waits for other permits, so a
//! clock hand that sweeps two cells per grant reclaims them, and the table holds at most about twice the live permits.
//! A holder's permits are found through linked lists inside the table, one per hash bucket of holders, so issuing and
//! releasing a permit updates a few indexes and no tree.

use std::collections::BTreeSet;

use super::SlotId;
use super::users::Caller;
use crate::breaker::Grant;
use crate::calls::wait::WaitClass;
use crate::name::SEGMENTS_MAX;
use crate::time::MonoTime;

/// The number of a permit: its cell and a serial number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PermitId(u64);

/// To whom a permit belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holder {
    /// A connection, by its number: the permit lives until it is used or the connection ends.
    Connection(u64),
    /// A user, on whatever connection: the permit lives until it is used or its lease runs out.
    User(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permit {
    pub holder: Holder,
    pub caller: Caller,
    pub since: MonoTime,
    /// When its lease runs out (inclusive).
    pub until: MonoTime,
    /// The slot of its service.
    pub service: SlotId,
    /// The grant from each breaker on the path, the deepest first.
    pub grants: [Grant; SEGMENTS_MAX],
    /// Whether the permit is a probe. When its lease ends, it counts as failed, or makes room for another probe.
    pub is_probe: bool,
    /// What would have rejected the call under a fully enforced policy.
    pub unenforced: Option<Unenforced>,
    /// Whether its call counts as in flight. One that a drill delays does not.
    pub is_in_flight: bool,
    pub class: WaitClass,
}

/// The cause of a refusal that was not enforced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unenforced {
    /// The breaker, or a limit on calls in flight.
    Restriction,
    /// Only a rate limit. That says nothing about the service's health, so the call is no part of an incident.
    RateLimit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permits {
    cells: Vec<PermitCell>,
    free: Vec<u32>,
    /// The first cell of each list of permits by holder.
    heads: Box<[Option<u32>]>,
    probes: BTreeSet<(MonoTime, u32)>,
    serial: u32,
    hand: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct PermitCell {
    serial: u32,
    permit: Option<Permit>,
    /// Its neighbours in the list of its holder.
    before: Option<u32>,
    after: Option<u32>,
}

impl Default for Permits {
    fn default() -> Self {
        Self {
            cells: Vec::new(),
            free: Vec::new(),
            heads: vec![None; HOLDER_LISTS].into(),
            probes: BTreeSet::new(),
            serial: 0,
            hand: 0,
        }
    }
}

impl Permits {
    pub fn has_room(&self, limit: usize) -> bool {
        self.len() < limit
    }

    pub fn len(&self) -> usize {
        self.cells.len() - self.free.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    pub fn issue(&mut self, permit: Permit) -> PermitId {
        self.serial = self.serial.wrapping_add(1);
        let head = list_of(permit.holder);
        let after = self.heads[head];
        let index = self.free.pop().unwrap_or_else(|| {
            self.cells.push(PermitCell::default());
            u32::try_from(self.cells.len() - 1).expect("invariant: the registry asks for room first")
        });
        self.cells[index as usize] = PermitCell { serial: self.serial, permit: Some(permit), before: None, after };
        self.heads[head] = Some(index);
        if let Some(after) = after {
            self.cells[after as usize].before = Some(index);
        }
        if permit.is_probe {
            self.probes.insert((permit.until, index));
        }
        PermitId::new(index, self.serial)
    }

    /// Returns the permit with this id, if it is outstanding.
    pub fn peek(&self, id: PermitId) -> Option<&Permit> {
        let cell = self.cells.get(id.index() as usize)?;
        cell.permit.as_ref().filter(|_| cell.serial == id.serial())
    }

    /// Stops counting a permit's call as in flight. Returns the permit as it was.
    pub fn leave_flight(&mut self, id: PermitId) -> Option<Permit> {
        let cell = self.cells.get_mut(id.index() as usize).filter(|cell| cell.serial == id.serial())?;
        let permit = cell.permit.as_mut()?;
        Some(std::mem::replace(permit, Permit { is_in_flight: false, ..*permit }))
    }

    /// Consumes a permit.
    pub fn take(&mut self, id: PermitId) -> Option<Permit> {
        self.peek(id)?;
        self.take_from(id.index())
    }

    /// Consumes a permit if its lease is still valid or its holder is connected.
    #[inline]
    pub fn take_valid(&mut self, id: PermitId, now: MonoTime) -> Option<Permit> {
        self.peek(id).filter(|permit| permit.until > now || permit.holder.is_connected())?;
        self.take_from(id.index())
    }

    /// Any permit of this holder.
    pub fn any_of(&self, holder: Holder) -> Option<PermitId> {
        let mut next = self.heads[list_of(holder)];
        while let Some(index) = next {
            let cell = &self.cells[index as usize];
            if cell.permit.is_some_and(|permit| permit.holder == holder) {
                return Some(PermitId::new(index, cell.serial));
            }
            next = cell.after;
        }
        None
    }

    /// When the first lease of a probe runs out.
    pub fn deadline(&self) -> Option<MonoTime> {
        self.probes.first().map(|(until, _)| *until)
    }

    /// The probe whose lease runs out first, if that is not after `now`.
    pub fn overdue_probe(&self, now: MonoTime) -> Option<PermitId> {
        let (until, index) = self.probes.first().copied()?;
        (until <= now).then(|| PermitId::new(index, self.cells[index as usize].serial))
    }

    /// Turns an overdue probe whose caller is still connected into a plain permit with these grants.
    pub fn outlive_lease(&mut self, id: PermitId, grants: [Grant; SEGMENTS_MAX]) {
        let cell = self.cells.get_mut(id.index() as usize).filter(|cell| cell.serial == id.serial());
        if let Some(permit) = cell.and_then(|cell| cell.permit.as_mut()) {
            self.probes.remove(&(permit.until, id.index()));
            (permit.is_probe, permit.grants) = (false, grants);
        }
    }

    /// Advances the hand by one cell, and consumes the plain permit there if it has expired. A connected holder keeps
    /// it unless `limit` permits are outstanding.
    pub fn take_stale(&mut self, now: MonoTime, limit: usize) -> Option<(PermitId, Permit)> {
        self.hand = if self.hand + 1 < self.cells.len() { self.hand + 1 } else { 0 };
        let permit = self.cells.get(self.hand)?.permit.as_ref()?;
        let is_kept = permit.holder.is_connected() && self.has_room(limit);
        if !permit.is_probe && permit.until <= now && !is_kept {
            let id = PermitId::new(u32::try_from(self.hand).ok()?, self.cells[self.hand].serial);
            Some((id, self.take_from(id.index())?))
        } else {
            None
        }
    }

    #[inline]
    fn take_from(&mut self, index: u32) -> Option<Permit> {
        let cell = self.cells.get_mut(index as usize)?;
        let permit = cell.permit.take()?;
        let (before, after) = (cell.before.take(), cell.after.take());
        match before {
            Some(before) => self.cells[before as usize].after = after,
            None => self.heads[list_of(permit.holder)] = after,
        }
        if let Some(after) = after {
            self.cells[after as usize].before = before;
        }
        self.free.push(index);
        if permit.is_probe {
            self.probes.remove(&(permit.until, index));
        }
        Some(permit)
    }
}

impl Holder {
    /// Whether the holder stays connected while it has the permit.
    pub fn is_connected(self) -> bool {
        matches!(self, Self::Connection(_))
    }
}

impl PermitId {
    pub fn from_u64(number: u64) -> Self {
        Self(number)
    }

    pub fn as_u64(self) -> u64 {
        self.0
    }

    fn new(index: u32, serial: u32) -> Self {
        Self(u64::from(serial) << 32 | u64::from(index))
    }

    fn index(self) -> u32 {
        (self.0 & u64::from(u32::MAX)) as u32
    }

    fn serial(self) -> u32 {
        (self.0 >> 32) as u32
    }
}

fn list_of(holder: Holder) -> usize {
    let number = match holder {
        Holder::Connection(number) => number,
        Holder::User(uid) => u64::from(uid),
    };
    usize::try_from(number % HOLDER_LISTS as u64).unwrap_or(0)
}

/// The number of hash buckets for holders, which take 32 KB. With a thousand connections, most lists have one holder.
const HOLDER_LISTS: usize = 4_096;

#[cfg(test)]
mod tests;
