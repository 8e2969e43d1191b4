//! A service's position among its parents and instances, small enough to copy on every call.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;

/// The hashes of a path and of its parents, from the top level down. Absent levels are 0.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lineage([u32; LEVELS]);

impl Lineage {
    pub(crate) fn of(path: &str) -> Self {
        let mut ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
        let hash = |end: usize| (FixedState::default().hash_one(&path[..end]) >> 32) as u32 | 1;
        Self(std::array::from_fn(|_| ends.next().map_or(0, hash)))
    }

    /// Returns whether `other` is this service or below it.
    pub(crate) fn contains(self, other: Self) -> bool {
        self.0.iter().zip(other.0).all(|(ours, theirs)| *ours == 0 || *ours == theirs)
    }
}

/// The most levels that a valid path has.
const LEVELS: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_contains_itself_and_its_instances() {
        let paths = ["pay", "pay/a", "pay/a/b", "pay/a/b/c", "pay/b", "pay/ab", "payments", "other/a"];
        let contained = paths.map(|path| Lineage::of("pay/a").contains(Lineage::of(path)));
        assert_eq!(contained, [false, true, true, true, false, false, false, false]);
    }
}
