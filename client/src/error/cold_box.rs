//! An optional box for the rare case of a small, hot type.
//!
//! Normal drop glue takes the address of the box's field, which forces its owner into memory. [`ColdBox`] passes the
//! box by value instead, so its owner can stay in registers. That matters for the cost of a rejected call.

/// A box, or nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ColdBox<T>(Option<Box<T>>);

impl<T> ColdBox<T> {
    pub(crate) const NOTHING: Self = Self(None);

    pub(crate) fn new(value: T) -> Self {
        Self(Some(Box::new(value)))
    }

    pub(crate) fn take(mut self) -> Option<Box<T>> {
        self.0.take()
    }

    pub(crate) fn get(&self) -> Option<&T> {
        self.0.as_deref()
    }

    pub(crate) fn get_mut(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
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
