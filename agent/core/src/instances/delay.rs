//! Distinguishes a queue from a slowdown.
//!
//! After a slowdown, the first delayed calls are as slow as any that follow. In a queue, later calls take ever longer.
//!
//! A slight overload builds its queue as gradually as a slowdown, so quiet hosts can need 20 s to tell them apart.
//! Calls can take one to three seconds until then, and about 0.2 s afterwards, even at a fast service.

use std::time::Duration;

use crate::time::MonoTime;

/// A period in which most answers take longer than usual.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Delay {
    shown_at: MonoTime,
    /// The delayed answers minus the prompt ones, up to [`RUN`]. The period ends at zero.
    score: usize,
    /// The longest of the calls that began before the delay showed, and their number.
    onset: Duration,
    onset_calls: usize,
}

impl Delay {
    /// Begins, continues or ends the period with an answer.
    pub(super) fn record(period: &mut Option<Self>, now: MonoTime, took: Duration, is_delayed: bool) {
        if !is_delayed {
            *period = period.map(|of| Self { score: of.score - 1, ..of }).filter(|of| of.score > 0);
            return;
        }
        let delay = period.get_or_insert(Self { shown_at: now, score: 0, onset: took, onset_calls: 0 });
        delay.score = (delay.score + 1).min(RUN);
        if now.before(took) <= delay.shown_at || delay.onset_calls < ONSET_CALLS_MIN {
            (delay.onset, delay.onset_calls) = (delay.onset.max(took), delay.onset_calls + 1);
        }
    }

    /// In a queue, all of the latest [`RUN`] answers take longer than this.
    pub(super) fn grown(&self) -> Duration {
        self.onset.mul_f64(GROWTH)
    }

    /// A gradual slowdown rarely reaches this latency so soon.
    pub(super) fn steeply_grown(&self, now: MonoTime) -> Duration {
        self.grown() + now.since(self.shown_at).mul_f64(STEEP_SLOPE)
    }

    /// From now on, only growth beyond this latency shows a queue.
    pub(super) fn accept(&mut self, latency: Duration) {
        self.onset = latency;
    }
}

/// Whether an instance's mean latencies, one a second and the newest first, show a queue. `backlog` is how long it
/// needs for the calls that wait now. After a slowdown, the mean rises twice at most, and the backlog is about as long
/// as the mean.
pub(super) fn do_means_show_queue(means: impl Iterator<Item = Duration> + Clone, backlog: Duration) -> bool {
    let has_risen = |(later, earlier): &(Duration, Duration)| {
        *later > earlier.mul_f64(GROWTH).max(*earlier + Duration::from_secs_f64(STEEP_SLOPE))
    };
    [backlog].into_iter().chain(means.clone()).zip(means).take_while(has_risen).count() > RUN / 2
}

/// Chance does not explain this many answers in a row.
pub(super) const RUN: usize = 6;

/// A quiet host has hardly any calls in flight when a delay shows, so at least this many calls count as its onset.
const ONSET_CALLS_MIN: usize = 4;

/// The factor by which the latency must grow to show a queue. The first calls may have been quicker by chance.
const GROWTH: f64 = 1.2;

/// In seconds per second. A queue grows this fast if the load exceeds the capacity by a tenth.
const STEEP_SLOPE: f64 = 0.1;
