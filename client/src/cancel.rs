//! Drops an attempt that is no longer needed. The guards inside it then report their calls as cancelled, not abandoned.

use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll};

thread_local! {
    static IS_CANCELLING: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn cancel<T>(attempt: T) {
    let _restore = Restore(IS_CANCELLING.replace(true));
    drop(attempt);
}

/// Returns whether the running destructor is part of a cancellation.
pub(crate) fn is_cancelling() -> bool {
    IS_CANCELLING.get()
}

/// Ends a cancellation, also during a panic.
struct Restore(bool);

impl Drop for Restore {
    fn drop(&mut self) {
        IS_CANCELLING.set(self.0);
    }
}

/// A future that counts as cancelled whenever it is dropped.
pub(crate) struct CancelOnDrop<F>(Option<Pin<Box<F>>>);

impl<F> CancelOnDrop<F> {
    pub(crate) fn new(future: F) -> Self {
        Self(Some(Box::pin(future)))
    }
}

impl<F: Future> Future for CancelOnDrop<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        self.0.as_mut().expect("invariant: only the destructor takes it").as_mut().poll(context)
    }
}

impl<F> Drop for CancelOnDrop<F> {
    fn drop(&mut self) {
        cancel(self.0.take());
    }
}
