//! Per-thread call counters, which avoid contended writes.
//!
//! An atomic addition costs more than the rest of a call, and much more under contention. So each live thread has a
//! small index, and each service has a stripe of counters per index in use. Only that thread writes the stripe, with a
//! plain load and store. Threads that get no index share one stripe and use atomic additions. A reader sums all
//! stripes. Counts only grow, so the next read picks up anything it missed.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// One thread's counters for one service. A plain call writes only the first cache line.
#[derive(Debug, Default)]
#[repr(C, align(64))]
pub(crate) struct Stripe {
    /// Calls that the page admitted.
    pub(crate) granted: AtomicU64,
    /// Admitted calls that ended and are not among the successes below.
    pub(crate) ended_otherwise: AtomicU64,
    /// Calls that the page rejected.
    pub(crate) rejected: AtomicU64,
    /// Successes that were not timed.
    pub(crate) untimed: AtomicU64,
    /// Successes that were not slow, and their total latency.
    pub(crate) fast: AtomicU64,
    pub(crate) fast_nanos: AtomicU64,
    /// Successes that were slow.
    pub(crate) slow: AtomicU64,
    pub(crate) slow_nanos: AtomicU64,
    /// Open calls that do not wait for the service. Another thread may subtract them, so only the sum has a meaning.
    pub(crate) resting: AtomicU64,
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

/// The current thread's stripe.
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
        self.all().fold(Sums::default(), Sums::plus)
    }

    /// A call that moves between threads during the read can make the sum negative, which counts as zero.
    pub(crate) fn resting(&self) -> u64 {
        let sum = self.all().map(|stripe| stripe.resting.load(Ordering::Relaxed)).fold(0, u64::wrapping_add);
        sum.cast_signed().max(0).cast_unsigned()
    }

    fn all(&self) -> impl Iterator<Item = &Stripe> {
        self.own.iter().filter_map(OnceLock::get).map(|stripe| &**stripe).chain([&self.shared])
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

    /// Returns the number of admitted calls that have ended.
    pub(crate) fn ended(&self) -> u64 {
        self.successes() + self.ended_otherwise
    }

    pub(crate) fn successes(&self) -> u64 {
        self.untimed + self.fast + self.slow
    }

    /// Returns the increase since `before`.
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

/// A live thread's index; [`STRIPES`] if none was free at its first call.
struct ThreadIndex(usize);

thread_local! {
    static THREAD_INDEX: ThreadIndex = ThreadIndex::take();
}

/// One bit per index in use.
static TAKEN: AtomicU64 = AtomicU64::new(0);

impl ThreadIndex {
    fn take() -> Self {
        let free = |taken: u64| (taken.trailing_ones() as usize) < STRIPES;
        let claim = |taken: u64| free(taken).then(|| taken | (taken + 1));
        // Acquire ordering makes the previous owner's counts visible to this thread.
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
    use std::sync::{Arc, Mutex};
    use std::thread;

    use super::*;

    /// One test may take all indices, while the other needs a free one.
    static INDICES: Mutex<()> = Mutex::new(());

    #[test]
    fn nothing_is_lost_however_many_threads_come_and_go() {
        let _alone = INDICES.lock();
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
        let _alone = INDICES.lock();
        let index = || thread::spawn(|| THREAD_INDEX.with(|index| index.0)).join().unwrap();
        // Other tests' threads take indices too, but far fewer.
        assert!((0..10 * STRIPES).all(|_| index() < STRIPES));
    }
}
