//! The page: shared memory with the agent's decisions, which clients read and only this agent writes.
//!
//! The protocol defines the layout (see `breaker_client::wire::Word`). The memory is created at full size, so it never
//! grows; unused slots cost nothing. It is sealed before any client receives it: it cannot shrink, and only the agent's
//! existing mapping can write to it.
//!
//! **Why its `unsafe` is sound:** all access is by atomic loads and stores within a page-aligned mapping of
//! [`PAGE_MAX`] bytes that lives as long as the [`Page`]; the memory behind it cannot shrink.

#![expect(unsafe_code, reason = "memory shared with other processes; the safety argument is above")]

use std::collections::BTreeSet;
use std::io;
use std::os::fd::OwnedFd;
use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use breaker_client::wire::{
    Decision, FEATURE_PURPOSE, PAGE_BEAT, PAGE_CLOCK, PAGE_FEATURES, PAGE_HEADER, PAGE_MAGIC, PAGE_MAX, PAGE_RESTRICTS,
    PAGE_VERSION, Purpose, SLOT_WORDS, SLOTS_MAX, Word, page_nanos, write_slot,
};
use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, ftruncate, memfd_create};
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};

use crate::core::services::SERVICES_MAX;
use crate::core::services::SlotId;
use crate::core::time::MonoTime;

/// The page of one agent.
#[derive(Debug)]
pub struct Page {
    first: NonNull<AtomicU64>,
    memory: Arc<OwnedFd>,
    /// The offset from the agent's time to the host's monotonic clock, in nanoseconds. It wraps, because that clock
    /// stops during suspend and the agent's does not.
    epoch: u64,
    next_beat: MonoTime,
    /// The slots of the services that may reject calls, including slots that do not fit in the page.
    restricted: BTreeSet<SlotId>,
    /// Whether the configuration limits calls in flight, which also applies to services that are not tracked yet.
    has_caps: bool,
}

// SAFETY: the mapping is accessed only through atomics, and lives as long as the page.
unsafe impl Send for Page {}

impl Page {
    /// Creates an empty page.
    ///
    /// # Errors
    /// If the system cannot provide a sealed memfd. The agent then runs without a page, and clients ask for each call.
    pub fn create() -> io::Result<Self> {
        let memory = memfd_create("breakerd-page", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
        ftruncate(&memory, PAGE_MAX as u64)?;
        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: a new mapping at an address of the system's choice touches no other memory.
        let start = unsafe { mmap(std::ptr::null_mut(), PAGE_MAX, access, MapFlags::SHARED, &memory, 0) }?;
        let first = NonNull::new(start).ok_or(io::ErrorKind::OutOfMemory)?.cast();
        // From here on, dropping `page` unmaps the memory.
        let page = Self {
            first,
            memory: Arc::new(memory),
            epoch: page_nanos(),
            next_beat: MonoTime::START,
            restricted: BTreeSet::new(),
            has_caps: false,
        };
        let seals = SealFlags::SHRINK | SealFlags::GROW | SealFlags::FUTURE_WRITE | SealFlags::SEAL;
        fcntl_add_seals(&page.memory, seals)?;
        page.at(1).store(PAGE_VERSION, Ordering::Relaxed);
        page.at(2).store(SLOTS_MAX as u64, Ordering::Relaxed);
        page.at(PAGE_CLOCK).store(page.epoch, Ordering::Relaxed);
        page.at(PAGE_FEATURES).store(FEATURE_PURPOSE, Ordering::Relaxed);
        page.at(0).store(PAGE_MAGIC, Ordering::Release);
        Ok(page)
    }

    /// The file descriptor that is passed to clients.
    pub fn memory(&self) -> Arc<OwnedFd> {
        Arc::clone(&self.memory)
    }

    /// Writes a slot's decision, and until when calls are rejected. The page assigns the generation, which changes with
    /// the state or the tenant.
    pub fn write(&mut self, slot: SlotId, decision: &Decision, purpose: Purpose, until: Option<MonoTime>) {
        let Some(index) = index(slot) else { return };
        let generation = match Word(self.at(index).load(Ordering::Relaxed)).decision() {
            Some(before) if before.tenant == decision.tenant && before.state == decision.state => before.generation,
            Some(before) => before.generation.wrapping_add(1),
            None => 0,
        };
        let until = until.map_or(0, |until| self.epoch.wrapping_add(until.as_nanos()));
        let word = Word::new(&Decision { generation, ..*decision }).with_purpose(purpose);
        write_slot([self.at(index), self.at(index + 1)], word, until);
    }

    /// Records whether a service may reject calls.
    pub fn set_restricted(&mut self, slot: SlotId, is_restricted: bool) {
        if is_restricted {
            self.restricted.insert(slot);
        } else {
            self.restricted.remove(&slot);
        }
        self.write_restricts();
    }

    /// Records whether the configuration limits calls in flight.
    pub fn set_caps(&mut self, has_caps: bool) {
        self.has_caps = has_caps;
        self.write_restricts();
    }

    fn write_restricts(&self) {
        self.at(PAGE_RESTRICTS).store(u64::from(self.has_caps || !self.restricted.is_empty()), Ordering::Release);
    }

    /// Marks a slot as unused.
    pub fn clear(&mut self, slot: SlotId) {
        if let Some(index) = index(slot) {
            self.at(index).store(Word::NOBODY.0, Ordering::Release);
        }
    }

    /// Whether a slot is in use, which means that a client has located its service.
    pub fn is_taken(&self, slot: SlotId) -> bool {
        index(slot).is_some_and(|index| self.at(index).load(Ordering::Relaxed) != Word::NOBODY.0)
    }

    /// Updates the heartbeat if it is due.
    pub fn beat(&mut self, now: MonoTime) {
        if now >= self.next_beat {
            self.next_beat = now + BEAT_EVERY;
            let clock = page_nanos();
            self.epoch = clock.wrapping_sub(now.as_nanos());
            self.at(PAGE_CLOCK).store(clock, Ordering::Relaxed);
            self.at(PAGE_BEAT).fetch_add(1, Ordering::Relaxed);
        }
    }

    pub fn next_beat(&self) -> MonoTime {
        self.next_beat
    }

    /// The word at an index that is within [`PAGE_MAX`].
    fn at(&self, index: usize) -> &AtomicU64 {
        debug_assert!(index < PAGE_MAX / size_of::<u64>(), "word {index}");
        // SAFETY: all callers stay within the mapping, which is aligned for words and lives as long as `self`.
        unsafe { self.first.add(index).as_ref() }
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        // SAFETY: every reference into the mapping borrows `self`. A failure only leaks address space.
        unsafe { munmap(self.first.as_ptr().cast(), PAGE_MAX) }.ok();
    }
}

/// The index of a slot's first word.
fn index(slot: SlotId) -> Option<usize> {
    let slot = Some(slot.index()).filter(|slot| *slot < SLOTS_MAX)?;
    Some(PAGE_HEADER + slot * SLOT_WORDS)
}

/// The heartbeat interval. Clients consider the agent gone after three missed beats.
const BEAT_EVERY: Duration = Duration::from_millis(500);

const _: () = assert!(SERVICES_MAX <= SLOTS_MAX, "every service has a slot");

#[cfg(test)]
mod tests {
    use breaker_client::wire::{Evidence, Permits, Retry, State};

