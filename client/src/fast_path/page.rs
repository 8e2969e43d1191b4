//! This process's mapping of the agent's shared page, which every call reads.
//!
//! The address range is reserved once for the client's lifetime; only its contents change. It starts as zeros, which
//! match no service, and then maps the memory of each agent in turn. So the memory never disappears during a read, and
//! readers need no registration or locking.
//!
//! This is the only file of the client with `unsafe` in it. **Why it is sound:** all access is by relaxed atomic
//! loads, the only atomic operation that Rust defines on read-only memory. They stay within a page-aligned mapping of
//! [`PAGE_MAX`] bytes that is readable until the last [`MappedPage`] is dropped. Parts of it are replaced (`MAP_FIXED`)
//! but never unmapped, and the replacement is atomic for concurrent readers. A read of shared memory can fail only if
//! the file shrinks, so a file that could shrink is rejected.

#![expect(unsafe_code, reason = "memory shared with another process; the safety argument is above")]

use std::ffi::c_void;
use std::io;
use std::os::fd::OwnedFd;
use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use rustix::mm::{MapFlags, ProtFlags, mmap, mmap_anonymous, munmap};

use super::system;
use crate::wire::{
    PAGE_BEAT, PAGE_CLOCK, PAGE_HEADER, PAGE_MAGIC, PAGE_MAX, PAGE_RESTRICTS, PAGE_VERSION, SLOT_WORDS, SLOTS_MAX,
    SharedWord, Word, page_nanos, read_slot,
};

/// A read-only view of the page. Clones share the mapping.
#[derive(Clone, Debug)]
pub(crate) struct MappedPage {
    /// The start of the mapping, copied here to save an indirection on every call.
    first: NonNull<AtomicU64>,
    _mapping: Arc<Mapping>,
}

// SAFETY: what is behind the pointer is only ever read, as atomics, and lives as long as any clone.
unsafe impl Send for MappedPage {}
// SAFETY: as above.
unsafe impl Sync for MappedPage {}

/// The address range, unmapped on drop.
#[derive(Debug)]
struct Mapping(NonNull<c_void>);

// SAFETY: it is an address; nothing is read or written through it but by `MappedPage`.
unsafe impl Send for Mapping {}
// SAFETY: as above.
unsafe impl Sync for Mapping {}

impl MappedPage {
    /// Reserves a page with no decisions.
    pub(crate) fn empty() -> io::Result<Self> {
        // SAFETY: a new mapping at an address of the system's choice touches no other memory.
        let start = unsafe { mmap_anonymous(std::ptr::null_mut(), PAGE_MAX, ProtFlags::READ, MapFlags::PRIVATE) }?;
        let start = NonNull::new(start).ok_or(io::ErrorKind::OutOfMemory)?;
        Ok(Self { first: start.cast(), _mapping: Arc::new(Mapping(start)) })
    }

    /// Maps the memory that an agent passed, or clears the page if there is none.
    ///
    /// # Errors
    /// If the memory is not a page that this client can read. The page is then left empty.
    pub(crate) fn attach(&self, memory: Option<&OwnedFd>) -> io::Result<()> {
        if self.is_attached() {
            self.clear()?;
        }
        let Some(memory) = memory else { return Ok(()) };
        let len = usize::try_from(rustix::fs::fstat(memory)?.st_size).unwrap_or_default();
        if !system::cannot_shrink(memory) || len < PAGE_HEADER * size_of::<u64>() || len > PAGE_MAX {
            return Err(io::Error::other(
                "the agent's shared memory is not sealed against shrinking, or has an invalid size",
            ));
        }
        // SAFETY: it replaces a part of our own mapping, which is at least `len` bytes long.
        unsafe {
            mmap(self.first.as_ptr().cast(), len, ProtFlags::READ, MapFlags::SHARED | MapFlags::FIXED, memory, 0)?;
        }
        if (self.at(0), self.at(1)) == (PAGE_MAGIC, PAGE_VERSION) {
            return Ok(());
        }
        self.clear()?;
        Err(io::Error::other("the agent's shared memory has an unsupported layout"))
    }

    /// Whether an agent has handed over a page.
    pub(crate) fn is_attached(&self) -> bool {
        self.at(0) == PAGE_MAGIC
    }

    /// Returns the heartbeat, which keeps changing while the agent runs.
    pub(crate) fn beat(&self) -> u64 {
        self.at(PAGE_BEAT)
    }

    /// Returns the agent's clock at its last heartbeat; `None` for an empty page.
    pub(crate) fn clock(&self) -> Option<u64> {
        Some(self.at(PAGE_CLOCK)).filter(|clock| *clock != 0)
    }

    /// Returns whether the agent may reject a call to some service.
    pub(crate) fn restricts(&self) -> bool {
        self.at(PAGE_RESTRICTS) != 0
    }

    /// By how many nanoseconds our clock is ahead of the agent's; 0 if they are the same clock. A process in another time
    /// namespace has a clock of its own, and the page's times are of the agent's.
    pub(crate) fn ahead(&self) -> i64 {
        let (ours, agents) = (page_nanos(), self.at(PAGE_CLOCK));
        let ahead = i64::try_from(ours).unwrap_or(i64::MAX) - i64::try_from(agents).unwrap_or(i64::MAX);
        // An empty page has no clock, and the value is only as fresh as the last heartbeat.
        if agents == 0 || ahead.unsigned_abs() < SAME_CLOCK { 0 } else { ahead }
    }

