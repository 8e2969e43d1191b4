//! Counting calls without two threads ever writing the same word.
//!
//! An atomic addition costs more than all the rest of a call, and much more where another core has just made one. So each
//! thread has a *seat*, a small number that is its own for as long as it lives, and each service a stripe of counts for every
//! seat that has called it: whoever sits there is the only one who writes, by a load and a store. Threads that find no seat
//! free share the last stripe, by atomic additions. Whoever reads adds up all stripes; counts only grow, and what is read too
//! early is read the next time.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// What is counted of the calls to one service. A line of the processor's cache each.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(crate) struct Stripe {
    /// Calls that went by the page.
    pub(crate) granted: AtomicU64,
    /// Those of them that are over and not among the successes below.
    pub(crate) ended_otherwise: AtomicU64,
    /// Calls that were refused by it.
    pub(crate) rejected: AtomicU64,
    /// Successes of which nobody wants to know how long they took.
    pub(crate) untimed: AtomicU64,
    /// Successes in good time, and how many nanoseconds they took together.
    pub(crate) fast: AtomicU64,
    pub(crate) fast_nanos: AtomicU64,
    /// Successes that were slow.
    pub(crate) slow: AtomicU64,
    pub(crate) slow_nanos: AtomicU64,
}

/// The sums of all stripes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sums {
    pub(crate) granted: u64,
    pub(crate) ended_otherwise: u64,
    pub(crate) rejected: u64,
    pub(crate) untimed: u64,
    pub(crate) fast: u64,
    pub(crate) fast_nanos: u64,
    pub(crate) slow: u64,
    pub(crate) slow_nanos: u64,
}

/// The stripes of one service.
#[derive(Debug, Default)]
pub(crate) struct Stripes {
    own: [OnceLock<Box<Stripe>>; STRIPES],
    shared: Stripe,
}

/// The stripe of the thread that asks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalStripe<'s> {
    pub(crate) stripe: &'s Stripe,
    is_own: bool,
}

impl Stripes {
    #[inline(always)]
    pub(crate) fn here(&self) -> LocalStripe<'_> {
        let index = THREAD_INDEX.try_with(|index| index.0).unwrap_or(STRIPES);
        match self.own.get(index) {
            Some(own) => LocalStripe { stripe: own.get_or_init(Box::default), is_own: true },
            None => LocalStripe { stripe: &self.shared, is_own: false },
        }
    }

    pub(crate) fn sums(&self) -> Sums {
        let stripes = self.own.iter().filter_map(OnceLock::get).map(|stripe| &**stripe);
        stripes.chain([&self.shared]).fold(Sums::default(), |sums, stripe| sums.plus(stripe))
    }
}

impl LocalStripe<'_> {
    /// Adds to a count of this stripe.
    #[inline(always)]
    pub(crate) fn add(self, count: &AtomicU64, by: u64) {
        if self.is_own {
            count.store(count.load(Ordering::Relaxed).wrapping_add(by), Ordering::Relaxed);
        } else {
            count.fetch_add(by, Ordering::Relaxed);
        }
    }
}

impl Sums {
    fn plus(self, stripe: &Stripe) -> Self {
        let add = |sum: u64, count: &AtomicU64| sum.wrapping_add(count.load(Ordering::Relaxed));
        Self {
            granted: add(self.granted, &stripe.granted),
            ended_otherwise: add(self.ended_otherwise, &stripe.ended_otherwise),
            rejected: add(self.rejected, &stripe.rejected),
            untimed: add(self.untimed, &stripe.untimed),
            fast: add(self.fast, &stripe.fast),
            fast_nanos: add(self.fast_nanos, &stripe.fast_nanos),
            slow: add(self.slow, &stripe.slow),
            slow_nanos: add(self.slow_nanos, &stripe.slow_nanos),
        }
    }

    /// Calls by the page that are over.
    pub(crate) fn ended(&self) -> u64 {
        self.successes() + self.ended_otherwise
    }

    pub(crate) fn successes(&self) -> u64 {
        self.untimed + self.fast + self.slow
    }

    /// What has come since `before`.
    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            granted: self.granted.wrapping_sub(before.granted),
            ended_otherwise: self.ended_otherwise.wrapping_sub(before.ended_otherwise),
            rejected: self.rejected.wrapping_sub(before.rejected),
            untimed: self.untimed.wrapping_sub(before.untimed),
            fast: self.fast.wrapping_sub(before.fast),
            fast_nanos: self.fast_nanos.wrapping_sub(before.fast_nanos),
            slow: self.slow.wrapping_sub(before.slow),
            slow_nanos: self.slow_nanos.wrapping_sub(before.slow_nanos),
        }
    }
}

/// A thread's number among those that live; [`STRIPES`] if all were taken when it first called.
struct ThreadIndex(usize);

thread_local! {
    static THREAD_INDEX: ThreadIndex = ThreadIndex::take();
}

/// A bit for each seat that is taken.
static TAKEN: AtomicU64 = AtomicU64::new(0);

impl ThreadIndex {
    fn take() -> Self {
        let free = |taken: u64| (taken.trailing_ones() as usize) < STRIPES;
        let claim = |taken: u64| free(taken).then(|| taken | (taken + 1));
        // What the one before has counted here is seen before this one counts on.
        let before = TAKEN.try_update(Ordering::Acquire, Ordering::Relaxed, claim);
        Self(before.map_or(STRIPES, |taken| taken.trailing_ones() as usize))
    }
}

impl Drop for ThreadIndex {
    fn drop(&mut self) {
        if self.0 < STRIPES {
            TAKEN.fetch_and(!(1 << self.0), Ordering::Release);
        }
    }
}

/// Threads with a stripe of their own: more than call at once in most processes, and half a kilobyte for each service.
const STRIPES: usize = 32;

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::thread;

    use super::*;

    #[test]
    fn nothing_is_lost_however_many_threads_come_and_go() {
        let stripes = Arc::new(Stripes::default());
        for _ in 0..3 {
            let count = |stripes: Arc<Stripes>| {
                move || {
                    for _ in 0..1_000 {
                        let here = stripes.here();
                        here.add(&here.stripe.granted, 1);
                        here.add(&here.stripe.fast_nanos, 7);
                    }
                }
            };
            let threads: Vec<_> = (0..2 * STRIPES).map(|_| thread::spawn(count(Arc::clone(&stripes)))).collect();
            threads.into_iter().for_each(|thread| thread.join().unwrap());
        }
        let calls = 3 * 2 * STRIPES as u64 * 1_000;
        let sums = stripes.sums();
        assert_eq!((sums.granted, sums.fast_nanos), (calls, 7 * calls));
        assert_eq!(sums.since(sums), Sums::default());
    }

    #[test]
    fn a_seat_is_free_again_when_its_thread_has_ended() {
        let index = || thread::spawn(|| THREAD_INDEX.with(|index| index.0)).join().unwrap();
        // Others sit down and get up meanwhile; far fewer than these.
        assert!((0..10 * STRIPES).all(|_| index() < STRIPES));
    }
}
