//! Recent counts in time slices, newest first. Slices are numbered from the start of the clock.

/// The newest slices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trailing<T, const N: usize> {
    newest: u64,
    slices: [T; N],
}

impl<T: Copy + Default, const N: usize> Trailing<T, N> {
    /// Advances to slice `number` and returns it. For an older number, returns the newest slice.
    pub fn at(&mut self, number: u64) -> &mut T {
        pass(&mut self.slices, number.saturating_sub(self.newest));
        self.newest = self.newest.max(number);
        &mut self.slices[0]
    }

    /// Returns all slices, the newest first.
    pub fn all(&self) -> &[T; N] {
        &self.slices
    }

    /// Returns the slice `ago` before slice `number`, which may be newer than all stored ones.
    pub fn ago(&self, number: u64, ago: u64) -> T {
        let index = (self.newest + ago).checked_sub(number).and_then(|index| usize::try_from(index).ok());
        index.and_then(|index| self.slices.get(index)).copied().unwrap_or_default()
    }

    /// Returns the slices that would remain after advancing to `number`.
    pub fn left(&self, number: u64) -> &[T] {
        &self.slices[..N - most::<N>(number.saturating_sub(self.newest))]
    }
}

impl<T, const N: usize> From<[T; N]> for Trailing<T, N> {
    /// The first slice has number 0, and the others are older.
    fn from(slices: [T; N]) -> Self {
        Self { newest: 0, slices }
    }
}

impl<T: Copy + Default, const N: usize> Default for Trailing<T, N> {
    fn default() -> Self {
        Self { newest: 0, slices: [T::default(); N] }
    }
}

/// Shifts in `passed` empty slices at the front, and drops as many of the oldest.
pub fn pass<T: Copy + Default, const N: usize>(slices: &mut [T; N], passed: u64) {
    let passed = most::<N>(passed);
    slices.copy_within(..N - passed, passed);
    slices[..passed].fill(T::default());
}

fn most<const N: usize>(passed: u64) -> usize {
    usize::try_from(passed).unwrap_or(N).min(N)
}