    /// Returns the decision in a slot below [`SLOTS_MAX`].
    #[inline(always)]
    pub(crate) fn word(&self, slot: usize) -> Word {
        Word(self.at(PAGE_HEADER + slot % SLOTS_MAX * SLOT_WORDS))
    }

    /// Returns the decision and its retry time, in nanoseconds of the host's monotonic clock; 0 if unknown.
    #[inline(always)]
    pub(crate) fn rejection(&self, slot: usize) -> (Word, u64) {
        let index = PAGE_HEADER + slot % SLOTS_MAX * SLOT_WORDS;
        read_slot([self.shared(index), self.shared(index + 1)])
    }

    #[inline(always)]
    fn at(&self, index: usize) -> u64 {
        self.shared(index).read()
    }

    /// The word at an index that is within [`PAGE_MAX`].
    #[inline(always)]
    fn shared(&self, index: usize) -> &AtomicU64 {
        debug_assert!(index < PAGE_MAX / size_of::<u64>(), "word {index}");
        // SAFETY: all callers stay within the mapping, which is readable and aligned for words.
        unsafe { self.first.add(index).as_ref() }
    }

    fn clear(&self) -> io::Result<()> {
        let flags = MapFlags::PRIVATE | MapFlags::FIXED;
        // SAFETY: it replaces our own mapping as a whole.
        unsafe { mmap_anonymous(self.first.as_ptr().cast(), PAGE_MAX, ProtFlags::READ, flags) }?;
        Ok(())
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: the last `MappedPage` is gone, and with it the last reader. Should it fail, addresses are lost and
        // nothing else.
        unsafe { munmap(self.0.as_ptr(), PAGE_MAX) }.ok();
    }
}

/// Clocks closer than this many nanoseconds count as the same: four times the longest heartbeat interval.
const SAME_CLOCK: u64 = 2_000_000_000;

#[cfg(test)]
mod tests {
    use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, ftruncate, memfd_create};

    use super::*;

    /// Memory that begins with these words.
    fn memory(words: &[u64], len: usize, seals: SealFlags) -> OwnedFd {
        let memory = memfd_create("page", MemfdFlags::ALLOW_SEALING | MemfdFlags::CLOEXEC).unwrap();
        ftruncate(&memory, len as u64).unwrap();
        let bytes: Vec<u8> = words.iter().flat_map(|word| word.to_ne_bytes()).collect();
        rustix::io::write(&memory, &bytes).unwrap();
        fcntl_add_seals(&memory, seals).unwrap();
        memory
    }

    #[test]
    fn a_page_is_shown_until_the_next_and_then_nothing_of_it_is_left() {
        let page = MappedPage::empty().unwrap();
        assert!(!page.is_attached() && page.word(3) == Word::NOBODY);
        let mut words = vec![0; PAGE_HEADER + 4 * SLOT_WORDS];
        (words[0], words[1], words[PAGE_BEAT]) = (PAGE_MAGIC, PAGE_VERSION, 5);
        (words[PAGE_HEADER + 6], words[PAGE_HEADER + 7]) = (11, 12);
        page.attach(Some(&memory(&words, PAGE_MAX, SealFlags::SHRINK))).unwrap();
        assert_eq!((page.is_attached(), page.beat(), page.rejection(3)), (true, 5, (Word(11), 12)));
        // Another agent may have a smaller page.
        page.attach(Some(&memory(&words[..PAGE_HEADER], 4_096, SealFlags::SHRINK))).unwrap();
        assert_eq!((page.is_attached(), page.word(3), page.word(SLOTS_MAX - 1)), (true, Word::NOBODY, Word::NOBODY));
        page.attach(None).unwrap();
        assert!(!page.is_attached());
    }

    #[test]
    fn a_clock_that_differs_from_the_agents_is_noticed() {
        let ahead = |agents: u64| {
            let page = MappedPage::empty().unwrap();
            let words = [PAGE_MAGIC, PAGE_VERSION, 0, 1, agents];
            page.attach(Some(&memory(&words, PAGE_MAX, SealFlags::SHRINK))).unwrap();
            page.ahead()
        };
        let (now, day) = (page_nanos(), 86_400_000_000_000);
        assert_eq!(ahead(0), 0, "no clock");
        assert_eq!(ahead(now), 0);
        assert_eq!(ahead(now.saturating_sub(SAME_CLOCK / 2)), 0, "a beat ago");
        assert!((ahead(now + day) + i64::try_from(day).unwrap()).unsigned_abs() < SAME_CLOCK);
        assert!(ahead(u64::MAX) < 0, "whatever stands there");
    }

    #[test]
    fn attach_refuses_memory_that_is_not_a_page() {
        let good = [PAGE_MAGIC, PAGE_VERSION];
        let page = MappedPage::empty().unwrap();
        for (what, memory) in [
            ("could shrink", memory(&good, PAGE_MAX, SealFlags::GROW)),
            ("too small", memory(&good, 32, SealFlags::SHRINK)),
            ("too large", memory(&good, PAGE_MAX + 8, SealFlags::SHRINK)),
            ("another layout", memory(&[PAGE_MAGIC, PAGE_VERSION + 1], PAGE_MAX, SealFlags::SHRINK)),
            ("anything", memory(&[7; 100], PAGE_MAX, SealFlags::SHRINK)),
        ] {
            page.attach(Some(&memory)).expect_err(what);
            assert!(!page.is_attached() && page.word(0) == Word::NOBODY, "{what}");
        }
    }
}