    use super::*;

    #[test]
    fn nobody_else_can_write_to_it_or_cut_it_short() {
        let page = Page::create().unwrap();
        let memory = page.memory();
        rustix::io::pwrite(&memory, &[1], 0).expect_err("it is written");
        ftruncate(&memory, 0).expect_err("it is cut short");
        ftruncate(&memory, 2 * PAGE_MAX as u64).expect_err("it grows");
        fcntl_add_seals(&memory, SealFlags::WRITE).expect_err("it is sealed against its own agent");
    }

    #[test]
    fn each_beat_shows_the_clock_that_times_are_told_in() {
        let mut page = Page::create().unwrap();
        let before = page_nanos();
        page.beat(MonoTime::START + BEAT_EVERY);
        let shown = page.at(PAGE_CLOCK).load(Ordering::Relaxed);
        assert!((before..=page_nanos()).contains(&shown), "{shown} after {before}");
    }

    #[test]
    fn the_generation_changes_with_the_state_and_with_nothing_else() {
        let mut page = Page::create().unwrap();
        let closed = Decision {
            share_ppm: 1_000_000,
            permits: Permits::Needless,
            retry: Retry::Yes,
            state: State::Closed,
            evidence: Evidence::Own,
            generation: 0,
            tenant: 7,
        };
        let mut written = |decision: Decision| {
            page.write(SlotId(3), &decision, Purpose::Tracking, None);
            Word(page.at(index(SlotId(3)).unwrap()).load(Ordering::Relaxed)).decision().unwrap()
        };
        assert_eq!(written(closed), closed);
        assert_eq!(written(Decision { retry: Retry::No, ..closed }).generation, 0);
        let open = Decision { share_ppm: 0, state: State::Open, ..closed };
        assert_eq!([written(open), written(open), written(closed)].map(|decision| decision.generation), [1, 1, 2]);
        assert_eq!(written(Decision { tenant: 8, ..closed }).generation, 3);
        page.write(SlotId(u32::MAX), &closed, Purpose::Tracking, None);
        assert!(!page.is_taken(SlotId(u32::MAX)) && page.is_taken(SlotId(3)));
        page.clear(SlotId(3));
        assert!(!page.is_taken(SlotId(3)));
    }
}
