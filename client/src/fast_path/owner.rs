//! An entry's reference to its client. The type is erased so that `entry` need not import `client`.

use std::any::Any;
use std::sync::{Arc, Weak};

/// A reference that does not keep the client alive.
#[derive(Clone, Debug)]
pub(crate) struct WeakClient(Weak<dyn Any + Send + Sync>);

impl WeakClient {
    pub(crate) fn new<T: Any + Send + Sync>(shared: &Arc<T>) -> Self {
        let weak: Weak<T> = Arc::downgrade(shared);
        Self(weak)
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }

    /// Returns the client's state, unless it has been dropped.
    pub(crate) fn get<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        self.0.upgrade()?.downcast().ok()
    }
}

#[cfg(test)]
impl Default for WeakClient {
    fn default() -> Self {
        Self(Weak::<()>::new())
    }
}
