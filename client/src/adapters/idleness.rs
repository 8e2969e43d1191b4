//! Decides whether a lost connection had been idle. Servers and load balancers end idle connections, so such a loss
//! says nothing about the service.
//!
//! A connection is known from its first response. With HTTP/2, a burst takes one idle connection, and its loss excuses
//! all those calls. It excuses no much later call, whose connection can only have the same key by chance.
//!
//! If a service's calls come over a second apart, its own resets are mistaken for the loss of an idle connection, even
//! in the middle of a response's headers. If it resets all calls, those on new connections still trip its breaker.
//!
//! Retries and fallbacks treat an excused loss as a failure. An enclosing guard of another service counts it as one.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The recent use of connections, by a key such as their addresses.
#[derive(Debug)]
pub(crate) struct Idleness<K>(BTreeMap<K, Usage>);

#[derive(Clone, Copy, Debug)]
struct Usage {
    open_responses: u32,
    /// When a response last began or ended.
    active_at: Instant,
    lost_at: Option<Instant>,
}

impl<K: Ord> Idleness<K> {
    pub(crate) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(crate) fn begin_response(&mut self, now: Instant, connection: K) {
        if self.0.len() >= CONNECTIONS_MAX && !self.0.contains_key(&connection) {
            self.forget_older_half();
        }
        let open_responses = self.0.get(&connection).map_or(0, |usage| usage.open_responses) + 1;
        self.0.insert(connection, Usage { open_responses, active_at: now, lost_at: None });
    }

    pub(crate) fn end_response(&mut self, now: Instant, connection: &K) {
        if let Some(usage) = self.0.get_mut(connection) {
            usage.open_responses = usage.open_responses.saturating_sub(1);
            usage.active_at = now;
        }
    }

    /// Records that a call lost its connection before any response. Returns whether that was idle when the call `began`.
    pub(crate) fn record_loss(&mut self, now: Instant, connection: &K, began: Instant) -> bool {
        let Some(usage) = self.0.get_mut(connection) else { return false };
        let lost_at = *usage.lost_at.get_or_insert(now);
        let was_idle =
            usage.open_responses == 0 && (usage.active_at + IDLE_MIN..=lost_at + CLOSING_MAX).contains(&began);
        if !was_idle {
            // This call kept it busy for any others that it carried.
            self.0.remove(connection);
        }
        was_idle
    }

    fn forget_older_half(&mut self) {
        let mut times: Vec<Instant> = self.0.values().map(|usage| usage.active_at).collect();
        let (_, &mut median, _) = times.select_nth_unstable(self.0.len() / 2);
        self.0.retain(|_, usage| usage.active_at > median);
    }
}

/// Servers keep an idle connection for longer, and steady load uses it sooner. All libraries have this value.
const IDLE_MIN: Duration = Duration::from_secs(1);

/// A pool may hand out a lost connection until that connection's task has run, which can be late on a busy host.
const CLOSING_MAX: Duration = Duration::from_millis(500);

/// Closed connections stay until they are displaced, and each can excuse one loss on a new connection with its port. So
/// this is far below the 28,000 ephemeral ports of Linux, and above the size of most pools.
const CONNECTIONS_MAX: usize = 2_048;

#[cfg(test)]
mod tests {
    use super::*;

    /// Connection 0 has carried one response, which ended at the origin of the returned clock.
    fn used_once() -> (Idleness<usize>, impl Fn(u64) -> Instant) {
        let (mut idleness, origin) = (Idleness::new(), Instant::now());
        idleness.begin_response(origin, 0);
        idleness.end_response(origin, &0);
        (idleness, move |ms| origin + Duration::from_millis(ms))
    }

    #[test]
    fn only_a_known_connection_is_idle_and_only_after_a_second() {
        for (connection, began_ms, expected) in [(0, 999, false), (0, 1_000, true), (1, 1_000, false)] {
            let (mut idleness, at) = used_once();
            assert_eq!(idleness.record_loss(at(5_000), &connection, at(began_ms)), expected, "{connection} {began_ms}");
        }
    }

    #[test]
    fn a_response_keeps_its_connection_busy_until_it_ends() {
        for (ended_ms, expected) in [(None, false), (Some(4_500), false), (Some(5_050), false), (Some(4_000), true)] {
            let (mut idleness, at) = used_once();
            idleness.begin_response(at(0), 0);
            ended_ms.into_iter().for_each(|ms| idleness.end_response(at(ms), &0));
            assert_eq!(idleness.record_loss(at(5_100), &0, at(5_000)), expected, "{ended_ms:?}");
        }
    }

    #[test]
    fn a_loss_excuses_its_burst_but_no_later_call() {
        let (mut idleness, at) = used_once();
        let excused = [2_000, 2_510, 2_511].map(|ms| idleness.record_loss(at(ms + 10), &0, at(ms)));
        assert_eq!(excused, [true, true, false]);
    }

    #[test]
    fn a_call_that_took_a_busy_connection_keeps_it_busy() {
        let (mut idleness, at) = used_once();
        assert_eq!([100, 2_000].map(|ms| idleness.record_loss(at(3_000), &0, at(ms))), [false, false]);
    }

    #[test]
    fn a_full_table_forgets_the_oldest_connections() {
        for (others, expected) in [(CONNECTIONS_MAX - 1, true), (CONNECTIONS_MAX, false)] {
            let (mut idleness, at) = used_once();
            (1..=others).for_each(|other| idleness.begin_response(at(other as u64), other));
            assert_eq!(idleness.record_loss(at(9_000), &0, at(9_000)), expected);
            assert!(idleness.0.contains_key(&(others - 1)));
        }
    }
}
