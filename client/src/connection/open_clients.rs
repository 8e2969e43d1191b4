//! Counts the clients of a process, to notice a program that creates one for each request and keeps them.

use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Well below the usual limit of 1,024 open files.
const MANY_CLIENTS: usize = 100;

static OPEN: AtomicUsize = AtomicUsize::new(0);
static WARNING: Once = Once::new();

/// Counts as one client until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenClient(());

impl OpenClient {
    pub(crate) fn count() -> Self {
        if OPEN.fetch_add(1, Ordering::Relaxed) >= MANY_CLIENTS {
            WARNING.call_once(|| {
                tracing::warn!("many breakerd clients are open, and each has a connection; create one for the process, and clone it");
            });
        }
        Self(())
    }
}

impl Drop for OpenClient {
    fn drop(&mut self) {
        OPEN.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::{MANY_CLIENTS, OpenClient, WARNING};

    #[test]
    fn only_clients_that_stay_open_cause_the_warning() {
        (0..=2 * MANY_CLIENTS).for_each(|_| drop(OpenClient::count()));
        assert!(!WARNING.is_completed());
        let _open: Vec<_> = (0..=MANY_CLIENTS).map(|_| OpenClient::count()).collect();
        assert!(WARNING.is_completed());
    }
}
