//! A value on the heap that is part of something small and mostly not there.
//!
//! To clean up a box the compiler hands on the address of where it is kept, and whatever has an address lives in memory. Here
//! the box itself is handed on. So what holds a `ColdBox` stays in registers for as long as nobody looks, which is most of what a
//! refused call costs.

/// A box, or nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ColdBox<T>(Option<Box<T>>);

impl<T> ColdBox<T> {
    pub(crate) const NOTHING: Self = Self(None);

    pub(crate) fn new(value: T) -> Self {
        Self(Some(Box::new(value)))
    }

    /// What there is, to be used up.
    pub(crate) fn take(mut self) -> Option<Box<T>> {
        self.0.take()
    }

    pub(crate) fn get(&self) -> Option<&T> {
        self.0.as_deref()
    }
}

impl<T> Drop for ColdBox<T> {
    #[inline(always)]
    fn drop(&mut self) {
        if let Some(value) = self.0.take() {
            clean_up(value);
        }
    }
}

#[cold]
#[inline(never)]
fn clean_up<T>(value: Box<T>) {
    drop(value);
}
