//! Measures how late the runtime runs the connection's task, so that the agent does not blame a service for this
//! process's own delays. The task wakes more often only after it was late.

use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct LagMeter {
    /// When the task's timer should fire, if it runs.
    due: Option<Instant>,
    late_at: Option<Instant>,
}

impl LagMeter {
    /// Returns the delay of the timer that has just fired, if it is worth a report.
    pub(super) fn measure(&mut self, now: Instant) -> Option<Duration> {
        let delay = self.due.take().map(|due| now - due).filter(|delay| *delay >= DELAY_MIN)?;
        self.late_at = Some(now);
        Some(delay)
    }

    /// Returns when the timer should fire next, which is after `pause` at the latest.
    pub(super) fn plan(&mut self, now: Instant, pause: Duration) -> Instant {
        let is_measuring = self.late_at.is_some_and(|at| now - at < CALM);
        *self.due.insert(now + if is_measuring { pause.min(PROBE) } else { pause })
    }

    /// Notes that the task does not wait for its timer.
    pub(super) fn suspend(&mut self) {
        self.due = None;
    }
}

/// A shorter delay is ordinary scheduling.
const DELAY_MIN: Duration = Duration::from_millis(20);

const PROBE: Duration = Duration::from_millis(10);

/// The measuring ends after this long without a delay.
const CALM: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_timer_is_reported_and_shortens_the_pauses_for_a_second() {
        let (mut lag, pause, ms) = (LagMeter::default(), Duration::from_millis(100), Duration::from_millis);
        let on_time = lag.plan(Instant::now(), pause) + ms(5);
        assert_eq!(lag.measure(on_time), None);
        let late = lag.plan(on_time, pause) + ms(90);
        assert_eq!(lag.measure(late), Some(ms(90)));
        assert_eq!([lag.plan(late, pause), lag.plan(late + CALM, pause)], [late + PROBE, late + CALM + pause]);
        lag.suspend();
        assert_eq!(lag.measure(late + ms(60_000)), None);
    }
}
