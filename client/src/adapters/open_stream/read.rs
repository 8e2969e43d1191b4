//! Measures how long a reader waits for the next data of a stream.
//!
//! A body does not learn that the future of a read was dropped. So each review wakes the reader, and one that does not
//! poll again has left. The wait continues if it returns.

use std::task::Waker;
use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug)]
pub(super) struct Read {
    reader: Waker,
    polled_at: Instant,
    /// The wait up to that poll.
    waited: Duration,
    /// The reviews since that poll.
    reviews: u8,
}

impl Read {
    pub(super) fn new(now: Instant, reader: &Waker, waited: Duration) -> Self {
        Self { reader: reader.clone(), polled_at: now, waited, reviews: 0 }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.reviews < LEFT_AFTER_REVIEWS
    }

    pub(super) fn waited(&self, now: Instant) -> Duration {
        if self.is_waiting() { self.waited + (now - self.polled_at) } else { self.waited }
    }

    /// Returns the reader, which must be woken.
    pub(super) fn review(&mut self) -> Waker {
        self.reviews = self.reviews.saturating_add(1);
        self.reader.clone()
    }
}

/// This gives a reader on a busy runtime two intervals to respond.
const LEFT_AFTER_REVIEWS: u8 = 3;
