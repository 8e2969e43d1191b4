//! The client's services, looked up by name without locks or reference counting.
//!
//! Entries are never removed, so they can be borrowed for the client's lifetime. The table therefore has a limit.
//! Services beyond it still work, but every call to them asks the agent.

use std::hash::BuildHasher;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use foldhash::fast::RandomState;

use super::entry::ServiceEntry;

/// All services of one client.
#[derive(Debug)]
pub(crate) struct ServiceTable {
    lists: Box<[OnceLock<Box<ChainNode>>]>,
    hasher: RandomState,
    known: AtomicUsize,
}

#[derive(Debug)]
struct ChainNode {
    entry: Arc<ServiceEntry>,
    next: OnceLock<Box<ChainNode>>,
}

impl ServiceTable {
    pub(crate) fn new() -> Self {
        let lists = (0..LISTS).map(|_| OnceLock::new()).collect();
        Self { lists, hasher: RandomState::default(), known: AtomicUsize::new(0) }
    }

    /// Returns the entry for `path`; `None` if it is new and the table is full.
    #[inline]
    pub(crate) fn find_or_add(&self, path: &str, new: impl Fn() -> ServiceEntry) -> Option<&Arc<ServiceEntry>> {
        let mut link = &self.lists[self.hasher.hash_one(path) as usize % LISTS];
        loop {
            let node = match link.get() {
                Some(node) => node,
                None if self.known.load(Ordering::Relaxed) >= NAMES_MAX => return None,
                None => link.get_or_init(|| {
                    self.known.fetch_add(1, Ordering::Relaxed);
                    Box::new(ChainNode { entry: Arc::new(new()), next: OnceLock::new() })
                }),
            };
            if node.entry.path() == path {
                return Some(&node.entry);
            }
            link = &node.next;
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<ServiceEntry>> {
        let first = self.lists.iter().filter_map(OnceLock::get);
        first.flat_map(|node| std::iter::successors(Some(node), |node| node.next.get())).map(|node| &node.entry)
    }
}

/// Hash buckets: 16 KB per client, with a handful of names in each when there are thousands.
const LISTS: usize = 1_024;

/// The table's limit: more than an agent tracks, and about ten megabytes.
const NAMES_MAX: usize = 16_384;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fast_path::owner::WeakClient;
    use crate::fast_path::page::MappedPage;

    #[test]
    fn a_name_is_found_again_and_there_are_at_most_so_many() {
        let (names, page) = (ServiceTable::new(), MappedPage::empty().unwrap());
        let find =
            |path: &str| names.find_or_add(path, || ServiceEntry::new(path, page.clone(), WeakClient::default()));
        let first = find("a").unwrap();
        for number in 1..NAMES_MAX {
            assert_eq!(find(&number.to_string()).unwrap().path(), number.to_string());
        }
        assert!(find("one more").is_none());
        assert!(Arc::ptr_eq(first, find("a").unwrap()));
        assert_eq!(names.iter().count(), NAMES_MAX);
    }
}
