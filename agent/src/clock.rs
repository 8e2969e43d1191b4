//! The only source of the core's time: nanoseconds since the agent started.
//!
//! A real host uses `CLOCK_BOOTTIME`, which includes suspend. The runtime's clock stops while the machine is suspended,
//! so an agent using it would treat hour-old evidence as fresh. Tests and simulations use the runtime's clock, which
//! they pause and advance. Both are monotonic: steps of the wall clock have no effect.
//!
//! Timers always run on the runtime's clock, so a suspend delays them by its length. Overdue work is done on the next
//! turn, at most half a second after the host resumes.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use crate::core::time::MonoTime;

/// The time since the agent started.
#[derive(Clone, Copy, Debug)]
pub struct Clock(TimeSource);

#[derive(Clone, Copy, Debug)]
enum TimeSource {
    /// The runtime's clock, with the start instant.
    Runtime(Instant),
    /// Another clock, with its reading at the start.
    Read { clock: fn() -> Duration, start: Duration },
}

impl Clock {
    /// Starts on the runtime's clock, for tests and simulations.
    pub fn start() -> Self {
        Self(TimeSource::Runtime(Instant::now()))
    }

    /// Starts on the host's clock, which keeps running during suspend.
    pub fn of_host() -> Self {
        Self::reading(since_boot)
    }

    /// Starts on a custom clock, which must be monotonic.
    pub fn reading(clock: fn() -> Duration) -> Self {
        Self(TimeSource::Read { clock, start: clock() })
    }

    pub fn now(self) -> MonoTime {
        MonoTime::START
            + match self.0 {
                TimeSource::Runtime(start) => Instant::now().saturating_duration_since(start),
                TimeSource::Read { clock, start } => clock().saturating_sub(start),
            }
    }

    /// Converts `time` to a deadline for the runtime's timers.
    pub fn instant(self, time: MonoTime) -> Instant {
        match self.0 {
            TimeSource::Runtime(start) => start + time.since(MonoTime::START),
            TimeSource::Read { .. } => Instant::now() + time.since(self.now()),
        }
    }
}

fn since_boot() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    Duration::new(now.tv_sec.try_into().unwrap_or(0), now.tv_nsec.try_into().unwrap_or(0))
}
