//! The only source of the core's time: nanoseconds since the agent started.
//!
//! A real host uses `CLOCK_BOOTTIME`, which includes suspend. The runtime's clock stops while the machine is suspended,
//! so an agent using it would treat hour-old evidence as fresh. Tests and simulations use the runtime's clock, which
//! they pause and advance. Both are monotonic: steps of the wall clock have no effect.
//!
//! Timers always run on the runtime's clock, so a suspend delays them by its length. Overdue work is done on the next
//! turn, at most half a second after the host resumes.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use crate::core::time::MonoTime;

/// The time since the agent started.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    source: TimeSource,
    has_wall_clock: bool,
}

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
        Self { source: TimeSource::Runtime(Instant::now()), has_wall_clock: false }
    }

    /// Starts on the host's clock, which keeps running during suspend.
    pub fn of_host() -> Self {
        Self { has_wall_clock: true, ..Self::reading(since_boot) }
    }

    /// Starts on a custom clock, which must be monotonic.
    pub fn reading(clock: fn() -> Duration) -> Self {
        Self { source: TimeSource::Read { clock, start: clock() }, has_wall_clock: false }
    }

    pub fn now(self) -> MonoTime {
        MonoTime::START
            + match self.source {
                TimeSource::Runtime(start) => Instant::now().saturating_duration_since(start),
                TimeSource::Read { clock, start } => clock().saturating_sub(start),
            }
    }

    /// The host's wall clock in milliseconds since 1970; `None` in tests and simulations.
    pub fn wall_ms(self) -> Option<u64> {
        self.has_wall_clock.then(wall_ms)
    }

    /// Converts `time` to a deadline for the runtime's timers.
    pub fn instant(self, time: MonoTime) -> Instant {
        match self.source {
            TimeSource::Runtime(start) => start + time.since(MonoTime::START),
            TimeSource::Read { .. } => Instant::now() + time.since(self.now()),
        }
    }
}

/// Milliseconds since 1970.
#[expect(clippy::disallowed_methods, reason = "stamps, history and the length of a downtime need the wall clock")]
pub fn wall_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

fn since_boot() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    Duration::new(now.tv_sec.try_into().unwrap_or(0), now.tv_nsec.try_into().unwrap_or(0))
}
