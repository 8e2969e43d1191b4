//! Whose an entry is. Only the client knows what is behind it, so that what it owns need not know the client.

use std::any::Any;
use std::sync::{Arc, Weak};

/// A client, for what belongs to it: it does not keep it alive.
#[derive(Clone, Debug)]
pub(crate) struct WeakClient(Weak<dyn Any + Send + Sync>);

impl WeakClient {
    pub(crate) fn new<T: Any + Send + Sync>(shared: &Arc<T>) -> Self {
        let weak: Weak<T> = Arc::downgrade(shared);
        Self(weak)
    }

    /// What is behind it, if it still lives.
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
