//! Times calls with the processor's counter where it is stable, at half the cost of the system clock.
//!
//! The counter needs one calibration per process, which takes a core about 20 ms. A separate thread does it on the
//! first use of a service whose policy judges latency. Until then the counter must not be used.

use std::sync::OnceLock;
use std::thread;

use quanta::Clock;

/// Returns the counter if it is calibrated, and otherwise starts the calibration.
pub(crate) fn ready() -> Option<&'static Clock> {
    if let Some(clock) = CLOCK.get() {
        return Some(clock);
    }
    CALIBRATION.get_or_init(|| {
        let calibrate = || drop(CLOCK.set(Clock::new()));
        // If the thread cannot start, calls that need timing keep asking the agent.
        thread::Builder::new().name("breaker-clock".into()).spawn(calibrate).is_ok()
    });
    None
}

/// A reading, to be given to [`nanos_since`]; never 0.
#[inline]
pub(crate) fn now() -> u64 {
    CLOCK.get().map_or(1, |clock| clock.raw().max(1))
}

/// Nanoseconds since a reading.
#[inline]
pub(crate) fn nanos_since(began: u64) -> u64 {
    CLOCK.get().map_or(0, |clock| clock.delta_as_nanos(began, clock.raw()))
}

static CLOCK: OnceLock<Clock> = OnceLock::new();
static CALIBRATION: OnceLock<bool> = OnceLock::new();
