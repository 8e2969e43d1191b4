//! Token buckets that limit the rate of alerts, and the deadlines for batching them.
//!
//! A bucket stores its tokens as the time needed to refill them. That is exact at any rate and lets the rate change, as
//! the rate of lone failures does with the size of the cluster.

use std::time::Duration;

use crate::core::time::MonoTime;

/// When each kind of batch is due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct BatchDeadlines {
    /// Trip updates: after the usual delay, or when the budget covers a whole fan-out.
    pub(super) trip: MonoTime,
    /// Other alerts: later as the budget runs low.
    pub(super) other: MonoTime,
    /// Alerts for the listeners only.
    pub(super) listeners_only: MonoTime,
}

/// The result of sending a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SentBatch {
    /// The remaining budget.
    pub(super) tokens: u32,
    /// Whether the batch had trip updates.
    pub(super) has_trips: bool,
}

/// Tokens saved up, as time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TokenBucket {
    saved: Duration,
    at: MonoTime,
}

impl TokenBucket {
    pub(super) fn full(now: MonoTime) -> Self {
        Self { saved: Duration::MAX, at: now }
    }

    /// Refills the bucket and returns the number of tokens.
    pub(super) fn tokens(&mut self, now: MonoTime, RefillRate { each, most }: RefillRate) -> u32 {
        let room = each.saturating_mul(most);
        self.saved = self.saved.saturating_add(now.since(self.at)).min(room);
        self.at = self.at.max(now);
        u32::try_from(self.saved.as_nanos() / each.as_nanos().max(1)).unwrap_or(u32::MAX)
    }

    /// Takes one token, if there is one.
    pub(super) fn take(&mut self, rate: RefillRate, now: MonoTime) -> bool {
        let may = self.tokens(now, rate) > 0;
        if may {
            self.spend(1, rate);
        }
        may
    }

    /// Spends tokens that the caller knows to be available.
    pub(super) fn spend(&mut self, tokens: u32, RefillRate { each, .. }: RefillRate) {
        self.saved = self.saved.saturating_sub(each.saturating_mul(tokens));
    }
}

/// How fast a bucket fills and how much it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RefillRate {
    /// Time to refill one token.
    pub(super) each: Duration,
    /// The capacity.
    pub(super) most: u32,
}

pub(super) const DATAGRAMS: RefillRate =
    RefillRate { each: Duration::from_nanos(1_000_000_000 / DATAGRAMS_PER_SECOND as u64), most: DATAGRAMS_BURST };

/// Datagrams reserved for trip updates: enough for two updates on each of 200 services that fail at once.
pub(super) const KEPT_FOR_TRIPS: u32 = 192;

/// Most datagrams a second and host, in the long run: 360 KB/s, when everything fails at once.
pub(super) const DATAGRAMS_PER_SECOND: u32 = 300;

/// The largest burst: eight fan-outs plus the reserve for trip updates.
pub(super) const DATAGRAMS_BURST: u32 = 240;

/// One host's rate of lone failures sent to listeners only. The burst covers a hundred services that fail at once; the
/// sustained rate is low enough for a listener to serve thousands of hosts.
pub(super) const LISTENERS_ONLY: RefillRate = RefillRate { each: Duration::from_millis(500), most: 128 };

/// Returns one host's share of the cluster's five lone failures a second.
pub(super) fn lone(hosts: usize) -> RefillRate {
    let hosts = u32::try_from(hosts).unwrap_or(u32::MAX);
    RefillRate { each: (Duration::from_secs(1) / LONE_PER_SECOND).saturating_mul(hosts), most: 1 }
}

/// Lone failures pushed a second by the whole cluster: each reaches every host through some four hundred datagrams, and
/// all but the last one in a trip could have waited for the state plane.
const LONE_PER_SECOND: u32 = 5;

#[cfg(test)]
mod tests {
    use super::*;

    fn at(micros: u64) -> MonoTime {
        MonoTime::from_nanos(micros * 1_000)
    }

    #[test]
    fn a_full_bucket_gives_its_burst_and_then_one_at_its_rate() {
        let mut bucket = TokenBucket::full(at(0));
        assert_eq!(bucket.tokens(at(0), DATAGRAMS), DATAGRAMS_BURST);
        bucket.spend(DATAGRAMS_BURST, DATAGRAMS);
        assert_eq!(bucket.tokens(at(3_333), DATAGRAMS), 0);
        assert_eq!(bucket.tokens(at(3_334), DATAGRAMS), 1);
        assert_eq!(bucket.tokens(at(10_000_000), DATAGRAMS), DATAGRAMS_BURST, "it holds no more");
    }

    #[test]
    fn spending_never_exceeds_the_burst_plus_the_rate() {
        let mut bucket = TokenBucket::full(at(0));
        let mut spent = 0;
        for millis in 0..10_000 {
            let tokens = bucket.tokens(at(millis * 1_000), DATAGRAMS);
            bucket.spend(tokens, DATAGRAMS);
            spent += tokens;
        }
        let allowed = 10 * DATAGRAMS_PER_SECOND + DATAGRAMS_BURST;
        assert!((allowed - 5..=allowed).contains(&spent), "{spent}");
    }

    #[test]
    fn lone_failures_share_five_a_second_among_all_hosts() {
        for (hosts, millis) in [(1, 200), (10, 2_000), (100, 20_000)] {
            let mut bucket = TokenBucket::full(at(0));
            assert_eq!(bucket.tokens(at(0), lone(hosts)), 1);
            bucket.spend(1, lone(hosts));
            assert_eq!(bucket.tokens(at(millis * 1_000 - 1), lone(hosts)), 0);
            assert_eq!(bucket.tokens(at(millis * 1_000), lone(hosts)), 1);
        }
    }

    #[test]
    fn a_clock_that_stands_still_or_is_read_late_fills_nothing_twice() {
        let mut bucket = TokenBucket::full(at(0));
        bucket.tokens(at(1_000_000), DATAGRAMS);
        bucket.spend(DATAGRAMS_BURST, DATAGRAMS);
        assert_eq!(bucket.tokens(at(0), DATAGRAMS), 0);
        assert_eq!(bucket.tokens(at(1_000_000), DATAGRAMS), 0);
    }
}
